//! Membership scenarios for classic groups, in virtual time.

use alloc::collections::BTreeMap;

use super::*;

#[test]
fn two_members_join_sync_heartbeat_and_one_leaves() {
    let mut harness = ClassicHarness::new();
    let (leader, other) = harness.stable_group_of_two();
    assert_eq!(harness.heartbeat(&leader, 1), Ok(()));
    let leave = harness.leave(&other);
    assert_eq!(harness.left(leave), Ok(()));
    assert_eq!(harness.heartbeat(&leader, 1), Err(GroupError::RebalanceInProgress));
    let again = harness.join(&leader);
    let reply = harness.joined(again);
    assert_eq!((reply.generation, reply.members.len()), (2, 1));
    let sync = harness.sync(&leader, 2, &[(&leader.member, "all")]);
    assert_eq!(harness.synced(sync), Ok(Bytes::from_static(b"all")));
}

#[test]
fn only_leader_gets_member_list_and_ids_start_with_client_id() {
    let mut harness = ClassicHarness::new();
    let (a, join_a) = harness.join_new(&member(""));
    let (b, join_b) = harness.join_new(&member(""));
    assert!(a.member.starts_with("c-") && a.member != b.member);
    assert_eq!(a.member.len(), 2 + 36);
    assert!(harness.is_pending(join_a), "the first rebalance is delayed");
    harness.advance_ms(6_000);
    let replies = [harness.joined(join_a), harness.joined(join_b)];
    let leaders = replies.iter().filter(|one| one.leader == one.member).collect::<Vec<_>>();
    assert_eq!(leaders.len(), 1);
    assert_eq!(leaders[0].members.len(), 2);
    assert_eq!(replies.iter().map(|one| one.members.len()).sum::<usize>(), 2);
    assert_eq!(replies[0].protocol.as_deref(), Some("range"));
}

#[test]
fn initial_rebalance_delay_is_extended_up_to_rebalance_timeout() {
    let mut harness = ClassicHarness::new();
    let (_, first) = harness.join_new(&member(""));
    harness.advance_ms(2_900);
    let (_, second) = harness.join_new(&member(""));
    harness.advance_ms(200);
    assert!(harness.is_pending(first), "a new member extends the delay by three seconds");
    harness.advance_ms(3_000);
    assert!(!harness.is_pending(first) && !harness.is_pending(second));
    let mut harness = ClassicHarness::new();
    let (_, first) = harness.join_new(&member(""));
    for _ in 0..9 {
        harness.advance_ms(2_900);
        harness.join_new(&member(""));
        assert!(harness.is_pending(first));
    }
    harness.advance_ms(5_000);
    assert!(!harness.is_pending(first), "the delay is limited to thirty seconds");
}

#[test]
fn session_timeout_removes_member_and_triggers_rebalance() {
    let mut harness = ClassicHarness::new();
    let (leader, other) = harness.stable_group_of_two();
    for _ in 0..4 {
        harness.advance_ms(3_000);
        let _ = harness.heartbeat(&leader, 1);
    }
    assert_eq!(harness.heartbeat(&leader, 1), Err(GroupError::RebalanceInProgress));
    assert_eq!(harness.heartbeat(&other, 1), Err(GroupError::UnknownMember));
    let again = harness.join(&leader);
    assert_eq!(harness.joined(again).generation, 2);
    harness.advance_ms(60_000);
    assert_eq!(harness.state(), Some(GroupState::Empty), "the last member never sent SyncGroup");
}

#[test]
fn offset_commit_refreshes_session() {
    let mut harness = ClassicHarness::new();
    let (leader, other) = harness.stable_group_of_two();
    for _ in 0..4 {
        harness.advance_ms(3_000);
        harness.heartbeat(&other, 1).unwrap();
        let to = harness.next_request_id();
        harness.groups.commit(harness.now, to, &offsets::commit(&leader.member, None, 1, 9));
        harness.run_effects();
        assert_eq!(offsets::code(&mut harness, to), ErrorCode::None);
    }
    assert_eq!(harness.heartbeat(&leader, 1), Ok(()));
}

