//! The per-partition state of an in-flight Fetch request.

use alloc::vec::Vec;

use kacrab_protocol::generated::fetch_response::PartitionData;

use crate::error::ErrorCode;
use crate::io::FileRegion;
use crate::store::ReadBatches;
use crate::time::Timestamp;
use crate::types::{IsolationLevel, Offset, PartitionId, TopicId, TopicName};

/// An in-flight Fetch request.
#[derive(Clone, Debug)]
pub(crate) struct DelayedFetch {
    pub(super) isolation: IsolationLevel,
    /// Whether the request has a broker's replica id. This broker never has followers.
    pub(super) is_follower: bool,
    pub(super) min_bytes: usize,
    pub(super) max_bytes: i32,
    pub(super) deadline: Timestamp,
    pub(super) topics: Vec<FetchTopicStatus>,
    /// The bytes available across all partitions at the last check.
    pub(super) total: usize,
    pub(super) session: FetchSessionMode,
    /// The number of file reads in flight. The request is not evaluated again until they complete.
    pub(super) pending_reads: usize,
    /// An upper bound on the records in memory when those reads complete, or 0 if there are none.
    pub(crate) memory_bytes: usize,
    /// The position of each partition in `topics`, sorted by partition. Empty until the request
    /// starts waiting for data.
    pub(super) watched: Vec<(PartitionId, usize, usize)>,
}

#[derive(Clone, Debug)]
pub(super) struct FetchTopicStatus {
    pub(super) name: TopicName,
    /// Whether the requested topic id exists. Always `true` for a topic requested by name.
    pub(super) is_known: bool,
    /// The topic name in the request; empty from v13 on.
    pub(super) request_name: TopicName,
    pub(super) topic_id: TopicId,
    pub(super) partitions: Vec<FetchPartitionStatus>,
}

#[derive(Clone, Debug)]
pub(super) struct FetchPartitionStatus {
    pub(super) index: i32,
    pub(super) id: Result<PartitionId, ErrorCode>,
    pub(super) offset: Offset,
    pub(super) leader_epoch: i32,
    /// The leader epoch of the last record that the client fetched, or -1 if not set.
    pub(super) last_fetched_epoch: i32,
    pub(super) max_bytes: i32,
    pub(super) data: PartitionData,
    pub(super) batches: ReadBatches,
    /// The file region of the records that were not read into memory. Set just before the response
    /// is sent.
    pub(super) file_region: Option<FileRegion>,
    /// The bytes available at the last check.
    pub(super) bytes: usize,
    /// Whether the partition requires an immediate response, because of an error or a diverging
    /// epoch.
    pub(super) respond_now: bool,
}

/// The way a Fetch request uses fetch sessions.
#[derive(Clone, Copy, Debug)]
pub(super) enum FetchSessionMode {
    /// A full fetch without a session.
    Sessionless,
    /// A full fetch that creates a session.
    Create,
    /// An incremental fetch. The session must still be at this epoch when the response is built.
    Incremental { id: i32, epoch: i32 },
}
