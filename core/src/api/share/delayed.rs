//! The state of the share group requests that wait in the purgatory.

use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::ChunkMap;

use super::api_state::SessionKey;
use crate::error::ErrorCode;
use crate::share::Acquired;
use crate::time::Timestamp;
use crate::types::{Offset, PartitionId};
use crate::wire::Response;

/// The result for one partition.
#[derive(Clone, Debug, Default)]
pub(super) struct PartitionOutcome {
    pub(super) fetch_error: Option<ErrorCode>,
    pub(super) acknowledge_error: Option<ErrorCode>,
    pub(super) records: Bytes,
    pub(super) acquired: Vec<Acquired>,
}

/// A request that waits for its acknowledgements to be stored, for records, or for both.
#[derive(Clone, Debug)]
pub(crate) struct DelayedShareRequest {
    pub(super) session: SessionKey,
    pub(super) is_fetch: bool,
    /// The error of the whole request.
    pub(super) error: Option<ErrorCode>,
    pub(super) outcomes: ChunkMap<PartitionId, PartitionOutcome>,
    pub(super) pending_writes: usize,
    /// `None` once the request acquires no more records.
    pub(super) fetch: Option<FetchProgress>,
    /// The size of the records in `outcomes`.
    pub(crate) bytes: usize,
}

impl DelayedShareRequest {
    pub(super) const fn new(session: SessionKey, is_fetch: bool) -> Self {
        Self {
            session,
            is_fetch,
            error: None,
            outcomes: ChunkMap::new(),
            pending_writes: 0,
            fetch: None,
            bytes: 0,
        }
    }

    /// Moves the deadline of a waiting fetch to `now`, and returns the former one.
    pub(in crate::api) const fn end_wait(&mut self, now: Timestamp) -> Timestamp {
        let fetch = self.fetch.as_mut().expect("the request waits for records");
        core::mem::replace(&mut fetch.deadline, now)
    }
}

/// The part of a ShareFetch request that acquires records.
#[derive(Clone, Debug)]
pub(super) struct FetchProgress {
    pub(super) deadline: Timestamp,
    pub(super) min_bytes: usize,
    pub(super) max_bytes: usize,
    /// The number of records that the request may still acquire.
    pub(super) records: i64,
    pub(super) is_strict: bool,
    pub(super) batch_size: i64,
    /// The partitions in the order of a pass, and the index of the next one.
    pub(super) partitions: Vec<PartitionId>,
    pub(super) next: usize,
    /// The offset from which the current partition is being read.
    pub(super) reading: Option<Offset>,
    /// Whether a partition that this pass has visited may have records now.
    pub(super) is_stale: bool,
    pub(super) is_watching: bool,
}

impl FetchProgress {
    /// Returns the partition that the pass is visiting.
    pub(super) fn current_partition(&self) -> PartitionId {
        self.partitions[self.next - 1]
    }
}

/// A request whose response is complete except for the results of its tasks.
#[derive(Clone, Debug)]
pub(crate) struct DelayedShareOffsets {
    pub(super) response: Response,
    pub(super) pending: usize,
    /// The memory of the stored state that the response describes.
    pub(crate) state_bytes: usize,
}

/// A request whose partitions are being processed.
#[derive(Clone, Debug)]
pub(crate) struct DelayedShareState {
    /// Whether the sender of a read has asked for the creation time of the state.
    pub(super) reports_creation: bool,
    pub(super) response: Response,
    /// The indexes of the topic and the partition of each part.
    pub(super) positions: Vec<(usize, usize)>,
    pub(super) pending: usize,
}
