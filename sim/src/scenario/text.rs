//! Writes the tables of a scenario as a file that is easy to read.

use toml::{Table, Value};

use crate::faults::event_log::{Anchor, NamedTrigger, ProtocolEvent};
use crate::faults::scripted::FaultTrigger;
use crate::history::ClientId;

const LINE_WIDTH: usize = 116;
/// The keys that come first, in this order. Most others follow in alphabetical order.
const FIRST_KEYS: [&str; 24] = [
    "title",
    "marks",
    "oracle",
    "runs",
    "min_reached",
    "name",
    "reads",
    "writes",
    "kind",
    "id",
    "random",
    "after",
    "at",
    "marker",
    "request",
    "response",
    "step",
    "disk",
    "bucket",
    "mark",
    "path",
    "client",
    "nth",
    "within",
];
const TABLES: [&str; 9] =
    ["search", "cluster", "random", "topic", "client", "service", "invariant", "fault", "check"];

fn ordered(table: &Table) -> Vec<(&String, &Value)> {
    let mut entries: Vec<_> = table.iter().collect();
    entries.sort_by_key(|(key, _)| match key.as_str() {
        "ops" => usize::MAX,
        "broker" => FIRST_KEYS.len() - 3,
        key => FIRST_KEYS.iter().position(|first| *first == key).unwrap_or(FIRST_KEYS.len()),
    });
    entries
}

fn key_text(key: &str) -> String {
    let is_bare =
        !key.is_empty() && key.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c));
    if is_bare { key.to_owned() } else { Value::from(key).to_string() }
}

fn value_text(value: &Value) -> String {
    let Value::Table(table) = value else { return value.to_string() };
    let entries = ordered(table).into_iter();
    let entries: Vec<_> =
        entries.map(|(key, value)| format!("{} = {}", key_text(key), value_text(value))).collect();
    format!("{{ {} }}", entries.join(", "))
}

fn line(key: &str, value: &Value) -> String {
    let whole = format!("{} = {}\n", key_text(key), value_text(value));
    let Some(items) = value.as_array().filter(|_| whole.len() > LINE_WIDTH) else { return whole };
    let mut text = format!("{} = [", key_text(key));
    let mut column = LINE_WIDTH;
    for item in items.iter().map(value_text) {
        if column + item.len() + 2 > LINE_WIDTH {
            text += "\n   ";
            column = 3;
        }
        text += &format!(" {item},");
        column += item.len() + 2;
    }
    text + "\n]\n"
}

/// Returns whether a key can be left out. An empty table, such as `state = {}`, can enable a feature.
fn is_empty(value: &Value) -> bool {
    value.as_array().is_some_and(Vec::is_empty)
}

/// Returns the lines of a table. Broker properties and long inner tables get a heading of their own.
fn table_text(name: &str, table: &Table) -> String {
    let mut text = String::new();
    let mut inner_tables = String::new();
    for (key, value) in ordered(table).into_iter().filter(|(_, value)| !is_empty(value)) {
        let line = line(key, value);
        match value {
            Value::Table(inner) if key == "properties" && inner.is_empty() => {}
            Value::Table(inner)
                if key == "properties" || (line.len() > LINE_WIDTH && name == "random") =>
            {
                inner_tables += &format!("\n[{name}.{key}]\n{}", table_text(key, inner));
            }
            _ => text += &line,
        }
    }
    text + &inner_tables
}

/// Returns the text of a file. `comments` describe its last faults.
pub(crate) fn of_file(file: &Table, comments: &[String]) -> String {
    let head = ordered(file).into_iter().filter(|(key, _)| !TABLES.contains(&key.as_str()));
    let mut text: String = head.map(|(key, value)| line(key, value)).collect();
    for name in TABLES {
        match file.get(name) {
            Some(Value::Table(table)) => {
                text += &format!("\n[{name}]\n{}", table_text(name, table));
            }
            Some(Value::Array(tables)) => {
                for (index, table) in tables.iter().filter_map(Value::as_table).enumerate() {
                    let commented = (index + comments.len()).checked_sub(tables.len());
                    text += "\n";
                    if let Some(index) = commented.filter(|_| name == "fault") {
                        text += &format!("# {}\n", comments[index]);
                    }
                    text += &format!("[[{name}]]\n{}", table_text(name, table));
                }
            }
            _ => {}
        }
    }
    text
}

