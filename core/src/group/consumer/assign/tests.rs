//! Tests that assignments are complete, balanced and sticky.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::vec::Vec;

use proptest::prelude::*;
use verdict_collections::{ChunkMap, ChunkSet};

use super::*;

const UNIFORM: &str = "uniform";

/// Builds a group from each member's subscribed topics and each topic's partition count.
fn group(members: &[Vec<u128>], partitions: &[i32]) -> GroupSpec {
    let members = members.iter().enumerate().map(|(index, topics)| {
        let topics = Arc::new(topics.iter().map(|topic| TopicId(*topic)).collect());
        (Arc::from(format!("m{index:03}")), MemberSpec { topics, ..MemberSpec::default() })
    });
    let partitions = (0..).map(TopicId).zip(partitions.iter().copied());
    GroupSpec { members: members.collect(), partitions: partitions.collect() }
}

fn with_targets(
    mut group: GroupSpec,
    targets: &ChunkMap<MemberId, PartitionsByTopicId>,
) -> GroupSpec {
    for (id, member) in &mut group.members {
        member.target = targets.get(id).cloned().unwrap_or_default();
    }
    group
}

fn load(target: &PartitionsByTopicId) -> usize {
    target.values().map(BTreeSet::len).sum()
}

fn owners(targets: &ChunkMap<MemberId, PartitionsByTopicId>) -> ChunkMap<(TopicId, i32), MemberId> {
    let mut owners = ChunkMap::new();
    for (id, target) in targets {
        for at in target.iter().flat_map(|(topic, all)| all.iter().map(|at| (*topic, *at))) {
            assert!(owners.insert(at, id.clone()).is_none(), "{at:?} has two owners");
        }
    }
    owners
}

/// Asserts that every partition of a subscribed topic has exactly one owner, which subscribes to
/// it.
fn assert_complete(group: &GroupSpec, targets: &ChunkMap<MemberId, PartitionsByTopicId>) {
    let owners = owners(targets);
    let mut wanted = ChunkSet::new();
    for topic in group.members.values().flat_map(|member| &*member.topics) {
        wanted.extend((0..group.partitions_of(*topic)).map(|at| (*topic, at)));
    }
    assert_eq!(owners.keys().copied().collect::<ChunkSet<_>>(), wanted);
    for ((topic, _), owner) in owners {
        assert!(
            group.members[&owner].topics.contains(&topic),
            "{owner} owns a partition of a topic that it does not subscribe to"
        );
    }
    assert_eq!(targets.len(), group.members.len());
}

/// Asserts that no member has at least two partitions more than another member that could take one
/// of them.
fn assert_balanced(group: &GroupSpec, targets: &ChunkMap<MemberId, PartitionsByTopicId>) {
    for (receiver, member) in &group.members {
        for (donor, target) in targets {
            let could_give = target.keys().any(|topic| member.topics.contains(topic));
            let (donor_load, receiver_load) = (load(target), load(&targets[receiver]));
            assert!(
                !could_give || donor_load <= receiver_load + 1,
                "unbalanced: {donor} has {donor_load} partitions, {receiver} has {receiver_load}"
            );
        }
    }
}

fn subscriptions() -> impl Strategy<Value = (Vec<Vec<u128>>, Vec<i32>)> {
    let topics = prop::collection::vec(0_i32..12, 1..5);
    topics.prop_flat_map(|partitions| {
        let topic = 0..partitions.len() as u128;
        let of_member = prop::collection::vec(topic, 0..4);
        (prop::collection::vec(of_member, 1..8), Just(partitions))
    })
}

proptest! {
    #[test]
    fn uniform_is_complete_and_balanced((members, partitions) in subscriptions()) {
        let group = group(&members, &partitions);
        let targets = assign(UNIFORM, &group);
        assert_complete(&group, &targets);
        assert_balanced(&group, &targets);
    }

    #[test]
    fn range_is_complete((members, partitions) in subscriptions()) {
        let group = group(&members, &partitions);
        assert_complete(&group, &assign(RANGE, &group));
    }

    #[test]
    fn uniform_keeps_a_balanced_assignment((members, partitions) in subscriptions()) {
        let group = group(&members, &partitions);
        let targets = assign(UNIFORM, &group);
        let again = assign(UNIFORM, &with_targets(group, &targets));
        prop_assert_eq!(again, targets);
    }

    #[test]
    fn new_member_moves_at_most_its_share(
        members in 1_usize..9, partitions in prop::collection::vec(0_i32..20, 1..4),
    ) {
        let topics: Vec<u128> = (0..partitions.len() as u128).collect();
        let all = alloc::vec![topics; members + 1];
        let before = assign(UNIFORM, &group(&all[..members], &partitions));
        let grown = with_targets(group(&all, &partitions), &before);
        let after = assign(UNIFORM, &grown);
        assert_complete(&grown, &after);
        assert_balanced(&grown, &after);
        let former = owners(&before);
        let moved = owners(&after).iter().filter(|(at, owner)| former[*at] != **owner).count();
        let total: i32 = partitions.iter().sum();
        prop_assert!(moved <= total as usize / (members + 1) + 1, "{} partitions moved", moved);
    }

    #[test]
    fn assignment_is_complete_for_arbitrary_previous_targets(
        (members, partitions) in subscriptions(), former in subscriptions(),
    ) {
        let former = group(&former.0, &former.1);
        let targets = assign(UNIFORM, &former);
        let group = with_targets(group(&members, &partitions), &targets);
        for assignor in [UNIFORM, RANGE] {
            assert_complete(&group, &assign(assignor, &group));
        }
    }
}

#[test]
fn range_is_contiguous_and_orders_static_members_first() {
    let mut group = group(&[alloc::vec![0, 1], alloc::vec![0, 1]], &[3, 4]);
    let last: MemberId = Arc::from("m001");
    group.members.get_mut(&last).unwrap().instance = Some(Arc::from("i"));
    let targets = assign(RANGE, &group);
    let of = |id: &str, topic: u128| -> Vec<i32> {
        targets[id][&TopicId(topic)].iter().copied().collect()
    };
    assert_eq!((of("m001", 0), of("m000", 0)), (alloc::vec![0, 1], alloc::vec![2]));
    assert_eq!((of("m001", 1), of("m000", 1)), (alloc::vec![0, 1], alloc::vec![2, 3]));
}
