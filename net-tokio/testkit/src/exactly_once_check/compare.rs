//! Compares the input records of a program with its output records.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use verdict_core::types::TopicPartition;

use super::Offsets;
use super::read::{Fate, Found};

/// The maximum number of mismatches that a summary lists.
const NAMED_MAX: usize = 3;

/// A violation of exactly-once processing. The variants are ordered by severity, most severe first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mismatch {
    /// There are more output records than input records with this match key.
    Twice { name: String, expected: usize, found: usize, apart: Apart },
    /// The input record was aborted, or its transaction is still open.
    OfAborted { name: String },
    /// The output record has no input record.
    OfNothing { name: String },
    /// The output record is in a transaction that is still open.
    Unended { name: String },
    /// There are fewer output records than input records with this match key.
    Missing { name: String, expected: usize, found: usize },
    /// The output record is committed, but the group's committed offset has not passed the input
    /// record.
    Behind { name: String, group: String },
    /// A record has no match key.
    Nameless { partition: TopicPartition, offset: i64 },
}

/// The relation between the producers that wrote the copies of a duplicated record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Apart {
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
pub(crate) fn compare(inputs: &[Found], outputs: &[Found]) -> Vec<Mismatch> {
    let committed = |found: &&Found| found.fate == Fate::Committed;
    let nameless = inputs.iter().chain(outputs).filter(committed).find(|one| one.name.is_none());
    if let Some(Found { partition, offset, .. }) = nameless {
        return vec![Mismatch::Nameless { partition: partition.clone(), offset: *offset }];
    }
    let (wanted, made) = (by_name(inputs), by_name(outputs));
    let mut mismatches = Vec::new();
    for name in wanted.keys().chain(made.keys()).collect::<BTreeSet<_>>() {
        let expected = with_fate(&wanted, name, Fate::Committed).len();
        let found = with_fate(&made, name, Fate::Committed);
        let open = with_fate(&made, name, Fate::Open).len();
        let name = (*name).to_owned();
        mismatches.extend(match found.len() {
            count if count == expected => None,
            count if count + open == expected => Some(Mismatch::Unended { name }),
            count if count < expected => Some(Mismatch::Missing { name, expected, found: count }),
            _ if expected == 0 && wanted.contains_key(name.as_str()) => {
                Some(Mismatch::OfAborted { name })
            }
            _ if expected == 0 => Some(Mismatch::OfNothing { name }),
            count => {
                Some(Mismatch::Twice { name, expected, found: count, apart: Apart::of(&found) })
            }
        });
    }
    mismatches.sort();
    mismatches
}

/// Returns a mismatch for each input record that a group would read again although its output is
/// committed.
pub(crate) fn offsets_behind(
    inputs: &[Found],
    outputs: &[Found],
    offsets: &Offsets,
) -> Vec<Mismatch> {
    let made = by_name(outputs);
    let is_made = |name: &String| {
        made.get(name.as_str()).is_some_and(|all| all.iter().any(|one| one.fate == Fate::Committed))
    };
    let mut behind = Vec::new();
    for (group, committed) in offsets {
        for input in inputs.iter().filter(|one| one.fate == Fate::Committed) {
            let next = committed.get(&input.partition).copied().unwrap_or(0).max(0);
            if let Some(name) =
                input.name.as_ref().filter(|name| input.offset >= next && is_made(name))
            {
                behind.push(Mismatch::Behind { name: name.clone(), group: group.clone() });
            }
        }
    }
    behind
}

type ByName<'a> = BTreeMap<&'a str, Vec<&'a Found>>;

fn by_name(all: &[Found]) -> ByName<'_> {
    let mut named = ByName::new();
    for one in all {
        if let Some(name) = &one.name {
            named.entry(name).or_default().push(one);
        }
    }
    named
}

fn with_fate<'a>(side: &ByName<'a>, name: &str, fate: Fate) -> Vec<&'a Found> {
    side.get(name).into_iter().flatten().copied().filter(|one| one.fate == fate).collect()
}

