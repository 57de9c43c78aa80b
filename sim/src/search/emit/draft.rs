//! A scenario under construction, and the parts of it that can be removed.

use toml::{Table, Value};

use crate::faults::Fault;
use crate::scenario::random::fault_named;
use crate::scenario::{Scenario, text};

/// The keys that the search for a situation writes.
const SITUATION_KEYS: [&str; 4] = ["marks", "oracle", "runs", "min_reached"];
/// The keys without which a correct broker could fail the run, or which select another code path.
const KEPT_KEYS: [&str; 16] = [
    "start",
    "kind",
    "name",
    "id",
    "ops",
    "settings",
    "random",
    "changing_settings",
    "unsupported_version",
    "bucket",
    "low_latency",
    "features",
    "properties",
    "faults",
    "group",
    "verdict.bucket.poll.ms",
];

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Step {
    Key(String),
    Index(usize),
}

/// The position of a value in a file.
type Path = Vec<Step>;

/// Values that are removed together.
pub(super) type Part = Vec<Path>;

fn path(keys: &[&str]) -> Path {
    keys.iter().map(|key| Step::Key((*key).to_owned())).collect()
}

fn child(parent: &[Step], step: Step) -> Path {
    parent.iter().cloned().chain([step]).collect()
}

/// The tables of a scenario.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Draft(Value);

impl Draft {
    pub(super) fn new(mut file: Table) -> Self {
        file.retain(|key, _| !SITUATION_KEYS.contains(&key));
        // The other methods find a rate by the current name of its fault.
        if let Some(Value::Table(rates)) =
            file.get_mut("random").and_then(|table| table.get_mut("faults"))
        {
            let current =
                |name: String| fault_named(&name).map_or(name, |fault| fault.name().to_owned());
            *rates = core::mem::take(rates)
                .into_iter()
                .map(|(name, rate)| (current(name), rate))
                .collect();
        }
        let reader = Table::from_iter([("kind".to_owned(), "reader".into())]);
        file.entry("client").or_insert_with(|| vec![reader].into());
        Self(file.into())
    }

    /// Returns the tables, without the names of the clients to which nothing refers.
    pub(super) fn to_table(&self) -> Table {
        let mut file = self.0.as_table().expect("a draft is a table").clone();
        let references = ["fault", "check"].iter().filter_map(|key| file.get(*key));
        let references: String = references.map(Value::to_string).collect();
        let clients = file.get_mut("client").and_then(Value::as_array_mut).into_iter().flatten();
        for client in clients.filter_map(Value::as_table_mut) {
            client.retain(|key, value| {
                key != "name" || value.as_str().is_some_and(|name| references.contains(name))
            });
        }
        file
    }

    /// Returns `None` if the parser rejects the draft, for example because it lacks a partition.
    pub(super) fn parse(&self) -> Option<Scenario> {
        let mut file = self.to_table();
        // A file with a seed and one run would also draw backups.
        file.insert("runs".to_owned(), 1.into());
        Scenario::parse(&text::of_file(&file, &[])).ok()
    }

    fn get(&self, path: &[Step]) -> Option<&Value> {
        path.iter().try_fold(&self.0, |value, step| match step {
            Step::Key(key) => value.get(key),
            Step::Index(index) => value.get(index),
        })
    }

    fn get_mut(&mut self, path: &[Step]) -> Option<&mut Value> {
        path.iter().try_fold(&mut self.0, |value, step| match step {
            Step::Key(key) => value.get_mut(key),
            Step::Index(index) => value.get_mut(index),
        })
    }

    fn with_value(&self, path: &[Step], value: impl Into<Value>) -> Self {
        let mut draft = self.clone();
        *draft.get_mut(path).expect("the path is from this draft") = value.into();
        draft
    }

    pub(super) fn with_faults(&self, faults: Vec<Table>) -> Self {
        let mut draft = self.clone();
        let file = draft.0.as_table_mut().expect("a draft is a table");
        file.insert("fault".to_owned(), faults.into());
        draft
    }

    pub(super) fn without(&self, parts: &[Part]) -> Self {
        let mut paths: Vec<&Path> = parts.iter().flatten().collect();
        // Removing the last element first keeps the other indexes valid.
        paths.sort_unstable_by(|one, other| other.cmp(one));
        paths.dedup();
        let mut draft = self.clone();
        for (last, parent) in paths.into_iter().filter_map(|path| path.split_last()) {
            match (draft.get_mut(parent), last) {
                (Some(Value::Table(table)), Step::Key(key)) => _ = table.remove(key),
                (Some(Value::Array(items)), Step::Index(index)) => _ = items.remove(*index),
                _ => {}
            }
        }
        draft
    }

