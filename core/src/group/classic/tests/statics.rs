//! Static members (KIP-345, KIP-814).

use super::*;

/// Creates a Stable group with the static members `i` and `j` in generation 1. Returns the leader
/// and the follower.
fn two(world: &mut World) -> (As, As) {
    let (i, j) = (static_member("", "i"), static_member("", "j"));
    let (join_i, join_j) = (world.join(&i), world.join(&j));
    world.pass_ms(6_000);
    let (reply_i, reply_j) = (world.joined(join_i), world.joined(join_j));
    let leader_is_i = reply_i.leader == reply_i.member;
    let (i, j) = (As { member: reply_i.member, ..i }, As { member: reply_j.member, ..j });
    assert!(i.member.starts_with("i-"));
    let (leader, other) = if leader_is_i { (i, j) } else { (j, i) };
    let sync = world.sync(&leader, 1, &[(&leader.member, "L"), (&other.member, "O")]);
    assert_eq!(world.synced(sync), Ok(Bytes::from_static(b"L")));
    let sync = world.sync(&other, 1, &[]);
    assert_eq!(world.synced(sync), Ok(Bytes::from_static(b"O")));
    (leader, other)
}

fn restarted(who: &As) -> As {
    As { member: Arc::from(""), ..who.clone() }
}

#[test]
fn restarted_follower_keeps_assignment_and_fences_old_id() {
    let mut world = World::new();
    let (leader, other) = two(&mut world);
    let to = world.join(&restarted(&other));
    let reply = world.joined(to);
    assert_eq!((reply.result, reply.generation), (Ok(()), 1));
    assert_ne!(reply.member, other.member);
    assert!(reply.members.is_empty() && !reply.skip_assignment);
    assert_eq!(world.beat(&leader, 1), Ok(()), "no rebalance");
    assert_eq!(world.beat(&other, 1), Err(GroupError::FencedInstance));
    let now = As { member: reply.member, ..other };
    let sync = world.sync(&now, 1, &[]);
    assert_eq!(world.synced(sync), Ok(Bytes::from_static(b"O")));
    let mut world = world.crash();
    assert_eq!(world.beat(&now, 1), Ok(()), "the new id is persisted");
}

#[test]
fn restarted_leader_gets_skip_assignment_or_old_leader_id() {
    for new_client in [true, false] {
        let mut world = World::new();
        let (leader, _) = two(&mut world);
        let to = world.join(&As { new_client, ..restarted(&leader) });
        let reply = world.joined(to);
        assert_eq!(reply.generation, 1);
        assert_eq!(reply.skip_assignment, new_client);
        assert_eq!(reply.leader == reply.member, new_client);
        assert_eq!(reply.members.len(), if new_client { 2 } else { 0 });
    }
}

#[test]
fn restart_with_different_protocols_triggers_rebalance() {
    let mut world = World::new();
    let (leader, other) = two(&mut world);
    let to = world.join(&As { protocols: &[("sticky", "m")], ..restarted(&other) });
    assert!(world.waits(to));
    assert_eq!(world.beat(&leader, 1), Err(GroupError::RebalanceInProgress));
    let led = world.join(&leader);
    let (reply, led) = (world.joined(to), world.joined(led));
    assert_eq!((reply.generation, led.generation), (2, 2));
    assert_eq!(led.protocol.as_deref(), Some("sticky"));
}

#[test]
fn static_rejoin_overtaken_by_rebalance_becomes_regular_join() {
    let mut world = World::new();
    let (leader, other) = two(&mut world);
    world.persists = false;
    let to = world.join(&restarted(&other));
    let led = world.join(&As { protocols: &[("range", "x"), ("sticky", "m")], ..leader });
    world.persist();
    world.settle();
    let (reply, led) = (world.joined(to), world.joined(led));
    assert_eq!((reply.generation, led.generation), (2, 2));
}

#[test]
fn concurrent_static_rejoins_are_both_persisted() {
    let mut world = World::new();
    let (leader, other) = two(&mut world);
    world.persists = false;
    let joins = [world.join(&restarted(&leader)), world.join(&restarted(&other))];
    world.persist();
    world.persist();
    world.settle();
    for (to, before) in joins.into_iter().zip([&leader, &other]) {
        let reply = world.joined(to);
        assert_eq!((reply.result, reply.generation), (Ok(()), 1));
        let mut world = world.clone().crash();
        assert_eq!(world.beat(before, 1), Err(GroupError::FencedInstance));
        assert_eq!(world.beat(&As { member: reply.member, ..before.clone() }, 1), Ok(()));
    }
}

#[test]
fn later_rejoin_with_same_instance_id_fences_earlier_one() {
    let mut world = World::new();
    let (_, other) = two(&mut world);
    world.persists = false;
    let (first, second) = (world.join(&restarted(&other)), world.join(&restarted(&other)));
    world.persist();
    world.persist();
    world.settle();
    assert_eq!(world.joined(first).result, Err(GroupError::FencedInstance));
    let reply = world.joined(second);
    assert_eq!(reply.result, Ok(()));
    let now = As { member: reply.member, ..other };
    assert_eq!(world.crash().beat(&now, 1), Ok(()));
}

#[test]
fn static_rejoin_is_reverted_if_append_fails() {
    let mut world = World::new();
    let (_, other) = two(&mut world);
    world.persists = false;
    let to = world.join(&restarted(&other));
    world.fail();
    assert_eq!(world.joined(to).result, Err(GroupError::Log(ErrorCode::KafkaStorageError)));
    assert_eq!(world.beat(&other, 1), Ok(()));
}

#[test]
fn static_member_is_removed_by_instance_id() {
    let mut world = World::new();
    let (leader, other) = two(&mut world);
    world.pass_ms(9_000);
    world.beat(&leader, 1).unwrap();
    let to = world.leave(&restarted(&other));
    assert_eq!(world.left(to), Ok(()));
    let to = world.leave(&restarted(&other));
    assert_eq!(world.left(to), Err(GroupError::UnknownMember));
    assert_eq!(world.beat(&leader, 1), Err(GroupError::RebalanceInProgress));
}

#[test]
fn mismatched_instance_id_is_rejected_by_every_api() {
    let mut world = World::new();
    let (leader, other) = two(&mut world);
    let wrong = As { member: leader.member.clone(), ..other.clone() };
    let unknown = As { instance: Some("k"), ..other };
    for (who, error) in
        [(&wrong, GroupError::FencedInstance), (&unknown, GroupError::UnknownMember)]
    {
        assert_eq!(world.beat(who, 1), Err(error));
        let to = world.join(who);
        assert_eq!(world.joined(to).result, Err(error));
        let to = world.sync(who, 1, &[]);
        assert_eq!(world.synced(to), Err(error));
        let to = world.leave(who);
        assert_eq!(world.left(to), Err(error));
    }
}

#[test]
fn static_leader_that_does_not_rejoin_loses_leadership() {
    let mut world = World::new();
    let (leader, other) = two(&mut world);
    let to = world.join(&As { protocols: &[("range", "new"), ("sticky", "new")], ..other.clone() });
    for _ in 0..7 {
        world.beat(&leader, 1).ok();
        world.pass_ms(5_000);
    }
    let reply = world.joined(to);
    assert_eq!((reply.result, reply.leader), (Ok(()), other.member));
}
