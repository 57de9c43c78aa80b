//! Static members (KIP-345, KIP-814).

use super::*;

/// Creates a Stable group with the static members `i` and `j` in generation 1. Returns the leader
/// and the follower.
fn stable_static_group(harness: &mut ClassicHarness) -> (TestMember, TestMember) {
    let (i, j) = (static_member("", "i"), static_member("", "j"));
    let (join_i, join_j) = (harness.join(&i), harness.join(&j));
    harness.advance_ms(6_000);
    let (reply_i, reply_j) = (harness.joined(join_i), harness.joined(join_j));
    let leader_is_i = reply_i.leader == reply_i.member;
    let (i, j) =
        (TestMember { member: reply_i.member, ..i }, TestMember { member: reply_j.member, ..j });
    assert!(i.member.starts_with("i-"));
    let (leader, other) = if leader_is_i { (i, j) } else { (j, i) };
    let sync = harness.sync(&leader, 1, &[(&leader.member, "L"), (&other.member, "O")]);
    assert_eq!(harness.synced(sync), Ok(Bytes::from_static(b"L")));
    let sync = harness.sync(&other, 1, &[]);
    assert_eq!(harness.synced(sync), Ok(Bytes::from_static(b"O")));
    (leader, other)
}

fn restarted(client: &TestMember) -> TestMember {
    TestMember { member: Arc::from(""), ..client.clone() }
}

#[test]
fn restarted_follower_keeps_assignment_and_fences_old_id() {
    let mut harness = ClassicHarness::new();
    let (leader, other) = stable_static_group(&mut harness);
    let to = harness.join(&restarted(&other));
    let reply = harness.joined(to);
    assert_eq!((reply.result, reply.generation), (Ok(()), 1));
    assert_ne!(reply.member, other.member);
    assert!(reply.members.is_empty() && !reply.skip_assignment);
    assert_eq!(harness.heartbeat(&leader, 1), Ok(()), "no rebalance");
    assert_eq!(harness.heartbeat(&other, 1), Err(GroupError::FencedInstance));
    let now = TestMember { member: reply.member, ..other };
    let sync = harness.sync(&now, 1, &[]);
    assert_eq!(harness.synced(sync), Ok(Bytes::from_static(b"O")));
    let mut harness = harness.crash();
    assert_eq!(harness.heartbeat(&now, 1), Ok(()), "the new id is persisted");
}

#[test]
fn restarted_leader_gets_skip_assignment_or_old_leader_id() {
    for new_client in [true, false] {
        let mut harness = ClassicHarness::new();
        let (leader, _) = stable_static_group(&mut harness);
        let to = harness.join(&TestMember { new_client, ..restarted(&leader) });
        let reply = harness.joined(to);
        assert_eq!(reply.generation, 1);
        assert_eq!(reply.skip_assignment, new_client);
        assert_eq!(reply.leader == reply.member, new_client);
        assert_eq!(reply.members.len(), if new_client { 2 } else { 0 });
    }
}

#[test]
fn restart_with_different_protocols_triggers_rebalance() {
    let mut harness = ClassicHarness::new();
    let (leader, other) = stable_static_group(&mut harness);
    let to = harness.join(&TestMember { protocols: &[("sticky", "m")], ..restarted(&other) });
    assert!(harness.is_pending(to));
    assert_eq!(harness.heartbeat(&leader, 1), Err(GroupError::RebalanceInProgress));
    let leader_join = harness.join(&leader);
    let (reply, leader_join) = (harness.joined(to), harness.joined(leader_join));
    assert_eq!((reply.generation, leader_join.generation), (2, 2));
    assert_eq!(leader_join.protocol.as_deref(), Some("sticky"));
}

#[test]
fn static_rejoin_overtaken_by_rebalance_becomes_regular_join() {
    let mut harness = ClassicHarness::new();
    let (leader, other) = stable_static_group(&mut harness);
    harness.auto_persist = false;
    let to = harness.join(&restarted(&other));
    let leader_join =
        harness.join(&TestMember { protocols: &[("range", "x"), ("sticky", "m")], ..leader });
    harness.persist();
    harness.run_effects();
    let (reply, leader_join) = (harness.joined(to), harness.joined(leader_join));
    assert_eq!((reply.generation, leader_join.generation), (2, 2));
}

