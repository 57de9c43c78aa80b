//! Checks each group against the timers and the appends in flight.

use super::shard_state::Group;
use super::timers::{GroupTimerKey, MemberTimeoutKind};
use super::{AppendPurpose, GroupCoordinator, GroupId, ShardState};

impl GroupCoordinator {
    pub(crate) fn check_invariants(&self) {
        for (partition, shard) in &self.shards {
            let ShardState::Active(shard) = shard else { continue };
            shard.check_invariants();
            for (id, group) in shard.groups() {
                group.classic.check_invariants(id, &self.timers);
                self.check_consumer_invariants(*partition, id, group);
            }
        }
        for id in &self.deleting {
            let is_in_flight = self.in_flight.values().any(|append| matches!(&append.purpose, AppendPurpose::Delete { group, .. } if group == id));
            assert!(is_in_flight, "group {id} stays Dead");
        }
    }

    fn check_consumer_invariants(&self, partition: i32, id: &GroupId, group: &Group) {
        let is_updated = self.in_flight.values().any(|it| it.updates_consumer_group(partition, id));
        assert_eq!(group.rollback.is_some(), is_updated, "rollback state of group {id}");
        for ((kind, member), at) in &group.member_deadlines {
            let key = GroupTimerKey::Consumer(*kind, member.clone());
            assert!(self.timers.is_set(Some(*at), id, key), "a deadline of {member} has no timer");
        }
        let Some(consumer) = &group.consumer else { return };
        assert!(group.classic.members.is_empty(), "group {id} is also a classic group");
        consumer.check_invariants();
        for member in consumer.members.keys() {
            let session = (MemberTimeoutKind::Session, member.clone());
            assert!(group.member_deadlines.contains_key(&session), "{member} never times out");
        }
    }
}
