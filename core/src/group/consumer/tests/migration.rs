//! Tests for groups that mix both protocols, and for upgrades and downgrades.

use super::*;
use crate::config::MigrationPolicy;
use crate::group::consumer::embedded::Assignment;
use crate::group::ids::CONSUMER;
use crate::group::{
    GroupState, Heartbeat, JoinGroup, JoinReply, LeavingMember, OwnSettings, SyncGroup, Synced,
};

/// Encodes a version 1 `ConsumerProtocolSubscription` for one topic, with these owned partitions.
fn subscription(topic: &str, owned: &[i32]) -> Bytes {
    let mut bytes = vec![0, 1, 0, 0, 0, 1, 0, topic.len() as u8];
    bytes.extend(topic.bytes());
    bytes.extend([0xff; 4]);
    bytes.extend([0, 0, 0, u8::from(!owned.is_empty())]);
    if !owned.is_empty() {
        bytes.extend([0, topic.len() as u8]);
        bytes.extend(topic.bytes());
        bytes.extend((owned.len() as i32).to_be_bytes());
        bytes.extend(owned.iter().flat_map(|partition| partition.to_be_bytes()));
    }
    Bytes::from(bytes)
}

fn classic_join(member: &str, owned: &[i32]) -> JoinGroup {
    let protocol = Protocol { name: Arc::from("range"), metadata: subscription("a", owned) };
    JoinGroup {
        group: group(),
        member: Arc::from(member),
        instance: None,
        client_id: Arc::from("old"),
        client_host: Arc::from("/h"),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: REBALANCE_MS,
        protocol_type: Arc::from(CONSUMER),
        protocols: vec![protocol],
        knows_member_id_required: true,
        knows_skip_assignment: true,
    }
}

impl World {
    fn old_join(&mut self, join: &JoinGroup) -> JoinReply {
        let to = self.ask(|groups, now, to| groups.join(now, to, join.clone()));
        if !self.answers.contains_key(&to) {
            self.later(0);
        }
        match self.answers.remove(&to) {
            Some(GroupReply::Join(reply)) => *reply,
            other => panic!("expected a JoinGroup response, got {other:?}"),
        }
    }

    fn old_sync(
        &mut self,
        member: &str,
        generation: i32,
        given: &[(&str, &[i32])],
    ) -> Result<Vec<i32>, GroupError> {
        let assignments = given.iter().map(|(member, partitions)| {
            let named = vec![(TopicName::from("a"), partitions.to_vec())];
            (Arc::from(*member), Assignment::encode(&named, &subscription("a", &[])))
        });
        let sync = SyncGroup {
            group: group(),
            generation,
            member: Arc::from(member),
            instance: None,
            protocol_type: Some(Arc::from(CONSUMER)),
            protocol: Some(Arc::from("range")),
            assignments: assignments.collect(),
        };
        let to = self.ask(|groups, now, to| groups.sync(now, to, sync));
        match self.answers.remove(&to) {
            Some(GroupReply::Sync(result)) => {
                result.map(|Synced { assignment, .. }| partitions_of(&assignment))
            }
            other => panic!("expected a SyncGroup response, got {other:?}"),
        }
    }

    fn old_heartbeat(&mut self, member: &str, generation: i32) -> Result<(), GroupError> {
        let beat =
            Heartbeat { group: group(), generation, member: Arc::from(member), instance: None };
        let result = self.groups.heartbeat(self.now, &beat);
        self.settle();
        result
    }

    /// Joins a new classic-protocol member and returns its id.
    fn old_member(&mut self) -> MemberId {
        let id = self.old_join(&classic_join("", &[])).member;
        let joined = self.old_join(&classic_join(&id, &[]));
        assert_eq!(joined.result, Ok(()));
        id
    }

    fn generation(&self, member: &str) -> i32 {
        self.consumer().members[member].holding.epoch
    }
}

fn partitions_of(assignment: &Bytes) -> Vec<i32> {
    let named = Assignment::decode(assignment).unwrap().partitions;
    named.into_iter().flat_map(|(_, partitions)| partitions).collect()
}

