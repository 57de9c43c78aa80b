//! Compares what a program read with what it wrote.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use verdict_core::types::TopicPartition;

use super::Offsets;
use super::read::{Fate, Found};

/// Records that are named in one sentence.
const NAMED_MAX: usize = 3;

/// What is not exactly-once.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mismatch {
    /// More of the output than there is to make it of.
    Twice { name: String, expected: usize, found: usize, apart: Apart },
    /// Made of a record that was aborted, or whose transaction is open.
    OfAborted { name: String },
    /// Made of nothing.
    OfNothing { name: String },
    /// Made in a transaction that has not ended.
    Unended { name: String },
    /// Not made, or not often enough.
    Missing { name: String, expected: usize, found: usize },
    /// Made and committed, and the group's offset says that it is still to do.
    Behind { name: String, group: String },
    /// A record lacks what it is to be told by.
    Nameless { partition: TopicPartition, offset: i64 },
}

/// How one record came to be several.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Apart {
    /// One producer, in one epoch.
    SameProducer,
    /// A producer in several epochs: in several transactions.
    SameIdOtherEpoch,
    /// Several producers.
    OtherProducer,
    /// Without idempotence.
    NoProducer,
}

/// What is wrong with the output, the worst first.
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

/// Records whose output is committed, and which a group would read again.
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
    /// What it is, without whom it is about.
    pub(crate) const fn kind(&self) -> &'static str {
        match self {
            Self::Twice { .. } => "twice",
            Self::OfAborted { .. } => "of aborted",
            Self::OfNothing { .. } => "of nothing",
            Self::Unended { .. } => "unended",
            Self::Missing { .. } => "missing",
            Self::Behind { .. } => "behind",
            Self::Nameless { .. } => "nameless",
        }
    }
}

impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let times = |count: &usize| match count {
            0 => "never".to_owned(),
            1 => "once".to_owned(),
            2 => "twice".to_owned(),
            more => format!("{more} times"),
        };
        match self {
            Self::Twice { name, expected: 1, found, .. } => {
                write!(f, "{} was done {}", quoted(name), times(found))
            }
            Self::OfAborted { name } => {
                write!(f, "{} was done, and what asked for it was never committed", quoted(name))
            }
            Self::OfNothing { name } => {
                write!(f, "{} was done, and nobody asked for it", quoted(name))
            }
            Self::Unended { name } => {
                write!(f, "{} was done in a transaction that has not ended", quoted(name))
            }
            Self::Missing { name, expected: 1, .. } => write!(f, "{} was never done", quoted(name)),
            Self::Twice { name, expected, found, .. } | Self::Missing { name, expected, found } => {
                write!(
                    f,
                    "{} was done {}, and asked for {}",
                    quoted(name),
                    times(found),
                    times(expected)
                )
            }
            Self::Behind { name, group } => write!(
                f,
                "{} was done, and the offset of group {group} says that it is still to do",
                quoted(name)
            ),
            Self::Nameless { partition, offset } => {
                write!(f, "the record at offset {offset} of {partition} has nothing to tell it by")
            }
        }
    }
}

fn quoted(name: &str) -> String {
    if name.is_empty() { "a record".to_owned() } else { format!("`{name}`") }
}

/// Several of them in one sentence.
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
    fn each_committed_record_has_one_of_its_name() {
        let committed = |name, producer| found(name, Fate::Committed, producer, 0);
        let (a, b) = (committed("a", (1, 0)), committed("b", (1, 0)));
        let both = [a.clone(), b.clone()];
        assert_eq!(said(&both, &both), "");
        assert_eq!(said(&both, &both[..1]), "`b` was never done");
        assert_eq!(said(&both[..1], &both), "`b` was done, and nobody asked for it");
        let aborted = found("a", Fate::Aborted, (2, 0), 0);
        assert_eq!(
            said(&both, &[a.clone(), b.clone(), aborted.clone()]),
            "",
            "an abort is no output"
        );
        let open = found("b", Fate::Open, (2, 0), 0);
        let expected = "`b` was done in a transaction that has not ended";
        assert_eq!(said(&both, &[a.clone(), open]), expected);
        let expected = "`a` was done, and what asked for it was never committed";
        assert_eq!(said(&[aborted], &both[..1]), expected);
        let again = committed("a", (1, 1));
        let twice = compare(&both, &[a, b, again]);
        assert_eq!(summed_up(&twice), "`a` was done twice");
        assert!(matches!(&twice[..], [Mismatch::Twice { apart: Apart::SameIdOtherEpoch, .. }]));
    }

    #[test]
    fn an_offset_that_lags_behind_its_output_is_found() {
        let inputs = [0, 1].map(|at| found(&at.to_string(), Fate::Committed, (1, 0), at));
        let offsets =
            |next| Offsets::from([("g".to_owned(), [(TopicPartition::new("t", 0), next)].into())]);
        assert_eq!(offsets_behind(&inputs, &inputs, &offsets(2)), []);
        let behind = Mismatch::Behind { name: "1".to_owned(), group: "g".to_owned() };
        assert_eq!(offsets_behind(&inputs, &inputs, &offsets(1)), [behind]);
        assert_eq!(
            offsets_behind(&inputs, &[], &offsets(0)),
            [],
            "it is neither done nor said to be"
        );
    }
}
