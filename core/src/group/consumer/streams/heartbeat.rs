//! StreamsGroupHeartbeat, with which members join, report their tasks, receive new ones and leave.

use alloc::boxed::Box;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;

use verdict_collections::{ChunkMap, IndirectSort};

use super::assign::{MemberSpec, SubtopologySpec, assign};
use super::layout::{Layout, listed, status};
use super::messages::{StatusCode, StreamsHeartbeat, StreamsHeartbeatReply, StreamsSettings};
use super::state::{AssignmentInputs, StreamsState};
use super::tasks;
use crate::group::consumer::assignment_key::{PartitionsByKey, Role};
use crate::group::consumer::heartbeat::metadata_from_heartbeat;
use crate::group::consumer::member::{
    ConsumerGroupMember, CurrentAssignment, OwnedPartitions, StreamsMemberMetadata, without_epochs,
};
use crate::group::consumer::update::{ConsumerGroupUpdate, MemberTimeoutKind};
use crate::group::consumer::{ConsumerKey, ConsumerRecord, GroupAccess, GroupKind};
use crate::group::{ConsumerHeartbeat, GroupCoordinator, GroupError, GroupReply, MemberId};
use crate::io::RequestId;
use crate::time::Now;
use crate::wire::streams::{
    Endpoint, EndpointPartitions, HeartbeatRequest, HeartbeatResponse, Status, TaskIds,
    TopicPartitions, Topology,
};

impl GroupCoordinator {
    /// Responds with [`GroupReply::StreamsHeartbeat`] once the state in the response is persisted.
    pub(crate) fn streams_heartbeat(
        &mut self,
        now: Now,
        to: RequestId,
        beat: &StreamsHeartbeat<'_>,
    ) {
        if let Err(error) = self.try_streams_heartbeat(now, to, beat) {
            self.reply(to, GroupReply::StreamsHeartbeat(Box::new(Err(error))));
        }
    }

    fn try_streams_heartbeat(
        &mut self,
        now: Now,
        to: RequestId,
        beat: &StreamsHeartbeat<'_>,
    ) -> Result<(), GroupError> {
        beat.check()?;
        let group = &beat.request.group_id;
        let epoch = beat.request.member_epoch;
        let access = GroupAccess { kind: GroupKind::Streams, create: epoch == 0, to: Some(to) };
        let partition = self.membership_partition(group)?;
        self.update_group(now, partition, group, access, |update| {
            let reply = if epoch < 0 {
                update.leave_streams(beat)?
            } else {
                update.streams_heartbeat(beat)?
            };
            Ok(Some(GroupReply::StreamsHeartbeat(Box::new(Ok(reply)))))
        })
    }
}

