//! The input and the result of a StreamsGroupHeartbeat request, and request validation.

use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;

use verdict_collections::ChunkSet;

use super::state::AssignmentInputs;
use super::tasks;
use crate::codec::STRING_BYTES_MAX;
use crate::group::consumer::assignment_key::{AssignmentKey, Role};
use crate::group::{ConsumerHeartbeat, GroupError};
use crate::wire::streams::{
    HeartbeatRequest, HeartbeatResponse, KeyValue, TaskIds, TopicInfo, Topology,
};

/// The limits of a topology, which bound the work of each heartbeat.
const SUBTOPOLOGIES_MAX: usize = 2_000;
const TOPICS_MAX: usize = 20_000;

/// The effective configuration of a streams group, apart from its timeouts.
#[derive(Clone, Debug, Default)]
pub(crate) struct StreamsSettings {
    pub(crate) standby_replicas: i32,
    pub(crate) initial_delay_ms: i32,
    pub(crate) task_offset_interval_ms: i32,
    pub(crate) acceptable_recovery_lag: i64,
    /// The client tags in which the copies of a task should differ.
    pub(crate) rack_tags: Vec<Arc<str>>,
}

impl StreamsSettings {
    pub(super) fn inputs(&self, validated_topology_epoch: i32) -> AssignmentInputs {
        let replicas = self.standby_replicas.to_string().into();
        let mut configs =
            alloc::vec![KeyValue { key: "num.standby.replicas".into(), value: replicas }];
        if !self.rack_tags.is_empty() {
            let value = self.rack_tags.join(",").into();
            configs.push(KeyValue { key: "rack.aware.assignment.tags".into(), value });
        }
        AssignmentInputs { validated_topology_epoch, configs }
    }
}

/// A StreamsGroupHeartbeat request and its context.
#[derive(Clone, Debug)]
pub(crate) struct StreamsHeartbeat<'a> {
    pub(crate) request: &'a HeartbeatRequest,
    pub(crate) version: i16,
    pub(crate) client_id: Arc<str>,
    pub(crate) client_host: Arc<str>,
    pub(crate) settings: StreamsSettings,
}

/// The result of a StreamsGroupHeartbeat request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct StreamsHeartbeatReply {
    pub(crate) response: HeartbeatResponse,
    /// The internal topics that the broker must create, with their partition counts.
    pub(crate) missing_topics: Vec<TopicInfo>,
}

/// The status codes of a heartbeat response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StatusCode {
    StaleTopology,
    MissingSourceTopics,
    IncorrectlyPartitionedTopics,
    MissingInternalTopics,
    ShutdownApplication,
    AssignmentDelayed,
    MissingClientTags,
}

impl StreamsHeartbeatReply {
    /// Adds the reason why a missing topic was not created to the status that lists it.
    pub(crate) fn explain_missing_topic(&mut self, reason: &str) {
        let mut all = self.response.status.iter_mut().flatten();
        if let Some(status) =
            all.find(|it| it.status_code == StatusCode::MissingInternalTopics as i8)
        {
            status.status_detail = alloc::format!("{}; {reason}", status.status_detail).into();
        }
    }
}

