//! Tests that an update takes effect when it is persisted and is rolled back when its append fails.

use super::*;
use crate::group::consumer::member::MemberState;

impl World {
    /// Asserts that a restarted coordinator loads the same group, unless appends are in flight.
    pub(super) fn check_recovery(&self) {
        if self.waiting.is_empty() {
            let loaded = World::consumer_of(&self.reloaded());
            assert_eq!(World::consumer_of(&self.groups), loaded);
        }
    }
}

#[test]
fn response_waits_for_own_and_earlier_appends() {
    let mut world = World::new();
    world.persists = false;
    let first = world.start(&joining("m1", &["a"]));
    let second = world.start(&joining("m2", &["a"]));
    // This heartbeat changes nothing, but its response exposes unpersisted state.
    let third = world.start(&beating("m1", 2));
    assert_eq!(world.answers.len(), 0);
    assert!(world.groups.list().unwrap().is_empty(), "unpersisted state must not be visible");
    world.persist();
    world.settle();
    for to in [first, second, third] {
        assert!(world.answer(to).unwrap().is_ok());
    }
    world.check_recovery();
}

#[test]
fn failed_append_rolls_back_update() {
    let mut world = World::new();
    world.join("m1", &["a"]);
    let before = world.consumer();
    world.persists = false;
    let joins = world.start(&joining("m2", &["a"]));
    let told = world.start(&beating("m1", 2));
    world.fail();
    let failed = Some(Err(GroupError::Log(ErrorCode::KafkaStorageError)));
    assert_eq!(world.answer(joins), failed);
    assert_eq!(world.answer(told), failed, "the response depended on the failed update");
    assert_eq!(world.consumer(), before);
    world.persists = true;
    world.check_recovery();
    world.join("m2", &["a"]);
}

#[test]
fn rollback_keeps_earlier_in_flight_updates() {
    let mut world = World::new();
    world.persists = false;
    let first = world.start(&joining("m1", &["a"]));
    let second = world.start(&joining("m2", &["a"]));
    world.fail_from(1);
    assert!(world.answer(second).unwrap().is_err());
    assert_eq!(world.consumer().members.len(), 1);
    assert!(world.groups.list().unwrap().is_empty(), "the first update is not persisted yet");
    let told = world.start(&beating("m1", 2));
    assert_eq!(world.answer(told), None, "the response waits for the first update");
    world.persist();
    world.settle();
    assert_eq!(world.answer(first).unwrap().unwrap().epoch, 2);
    assert!(world.answer(told).unwrap().is_ok());
    world.check_recovery();
}

#[test]
fn group_is_not_created_if_append_fails() {
    let mut world = World::new();
    world.persists = false;
    let joins = world.start(&joining("m1", &["a"]));
    world.fail();
    assert!(world.answer(joins).unwrap().is_err());
    assert!(!world.is_consumer());
    assert_eq!(world.groups.list(), Ok(vec![]));
}

#[test]
fn member_times_out_again_after_failed_removal() {
    let mut world = World::new();
    world.join("m1", &["a"]);
    world.persists = false;
    world.later(45_500);
    world.fail();
    assert_eq!(world.consumer().members.len(), 1);
    world.persists = true;
    world.later(45_500);
    assert_eq!(world.consumer().members.len(), 0);
    world.check_recovery();
}

#[test]
fn restarted_coordinator_loads_members_and_starts_sessions() {
    let mut world = World::new();
    world.join("m1", &["a"]);
    world.join("m2", &["a"]);
    world.keep("m1").unwrap();
    let before = world.consumer();
    world.restart();
    assert_eq!(world.consumer(), before);
    assert_eq!(world.confirm("m1").unwrap().epoch, 3);
    assert_eq!(world.keep("m2").unwrap().epoch, 3);
    assert_eq!(world.assigned("m2").len(), 2);
    world.later(45_500);
    assert_eq!(world.consumer().state(), ConsumerState::Empty);
}

#[test]
fn restarted_coordinator_starts_rebalance_timer_only_for_revoking_members() {
    let mut world = World::new();
    world.join("m1", &["a"]);
    world.confirm("m1").unwrap();
    world.join("m2", &["a"]);
    world.keep("m1").unwrap();
    assert_eq!(world.consumer().members["m1"].holding.state, MemberState::Unrevoked);
    world.restart();
    for _ in 0..2 * REBALANCE_MS / 4_000 {
        world.later(4_000);
        world.keep("m2").unwrap();
        if world.consumer().members.contains_key("m1") {
            world.keep("m1").unwrap();
        }
    }
    let left = world.consumer();
    let members: Vec<&str> = left.members.keys().map(|id| &**id).collect();
    assert_eq!(members, ["m2"], "m1 did not revoke its partitions in time");
}

#[test]
fn resign_fails_pending_heartbeats() {
    let mut world = World::new();
    world.persists = false;
    let joins = world.start(&joining("m1", &["a"]));
    world.groups.resign(0);
    world.settle();
    assert_eq!(world.answer(joins), Some(Err(GroupError::NotCoordinator)));
    assert_eq!(world.groups.next_timeout(), None);
}
