//! Transactional and non-transactional offset commits: the validation in `docs/protocol.md` §4.5
//! and §14.1, and building the batch to append.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::records::{GroupKey, OffsetValue};
use super::{
    AppendPurpose, GroupCoordinator, GroupError, GroupId, GroupRecord, GroupRecordValue,
    GroupReply, GroupState, InFlightAppend, ShardState,
};
use crate::codec::STRING_BYTES_MAX;
use crate::io::RequestId;
use crate::time::Now;
use crate::types::{Offset, ProducerEpoch, ProducerId, TopicId, TopicPartition};

/// The offsets of an OffsetCommit or TxnOffsetCommit request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct OffsetCommit {
    /// The group.
    pub group: GroupId,
    /// Generation or member epoch, -1 for none.
    pub generation: i32,
    /// The member id, "" for none.
    pub member: Arc<str>,
    /// The group instance id of a static member.
    pub instance: Option<Arc<str>>,
    /// Retention time of the offsets, in ms; -1 means none. Only in OffsetCommit v2 to v4.
    pub retention_ms: Option<i64>,
    /// The request's version: newer ones get GROUP_ID_NOT_FOUND (TxnOffsetCommit from v6,
    /// OffsetCommit from v9) where older ones get ILLEGAL_GENERATION.
    pub version: i16,
    /// The partitions; the caller has checked that they exist.
    pub partitions: Vec<CommitPartition>,
}

/// One partition of an [`OffsetCommit`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct CommitPartition {
    /// The partition.
    pub tp: TopicPartition,
    /// Its topic's current id, zero when unknown.
    pub topic_id: TopicId,
    /// The next offset to consume.
    pub offset: Offset,
    /// Leader epoch of the last consumed record, or -1.
    pub leader_epoch: i32,
    /// Client metadata to store with the offset.
    pub metadata: Option<Arc<str>>,
}

/// The transaction that offsets are committed in, verified by the caller (`docs/protocol.md` §7).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TxnOffsets {
    /// The producer.
    pub producer_id: ProducerId,
    /// Its epoch.
    pub producer_epoch: ProducerEpoch,
    /// The id of the verification guard, passed through to the append.
    pub guard: Option<u64>,
}

/// First version of TxnOffsetCommit that supports GROUP_ID_NOT_FOUND (KIP-1319).
const TXN_VERSION_GROUP_NOT_FOUND: i16 = 6;
/// First version of TxnOffsetCommit that supports STALE_MEMBER_EPOCH (KIP-1319).
const TXN_VERSION_STALE_EPOCH: i16 = 6;
/// First version of OffsetCommit that supports GROUP_ID_NOT_FOUND (KIP-848).
const VERSION_GROUP_NOT_FOUND: i16 = 9;

/// Hits a coverage mark if the error indicates a zombie: a removed member, or one with a stale
/// generation.
fn mark_zombie(error: &GroupError) {
    if matches!(
        error,
        GroupError::IllegalGeneration
            | GroupError::StaleMemberEpoch
            | GroupError::UnknownMember
            | GroupError::FencedInstance
    ) {
        crate::mark!(GroupTxnCommitOfZombie);
    }
}

impl GroupCoordinator {
    /// Commits offsets outside of a transaction (OffsetCommit). Responds with
    /// [`GroupReply::Commit`] once the offsets are persisted.
    pub fn commit(&mut self, now: Now, to: RequestId, commit: &OffsetCommit) {
        let checked = self.coordinator_for(&commit.group).and_then(|partition| {
            self.check_commit(partition, commit, false)?;
            self.refresh_session_on_commit(now, partition, &commit.group, &commit.member);
            Ok(partition)
        });
        self.append_or_reject(now, to, commit, None, checked);
    }

    /// Writes pending transactional offsets (TxnOffsetCommit), after the transaction was verified.
    /// Responds with [`GroupReply::Commit`] once they are persisted.
    pub(crate) fn commit_txn(
        &mut self,
        now: Now,
        to: RequestId,
        commit: &OffsetCommit,
        txn: TxnOffsets,
    ) {
        let checked = self.txn_coordinator_for(&commit.group).and_then(|partition| {
            self.check_commit(partition, commit, true).map_err(|error| {
                mark_zombie(&error);
                match error {
                    GroupError::StaleMemberEpoch if commit.version < TXN_VERSION_STALE_EPOCH => {
                        GroupError::IllegalGeneration
                    }
                    error => error,
                }
            })?;
            Ok(partition)
        });
        self.append_or_reject(now, to, commit, Some(txn), checked);
    }

    /// Returns the partition of `__consumer_offsets` to verify a TxnOffsetCommit for `group`
    /// against, after running the checks that precede verification (`docs/protocol.md` §4.5).
    ///
    /// # Errors
    /// Fails if the group id is empty, or if its partition is loading or is not served by this
    /// node.
    pub(crate) fn txn_coordinator_for(&self, group: &str) -> Result<i32, GroupError> {
        let partition = self.coordinator_for(group)?;
        if group.is_empty() {
            return Err(GroupError::InvalidGroupId);
        }
        Ok(partition)
    }

