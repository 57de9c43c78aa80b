//! Scenarios in which members join, reconcile their assignments and leave.

use super::*;
use crate::config::Assignors;
use crate::group::OwnSettings;

#[test]
fn first_member_gets_all_partitions_immediately() {
    let mut world = World::new();
    let beat = world.beat(&joining("m", &["a", "b"])).unwrap();
    assert_eq!((beat.epoch, beat.interval_ms), (2, 5_000));
    let assignment = beat.assignment.unwrap();
    assert_eq!(assignment[&topic_id("a")], BTreeSet::from([0, 1, 2, 3]));
    assert_eq!(assignment[&topic_id("b")], BTreeSet::from([0, 1]));
    assert_eq!(world.records_since(0), [5, 3, 7, 6, 8]);
    assert_eq!(world.consumer().state(), ConsumerState::Stable);
    assert_eq!(world.keep("m").unwrap().assignment, None, "nothing has changed");
}

#[test]
fn partitions_are_revoked_before_reassignment() {
    let mut world = World::new();
    world.join("m1", &["a"]);
    let joined = world.beat(&joining("m2", &["a"])).unwrap();
    assert_eq!(joined.assignment, Some(Partitions::new()), "m1 still owns all partitions");
    assert_eq!(world.consumer().state(), ConsumerState::Reconciling);
    let told = world.keep("m1").unwrap();
    assert_eq!(told.epoch, 2, "the member keeps its epoch until it has revoked");
    assert_eq!(told.assignment.unwrap()[&topic_id("a")].len(), 2);
    assert!(world.assigned("m2").is_empty());
    assert_eq!(world.confirm("m1").unwrap().epoch, 3);
    let given = world.keep("m2").unwrap();
    assert_eq!((given.epoch, world.assigned("m2").len()), (3, 2));
    assert_eq!(world.consumer().state(), ConsumerState::Stable);
}

#[test]
fn member_is_removed_on_rebalance_timeout() {
    let mut world = World::new();
    world.join("m1", &["a"]);
    world.join("m2", &["a"]);
    world.keep("m1").unwrap();
    for _ in 0..3 {
        world.later(REBALANCE_MS as u64 / 3 + 1);
        if world.consumer().members.contains_key("m1") {
            world.keep("m1").unwrap();
        }
        world.keep("m2").unwrap();
    }
    assert_eq!(world.beat(&beating("m1", 2)), Err(GroupError::UnknownMember));
    world.keep("m2").unwrap();
    assert_eq!(world.assigned("m2").len(), 4);
}

#[test]
fn member_is_removed_on_session_timeout() {
    let mut world = World::new();
    world.join("m1", &["a"]);
    world.join("m2", &["a"]);
    world.later(44_000);
    world.keep("m2").unwrap();
    world.later(1_500);
    assert_eq!(world.consumer().members.len(), 1);
    world.keep("m2").unwrap();
    assert_eq!(world.assigned("m2").len(), 4);
    world.later(46_000);
    assert_eq!(world.consumer().state(), ConsumerState::Empty);
    assert_eq!(world.groups.next_timeout(), None, "an empty group has no timers");
}

#[test]
fn leave_echoes_epoch_and_reassigns_partitions() {
    let mut world = World::new();
    world.join("m1", &["a"]);
    world.join("m2", &["a"]);
    let left = world.beat(&beating("m1", -1)).unwrap();
    assert_eq!((left.epoch, left.interval_ms, &*left.member), (-1, 0, "m1"));
    world.keep("m2").unwrap();
    assert_eq!(world.assigned("m2").len(), 4);
    world.beat(&beating("m2", -1)).unwrap();
    let group = world.groups.describe_consumer("g").unwrap();
    assert_eq!((group.state, group.epoch, group.target_epoch), (ConsumerState::Empty, 5, 5));
}

#[test]
fn unknown_member_cannot_leave_and_static_member_can_leave_temporarily() {
    let mut world = World::new();
    world.join("m", &["a"]);
    world.beat(&by_instance("i", joining("s", &["a"]))).unwrap();
    let epoch = world.consumer().epoch;
    assert_eq!(world.beat(&beating("x", -1)), Err(GroupError::UnknownMember));
    assert_eq!(world.consumer().epoch, epoch);
    let members = |world: &World| world.consumer().members.len();
    let mut returning = world.clone();
    returning.beat(&by_instance("i", beating("s", -2))).unwrap();
    assert_eq!(members(&returning), 2);
    world.beat(&by_instance("i", beating("s", -1))).unwrap();
    assert_eq!(members(&world), 1);
}