#[test]
fn leader_that_does_not_rejoin_is_removed_and_replaced() {
    let mut harness = ClassicHarness::new();
    let (leader, other) = harness.stable_group_of_two();
    let (third, join) = harness.join_new(&member(""));
    assert!(harness.is_pending(join));
    for _ in 0..9 {
        harness.advance_ms(3_000);
        for client in [&leader, &other] {
            assert_eq!(harness.heartbeat(client, 1), Err(GroupError::RebalanceInProgress));
        }
    }
    let again = harness.join(&other);
    harness.advance_ms(4_000);
    let (reply, third_reply) = (harness.joined(again), harness.joined(join));
    assert_eq!((reply.generation, reply.leader), (2, third_reply.leader.clone()));
    assert_ne!(third_reply.leader, leader.member);
    assert_eq!(third_reply.member, third.member);
    assert_eq!(harness.heartbeat(&leader, 2), Err(GroupError::UnknownMember));
}

#[test]
fn member_is_removed_on_sync_group_timeout() {
    let mut harness = ClassicHarness::new();
    let (leader, other) = harness.stable_group_of_two();
    let (third, join) = harness.join_new(&member(""));
    let (again, other_again) = (harness.join(&leader), harness.join(&other));
    let replies = [harness.joined(join), harness.joined(again), harness.joined(other_again)];
    assert!(replies.iter().all(|one| one.generation == 2));
    let sync = harness.sync(&leader, 2, &[]);
    assert_eq!(
        harness.synced(sync),
        Ok(Bytes::new()),
        "an omitted member gets an empty assignment"
    );
    let sync = harness.sync(&other, 2, &[]);
    assert_eq!(harness.synced(sync), Ok(Bytes::new()));
    for _ in 0..10 {
        harness.advance_ms(3_000);
        for client in [&leader, &other, &third] {
            let _ = harness.heartbeat(client, 2);
        }
    }
    harness.advance_ms(1_000);
    assert_eq!(harness.heartbeat(&leader, 2), Err(GroupError::RebalanceInProgress));
    assert_eq!(harness.heartbeat(&third, 2), Err(GroupError::UnknownMember));
}

#[test]
fn assignment_takes_effect_once_persisted() {
    let mut harness = ClassicHarness::new();
    let (leader, join) = harness.join_new(&member(""));
    harness.advance_ms(4_000);
    harness.joined(join);
    harness.auto_persist = false;
    let sync = harness.sync(&leader, 1, &[(&leader.member, "all")]);
    assert!(harness.is_pending(sync));
    assert_eq!(harness.state(), Some(GroupState::CompletingRebalance));
    harness.persist();
    harness.run_effects();
    assert_eq!(harness.synced(sync), Ok(Bytes::from_static(b"all")));
}

#[test]
fn failed_assignment_append_triggers_rebalance() {
    let mut harness = ClassicHarness::new();
    let (leader, join) = harness.join_new(&member(""));
    harness.advance_ms(4_000);
    harness.joined(join);
    harness.auto_persist = false;
    let sync = harness.sync(&leader, 1, &[(&leader.member, "all")]);
    harness.fail();
    assert_eq!(harness.synced(sync), Err(GroupError::Log(ErrorCode::KafkaStorageError)));
    assert_eq!(harness.heartbeat(&leader, 1), Err(GroupError::RebalanceInProgress));
}

#[test]
fn assignment_of_old_generation_is_ignored() {
    let mut harness = ClassicHarness::new();
    let (leader, join) = harness.join_new(&member(""));
    harness.advance_ms(4_000);
    harness.joined(join);
    harness.auto_persist = false;
    let sync = harness.sync(&leader, 1, &[(&leader.member, "all")]);
    let (_, join) = harness.join_new(&member(""));
    assert_eq!(harness.synced(sync), Err(GroupError::RebalanceInProgress));
    harness.persist();
    harness.run_effects();
    assert_eq!(harness.state(), Some(GroupState::PreparingRebalance));
    let again = harness.join(&leader);
    assert_eq!((harness.joined(join).generation, harness.joined(again).generation), (2, 2));
}

