//! Metrics of a broker's topics, partitions, groups and transactions, for monitoring.
//!
//! A [`MetricsScan`] collects them in short steps, and the broker does other work between the steps. The
//! result is therefore not a point-in-time snapshot, but the values of any one partition or
//! transaction are consistent.

mod scan;

use alloc::vec::Vec;

pub use self::scan::MetricsScan;
use super::NodeView;
use crate::api::{ShareMetrics, TopicTraffic};
use crate::group::{GroupView, MemberView};
use crate::partition::ProducerDescription;
use crate::txn::OpenTransaction;
use crate::types::{Offset, ProducerId, TopicId, TopicName, TopicPartition};

/// The metrics of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicMetrics {
    /// The topic name.
    pub name: TopicName,
    /// The topic id.
    pub id: TopicId,
    /// The produce and fetch totals.
    pub traffic: TopicTraffic,
    /// The metrics of each partition, by index.
    pub partitions: Vec<PartitionMetrics>,
}

/// The metrics of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionMetrics {
    /// Whether this broker leads the partition.
    pub is_led: bool,
    /// Whether another broker leads the partition.
    pub is_led_elsewhere: bool,
    /// The log start offset.
    pub log_start: Offset,
    /// The log end offset.
    pub log_end: Offset,
    /// The high watermark.
    pub high_watermark: Offset,
    /// The last stable offset.
    pub last_stable_offset: Offset,
    /// The wall-clock time of the latest record of the transaction that blocks the last stable
    /// offset, or -1 if there is no such transaction.
    pub held_since_ms: i64,
    /// The total size of the segments, in bytes.
    pub bytes: u64,
}

/// A partition whose last stable offset is blocked by an open transaction, and was still blocked by
/// it after the transactions were scanned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlockedPartition {
    /// The partition.
    pub partition: TopicPartition,
    /// The last stable offset.
    pub last_stable_offset: Offset,
    /// The number of offsets between the last stable offset and the high watermark.
    pub hidden: u64,
    /// The partition's state for the producer of the transaction.
    pub producer: ProducerDescription,
    /// The producers of the partition's next open transactions, up to [`Self::WAITING_MAX`].
    pub waiting: Vec<ProducerId>,
}

impl BlockedPartition {
    /// The limit keeps the step of a scan short.
    pub const WAITING_MAX: usize = 256;
}

/// The metrics of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupMetrics {
    /// The group's id, state and member count.
    pub group: GroupView,
    /// The members. Empty if the limit on members and offsets across all groups was reached.
    pub members: Vec<MemberView>,
    /// The committed offsets, ordered by partition.
    pub offsets: Vec<CommittedOffset>,
    /// Whether members or offsets were omitted because the limit across all groups was reached.
    pub is_cut: bool,
    /// Whether this is a share group. Its progress is in [`BrokerMetrics::share`].
    pub is_share: bool,
}

/// An offset that a group has committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedOffset {
    /// The partition.
    pub partition: TopicPartition,
    /// The committed offset.
    pub offset: Offset,
    /// The partition's high watermark at the time of the scan, or -1 if another broker leads it.
    pub end: Offset,
    /// The wall-clock time since which the offset has not changed, if the coordinator has reported it.
    pub unchanged_since_ms: Option<i64>,
}

impl CommittedOffset {
    /// Returns the consumer lag. Clients may commit any value, so a negative offset is treated as
    /// 0.
    #[must_use]
    pub fn lag(&self) -> u64 {
        u64::try_from(self.end - self.offset.max(0)).unwrap_or(0)
    }
}

/// The metrics of a broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BrokerMetrics {
    /// The broker's `broker.rack`.
    pub rack: Option<alloc::string::String>,
    /// All topics, ordered by name.
    pub topics: Vec<TopicMetrics>,
    /// Partitions whose last stable offset is blocked by an open transaction.
    pub held: Vec<BlockedPartition>,
    /// Whether the logs found at startup have been opened. Until then they appear as not led,
    /// although they are intact.
    pub knows_logs: bool,
    /// The number of groups that this broker coordinates.
    pub groups: usize,
    /// Whether the group metrics are complete, that is, all partitions of `__consumer_offsets` are
    /// loaded on this broker.
    pub knows_groups: bool,
    /// The metrics of each group.
    pub group_figures: Vec<GroupMetrics>,
    /// The deliveries to share groups.
    pub share: ShareMetrics,
    /// The number of transactional ids that this broker coordinates.
    pub transactional_ids: usize,
    /// Whether the transaction metrics are complete, that is, all partitions of
    /// `__transaction_state` are loaded on this broker.
    pub knows_transactions: bool,
    /// Transactions that have not completed, oldest first.
    pub transactions: Vec<OpenTransaction>,
    /// The wall-clock start time of each transaction in the `Ongoing` state, oldest first.
    pub open_since_ms: Vec<i64>,
}

impl NodeView<'_> {
    /// Returns the current metrics. This scans every partition, group and transactional id in one
    /// call, so a broker that is serving requests should use a [`MetricsScan`] instead.
    #[must_use]
    pub fn metrics(&self) -> BrokerMetrics {
        let mut scan = MetricsScan::default();
        while !self.scan_step(&mut scan) {}
        scan.into_metrics()
    }
}
