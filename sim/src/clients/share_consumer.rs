//! A member of a share group that reads the main topic with `read_committed`. It accepts, releases,
//! rejects and renews records, and also stalls, crashes and acknowledges late.

use std::collections::VecDeque;

use kacrab_protocol::generated as k;
use kacrab_protocol::{KafkaString, KafkaUuid};
use verdict_core::io::ConnId;
use verdict_core::wire::{Request, Response};

use super::connections::ClientSession;
use super::error_codes::{NONE, TOPIC_ALREADY_EXISTS};
use super::share_script::{ACCEPT, REJECT, RELEASE, RENEW, ShareOp};
use super::{TOPIC, find_coordinator, metadata, text};
use crate::choices::{Choices, Label};
use crate::env::Env;
use crate::history::{ClientId, Event, PartitionNumber, ShareEvent, parse_batches};

pub(crate) const GROUP: &str = "queue";
const DEAD_LETTERS: &str = "dlq.queue";
const LOCK_MS: u64 = 1_000;
const HEARTBEAT_US: u64 = 600_000;

/// The broker properties of a world with share consumers.
pub(crate) const PROPERTIES: [(&str, &str); 10] = [
    ("group.share.min.record.lock.duration.ms", "1000"),
    ("group.share.record.lock.duration.ms", "1000"),
    ("group.share.min.heartbeat.interval.ms", "600"),
    ("group.share.heartbeat.interval.ms", "600"),
    ("group.share.min.session.timeout.ms", "2500"),
    ("group.share.session.timeout.ms", "2500"),
    ("group.share.assignment.interval.ms", "0"),
    ("share.coordinator.state.topic.num.partitions", "2"),
    ("share.coordinator.state.topic.prune.interval.ms", "1700"),
    ("share.coordinator.snapshot.update.records.per.snapshot", "3"),
];

/// The requests that precede the first heartbeat.
const SETUP_STEPS: u8 = 4;

#[derive(Clone, Debug)]
enum ShareCall {
    Setup,
    Heartbeat,
    Fetch(PartitionNumber),
    Acknowledge(PartitionNumber, Vec<(i64, i8)>),
    Lag,
}

/// A member of a share group.
#[derive(Clone, Debug)]
pub struct ShareConsumer {
    client: ClientId,
    session: ClientSession<ShareCall>,
    setup_step: u8,
    topic: KafkaUuid,
    member_epoch: i32,
    was_assigned: bool,
    heartbeat_us: u64,
    /// The next epoch of the share session for each partition. Each session has its own member id.
    epochs: Vec<i32>,
    held: Option<(PartitionNumber, Vec<i64>)>,
    next_us: u64,
    /// The partitions whose last fetch was empty, once the member is finishing the remaining records.
    draining: Option<Vec<bool>>,
    done: bool,
    /// The remaining operations in a scenario. Without them, the member draws its operations.
    script: Option<VecDeque<ShareOp>>,
}

impl ShareConsumer {
    pub(crate) fn new(client: ClientId, parts: PartitionNumber) -> Self {
        Self {
            client,
            session: ClientSession::new(client, 1).with_request_timeout(3_000_000),
            setup_step: 0,
            topic: KafkaUuid::default(),
            member_epoch: 0,
            was_assigned: false,
            heartbeat_us: 0,
            epochs: vec![0; usize::from(parts)],
            held: None,
            next_us: 0,
            draining: None,
            done: false,
            script: None,
        }
    }

    pub(crate) fn with_script(self, ops: VecDeque<ShareOp>) -> Self {
        Self { script: Some(ops), ..self }
    }

    pub(crate) fn has_scripted_work(&self) -> bool {
        self.script.as_ref().is_some_and(|ops| !ops.is_empty() || !self.session.is_idle())
    }

    pub(super) const fn is_done(&self) -> bool {
        self.done
    }

    /// Accepts all remaining records, until the group has no lag.
    pub(crate) fn drain(&mut self, env: &mut Env) {
        self.script = None;
        (self.draining, self.done) = (Some(vec![false; self.epochs.len()]), false);
        env.wake(self.client, env.now_us);
    }