    /// Validates a commit as in the tables of `docs/protocol.md` §4.5 (rows 1 to 9) and §14.1. A
    /// group without members accepts commits that carry no generation. A group with members accepts
    /// commits from members of the current generation.
    fn check_commit(
        &self,
        partition: i32,
        commit: &OffsetCommit,
        transactional: bool,
    ) -> Result<(), GroupError> {
        if commit.group.len() > STRING_BYTES_MAX {
            return Err(GroupError::InvalidGroupId);
        }
        let found = match self.shards.get(&partition) {
            Some(ShardState::Active(shard)) => shard.group(&commit.group),
            _ => return Err(GroupError::NotCoordinator),
        };
        let is_anonymous = commit.member.is_empty() && commit.instance.is_none();
        let not_found_from =
            if transactional { TXN_VERSION_GROUP_NOT_FOUND } else { VERSION_GROUP_NOT_FOUND };
        let Some(found) = found else {
            return match commit.generation {
                ..0 => Ok(()),
                _ if commit.version >= not_found_from => Err(GroupError::GroupIdNotFound),
                _ => Err(GroupError::IllegalGeneration),
            };
        };
        if let Some(consumer) = &found.consumer {
            if self.deleting.contains(&commit.group) {
                return Err(GroupError::Dead);
            }
            return consumer.check_commit(commit, transactional);
        }
        let group = &found.classic;
        match self.state_of(&commit.group, found) {
            GroupState::Dead => return Err(GroupError::Dead),
            GroupState::Empty if commit.generation < 0 => return Ok(()),
            _ => {}
        }
        // The producer epoch does not fence a consumer that has lost its partitions, because the
        // new owner can have another transactional id (KIP-447). If a member pauses in generation 5
        // and another takes over in 6, both process the same input. Rejecting the offsets of
        // generation 5 makes the first one abort its output.
        if commit.generation >= 0 || !is_anonymous {
            group.check_member(&commit.member, commit.instance.as_deref())?;
            if commit.generation != group.generation {
                return Err(GroupError::IllegalGeneration);
            }
        } else if !transactional {
            return Err(GroupError::UnknownMember);
        }
        // Older clients send TxnOffsetCommit without a member id or generation, which is accepted.
        if !transactional && group.state == GroupState::CompletingRebalance {
            return Err(GroupError::RebalanceInProgress);
        }
        Ok(())
    }

    fn append_or_reject(
        &mut self,
        now: Now,
        to: RequestId,
        commit: &OffsetCommit,
        txn: Option<TxnOffsets>,
        checked: Result<i32, GroupError>,
    ) {
        let partition = match checked {
            Ok(partition) => partition,
            Err(error) => {
                let rejected = commit.partitions.iter().map(|p| (p.tp.clone(), Err(error)));
                return self.reply(to, GroupReply::Commit(rejected.collect()));
            }
        };
        let mut results = Vec::with_capacity(commit.partitions.len());
        let mut entries = Vec::with_capacity(commit.partitions.len());
        for part in &commit.partitions {
            match self.offset_record(now, commit, part) {
                Ok(entry) => {
                    results.push((part.tp.clone(), Ok(())));
                    entries.push(entry);
                }
                Err(error) => results.push((part.tp.clone(), Err(error))),
            }
        }
        if entries.is_empty() {
            crate::mark!(GroupCommitNothingLeft);
            return self.reply(to, GroupReply::Commit(results));
        }
        let purpose = AppendPurpose::Commit { to, results };
        self.append(now, InFlightAppend { partition, txn, entries, purpose });
    }

    fn offset_record(
        &self,
        now: Now,
        commit: &OffsetCommit,
        part: &CommitPartition,
    ) -> Result<GroupRecord, GroupError> {
        let metadata = part.metadata.clone().unwrap_or_default();
        let units = metadata.encode_utf16().count();
        if units > self.config.offset_metadata_units_max || metadata.len() > STRING_BYTES_MAX {
            return Err(GroupError::MetadataTooLarge);
        }
        let retention_ms = commit.retention_ms.filter(|retention_ms| *retention_ms != -1);
        let value = OffsetValue {
            offset: part.offset,
            leader_epoch: part.leader_epoch,
            metadata,
            commit_timestamp_ms: now.wall_ms,
            expire_timestamp_ms: retention_ms
                .map(|retention_ms| now.wall_ms.saturating_add(retention_ms)),
            topic_id: part.topic_id,
        };
        let key = GroupKey::Offset { group: commit.group.clone(), tp: part.tp.clone() };
        Ok(GroupRecord { key, value: Some(GroupRecordValue::Offset(value.as_written())) })
    }
}
