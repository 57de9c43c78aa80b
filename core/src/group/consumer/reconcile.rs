//! One reconciliation step of a member towards its target assignment. The member first revokes
//! partitions, then receives those that no other member owns (Kafka's `CurrentAssignmentBuilder`).

use alloc::collections::BTreeSet;

use verdict_collections::ChunkMap;

use super::assignment_key::{AssignmentKey, PartitionsByKey};
use super::member::{AssignmentEpochs, CurrentAssignment, MemberState, OwnedPartitions};
use crate::group::GroupError;

/// The inputs of a reconciliation step.
pub(super) struct ReconcileStep<'a> {
    pub(super) target_epoch: i32,
    pub(super) target: &'a PartitionsByKey,
    pub(super) subscribed: &'a dyn Fn(&AssignmentKey) -> bool,
    pub(super) subscription_changed: bool,
    pub(super) owned: OwnedPartitions<'a>,
    /// Returns whether another member owns the partition.
    pub(super) is_held: &'a dyn Fn(AssignmentKey, i32) -> bool,
}

impl ReconcileStep<'_> {
    /// Returns the member's assignment after the step.
    pub(super) fn next(&self, member: &CurrentAssignment) -> Result<CurrentAssignment, GroupError> {
        match member.state {
            MemberState::Stable if member.epoch != self.target_epoch => {
                Ok(self.towards_target(member, member.epoch))
            }
            MemberState::Stable => Ok(self.within_epoch(member)),
            MemberState::Unrevoked if self.still_owns(&member.revoking) => {
                Ok(self.within_epoch(member))
            }
            MemberState::Unrevoked | MemberState::Unreleased => {
                Ok(self.towards_target(member, member.epoch))
            }
            // A state written by a newer release. The member can start over if it owns no
            // partitions.
            MemberState::Unknown => match self.owned {
                Some([]) => Ok(self.towards_target(member, self.target_epoch)),
                _ => Err(GroupError::FencedMemberEpoch),
            },
        }
    }

    /// Returns whether the member may still own any of the revoked partitions.
    fn still_owns(&self, revoked: &AssignmentEpochs) -> bool {
        let Some(owned) = self.owned else { return true };
        owned.iter().any(|(key, partitions)| {
            let revoked = revoked.get(key);
            revoked.is_some_and(|one| partitions.iter().any(|at| one.contains_key(at)))
        })
    }

    /// Revokes the partitions of unsubscribed topics immediately, without changing the member
    /// epoch.
    fn within_epoch(&self, member: &CurrentAssignment) -> CurrentAssignment {
        let unsubscribed = |key: &AssignmentKey| !(self.subscribed)(key);
        if !self.subscription_changed || !member.assigned.keys().any(unsubscribed) {
            return member.clone();
        }
        let (revoked, assigned): (AssignmentEpochs, AssignmentEpochs) =
            member.assigned.clone().into_iter().partition(|(key, _)| unsubscribed(key));
        let mut revoking = member.revoking.clone();
        for (key, partitions) in revoked {
            revoking.entry(key).or_default().extend(partitions);
        }
        if self.still_owns(&revoking) {
            return moved(member, MemberState::Unrevoked, member.epoch, assigned, revoking);
        }
        moved(member, member.state, member.epoch, assigned, member.revoking.clone())
    }

    fn towards_target(&self, member: &CurrentAssignment, epoch: i32) -> CurrentAssignment {
        let empty = BTreeSet::new();
        let target_of = |key: &AssignmentKey| match (self.subscribed)(key) {
            true => self.target.get(key).unwrap_or(&empty),
            false => &empty,
        };
        let mut assigned = AssignmentEpochs::new();
        let mut revoking = AssignmentEpochs::new();
        for (key, partitions) in &member.assigned {
            let target = target_of(key);
            for (partition, since) in partitions {
                let to = if target.contains(partition) { &mut assigned } else { &mut revoking };
                to.entry(*key).or_default().insert(*partition, *since);
            }
        }
        if !revoking.is_empty() && self.still_owns(&revoking) {
            return moved(member, MemberState::Unrevoked, epoch, assigned, revoking);
        }
        let mut state = MemberState::Stable;
        for key in self.target.keys() {
            for partition in target_of(key) {
                let has = |all: &ChunkMap<i32, i32>| all.contains_key(partition);
                if assigned.get(key).is_some_and(has) {
                    continue;
                }
                if (self.is_held)(*key, *partition) {
                    crate::mark!(ConsumerWaitsForRelease);
                    state = MemberState::Unreleased;
                } else {
                    let epochs = assigned.entry(*key).or_default();
                    epochs.insert(*partition, self.target_epoch);
                }
            }
        }
        moved(member, state, self.target_epoch, assigned, AssignmentEpochs::new())
    }
}