    pub(super) fn wake(&mut self, env: &mut Env) {
        if let Some(call) = self.session.wake(env) {
            self.on_lost(env, &call.kind);
        }
        if self.done || !self.session.is_idle() || env.now_us < self.next_us {
            return;
        }
        if self.held.is_some() && env.client_faults(self.client) {
            self.crash(env);
        }
        let (kind, version, request) = if self.setup_step < SETUP_STEPS {
            let (version, request) = setup_request(self.setup_step, env.is_cluster());
            (ShareCall::Setup, version, request)
        } else if self.script.is_some() && self.was_assigned {
            let Some(call) = self.next_scripted(env) else { return };
            call
        } else if let Some((part, offsets)) = self.held.take() {
            let chosen = self.draw_acknowledgements(env, &offsets);
            self.acknowledge(env, part, chosen)
        } else if !self.was_assigned || env.now_us >= self.heartbeat_us {
            (ShareCall::Heartbeat, 1, self.heartbeat())
        } else if self.draining.as_ref().is_some_and(|empty| empty.iter().all(|it| *it)) {
            (ShareCall::Lag, 1, describe_offsets())
        } else {
            self.draw_fetch(env)
        };
        self.session.call_within(env, kind, version, request, 0);
    }

    fn crash(&mut self, env: &mut Env) {
        env.note_client_crash(self.client);
        self.session.abandon(env);
        self.held = None;
        self.epochs.fill(0);
    }

    /// Runs the script up to its next request. A fetch stays in the script until it has succeeded.
    fn next_scripted(&mut self, env: &mut Env) -> Option<(ShareCall, i16, Request)> {
        loop {
            let script = self.script.as_mut()?;
            match *script.front()? {
                ShareOp::Fetch(part) => return Some(self.fetch(part, 500, 0)),
                ShareOp::Until(ms) if env.now_us < ms * 1_000 => {
                    env.wake(self.client, ms * 1_000);
                    return None;
                }
                _ => {}
            }
            match (script.pop_front()?, self.held.clone()) {
                (ShareOp::Crash, _) => self.crash(env),
                (ShareOp::Acknowledge { kind, offset }, Some((part, held))) => {
                    let offsets = offset.map_or(held, |offset| vec![offset]);
                    let chosen = offsets.into_iter().map(|offset| (offset, kind)).collect();
                    return Some(self.acknowledge(env, part, chosen));
                }
                _ => {}
            }
        }
    }

    fn member(&self, part: PartitionNumber) -> KafkaString {
        text(&format!("c{}-{part}", self.client))
    }

    fn heartbeat(&self) -> Request {
        Request::ShareGroupHeartbeat(k::ShareGroupHeartbeatRequestData {
            group_id: text(GROUP),
            member_id: self.member(0),
            member_epoch: self.member_epoch,
            subscribed_topic_names: Some(vec![text(TOPIC)]),
            ..Default::default()
        })
    }

    fn draw_fetch(&self, env: &mut Env) -> (ShareCall, i16, Request) {
        let mut draw = |label, bound| env.choices.of(self.client).below(label, bound) as usize;
        let unfinished = self.draining.as_ref().and_then(|empty| empty.iter().position(|it| !it));
        let part = unfinished.unwrap_or_else(|| draw(Label::Target, self.epochs.len() as u32))
            as PartitionNumber;
        let max_records =
            if unfinished.is_some() { 500 } else { [20, 3, 1][draw(Label::Count, 3)] };
        self.fetch(part, max_records, draw(Label::Operation, 2) as i8)
    }

    fn fetch(
        &self,
        part: PartitionNumber,
        max_records: i32,
        mode: i8,
    ) -> (ShareCall, i16, Request) {
        use k::share_fetch_request::{FetchPartition, FetchTopic};
        let partitions =
            vec![FetchPartition { partition_index: part.into(), ..Default::default() }];
        let request = k::ShareFetchRequestData {
            group_id: Some(text(GROUP)),
            member_id: Some(self.member(part)),
            share_session_epoch: self.epochs[usize::from(part)],
            max_wait_ms: 200,
            min_bytes: 1,
            max_bytes: 1 << 20,
            max_records,
            batch_size: 4,
            share_acquire_mode: mode,
            topics: vec![FetchTopic { topic_id: self.topic, partitions, ..Default::default() }],
            ..Default::default()
        };
        (ShareCall::Fetch(part), 2, Request::ShareFetch(request))
    }

