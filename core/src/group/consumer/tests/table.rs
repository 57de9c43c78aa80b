//! Tests every kind of heartbeat against every member state.

use super::*;

/// Creates a group with a second member and with member "m" (instance "i") in the given state.
fn in_state(state: &str) -> World {
    let mut world = World::new();
    if state == "unknown group" {
        return world;
    }
    world.join("other", &["a"]);
    if state == "unknown" {
        return world;
    }
    world.beat(&by_instance("i", joining("m", &["a"]))).unwrap();
    if state == "unreleased" {
        return world;
    }
    world.keep("other").unwrap();
    world.confirm("other").unwrap();
    world.beat(&by_instance("i", beating("m", 3))).unwrap();
    match state {
        "stable" => {}
        "unrevoked" => {
            world.beat(&beating("other", -1)).unwrap();
            world.keep("m").unwrap();
            world.join("third", &["a"]);
            world.keep("m").unwrap();
        }
        "left to return" => {
            world.beat(&by_instance("i", beating("m", -2))).unwrap();
        }
        _ => panic!("unknown state {state}"),
    }
    world
}

/// The expected results, in order, of: a join; a join under another member id; a heartbeat with the
/// current epoch, a later one and an earlier one; the current epoch under another member id; a
/// leave; a temporary leave.
type Answers = [Result<(), GroupError>; 8];

fn asked(its_epoch: i32) -> [ConsumerHeartbeat; 8] {
    [
        joining("m", &["a"]),
        joining("m2", &["a"]),
        beating("m", its_epoch),
        beating("m", its_epoch + 1),
        beating("m", 1),
        beating("m2", its_epoch),
        beating("m", -1),
        beating("m", -2),
    ]
}

/// Returns the results for an unknown member, which can only join.
fn unknown(error: GroupError) -> Answers {
    let mut answers = [Err(error); 8];
    answers[..2].fill(Ok(()));
    answers
}

/// Returns the results for a known member: `joins` for a join, and `its_epoch` for a heartbeat with
/// its own epoch.
fn known(joins: Result<(), GroupError>, its_epoch: Result<(), GroupError>) -> Answers {
    let fenced = Err(GroupError::FencedMemberEpoch);
    let other = Err(GroupError::FencedInstance);
    [joins, joins, its_epoch, fenced, fenced, other, Ok(()), Ok(())]
}

#[test]
fn heartbeat_results_in_every_member_state() {
    use GroupError::{FencedMemberEpoch, GroupIdNotFound, UnknownMember, UnreleasedInstance};
    let here = known(Err(UnreleasedInstance), Ok(()));
    let table: [(&str, Answers); 6] = [
        ("unknown group", unknown(GroupIdNotFound)),
        ("unknown", unknown(UnknownMember)),
        ("unreleased", here),
        ("stable", here),
        ("unrevoked", here),
        // The member's epoch is -2, so any other epoch is ahead of it.
        ("left to return", known(Ok(()), Err(FencedMemberEpoch))),
    ];
    for (state, expected) in table {
        let world = in_state(state);
        let epoch = World::consumer_of(&world.groups)
            .and_then(|group| group.members.get("m").map(|member| member.holding.epoch))
            .filter(|epoch| *epoch > 0)
            .unwrap_or(3);
        for (asked, expected) in asked(epoch).into_iter().zip(expected) {
            let mut world = world.clone();
            let answer = world.beat(&by_instance("i", asked.clone()));
            let (member, epoch) = (&asked.member, asked.epoch);
            assert_eq!(
                answer.map(|_| ()),
                expected,
                "{state}: heartbeat from {member} with epoch {epoch}"
            );
            world.check_recovery();
        }
    }
}

#[test]
fn invalid_heartbeat_is_rejected_without_writing_records() {
    let bad = |change: fn(&mut ConsumerHeartbeat)| {
        let mut beat = joining("m", &["a"]);
        change(&mut beat);
        beat
    };
    let table = [
        bad(|beat| beat.group = Arc::from("")),
        bad(|beat| beat.member = Arc::from(" ")),
        bad(|beat| beat.instance = Some(Arc::from(""))),
        bad(|beat| beat.rack = Some(Arc::from(""))),
        bad(|beat| beat.rebalance_timeout_ms = -1),
        bad(|beat| beat.owned = None),
        bad(|beat| beat.owned = Some(vec![(topic_id("a"), vec![0])])),
        bad(|beat| beat.topics = None),
        bad(|beat| beat.epoch = -2),
        bad(|beat| beat.epoch = -3),
        bad(|beat| beat.member = Arc::from("m".repeat(40_000))),
    ];
    let mut world = World::new();
    for beat in table {
        assert_eq!(world.beat(&beat), Err(GroupError::InvalidRequest), "{beat:?}");
    }
    assert!(world.log.is_empty());
}