/// Returns how a file refers to a client.
pub(crate) type ClientNames<'a> = &'a dyn Fn(ClientId) -> Value;

fn keys<const N: usize>(entries: [(&str, Value); N]) -> Table {
    entries.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
}

fn message(key: &str, api: &str, sender: Option<ClientId>, names: ClientNames<'_>) -> Table {
    let mut table = keys([(key, api.into())]);
    table.extend(sender.map(|sender| match api.starts_with("peer ") {
        true => ("broker".to_owned(), i64::from(sender).into()),
        false => ("client".to_owned(), names(sender)),
    }));
    table
}

fn with_nth(mut table: Table, nth: u64) -> Table {
    table.extend((nth > 1).then(|| ("nth".to_owned(), (nth as i64).into())));
    table
}

fn anchor_keys(anchor: &Anchor, names: ClientNames<'_>) -> Table {
    let table = match &anchor.event {
        ProtocolEvent::Arrival { api, client } => message("request", api, *client, names),
        ProtocolEvent::Response { api, client } => message("response", api, *client, names),
        ProtocolEvent::Mark(mark) => keys([("mark", mark.name().into())]),
        ProtocolEvent::PreviousFault => keys([("previous_fault", true.into())]),
    };
    with_nth(table, anchor.nth)
}

/// Returns the number of occurrences that a file tries for an approximate trigger.
pub(crate) const fn window(trigger: &NamedTrigger) -> u64 {
    trigger.nth + 2
}

/// Returns a `[[fault]]` table.
pub(crate) fn fault_keys(trigger: &NamedTrigger, action: &str, names: ClientNames<'_>) -> Table {
    let mut at = match &trigger.at {
        FaultTrigger::Mark(mark) => keys([("mark", mark.name().into())]),
        FaultTrigger::Request { api, client } => message("request", api, *client, names),
        FaultTrigger::Response { api, client } => message("response", api, *client, names),
        FaultTrigger::Step { step, client } => message("step", step.name(), *client, names),
        FaultTrigger::Disk { op, path } => {
            keys([("disk", (&**op).into()), ("path", (&**path).into())])
        }
        FaultTrigger::Bucket { op, path, member } => {
            let op = if op == "create" { "put" } else { op };
            let mut table = keys([("bucket", op.into()), ("path", (&**path).into())]);
            table.extend(member.map(|broker| ("broker".to_owned(), (broker as i64).into())));
            table
        }
        FaultTrigger::Durable { .. } | FaultTrigger::Op(_) => {
            unreachable!("no log has such an event")
        }
        FaultTrigger::Ready => keys([("ready", true.into())]),
        FaultTrigger::Time(us) => keys([("ms", ((us / 1_000) as i64).into())]),
    };
    at.retain(|_, value| value.as_str() != Some(""));
    let mut fault = keys([("at", at.into()), ("do", action.into())]);
    fault.extend(
        trigger
            .after
            .as_ref()
            .map(|anchor| ("after".to_owned(), anchor_keys(anchor, names).into())),
    );
    if !trigger.is_approximate {
        return with_nth(fault, trigger.nth);
    }
    fault.insert("within".to_owned(), (window(trigger) as i64).into());
    fault
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_of_every_scenario_parses_to_the_same_tables() {
        let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/../scenarios");
        let paths = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
        for path in paths.filter(|path| path.extension().is_some_and(|ext| ext == "toml")) {
            let mut file: Table = std::fs::read_to_string(&path).unwrap().parse().unwrap();
            let text = of_file(&file, &[]);
            let clients =
                file.get_mut("client").into_iter().flat_map(|list| list.as_array_mut().unwrap());
            clients.for_each(|client| {
                client.as_table_mut().unwrap().retain(|_, value| !is_empty(value));
            });
            assert_eq!(text.parse::<Table>().unwrap(), file, "{path:?}");
        }
    }
}