fn moved(
    before: &CurrentAssignment,
    state: MemberState,
    epoch: i32,
    assigned: AssignmentEpochs,
    revoking: AssignmentEpochs,
) -> CurrentAssignment {
    CurrentAssignment { epoch, previous_epoch: before.epoch, state, assigned, revoking }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;
    use crate::types::TopicId;

    const A: AssignmentKey = AssignmentKey::Topic(TopicId(1));
    const B: AssignmentKey = AssignmentKey::Topic(TopicId(2));

    fn partitions(all: &[(AssignmentKey, &[i32])]) -> PartitionsByKey {
        all.iter().map(|(topic, one)| (*topic, one.iter().copied().collect())).collect()
    }

    /// Returns these partitions with assignment epoch 5.
    fn since_5(all: &[(AssignmentKey, &[i32])]) -> AssignmentEpochs {
        let since = |one: &&[i32]| one.iter().map(|at| (*at, 5)).collect();
        all.iter().map(|(topic, one)| (*topic, since(one))).collect()
    }

    fn stable(epoch: i32, assigned: &[(AssignmentKey, &[i32])]) -> CurrentAssignment {
        CurrentAssignment {
            epoch,
            previous_epoch: 5,
            assigned: since_5(assigned),
            ..CurrentAssignment::default()
        }
    }

    /// Runs a step with target epoch 7. The target is partition 0 of both topics, and no other
    /// member owns them.
    fn step(
        member: &CurrentAssignment,
        subscribed: &[AssignmentKey],
        subscription_changed: bool,
        owned: OwnedPartitions<'_>,
    ) -> Result<CurrentAssignment, GroupError> {
        let target = partitions(&[(A, &[0]), (B, &[0])]);
        let step = ReconcileStep {
            target_epoch: 7,
            target: &target,
            subscribed: &|key| subscribed.contains(key),
            subscription_changed,
            owned,
            is_held: &|_, _| false,
        };
        step.next(member)
    }

    #[test]
    fn stable_member_in_target_epoch_is_unchanged() {
        let member = stable(7, &[(A, &[0])]);
        assert_eq!(step(&member, &[A, B], false, None), Ok(member.clone()));
        assert_eq!(step(&member, &[A, B], true, None), Ok(member), "no topic was unsubscribed");
    }

    #[test]
    fn unsubscribed_topic_is_revoked_immediately() {
        let member = stable(7, &[(A, &[0]), (B, &[0])]);
        assert_eq!(
            step(&member, &[A], false, None),
            Ok(member.clone()),
            "the subscription did not change"
        );
        let unrevoked = step(&member, &[A], true, None).unwrap();
        assert_eq!(unrevoked.state, MemberState::Unrevoked);
        assert_eq!(unrevoked.assigned, since_5(&[(A, &[0])]));
        assert_eq!(unrevoked.revoking, since_5(&[(B, &[0])]));
        let owned = [(A, vec![0])];
        let acknowledged = step(&member, &[A], true, Some(&owned)).unwrap();
        assert_eq!(acknowledged.state, MemberState::Stable);
        assert_eq!(acknowledged.assigned, since_5(&[(A, &[0])]));
        assert!(acknowledged.revoking.is_empty());
    }

    #[test]
    fn member_in_unknown_state_starts_over_or_is_fenced() {
        let member = CurrentAssignment { state: MemberState::Unknown, ..stable(6, &[]) };
        let restarted = step(&member, &[A, B], false, Some(&[])).unwrap();
        assert_eq!((restarted.state, restarted.epoch), (MemberState::Stable, 7));
        assert_eq!(restarted.assigned.len(), 2);
        let owned = [(A, vec![0])];
        for owned in [None, Some(&owned[..])] {
            let fenced = step(&member, &[A, B], false, owned);
            assert_eq!(fenced, Err(GroupError::FencedMemberEpoch));
        }
    }
}
