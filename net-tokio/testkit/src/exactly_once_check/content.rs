//! Compares the output of two runs by the contents of the records. Their order, partitions and
//! timestamps do not matter.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

use serde_json::Value;
use serde_json::value::RawValue;
use verdict_core::batch::Record;

use super::match_key::text;
use super::mismatch::Mismatch;
use crate::raw_json;
use crate::topics::ScannedRecord;

/// A part of a record that may differ between runs: `key`, `value`, `headers`, `header:NAME` or
/// `json:PATH`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IgnoredField(String);

/// The error for an invalid [`IgnoredField`].
#[derive(Debug, thiserror::Error)]
#[error("expected key, value, headers, header:NAME or json:FIELD")]
pub struct InvalidField;

impl FromStr for IgnoredField {
    type Err = InvalidField;

    fn from_str(text: &str) -> Result<Self, InvalidField> {
        match text.split_once(':') {
            None if matches!(text, "key" | "value" | "headers") => Ok(Self(text.to_owned())),
            Some(("header" | "json", name)) if !name.is_empty() => Ok(Self(text.to_owned())),
            _ => Err(InvalidField),
        }
    }
}

impl IgnoredField {
    fn covers(&self, field: &str) -> bool {
        match (self.0.strip_prefix("json:"), field.strip_prefix("json:")) {
            (Some(pattern), Some(path)) => {
                let mut path = path.split('.');
                pattern
                    .split('.')
                    .all(|name| path.next().is_some_and(|it| name == "*" || it == name))
            }
            (None, Some(_)) => self.0 == "value",
            _ => self.0 == field || (self.0 == "headers" && field.starts_with("header:")),
        }
    }
}

/// The parts of a record that are compared.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RecordContent {
    /// The topic and the key, in words.
    subject: String,
    /// The values by the names that [`IgnoredField`] uses.
    fields: BTreeMap<String, String>,
}

impl RecordContent {
    pub(crate) fn of(topic: &str, record: &Record, ignored: &[IgnoredField]) -> Self {
        let is_ignored = |field: &str| ignored.iter().any(|it| it.covers(field));
        let subject = match record.key.as_deref().filter(|_| !is_ignored("key")) {
            Some(key) => format!("record `{}` in {topic}", text(key)),
            None => format!("a record in {topic}"),
        };
        let mut fields = BTreeMap::new();
        // Parsing a `Value` also limits the depth.
        let bytes = record.value.as_deref().unwrap_or_default();
        match (serde_json::from_slice(bytes), serde_json::from_slice(bytes)) {
            (Ok(Value::Object(_) | Value::Array(_)), Ok(json)) => {
                flatten("json:", json, &mut fields);
            }
            _ => drop(fields.insert(
                "value".to_owned(),
                record.value.as_deref().map_or("a tombstone".to_owned(), text),
            )),
        }
        for header in &record.headers {
            let value = header.value.as_deref().map_or("null".to_owned(), text);
            let name = format!("header:{}", text(&header.key));
            fields.entry(name).and_modify(|all| *all += &format!(", {value}")).or_insert(value);
        }
        fields.retain(|field, _| !is_ignored(field));
        Self { subject, fields }
    }

    /// Returns the name under which a mismatch reports the record.
    pub(crate) fn name(&self) -> String {
        let fields = self
            .fields
            .iter()
            .map(|(name, value)| format!("{}={value}", name.trim_start_matches("json:")));
        format!("{} ({})", self.subject, fields.collect::<Vec<_>>().join(", "))
    }

    /// Describes the first field in which `found` differs.
    fn difference(&self, found: &Self, name: String) -> Option<Mismatch> {
        let mut names = self.fields.keys().chain(found.fields.keys());
        let field = names.find(|name| self.fields.get(*name) != found.fields.get(*name))?.clone();
        let [expected, found] = [self, found]
            .map(|it| it.fields.get(&field).map_or("nothing", String::as_str).to_owned());
        Some(Mismatch::Changed { name, field, expected, found })
    }
}

/// Adds the leaves of a JSON value. `prefix` ends with the separator for the next name.
fn flatten(prefix: &str, value: &RawValue, fields: &mut BTreeMap<String, String>) {
    let children = raw_json::children(value);
    if children.is_empty() {
        fields.insert(
            prefix.strip_suffix('.').unwrap_or("value").to_owned(),
            raw_json::canonical(value),
        );
    }
    for (name, child) in children {
        flatten(&format!("{prefix}{name}."), &child, fields);
    }
}

/// The committed records of some topics in one run.
pub(crate) fn contents(
    records: &[ScannedRecord],
    topics: &[String],
    ignored: &[IgnoredField],
) -> Vec<RecordContent> {
    let committed = records.iter().filter(|found| found.is_committed() && found.is_in(topics));
    committed
        .map(|found| RecordContent::of(found.partition.topic.as_str(), &found.record, ignored))
        .collect()
}