/// Creates a Stable classic group with one member that owns all partitions.
fn classic_world(policy: MigrationPolicy) -> (World, MemberId) {
    let mut world = World::with(|config| config.consumer.migration = policy);
    let old = world.old_member();
    assert_eq!(world.old_sync(&old, 1, &[(&old, &[0, 1, 2, 3])]), Ok(vec![0, 1, 2, 3]));
    (world, old)
}

#[test]
fn classic_group_is_upgraded_online() {
    let (mut world, old) = classic_world(MigrationPolicy::Bidirectional);
    let joined = world.beat(&joining("new", &["a"])).unwrap();
    assert!(world.is_consumer());
    assert_eq!(
        joined.assignment,
        Some(Partitions::new()),
        "the classic member still owns all partitions"
    );
    world.check_recovery();
    let about = world.consumer().members[&old].about.clone();
    assert_eq!((&*about.client_id, &*about.client_host), ("old", "/h"));
    assert_eq!(about.rebalance_timeout_ms, REBALANCE_MS);
    assert_eq!(world.old_heartbeat(&old, 1), Err(GroupError::RebalanceInProgress));
    // The member rejoins with its owned partitions, gets a smaller assignment, and rejoins after
    // revoking the rest.
    let joined = world.old_join(&classic_join(&old, &[0, 1, 2, 3]));
    let kept = world.old_sync(&old, joined.generation, &[]).unwrap();
    assert_eq!(kept, [0, 1]);
    assert_eq!(
        world.old_heartbeat(&old, joined.generation),
        Err(GroupError::RebalanceInProgress),
        "the member must acknowledge the revocation"
    );
    let joined = world.old_join(&classic_join(&old, &[0, 1]));
    assert_eq!(joined.generation, world.consumer().epoch);
    assert_eq!(world.old_sync(&old, joined.generation, &[]), Ok(vec![0, 1]));
    world.keep("new").unwrap();
    assert_eq!(world.assigned("new").len(), 2);
    assert_eq!(world.old_heartbeat(&old, joined.generation), Ok(()));
    assert_eq!(world.consumer().state(), ConsumerState::Stable);
    world.check_recovery();
}

/// Rejoins static member "i" with the consumer protocol and returns its assignment.
fn given_on_return(world: &mut World) -> Vec<i32> {
    let joined = world.beat(&by_instance("i", joining("new", &["a"]))).unwrap();
    joined.assignment.iter().flatten().flat_map(|(_, at)| at).copied().collect()
}

/// The subscription is unchanged, and no partitions had been assigned yet.
#[test]
fn unsynced_static_member_gets_partitions_after_upgrade() {
    let mut world = World::with(|config| config.consumer.migration = MigrationPolicy::Upgrade);
    let old = JoinGroup { instance: Some(Arc::from("i")), ..classic_join("", &[]) };
    assert_eq!(world.old_join(&old).result, Ok(()));
    assert_eq!(given_on_return(&mut world), [0, 1, 2, 3]);
    world.check_recovery();
}

/// A group is in this state when it is loaded after its coordinator crashed during a rebalance.
#[test]
fn static_member_with_empty_assignment_gets_partitions_after_upgrade() {
    let mut world = World::with(|config| config.consumer.migration = MigrationPolicy::Upgrade);
    let old = JoinGroup { instance: Some(Arc::from("i")), ..classic_join("", &[]) };
    let joined = world.old_join(&old);
    assert_eq!(world.old_sync(&joined.member, 1, &[(&joined.member, &[])]), Ok(Vec::new()));
    assert_eq!(world.groups.state("g"), Some(GroupState::Stable));
    assert_eq!(given_on_return(&mut world), [0, 1, 2, 3]);
    world.check_recovery();
}

/// Without consumer-protocol members, only a JoinGroup triggers the computation of a target
/// assignment.
#[test]
fn classic_members_rejoin_when_last_consumer_leaves_without_downgrade() {
    let (mut world, old) = classic_world(MigrationPolicy::Upgrade);
    world.beat(&joining("new", &["a"])).unwrap();
    let joined = world.old_join(&classic_join(&old, &[]));
    assert_eq!(world.old_sync(&old, joined.generation, &[]), Ok(vec![0, 1]));
    world.keep("new").unwrap();
    world.beat(&beating("new", -1)).unwrap();
    assert!(world.is_consumer());
    let told = world.old_heartbeat(&old, joined.generation);
    assert_eq!(told, Err(GroupError::RebalanceInProgress));
    let joined = world.old_join(&classic_join(&old, &[0, 1]));
    assert_eq!(world.old_sync(&old, joined.generation, &[]), Ok(vec![0, 1, 2, 3]));
    assert_eq!(world.old_heartbeat(&old, joined.generation), Ok(()));
}

