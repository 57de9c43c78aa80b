//! Tests that an update takes effect when it is persisted and is rolled back when its append fails.

use super::*;
use crate::group::consumer::member::MemberState;

impl ConsumerHarness {
    /// Asserts that a restarted coordinator loads the same group, unless appends are in flight.
    pub(super) fn check_recovery(&self) {
        if self.in_flight.is_empty() {
            let loaded = ConsumerHarness::consumer_of(&self.reloaded());
            assert_eq!(ConsumerHarness::consumer_of(&self.groups), loaded);
        }
    }
}

#[test]
fn response_waits_for_own_and_earlier_appends() {
    let mut harness = ConsumerHarness::new();
    harness.auto_persist = false;
    let first = harness.send_heartbeat(&join_request("m1", &["a"]));
    let second = harness.send_heartbeat(&join_request("m2", &["a"]));
    // This heartbeat changes nothing, but its response exposes unpersisted state.
    let third = harness.send_heartbeat(&heartbeat_request("m1", 2));
    assert_eq!(harness.responses.len(), 0);
    assert!(harness.groups.list().unwrap().is_empty(), "unpersisted state must not be visible");
    harness.persist();
    harness.run_effects();
    for to in [first, second, third] {
        assert!(harness.take_response(to).unwrap().is_ok());
    }
    harness.check_recovery();
}

#[test]
fn failed_append_rolls_back_update() {
    let mut harness = ConsumerHarness::new();
    harness.join("m1", &["a"]);
    let before = harness.consumer();
    harness.auto_persist = false;
    let joins = harness.send_heartbeat(&join_request("m2", &["a"]));
    let heartbeat = harness.send_heartbeat(&heartbeat_request("m1", 2));
    harness.fail();
    let failed = Some(Err(GroupError::Log(ErrorCode::KafkaStorageError)));
    assert_eq!(harness.take_response(joins), failed);
    assert_eq!(
        harness.take_response(heartbeat),
        failed,
        "the response depended on the failed update"
    );
    assert_eq!(harness.consumer(), before);
    harness.auto_persist = true;
    harness.check_recovery();
    harness.join("m2", &["a"]);
}

#[test]
fn rollback_keeps_earlier_in_flight_updates() {
    let mut harness = ConsumerHarness::new();
    harness.auto_persist = false;
    let first = harness.send_heartbeat(&join_request("m1", &["a"]));
    let second = harness.send_heartbeat(&join_request("m2", &["a"]));
    harness.fail_from(1);
    assert!(harness.take_response(second).unwrap().is_err());
    assert_eq!(harness.consumer().members.len(), 1);
    assert!(harness.groups.list().unwrap().is_empty(), "the first update is not persisted yet");
    let heartbeat = harness.send_heartbeat(&heartbeat_request("m1", 2));
    assert_eq!(harness.take_response(heartbeat), None, "the response waits for the first update");
    harness.persist();
    harness.run_effects();
    assert_eq!(harness.take_response(first).unwrap().unwrap().epoch, 2);
    assert!(harness.take_response(heartbeat).unwrap().is_ok());
    harness.check_recovery();
}

#[test]
fn group_is_not_created_if_append_fails() {
    let mut harness = ConsumerHarness::new();
    harness.auto_persist = false;
    let joins = harness.send_heartbeat(&join_request("m1", &["a"]));
    harness.fail();
    assert!(harness.take_response(joins).unwrap().is_err());
    assert!(!harness.is_consumer());
    assert_eq!(harness.groups.list(), Ok(vec![]));
}

#[test]
fn member_times_out_again_after_failed_removal() {
    let mut harness = ConsumerHarness::new();
    harness.join("m1", &["a"]);
    harness.auto_persist = false;
    harness.advance_ms(45_500);
    harness.fail();
    assert_eq!(harness.consumer().members.len(), 1);
    harness.auto_persist = true;
    harness.advance_ms(45_500);
    assert_eq!(harness.consumer().members.len(), 0);
    harness.check_recovery();
}

#[test]
fn restarted_coordinator_loads_members_and_starts_sessions() {
    let mut harness = ConsumerHarness::new();
    harness.join("m1", &["a"]);
    harness.join("m2", &["a"]);
    harness.keep_alive("m1").unwrap();
    let before = harness.consumer();
    harness.restart();
    assert_eq!(harness.consumer(), before);
    assert_eq!(harness.acknowledge("m1").unwrap().epoch, 3);
    assert_eq!(harness.keep_alive("m2").unwrap().epoch, 3);
    assert_eq!(harness.assigned("m2").len(), 2);
    harness.advance_ms(45_500);
    assert_eq!(harness.consumer().state(), ConsumerState::Empty);
}

#[test]
fn restarted_coordinator_starts_rebalance_timer_only_for_revoking_members() {
    let mut harness = ConsumerHarness::new();
    harness.join("m1", &["a"]);
    harness.acknowledge("m1").unwrap();
    harness.join("m2", &["a"]);
    harness.keep_alive("m1").unwrap();
    assert_eq!(harness.consumer().members["m1"].current.state, MemberState::Unrevoked);
    harness.restart();
    for _ in 0..2 * REBALANCE_MS / 4_000 {
        harness.advance_ms(4_000);
        harness.keep_alive("m2").unwrap();
        if harness.consumer().members.contains_key("m1") {
            harness.keep_alive("m1").unwrap();
        }
    }
    let left = harness.consumer();
    let members: Vec<&str> = left.members.keys().map(|id| &**id).collect();
    assert_eq!(members, ["m2"], "m1 did not revoke its partitions in time");
}

#[test]
fn resign_fails_pending_heartbeats() {
    let mut harness = ConsumerHarness::new();
    harness.auto_persist = false;
    let joins = harness.send_heartbeat(&join_request("m1", &["a"]));
    harness.groups.resign(0);
    harness.run_effects();
    assert_eq!(harness.take_response(joins), Some(Err(GroupError::NotCoordinator)));
    assert_eq!(harness.groups.next_timeout(), None);
}
