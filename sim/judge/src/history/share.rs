//! What the members of a share group observe. A history has at most one share group, which starts at
//! the earliest offset, uses `read_committed` and has a delivery count limit of 5.

use serde::{Deserialize, Serialize};

use super::{ObservedBatch, PartitionNumber};

/// An observation of a member of the share group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "share", rename_all = "snake_case")]
pub enum ShareEvent {
    /// A ShareFetch response with records.
    Delivered {
        /// The partition.
        part: PartitionNumber,
        /// The offsets that the member has acquired, with their delivery counts.
        acquired: Vec<(i64, i16)>,
        /// The batches in the response.
        batches: Vec<ObservedBatch>,
        /// The time at which the request was sent.
        asked_us: u64,
    },
    /// A ShareFetch request got no response, and may have acquired records that were available by now.
    FetchLost {
        /// The partition.
        part: PartitionNumber,
    },
    /// The member sends an acknowledgement.
    Finishing {
        /// The partition.
        part: PartitionNumber,
        /// The offsets that it accepts or rejects.
        offsets: Vec<i64>,
    },
    /// An acknowledgement succeeded.
    Acknowledged {
        /// The partition.
        part: PartitionNumber,
        /// All offsets in the request.
        held: Vec<i64>,
        /// The offsets that it accepted or rejected.
        finished: Vec<i64>,
        /// The time at which the request was sent.
        asked_us: u64,
    },
}

impl core::fmt::Display for ShareEvent {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::Delivered { part, acquired, .. } => {
                write!(f, "acquires (offset, delivery count) {acquired:?} of partition {part}")
            }
            Self::FetchLost { part } => {
                write!(f, "gets no response to a share fetch of partition {part}")
            }
            Self::Finishing { part, offsets } => {
                write!(f, "asks to accept or reject offsets {offsets:?} of partition {part}")
            }
            Self::Acknowledged { part, held, finished, .. } => {
                write!(
                    f,
                    "has acknowledged offsets {held:?} of partition {part}, and finished {finished:?}"
                )
            }
        }
    }
}
