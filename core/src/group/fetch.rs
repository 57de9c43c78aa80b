//! Reads committed offsets (`docs/protocol.md` §9.5).
//!
//! Requests are served immediately. Memory holds exactly the persisted offsets, and only persisted
//! offsets are acknowledged, so a response is never older than an acknowledged commit. With
//! `require_stable`, a pending transactional offset makes its partition unstable as soon as it is
//! appended, before it is persisted.

use alloc::sync::Arc;
use alloc::vec::Vec;

use verdict_collections::ChunkSet;

use super::records::{GroupKey, OffsetValue};
use super::shard_state::Group;
use super::{GroupCoordinator, GroupError, ShardState};
use crate::types::{Offset, TopicId, TopicName, TopicPartition};

/// The OffsetFetch result for one partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum FetchedOffset {
    /// A committed offset.
    Committed {
        /// The offset.
        offset: Offset,
        /// Leader epoch of the last consumed record, or -1.
        leader_epoch: i32,
        /// The client metadata stored with the offset.
        metadata: Arc<str>,
    },
    /// No offset: -1, leader epoch -1, metadata "", and no error.
    None,
    /// An open transaction holds an offset: UNSTABLE_OFFSET_COMMIT, only with `require_stable`.
    Unstable,
}

impl FetchedOffset {
    fn of(value: &OffsetValue) -> Self {
        Self::Committed {
            offset: value.offset,
            leader_epoch: value.leader_epoch,
            metadata: value.metadata.clone(),
        }
    }
}

/// A partition and its OffsetFetch result.
pub type FetchedPartition = (TopicPartition, FetchedOffset);

impl GroupCoordinator {
    /// Returns the offsets of the requested partitions, in request order. Each partition is passed
    /// with its topic's current id (zero if unknown), so that offsets of a deleted topic with the
    /// same name are ignored.
    ///
    /// # Errors
    /// Fails if the group's partition is loading or is not served by this node.
    pub fn fetch(
        &self,
        group: &str,
        requested: &[(TopicPartition, TopicId)],
        require_stable: bool,
    ) -> Result<Vec<FetchedPartition>, GroupError> {
        let found = self.find(group)?;
        let in_flight_txn = self.in_flight_txn_partitions(group, require_stable);
        let fetch = |(tp, id): &(TopicPartition, TopicId)| {
            let one = fetch_one(found, tp, *id, require_stable, &in_flight_txn);
            (tp.clone(), one)
        };
        Ok(requested.iter().map(fetch).collect())
    }

    /// Validates the member id and epoch of an OffsetFetch for a consumer group. Classic groups are
    /// not checked.
    ///
    /// # Errors
    /// Fails if the member is unknown or the epoch does not match.
    pub fn check_fetch(
        &self,
        group: &str,
        member: Option<&str>,
        epoch: i32,
    ) -> Result<(), GroupError> {
        let found = self.find(group)?;
        match found
            .and_then(Group::persisted_consumer)
            .filter(|it| it.kind() != super::GroupKind::Share)
        {
            Some(consumer) => consumer.check_fetch(member, epoch),
            None => Ok(()),
        }
    }

    /// Returns all offsets of a group, ordered by partition. `topic_id` returns a topic's current
    /// id, or zero if unknown. A partition without a committed offset is omitted, even if it has a
    /// pending transactional offset (conformance `offsets-fetch-all`).
    ///
    /// # Errors
    /// Fails if the group's partition is loading or is not served by this node.
    pub fn fetch_all(
        &self,
        group: &str,
        topic_id: impl Fn(&TopicName) -> TopicId,
        require_stable: bool,
    ) -> Result<Vec<FetchedPartition>, GroupError> {
        let found = self.find(group)?;
        let in_flight_txn = self.in_flight_txn_partitions(group, require_stable);
        let partitions = found.into_iter().flat_map(|found| found.committed.keys());
        let fetch = |tp: &TopicPartition| {
            (tp.clone(), fetch_one(found, tp, topic_id(&tp.topic), require_stable, &in_flight_txn))
        };
        let all = partitions.map(fetch);
        Ok(all.filter(|(_, offset)| *offset != FetchedOffset::None).collect())
    }

    pub(super) fn find(&self, group: &str) -> Result<Option<&Group>, GroupError> {
        let partition = self.coordinator_for(group)?;
        match self.shards.get(&partition) {
            Some(ShardState::Active(shard)) => Ok(shard.group(group)),
            _ => Err(GroupError::NotCoordinator),
        }
    }

    /// Returns the partitions for which the group has transactional offsets appended but not yet
    /// persisted. Empty unless `require_stable` is set.
    fn in_flight_txn_partitions(
        &self,
        group: &str,
        require_stable: bool,
    ) -> ChunkSet<&TopicPartition> {
        let entries = self
            .in_flight
            .of_group(group)
            .filter(|in_flight| require_stable && in_flight.txn.is_some())
            .flat_map(|in_flight| &in_flight.entries);
        let of_group = entries.filter_map(|entry| match &entry.key {
            GroupKey::Offset { group: other, tp } if **other == *group => Some(tp),
            _ => None,
        });
        of_group.collect()
    }
}

fn fetch_one(
    group: Option<&Group>,
    tp: &TopicPartition,
    current_id: TopicId,
    require_stable: bool,
    in_flight_txn: &ChunkSet<&TopicPartition>,
) -> FetchedOffset {
    if in_flight_txn.contains(tp) {
        crate::mark!(GroupFetchSeesUnpersistedStage);
        return FetchedOffset::Unstable;
    }
    let Some(group) = group else { return FetchedOffset::None };
    // Suppose that offset 100 is committed and 150 is pending. A new owner that started at 100
    // would repeat 50 records if the transaction commits, and one that started at 150 would skip
    // them if it aborts. The consumer must retry until the marker arrives (KIP-447).
    if require_stable && group.pending_producers.contains_key(tp) {
        return FetchedOffset::Unstable;
    }
    let Some(stored) = group.committed.get(tp) else { return FetchedOffset::None };
    let stored_id = stored.value.topic_id;
    if !stored_id.is_zero() && !current_id.is_zero() && stored_id != current_id {
        crate::mark!(GroupFetchOtherTopicId);
        return FetchedOffset::None;
    }
    FetchedOffset::of(&stored.value)
}
