//! Counts the records and requests that the oracles judged, and those that they could not.

use serde::{Deserialize, Serialize};

use crate::history::{Event, History, OpOutcome, ShareEvent};

/// A kind of record or request that oracles judge.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Subject {
    /// Acknowledged records. One is judged if its log was read and it had to be there.
    Records,
    /// The keys of compacted logs. One is judged if its loss or its return would be reported.
    CompactedKeys,
    /// Fetch responses. One is judged if it can be compared with the final log.
    Fetches,
    /// Acknowledged commits and aborts. One is judged if the logs of all its records were read.
    Transactions,
    /// The offsets in OffsetFetch responses.
    OffsetReads,
    /// Responses for a transactional id. One is judged if the model knew the possible states.
    CoordinatorResponses,
    /// The requests of a client whose ACLs change.
    RestrictedRequests,
    /// Deliveries of a record to a share group. One is judged if no lost fetch can excuse its record.
    ShareRecords,
}

impl Subject {
    /// Returns the plural noun and the oracles, for reports.
    #[must_use]
    pub const fn description(self) -> &'static str {
        match self {
            Self::Records => {
                "acknowledged records (durability, duplicates, ordering, epochs, fencing)"
            }
            Self::CompactedKeys => "keys in compacted logs (durability)",
            Self::Fetches => "fetches (isolation, last-stable-offset, aborted-transactions)",
            Self::Transactions => {
                "ended transactions (atomicity, stable-decisions, two-phase-commit)"
            }
            Self::OffsetReads => "fetched offsets (groups)",
            Self::CoordinatorResponses => "coordinator responses (coordinator-linearizability)",
            Self::RestrictedRequests => "requests under changing ACLs (authorization)",
            Self::ShareRecords => "delivered share records (share-groups)",
        }
    }
}

/// How many items of one subject were judged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Tally {
    /// The items to which no exemption applied.
    pub judged: u64,
    /// All items.
    pub total: u64,
}

impl Tally {
    /// Returns the judged share in percent, rounded down. It is 0 if there was nothing to judge.
    #[must_use]
    pub fn percent(self) -> u64 {
        self.judged.saturating_mul(100) / self.total.max(1)
    }
}

/// Returns the items of a history, other than keys. They are counted apart from the oracles, so that
/// an item that never reaches its oracle counts as not judged.
pub(super) fn items(history: &History) -> impl Iterator<Item = (Subject, usize)> {
    history.entries.iter().filter_map(|entry| match &entry.event {
        Event::SendEnded { outcome: OpOutcome::Ok, .. } => Some((Subject::Records, 1)),
        Event::Fetched(_) => Some((Subject::Fetches, 1)),
        Event::Ended { outcome: OpOutcome::Ok, .. } => Some((Subject::Transactions, 1)),
        Event::OffsetSeen { .. } => Some((Subject::OffsetReads, 1)),
        Event::TxnAnswered { .. } => Some((Subject::CoordinatorResponses, 1)),
        Event::Tried { .. } => Some((Subject::RestrictedRequests, 1)),
        Event::Share(ShareEvent::Delivered { acquired, .. }) => {
            Some((Subject::ShareRecords, acquired.len()))
        }
        _ => None,
    })
}
