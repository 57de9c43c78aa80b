//! A stream thread in a streams group. It is slow to close revoked tasks, and also stalls, crashes and
//! leaves. Once faults have stopped, it waits until the group is stable with all its tasks, and leaves.

use std::sync::Arc;

use verdict_collections::ChunkMap;
use verdict_core::io::ConnId;
use verdict_core::wire::streams::{
    DescribeRequest, DescribedGroup, HeartbeatRequest, HeartbeatResponse, Subtopology, TaskIds,
    TopicInfo, Topology,
};
use verdict_core::wire::{Request, Response, code_of};

use super::client::connections::ClientSession;
use super::client::error_codes::{
    FENCED_INSTANCE_ID, FENCED_MEMBER_EPOCH, GROUP_ID_NOT_FOUND, NONE, UNKNOWN_MEMBER_ID,
};
use crate::env::Env;
use crate::faults::choices::{ChoiceSource, Choices, Label};
use crate::history::{ClientId, Event, RunningTask, StreamsHeartbeat};
use crate::requests::{TOPIC, find_coordinator};
use crate::workloads::spec::{Keys, Setup};
use crate::workloads::{Client, Role, Workload};

const GROUP: &str = "application";
/// The number of stateful tasks.
const REPARTITIONED: usize = 3;

/// The broker properties of a world with a streams group.
pub(crate) const PROPERTIES: [(&str, &str); 7] = [
    ("group.streams.min.heartbeat.interval.ms", "300"),
    ("group.streams.heartbeat.interval.ms", "300"),
    ("group.streams.min.session.timeout.ms", "2500"),
    ("group.streams.session.timeout.ms", "2500"),
    ("group.streams.assignment.interval.ms", "200"),
    ("group.streams.initial.rebalance.delay.ms", "100"),
    ("group.streams.num.standby.replicas", "1"),
];

#[derive(Clone, Copy, Debug)]
enum StreamsCall {
    FindCoordinator,
    Heartbeat,
    Leave,
    Describe,
}

/// A member of a streams group.
#[derive(Clone, Debug)]
pub(crate) struct StreamsMember {
    client: ClientId,
    /// Its position among the group's members. The first is static, and two form a process.
    pub(crate) index: u8,
    session: ClientSession<StreamsCall>,
    next: StreamsCall,
    next_us: u64,
    /// The number of restarts, which is part of the member id.
    incarnation: u32,
    epoch: i32,
    running: Vec<RunningTask>,
    /// The latest assignment, until the member has applied it.
    assigned: Option<Vec<RunningTask>>,
    /// The time until which a scenario makes the member keep its first tasks.
    hold_until_us: u64,
    healed: bool,
    done: bool,
}

impl StreamsMember {
    pub(crate) fn new(client: ClientId, index: u8) -> Self {
        Self {
            client,
            index,
            session: ClientSession::new(client, 1),
            next: StreamsCall::FindCoordinator,
            next_us: 0,
            incarnation: 0,
            epoch: 0,
            running: Vec::new(),
            assigned: None,
            hold_until_us: 0,
            healed: false,
            done: false,
        }
    }

    pub(crate) const fn start_at(&mut self, ms: u64) {
        self.next_us = ms * 1_000;
    }

    pub(crate) const fn hold_until(&mut self, ms: u64) {
        self.hold_until_us = ms * 1_000;
    }

    fn restart(&mut self) {
        (self.epoch, self.assigned, self.next) = (0, None, StreamsCall::Heartbeat);
        self.incarnation += 1;
        self.running.clear();
    }

