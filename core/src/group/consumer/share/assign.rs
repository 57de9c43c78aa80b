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
        let pairs = count.max(members.len());
        let share = |index: usize, among: usize| pairs / among + usize::from(index < pairs % among);
        let mut free: Vec<usize> = (0..count).map(|index| share(index, count)).collect();
        let mut take = |partition: &i32| {
            let slots = usize::try_from(*partition).ok().and_then(|index| free.get_mut(index));
            slots.filter(|slots| **slots > 0).map(|slots| *slots -= 1).is_some()
        };
        let mut own: Vec<Vec<i32>> = Vec::new();
        for (index, (_, member)) in members.iter().enumerate() {
            let before = member.target.get(topic).into_iter().flatten().copied();
            own.push(before.filter(&mut take).take(share(index, members.len())).collect());
        }
        let mut rest =
            (0..).zip(free).flat_map(|(partition, slots)| core::iter::repeat_n(partition, slots));
        for (index, ((id, _), mut own)) in members.iter().zip(own).enumerate() {
            own.extend(rest.by_ref().take(share(index, members.len()) - own.len()));
            *totals.entry(id).or_default() += own.len();
            targets.entry((*id).clone()).or_default().insert(*topic, own.into_iter().collect());
        }
    }
    targets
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
                        (id, MemberSpec { instance: None, topics: [TOPIC].into(), target })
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
