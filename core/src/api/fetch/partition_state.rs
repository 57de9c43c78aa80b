//! The per-partition state of an in-flight Fetch request.

use alloc::boxed::Box;
use alloc::vec::Vec;

use kacrab_protocol::generated::fetch_response::PartitionData;

use super::empty_batches::RecordSearch;
use super::follower_state::FollowedPartition;
use super::sessions::CachedPartition;
use crate::broker::BrokerTimerQueue;
use crate::cluster::NodeId;
use crate::error::ErrorCode;
use crate::io::FileRegion;
use crate::io::RequestId;
use crate::store::ReadBatches;
use crate::time::Timestamp;
use crate::types::{IsolationLevel, Offset, PartitionId, TopicId, TopicName};
use verdict_collections::{ChunkMap, ChunkSet};

/// An in-flight Fetch request.
#[derive(Clone, Debug)]
pub(crate) struct DelayedFetch {
    pub(super) isolation: IsolationLevel,
    /// Whether the request has a broker's replica id. Verdict's brokers never send such a request.
    pub(super) is_follower: bool,
    /// Whether the consumer is in this broker's rack, so that the broker serves it as a follower.
    pub(super) may_follow: bool,
    /// Whether the session has idle partitions, which are added to `topics` when they change.
    pub(super) skips_idle: bool,
    /// Whether the response may have file regions. A request that once lost them to others does without,
    /// so that it does not read its records again and again.
    pub(super) may_use_files: bool,
    pub(super) min_bytes: usize,
    pub(super) max_bytes: i32,
    pub(super) deadline: Timestamp,
    pub(super) topics: Vec<FetchTopicStatus>,
    /// The bytes available across all partitions at the last check.
    pub(super) total: usize,
    pub(super) session: FetchSessionMode,
    /// The number of reads and queries to leaders in flight. The request is not evaluated again
    /// until they complete.
    pub(super) pending_reads: usize,
    /// An upper bound on the records in memory when those reads complete, or 0 if there are none.
    pub(crate) memory_bytes: usize,
    /// The known partitions, sorted by id. Empty until the request starts waiting for data.
    pub(super) watched: Vec<WatchedPartition>,
}

/// The memory of the waiting fetches that are not small.
#[derive(Clone, Debug, Default)]
pub(in crate::api) struct LargeFetches {
    pub(super) by_age: ChunkMap<RequestId, usize>,
    pub(in crate::api) bytes: usize,
}

impl LargeFetches {
    pub(in crate::api) fn remove(&mut self, id: RequestId) {
        if self.bytes > 0 {
            self.bytes -= self.by_age.remove(&id).unwrap_or(0);
        }
    }
}

/// What a waiting Fetch keeps of a partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct WatchedPartition {
    pub(super) id: PartitionId,
    /// The index in [`DelayedFetch::topics`], and (next field) in the partitions of that topic.
    pub(super) topic: u32,
    pub(super) position: u32,
    pub(super) offset: Offset,
    pub(super) leader_epoch: i32,
    pub(super) last_fetched_epoch: i32,
    pub(super) max_bytes: i32,
    /// The bytes available at the last check.
    pub(super) bytes: u32,
}

#[derive(Clone, Debug)]
pub(super) struct FetchTopicStatus {
    pub(super) name: TopicName,
    /// Whether the requested topic id exists. Always `true` for a topic requested by name.
    pub(super) is_known: bool,
    /// The topic name in the request; empty from v13 on.
    pub(super) request_name: TopicName,
    pub(super) topic_id: TopicId,
    /// Empty while the topic is [compact](super::waiting).
    pub(super) partitions: Vec<FetchPartitionStatus>,
    /// The number of its partitions if the topic is compact, and otherwise 0.
    pub(super) compact_count: usize,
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
    /// Set while a file read is in flight.
    pub(super) search: Option<Box<RecordSearch>>,
    /// The file region of the records that were not read into memory. Set just before the response
    /// is sent.
    pub(super) file_region: Option<FileRegion>,
    /// The bytes available at the last check.
    pub(super) bytes: usize,
    /// Whether the partition requires an immediate response, because of an error or a diverging
    /// epoch.
    pub(super) respond_now: bool,
    /// The follower to which this broker, as the leader, sends the consumer.
    pub(super) preferred_replica: Option<NodeId>,
    /// Set if this broker serves the partition as a follower.
    pub(super) followed: Option<Box<FollowedPartition>>,
}

impl FetchPartitionStatus {
    pub(super) fn new(
        index: i32,
        id: Result<PartitionId, ErrorCode>,
        requested: &CachedPartition,
    ) -> Self {
        Self {
            index,
            id,
            offset: requested.offset,
            // Any negative epoch means "no epoch".
            leader_epoch: requested.leader_epoch.max(-1),
            last_fetched_epoch: requested.last_fetched_epoch.max(-1),
            max_bytes: requested.max_bytes,
            data: PartitionData::default(),
            batches: ReadBatches::default(),
            search: None,
            file_region: None,
            bytes: 0,
            respond_now: false,
            preferred_replica: None,
            followed: None,
        }
    }
}

pub(super) fn empty_partition_data(index: i32) -> PartitionData {
    PartitionData {
        partition_index: index,
        high_watermark: -1,
        last_stable_offset: -1,
        log_start_offset: -1,
        aborted_transactions: None,
        preferred_read_replica: -1,
        ..Default::default()
    }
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

impl DelayedFetch {
    pub(in crate::api) fn check_invariants(
        &self,
        id: RequestId,
        watchers: &ChunkSet<(PartitionId, RequestId)>,
        timers: &BrokerTimerQueue,
    ) {
        assert!(
            self.pending_reads > 0 || timers.has_deadline(self.deadline, id),
            "a Fetch has no timer"
        );
        assert!(self.watched.is_sorted_by_key(|it| it.id), "watched partitions are out of order");
        for partition in &self.watched {
            assert!(watchers.contains(&(partition.id, id)), "an append would not wake a Fetch");
        }
    }
}