#[test]
fn restarted_coordinator_loads_members_and_restarts_sessions() {
    let mut harness = ClassicHarness::new();
    let (leader, other) = harness.stable_group_of_two();
    harness.advance_ms(9_000);
    let mut harness = harness.crash();
    assert_eq!(harness.state(), Some(GroupState::Stable));
    harness.advance_ms(9_000);
    assert_eq!(harness.heartbeat(&leader, 1), Ok(()));
    assert_eq!(harness.heartbeat(&other, 1), Ok(()));
    let sync = harness.sync(&other, 1, &[]);
    assert_eq!(harness.synced(sync), Ok(Bytes::from_static(b"O")));
    harness.advance_ms(11_000);
    harness.advance_ms(60_000);
    assert_eq!(harness.state(), Some(GroupState::Empty));
    let harness = harness.crash();
    assert_eq!(harness.state(), Some(GroupState::Empty));
    assert_eq!(harness.groups.next_timeout(), None);
}

#[test]
fn pending_member_delays_rebalance_until_it_expires() {
    let mut harness = ClassicHarness::new();
    let (leader, other) = harness.stable_group_of_two();
    let to = harness.join(&member(""));
    let pending = TestMember { member: harness.joined(to).member, ..member("") };
    let again = TestMember { protocols: &[("range", "new"), ("sticky", "m")], ..other.clone() };
    let (again, leader_join) = (harness.join(&again), harness.join(&leader));
    assert!(
        harness.is_pending(again) && harness.is_pending(leader_join),
        "the pending member may still join"
    );
    harness.advance_ms(10_000);
    assert_eq!((harness.joined(again).generation, harness.joined(leader_join).generation), (2, 2));
    let to = harness.join(&pending);
    assert_eq!(harness.joined(to).result, Err(GroupError::UnknownMember));
}

#[test]
fn full_group_rejects_new_members_and_keeps_existing_ones() {
    let mut harness = ClassicHarness::with(|config| config.members_max = 2);
    let (leader, _) = harness.stable_group_of_two();
    let to = harness.join(&TestMember { new_client: false, ..member("") });
    assert_eq!(harness.joined(to).result, Err(GroupError::MaxSizeReached));
    assert_eq!(harness.heartbeat(&leader, 1), Ok(()));
}

#[test]
fn max_size_counts_pending_joins_during_rebalance() {
    let mut harness = ClassicHarness::with(|config| config.members_max = 1);
    let (first, join) = harness.join_new(&member(""));
    let to = harness.join(&TestMember { new_client: false, ..member("") });
    assert_eq!(harness.joined(to).result, Err(GroupError::MaxSizeReached));
    harness.advance_ms(6_000);
    let reply = harness.joined(join);
    assert_eq!((reply.result, reply.leader), (Ok(()), first.member));
}

#[test]
fn loaded_group_rebalances_only_if_above_max_size() {
    for (members_max, state) in
        [(1, GroupState::PreparingRebalance), (2, GroupState::Stable), (3, GroupState::Stable)]
    {
        let mut harness = ClassicHarness::new();
        harness.stable_group_of_two();
        harness.groups.config.members_max = members_max;
        assert_eq!(harness.crash().state(), Some(state), "group.max.size={members_max}");
    }
}

#[test]
fn leave_of_unknown_member_does_not_trigger_rebalance() {
    let mut harness = ClassicHarness::new();
    let (leader, other) = harness.stable_group_of_two();
    let to = harness.leave(&member("stranger"));
    assert_eq!(harness.left(to), Err(GroupError::UnknownMember));
    assert_eq!(harness.state(), Some(GroupState::Stable));
    for client in [&leader, &other] {
        assert_eq!(harness.heartbeat(client, 1), Ok(()));
    }
}

#[test]
fn protocol_preferred_by_most_members_is_selected() {
    const RANGE_FIRST: &[(&str, &str)] = &[("range", "m"), ("sticky", "m")];
    const STICKY_FIRST: &[(&str, &str)] = &[("sticky", "m"), ("range", "m")];
    let mut harness = ClassicHarness::new();
    let joins = [RANGE_FIRST, STICKY_FIRST, STICKY_FIRST]
        .map(|protocols| harness.join_new(&TestMember { protocols, ..member("") }).1);
    harness.advance_ms(9_000);
    for to in joins {
        assert_eq!(harness.joined(to).protocol.as_deref(), Some("sticky"));
    }
}

