//! The partitions of a group member, where its description does not list them.

use bytes::{Buf, Bytes};
use kacrab_protocol::generated::ConsumerProtocolAssignmentData;
use verdict_core::types::TopicName;
use verdict_core::wire::streams::{DescribedGroup, DescribedMember};

/// Decodes the assignment of a classic member. It is empty unless it has the consumer protocol.
#[must_use]
pub fn classic(mut bytes: Bytes) -> Vec<(TopicName, Vec<i32>)> {
    // Later versions only add fields.
    let _version = bytes.try_get_i16();
    let assignment = ConsumerProtocolAssignmentData::read(&mut bytes, 0).unwrap_or_default();
    assignment
        .assigned_partitions
        .into_iter()
        .map(|it| (it.topic.as_str().into(), it.partitions))
        .collect()
}

/// Returns the source partitions of a streams member's active tasks. Some may not exist, because a
/// topic can have fewer partitions than its subtopology has tasks.
#[must_use]
pub fn streams(group: &DescribedGroup, member: &DescribedMember) -> Vec<(TopicName, Vec<i32>)> {
    let mut partitions = Vec::new();
    for subtopology in group.topology.iter().flat_map(|it| it.subtopologies.iter().flatten()) {
        let tasks = member.assignment.active_tasks.iter();
        for tasks in tasks.filter(|it| it.subtopology_id == subtopology.subtopology_id) {
            let repartitioned = subtopology.repartition_source_topics.iter().map(|it| &it.name);
            for topic in subtopology.source_topics.iter().chain(repartitioned) {
                partitions.push((TopicName::from(&**topic), tasks.partitions.clone()));
            }
        }
    }
    partitions
}
