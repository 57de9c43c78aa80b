//! The `simple` assignor of share groups.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use verdict_collections::{ChunkMap, IndirectSort};

use crate::group::MemberId;
use crate::group::consumer::assign::GroupSpec;
use crate::group::consumer::member::PartitionsByTopicId;

/// Spreads the partitions of each topic evenly over its subscribers, so that every partition has a
/// member and every subscriber a partition. Members keep their partitions where that is possible.
pub(super) fn assign(group: &GroupSpec) -> ChunkMap<MemberId, PartitionsByTopicId> {
    let mut targets: ChunkMap<_, _> =
        group.members.keys().map(|id| (id.clone(), PartitionsByTopicId::new())).collect();
    let mut totals: ChunkMap<&MemberId, usize> = ChunkMap::new();
    for (topic, partitions) in &group.partitions {
        let mut members: Vec<_> =
            group.members.iter().filter(|(_, it)| it.topics.contains(topic)).collect();
        let count = usize::try_from(*partitions).unwrap_or(0);
        if members.is_empty() || count == 0 {
            continue;
        }
        // The first members get the remainder.
        members.order_by_key(|(id, it)| {
            (
                totals.get(id).copied().unwrap_or(0),
                core::cmp::Reverse(it.target.get(topic).map_or(0, BTreeSet::len)),
            )
        });
        let previous: Vec<_> = members.iter().map(|(_, member)| member.target.get(topic)).collect();
        for ((id, _), own) in members.iter().zip(assign_topic(count, &previous)) {
            *totals.entry(id).or_default() += own.len();
            targets.entry((*id).clone()).or_default().insert(*topic, own.into_iter().collect());
        }
    }
    targets
}

/// Returns the partitions of each subscriber of a topic, given those that it had before.
fn assign_topic(partitions: usize, previous: &[Option<&BTreeSet<i32>>]) -> Vec<Vec<i32>> {
    let members = previous.len();
    // This is the smallest number of pairs of a member and a partition that includes all of both.
    let pairs = partitions.max(members);
    let share = |index: usize, among: usize| pairs / among + usize::from(index < pairs % among);
    // The number of members that each partition still needs.
    let mut free_slots: Vec<usize> =
        (0..partitions).map(|index| share(index, partitions)).collect();

    // All members keep what they can before any gets a new partition.
    let mut assigned = Vec::new();
    for (member, before) in previous.iter().enumerate() {
        let mut own = Vec::new();
        for &partition in before.iter().copied().flatten() {
            if own.len() == share(member, members) {
                break;
            }
            if let Ok(index) = usize::try_from(partition)
                && let Some(slots) = free_slots.get_mut(index)
                && *slots > 0
            {
                *slots -= 1;
                own.push(partition);
            }
        }
        assigned.push(own);
    }

    let mut unassigned =
        (0..).zip(free_slots).flat_map(|(partition, slots)| core::iter::repeat_n(partition, slots));
    for (member, own) in assigned.iter_mut().enumerate() {
        let missing = share(member, members) - own.len();
        own.extend(unassigned.by_ref().take(missing));
    }
    assigned
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::group::consumer::assign::MemberSpec;
    use crate::types::TopicId;

    const TOPIC: TopicId = TopicId(9);

    proptest! {
        #[test]
        fn assignment_is_complete_even_and_stable_after_any_resizing(sizes in prop::collection::vec((1..12_usize, 1..12_i32), 1..5)) {
            let mut targets = ChunkMap::<MemberId, PartitionsByTopicId>::new();
            for (members, partitions) in sizes {
                let spec = |targets: &ChunkMap<MemberId, PartitionsByTopicId>| {
                    let member = |index: usize| {
                        let id = MemberId::from(alloc::format!("m{index}"));
                        let target = targets.get(&id).cloned().unwrap_or_default();
                        (id, MemberSpec { instance: None, topics: alloc::sync::Arc::new([TOPIC].into()), target })
                    };
                    GroupSpec { members: (0..members).map(member).collect(), partitions: [(TOPIC, partitions)].into() }
                };
                targets = assign(&spec(&targets));
                let loads: Vec<usize> = targets.values().map(|it| it[&TOPIC].len()).collect();
                let holders = (0..partitions).map(|at| targets.values().filter(|it| it[&TOPIC].contains(&at)).count());
                for counts in [loads, holders.collect()] {
                    let (least, most) = (counts.iter().min().unwrap(), counts.iter().max().unwrap());
                    prop_assert!(*least >= 1 && most - least <= 1, "{:?}", targets);
                }
                prop_assert_eq!(&assign(&spec(&targets)), &targets);
            }
        }
    }
}