    /// Returns the paths of the elements of a list, or of the optional keys of a table.
    fn children(&self, parent: &[Step]) -> Vec<Path> {
        let steps: Vec<Step> = match self.get(parent) {
            Some(Value::Array(items)) => (0..items.len()).map(Step::Index).collect(),
            Some(Value::Table(table)) => {
                let optional = table.keys().filter(|key| !KEPT_KEYS.contains(&key.as_str()));
                optional.cloned().map(Step::Key).collect()
            }
            _ => Vec::new(),
        };
        steps.into_iter().map(|step| child(parent, step)).collect()
    }

    fn each_of(&self, keys: &[&str]) -> Vec<Part> {
        self.children(&path(keys)).into_iter().map(|path| vec![path]).collect()
    }

    pub(super) fn scripted_faults(&self) -> Vec<Part> {
        self.each_of(&["fault"])
    }

    pub(super) fn random_faults(&self) -> Vec<Part> {
        self.each_of(&["random", "faults"])
    }

    pub(super) fn random_kinds(&self) -> Vec<Fault> {
        let faults = self.get(&path(&["random", "faults"])).and_then(Value::as_table);
        faults.into_iter().flat_map(Table::keys).filter_map(|name| fault_named(name).ok()).collect()
    }

    pub(super) fn without_random_kinds(&self, is_removed: impl Fn(&Fault) -> bool) -> Self {
        let kinds = self.random_kinds().into_iter().filter(is_removed);
        self.without(&[kinds.map(|kind| path(&["random", "faults", kind.name()])).collect()])
    }

    /// Returns the draft with these random faults at the highest rate of a generated world.
    pub(super) fn with_highest_rates(&self, kinds: &[Fault]) -> Self {
        kinds.iter().fold(self.clone(), |draft, kind| {
            let path = path(&["random", "faults", kind.name()]);
            let rate = draft.get(&path).and_then(Value::as_integer).unwrap_or(0);
            draft.with_value(&path, rate.max(kind.row().rate.highest().into()))
        })
    }

    /// Returns the `[random]` table if it has no faults. The time limit goes with it, because
    /// without that table the clients must finish in time.
    pub(super) fn random_table(&self) -> Vec<Part> {
        let is_idle = self.0.get("random").is_some() && self.random_faults().is_empty();
        Vec::from_iter(is_idle.then(|| vec![path(&["random"]), path(&["cluster", "work_ms"])]))
    }

    pub(super) fn clients(&self) -> Vec<Part> {
        self.each_of(&["client"])
    }

    /// Returns each transaction, and each operation outside of one.
    pub(super) fn transactions(&self) -> Vec<Part> {
        let mut parts: Vec<Part> = Vec::new();
        for client in self.children(&path(&["client"])) {
            let mut is_open = false;
            for op in self.children(&child(&client, Step::Key("ops".to_owned()))) {
                let word =
                    self.get(&op).and_then(Value::as_str).and_then(|text| text.split(' ').next());
                let was_open = is_open;
                is_open =
                    word == Some("begin") || (is_open && !matches!(word, Some("commit" | "abort")));
                match parts.last_mut().filter(|_| was_open) {
                    Some(transaction) => transaction.push(op),
                    None => parts.push(vec![op]),
                }
            }
        }
        parts
    }

    /// Returns the operations within transactions.
    pub(super) fn operations(&self) -> Vec<Part> {
        let transactions = self.transactions();
        let inner = transactions.iter().filter_map(|ops| ops.get(1..ops.len() - 1));
        inner.flatten().map(|op| vec![op.clone()]).collect()
    }

    pub(super) fn features(&self) -> Vec<Part> {
        self.each_of(&["cluster", "features"])
    }

    pub(super) fn properties(&self) -> Vec<Part> {
        let mut parts = self.each_of(&["cluster", "properties"]);
        // The latency of the bucket follows the common lease, so shorter times must go with it.
        let common = path(&["cluster", "properties", "verdict.lease.ms"]);
        let is_lease =
            |path: &&Path| matches!(path.last(), Some(Step::Key(key)) if key.ends_with("lease.ms"));
        let mut times: Part = parts.iter().flatten().filter(is_lease).cloned().collect();
        times.push(path(&["cluster", "properties", "verdict.bucket.poll.ms"]));
        if let Some(part) = parts.iter_mut().find(|part| part[0] == common) {
            *part = times;
        }
        parts
    }