#[test]
fn describe_returns_assignment_and_target_with_topic_names() {
    let mut world = World::new();
    world.join("m", &["a"]);
    world.keep("m").unwrap();
    let described = world.groups.describe_consumer("g").unwrap().members.remove(0);
    let all = vec![(topic_id("a"), TopicName::from("a"), vec![0, 1, 2, 3])];
    assert_eq!((&described.assignment, &described.target), (&all, &all));
    assert_eq!((&*described.client_id, &*described.client_host), ("c", "/h"));
    assert!(!described.is_classic && world.groups.has_consumer_group("g"));
    assert!(!world.groups.has_consumer_group("other"));
    let about = world.consumer().members["m"].about.clone();
    assert_eq!(about.rebalance_timeout_ms, REBALANCE_MS, "-1 leaves the timeout unchanged");
}

#[test]
fn returning_static_member_keeps_assignment() {
    let mut world = World::new();
    world.beat(&by_instance("i", joining("m1", &["a"]))).unwrap();
    world.join("m2", &["a"]);
    world.beat(&by_instance("i", beating("m1", 2))).unwrap();
    world.confirm("m1").unwrap();
    world.keep("m2").unwrap();
    let had = world.assigned("m1");
    let refused = world.beat(&by_instance("i", joining("m3", &["a"])));
    assert_eq!(refused, Err(GroupError::UnreleasedInstance), "m1 has not left");
    let epoch = world.consumer().epoch;
    world.beat(&by_instance("i", beating("m1", -2))).unwrap();
    let back = world.beat(&by_instance("i", joining("m3", &["a"]))).unwrap();
    assert_eq!((back.epoch, world.consumer().epoch), (epoch, epoch), "the epoch is unchanged");
    assert_eq!(world.assigned("m3"), had);
    let fenced = world.beat(&by_instance("i", beating("m1", epoch)));
    assert_eq!(fenced, Err(GroupError::FencedInstance));
}

#[test]
fn static_member_that_does_not_return_is_removed_on_session_timeout() {
    let mut world = World::new();
    world.beat(&by_instance("i", joining("m1", &["a"]))).unwrap();
    world.beat(&by_instance("i", beating("m1", -2))).unwrap();
    world.later(45_500);
    assert_eq!(world.consumer().state(), ConsumerState::Empty);
}

#[test]
fn assignment_follows_topic_creation_expansion_and_deletion() {
    let mut world = World::new();
    world.join("m", &["a", "c"]);
    world.topic("c", 1);
    world.keep("m").unwrap();
    assert_eq!(world.assigned("m").len(), 5);
    world.topic("a", 6);
    world.keep("m").unwrap();
    assert_eq!(world.assigned("m").len(), 7);
    world.delete_topic("a");
    world.keep("m").unwrap();
    world.confirm("m").unwrap();
    assert_eq!(world.assigned("m"), [("c", 0)]);
}

#[test]
fn assignment_interval_delays_next_target_assignment() {
    let mut world = World::with(|config| config.consumer.assignment_interval_ms = 1_000);
    world.join("m1", &["a"]);
    world.join("m2", &["a"]);
    assert_eq!(world.consumer().state(), ConsumerState::Assigning);
    world.later(999);
    world.keep("m1").unwrap();
    assert_eq!(world.consumer().state(), ConsumerState::Assigning);
    world.later(1);
    world.keep("m1").unwrap();
    assert_eq!(world.consumer().state(), ConsumerState::Reconciling);
}

#[test]
fn assignor_preferred_by_most_members_is_used() {
    let mut world = World::new();
    let range = |member| ConsumerHeartbeat {
        assignor: Some(Arc::from("range")),
        ..joining(member, &["a", "b"])
    };
    world.beat(&range("m1")).unwrap();
    world.beat(&range("m2")).unwrap();
    world.join("m3", &["a", "b"]);
    assert_eq!(&*world.groups.describe_consumer("g").unwrap().assignor, "range");
    let unknown = ConsumerHeartbeat { assignor: Some(Arc::from("x")), ..joining("m4", &["a"]) };
    assert!(matches!(world.beat(&unknown), Err(GroupError::UnsupportedAssignor(_))));
}

#[test]
fn only_configured_assignors_are_accepted_and_first_is_default() {
    let mut world = World::with(|config| config.consumer.assignors = Assignors::Range);
    world.join("m1", &["a"]);
    assert_eq!(&*world.groups.describe_consumer("g").unwrap().assignor, "range");
    let uniform =
        ConsumerHeartbeat { assignor: Some(Arc::from("uniform")), ..joining("m2", &["a"]) };
    assert!(matches!(world.beat(&uniform), Err(GroupError::UnsupportedAssignor("range"))));
}