#[test]
fn concurrent_static_rejoins_are_both_persisted() {
    let mut harness = ClassicHarness::new();
    let (leader, other) = stable_static_group(&mut harness);
    harness.auto_persist = false;
    let joins = [harness.join(&restarted(&leader)), harness.join(&restarted(&other))];
    harness.persist();
    harness.persist();
    harness.run_effects();
    for (to, before) in joins.into_iter().zip([&leader, &other]) {
        let reply = harness.joined(to);
        assert_eq!((reply.result, reply.generation), (Ok(()), 1));
        let mut harness = harness.clone().crash();
        assert_eq!(harness.heartbeat(before, 1), Err(GroupError::FencedInstance));
        assert_eq!(
            harness.heartbeat(&TestMember { member: reply.member, ..before.clone() }, 1),
            Ok(())
        );
    }
}

#[test]
fn later_rejoin_with_same_instance_id_fences_earlier_one() {
    let mut harness = ClassicHarness::new();
    let (_, other) = stable_static_group(&mut harness);
    harness.auto_persist = false;
    let (first, second) = (harness.join(&restarted(&other)), harness.join(&restarted(&other)));
    harness.persist();
    harness.persist();
    harness.run_effects();
    assert_eq!(harness.joined(first).result, Err(GroupError::FencedInstance));
    let reply = harness.joined(second);
    assert_eq!(reply.result, Ok(()));
    let now = TestMember { member: reply.member, ..other };
    assert_eq!(harness.crash().heartbeat(&now, 1), Ok(()));
}

#[test]
fn static_rejoin_is_reverted_if_append_fails() {
    let mut harness = ClassicHarness::new();
    let (_, other) = stable_static_group(&mut harness);
    harness.auto_persist = false;
    let to = harness.join(&restarted(&other));
    harness.fail();
    assert_eq!(harness.joined(to).result, Err(GroupError::Log(ErrorCode::KafkaStorageError)));
    assert_eq!(harness.heartbeat(&other, 1), Ok(()));
}

#[test]
fn static_member_is_removed_by_instance_id() {
    let mut harness = ClassicHarness::new();
    let (leader, other) = stable_static_group(&mut harness);
    harness.advance_ms(9_000);
    harness.heartbeat(&leader, 1).unwrap();
    let to = harness.leave(&restarted(&other));
    assert_eq!(harness.left(to), Ok(()));
    let to = harness.leave(&restarted(&other));
    assert_eq!(harness.left(to), Err(GroupError::UnknownMember));
    assert_eq!(harness.heartbeat(&leader, 1), Err(GroupError::RebalanceInProgress));
}

#[test]
fn mismatched_instance_id_is_rejected_by_every_api() {
    let mut harness = ClassicHarness::new();
    let (leader, other) = stable_static_group(&mut harness);
    let wrong = TestMember { member: leader.member.clone(), ..other.clone() };
    let unknown = TestMember { instance: Some("k"), ..other };
    for (client, error) in
        [(&wrong, GroupError::FencedInstance), (&unknown, GroupError::UnknownMember)]
    {
        assert_eq!(harness.heartbeat(client, 1), Err(error));
        let to = harness.join(client);
        assert_eq!(harness.joined(to).result, Err(error));
        let to = harness.sync(client, 1, &[]);
        assert_eq!(harness.synced(to), Err(error));
        let to = harness.leave(client);
        assert_eq!(harness.left(to), Err(error));
    }
}

#[test]
fn static_leader_that_does_not_rejoin_loses_leadership() {
    let mut harness = ClassicHarness::new();
    let (leader, other) = stable_static_group(&mut harness);
    let to = harness
        .join(&TestMember { protocols: &[("range", "new"), ("sticky", "new")], ..other.clone() });
    for _ in 0..7 {
        harness.heartbeat(&leader, 1).ok();
        harness.advance_ms(5_000);
    }
    let reply = harness.joined(to);
    assert_eq!((reply.result, reply.leader), (Ok(()), other.member));
}
