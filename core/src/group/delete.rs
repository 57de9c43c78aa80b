//! Deletes offsets: those of a deleted group, individual ones, and those of a deleted topic. Each
//! operation writes tombstones, and the in-memory state changes once they are persisted.

use alloc::vec::Vec;

use super::records::GroupKey;
use super::shard_state::Group;
use super::{
    AppendPurpose, GroupCoordinator, GroupError, GroupId, GroupRecord, GroupReply, GroupState,
    InFlightAppend, PartitionResults, ShardState,
};
use crate::io::RequestId;
use crate::time::Now;
use crate::types::TopicPartition;

impl GroupCoordinator {
    /// Deletes a group and its offsets. The group is Dead while the deletion is in flight. Responds
    /// with [`GroupReply::Deleted`]. Fails with NON_EMPTY_GROUP if the group has members or pending
    /// transactional offsets, and with COORDINATOR_LOAD_IN_PROGRESS while it has an append in flight.
    pub(crate) fn delete_group(&mut self, now: Now, to: RequestId, group: &GroupId) {
        match self.check_delete(group) {
            Ok((partition, entries)) => {
                let purpose = AppendPurpose::Delete { to, group: group.clone() };
                self.append(now, InFlightAppend { partition, txn: None, entries, purpose });
            }
            Err(error) => self.fail_deletion(to, group, error),
        }
    }

    /// Responds to the deletion of a group with an error.
    pub(crate) fn fail_deletion(&mut self, to: RequestId, group: &GroupId, error: GroupError) {
        self.reply(to, GroupReply::Deleted(group.clone(), Err(error)));
    }

    fn check_delete(&self, group: &GroupId) -> Result<(i32, Vec<GroupRecord>), GroupError> {
        let (partition, found) = self.live_group(group)?;
        let is_idle = found.classic.state == GroupState::Empty;
        let has_no_consumers = found.consumer.as_ref().is_none_or(|one| one.members.is_empty());
        if !is_idle || !has_no_consumers || !found.pending_producers.is_empty() {
            return Err(GroupError::NonEmptyGroup);
        }
        // The tombstones would miss the offsets in that append. Clients retry after this error.
        if self.has_append_in_flight(group) {
            crate::mark!(GroupDeletionAwaitsAppend);
            return Err(GroupError::Loading);
        }
        let offsets = found.committed.keys().map(|tp| GroupRecord {
            key: GroupKey::Offset { group: group.clone(), tp: tp.clone() },
            value: None,
        });
        let group_keys: Vec<GroupKey> = match &found.consumer {
            None => alloc::vec![GroupKey::Classic(group.clone())],
            Some(consumer) => {
                let keys = consumer.keys().into_iter();
                keys.map(|key| GroupKey::of(consumer.kind(), group, key)).collect()
            }
        };
        let group_keys = group_keys.into_iter().map(|key| GroupRecord { key, value: None });
        Ok((partition, offsets.chain(group_keys).collect()))
    }

    /// Returns a group that exists and is not being deleted, with its partition.
    fn live_group(&self, group: &GroupId) -> Result<(i32, &Group), GroupError> {
        let partition = self.coordinator_for(group)?;
        let Some(ShardState::Active(shard)) = self.shards.get(&partition) else {
            return Err(GroupError::NotCoordinator);
        };
        // The deletion may still fail, and a client takes GROUP_ID_NOT_FOUND for its success.
        if self.deleting.contains(group) {
            return Err(GroupError::Loading);
        }
        shard.group(group).map(|found| (partition, found)).ok_or(GroupError::GroupIdNotFound)
    }

    /// Deletes offsets of a group (OffsetDelete) and responds with [`GroupReply::OffsetsDeleted`].
    /// Offsets of topics that a member subscribes to are kept. The whole request is rejected if the
    /// group has members that are not consumers.
    pub fn delete_offsets(
        &mut self,
        now: Now,
        to: RequestId,
        group: &GroupId,
        partitions: Vec<TopicPartition>,
    ) {
        let (partition, results, entries) = match self.check_delete_offsets(group, partitions) {
            Ok(checked) => checked,
            Err(error) => return self.reply(to, GroupReply::OffsetsDeleted(Err(error))),
        };
        if entries.is_empty() {
            return self.reply(to, GroupReply::OffsetsDeleted(Ok(results)));
        }
        let purpose = AppendPurpose::DeleteOffsets { to, results };
        self.append(now, InFlightAppend { partition, txn: None, entries, purpose });
    }

    fn check_delete_offsets(
        &self,
        group: &GroupId,
        partitions: Vec<TopicPartition>,
    ) -> Result<(i32, PartitionResults, Vec<GroupRecord>), GroupError> {
        if group.is_empty() {
            return Err(GroupError::InvalidGroupId);
        }
        let (partition, found) = self.live_group(group)?;
        if self.is_share_group(group) {
            return Err(GroupError::GroupIdNotFound);
        }
        let classic = &found.classic;
        if classic.state != GroupState::Empty && !classic.uses_consumer_protocol_type() {
            return Err(GroupError::NonEmptyGroup);
        }
        let mut results = Vec::with_capacity(partitions.len());
        let mut entries = Vec::new();
        for tp in partitions {
            let is_subscribed = match &found.consumer {
                Some(consumer) => consumer.is_subscribed(&tp.topic),
                None => classic.is_subscribed(&tp.topic),
            };
            if is_subscribed {
                results.push((tp, Err(GroupError::SubscribedToTopic)));
                continue;
            }
            if found.committed.contains_key(&tp) || found.pending_producers.contains_key(&tp) {
                let key = GroupKey::Offset { group: group.clone(), tp: tp.clone() };
                entries.push(GroupRecord { key, value: None });
            }
            results.push((tp, Ok(())));
        }
        Ok((partition, results, entries))
    }
}
