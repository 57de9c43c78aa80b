//! The ways in which the output of a program can be wrong.

use std::fmt;

use verdict_core::printable::escape;
use verdict_core::types::TopicPartition;

/// The maximum number of mismatches that a summary lists.
const LISTED_MAX: usize = 3;
/// The maximum number of characters of a key or value in a message.
const TEXT_MAX: usize = 160;

/// A violation of exactly-once processing. The variants are ordered by severity, most severe first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "the description of each variant covers its fields")]
pub enum Mismatch {
    /// There are more output records than input records with this match key.
    Duplicate { name: String, expected: usize, found: usize },
    /// The input record was aborted, or its transaction is still open.
    AbortedInput { name: String },
    /// The output record has no input record.
    NoInput { name: String },
    /// An output record occurs more or less often than in the run without faults.
    Count { name: String, expected: usize, found: usize },
    /// A field of an output record differs from that in the run without faults.
    Changed { name: String, field: String, expected: String, found: String },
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

impl Mismatch {
    /// Returns whether further output could resolve the mismatch.
    pub(crate) fn is_incomplete(&self) -> bool {
        matches!(self.kind(), "missing" | "changed" | "open transaction")
    }

    /// Returns the kind of mismatch, without the record that it concerns.
    pub(crate) const fn kind(&self) -> &'static str {
        match self {
            Self::Duplicate { .. } => "duplicate",
            Self::AbortedInput { .. } => "aborted input",
            Self::NoInput { .. } => "no input",
            Self::Count { expected, found, .. } if *found > *expected => "duplicate",
            Self::Count { .. } => "missing",
            Self::Changed { .. } => "changed",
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
            Self::Missing { name, expected, found } => {
                write!(
                    f,
                    "{} appears {} in the input, but only {found} of its records were processed",
                    quoted(name),
                    times(expected)
                )
            }
            Self::Duplicate { name, expected, found, .. } => {
                write!(
                    f,
                    "{} was processed {} but appears {} in the input",
                    quoted(name),
                    times(found),
                    times(expected)
                )
            }
            Self::Count { name, expected, found } => {
                let name = abbreviate(name);
                write!(f, "{name} was written {} instead of {}", times(found), times(expected))
            }
            Self::Changed { name, field, expected, found } => {
                let [name, field, expected, found] =
                    [name, field, expected, found].map(|it| abbreviate(it));
                write!(f, "{name} has {found} instead of {expected} in `{field}`")
            }
            Self::OffsetNotCommitted { name, group } => write!(
                f,
                "{} was processed, but group {} has not committed its offset and would \
                     read it again",
                quoted(name),
                escape(group)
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
    if name.is_empty() { "a record".to_owned() } else { format!("`{}`", abbreviate(name)) }
}

/// Shortens the text of a record and escapes its control characters, so that it fits in one line.
pub(crate) fn abbreviate(text: &str) -> String {
    match text.char_indices().nth(TEXT_MAX) {
        Some((end, _)) => escape(&text[..end]) + "…",
        None => escape(text),
    }
}

/// Summarizes the mismatches in one sentence.
pub(crate) fn summarize(mismatches: &[Mismatch]) -> String {
    let named: Vec<String> = mismatches.iter().take(LISTED_MAX).map(ToString::to_string).collect();
    let more = mismatches.len().saturating_sub(LISTED_MAX);
    let more = if more > 0 { format!("; and {more} more") } else { String::new() };
    format!("{}{more}", named.join("; "))
}