    /// Returns the optional keys of the clients, the cluster and the `[random]` table.
    pub(super) fn settings(&self) -> Vec<Part> {
        let mut tables = vec![path(&["random"]), path(&["cluster"])];
        for client in self.children(&path(&["client"])) {
            tables.push(child(&client, Step::Key("settings".to_owned())));
            tables.push(client);
        }
        tables.iter().flat_map(|table| self.children(table)).map(|path| vec![path]).collect()
    }

    /// Returns drafts without the `conformance` client, in case the failure needs only its restarts.
    pub(super) fn with_restart_instead_of_checks(&self) -> Vec<Self> {
        let kind_of =
            |client: &Path| self.get(&child(client, Step::Key("kind".to_owned())))?.as_str();
        let Some(checks) = self
            .children(&path(&["client"]))
            .into_iter()
            .find(|client| kind_of(client) == Some("conformance"))
        else {
            return Vec::new();
        };
        let earlier = self.get(&path(&["fault"])).and_then(Value::as_array).into_iter().flatten();
        let earlier = earlier.filter_map(|fault| fault.as_table().cloned());
        let table = |text: String| text.parse::<Table>().expect("the text is valid");
        let mut drafts = Vec::new();
        for ms in [1_000, 10_000] {
            for fault in [Fault::CrashBroker, Fault::Shutdown] {
                // This client makes the workload outlast the restart.
                let waiting = table(format!("kind = 'admin'\nops = ['until {}']", ms + 1_000));
                let restart = table(format!("at.ms = {ms}\ndo = '{}'", fault.name()));
                drafts.push(
                    self.with_value(&checks, waiting)
                        .with_faults(earlier.clone().chain([restart]).collect()),
                );
            }
        }
        drafts
    }

    /// Returns the drafts in which one value is more ordinary.
    pub(super) fn simpler_values(&self) -> Vec<Self> {
        let mut drafts = Vec::new();
        let low_latency = path(&["cluster", "low_latency"]);
        if self.get(&low_latency) == Some(&false.into()) {
            drafts.push(self.with_value(&low_latency, true));
        }
        let ops = self.operations().into_iter().chain(self.transactions()).flatten();
        let single_records = ops.fold(self.clone(), |draft, op| {
            let words: Vec<_> =
                self.get(&op).and_then(Value::as_str).unwrap_or("").split(' ').collect();
            match words[..] {
                ["send", part, _] => draft.with_value(&op, format!("send {part}")),
                _ => draft,
            }
        });
        drafts.extend((single_records != *self).then_some(single_records));
        drafts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn draft(text: &str) -> Draft {
        Draft::new(text.parse().unwrap())
    }

    #[test]
    fn restart_takes_the_place_of_the_conformance_client() {
        let checks =
            draft("title = 't'\n[[client]]\nkind = 'conformance'\nops = ['record validation']");
        let drafts = checks.with_restart_instead_of_checks();
        let starts = drafts
            .iter()
            .map(|draft| draft.parse().unwrap().run(crate::trace::Trace::quiet()).lives);
        assert_eq!(starts.collect::<Vec<_>>(), [2; 4]);
    }

    #[test]
    fn transaction_is_removed_as_a_whole() {
        let all = draft(
            "[[client]]\nops = ['init', 'begin', 'send p0', 'commit as a', 'begin', 'abort']",
        );
        assert_eq!(all.transactions().iter().map(Vec::len).collect::<Vec<_>>(), [1, 3, 2]);
        assert_eq!(
            all.without(&all.transactions()[..2]),
            draft("[[client]]\nops = ['begin', 'abort']")
        );
    }

    #[test]
    fn common_lease_is_removed_only_with_the_times_that_depend_on_it() {
        let all = draft(
            "[cluster.properties]\n'verdict.lease.ms' = 1\n'verdict.bucket.poll.ms' = 1\n\
             'sim.broker.0.verdict.lease.ms' = 1",
        );
        let parts = all.properties();
        assert_eq!(parts.len(), 2);
        assert_eq!(all.without(&parts[1..]), draft("[cluster.properties]"));
    }
}
