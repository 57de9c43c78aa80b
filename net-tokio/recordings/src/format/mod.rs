//! The text format of a recording.
//!
//! ```text
//! # What the recording shows, and the source of the rule.
//! set transaction.abort.timed.out.transaction.cleanup.interval.ms=500
//! topic t
//! a init tx timeout=1000           -> NONE P1/0
//! wait 3000
//! a end tx P1/0 commit             -> INVALID_TXN_STATE | PRODUCER_FENCED
//! ```
//!
//! The text after `|` is Verdict's response where it intentionally differs from Kafka's. Comments
//! and blank lines are preserved when a file is rewritten.

mod parse;
mod write;

pub use self::parse::ParseError;
use crate::peer::SnapshotDamage;

/// A parsed recording file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recording {
    /// The file name without its extension.
    pub name: String,
    /// The lines of the file. Index 0 is line 1.
    pub lines: Vec<RecordingLine>,
}

/// One line of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RecordingLine {
    /// A comment or a blank line.
    Text(String),
    /// `set name=value`: a config that the broker must be started with.
    Set(String, String),
    /// A step that has no recorded response.
    Act(ActionStep),
    /// A request.
    Ask(RequestStep),
}

/// A step that has no recorded response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ActionStep {
    /// `classic`: requests default to the versions that clients used before transaction.version 2.
    Classic,
    /// `topic NAME [PARTITIONS] [setting=value …]`: creates a topic and waits until it has a
    /// leader.
    Topic(Vec<String>),
    /// `wait MS`.
    Wait(u64),
    /// `restart [snapshots=gone|empty|cut]`: stops the broker cleanly and starts it again.
    Restart(SnapshotDamage),
    /// `crash [snapshots=gone|empty|cut]`: kills the broker as with `kill -9` and starts it again.
    Crash(SnapshotDamage),
}

/// A step that sends a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestStep {
    /// The name of the connection.
    pub conn: String,
    /// The step name, such as `produce`.
    pub verb: String,
    /// The arguments of the step.
    pub words: Vec<String>,
    /// Apache Kafka's response. Empty if it has not been recorded yet or the step has the `later`
    /// flag.
    pub kafka: String,
    /// Verdict's response, if it intentionally differs.
    pub ours: Option<String>,
}

impl RequestStep {
    /// Returns the response expected from Verdict.
    #[must_use]
    pub fn expected(&self) -> &str {
        self.ours.as_deref().unwrap_or(&self.kafka)
    }
}

impl Recording {
    /// Returns the configs that the broker must be started with.
    pub fn settings(&self) -> impl Iterator<Item = (&str, &str)> {
        self.lines.iter().filter_map(|line| match line {
            RecordingLine::Set(name, value) => Some((name.as_str(), value.as_str())),
            _ => None,
        })
    }

    /// Returns whether the recording restarts the broker.
    #[must_use]
    pub fn restarts(&self) -> bool {
        self.lines.iter().any(|line| {
            matches!(line, RecordingLine::Act(ActionStep::Restart(_) | ActionStep::Crash(_)))
        })
    }
}