    fn heartbeat(&self, member_epoch: i32) -> Request {
        let list = |active: bool| {
            let mut by_subtopology = ChunkMap::<u8, Vec<i32>>::new();
            for task in self.running.iter().filter(|task| task.active == active) {
                by_subtopology.entry(task.subtopology).or_default().push(task.partition);
            }
            let ids = |(id, partitions): (u8, _)| TaskIds {
                subtopology_id: id.to_string().into(),
                partitions,
            };
            Some(by_subtopology.into_iter().map(ids).collect())
        };
        Request::StreamsGroupHeartbeat(Box::new(HeartbeatRequest {
            group_id: GROUP.into(),
            member_id: format!("c{}-{}", self.client, self.incarnation).into(),
            member_epoch,
            instance_id: (self.index == 0).then(|| "static".into()),
            rebalance_timeout_ms: 1_500,
            topology: (member_epoch == 0).then(topology),
            active_tasks: list(true),
            standby_tasks: list(false),
            warmup_tasks: Some(Vec::new()),
            process_id: Some(format!("p{}", self.index / 2).into()),
            ..Default::default()
        }))
    }

    fn on_heartbeat(&mut self, env: &mut Env, data: &HeartbeatResponse) {
        self.epoch = data.member_epoch;
        if let (Some(active), Some(standby)) = (&data.active_tasks, &data.standby_tasks) {
            let tasks =
                [(active, true), (standby, false)].into_iter().flat_map(|(list, active)| {
                    list.iter().flat_map(move |ids| {
                        let subtopology = u8::from(&*ids.subtopology_id == "1");
                        ids.partitions.iter().map(move |&partition| RunningTask {
                            subtopology,
                            partition,
                            active,
                            since_us: 0,
                        })
                    })
                });
            self.assigned = Some(tasks.collect());
        }
        let mut one_in =
            |count| env.choices.of(self.client).below(Label::Operation, count) == count - 1;
        let is_slow = one_in(2);
        let leaves = one_in(12);
        let is_slow = is_slow || (env.now_us < self.hold_until_us && !self.running.is_empty());
        if let Some(assigned) = self.assigned.take_if(|_| self.healed || !is_slow) {
            let known = |task: RunningTask| {
                self.running
                    .iter()
                    .find(|other| RunningTask { since_us: 0, ..**other } == task)
                    .copied()
            };
            self.running = assigned
                .into_iter()
                .map(|task| known(task).unwrap_or(RunningTask { since_us: env.now_us, ..task }))
                .collect();
        }
        if self.healed {
            self.next = StreamsCall::Describe;
        } else if leaves {
            self.next = StreamsCall::Leave;
        }
    }
}

impl Workload for StreamsMember {
    fn role(&self) -> Role {
        Role {
            stem: Some("member"),
            needs_durability: true,
            ..Role::new("stream thread", "a member of a streams group")
        }
    }

    fn describe(&self) -> Option<Keys> {
        Some(
            Keys::of_kind("streams")
                .table("settings", Keys::default().number("index", self.index, -1)),
        )
    }

    fn wake(&mut self, env: &mut Env) {
        self.session.wake(env);
        if self.done || !self.session.is_idle() {
            return;
        }
        if env.now_us < self.next_us {
            if matches!(self.next, StreamsCall::FindCoordinator) {
                env.wake(self.client, self.next_us);
            }
            return;
        }
        if !self.running.is_empty() && env.client_faults(self.client) {
            env.note_client_crash(self.client);
            self.session.abandon(env);
            self.restart();
        }
        let (version, request) = match self.next {
            StreamsCall::FindCoordinator => (4, find_coordinator(GROUP, 0)),
            StreamsCall::Heartbeat => (1, self.heartbeat(self.epoch)),
            StreamsCall::Leave => {
                self.running.clear();
                (0, self.heartbeat(if self.index == 0 && !self.healed { -2 } else { -1 }))
            }
            StreamsCall::Describe => (
                1,
                Request::StreamsGroupDescribe(DescribeRequest {
                    group_ids: vec![GROUP.into()],
                    ..Default::default()
                }),
            ),
        };
        self.session.call_within(env, self.next, version, request, 0);
    }

