//! Tests for each state in the table of `docs/protocol.md` §14.1.

use alloc::string::String;

use GroupState::{CompletingRebalance, Empty, PreparingRebalance, Stable};

use super::*;

/// Returns a group in the given state, one of its members, and the generation. For Empty, the
/// member is a former one.
fn in_state(state: GroupState) -> (ClassicHarness, TestMember, i32) {
    let mut harness = ClassicHarness::new();
    let (leader, other) = harness.stable_group_of_two();
    match state {
        Stable => {}
        PreparingRebalance | CompletingRebalance => {
            let again = TestMember { protocols: &[("range", "x"), ("sticky", "m")], ..other };
            harness.join(&again);
            if state == CompletingRebalance {
                harness.join(&leader);
            }
        }
        _ => {
            for client in [&leader, &other] {
                harness.leave(client);
            }
            harness.advance_ms(60_000);
        }
    }
    assert_eq!(harness.state(), Some(state));
    let generation = if state == CompletingRebalance { 2 } else { 1 };
    (harness, leader, generation)
}

#[test]
fn heartbeat_result_in_each_state() {
    use GroupError::{IllegalGeneration, RebalanceInProgress, UnknownMember};
    for (state, expected) in [
        (Empty, Err(UnknownMember)),
        (PreparingRebalance, Err(RebalanceInProgress)),
        (CompletingRebalance, Ok(())),
        (Stable, Ok(())),
    ] {
        let (mut harness, client, generation) = in_state(state);
        assert_eq!(harness.heartbeat(&client, generation), expected, "{state:?}");
        if state != Empty {
            assert_eq!(
                harness.heartbeat(&client, generation + 1),
                Err(IllegalGeneration),
                "{state:?}"
            );
            assert_eq!(
                harness.heartbeat(&member("x"), generation),
                Err(UnknownMember),
                "{state:?}"
            );
        }
    }
    assert_eq!(
        ClassicHarness::new().heartbeat(&member("x"), 1),
        Err(UnknownMember),
        "no such group"
    );
}

#[test]
fn sync_group_result_in_each_state() {
    use GroupError::{IllegalGeneration, RebalanceInProgress, UnknownMember};
    for (state, expected) in [
        (Empty, Err(UnknownMember)),
        (PreparingRebalance, Err(RebalanceInProgress)),
        (CompletingRebalance, Ok("")),
        (Stable, Ok("L")),
    ] {
        let (mut harness, client, generation) = in_state(state);
        if state != Empty {
            let to = harness.sync(&client, generation + 1, &[]);
            assert_eq!(harness.synced(to), Err(IllegalGeneration), "{state:?}");
        }
        let to = harness.sync(&client, generation, &[]);
        let expected = expected.map(|text| Bytes::from_static(text.as_bytes()));
        assert_eq!(harness.synced(to), expected, "{state:?}");
    }
}

#[test]
fn join_of_known_member_in_each_state() {
    for (state, leader_waits, unchanged_other_waits) in [
        (PreparingRebalance, false, true),
        (CompletingRebalance, false, false),
        (Stable, true, false),
    ] {
        let (mut harness, client, generation) = in_state(state);
        let to = harness.join(&client);
        assert_eq!(harness.is_pending(to), leader_waits, "{state:?}");
        if state == CompletingRebalance {
            let reply = harness.joined(to);
            assert_eq!((reply.generation, reply.members.len()), (generation, 2));
        }
        let (mut harness, _, _) = in_state(state);
        let others = harness.groups.describe("g").unwrap().members;
        let other = others.iter().find(|one| one.id != client.member).unwrap();
        let protocols = match state {
            Stable => member("").protocols,
            _ => &[("range", "x"), ("sticky", "m")],
        };
        let to = harness.join(&TestMember { protocols, ..member(&other.id) });
        assert_eq!(harness.is_pending(to), unchanged_other_waits, "{state:?}");
    }
    let (mut harness, client, _) = in_state(Empty);
    let to = harness.join(&client);
    assert_eq!(harness.joined(to).result, Err(GroupError::UnknownMember));
}

#[test]
fn rejected_join_does_not_create_group() {
    use GroupError::{InconsistentProtocol, UnknownMember};
    for (client, error) in [
        (member("x"), UnknownMember),
        (TestMember { protocols: &[], ..member("") }, InconsistentProtocol),
    ] {
        let mut harness = ClassicHarness::new();
        let to = harness.join(&client);
        assert_eq!(harness.joined(to).result, Err(error));
        assert_eq!((harness.state(), harness.log.len()), (None, 0));
    }
    for group in [String::new(), "g".repeat(32_768)] {
        let mut harness = ClassicHarness::new();
        harness.group = group.into();
        let to = harness.join(&member(""));
        assert_eq!(harness.joined(to).result, Err(GroupError::InvalidGroupId));
    }
    let mut harness = ClassicHarness::with(|config| config.session_timeout_min_ms = SESSION_MS + 1);
    let to = harness.join(&member(""));
    assert_eq!(harness.joined(to).result, Err(GroupError::InvalidSessionTimeout));
}

#[test]
fn longest_storable_group_id_and_client_id_are_accepted() {
    // A generated member id ends with a hyphen and a 36-character UUID.
    let (longest, too_long) = ("n".repeat(32_767 - 37), "n".repeat(32_767 - 36));
    for (client_id, expected) in
        [(longest, GroupError::MemberIdRequired), (too_long, GroupError::InvalidRequest)]
    {
        let mut harness = ClassicHarness::new();
        harness.group = "g".repeat(32_767).into();
        harness.client_id = client_id.into();
        let to = harness.join(&member(""));
        assert_eq!(harness.joined(to).result, Err(expected));
    }
}

#[test]
fn member_without_common_protocol_is_rejected() {
    let mut harness = ClassicHarness::new();
    harness.stable_group_of_two();
    let to = harness.join(&TestMember { protocols: &[("other", "m")], ..member("") });
    assert_eq!(harness.joined(to).result, Err(GroupError::InconsistentProtocol));
}

#[test]
fn describe_and_list_in_each_state() {
    for (state, protocol, metadata) in
        [(Empty, "", ""), (PreparingRebalance, "", ""), (Stable, "range", "m")]
    {
        let (harness, _, _) = in_state(state);
        let group = harness.groups.describe("g").unwrap();
        assert_eq!((group.state, &*group.protocol), (state, protocol));
        assert_eq!(&*group.protocol_type, "consumer");
        assert!(group.members.iter().all(|one| one.metadata == metadata.as_bytes()));
        let listed = harness.groups.list().unwrap();
        assert_eq!((listed.len(), listed[0].state), (1, state.name()));
    }
}