/// Requires each record to occur as often as it is expected.
pub(crate) fn compare_all(expected: &[RecordContent], found: &[RecordContent]) -> Vec<Mismatch> {
    let mut counts = BTreeMap::<&RecordContent, (usize, usize)>::new();
    expected.iter().for_each(|record| counts.entry(record).or_default().0 += 1);
    found.iter().for_each(|record| counts.entry(record).or_default().1 += 1);
    // A record that has replaced one with the same key is reported as a change.
    let mut replacements = BTreeMap::<&str, Vec<&RecordContent>>::new();
    for (record, _) in counts.iter().rev().filter(|(_, counts)| **counts == (0, 1)) {
        replacements.entry(&record.subject).or_default().push(record);
    }
    let (mut mismatches, mut replaced) = (Vec::new(), BTreeSet::new());
    for (record, _) in counts.iter().filter(|(_, counts)| **counts == (1, 0)) {
        if let Some(other) = replacements.get_mut(record.subject.as_str()).and_then(Vec::pop) {
            mismatches.extend(record.difference(other, record.subject.clone()));
            replaced.extend([*record, other]);
        }
    }
    for (record, (expected, found)) in counts {
        if expected != found && !replaced.contains(record) {
            mismatches.push(Mismatch::Count { name: record.name(), expected, found });
        }
    }
    mismatches.sort();
    mismatches
}

/// Requires the last record of each key to be as expected.
pub(crate) fn compare_last(expected: &[RecordContent], found: &[RecordContent]) -> Vec<Mismatch> {
    let [expected, mut found] = [expected, found].map(|all| {
        all.iter().map(|record| (record.subject.as_str(), record)).collect::<BTreeMap<_, _>>()
    });
    let mut mismatches = Vec::new();
    for (subject, record) in expected {
        mismatches.extend(match found.remove(subject) {
            Some(other) => {
                record.difference(other, format!("the last {}", subject.trim_start_matches("a ")))
            }
            None => Some(Mismatch::Count { name: record.name(), expected: 1, found: 0 }),
        });
    }
    mismatches.extend(found.values().map(|record| Mismatch::Count {
        name: record.name(),
        expected: 0,
        found: 1,
    }));
    mismatches.sort();
    mismatches
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exactly_once_check::summarize;

    fn run(records: &[(&'static str, &'static str)], ignored: &[&str]) -> Vec<RecordContent> {
        let records: Vec<_> =
            records.iter().map(|(key, value)| ScannedRecord::example("t", 0, key, value)).collect();
        let ignored: Vec<IgnoredField> = ignored.iter().map(|it| it.parse().unwrap()).collect();
        contents(&records, &["t".to_owned()], &ignored)
    }

    #[test]
    fn order_of_records_and_of_json_fields_does_not_matter() {
        let expected = run(&[("a", r#"{"x":1,"y":2}"#), ("b", "2")], &[]);
        assert_eq!(
            compare_all(&expected, &run(&[("b", "2"), ("a", r#"{"y":2, "x":1}"#)], &[])),
            []
        );
    }

    #[test]
    fn duplicate_and_missing_records_are_reported() {
        let mismatches =
            compare_all(&run(&[("a", "1"), ("b", "2")], &[]), &run(&[("a", "1"), ("a", "1")], &[]));
        assert_eq!(
            summarize(&mismatches),
            "record `a` in t (value=1) was written twice instead of once; record `b` in t (value=2) was written 0 times instead of once"
        );
    }

    #[test]
    fn changed_field_is_named_and_can_be_ignored() {
        let compare = |ignored| {
            let [one, other] = [r#"{"items":[{"at":1}]}"#, r#"{"items":[{"at":2}]}"#]
                .map(|value| run(&[("a", value)], ignored));
            summarize(&compare_all(&one, &other))
        };
        assert_eq!(
            compare(&["json:item"]),
            "record `a` in t has 2 instead of 1 in `json:items.0.at`"
        );
        for ignored in [&["json:items.*.at"], &["json:items"], &["value"]] {
            assert_eq!(compare(ignored), "");
        }
    }

    #[test]
    fn only_the_last_record_of_a_key_is_compared() {
        let expected = run(&[("a", "1"), ("a", "3")], &[]);
        assert_eq!(compare_last(&expected, &run(&[("a", "3")], &[])), []);
        let mismatches = compare_last(&expected, &run(&[("a", "3"), ("a", "4")], &[]));
        assert_eq!(
            summarize(&mismatches),
            "the last record `a` in t has 4 instead of 3 in `value`"
        );
    }
}
