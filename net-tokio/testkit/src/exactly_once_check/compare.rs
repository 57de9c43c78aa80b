//! Compares the input records of a program with its output records.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use verdict_core::types::TopicPartition;

use super::GroupOffsets;
use super::read::{ScannedRecord, TxnOutcome};

/// The maximum number of mismatches that a summary lists.
const LISTED_MAX: usize = 3;

/// A violation of exactly-once processing. The variants are ordered by severity, most severe first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mismatch {
    /// There are more output records than input records with this match key.
    Duplicate { name: String, expected: usize, found: usize, apart: DuplicateCause },
    /// The input record was aborted, or its transaction is still open.
    AbortedInput { name: String },
    /// The output record has no input record.
    NoInput { name: String },
    /// The output record is in a transaction that is still open.
    OpenTransaction { name: String },
    /// There are fewer output records than input records with this match key.
    Missing { name: String, expected: usize, found: usize },
    /// The output record is committed, but the group's committed offset has not passed the input
    /// record.
    OffsetNotCommitted { name: String, group: String },
    /// A record has no match key.
    NoMatchKey { partition: TopicPartition, offset: i64 },
}

/// The relation between the producers that wrote the copies of a duplicated record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DuplicateCause {
    /// The same producer id and epoch.
    SameProducer,
    /// The same producer id in different epochs, and therefore in different transactions.
    SameIdOtherEpoch,
    /// Different producer ids.
    OtherProducer,
    /// A producer without idempotence.
    NoProducer,
}

/// Returns the mismatches between input and output, most severe first.
pub(crate) fn compare(inputs: &[ScannedRecord], outputs: &[ScannedRecord]) -> Vec<Mismatch> {
    let committed = |found: &&ScannedRecord| found.outcome == TxnOutcome::Committed;
    let without_key =
        inputs.iter().chain(outputs).filter(committed).find(|record| record.match_key.is_none());
    if let Some(ScannedRecord { partition, offset, .. }) = without_key {
        return vec![Mismatch::NoMatchKey { partition: partition.clone(), offset: *offset }];
    }
    let (inputs_by_key, outputs_by_key) = (group_by_key(inputs), group_by_key(outputs));
    let mut mismatches = Vec::new();
    for name in inputs_by_key.keys().chain(outputs_by_key.keys()).collect::<BTreeSet<_>>() {
        let expected = with_outcome(&inputs_by_key, name, TxnOutcome::Committed).len();
        let found = with_outcome(&outputs_by_key, name, TxnOutcome::Committed);
        let open = with_outcome(&outputs_by_key, name, TxnOutcome::Open).len();
        let name = (*name).to_owned();
        mismatches.extend(match found.len() {
            count if count == expected => None,
            count if count + open == expected => Some(Mismatch::OpenTransaction { name }),
            count if count < expected => Some(Mismatch::Missing { name, expected, found: count }),
            _ if expected == 0 && inputs_by_key.contains_key(name.as_str()) => {
                Some(Mismatch::AbortedInput { name })
            }
            _ if expected == 0 => Some(Mismatch::NoInput { name }),
            count => Some(Mismatch::Duplicate {
                name,
                expected,
                found: count,
                apart: DuplicateCause::of(&found),
            }),
        });
    }
    mismatches.sort();
    mismatches
}

/// Returns a mismatch for each input record that a group would read again although its output is
/// committed.
pub(crate) fn offsets_behind(
    inputs: &[ScannedRecord],
    outputs: &[ScannedRecord],
    offsets: &GroupOffsets,
) -> Vec<Mismatch> {
    let outputs_by_key = group_by_key(outputs);
    let has_output = |name: &String| {
        outputs_by_key
            .get(name.as_str())
            .is_some_and(|all| all.iter().any(|record| record.outcome == TxnOutcome::Committed))
    };
    let mut behind = Vec::new();
    for (group, committed) in offsets {
        for input in inputs.iter().filter(|record| record.outcome == TxnOutcome::Committed) {
            let next = committed.get(&input.partition).copied().unwrap_or(0).max(0);
            if let Some(name) =
                input.match_key.as_ref().filter(|name| input.offset >= next && has_output(name))
            {
                behind.push(Mismatch::OffsetNotCommitted {
                    name: name.clone(),
                    group: group.clone(),
                });
            }
        }
    }
    behind
}

type RecordsByKey<'a> = BTreeMap<&'a str, Vec<&'a ScannedRecord>>;

fn group_by_key(all: &[ScannedRecord]) -> RecordsByKey<'_> {
    let mut named = RecordsByKey::new();
    for record in all {
        if let Some(name) = &record.match_key {
            named.entry(name).or_default().push(record);
        }
    }
    named
}

fn with_outcome<'a>(
    side: &RecordsByKey<'a>,
    name: &str,
    outcome: TxnOutcome,
) -> Vec<&'a ScannedRecord> {
    side.get(name)
        .into_iter()
        .flatten()
        .copied()
        .filter(|record| record.outcome == outcome)
        .collect()
}

impl DuplicateCause {
    fn of(found: &[&ScannedRecord]) -> Self {
        let producers: BTreeSet<_> = found.iter().map(|record| record.producer).collect();
        let ids: BTreeSet<_> = producers.iter().map(|(id, _)| id).collect();
        match (ids.len(), producers.len()) {
            _ if ids.contains(&-1) => Self::NoProducer,
            (1, 1) => Self::SameProducer,
            (1, _) => Self::SameIdOtherEpoch,
            _ => Self::OtherProducer,
        }
    }
}