#[test]
fn group_is_downgraded_when_last_consumer_protocol_member_leaves() {
    let (mut world, old) = classic_world(MigrationPolicy::Bidirectional);
    world.beat(&joining("new", &["a"])).unwrap();
    world.beat(&beating("new", -1)).unwrap();
    assert!(!world.is_consumer());
    assert_eq!(world.groups.state("g"), Some(GroupState::PreparingRebalance));
    assert_eq!(world.old_heartbeat(&old, 2), Err(GroupError::RebalanceInProgress));
    let joined = world.old_join(&classic_join(&old, &[0, 1, 2, 3]));
    assert_eq!((joined.result, joined.generation), (Ok(()), 3));
    world.check_recovery();
    world.later(10_001);
    world.later(10_001);
    assert_eq!(world.groups.state("g"), Some(GroupState::Empty));
}

#[test]
fn migration_policy_controls_upgrade_and_downgrade() {
    for (policy, up) in [
        (MigrationPolicy::Bidirectional, true),
        (MigrationPolicy::Upgrade, true),
        (MigrationPolicy::Downgrade, false),
        (MigrationPolicy::Disabled, false),
    ] {
        let (mut world, _) = classic_world(policy);
        let joined = world.beat(&joining("new", &["a"])).map(|_| ());
        let expected = if up { Ok(()) } else { Err(GroupError::GroupIdNotFound) };
        assert_eq!(joined, expected, "{policy:?}");
        assert_eq!(world.is_consumer(), up);
        if policy == MigrationPolicy::Upgrade {
            world.beat(&beating("new", -1)).unwrap();
            assert!(world.is_consumer(), "the policy forbids a downgrade");
        }
    }
    let mut world = World::with(|config| config.consumer.migration = MigrationPolicy::Disabled);
    world.join("new", &["a"]);
    let refused = world.old_join(&classic_join("", &[]));
    assert_eq!(refused.result, Err(GroupError::InconsistentProtocol));
}

#[test]
fn group_with_other_protocol_type_is_not_upgraded() {
    let mut world = World::new();
    let connect = JoinGroup { protocol_type: Arc::from("connect"), ..classic_join("", &[]) };
    let id = world.old_join(&connect).member;
    world.old_join(&JoinGroup { member: id, ..connect });
    assert_eq!(world.beat(&joining("new", &["a"])), Err(GroupError::GroupIdNotFound));
    assert_eq!(
        world.groups.state("g"),
        Some(GroupState::CompletingRebalance),
        "state is unchanged"
    );
}

#[test]
fn failed_upgrade_restores_classic_group() {
    let (mut world, old) = classic_world(MigrationPolicy::Bidirectional);
    world.persists = false;
    let joins = world.start(&joining("new", &["a"]));
    world.fail();
    assert!(world.answer(joins).unwrap().is_err());
    assert!(!world.is_consumer());
    assert_eq!(world.old_heartbeat(&old, 1), Ok(()));
    world.persists = true;
    world.later(10_001);
    assert_eq!(world.groups.state("g"), Some(GroupState::Empty), "the session timer still runs");
}

/// Otherwise the join timer would not run, and a JoinGroup request would wait forever.
#[test]
fn rebalance_continues_after_failed_upgrade() {
    let mut world = World::with(|config| config.initial_rebalance_delay_ms = 3_000);
    let id = world.old_join(&classic_join("", &[])).member;
    let join = |world: &mut World| {
        world.ask(|groups, now, to| groups.join(now, to, classic_join(&id, &[])))
    };
    let first = join(&mut world);
    assert_eq!(world.groups.state("g"), Some(GroupState::PreparingRebalance));
    world.persists = false;
    world.start(&joining("new", &["a"]));
    world.fail();
    world.persists = true;
    assert!(world.answers.contains_key(&first), "the first JoinGroup got a response");
    assert_eq!(world.groups.state("g"), Some(GroupState::PreparingRebalance));
    let again = join(&mut world);
    world.later(1);
    assert!(world.answers.contains_key(&again), "all members have joined");
    assert_eq!(world.groups.state("g"), Some(GroupState::CompletingRebalance));
}