    fn on_response(&mut self, env: &mut Env, conn: ConnId, corr: u32, response: Response) {
        let Some((_, call)) = self.session.take(conn, corr) else { return };
        let code = code_of(&response);
        if code != NONE {
            self.session.invalidate_route(env, &call);
        }
        let is_out =
            [FENCED_INSTANCE_ID, FENCED_MEMBER_EPOCH, GROUP_ID_NOT_FOUND, UNKNOWN_MEMBER_ID]
                .contains(&code);
        match (call.kind, response) {
            (StreamsCall::FindCoordinator, _) if code == NONE => self.next = StreamsCall::Heartbeat,
            (StreamsCall::Heartbeat, _) if is_out => self.restart(),
            (StreamsCall::Heartbeat, Response::StreamsGroupHeartbeat(data)) if code == NONE => {
                let beat = StreamsHeartbeat {
                    process: self.index / 2,
                    tasks: self.running.clone(),
                    asked_us: call.asked_us,
                };
                env.note(self.client, Event::Streams(beat));
                self.on_heartbeat(env, &data);
            }
            (StreamsCall::Leave, _) if code == NONE || is_out => {
                self.done = self.healed;
                self.restart();
            }
            (StreamsCall::Describe, Response::StreamsGroupDescribe(data)) => {
                let parts = env.settings.parts.into();
                let is_done = data.groups.iter().all(|group| is_complete(group, parts));
                self.next = if is_done { StreamsCall::Leave } else { StreamsCall::Heartbeat };
            }
            _ => {}
        }
        self.next_us =
            env.now_us + env.choices.of(self.client).between(Label::Think, 20, 300) * 1_000;
        env.wake(self.client, self.next_us);
    }

    fn on_disconnect(&mut self, env: &mut Env, conn: ConnId) {
        self.session.on_disconnect(env, conn);
    }

    fn heal(&mut self, _: &mut Env) {
        self.healed = true;
    }

    fn is_done(&self) -> bool {
        self.done
    }

    fn properties(&self) -> Vec<(&'static str, &'static str)> {
        PROPERTIES.into()
    }

    fn waits_for(&self) -> String {
        "is waiting for its streams group to have all its tasks".to_owned()
    }
}

/// Returns whether the group is stable, every task is active, and every stateful one has its standby.
fn is_complete(group: &DescribedGroup, partitions: usize) -> bool {
    let count = |list: &[TaskIds], id: &str| -> usize {
        list.iter().filter(|ids| &*ids.subtopology_id == id).map(|ids| ids.partitions.len()).sum()
    };
    let stateful = |list| count(list, "1");
    let members = || group.members.iter();
    let assignments = || members().map(|member| &member.assignment);
    let has_two_processes =
        members().any(|member| member.process_id != group.members[0].process_id);
    &*group.group_state == "Stable"
        && assignments().map(|tasks| count(&tasks.active_tasks, "0")).sum::<usize>() == partitions
        && assignments().map(|tasks| stateful(&tasks.active_tasks)).sum::<usize>() == REPARTITIONED
        && assignments().map(|tasks| stateful(&tasks.standby_tasks)).sum::<usize>()
            == REPARTITIONED * usize::from(has_two_processes)
}

fn topology() -> Topology {
    let topic = |name: &str, partitions| TopicInfo {
        name: format!("{GROUP}-{name}").into(),
        partitions,
        ..Default::default()
    };
    let repartition = topic("repartition", REPARTITIONED as i32);
    let reader = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec![Arc::from(TOPIC)],
        repartition_sink_topics: vec![repartition.name.clone()],
        ..Default::default()
    };
    let counter = Subtopology {
        subtopology_id: "1".into(),
        repartition_source_topics: vec![repartition],
        state_changelog_topics: vec![topic("changelog", 0)],
        ..Default::default()
    };
    Topology { epoch: 0, subtopologies: vec![reader, counter] }
}

/// Adds three or four members to one world in eight.
pub(crate) fn draw(setup: Setup, choices: &mut ChoiceSource) -> Vec<Client> {
    let members = choices.of(setup.id).weighted(Label::ClientKind, &[(14, 0), (1, 3), (1, 4)]);
    (0..members)
        .map(|index| Client::new(StreamsMember::new(setup.id + ClientId::from(index), index)))
        .collect()
}
