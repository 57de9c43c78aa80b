//! StreamsGroupDescribe, which returns the persisted state of a streams group.

use alloc::sync::Arc;
use alloc::vec::Vec;

use verdict_collections::ChunkSet;

use super::layout::Layout;
use super::tasks;
use crate::group::consumer::assignment_key::Role;
use crate::group::consumer::member::without_epochs;
use crate::group::{GroupCoordinator, GroupError, MemberView, ShardState};
use crate::types::TopicName;
use crate::wire::streams::{
    DescribedGroup, DescribedMember, DescribedSubtopology, DescribedTopology, TopicInfo, Topology,
};

impl GroupCoordinator {
    /// Returns the latest topology of a group, which may not be persisted yet.
    pub(in crate::group) fn topology_of(&self, partition: i32, id: &str) -> Arc<Topology> {
        let Some(ShardState::Active(shard)) = self.shards.get(&partition) else {
            return Arc::default();
        };
        shard
            .group(id)
            .and_then(|found| found.consumer.as_ref()?.topology().cloned())
            .unwrap_or_default()
    }

    pub(crate) fn describe_streams(&self, id: &Arc<str>) -> Result<DescribedGroup, GroupError> {
        let group = self.persisted_consumer(id)?.ok_or(GroupError::GroupIdNotFound)?;
        let streams = group.streams().ok_or(GroupError::GroupIdNotFound)?;
        let topology = streams.topology.clone().unwrap_or_default();
        let layout =
            if streams.is_configured { Layout::of(&topology, &self.topics).ok() } else { None };
        let members = group.members.iter().map(|(member_id, member)| {
            let metadata = &member.metadata;
            let own = member.metadata.streams();
            let offsets = streams.offsets.get(member_id).cloned().unwrap_or_default();
            DescribedMember {
                member_id: member_id.clone(),
                member_epoch: member.current.epoch,
                instance_id: metadata.instance.clone(),
                rack_id: metadata.rack.clone(),
                client_id: metadata.client_id.clone(),
                client_host: metadata.client_host.clone(),
                topology_epoch: own.topology_epoch,
                process_id: own.process.clone(),
                user_endpoint: own.endpoint.clone(),
                client_tags: own.tags.clone(),
                task_offsets: offsets.current.clone(),
                task_end_offsets: offsets.end.clone(),
                assignment: tasks::to_lists(&topology, &without_epochs(&member.current.assigned)),
                target_assignment: tasks::to_lists(&topology, &group.target(member_id)),
                is_classic: false,
            }
        });
        Ok(DescribedGroup {
            group_id: id.clone(),
            group_state: group.state_name().into(),
            group_epoch: group.epoch,
            assignment_epoch: group.target_epoch,
            topology: Some(describe_topology(&topology, layout.as_ref())),
            members: members.collect(),
            assignor_name: Some(group.assignor(self.config.consumer.assignors).into()),
            ..Default::default()
        })
    }

    /// Returns the members of a streams group, each with the source partitions of its active tasks.
    pub(in crate::group) fn streams_member_views(&self, id: &str) -> Option<Vec<MemberView>> {
        let group = self.persisted_consumer(id).ok()??;
        let topology = group.topology()?;
        let views = group.members.iter().map(|(id, member)| {
            let mut partitions = Vec::new();
            for subtopology in &topology.subtopologies {
                let Some(tasks) =
                    member.current.assigned.get(&Role::Active.key(&subtopology.subtopology_id))
                else {
                    continue;
                };
                partitions.extend(subtopology.inputs().map(|topic| {
                    let existing = tasks.range(..self.topics.partitions_of(topic).unwrap_or(0));
                    (TopicName::from(&**topic), existing.map(|(partition, _)| *partition).collect())
                }));
            }
            let metadata = &member.metadata;
            let client_id = metadata.client_id.clone();
            let client_host = metadata.client_host.clone();
            MemberView {
                id: id.clone(),
                instance: metadata.instance.clone(),
                client_id,
                client_host,
                partitions,
            }
        });
        Some(views.collect())
    }
}

fn describe_topology(topology: &Topology, layout: Option<&Layout<'_>>) -> DescribedTopology {
    fn sorted<T: Ord>(items: impl Iterator<Item = T>) -> Vec<T> {
        items.collect::<ChunkSet<_>>().into_iter().collect()
    }
    let with_count = |topic: &TopicInfo| {
        let derived = layout.map_or(0, |layout| layout.partitions(&topic.name));
        TopicInfo { partitions: derived.max(topic.partitions), ..topic.clone() }
    };
    let subtopologies = topology.subtopologies.iter().map(|it| DescribedSubtopology {
        subtopology_id: it.subtopology_id.clone(),
        source_topics: sorted(it.source_topics.iter().cloned()),
        repartition_sink_topics: sorted(it.repartition_sink_topics.iter().cloned()),
        state_changelog_topics: sorted(it.state_changelog_topics.iter().map(with_count)),
        repartition_source_topics: sorted(it.repartition_source_topics.iter().map(with_count)),
    });
    DescribedTopology { epoch: topology.epoch, subtopologies: Some(subtopologies.collect()) }
}