#[test]
fn empty_group_takes_protocol_of_next_member() {
    let mut world = World::new();
    world.join("new", &["a"]);
    world.beat(&beating("new", -1)).unwrap();
    let old = world.old_member();
    assert!(!world.is_consumer());
    world.check_recovery();
    let leaving = vec![LeavingMember { id: old, instance: None }];
    world.ask(|groups, now, to| groups.leave(now, to, &group(), leaving));
    assert_eq!(world.groups.state("g"), Some(GroupState::Empty));
    world.join("new", &["a"]);
    assert!(world.is_consumer());
    world.check_recovery();
}

#[test]
fn classic_member_is_removed_on_join_timeout() {
    let (mut world, old) = classic_world(MigrationPolicy::Bidirectional);
    world.join("new", &["a"]);
    for _ in 0..4 {
        let generation = world.generation(&old);
        assert_eq!(world.old_heartbeat(&old, generation), Err(GroupError::RebalanceInProgress));
        world.keep("new").unwrap();
        world.later(8_000);
        if !world.consumer().members.contains_key(&old) {
            break;
        }
    }
    assert!(!world.consumer().members.contains_key(&old));
    world.keep("new").unwrap();
    assert_eq!(world.assigned("new").len(), 4);
}

#[test]
fn classic_member_leaves_consumer_group() {
    let (mut world, old) = classic_world(MigrationPolicy::Bidirectional);
    world.join("new", &["a"]);
    let leaving = vec![
        LeavingMember { id: old.clone(), instance: None },
        LeavingMember { id: Arc::from("x"), instance: None },
    ];
    let to = world.ask(|groups, now, to| groups.leave(now, to, &group(), leaving));
    let Some(GroupReply::Leave(reply)) = world.answers.remove(&to) else { panic!("no response") };
    let results: Vec<_> = reply.members.iter().map(|(_, result)| *result).collect();
    assert_eq!(results, [Ok(()), Err(GroupError::UnknownMember)]);
    assert_eq!(world.consumer().members.len(), 1);
}

/// Otherwise the partitions of the last consumer-protocol member would stay unassigned.
#[test]
fn rebalance_after_downgrade_survives_coordinator_restart() {
    let (mut world, old) = classic_world(MigrationPolicy::Bidirectional);
    world.join("new", &["a"]);
    world.beat(&beating("new", -1)).unwrap();
    assert_eq!(world.groups.state("g"), Some(GroupState::PreparingRebalance));
    world.groups = world.reloaded();
    assert_eq!(world.groups.state("g"), Some(GroupState::PreparingRebalance));
    let joined = world.old_join(&classic_join(&old, &[0, 1, 2, 3]));
    assert_eq!(joined.leader, old);
    let given = world.old_sync(&old, joined.generation, &[(&old, &[0, 1, 2, 3])]);
    assert_eq!(given, Ok(vec![0, 1, 2, 3]));
    world.groups = world.reloaded();
    assert_eq!(world.groups.state("g"), Some(GroupState::Stable), "no second rebalance");
}

#[test]
fn failed_downgrade_fails_pending_requests_and_restores_consumer_group() {
    let (mut world, old) = classic_world(MigrationPolicy::Bidirectional);
    world.beat(&joining("new", &["a"])).unwrap();
    let before = world.consumer();
    world.persists = false;
    world.start(&beating("new", -1));
    let joined = world.old_join(&classic_join(&old, &[0, 1, 2, 3]));
    let sync = SyncGroup {
        group: group(),
        generation: joined.generation,
        member: old,
        instance: None,
        protocol_type: None,
        protocol: None,
        assignments: BTreeMap::new(),
    };
    let waits = world.ask(|groups, now, to| groups.sync(now, to, sync));
    assert!(!world.answers.contains_key(&waits), "the assignment is in flight");
    world.fail();
    assert!(matches!(world.answers.remove(&waits), Some(GroupReply::Sync(Err(_)))));
    assert_eq!(world.consumer(), before);
    world.persists = true;
    world.keep("new").unwrap();
    world.check_recovery();
}