#[test]
fn sync_group_with_inconsistent_protocol_is_rejected() {
    let mut harness = ClassicHarness::new();
    let (leader, _) = harness.stable_group_of_two();
    for (kind, protocol, expected) in [
        (Some("consumer"), Some("range"), Ok(())),
        (Some("connect"), Some("range"), Err(GroupError::InconsistentProtocol)),
        (Some("consumer"), Some("sticky"), Err(GroupError::InconsistentProtocol)),
        (None, Some("sticky"), Err(GroupError::InconsistentProtocol)),
    ] {
        let to = harness.next_request_id();
        let sync = SyncGroup {
            group: "g".into(),
            generation: 1,
            member: leader.member.clone(),
            instance: None,
            protocol_type: kind.map(Arc::from),
            protocol: protocol.map(Arc::from),
            assignments: BTreeMap::new(),
        };
        harness.groups.sync(harness.now, to, sync);
        harness.run_effects();
        assert_eq!(harness.synced(to).map(|_| ()), expected, "{kind:?} {protocol:?}");
    }
}

#[test]
fn second_join_or_sync_fails_the_first() {
    let mut harness = ClassicHarness::new();
    let (a, first) = harness.join_new(&member(""));
    let second = harness.join(&a);
    assert_eq!(harness.joined(first).result, Err(GroupError::RebalanceInProgress));
    let (b, join_b) = harness.join_new(&member(""));
    harness.advance_ms(6_000);
    let a_is_leader = harness.joined(second).leader == a.member;
    harness.joined(join_b);
    let other = if a_is_leader { &b } else { &a };
    let first = harness.sync(other, 1, &[]);
    let second = harness.sync(other, 1, &[]);
    assert_eq!(harness.synced(first), Err(GroupError::RebalanceInProgress));
    assert!(harness.is_pending(second));
}

#[test]
fn resign_fails_pending_requests_and_cancels_timers() {
    let mut harness = ClassicHarness::new();
    let (a, join) = harness.join_new(&member(""));
    harness.advance_ms(4_000);
    harness.joined(join);
    let (_, join) = harness.join_new(&member(""));
    harness.groups.resign(0);
    harness.run_effects();
    assert_eq!(harness.joined(join).result, Err(GroupError::NotCoordinator));
    assert_eq!(harness.groups.next_timeout(), None);
    assert_eq!(harness.heartbeat(&a, 1), Err(GroupError::NotCoordinator));
}

#[test]
fn empty_group_without_offsets_is_removed_by_expiry() {
    let mut harness = ClassicHarness::new();
    let (leader, other) = harness.stable_group_of_two();
    let to = harness.next_request_id();
    harness.groups.delete_group(harness.now, to, &Arc::from("g"));
    harness.run_effects();
    let rejected = GroupReply::Deleted(Arc::from("g"), Err(GroupError::NonEmptyGroup));
    assert_eq!(harness.responses.remove(&to), Some(rejected));
    for client in [&leader, &other] {
        let to = harness.leave(client);
        assert_eq!(harness.left(to), Ok(()));
    }
    // Let any remaining session and join timers expire.
    harness.advance_ms(60_000);
    assert_eq!(harness.state(), Some(GroupState::Empty));
    harness.groups.expire_offsets(harness.now);
    harness.run_effects();
    assert_eq!(harness.state(), None);
    assert_eq!(harness.clone().crash().state(), None);
}

#[test]
fn duplicated_protocol_is_selected_only_without_alternative() {
    let cases: [(&'static [_], _); 3] = [
        (&[("range", "m"), ("sticky", "m"), ("range", "m")], "sticky"),
        (&[("range", "m"), ("range", "m")], "range"),
        (&[("range", "m"), ("sticky", "m")], "range"),
    ];
    for (protocols, chosen) in cases {
        let mut harness = ClassicHarness::new();
        let (_, join) = harness.join_new(&TestMember { protocols, ..member("") });
        harness.advance_ms(3_000);
        assert_eq!(harness.joined(join).protocol.as_deref(), Some(chosen), "{protocols:?}");
    }
}
