//! Decides whether a history has enough evidence for the absence of violations to mean anything.

use super::HistoryIndex;
use super::history_index::FinalLog;
use crate::history::{OpOutcome, PartitionNumber};

/// The reason why a history cannot show that a broker is correct.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Incomplete {
    /// The broker acknowledged nothing that it could lose.
    #[error("no record was acknowledged")]
    NoRecords,
    /// Nothing shows what happens to a committed transaction.
    #[error("transactions began, but none is known to have ended")]
    NoTransactionEnded,
    /// A partition's final contents are unknown.
    #[error("partition {0} has no final read up to its end at both isolation levels")]
    NoFinalRead(PartitionNumber),
}

pub(super) fn missing(index: &HistoryIndex<'_>) -> Option<Incomplete> {
    if index.apps.values().all(|record| record.outcome != OpOutcome::Ok) {
        return Some(Incomplete::NoRecords);
    }
    let is_read = |part| index.logs.get(&part).is_some_and(FinalLog::is_fully_read);
    if let Some(record) = index.apps.values().find(|record| !is_read(record.part)) {
        return Some(Incomplete::NoFinalRead(record.part));
    }
    let has_ended = index.txns.values().any(|txn| matches!(txn.ended, Some((_, OpOutcome::Ok))));
    if !index.txns.is_empty() && !has_ended {
        return Some(Incomplete::NoTransactionEnded);
    }
    None
}