/// Creates a consumer group in which a consumer-protocol member owns all partitions and a classic
/// member waits for its share.
fn consumer_world() -> (World, MemberId) {
    let mut world = World::new();
    world.join("new", &["a"]);
    world.confirm("new").unwrap();
    let old = world.old_join(&classic_join("", &[])).member;
    let joined = world.old_join(&classic_join(&old, &[]));
    assert_eq!(joined.result, Ok(()));
    assert_eq!(world.old_sync(&old, joined.generation, &[]), Ok(vec![]));
    (world, old)
}

#[test]
fn classic_member_rejoins_only_once_partitions_are_released() {
    let (mut world, old) = consumer_world();
    let generation = world.generation(&old);
    assert_eq!(world.old_heartbeat(&old, generation), Ok(()), "still owned by another member");
    world.keep("new").unwrap();
    assert_eq!(world.old_heartbeat(&old, generation), Ok(()), "revocation is not acknowledged");
    world.confirm("new").unwrap();
    let told = world.old_heartbeat(&old, generation);
    assert_eq!(told, Err(GroupError::RebalanceInProgress));
    let joined = world.old_join(&classic_join(&old, &[]));
    let given = world.old_sync(&old, joined.generation, &[]).unwrap();
    assert_eq!(given.len(), 2);
}

#[test]
fn reconciled_classic_member_is_not_asked_to_rejoin() {
    let (mut world, old) = consumer_world();
    world.keep("new").unwrap();
    world.confirm("new").unwrap();
    let joined = world.old_join(&classic_join(&old, &[]));
    let owned = world.old_sync(&old, joined.generation, &[]).unwrap();
    let epoch = world.consumer().epoch;
    for _ in 0..5 {
        world.later(3_000);
        world.confirm("new").unwrap();
        assert_eq!(world.old_heartbeat(&old, joined.generation), Ok(()));
    }
    let again = world.old_join(&classic_join(&old, &owned));
    assert_eq!((again.result, again.generation), (Ok(()), joined.generation));
    assert_eq!(world.consumer().epoch, epoch, "the subscription did not change");
}

#[test]
fn classic_member_rejoins_only_after_assignment_interval() {
    let (mut world, old) = consumer_world();
    world.keep("new").unwrap();
    world.confirm("new").unwrap();
    let generation = world.old_join(&classic_join(&old, &[])).generation;
    assert_eq!(world.old_sync(&old, generation, &[]).map(|given| given.len()), Ok(2));
    let own = OwnSettings { assignment_interval_ms: Some(5_000), ..OwnSettings::default() };
    world.groups.settings_changed(&group(), own);
    world.join("another", &["a"]);
    assert_eq!(world.old_heartbeat(&old, generation), Ok(()), "there is no new target yet");
    world.later(5_001);
    world.keep("new").unwrap();
    let told = world.old_heartbeat(&old, generation);
    assert_eq!(told, Err(GroupError::RebalanceInProgress));
}

#[test]
fn classic_sync_checks_protocol_and_target_epoch() {
    let (world, old) = consumer_world();
    let generation = world.generation(&old);
    let sync = |world: &mut World, kind: &str, protocol: &str| {
        let sync = SyncGroup {
            group: group(),
            generation,
            member: old.clone(),
            instance: None,
            protocol_type: Some(Arc::from(kind)),
            protocol: Some(Arc::from(protocol)),
            assignments: BTreeMap::new(),
        };
        let to = world.ask(|groups, now, to| groups.sync(now, to, sync));
        match world.answers.remove(&to) {
            Some(GroupReply::Sync(result)) => result.map(|_| ()),
            other => panic!("expected a SyncGroup response, got {other:?}"),
        }
    };
    for (kind, protocol, answer) in [
        (CONSUMER, "range", Ok(())),
        ("connect", "range", Err(GroupError::InconsistentProtocol)),
        (CONSUMER, "sticky", Err(GroupError::InconsistentProtocol)),
    ] {
        assert_eq!(sync(&mut world.clone(), kind, protocol), answer, "{kind} {protocol}");
    }
    let mut world = world;
    world.later(2_000);
    world.join("another", &["a"]);
    assert_eq!(sync(&mut world, CONSUMER, "range"), Err(GroupError::RebalanceInProgress));
}

