//! Validates offset commits and fetches for a consumer group (`ConsumerGroup.validateOffsetCommit`,
//! `validateOffsetFetch`).

use super::member::ConsumerGroupMember;
use super::state::ConsumerGroup;
use crate::group::{GroupError, OffsetCommit};

/// First version of OffsetCommit that carries member epochs.
const VERSION_MEMBER_EPOCH: i16 = 9;

impl ConsumerGroup {
    /// Validates an offset commit. A member must use its current epoch, or an older epoch in which
    /// it already owned all the committed partitions. An empty group accepts commits that carry no
    /// epoch.
    pub(in crate::group) fn check_commit(
        &self,
        commit: &OffsetCommit,
        transactional: bool,
    ) -> Result<(), GroupError> {
        if self.kind() == super::GroupKind::Share {
            return Err(GroupError::GroupIdNotFound);
        }
        if commit.generation < 0 && self.members.is_empty() {
            return Ok(());
        }
        // Older clients send TxnOffsetCommit without a member id or generation (KAFKA-18060).
        let is_anonymous = commit.member.is_empty() && commit.instance.is_none();
        if transactional && commit.generation == -1 && is_anonymous {
            return Ok(());
        }
        let member = self.members.get(&commit.member).ok_or(GroupError::UnknownMember)?;
        if !transactional && !member.is_classic() && commit.version < VERSION_MEMBER_EPOCH {
            return Err(GroupError::UnsupportedVersion);
        }
        let epoch = commit.generation;
        let stale = stale(member);
        if epoch > member.current.epoch {
            return Err(stale);
        }
        // A heartbeat can raise the member's epoch while its commit is in flight. A member now at
        // epoch 7 may commit with epoch 6 for a partition that it has owned since 5. It may not for
        // one that it received at 7, whose previous owner may have committed a later offset.
        let is_older = epoch < member.current.epoch;
        let was_assigned_by_epoch = |one: &crate::group::CommitPartition| {
            let key = self.assignment_key(&one.tp.topic, one.topic_id);
            let since = key.and_then(|key| member.current.assignment_epoch(key, one.tp.partition));
            since.is_some_and(|since| since <= epoch)
        };
        if is_older && !commit.partitions.iter().all(was_assigned_by_epoch) {
            crate::mark!(ConsumerCommitOfZombie);
            return Err(stale);
        }
        Ok(())
    }

    /// Validates an offset fetch. A request that identifies a member must carry its current epoch.
    pub(in crate::group) fn check_fetch(
        &self,
        member: Option<&str>,
        epoch: i32,
    ) -> Result<(), GroupError> {
        if member.is_none() && epoch < 0 {
            return Ok(());
        }
        let known = member.and_then(|member| self.members.get(member));
        let known = known.ok_or(GroupError::UnknownMember)?;
        if known.current.epoch == epoch { Ok(()) } else { Err(stale(known)) }
    }
}

const fn stale(member: &ConsumerGroupMember) -> GroupError {
    if member.is_classic() { GroupError::IllegalGeneration } else { GroupError::StaleMemberEpoch }
}