fn by(member: &str, regex: &str) -> ConsumerHeartbeat {
    ConsumerHeartbeat { topics: None, regex: Some(Arc::from(regex)), ..joining(member, &[]) }
}

/// Returns the wall-clock time at which each of the group's patterns was last resolved, in ms.
fn matched_at(world: &World) -> Vec<i64> {
    world.consumer().regexes.values().map(|one| one.at_ms).collect()
}

#[test]
fn regexes_are_refreshed_only_for_new_topics_or_patterns() {
    let mut world = World::new();
    world.beat(&by("m", "a")).unwrap();
    let first = world.now.wall_ms;
    assert_eq!(matched_at(&world), [first]);
    for _ in 0..3 {
        world.later(12_000);
        world.keep("m").unwrap();
    }
    assert_eq!(matched_at(&world), [first], "no new topic or pattern");
    world.topic("c", 1);
    world.keep("m").unwrap();
    let second = world.now.wall_ms;
    assert_eq!(matched_at(&world), [second], "a topic was created");
    world.later(9_000);
    world.beat(&by("m2", "b")).unwrap();
    assert_eq!(matched_at(&world), [second], "within the minimum refresh interval");
    world.later(1_001);
    world.keep("m").unwrap();
    assert_eq!(matched_at(&world), [world.now.wall_ms; 2], "a pattern was added");
    world.keep("m2").unwrap();
    world.keep("m2").unwrap();
    assert_eq!(world.assigned("m2"), [("b", 0), ("b", 1)]);
}

#[test]
fn regex_refresh_with_same_topics_does_not_bump_epoch() {
    let mut world = World::new();
    world.beat(&by("m", "a|x.*")).unwrap();
    world.keep("m").unwrap();
    let epoch = world.consumer().epoch;
    world.later(10_001);
    world.topic("c", 1);
    world.keep("m").unwrap();
    assert_eq!(matched_at(&world), [world.now.wall_ms]);
    assert_eq!(world.consumer().epoch, epoch);
}

#[test]
fn already_resolved_regex_applies_to_new_member_immediately() {
    let mut world = World::new();
    world.beat(&by("m1", "a")).unwrap();
    world.keep("m1").unwrap();
    let joined = world.beat(&by("m2", "a")).unwrap();
    assert_eq!(joined.epoch, world.consumer().epoch);
    assert_eq!(world.consumer().target(&Arc::from("m2")).len(), 1, "m2 already has a target");
}

#[test]
fn resolved_regex_is_deleted_with_its_last_subscriber() {
    let mut world = World::new();
    world.join("named", &["a"]);
    world.beat(&by("m1", "b")).unwrap();
    world.beat(&by("m2", "b")).unwrap();
    world.beat(&beating("m1", -1)).unwrap();
    assert_eq!(world.consumer().regexes.len(), 1);
    world.beat(&beating("m2", -1)).unwrap();
    assert!(world.consumer().regexes.is_empty());
}

#[test]
fn unchanged_heartbeat_writes_no_records() {
    let mut world = World::new();
    world.join("m", &["a"]);
    world.beat(&by("p", "b")).unwrap();
    for _ in 0..3 {
        world.confirm("m").unwrap();
        world.confirm("p").unwrap();
    }
    let (written, epoch) = (world.log.len(), world.consumer().epoch);
    for member in ["m", "p"] {
        world.keep(member).unwrap();
        world.confirm(member).unwrap();
    }
    assert_eq!((world.log.len(), world.consumer().epoch), (written, epoch));
}

#[test]
fn full_heartbeat_gets_full_response() {
    let mut world = World::new();
    world.join("m", &["a"]);
    let owned = Some(vec![(topic_id("a"), vec![0, 1, 2, 3])]);
    let topics = Some(vec![TopicName::from("a")]);
    let full =
        ConsumerHeartbeat { rebalance_timeout_ms: REBALANCE_MS, topics, owned, ..beating("m", 2) };
    let is_told = |world: &mut World, beat: ConsumerHeartbeat| {
        world.beat(&beat).unwrap().assignment.is_some()
    };
    assert!(is_told(&mut world, full.clone()));
    assert!(!is_told(&mut world, ConsumerHeartbeat { rebalance_timeout_ms: -1, ..full.clone() }));
    assert!(!is_told(&mut world, ConsumerHeartbeat { topics: None, ..full.clone() }));
    assert!(!is_told(&mut world, ConsumerHeartbeat { owned: None, ..full }));
}

