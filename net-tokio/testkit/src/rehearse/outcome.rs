//! The result of a run.

use std::collections::BTreeMap;
use std::time::Duration;

use super::process::ProcessEvent;
use super::traffic::Traffic;
use crate::exactly_once_check::Mismatch;
use crate::fault_injection::TimedEvent;
use crate::topics::{GroupOffsets, ScannedRecord};

/// The outcome of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RunOutcome {
    /// The program finished and met the expectation.
    Passed,
    /// The program failed, with this description.
    Failed(String),
    /// The program did not finish, with this description.
    Hung(String),
    /// The output does not meet the expectation.
    Violated(Vec<Mismatch>),
    /// The check command failed, with this description and output.
    CheckFailed(String, String),
}

impl RunOutcome {
    /// Returns a name for the kind of outcome, which does not depend on the records concerned.
    pub(super) fn kind(&self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Failed(_) => "failed",
            Self::Hung(_) => "hung",
            Self::Violated(mismatches) => mismatches.first().map_or("violated", Mismatch::kind),
            Self::CheckFailed(..) => "check failed",
        }
    }
}

/// The reasons why faults had no effect, by fault number.
pub(super) type IneffectiveFaults = BTreeMap<u64, &'static str>;

/// The contents of the broker at one time.
#[derive(Clone, Debug, Default)]
pub(super) struct BrokerSnapshot {
    /// The records of all topics that are not internal.
    pub(super) records: Vec<ScannedRecord>,
    /// The committed offsets of the program's groups.
    pub(super) offsets: GroupOffsets,
}

/// Everything that is known about a run.
pub(super) struct RunResult {
    pub(super) outcome: RunOutcome,
    /// The reason why a fault of the schedule had no effect, if one had none.
    pub(super) lack_of_effect: Option<String>,
    pub(super) duration: Duration,
    pub(super) events: Vec<TimedEvent>,
    pub(super) process_events: Vec<ProcessEvent>,
    pub(super) traffic: Traffic,
    pub(super) snapshot: BrokerSnapshot,
}