    fn draw_acknowledgements(&self, env: &mut Env, offsets: &[i64]) -> Vec<(i64, i8)> {
        let kinds: &[i8] = if self.draining.is_some() {
            &[ACCEPT]
        } else {
            &[ACCEPT, ACCEPT, ACCEPT, RELEASE, RELEASE, REJECT, RENEW]
        };
        let mut kind = || {
            kinds[env.choices.of(self.client).below(Label::Operation, kinds.len() as u32) as usize]
        };
        offsets.iter().map(|offset| (*offset, kind())).collect()
    }

    fn acknowledge(
        &self,
        env: &mut Env,
        part: PartitionNumber,
        chosen: Vec<(i64, i8)>,
    ) -> (ShareCall, i16, Request) {
        use k::share_acknowledge_request::{
            AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
        };
        let finishing = chosen.iter().filter(|(_, kind)| [ACCEPT, REJECT].contains(kind));
        env.note(
            self.client,
            Event::Share(ShareEvent::Finishing {
                part,
                offsets: finishing.map(|(offset, _)| *offset).collect(),
            }),
        );
        let batches = chosen.iter().map(|&(offset, kind)| AcknowledgementBatch {
            first_offset: offset,
            last_offset: offset,
            acknowledge_types: vec![kind],
            ..Default::default()
        });
        let partitions = vec![AcknowledgePartition {
            partition_index: part.into(),
            acknowledgement_batches: batches.collect(),
            ..Default::default()
        }];
        let request = k::ShareAcknowledgeRequestData {
            group_id: Some(text(GROUP)),
            member_id: Some(self.member(part)),
            share_session_epoch: self.epochs[usize::from(part)],
            is_renew_ack: true,
            topics: vec![AcknowledgeTopic {
                topic_id: self.topic,
                partitions,
                ..Default::default()
            }],
            ..Default::default()
        };
        (ShareCall::Acknowledge(part, chosen), 2, Request::ShareAcknowledge(request))
    }

    pub(super) fn on_disconnect(&mut self, env: &mut Env, conn: ConnId) {
        self.session.on_disconnect(env, conn);
    }

    fn on_lost(&mut self, env: &mut Env, call: &ShareCall) {
        if let ShareCall::Fetch(part) | ShareCall::Acknowledge(part, _) = *call {
            self.epochs[usize::from(part)] = 0;
        }
        if let ShareCall::Fetch(part) = *call {
            env.note(self.client, Event::Share(ShareEvent::FetchLost { part }));
        }
    }

    pub(super) fn on_response(
        &mut self,
        env: &mut Env,
        conn: ConnId,
        corr: u32,
        response: Response,
    ) {
        let Some((_, call)) = self.session.take(conn, corr) else { return };
        let mut code = NONE;
        response.for_each_error(|error| code = error);
        let mut think_ms = env.choices.of(self.client).between(Label::Think, 1, 60);
        if code != NONE {
            self.session.invalidate_route(env, &call);
        }
        match (call.kind, response) {
            (ShareCall::Setup, response) if [NONE, TOPIC_ALREADY_EXISTS].contains(&code) => {
                if let Response::Metadata(data) = response {
                    self.topic = data.topics[0].topic_id;
                }
                self.setup_step += 1;
            }
            (ShareCall::Heartbeat, Response::ShareGroupHeartbeat(data)) => {
                (self.member_epoch, self.heartbeat_us) =
                    (data.member_epoch, env.now_us + HEARTBEAT_US);
                self.was_assigned |=
                    data.assignment.is_some_and(|it| !it.topic_partitions.is_empty());
            }
            (ShareCall::Fetch(part), Response::ShareFetch(data)) => {
                self.advance_session(part, data.error_code);
                self.on_records(env, part, &data, call.asked_us);
                if let Some(script) = self.script.as_mut()
                    && code == NONE
                {
                    script.pop_front();
                }
                self.draining.iter_mut().for_each(|empty| {
                    empty[usize::from(part)] = code == NONE && self.held.is_none();
                });
                if self.held.is_some()
                    && self.draining.is_none()
                    && env.choices.of(self.client).below(Label::Think, 12) == 11
                {
                    think_ms += LOCK_MS;
                }
            }
            (ShareCall::Acknowledge(part, chosen), Response::ShareAcknowledge(data)) => {
                self.advance_session(part, data.error_code);
                if code == NONE {
                    self.on_acknowledged(env, part, &chosen, call.asked_us);
                }
            }
            (ShareCall::Lag, Response::DescribeShareGroupOffsets(data)) => {
                let mut partitions =
                    data.groups.iter().flat_map(|it| &it.topics).flat_map(|it| &it.partitions);
                self.done = code == NONE && partitions.all(|it| it.lag <= 0);
                self.draining.iter_mut().for_each(|empty| empty.fill(false));
            }
            _ => {}
        }
        self.next_us = env.now_us + think_ms * 1_000;
        env.wake(self.client, self.next_us);
    }

