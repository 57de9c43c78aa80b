//! Deletes offsets: those of a deleted group, individual ones, and those of a deleted topic. Each
//! operation writes tombstones, and the in-memory state changes once they are persisted.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::io::RequestId;
use crate::time::Now;
use crate::types::TopicPartition;

use super::offsets::Group;
use super::records::GroupKey;
use super::{
    Entry, GroupCoordinator, GroupError, GroupId, GroupReply, GroupState, InFlight,
    PartitionResults, Phase, Purpose,
};

impl GroupCoordinator {
    /// Deletes a group and its offsets. The group is Dead while the deletion is in flight. Responds
    /// with [`GroupReply::Deleted`]. Fails with NON_EMPTY_GROUP if the group has members, pending
    /// transactional offsets or an append in flight.
    pub fn delete_group(&mut self, now: Now, to: RequestId, group: &GroupId) {
        match self.check_delete(group) {
            Ok((partition, entries)) => {
                let purpose = Purpose::Delete { to, group: group.clone() };
                self.append(now, InFlight { partition, txn: None, entries, purpose });
            }
            Err(error) => self.reply(to, GroupReply::Deleted(group.clone(), Err(error))),
        }
    }

    fn check_delete(&self, group: &GroupId) -> Result<(i32, Vec<Entry>), GroupError> {
        let (partition, found) = self.found(group)?;
        let is_idle = found.classic.state == GroupState::Empty;
        let is_left = found.consumer.as_ref().is_none_or(|one| one.members.is_empty());
        if !is_idle || !is_left || !found.open.is_empty() || self.is_being_written(group) {
            return Err(GroupError::NonEmptyGroup);
        }
        let offsets = found.committed.keys().map(|tp| Entry {
            key: GroupKey::Offset { group: group.clone(), tp: tp.clone() },
            value: None,
        });
        let whole: Vec<GroupKey> = match &found.consumer {
            None => alloc::vec![GroupKey::Classic(group.clone())],
            Some(consumer) => {
                let keys = consumer.keys().into_iter();
                keys.map(|what| GroupKey::Consumer { group: group.clone(), what }).collect()
            }
        };
        let whole = whole.into_iter().map(|key| Entry { key, value: None });
        Ok((partition, offsets.chain(whole).collect()))
    }

    /// Returns a group that exists and is not being deleted, with its partition.
    fn found(&self, group: &GroupId) -> Result<(i32, &Group), GroupError> {
        let partition = self.coordinator_for(group)?;
        let Some(Phase::Active(shard)) = self.shards.get(&partition) else {
            return Err(GroupError::NotCoordinator);
        };
        match shard.group(group) {
            Some(found) if !self.dying.contains(group) => Ok((partition, found)),
            _ => Err(GroupError::GroupIdNotFound),
        }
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
        let (partition, answer, entries) = match self.check_delete_offsets(group, partitions) {
            Ok(checked) => checked,
            Err(error) => return self.reply(to, GroupReply::OffsetsDeleted(Err(error))),
        };
        if entries.is_empty() {
            return self.reply(to, GroupReply::OffsetsDeleted(Ok(answer)));
        }
        let purpose = Purpose::DeleteOffsets { to, answer };
        self.append(now, InFlight { partition, txn: None, entries, purpose });
    }

    fn check_delete_offsets(
        &self,
        group: &GroupId,
        partitions: Vec<TopicPartition>,
    ) -> Result<(i32, PartitionResults, Vec<Entry>), GroupError> {
        if group.is_empty() {
            return Err(GroupError::InvalidGroupId);
        }
        let (partition, found) = self.found(group)?;
        let classic = &found.classic;
        if classic.state != GroupState::Empty && !classic.is_of_consumers() {
            return Err(GroupError::NonEmptyGroup);
        }
        let mut answer = Vec::with_capacity(partitions.len());
        let mut entries = Vec::new();
        for tp in partitions {
            let is_subscribed = match &found.consumer {
                Some(consumer) => consumer.is_subscribed(&tp.topic),
                None => classic.is_subscribed(&tp.topic),
            };
            if is_subscribed {
                answer.push((tp, Err(GroupError::SubscribedToTopic)));
                continue;
            }
            if found.committed.contains_key(&tp) || found.open.contains_key(&tp) {
                let key = GroupKey::Offset { group: group.clone(), tp: tp.clone() };
                entries.push(Entry { key, value: None });
            }
            answer.push((tp, Ok(())));
        }
        Ok((partition, answer, entries))
    }

    /// Removes the committed and pending offsets of deleted partitions from every group on this
    /// node. No request waits for the write. If it fails the offsets remain, but their topic id
    /// prevents them from being served for a recreated topic with the same name.
    pub fn partitions_deleted(&mut self, now: Now, deleted: &[TopicPartition]) {
        let mut by_partition: BTreeMap<i32, Vec<Entry>> = BTreeMap::new();
        for (partition, phase) in &self.shards {
            let Phase::Active(shard) = phase else { continue };
            for (group, found) in shard.groups() {
                let held = deleted
                    .iter()
                    .filter(|tp| found.committed.contains_key(*tp) || found.open.contains_key(*tp));
                let tombstones = held.map(|tp| Entry {
                    key: GroupKey::Offset { group: group.clone(), tp: tp.clone() },
                    value: None,
                });
                by_partition.entry(*partition).or_default().extend(tombstones);
            }
        }
        for (partition, entries) in by_partition {
            self.clean_up(now, partition, entries);
        }
    }
}