#[test]
fn classic_member_needs_consumer_type_and_common_protocol() {
    let (mut world, _) = consumer_world();
    let named = |name: &str| Protocol { name: Arc::from(name), metadata: subscription("a", &[]) };
    let other = JoinGroup { protocols: vec![named("sticky")], ..classic_join("", &[]) };
    assert_eq!(world.old_join(&other).result, Err(GroupError::InconsistentProtocol));
    let connect = JoinGroup { protocol_type: Arc::from("connect"), ..classic_join("", &[]) };
    assert_eq!(world.old_join(&connect).result, Err(GroupError::InconsistentProtocol));
    let both =
        JoinGroup { protocols: vec![named("sticky"), named("range")], ..classic_join("", &[]) };
    assert_eq!(world.old_join(&both).result, Err(GroupError::MemberIdRequired), "join allowed");
}

/// Creates a consumer group with static member "i" and optionally one other member, then rejoins
/// "i" with the classic protocol.
fn with_a_static_member(others: bool, policy: MigrationPolicy) -> World {
    let mut world = World::with(|config| config.consumer.migration = policy);
    world.beat(&by_instance("i", joining("m", &["a"]))).unwrap();
    if others {
        world.join("new", &["a"]);
    }
    world.beat(&by_instance("i", beating("m", -2))).unwrap();
    let back = JoinGroup { instance: Some(Arc::from("i")), ..classic_join("", &[]) };
    assert_eq!(world.old_join(&back).result, Ok(()));
    world
}

#[test]
fn group_is_downgraded_when_last_consumer_rejoins_with_classic_protocol() {
    use MigrationPolicy::{Bidirectional, Upgrade};
    assert!(!with_a_static_member(false, Bidirectional).is_consumer());
    assert!(with_a_static_member(true, Bidirectional).is_consumer(), "a consumer remains");
    assert!(with_a_static_member(false, Upgrade).is_consumer(), "the policy forbids a downgrade");
}

#[test]
fn static_classic_member_replaces_itself_in_consumer_group() {
    let mut world = World::new();
    world.join("new", &["a"]);
    let first = JoinGroup { instance: Some(Arc::from("i")), ..classic_join("", &[]) };
    let before = world.old_join(&first).member;
    assert_eq!(world.consumer().members.len(), 2);
    let after = world.old_join(&first);
    assert_eq!(after.result, Ok(()));
    assert_ne!(after.member, before);
    assert_eq!(world.consumer().members.len(), 2, "the same member under another id");
    let known = JoinGroup { member: after.member.clone(), ..first.clone() };
    assert_eq!(world.old_join(&known).result, Ok(()));
    let former = JoinGroup { member: before, ..first };
    assert_eq!(world.old_join(&former).result, Err(GroupError::FencedInstance));
}

#[test]
fn static_classic_member_leaves_with_or_without_member_id() {
    for (names_itself, id, answer) in
        [(true, "", Ok(())), (false, "", Ok(())), (false, "x", Err(GroupError::FencedInstance))]
    {
        let mut world = World::new();
        world.join("new", &["a"]);
        let join = JoinGroup { instance: Some(Arc::from("i")), ..classic_join("", &[]) };
        let member = world.old_join(&join).member;
        let id = if names_itself { member } else { Arc::from(id) };
        let leaving = vec![LeavingMember { id, instance: Some(Arc::from("i")) }];
        let to = world.ask(|groups, now, to| groups.leave(now, to, &group(), leaving));
        let Some(GroupReply::Leave(reply)) = world.answers.remove(&to) else {
            panic!("no response")
        };
        assert_eq!(reply.members[0].1, answer);
        let left = if answer.is_ok() { 1 } else { 2 };
        assert_eq!(world.consumer().members.len(), left);
    }
}
