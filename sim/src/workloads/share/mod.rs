//! A member of a share group that reads the main topic. It accepts, releases,
//! rejects and renews records, and also stalls, crashes and acknowledges late.

pub(crate) mod model;
pub(crate) mod requests;
pub(crate) mod script;

use std::collections::VecDeque;

use kacrab_protocol::{KafkaString, KafkaUuid, generated as k};
use verdict_collections::ChunkMap;
use verdict_core::io::ConnId;
use verdict_core::wire::{Request, Response};

use self::model::{ACCEPT, Delivery, REJECT, RELEASE, RENEW, SharedOffset};
use self::requests as ask;
use self::requests::{Acknowledgements, DeadLetterTopic, SETUP_STEPS, ShareSession};
use self::script::ShareOp;
use super::client::connections::ClientSession;
use super::client::error_codes::{NONE, TOPIC_ALREADY_EXISTS};
use crate::env::Env;
use crate::env::configs::catalog::CHANGING_GROUP;
use crate::env::final_read::FinalRead;
use crate::faults::choices::{ChoiceSource, Choices, Label};
use crate::history::{ClientId, Event, ObservedBatch, PartitionNumber, ShareEvent, parse_batches};
use crate::oracles::HarnessCheck;
use crate::requests::{TOPIC, text};
use crate::workloads::share::model::ShareModel;
use crate::workloads::spec::{Keys, Setup};
use crate::workloads::{Client, Role, Workload};

pub(crate) const GROUP: &str = "queue";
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

#[derive(Clone, Debug)]
enum ShareCall {
    Setup,
    Heartbeat,
    Leave,
    Fetch { parts: Vec<PartitionNumber>, acknowledged: Vec<Acknowledgements> },
    Acknowledge(Vec<Acknowledgements>),
    Lag,
    DeadLetters(PartitionNumber),
}

/// A request with its purpose and its version.
type NextCall = (ShareCall, i16, Request);

