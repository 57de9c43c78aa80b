//! The `uniform` assignor for members that all subscribe to the same topics. Quotas differ by at
//! most one partition, and a member keeps its previous partitions up to its quota.

use alloc::vec::Vec;

use verdict_collections::{ChunkMap, ChunkSet};

use super::GroupSpec;
use crate::group::MemberId;
use crate::group::consumer::member::PartitionsByTopicId;
use crate::types::TopicId;

pub(super) fn assign(group: &GroupSpec) -> ChunkMap<MemberId, PartitionsByTopicId> {
    let Some(topics) = group.members.values().next().map(|member| &*member.topics) else {
        return ChunkMap::new();
    };
    let of_topic = |topic: TopicId| (0..group.partitions_of(topic)).map(move |at| (topic, at));
    let mut unassigned: ChunkSet<(TopicId, i32)> =
        topics.iter().copied().flat_map(of_topic).collect();
    let members = group.members.len();
    let quota = unassigned.len() / members;
    // The number of members that get one extra partition. Members that already have one take
    // priority.
    let mut extra = unassigned.len() % members;
    let mut targets: ChunkMap<MemberId, PartitionsByTopicId> = ChunkMap::new();
    let mut unfilled: Vec<(&MemberId, usize)> = Vec::new();
    for (index, (id, member)) in group.members.iter().enumerate() {
        let former = member.target.iter();
        let former = former.flat_map(|(topic, all)| all.iter().map(|at| (*topic, *at)));
        let former: Vec<_> = former.filter(|at| unassigned.contains(at)).collect();
        let members_left = members - index;
        let has_extra = extra > 0 && (former.len() > quota || members_left <= extra);
        let share = quota + usize::from(has_extra);
        extra -= usize::from(has_extra);
        let target = targets.entry(id.clone()).or_default();
        for (topic, partition) in former.iter().take(share) {
            unassigned.remove(&(*topic, *partition));
            target.entry(*topic).or_default().insert(*partition);
        }
        if former.len() < share {
            unfilled.push((id, share - former.len()));
        }
    }
    let mut rest = unassigned.into_iter();
    for (id, missing) in unfilled {
        let target = targets.entry(id.clone()).or_default();
        for (topic, partition) in rest.by_ref().take(missing) {
            target.entry(topic).or_default().insert(partition);
        }
    }
    targets
}