    fn on_acknowledged(
        &mut self,
        env: &mut Env,
        part: PartitionNumber,
        chosen: &[(i64, i8)],
        asked_us: u64,
    ) {
        let of = |kinds: &[i8]| {
            chosen
                .iter()
                .filter(|(_, it)| kinds.contains(it))
                .map(|(offset, _)| *offset)
                .collect::<Vec<_>>()
        };
        let finished = of(&[ACCEPT, REJECT]);
        let held = of(&[ACCEPT, RELEASE, REJECT, RENEW]);
        env.note(
            self.client,
            Event::Share(ShareEvent::Acknowledged { part, held, finished, asked_us }),
        );
        let kept = self.held.take().into_iter().flat_map(|(_, held)| held);
        let kept = kept.filter(|it| chosen.iter().all(|(offset, _)| offset != it));
        let mut kept: Vec<_> = kept.chain(of(&[RENEW])).collect();
        kept.sort_unstable();
        self.held = (!kept.is_empty()).then_some((part, kept));
    }

    fn advance_session(&mut self, part: PartitionNumber, code: i16) {
        let epoch = &mut self.epochs[usize::from(part)];
        *epoch = if code == NONE { *epoch + 1 } else { 0 };
    }

    fn on_records(
        &mut self,
        env: &mut Env,
        part: PartitionNumber,
        data: &k::ShareFetchResponseData,
        asked_us: u64,
    ) {
        let Some(data) = data.responses.first().and_then(|topic| topic.partitions.first()) else {
            return;
        };
        let acquired = data.acquired_records.iter().flat_map(|it| {
            (it.first_offset..=it.last_offset).map(|offset| (offset, it.delivery_count))
        });
        let acquired: Vec<_> = acquired.collect();
        if acquired.is_empty() {
            return;
        }
        self.held = Some((part, acquired.iter().map(|(offset, _)| *offset).collect()));
        let batches = parse_batches(data.records.clone().unwrap_or_default()).unwrap_or_default();
        env.note(
            self.client,
            Event::Share(ShareEvent::Delivered { part, acquired, batches, asked_us }),
        );
    }
}

fn describe_offsets() -> Request {
    let group = k::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup {
        group_id: text(GROUP),
        topics: None,
        ..Default::default()
    };
    Request::DescribeShareGroupOffsets(k::DescribeShareGroupOffsetsRequestData {
        groups: vec![group],
        ..Default::default()
    })
}

fn setup_request(step: u8, is_cluster: bool) -> (i16, Request) {
    use k::create_topics_request::{CreatableTopic, CreatableTopicConfig};
    use k::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
    match step {
        0 => (12, metadata(TOPIC)),
        1 => (4, find_coordinator(GROUP, 0)),
        2 => {
            let enable = CreatableTopicConfig {
                name: text("errors.deadletterqueue.group.enable"),
                value: Some(text("true")),
                ..Default::default()
            };
            let topic = CreatableTopic {
                name: text(DEAD_LETTERS),
                num_partitions: 1 + i32::from(is_cluster),
                replication_factor: 1,
                configs: vec![enable],
                ..Default::default()
            };
            (
                7,
                Request::CreateTopics(k::CreateTopicsRequestData {
                    topics: vec![topic],
                    timeout_ms: 5_000,
                    ..Default::default()
                }),
            )
        }
        _ => {
            let configs = [
                ("share.auto.offset.reset", "earliest"),
                ("share.isolation.level", "read_committed"),
                ("errors.deadletterqueue.topic.name", DEAD_LETTERS),
                ("errors.deadletterqueue.copy.record.enable", "true"),
            ];
            let configs = configs.map(|(name, value)| AlterableConfig {
                name: text(name),
                value: Some(text(value)),
                ..Default::default()
            });
            let group = AlterConfigsResource {
                resource_type: 32,
                resource_name: text(GROUP),
                configs: configs.into(),
                ..Default::default()
            };
            (
                1,
                Request::IncrementalAlterConfigs(k::IncrementalAlterConfigsRequestData {
                    resources: vec![group],
                    ..Default::default()
                }),
            )
        }
    }
}
