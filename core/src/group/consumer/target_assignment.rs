//! Computes a group's target assignment and reconciles members towards it.

use alloc::sync::Arc;
use alloc::vec::Vec;

use verdict_collections::ChunkMap;

use super::assign;
use super::assignment_key::PartitionsByKey;
use super::member::{
    ConsumerGroupMember, CurrentAssignment, MemberState, OwnedPartitions, PartitionsByTopicId,
    by_key, by_topic_id,
};
use super::reconcile::ReconcileStep;
use super::record::{ConsumerKey, ConsumerRecord};
use super::topic_metadata::GroupTopicsImage;
use super::update::{ConsumerGroupUpdate, MemberTimeoutKind};
use crate::group::{GroupError, MemberId};
use crate::types::TopicId;

impl ConsumerGroupUpdate<'_> {
    /// Computes the target assignment if the group epoch is ahead of it, at most once per
    /// `group.consumer.assignment.interval.ms`.
    pub(super) fn assign(&mut self) {
        self.assign_with(GroupTopicsImage::partitions, assign::assign);
    }

    /// Like [`Self::assign`], given the number of partitions of each topic and the assignor.
    pub(super) fn assign_with(
        &mut self,
        partitions: impl Fn(&GroupTopicsImage, TopicId) -> i32,
        assignor: fn(&str, &assign::GroupSpec) -> ChunkMap<MemberId, PartitionsByTopicId>,
    ) {
        if self.group.target_epoch >= self.group.epoch || !self.may_assign_now() {
            return;
        }
        let mut group = assign::GroupSpec::default();
        // A pattern can match thousands of topics, so each distinct subscription is resolved once.
        let mut resolved = ChunkMap::new();
        for (id, member) in &self.group.members {
            let names: Vec<_> = member.metadata.topics.iter().collect();
            let topics = resolved.entry((member.metadata.regex(), names)).or_insert_with(|| {
                let topics = self.topics.ids(&self.group.topics_of(member));
                for topic in &topics {
                    group
                        .partitions
                        .entry(*topic)
                        .or_insert_with(|| partitions(self.topics, *topic));
                }
                Arc::new(topics)
            });
            let topics = Arc::clone(topics);
            let instance = member.metadata.instance.clone();
            let target = by_topic_id(self.group.target(id));
            group.members.insert(id.clone(), assign::MemberSpec { instance, topics, target });
        }
        let targets = assignor(self.group.assignor(self.consumer_config.assignors), &group);
        self.put_targets(targets.into_iter().map(|(id, target)| (id, by_key(target))).collect());
    }

    /// Stores a new target assignment for the current group epoch.
    pub(super) fn put_targets(&mut self, targets: ChunkMap<MemberId, PartitionsByKey>) {
        for (id, target) in targets {
            let is_same = self.group.targets.get(&id).is_some_and(|former| **former == target);
            if !is_same {
                self.put(ConsumerKey::Target(id), ConsumerRecord::Target(Arc::new(target)));
            }
        }
        let epoch = self.group.epoch;
        let at_ms = self.now.wall_ms;
        self.put(ConsumerKey::TargetEpoch, ConsumerRecord::TargetEpoch { epoch, at_ms });
    }

    /// Returns whether the assignment interval has elapsed since the last target assignment.
    pub(super) fn may_assign_now(&self) -> bool {
        let last_ms = self.group.target_at_ms;
        let interval_ms = i64::from(self.consumer_config.assignment_interval_ms);
        let age_ms = self.now.wall_ms.saturating_sub(last_ms);
        // Do not wait if the clock went backwards.
        let may = last_ms == 0 || !(0..interval_ms).contains(&age_ms);
        if !may {
            crate::mark!(ConsumerAssignmentPutOff);
        }
        may
    }

    /// Moves a member one step towards its target assignment.
    pub(super) fn reconcile(
        &mut self,
        id: &MemberId,
        subscription_changed: bool,
        owned: OwnedPartitions<'_>,
    ) -> Result<(), GroupError> {
        let Some(member) = self.group.members.get(id).cloned() else { return Ok(()) };
        let target_epoch = self.group.target_epoch;
        if !subscription_changed && member.current.is_reconciled_to(target_epoch) {
            return Ok(());
        }
        let next = self.next_assignment(id, &member, subscription_changed, owned)?;
        if next == member.current {
            return Ok(());
        }
        if !member.is_classic() {
            let must_revoke = next.state == MemberState::Unrevoked;
            let ms = must_revoke.then_some(member.metadata.rebalance_timeout_ms);
            self.set_timer(MemberTimeoutKind::Rebalance, id, ms);
        }
        self.put(ConsumerKey::Current(id.clone()), ConsumerRecord::Current(Arc::new(next)));
        Ok(())
    }

    fn next_assignment(
        &self,
        id: &MemberId,
        member: &ConsumerGroupMember,
        subscription_changed: bool,
        owned: OwnedPartitions<'_>,
    ) -> Result<CurrentAssignment, GroupError> {
        let empty = PartitionsByKey::new();
        let group = &self.group;
        let step = ReconcileStep {
            target_epoch: group.target_epoch,
            target: group.targets.get(id).map_or(&empty, |target| &**target),
            subscribed: &group.subscribed_keys(member, self.topics),
            subscription_changed,
            owned,
            is_held: &group.held_by_others(id),
        };
        step.next(&member.current)
    }
}