impl ConsumerGroupUpdate<'_> {
    fn streams(&self) -> &StreamsState {
        self.group.streams().expect("`update_group` checked the kind of the group")
    }

    /// Returns the state for a change to a field that is not persisted.
    fn streams_mut(&mut self) -> &mut StreamsState {
        let group = Arc::make_mut(&mut self.group);
        group.streams_mut().expect("`update_group` checked the kind of the group")
    }

    fn leave_streams(
        &mut self,
        beat: &StreamsHeartbeat<'_>,
    ) -> Result<StreamsHeartbeatReply, GroupError> {
        self.remove_leaving(&beat.membership())?;
        crate::mark!(StreamsMemberLeft);
        self.remember(beat.request);
        let member_id = beat.request.member_id.clone();
        let member_epoch = beat.request.member_epoch;
        let response = HeartbeatResponse { member_id, member_epoch, ..Default::default() };
        Ok(StreamsHeartbeatReply { response, missing_topics: Vec::new() })
    }

    fn streams_heartbeat(
        &mut self,
        beat: &StreamsHeartbeat<'_>,
    ) -> Result<StreamsHeartbeatReply, GroupError> {
        let request = beat.request;
        let settings = &beat.settings;
        let id = &request.member_id;
        let membership = beat.membership();
        let is_new_group = self.group.topology().is_none();
        if self.group.members.is_empty() {
            // The application is starting. Its other members get time to join, and a shutdown request
            // from its last run no longer applies.
            let assign_from = self.now.at.after_ms(settings.initial_delay_ms.unsigned_abs().into());
            let streams = self.streams_mut();
            streams.assign_from = Some(assign_from);
            streams.shutdown_by = None;
        }
        let owned = beat.owned_by_key();
        let before = self.heartbeating_member(id, &membership, owned.as_deref())?;
        let topology = self.accept_topology(request)?;
        let layout = Layout::of(&topology, self.topics)?;
        check_owned(beat, before.as_ref(), &topology, &layout)?;
        let is_member_changed = self.put_streams_member(before.as_ref(), request, &membership);
        let before = before.unwrap_or_default();
        self.remember(request);

        if layout.problem.is_some() {
            crate::mark!(StreamsTopicsNotReady);
        }
        let validated_epoch = if layout.problem.is_none() { topology.epoch } else { -1 };
        self.put_streams_epoch(is_member_changed, settings.inputs(validated_epoch));
        let delay = self.assign_tasks(&topology, &layout, settings);
        self.reconcile(id, false, owned.as_deref())?;
        let session_ms = self.consumer_config.session_timeout_ms;
        self.set_timer(MemberTimeoutKind::Session, id, Some(session_ms));
        if !self.entries.is_empty() {
            self.streams_mut().is_configured = true;
        }

        let member = self.group.members.get(id).cloned().unwrap_or_default();
        let has_new_tasks =
            membership.joins() || member.current.assigned != before.current.assigned;
        if !is_new_group {
            self.update_endpoints_epoch(&before, &member, has_new_tasks);
        }
        let endpoints_epoch = self.streams().endpoints_epoch;
        let needs_endpoints = request.endpoint_information_epoch != endpoints_epoch
            || (is_new_group && endpoint(&member).is_some());
        let mut statuses: Vec<_> = [layout.problem.clone(), delay].into_iter().flatten().collect();
        statuses.extend(self.member_statuses(beat, &member, &topology));
        let mut response = HeartbeatResponse {
            member_id: id.clone(),
            member_epoch: member.current.epoch,
            heartbeat_interval_ms: self.consumer_config.heartbeat_interval_ms,
            task_offset_interval_ms: settings.task_offset_interval_ms,
            acceptable_recovery_lag: settings.acceptable_recovery_lag,
            status: Some(statuses),
            endpoint_information_epoch: endpoints_epoch,
            partitions_by_user_endpoint: needs_endpoints
                .then(|| self.endpoints(&topology, &layout)),
            ..Default::default()
        };
        if has_new_tasks
            || may_have_lost_response(request.member_epoch, owned.as_deref(), &before.current)
        {
            if !has_new_tasks {
                crate::mark!(StreamsTasksResent);
            }
            let lists = tasks::to_lists(&topology, &without_epochs(&member.current.assigned));
            response.active_tasks = Some(lists.active_tasks);
            response.standby_tasks = Some(lists.standby_tasks);
            response.warmup_tasks = Some(lists.warmup_tasks);
        }
        Ok(StreamsHeartbeatReply { response, missing_topics: layout.missing_topics })
    }

    /// Bumps the epoch of the endpoints if the member's entry has changed, so that all members get
    /// the endpoints again.
    fn update_endpoints_epoch(
        &mut self,
        before: &ConsumerGroupMember,
        member: &ConsumerGroupMember,
        has_new_tasks: bool,
    ) {
        if endpoint(member) != endpoint(before) || (has_new_tasks && endpoint(member).is_some()) {
            let streams = self.streams_mut();
            streams.endpoints_epoch = streams.endpoints_epoch.wrapping_add(1);
        }
    }

    /// Bumps the group epoch if an input of the assignment has changed.
    fn put_streams_epoch(&mut self, is_member_changed: bool, inputs: AssignmentInputs) {
        if is_member_changed {
            self.put_epoch_with(
                Some(format_args!("a member joined or changed its metadata")),
                Some(inputs),
            );
        } else if inputs != self.streams().inputs {
            crate::mark!(StreamsInputsChanged);
            self.put_epoch_with(
                Some(format_args!("the topics or the group configs changed")),
                Some(inputs),
            );
        } else if self.topics_version < self.topics.version {
            self.put_epoch(None);
        }
    }

    /// Returns the group's topology, which is that of its first member.
    fn accept_topology(&mut self, request: &HeartbeatRequest) -> Result<Arc<Topology>, GroupError> {
        let sent = request.topology.clone().map(|mut sent| {
            sent.subtopologies.order_by(Ord::cmp);
            Arc::new(sent)
        });
        match (self.streams().topology.clone(), sent) {
            (Some(known), Some(sent)) if sent.epoch >= known.epoch && sent != known => {
                Err(GroupError::InvalidHeartbeat(
                    "the group has another topology; stop the application and delete the group to change it",
                ))
            }
            (Some(known), _) => Ok(known),
            (None, Some(sent)) => {
                self.put(ConsumerKey::Topics, ConsumerRecord::Topology(sent.clone()));
                Ok(sent)
            }
            // The record of the topology is lost. The member sends it again when it rejoins.
            (None, None) => Err(GroupError::FencedMemberEpoch),
        }
    }

    /// Stores the member's metadata, and returns whether it changed.
    fn put_streams_member(
        &mut self,
        before: Option<&ConsumerGroupMember>,
        request: &HeartbeatRequest,
        membership: &ConsumerHeartbeat,
    ) -> bool {
        let before = before.map(|member| &member.metadata);
        let mut metadata = metadata_from_heartbeat(before, membership);
        let known = metadata.streams();
        let mut tags = request.client_tags.clone().unwrap_or_else(|| known.tags.clone());
        tags.order_by(Ord::cmp);
        // A member that joins sends all its fields, so a missing endpoint means that it has none.
        let endpoint = match &request.user_endpoint {
            Some(endpoint) => Some(endpoint.clone()),
            None if membership.joins() => None,
            None => known.endpoint.clone(),
        };
        metadata.streams = Some(Arc::new(StreamsMemberMetadata {
            topology_epoch: request.topology.as_ref().map_or(known.topology_epoch, |it| it.epoch),
            process: request.process_id.clone().unwrap_or_else(|| known.process.clone()),
            endpoint,
            tags,
        }));
        let is_changed = before != Some(&metadata);
        if is_changed {
            self.put(
                ConsumerKey::Member(request.member_id.clone()),
                ConsumerRecord::Member(Arc::new(metadata)),
            );
        }
        is_changed
    }

    /// Keeps the parts of a request that are not persisted.
    fn remember(&mut self, request: &HeartbeatRequest) {
        if request.shutdown_application && self.streams().shutdown_by.is_none() {
            tracing::info!(group = %self.id, member = %request.member_id, "a member asked the application to shut down");
            self.streams_mut().shutdown_by = Some(request.member_id.clone());
        }
        if request.task_offsets.is_none() && request.task_end_offsets.is_none() {
            return;
        }
        let mut all = self.streams().offsets.clone();
        let own = Arc::make_mut(all.entry(request.member_id.clone()).or_default());
        if let Some(offsets) = &request.task_offsets {
            own.current.clone_from(offsets);
        }
        if let Some(offsets) = &request.task_end_offsets {
            own.end.clone_from(offsets);
        }
        all.retain(|member, _| self.group.members.contains_key(member));
        self.streams_mut().offsets = all;
    }

    /// Computes the target assignment if it is outdated. Returns a status if that has to wait.
    fn assign_tasks(
        &mut self,
        topology: &Topology,
        layout: &Layout<'_>,
        settings: &StreamsSettings,
    ) -> Option<Status> {
        if self.group.target_epoch >= self.group.epoch {
            return None;
        }
        if self.streams().assign_from.is_some_and(|from| self.now.at < from) {
            crate::mark!(StreamsAssignmentDelayed);
            return Some(status(
                StatusCode::AssignmentDelayed,
                "The assignment waits for the initial rebalance delay.".into(),
            ));
        }
        if !self.may_assign_now() {
            return Some(status(
                StatusCode::AssignmentDelayed,
                "The assignment waits for the assignment interval.".into(),
            ));
        }
        self.put_targets(self.target_tasks(topology, layout, settings));
        None
    }

    /// Runs the assignor. A member with a stale topology gets no tasks, and no member gets any while
    /// the topics are not ready.
    fn target_tasks(
        &self,
        topology: &Topology,
        layout: &Layout<'_>,
        settings: &StreamsSettings,
    ) -> ChunkMap<MemberId, PartitionsByKey> {
        let mut targets: ChunkMap<_, _> =
            self.group.members.keys().map(|id| (id.clone(), PartitionsByKey::new())).collect();
        if layout.problem.is_some() {
            return targets;
        }
        let mut ids = Vec::new();
        let mut members = Vec::new();
        for (id, member) in &self.group.members {
            let Some(own) = &member.metadata.streams else { continue };
            if own.topology_epoch < topology.epoch {
                continue;
            }
            let tags = settings.rack_tags.iter().map(|key| own.tag(key)).collect();
            ids.push(id.clone());
            members.push(MemberSpec {
                process: &own.process,
                tags,
                previous: self.group.target(id),
            });
        }
        let mut subtopologies = Vec::new();
        for subtopology in &topology.subtopologies {
            // A standby replays changelogs, so a task without one needs none.
            let is_stateful = !subtopology.state_changelog_topics.is_empty();
            let standbys = if is_stateful { settings.standby_replicas.unsigned_abs() } else { 0 };
            subtopologies.push(SubtopologySpec {
                key: Role::Active.key(&subtopology.subtopology_id),
                tasks: layout.tasks(subtopology),
                standbys: standbys as usize,
            });
        }
        targets.extend(ids.into_iter().zip(assign(&members, &subtopologies)));
        targets
    }

    fn member_statuses(
        &self,
        beat: &StreamsHeartbeat<'_>,
        member: &ConsumerGroupMember,
        topology: &Topology,
    ) -> Vec<Status> {
        let own = member.metadata.streams();
        let mut statuses = Vec::new();
        if own.topology_epoch < topology.epoch {
            let detail = format!(
                "The member's topology epoch {} is behind the group's, {}.",
                own.topology_epoch, topology.epoch
            );
            statuses.push(status(StatusCode::StaleTopology, detail));
        }
        if let Some(by) = &self.streams().shutdown_by {
            let detail =
                format!("Member {by} had a fatal error and asked the application to shut down.");
            statuses.push(status(StatusCode::ShutdownApplication, detail));
        }
        let required = beat.settings.rack_tags.iter().map(|key| &**key);
        let lacking: Vec<&str> = required.filter(|key| own.tag(key).is_none()).collect();
        if beat.version >= 1 && !lacking.is_empty() {
            let detail =
                format!("The member lacks the client tags {}.", listed(lacking.into_iter()));
            statuses.push(status(StatusCode::MissingClientTags, detail));
        }
        statuses
    }

    /// Returns the source partitions of the tasks of each member that has an endpoint.
    fn endpoints(&self, topology: &Topology, layout: &Layout<'_>) -> Vec<EndpointPartitions> {
        let mut all = Vec::new();
        for member in self.group.members.values() {
            let Some(endpoint) = endpoint(member) else { continue };
            all.push(EndpointPartitions {
                user_endpoint: endpoint.clone(),
                active_partitions: source_partitions(member, Role::Active, topology, layout),
                standby_partitions: source_partitions(member, Role::Standby, topology, layout),
            });
        }
        all
    }
}

