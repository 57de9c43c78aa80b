//! The metrics of share groups.

use alloc::vec::Vec;

use super::api_state::LeaderState;
use super::counters::ShareCounters;
use crate::api::state::ApiBroker;
use crate::group::GroupId;
use crate::io::RequestId;
use crate::share::ShareKey;
use crate::types::{Offset, TopicPartition};

/// The progress of a share group in a partition that this broker leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SharePartitionMetrics {
    /// The group id.
    pub group: GroupId,
    /// The partition.
    pub partition: TopicPartition,
    /// The group's start offset.
    pub start: Offset,
    /// The partition's high watermark.
    pub end: Offset,
    /// The number of records from the start offset on that need no further delivery.
    pub complete: i64,
    /// The number of offsets from the start offset to the last delivered record. It is 0 while the
    /// partition is not in use.
    pub in_flight: i64,
}

impl SharePartitionMetrics {
    /// Returns the number of offsets that are still to be delivered or acknowledged.
    #[must_use]
    pub fn lag(&self) -> i64 {
        (self.end - self.start).saturating_sub(self.complete).max(0)
    }
}

/// The metrics of the share groups that read from this broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareMetrics {
    /// The totals of all groups.
    pub counters: ShareCounters,
    /// The number of share sessions.
    pub sessions: usize,
    /// The share partitions that are in use, and the others whose share coordinator is on this broker.
    /// One that comes into or goes out of use during a scan can be listed twice or not at all.
    pub partitions: Vec<SharePartitionMetrics>,
}

impl ApiBroker {
    /// Adds the totals and up to `max` share partitions that are in use, from id `from` on. Returns the
    /// id at which to continue.
    pub(crate) fn scan_used_share_partitions(
        &self,
        metrics: &mut ShareMetrics,
        from: RequestId,
        max: usize,
    ) -> Option<RequestId> {
        let share = &self.api.share;
        metrics.counters = share.counters;
        metrics.sessions = share.sessions.len();
        let mut states = share.partitions.range(from..);
        let scanned = states.by_ref().take(max).filter_map(|(_, state)| {
            let delivery = state.delivery.as_ref()?;
            let metrics = self.share_progress(&state.key, delivery.start(), delivery.complete())?;
            Some(SharePartitionMetrics { in_flight: delivery.in_flight(), ..metrics })
        });
        metrics.partitions.extend(scanned);
        states.next().map(|(id, _)| *id)
    }

    /// Adds the share partitions that are not in use and are stored in the first loaded partition of
    /// `__share_group_state` from `from` on. Returns that partition.
    pub(crate) fn scan_stored_share_partitions(
        &self,
        metrics: &mut ShareMetrics,
        from: i32,
    ) -> Option<i32> {
        let share = &self.api.share;
        let is_used = |key: &ShareKey| {
            let state = share.partition_id(key).and_then(|id| share.partitions.get(&id));
            matches!(state, Some(LeaderState { delivery: Some(_), .. }))
        };
        let (partition, states) = self.share.states_from(from)?;
        let unused = states.filter(|(key, state)| state.start >= 0 && !is_used(key));
        metrics.partitions.extend(unused.filter_map(|(key, state)| {
            self.share_progress(key, state.start, state.complete.max(0).into())
        }));
        Some(partition)
    }

    fn share_progress(
        &self,
        key: &ShareKey,
        start: Offset,
        complete: i64,
    ) -> Option<SharePartitionMetrics> {
        let log = self.partitions.get(&key.partition)?;
        let group = key.group.clone();
        let partition = log.topic().clone();
        let end = log.high_watermark();
        Some(SharePartitionMetrics { group, partition, start, end, complete, in_flight: 0 })
    }
}