#[test]
fn regex_subscription_picks_up_new_topics() {
    let mut world = World::new();
    assert_eq!(world.beat(&by("m", "a)(b")), Err(GroupError::InvalidRegularExpression));
    world.beat(&by("m", "a|c")).unwrap();
    world.keep("m").unwrap();
    assert_eq!(world.assigned("m").len(), 4);
    world.topic("c", 2);
    world.keep("m").unwrap();
    assert_eq!(world.assigned("m").len(), 4, "within the minimum refresh interval");
    world.later(10_001);
    world.keep("m").unwrap();
    world.keep("m").unwrap();
    assert_eq!(world.assigned("m").len(), 6);
    let named = ConsumerHeartbeat {
        regex: Some(Arc::from("")),
        topics: Some(vec![TopicName::from("b")]),
        ..beating("m", world.consumer().members["m"].holding.epoch)
    };
    world.beat(&named).unwrap();
    world.confirm("m").unwrap();
    assert_eq!(world.assigned("m"), [("b", 0), ("b", 1)]);
    assert!(world.consumer().regexes.is_empty());
}

#[test]
fn full_group_accepts_only_existing_members() {
    let mut world = World::with(|config| config.consumer.members_max = 1);
    world.join("m1", &["a"]);
    assert_eq!(world.beat(&joining("m2", &["a"])), Err(GroupError::MaxSizeReached));
    world.join("m1", &["a", "b"]);
}

#[test]
fn coordinator_generates_member_id_for_version_0() {
    let mut world = World::new();
    let beat = ConsumerHeartbeat { version: 0, ..joining("", &["a"]) };
    let given = world.beat(&beat).unwrap();
    assert_eq!(given.member.len(), 22, "expected a base64 UUID: {}", given.member);
    let again = ConsumerHeartbeat { version: 0, ..beating(&given.member, given.epoch) };
    world.beat(&again).unwrap();
}

#[test]
fn previous_epoch_is_accepted_after_lost_response_and_zombie_is_fenced() {
    let mut world = World::new();
    world.join("m1", &["a"]);
    world.join("m2", &["a"]);
    world.keep("m1").unwrap();
    world.confirm("m1").unwrap();
    let all = |epoch, partitions: &[i32]| ConsumerHeartbeat {
        owned: Some(vec![(topic_id("a"), partitions.to_vec())]),
        ..beating("m1", epoch)
    };
    assert_eq!(world.beat(&all(2, &[0, 1])).unwrap().epoch, 3, "the response was lost");
    assert_eq!(world.beat(&all(2, &[0, 3])), Err(GroupError::FencedMemberEpoch));
    assert_eq!(world.beat(&all(1, &[0, 1])), Err(GroupError::FencedMemberEpoch), "epoch too old");
    assert_eq!(world.beat(&beating("m1", 2)), Err(GroupError::FencedMemberEpoch));
    assert_eq!(world.beat(&beating("m1", 4)), Err(GroupError::FencedMemberEpoch));
}

#[test]
fn delete_removes_empty_group_and_all_its_records() {
    let mut world = World::new();
    world.join("m", &["a"]);
    let delete = |world: &mut World| {
        let to = world.ask(|groups, now, to| groups.delete_group(now, to, &group()));
        match world.answers.remove(&to) {
            Some(GroupReply::Deleted(_, result)) => result,
            other => panic!("expected a DeleteGroups response, got {other:?}"),
        }
    };
    assert_eq!(delete(&mut world), Err(GroupError::NonEmptyGroup));
    world.beat(&beating("m", -1)).unwrap();
    assert_eq!(delete(&mut world), Ok(()));
    assert!(world.groups.list().unwrap().is_empty());
    world.restart();
    assert!(world.groups.list().unwrap().is_empty());
}

#[test]
fn group_config_overrides_broker_defaults() {
    let mut world = World::new();
    let own = OwnSettings {
        session_timeout_ms: Some(50_000),
        heartbeat_interval_ms: Some(7_000),
        assignment_interval_ms: None,
    };
    world.groups.settings_changed(&Arc::from("g"), own);
    let told = world.beat(&joining("m", &["a"])).unwrap();
    assert_eq!(told.interval_ms, 7_000);
    world.later(49_999);
    assert!(world.consumer().members.contains_key("m"));
    world.later(1);
    assert!(!world.consumer().members.contains_key("m"));
    world.groups.settings_changed(&Arc::from("g"), OwnSettings::default());
    assert_eq!(world.beat(&joining("m", &["a"])).unwrap().interval_ms, 5_000);
}