impl Apart {
    fn of(found: &[&Found]) -> Self {
        let producers: BTreeSet<_> = found.iter().map(|one| one.producer).collect();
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
            Self::Twice { .. } => "duplicate",
            Self::OfAborted { .. } => "aborted input",
            Self::OfNothing { .. } => "no input",
            Self::Unended { .. } => "open transaction",
            Self::Missing { .. } => "missing",
            Self::Behind { .. } => "offset not committed",
            Self::Nameless { .. } => "no match key",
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
            Self::Twice { name, expected: 1, found, .. } => {
                write!(f, "{} was processed {}", quoted(name), times(found))
            }
            Self::OfAborted { name } => {
                write!(
                    f,
                    "{} was processed, but its input record was never committed",
                    quoted(name)
                )
            }
            Self::OfNothing { name } => {
                write!(f, "{} is in the output but not in the input", quoted(name))
            }
            Self::Unended { name } => {
                write!(f, "{} was processed in a transaction that is still open", quoted(name))
            }
            Self::Missing { name, expected: 1, .. } => {
                write!(f, "{} was never processed", quoted(name))
            }
            Self::Twice { name, expected, found, .. } | Self::Missing { name, expected, found } => {
                write!(
                    f,
                    "{} was processed {} but appears {} in the input",
                    quoted(name),
                    times(found),
                    times(expected)
                )
            }
            Self::Behind { name, group } => write!(
                f,
                "{} was processed, but group {group} has not committed its offset and would \
                     read it again",
                quoted(name)
            ),
            Self::Nameless { partition, offset } => {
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
pub(crate) fn summed_up(mismatches: &[Mismatch]) -> String {
    let named: Vec<String> = mismatches.iter().take(NAMED_MAX).map(ToString::to_string).collect();
    let more = mismatches.len().saturating_sub(NAMED_MAX);
    let more = if more > 0 { format!("; and {more} more") } else { String::new() };
    format!("{}{more}", named.join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(name: &str, fate: Fate, producer: (i64, i16), offset: i64) -> Found {
        let partition = TopicPartition::new("t", 0);
        Found { partition, offset, name: Some(name.to_owned()), fate, producer }
    }

    fn said(inputs: &[Found], outputs: &[Found]) -> String {
        summed_up(&compare(inputs, outputs))
    }

    #[test]
    fn each_committed_input_needs_exactly_one_committed_output() {
        let committed = |name, producer| found(name, Fate::Committed, producer, 0);
        let (a, b) = (committed("a", (1, 0)), committed("b", (1, 0)));
        let both = [a.clone(), b.clone()];
        assert_eq!(said(&both, &both), "");
        assert_eq!(said(&both, &both[..1]), "`b` was never processed");
        assert_eq!(said(&both[..1], &both), "`b` is in the output but not in the input");
        let aborted = found("a", Fate::Aborted, (2, 0), 0);
        assert_eq!(
            said(&both, &[a.clone(), b.clone(), aborted.clone()]),
            "",
            "an aborted record does not count as output"
        );
        let open = found("b", Fate::Open, (2, 0), 0);
        let expected = "`b` was processed in a transaction that is still open";
        assert_eq!(said(&both, &[a.clone(), open]), expected);
        let expected = "`a` was processed, but its input record was never committed";
        assert_eq!(said(&[aborted], &both[..1]), expected);
        let again = committed("a", (1, 1));
        let twice = compare(&both, &[a, b, again]);
        assert_eq!(summed_up(&twice), "`a` was processed twice");
        assert!(matches!(&twice[..], [Mismatch::Twice { apart: Apart::SameIdOtherEpoch, .. }]));
    }

    #[test]
    fn committed_offset_lagging_behind_output_is_reported() {
        let inputs = [0, 1].map(|at| found(&at.to_string(), Fate::Committed, (1, 0), at));
        let offsets =
            |next| Offsets::from([("g".to_owned(), [(TopicPartition::new("t", 0), next)].into())]);
        assert_eq!(offsets_behind(&inputs, &inputs, &offsets(2)), []);
        let behind = Mismatch::Behind { name: "1".to_owned(), group: "g".to_owned() };
        assert_eq!(offsets_behind(&inputs, &inputs, &offsets(1)), [behind]);
        assert_eq!(
            offsets_behind(&inputs, &[], &offsets(0)),
            [],
            "an uncommitted offset is correct when there is no output"
        );
    }
}