fn endpoint(member: &ConsumerGroupMember) -> Option<&Endpoint> {
    member.metadata.streams.as_ref()?.endpoint.as_ref()
}

/// Returns the source partitions of the tasks that a member has in a role.
fn source_partitions(
    member: &ConsumerGroupMember,
    role: Role,
    topology: &Topology,
    layout: &Layout<'_>,
) -> Vec<TopicPartitions> {
    let mut topics = Vec::new();
    for subtopology in &topology.subtopologies {
        let key = role.key(&subtopology.subtopology_id);
        let Some(tasks) = member.current.assigned.get(&key) else { continue };
        for topic in subtopology.inputs() {
            // The largest input decides the number of tasks, so this topic may have fewer partitions.
            let existing = tasks.range(..layout.partitions(topic));
            let partitions: Vec<_> = existing.map(|(partition, _)| *partition).collect();
            if !partitions.is_empty() {
                topics.push(TopicPartitions { topic: topic.clone(), partitions });
            }
        }
    }
    topics
}

/// Returns whether a member reports another epoch or other tasks than it has been given. It must get
/// its assignment again, or it could start a task of an older one that has moved to another member.
fn may_have_lost_response(
    epoch: i32,
    owned: OwnedPartitions<'_>,
    current: &CurrentAssignment,
) -> bool {
    if epoch != current.epoch {
        return true;
    }
    let Some(owned) = owned else { return false };
    let reported = owned.iter().flat_map(|(key, all)| all.iter().map(move |at| (key, at)));
    let assigned =
        current.assigned.iter().flat_map(|(key, all)| all.keys().map(move |at| (key, at)));
    !reported.eq(assigned)
}

/// Rejects tasks that the topology does not have, unless the member received them before a source topic
/// was deleted.
fn check_owned(
    beat: &StreamsHeartbeat<'_>,
    member: Option<&ConsumerGroupMember>,
    topology: &Topology,
    layout: &Layout<'_>,
) -> Result<(), GroupError> {
    let exists = |ids: &TaskIds| {
        let found = topology
            .subtopologies
            .binary_search_by_key(&&ids.subtopology_id, |it| &it.subtopology_id);
        let Ok(index) = found else { return false };
        let tasks = 0..layout.tasks(&topology.subtopologies[index]);
        let key = Role::Active.key(&ids.subtopology_id);
        let holds = |at: i32| member.is_some_and(|it| it.current.has_copy(key, at));
        ids.partitions.iter().all(|at| tasks.contains(at) || holds(*at))
    };
    if layout.problem.is_some() || beat.owned_lists().into_iter().flatten().flatten().all(exists) {
        return Ok(());
    }
    Err(GroupError::InvalidHeartbeat("the member owns a task that the topology does not have"))
}