impl StreamsHeartbeat<'_> {
    /// Returns the owned tasks in the order of [`Role::ALL`], if the request has them.
    pub(super) fn owned_lists(&self) -> Option<[&[TaskIds]; 3]> {
        let it = self.request;
        Some([
            it.active_tasks.as_deref()?,
            it.standby_tasks.as_deref()?,
            it.warmup_tasks.as_deref()?,
        ])
    }

    pub(super) fn owned_by_key(&self) -> Option<Vec<(AssignmentKey, Vec<i32>)>> {
        let owned = tasks::from_lists(self.owned_lists()?).into_iter();
        Some(owned.map(|(key, partitions)| (key, partitions.into_iter().collect())).collect())
    }

    /// Returns the part of the request that consumer groups have too.
    pub(super) fn membership(&self) -> ConsumerHeartbeat {
        let request = self.request;
        ConsumerHeartbeat {
            version: self.version,
            group: request.group_id.clone(),
            member: request.member_id.clone(),
            epoch: request.member_epoch,
            instance: request.instance_id.clone(),
            rack: request.rack_id.clone(),
            rebalance_timeout_ms: request.rebalance_timeout_ms,
            topics: None,
            regex: None,
            assignor: None,
            owned: None,
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
        }
    }

    /// Validates the request without using group state.
    pub(super) fn check(&self) -> Result<(), GroupError> {
        let it = self.request;
        let is_id = |text: &Arc<str>| !text.trim().is_empty() && text.len() <= STRING_BYTES_MAX;
        let epoch = it.member_epoch;
        let joins = it.member_epoch == 0;
        let lists = [&it.active_tasks, &it.standby_tasks, &it.warmup_tasks];
        let rules = [
            (
                is_id(&it.group_id) && is_id(&it.member_id),
                "the group id or the member id is empty or too long",
            ),
            (
                it.instance_id.iter().chain(&it.rack_id).all(is_id),
                "the instance id or the rack id is empty or too long",
            ),
            (
                epoch >= -1 || (epoch == -2 && it.instance_id.is_some()),
                "the member epoch is not valid",
            ),
            (
                !joins || it.rebalance_timeout_ms != -1,
                "a member must join with a rebalance timeout",
            ),
            (
                !joins || lists.iter().all(|list| list.as_ref().is_some_and(Vec::is_empty)),
                "a member must join with empty task lists",
            ),
            (
                joins == it.topology.is_some(),
                "the topology must be sent when joining, and only then",
            ),
            (
                lists.iter().all(|list| list.is_some() == lists[0].is_some()),
                "the three task lists must be sent together",
            ),
        ];
        if let Some((_, rule)) = rules.into_iter().find(|(holds, _)| !holds) {
            return Err(GroupError::InvalidHeartbeat(rule));
        }
        it.topology.as_ref().map_or(Ok(()), check_topology)
    }
}

fn check_topology(topology: &Topology) -> Result<(), GroupError> {
    let parts = &topology.subtopologies;
    if parts.iter().any(|it| !it.source_topic_regex.is_empty()) {
        return Err(GroupError::InvalidHeartbeat("patterns for source topics are not supported"));
    }
    let keys: ChunkSet<_> = tasks::keys(topology, Role::Active).map(|(_, key)| key).collect();
    let are_within = |indexes: &[i16], length: usize| {
        indexes.iter().all(|index| usize::try_from(*index).is_ok_and(|index| index < length))
    };
    let has_valid_groups = parts.iter().all(|it| {
        it.copartition_groups.iter().all(|group| {
            are_within(&group.source_topics, it.source_topics.len())
                && are_within(&group.repartition_source_topics, it.repartition_source_topics.len())
                && group.source_topic_regex.is_empty()
        })
    });
    let mut changelogs = parts.iter().flat_map(|it| &it.state_changelog_topics);
    let rules = [
        (topology.epoch >= 0, "its epoch is negative"),
        (parts.len() <= SUBTOPOLOGIES_MAX, "it has more than 2,000 subtopologies"),
        (topology.topics().count() <= TOPICS_MAX, "it names topics more than 20,000 times"),
        (keys.len() == parts.len(), "two subtopologies have the same id"),
        (parts.iter().all(|it| it.inputs().next().is_some()), "a subtopology has no source topic"),
        (changelogs.all(|topic| topic.partitions == 0), "a changelog topic has a partition count"),
        (
            has_valid_groups,
            "a copartition group refers to a topic that its subtopology does not have",
        ),
    ];
    if let Some((_, rule)) = rules.into_iter().find(|(holds, _)| !holds) {
        return Err(GroupError::InvalidTopology(rule));
    }
    Ok(())
}
