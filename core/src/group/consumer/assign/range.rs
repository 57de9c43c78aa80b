//! The `range` assignor. Each subscriber of a topic gets a contiguous range of its partitions, and
//! the first subscribers get one more if they do not divide evenly. Topics with the same partition
//! count and subscribers are co-partitioned. Static members come first, ordered by instance id.

use alloc::vec::Vec;

use verdict_collections::{ChunkMap, IndirectSort};

use super::{GroupSpec, MemberSpec};
use crate::group::MemberId;
use crate::group::consumer::member::PartitionsByTopicId;

pub(super) fn assign(group: &GroupSpec) -> ChunkMap<MemberId, PartitionsByTopicId> {
    let mut members: Vec<(&MemberId, &MemberSpec)> = group.members.iter().collect();
    members.order_by_key(|(id, member)| (member.instance.is_none(), &member.instance, *id));
    let subscribers = super::subscribers(members.iter().map(|(_, member)| *member));
    let mut targets: ChunkMap<MemberId, PartitionsByTopicId> =
        group.members.keys().map(|id| (id.clone(), PartitionsByTopicId::new())).collect();
    for (topic, subscribers) in subscribers {
        let mut next = 0;
        let mut left = i32::try_from(subscribers.len()).unwrap_or(i32::MAX);
        let mut partitions = group.partitions_of(topic);
        for (id, _) in subscribers.into_iter().map(|index| members[index as usize]) {
            if partitions == 0 {
                break;
            }
            // The remaining partitions divided by the remaining members, rounded up.
            let quota = partitions / left + i32::from(partitions % left > 0);
            let target = targets.entry(id.clone()).or_default();
            target.insert(topic, (next..next + quota).collect());
            next += quota;
            partitions -= quota;
            left -= 1;
        }
    }
    targets
}