/// A member of a share group.
#[derive(Clone, Debug)]
pub(crate) struct ShareConsumer {
    client: ClientId,
    group: &'static str,
    /// Whether the simulator's model follows the group, which includes its dead letters.
    pub(crate) is_modelled: bool,
    session: ClientSession<ShareCall>,
    setup_step: u8,
    topic: KafkaUuid,
    member_epoch: i32,
    was_assigned: bool,
    heartbeat_us: u64,
    /// The next epoch of the share session for each partition. Each session has its own member id.
    epochs: Vec<i32>,
    /// The partition whose session made the last fetch. It may have fetched the others too.
    current: PartitionNumber,
    held: ChunkMap<PartitionNumber, Vec<i64>>,
    /// The next offset in each partition of the dead-letter topic.
    letter_positions: [i64; 2],
    /// The partition of that topic to read next, once the group has no lag.
    next_letters: Option<PartitionNumber>,
    unfinished: Option<String>,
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
            group: GROUP,
            is_modelled: false,
            current: 0,
            held: ChunkMap::new(),
            letter_positions: [0; 2],
            next_letters: None,
            unfinished: None,
            next_us: 0,
            draining: None,
            done: false,
            script: None,
        }
    }

    pub(crate) fn with_changing_settings(client: ClientId, parts: PartitionNumber) -> Self {
        Self { group: CHANGING_GROUP, is_modelled: true, ..Self::new(client, parts) }
    }

    /// Returns whether the group has the settings that a history assumes.
    pub(crate) fn is_in_history(&self) -> bool {
        self.group == GROUP
    }

    fn note(&self, env: &mut Env, event: ShareEvent) {
        if self.is_in_history() {
            env.note(self.client, Event::Share(event));
        } else {
            env.trace_line(self.client, || event.to_string());
        }
    }

    const fn shared(&self, part: PartitionNumber, offset: i64) -> SharedOffset {
        SharedOffset { group: self.group, part, offset }
    }

    fn letter_topic(&self, env: &Env) -> DeadLetterTopic {
        let keeps_records = self.is_modelled || env.configs.is_some();
        DeadLetterTopic { partitions: 1 + PartitionNumber::from(env.is_cluster()), keeps_records }
    }

    pub(crate) fn with_script(self, ops: VecDeque<ShareOp>) -> Self {
        Self { script: Some(ops), ..self }
    }

    /// Accepts all remaining records, until the group has no lag.
    pub(crate) fn drain(&mut self, env: &mut Env) {
        self.script = None;
        (self.draining, self.done) = (Some(vec![false; self.epochs.len()]), false);
        env.wake(self.client, env.now_us);
    }

    fn crash(&mut self, env: &mut Env) {
        env.note_client_crash(self.client);
        self.session.abandon(env);
        self.held.clear();
        self.epochs.fill(0);
    }

    /// Runs the script up to its next request. A fetch stays in the script until it has succeeded.
    fn next_scripted(&mut self, env: &mut Env) -> Option<NextCall> {
        loop {
            let script = self.script.as_mut()?;
            match *script.front()? {
                ShareOp::Fetch(part) => {
                    self.current = part;
                    let request = Request::ShareFetch(self.share_session().fetch(&[part], &[]));
                    return Some((
                        ShareCall::Fetch { parts: vec![part], acknowledged: Vec::new() },
                        2,
                        request,
                    ));
                }
                ShareOp::Until(ms) if env.now_us < ms * 1_000 => {
                    env.wake(self.client, ms * 1_000);
                    return None;
                }
                _ => {}
            }
            match (script.pop_front()?, self.held.clone().into_iter().next()) {
                (ShareOp::Crash, _) => self.crash(env),
                (ShareOp::Heartbeat, _) => {
                    return Some((ShareCall::Heartbeat, 1, self.heartbeat()));
                }
                (ShareOp::Leave, _) => {
                    self.member_epoch = -1;
                    let request = self.heartbeat();
                    self.member_epoch = 0;
                    return Some((ShareCall::Leave, 1, request));
                }
                (ShareOp::Acknowledge { kind, offset }, Some((part, held))) => {
                    self.current = part;
                    let offsets = offset.map_or(held, |offset| vec![offset]);
                    let chosen = offsets.into_iter().map(|offset| (offset, kind)).collect();
                    return Some(self.acknowledge(env, vec![Acknowledgements { part, chosen }]));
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
            group_id: text(self.group),
            member_id: self.member(0),
            member_epoch: self.member_epoch,
            subscribed_topic_names: Some(vec![text(TOPIC)]),
            ..Default::default()
        })
    }

    fn share_session(&self) -> ShareSession<'static> {
        let epoch = self.epochs[usize::from(self.current)];
        ShareSession {
            group: self.group,
            member: self.member(self.current),
            epoch,
            topic: self.topic,
        }
    }

    /// Returns all partitions, starting with the one whose leader has the current session.
    fn all_partitions(&self) -> Vec<PartitionNumber> {
        (self.current..self.epochs.len() as PartitionNumber).chain(0..self.current).collect()
    }

    fn draw_fetch(&mut self, env: &mut Env) -> NextCall {
        let unfinished =
            self.draining.as_ref().and_then(|empty| empty.iter().position(|is_empty| !is_empty));
        let fetches_all = unfinished.is_none() && env.draws_batch(self.client);
        let mut draw = |label, bound| env.choices.of(self.client).below(label, bound) as usize;
        self.current = unfinished.unwrap_or_else(|| draw(Label::Target, self.epochs.len() as u32))
            as PartitionNumber;
        let mut parts = self.all_partitions();
        let others = if fetches_all { Vec::new() } else { parts.split_off(1) };
        let mut request = self.share_session().fetch(&parts, &[]);
        if unfinished.is_none() && !fetches_all {
            request.max_records = [20, 3, 1][draw(Label::Count, 3)];
        }
        request.share_acquire_mode = draw(Label::Operation, 2) as i8;
        if env.batches_requests && request.share_session_epoch > 0 {
            request.forgotten_topics_data.push(k::share_fetch_request::ForgottenTopic {
                topic_id: self.topic,
                partitions: others.into_iter().map(i32::from).collect(),
                ..Default::default()
            });
        }
        if !self.is_in_history() {
            ShareModel::of(&mut env.models).first_fetch_us.get_or_insert(env.now_us);
        }
        (ShareCall::Fetch { parts, acknowledged: Vec::new() }, 2, Request::ShareFetch(request))
    }

    fn draw_acknowledgements(&mut self, env: &mut Env) -> NextCall {
        const KINDS: [i8; 7] = [ACCEPT, ACCEPT, ACCEPT, RELEASE, RELEASE, REJECT, RENEW];
        // By default, real clients acknowledge with their next fetch, which cannot renew a lock.
        let also_fetches = self.draining.is_none() && env.draws_batch(self.client);
        let kinds =
            if self.draining.is_some() { 1 } else { KINDS.len() as u32 - u32::from(also_fetches) };
        let mut kind =
            || KINDS[env.choices.of(self.client).below(Label::Operation, kinds) as usize];
        let acknowledged =
            core::mem::take(&mut self.held).into_iter().map(|(part, offsets)| Acknowledgements {
                part,
                chosen: offsets.into_iter().map(|offset| (offset, kind())).collect(),
            });
        let acknowledged: Vec<_> = acknowledged.collect();
        if !also_fetches {
            return self.acknowledge(env, acknowledged);
        }
        self.note_acknowledging(env, &acknowledged);
        let parts = self.all_partitions();
        let request = Request::ShareFetch(self.share_session().fetch(&parts, &acknowledged));
        (ShareCall::Fetch { parts, acknowledged }, 2, request)
    }

    fn note_acknowledging(&self, env: &mut Env, all: &[Acknowledgements]) {
        for one in all {
            self.note(
                env,
                ShareEvent::Finishing {
                    part: one.part,
                    offsets: one.offsets_of(&[ACCEPT, REJECT]),
                },
            );
            for &(offset, kind) in &one.chosen {
                ShareModel::of(&mut env.models)
                    .on_acknowledging(self.shared(one.part, offset), kind);
            }
        }
    }

    fn acknowledge(&self, env: &mut Env, all: Vec<Acknowledgements>) -> NextCall {
        self.note_acknowledging(env, &all);
        let request = self.share_session().acknowledge(&all);
        (ShareCall::Acknowledge(all), 2, request)
    }

    fn on_lost(&mut self, env: &mut Env, call: &ShareCall) {
        if let ShareCall::Fetch { .. } | ShareCall::Acknowledge(_) = call {
            self.epochs[usize::from(self.current)] = 0;
        }
        if let ShareCall::Fetch { parts, .. } = call {
            parts.iter().for_each(|&part| self.note(env, ShareEvent::FetchLost { part }));
        }
    }

    fn on_lag(
        &mut self,
        env: &mut Env,
        code: i16,
        data: &k::DescribeShareGroupOffsetsResponseData,
    ) {
        let mut partitions =
            data.groups.iter().flat_map(|group| &group.topics).flat_map(|topic| &topic.partitions);
        for found in partitions.clone().filter(|result| code == NONE && result.start_offset >= 0) {
            ShareModel::of(&mut env.models).on_start_seen(
                self.shared(found.partition_index as PartitionNumber, found.start_offset),
            );
        }
        self.unfinished = partitions.clone().find(|found| found.lag > 0).map(|found| {
            let at = self.shared(found.partition_index as PartitionNumber, found.start_offset);
            format!("sees a lag of {} from {}", found.lag, self.deliveries_of(env, at))
        });
        self.done = code == NONE && partitions.all(|result| result.lag <= 0);
        self.draining.iter_mut().for_each(|empty| empty.fill(false));
        if self.done && self.is_modelled && env.reads.is_audited {
            self.done = false;
            self.next_letters = Some(0);
        }
    }

    /// Names a record, and says whether a member has received it.
    fn deliveries_of(&self, env: &mut Env, at: SharedOffset) -> String {
        let count = if self.is_modelled {
            ShareModel::of(&mut env.models).delivery_count(at)
        } else {
            env.history.entries.iter().rev().find_map(|entry| match &entry.event {
                Event::Share(ShareEvent::Delivered { part, acquired, .. }) if *part == at.part => {
                    acquired
                        .iter()
                        .find(|(offset, _)| *offset == at.offset)
                        .map(|(_, count)| *count)
                }
                _ => None,
            })
        };
        match count {
            Some(count) => format!("{at}, which was last delivered with the count {count}"),
            None => format!("{at}, which was never delivered"),
        }
    }

    fn on_dead_letters(&mut self, env: &mut Env, part: PartitionNumber, records: &[bytes::Bytes]) {
        if let Some(next) =
            ask::read_dead_letters(records, self.group, ShareModel::of(&mut env.models))
        {
            self.letter_positions[usize::from(part)] = next;
            return;
        }
        self.next_letters = Some(part + 1).filter(|next| *next < self.letter_topic(env).partitions);
        if self.next_letters.is_none() {
            let read = FinalRead::of(&env.history);
            env.judge(self.client, HarnessCheck::DELIVERY, env.check_share_outputs(&read));
            self.unfinished = env
                .unfinished_record(self.group, &read)
                .map(|at| format!("finds no dead letter for {}", self.deliveries_of(env, at)));
            self.done = self.unfinished.is_none();
        }
    }

    fn on_acknowledged(
        &mut self,
        env: &mut Env,
        all: &[Acknowledgements],
        partition: i32,
        asked_us: u64,
    ) {
        let Some(one) = all.iter().find(|acks| i32::from(acks.part) == partition) else { return };
        let part = one.part;
        let finished = one.offsets_of(&[ACCEPT, REJECT]);
        let held = one.offsets_of(&[ACCEPT, RELEASE, REJECT, RENEW]);
        let mut kept = self.held.remove(&part).unwrap_or_default();
        kept.retain(|offset| !held.contains(offset));
        kept.extend(one.offsets_of(&[RENEW]));
        kept.sort_unstable();
        if !kept.is_empty() {
            self.held.insert(part, kept);
        }
        self.note(env, ShareEvent::Acknowledged { part, held, finished, asked_us });
        for &(offset, kind) in one.chosen.iter().filter(|_| self.is_modelled) {
            let result = env.check_acknowledged(self.shared(part, offset), kind, asked_us);
            env.judge(self.client, HarnessCheck::DELIVERY, result);
        }
    }

    fn advance_session(&mut self, code: i16) {
        let epoch = &mut self.epochs[usize::from(self.current)];
        *epoch = if code == NONE { *epoch + 1 } else { 0 };
    }

    fn on_fetched(
        &mut self,
        env: &mut Env,
        acknowledged: &[Acknowledgements],
        data: &k::ShareFetchResponseData,
        asked_us: u64,
    ) {
        self.advance_session(data.error_code);
        let mut held = ChunkMap::new();
        for result in data.responses.iter().flat_map(|topic| &topic.partitions) {
            if result.acknowledge_error_code == NONE {
                self.on_acknowledged(env, acknowledged, result.partition_index, asked_us);
            }
            let part = result.partition_index as PartitionNumber;
            let acquired = result.acquired_records.iter().flat_map(|range| {
                (range.first_offset..=range.last_offset)
                    .map(|offset| (offset, range.delivery_count))
            });
            let acquired: Vec<_> = acquired.collect();
            if acquired.is_empty() {
                continue;
            }
            held.insert(part, acquired.iter().map(|(offset, _)| *offset).collect());
            let batches =
                parse_batches(result.records.clone().unwrap_or_default()).unwrap_or_default();
            let apps: ChunkMap<i64, u64> =
                batches.iter().flat_map(ObservedBatch::records).collect();
            for &(offset, count) in acquired.iter().filter(|_| self.is_modelled) {
                let lock_ms = data.acquisition_lock_timeout_ms;
                let delivery =
                    Delivery { app: apps.get(&offset).copied(), count, lock_ms, asked_us };
                let result = env.check_delivery(self.shared(part, offset), delivery);
                env.judge(self.client, HarnessCheck::DELIVERY, result);
            }
            self.note(env, ShareEvent::Delivered { part, acquired, batches, asked_us });
        }
        if !held.is_empty() {
            self.held = held;
        }
    }
}