impl Mismatch {
    /// Returns the kind of mismatch, without the record that it concerns.
    pub(crate) const fn kind(&self) -> &'static str {
        match self {
            Self::Duplicate { .. } => "duplicate",
            Self::AbortedInput { .. } => "aborted input",
            Self::NoInput { .. } => "no input",
            Self::OpenTransaction { .. } => "open transaction",
            Self::Missing { .. } => "missing",
            Self::OffsetNotCommitted { .. } => "offset not committed",
            Self::NoMatchKey { .. } => "no match key",
        }
    }
}

impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let times = |count: &usize| match count {
            1 => "once".to_owned(),
            2 => "twice".to_owned(),
            more => format!("{more} times"),
        };
        match self {
            Self::Duplicate { name, expected: 1, found, .. } => {
                write!(f, "{} was processed {}", quoted(name), times(found))
            }
            Self::AbortedInput { name } => {
                write!(
                    f,
                    "{} was processed, but its input record was never committed",
                    quoted(name)
                )
            }
            Self::NoInput { name } => {
                write!(f, "{} is in the output but not in the input", quoted(name))
            }
            Self::OpenTransaction { name } => {
                write!(f, "{} was processed in a transaction that is still open", quoted(name))
            }
            Self::Missing { name, expected: 1, .. } => {
                write!(f, "{} was never processed", quoted(name))
            }
            Self::Duplicate { name, expected, found, .. }
            | Self::Missing { name, expected, found } => {
                write!(
                    f,
                    "{} was processed {} but appears {} in the input",
                    quoted(name),
                    times(found),
                    times(expected)
                )
            }
            Self::OffsetNotCommitted { name, group } => write!(
                f,
                "{} was processed, but group {group} has not committed its offset and would \
                     read it again",
                quoted(name)
            ),
            Self::NoMatchKey { partition, offset } => {
                write!(
                    f,
                    "the record at offset {offset} of {partition} lacks the key, header or JSON \
                     field used for matching"
                )
            }
        }
    }
}

fn quoted(name: &str) -> String {
    if name.is_empty() { "a record".to_owned() } else { format!("`{name}`") }
}

/// Summarizes the mismatches in one sentence.
pub(crate) fn summarize(mismatches: &[Mismatch]) -> String {
    let named: Vec<String> = mismatches.iter().take(LISTED_MAX).map(ToString::to_string).collect();
    let more = mismatches.len().saturating_sub(LISTED_MAX);
    let more = if more > 0 { format!("; and {more} more") } else { String::new() };
    format!("{}{more}", named.join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(name: &str, outcome: TxnOutcome, producer: (i64, i16), offset: i64) -> ScannedRecord {
        let partition = TopicPartition::new("t", 0);
        ScannedRecord { partition, offset, match_key: Some(name.to_owned()), outcome, producer }
    }

    fn summary(inputs: &[ScannedRecord], outputs: &[ScannedRecord]) -> String {
        summarize(&compare(inputs, outputs))
    }

    #[test]
    fn each_committed_input_needs_exactly_one_committed_output() {
        let committed = |name, producer| found(name, TxnOutcome::Committed, producer, 0);
        let (a, b) = (committed("a", (1, 0)), committed("b", (1, 0)));
        let both = [a.clone(), b.clone()];
        assert_eq!(summary(&both, &both), "");
        assert_eq!(summary(&both, &both[..1]), "`b` was never processed");
        assert_eq!(summary(&both[..1], &both), "`b` is in the output but not in the input");
        let aborted = found("a", TxnOutcome::Aborted, (2, 0), 0);
        assert_eq!(
            summary(&both, &[a.clone(), b.clone(), aborted.clone()]),
            "",
            "an aborted record does not count as output"
        );
        let open = found("b", TxnOutcome::Open, (2, 0), 0);
        let expected = "`b` was processed in a transaction that is still open";
        assert_eq!(summary(&both, &[a.clone(), open]), expected);
        let expected = "`a` was processed, but its input record was never committed";
        assert_eq!(summary(&[aborted], &both[..1]), expected);
        let again = committed("a", (1, 1));
        let twice = compare(&both, &[a, b, again]);
        assert_eq!(summarize(&twice), "`a` was processed twice");
        assert!(matches!(
            &twice[..],
            [Mismatch::Duplicate { apart: DuplicateCause::SameIdOtherEpoch, .. }]
        ));
    }

    #[test]
    fn committed_offset_lagging_behind_output_is_reported() {
        let inputs = [0, 1].map(|at| found(&at.to_string(), TxnOutcome::Committed, (1, 0), at));
        let offsets = |next| {
            GroupOffsets::from([("g".to_owned(), [(TopicPartition::new("t", 0), next)].into())])
        };
        assert_eq!(offsets_behind(&inputs, &inputs, &offsets(2)), []);
        let behind = Mismatch::OffsetNotCommitted { name: "1".to_owned(), group: "g".to_owned() };
        assert_eq!(offsets_behind(&inputs, &inputs, &offsets(1)), [behind]);
        assert_eq!(
            offsets_behind(&inputs, &[], &offsets(0)),
            [],
            "an uncommitted offset is correct when there is no output"
        );
    }
}
