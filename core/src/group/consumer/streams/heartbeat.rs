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
    EndpointPartitions, HeartbeatRequest, HeartbeatResponse, Status, TaskIds, TopicPartitions,
    Topology,
};

impl GroupCoordinator {
    /// Responds with [`GroupReply::StreamsHeartbeat`] once the state in the response is persisted.
    pub(crate) fn streams_heartbeat(
        &mut self,
        now: Now,
        to: RequestId,
        beat: &StreamsHeartbeat<'_>,
    ) {
        let group = &beat.request.group_id;
        let epoch = beat.request.member_epoch;
        let access = GroupAccess { kind: GroupKind::Streams, create: epoch == 0, to: Some(to) };
        let done =
            beat.check().and_then(|()| self.membership_partition(group)).and_then(|partition| {
                self.update_group(now, partition, group, access, |update| {
                    let reply = if epoch < 0 {
                        update.leave_streams(beat)
                    } else {
                        update.streams_heartbeat(beat)
                    }?;
                    Ok(Some(GroupReply::StreamsHeartbeat(Box::new(Ok(reply)))))
                })
            });
        if let Err(error) = done {
            self.reply(to, GroupReply::StreamsHeartbeat(Box::new(Err(error))));
        }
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
        let (request, membership, settings) = (beat.request, beat.membership(), &beat.settings);
        let (id, is_new_group) = (&request.member_id, self.streams().topology.is_none());
        if self.group.members.is_empty() {
            let assign_from = self.now.at.after_ms(settings.initial_delay_ms.unsigned_abs().into());
            let streams = self.streams_mut();
            (streams.assign_from, streams.shutdown_by) = (Some(assign_from), None);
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
        self.set_timer(
            MemberTimeoutKind::Session,
            id,
            Some(self.consumer_config.session_timeout_ms),
        );
        if !self.entries.is_empty() {
            self.streams_mut().is_configured = true;
        }

        let member = self.group.members.get(id).cloned().unwrap_or_default();
        let is_changed = membership.joins() || member.current.assigned != before.current.assigned;
        let endpoint =
            |member: &ConsumerGroupMember| member.metadata.streams.as_ref()?.endpoint.clone();
        if !is_new_group
            && (endpoint(&member) != endpoint(&before)
                || (is_changed && endpoint(&member).is_some()))
        {
            let streams = self.streams_mut();
            streams.endpoints_epoch = streams.endpoints_epoch.wrapping_add(1);
        }
        let endpoints_epoch = self.streams().endpoints_epoch;
        let needs_endpoints = request.endpoint_information_epoch != endpoints_epoch
            || (is_new_group && endpoint(&member).is_some());
        let statuses = [layout.problem.clone(), delay]
            .into_iter()
            .flatten()
            .chain(self.member_statuses(beat, &member, &topology));
        let mut response = HeartbeatResponse {
            member_id: id.clone(),
            member_epoch: member.current.epoch,
            heartbeat_interval_ms: self.consumer_config.heartbeat_interval_ms,
            task_offset_interval_ms: settings.task_offset_interval_ms,
            acceptable_recovery_lag: settings.acceptable_recovery_lag,
            status: Some(statuses.collect()),
            endpoint_information_epoch: endpoints_epoch,
            partitions_by_user_endpoint: needs_endpoints
                .then(|| self.endpoints(&topology, &layout)),
            ..Default::default()
        };
        if is_changed
            || may_have_lost_response(request.member_epoch, owned.as_deref(), &before.current)
        {
            if !is_changed {
                crate::mark!(StreamsTasksResent);
            }
            let lists = tasks::to_lists(&topology, &without_epochs(&member.current.assigned));
            response.active_tasks = Some(lists.active_tasks);
            response.standby_tasks = Some(lists.standby_tasks);
            response.warmup_tasks = Some(lists.warmup_tasks);
        }
        Ok(StreamsHeartbeatReply { response, missing_topics: layout.missing_topics })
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
        let kept_endpoint = || known.endpoint.clone().filter(|_| !membership.joins());
        metadata.streams = Some(Arc::new(StreamsMemberMetadata {
            topology_epoch: request.topology.as_ref().map_or(known.topology_epoch, |it| it.epoch),
            process: request.process_id.clone().unwrap_or_else(|| known.process.clone()),
            endpoint: request.user_endpoint.clone().or_else(kept_endpoint),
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
        for (known, sent) in
            [(&mut own.current, &request.task_offsets), (&mut own.end, &request.task_end_offsets)]
        {
            if let Some(sent) = sent {
                known.clone_from(sent);
            }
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
        let group = self.group.clone();
        let current = group
            .members
            .iter()
            .filter(|(_, member)| member.metadata.streams().topology_epoch >= topology.epoch);
        let (ids, members): (Vec<&MemberId>, Vec<MemberSpec<'_>>) = current
            .filter_map(|(id, member)| {
                let own = member.metadata.streams.as_ref()?;
                let tags = settings.rack_tags.iter().map(|key| own.tag(key)).collect();
                Some((id, MemberSpec { process: &own.process, tags, previous: group.target(id) }))
            })
            .unzip();
        let subtopologies =
            topology.subtopologies.iter().filter(|_| layout.problem.is_none()).map(|it| {
                SubtopologySpec {
                    key: Role::Active.key(&it.subtopology_id),
                    tasks: layout.tasks(it),
                    standbys: if it.state_changelog_topics.is_empty() {
                        0
                    } else {
                        settings.standby_replicas.unsigned_abs() as usize
                    },
                }
            });
        let mut targets: ChunkMap<_, _> =
            group.members.keys().map(|id| (id.clone(), PartitionsByKey::new())).collect();
        targets.extend(
            ids.into_iter().cloned().zip(assign(&members, &subtopologies.collect::<Vec<_>>())),
        );
        self.put_targets(targets);
        None
    }

    fn member_statuses(
        &self,
        beat: &StreamsHeartbeat<'_>,
        member: &ConsumerGroupMember,
        topology: &Topology,
    ) -> impl Iterator<Item = Status> {
        let own = member.metadata.streams();
        let stale = (own.topology_epoch < topology.epoch).then(|| {
            let detail = format!(
                "The member's topology epoch {} is behind the group's, {}.",
                own.topology_epoch, topology.epoch
            );
            status(StatusCode::StaleTopology, detail)
        });
        let shutdown = self.streams().shutdown_by.as_ref().map(|by| {
            status(
                StatusCode::ShutdownApplication,
                format!("Member {by} had a fatal error and asked the application to shut down."),
            )
        });
        let lacking: Vec<&str> = beat
            .settings
            .rack_tags
            .iter()
            .map(|key| &**key)
            .filter(|key| own.tag(key).is_none())
            .collect();
        let tags = (beat.version >= 1 && !lacking.is_empty()).then(|| {
            status(
                StatusCode::MissingClientTags,
                format!("The member lacks the client tags {}.", listed(lacking.into_iter())),
            )
        });
        [stale, shutdown, tags].into_iter().flatten()
    }

    /// Returns the source partitions of the tasks of each member that has an endpoint.
    fn endpoints(&self, topology: &Topology, layout: &Layout<'_>) -> Vec<EndpointPartitions> {
        let all = self.group.members.values().filter_map(|member| {
            let user_endpoint = member.metadata.streams().endpoint.clone()?;
            let [active_partitions, standby_partitions] =
                [Role::Active, Role::Standby].map(|role| {
                    let assigned = topology.subtopologies.iter().filter_map(|it| {
                        Some((it, member.current.assigned.get(&role.key(&it.subtopology_id))?))
                    });
                    let topics = assigned.flat_map(|(subtopology, tasks)| {
                        subtopology.inputs().map(move |topic| {
                            let partitions = tasks
                                .range(..layout.partitions(topic))
                                .map(|(partition, _)| *partition);
                            TopicPartitions {
                                topic: topic.clone(),
                                partitions: partitions.collect(),
                            }
                        })
                    });
                    topics.filter(|topic| !topic.partitions.is_empty()).collect()
                });
            Some(EndpointPartitions { user_endpoint, active_partitions, standby_partitions })
        });
        all.collect()
    }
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