impl Workload for ShareConsumer {
    fn role(&self) -> Role {
        Role {
            stem: Some("member"),
            needs_durability: true,
            ..Role::new("share consumer", "a member of a share group")
        }
    }

    fn describe(&self) -> Option<Keys> {
        let settings = Keys::default()
            .with("random", true)
            .flag("changing_settings", !self.is_in_history())
            .flag("checks_dead_letters", self.is_in_history() && self.is_modelled);
        Some(Keys::of_kind("share").table("settings", settings))
    }

    fn wake(&mut self, env: &mut Env) {
        if let Some(call) = self.session.wake(env) {
            self.on_lost(env, &call.kind);
        }
        if self.done || !self.session.is_idle() || env.now_us < self.next_us {
            return;
        }
        if !self.held.is_empty() && env.client_faults(self.client) {
            self.crash(env);
        }
        let (kind, version, request) = if self.setup_step < SETUP_STEPS {
            let (version, request) =
                ask::setup_request(self.setup_step, self.group, self.letter_topic(env));
            (ShareCall::Setup, version, request)
        } else if self.script.is_some() && self.was_assigned {
            let Some(call) = self.next_scripted(env) else { return };
            call
        } else if !self.held.is_empty() {
            self.draw_acknowledgements(env)
        } else if !self.was_assigned || env.now_us >= self.heartbeat_us {
            (ShareCall::Heartbeat, 1, self.heartbeat())
        } else if let Some(part) = self.next_letters {
            (
                ShareCall::DeadLetters(part),
                12,
                ask::fetch_dead_letters(part, self.letter_positions[usize::from(part)]),
            )
        } else if self.draining.as_ref().is_some_and(|empty| empty.iter().all(|is_empty| *is_empty))
        {
            (ShareCall::Lag, 1, ask::describe_offsets(self.group))
        } else {
            self.draw_fetch(env)
        };
        self.session.call_within(env, kind, version, request, 0);
    }

