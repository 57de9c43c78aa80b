//! Prints results as tables or as JSON.

use std::time::{Duration, UNIX_EPOCH};

use clap::ValueEnum;
use serde_json::{Map, Value};
use verdict_core::printable::escape;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(super) enum Format {
    /// Aligned columns
    #[default]
    Table,
    /// JSON, with one object per line for records
    Json,
    /// Only the first column, without a heading
    Names,
}

/// Adds a row of values that convert to JSON.
macro_rules! row {
    ($table:expr, $($value:expr),+ $(,)?) => { $table.push(vec![$(serde_json::json!($value)),+]) };
}
pub(super) use row;

/// Rows with named columns.
#[derive(Debug)]
pub(super) struct Table {
    columns: &'static [&'static str],
    rows: Vec<Vec<Value>>,
}

impl Table {
    pub(super) const fn new(columns: &'static [&'static str]) -> Self {
        Self { columns, rows: Vec::new() }
    }

    pub(super) fn push(&mut self, row: Vec<Value>) {
        assert_eq!(row.len(), self.columns.len(), "a row has one value per column");
        self.rows.push(row);
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Sorts the rows by their text.
    pub(super) fn sorted(mut self) -> Self {
        self.rows.sort_by_cached_key(|row| row.iter().map(cell).collect::<Vec<_>>());
        self
    }

    fn to_json(&self) -> Value {
        let object = |row: &Vec<Value>| {
            self.columns.iter().map(|it| (*it).to_owned()).zip(row.clone()).collect::<Map<_, _>>()
        };
        self.rows.iter().map(object).map(Value::Object).collect()
    }

    fn to_text(&self) -> String {
        let heading = self.columns.iter().map(|name| heading(name)).collect();
        align(
            std::iter::once(heading)
                .chain(self.rows.iter().map(|row| row.iter().map(cell).collect()))
                .collect(),
        )
    }
}

/// The result of a command: a list, or the fields of one object and the lists that belong to it.
#[derive(Debug, Default)]
pub(super) struct Report {
    pub(super) fields: Vec<(&'static str, Value)>,
    pub(super) tables: Vec<(&'static str, Table)>,
    /// The items for which the command failed. They go to stderr, and make the exit code 1.
    pub(super) errors: Vec<String>,
}

impl From<Table> for Report {
    fn from(table: Table) -> Self {
        Self { tables: vec![("", table)], ..Self::default() }
    }
}

impl Report {
    /// Creates the report of a command that changes several items.
    pub(super) fn of_changes(changed: Table, errors: Vec<String>) -> Self {
        let report =
            if changed.is_empty() && !errors.is_empty() { Self::default() } else { changed.into() };
        Self { errors, ..report }
    }

    pub(super) fn render(&self, format: Format) -> String {
        match (format, &self.fields[..], &self.tables[..]) {
            (_, [], []) => String::new(),
            (Format::Json, [], [(_, table)]) => format!("{:#}\n", table.to_json()),
            (Format::Json, fields, tables) => {
                let tables = tables.iter().map(|(name, table)| (*name, table.to_json()));
                let all = fields
                    .iter()
                    .cloned()
                    .chain(tables)
                    .map(|(name, value)| (name.to_owned(), value));
                format!("{:#}\n", Value::Object(all.collect()))
            }
            (Format::Names, [(_, name), ..], _) => cell(name) + "\n",
            (Format::Names, [], [(_, table), ..]) => {
                table.rows.iter().map(|row| cell(&row[0]) + "\n").collect()
            }
            (Format::Table, fields, tables) => {
                let fields = (!fields.is_empty()).then(|| {
                    align(
                        fields
                            .iter()
                            .map(|(name, value)| vec![heading(name), cell(value)])
                            .collect(),
                    )
                });
                let shown =
                    tables.iter().filter(|(_, table)| fields.is_none() || !table.is_empty());
                fields
                    .iter()
                    .cloned()
                    .chain(shown.map(|(_, table)| table.to_text()))
                    .collect::<Vec<_>>()
                    .join("\n")
            }
        }
    }
}

fn heading(name: &str) -> String {
    name.to_uppercase().replace('_', "-")
}

fn cell(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) if text.is_empty() => "-".to_owned(),
        Value::String(text) => escape(text),
        Value::Array(items) if items.is_empty() => "-".to_owned(),
        Value::Array(items) => items.iter().map(cell).collect::<Vec<_>>().join(","),
        other => other.to_string(),
    }
}

fn align(rows: Vec<Vec<String>>) -> String {
    let columns = rows.first().map_or(0, Vec::len);
    let width =
        |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
    let widths: Vec<usize> = (0..columns).map(width).collect();
    let line = |row: Vec<String>| {
        let cells = row
            .iter()
            .zip(&widths)
            .map(|(cell, width)| cell.clone() + &" ".repeat(width + 2 - cell.chars().count()));
        cells.collect::<String>().trim_end().to_owned() + "\n"
    };
    rows.into_iter().map(line).collect()
}

/// Formats a time in ms since the Unix epoch. A negative value means that there is none.
pub(super) fn time(ms: i64) -> Option<String> {
    // RFC 3339 ends with the year 9999.
    let ms = u64::try_from(ms).ok().filter(|ms| *ms < 253_402_300_800_000)?;
    Some(humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(ms)).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_is_aligned_and_escapes_control_characters() {
        let mut table = Table::new(&["group", "member_ids", "lag"]);
        row!(table, "a\nb\u{1b}", [1, 2], None::<i64>);
        let expected = "GROUP       MEMBER-IDS  LAG\na\\nb\\u{1b}  1,2         -\n";
        assert_eq!(Report::from(table).render(Format::Table), expected);
    }

    #[test]
    fn time_outside_the_calendar_is_omitted() {
        assert_eq!(
            [-1, 1_500, i64::MAX].map(time),
            [None, Some("1970-01-01T00:00:01.500Z".to_owned()), None]
        );
    }
}