    fn on_response(&mut self, env: &mut Env, conn: ConnId, corr: u32, response: Response) {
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
                self.member_epoch = data.member_epoch;
                self.heartbeat_us = env.now_us + HEARTBEAT_US;
                if data.assignment.is_some_and(|assigned| !assigned.topic_partitions.is_empty()) {
                    self.was_assigned = true;
                    env.note_share_assignment(self.group);
                }
            }
            (ShareCall::Fetch { parts, acknowledged }, Response::ShareFetch(data)) => {
                self.on_fetched(env, &acknowledged, &data, call.asked_us);
                if let Some(script) = self.script.as_mut()
                    && code == NONE
                {
                    script.pop_front();
                }
                if let Some(empty) = &mut self.draining {
                    empty[usize::from(self.current)] =
                        code == NONE && self.held.is_empty() && parts.len() == 1;
                } else if !self.held.is_empty()
                    && env.choices.of(self.client).below(Label::Think, 12) == 11
                {
                    think_ms += LOCK_MS;
                }
            }
            (ShareCall::Acknowledge(all), Response::ShareAcknowledge(data)) => {
                self.advance_session(data.error_code);
                let results = data.responses.iter().flat_map(|topic| &topic.partitions);
                for result in results.filter(|result| result.error_code == NONE) {
                    self.on_acknowledged(env, &all, result.partition_index, call.asked_us);
                }
            }
            (ShareCall::Lag, Response::DescribeShareGroupOffsets(data)) => {
                self.on_lag(env, code, &data);
            }
            (ShareCall::DeadLetters(part), Response::Fetch(data)) if code == NONE => {
                self.on_dead_letters(env, part, &data.records[0][0]);
            }
            _ => {}
        }
        self.next_us = env.now_us + think_ms * 1_000;
        env.wake(self.client, self.next_us);
    }

    fn on_disconnect(&mut self, env: &mut Env, conn: ConnId) {
        self.session.on_disconnect(env, conn);
    }

    fn is_done(&self) -> bool {
        self.done
    }

    fn waits_for(&self) -> String {
        self.unfinished
            .clone()
            .unwrap_or_else(|| "is waiting for the lag of its share group to reach 0".to_owned())
    }

    fn properties(&self) -> Vec<(&'static str, &'static str)> {
        PROPERTIES.into()
    }

    fn holds_up(&self, _: bool) -> bool {
        self.script.as_ref().is_some_and(|ops| !ops.is_empty() || !self.session.is_idle())
    }

    /// Otherwise compaction or retention could remove a record after the final read has seen it, but
    /// before the share group has received it.
    fn prove(&mut self, env: &mut Env) -> bool {
        self.drain(env);
        true
    }

    fn check(&mut self, env: &mut Env, _: &[i64]) {
        self.drain(env);
    }
}

/// Adds two members to one world in six.
pub(crate) fn draw(setup: Setup, choices: &mut ChoiceSource) -> Vec<Client> {
    if choices.of(setup.id).below(Label::ClientKind, 6) < 5 {
        return Vec::new();
    }
    [setup.id, setup.id + 1].map(|id| Client::new(ShareConsumer::new(id, setup.parts))).into()
}
