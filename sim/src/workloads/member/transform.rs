//! The consume-transform-produce loop, which runs one transaction at a time.

use verdict_core::wire::Response;

use super::classic_requests::MemberIdentity;
use super::consumer_requests::topic_id;
use super::{JoinStage, Member, classic_requests as ask};
use crate::env::Env;
use crate::faults::choices::{Choices, Label};
use crate::history::{Event, GroupProtocol, OpOutcome, PartitionNumber, TxnNumber, deliver};
use crate::requests::{
    ProducerIdAndEpoch, TOPIC, add_offsets, add_partition, add_txn_offsets, base_offset, end_txn,
    fetched_offset, find_coordinator, init_producer_id, list_offsets, listed_offset, metadata,
    offset_fetch,
};
use crate::workloads::ProducerKind;
use crate::workloads::client::connections::ClientCall;
use crate::workloads::client::error_codes::{
    DUPLICATE_SEQUENCE_NUMBER, ErrorReaction, NONE, OFFSET_OUT_OF_RANGE, ProducerApi,
    STALE_MEMBER_EPOCH, UNKNOWN_MEMBER_ID, react,
};
use crate::workloads::client::fetching::{fetch, read_fetch};
use crate::workloads::client::transaction::{NewBatch, note_outcome};

/// The purpose of a request. The number after a partition is the assignment under which the request
/// was sent.
#[derive(Clone, Debug)]
pub(super) enum TransformCall {
    /// Looks up the topic ID, which the consumer protocol needs.
    Topic,
    Find,
    Init,
    Committed(PartitionNumber, u64),
    Earliest(PartitionNumber, u64),
    Fetch(PartitionNumber, u64),
    TxnStep(TxnStep),
}

/// The steps of a transaction, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TxnStep {
    AddPartition,
    Produce,
    AddOffsets,
    Offsets,
    End(bool),
}

/// A transaction that produces one output record for each record of one fetch.
#[derive(Clone, Debug)]
pub(super) struct TransformTxn {
    pub(super) txn: TxnNumber,
    part: PartitionNumber,
    output: PartitionNumber,
    /// The member's identity at the time of the fetch.
    membership: MemberIdentity,
    owner: u32,
    assignment: u64,
    /// The IDs of the output records, each with the ID of its input record.
    apps: Vec<(u64, u64)>,
    /// The offset to commit, from which reading continues.
    next: i64,
    /// The positions in other partitions at the time of the fetch, which are committed too.
    others: Vec<(PartitionNumber, i64)>,
    step: TxnStep,
}

impl TransformTxn {
    fn offsets(&self) -> impl Iterator<Item = (PartitionNumber, i64)> {
        [(self.part, self.next)].into_iter().chain(self.others.iter().copied())
    }
}

impl Member {
    /// Sends the next request of the loop, if there is one.
    pub(super) fn poll_transform(&mut self, env: &mut Env) {
        if self.done || !self.work.is_idle() || env.now_us < self.asleep_until_us {
            return;
        }
        if self.transform_txn.is_some() && self.maybe_crash(env) {
            return;
        }
        if self.topic.is_none() && self.protocol == GroupProtocol::Consumer {
            return self.work.call(env, TransformCall::Topic, 12, metadata(TOPIC));
        }
        if self.is_service() {
            return self.poll_service(env);
        }
        let (id, _) = &self.plan.id;
        if !self.coordinator_found {
            return self.work.call(env, TransformCall::Find, 4, find_coordinator(id, 1));
        }
        if self.writer.identity.is_none() {
            let request =
                init_producer_id(Some(id), self.plan.timeout_ms, ProducerIdAndEpoch::NONE);
            return self.work.call(env, TransformCall::Init, 4, request);
        }
        if let Some(transform) = &self.transform_txn {
            let step = transform.step;
            return self.send_step(env, step);
        }
        if self.stage == JoinStage::Member && !self.is_drained(env) {
            self.read(env);
        }
    }

    /// Returns whether the member is done. It finishes once the liveness check has started and all
    /// input is processed.
    fn is_drained(&mut self, env: &mut Env) -> bool {
        if self.checking_liveness
            && self.has_all_partitions()
            && self.drained.len() == usize::from(self.plan.inputs)
        {
            self.done = true;
            self.drop_membership(env);
        }
        self.done
    }

    fn read(&mut self, env: &mut Env) {
        if self.parts.is_empty() {
            return;
        }
        if env.now_us < self.next_fetch_us {
            return env.wake(self.client, self.next_fetch_us);
        }
        let unknown = self.parts.iter().find(|(part, _)| !self.positions.contains_key(part));
        if let Some((&part, &assignment)) = unknown {
            let mut request = match self.protocol {
                GroupProtocol::Classic => offset_fetch(&self.membership.group, part, true),
                GroupProtocol::Consumer => {
                    super::consumer_requests::offset_fetch(&self.membership, part)
                }
            };
            if let verdict_core::wire::Request::OffsetFetch(fetch) = &mut request {
                fetch.require_stable = self.requires_stable;
            }
            return self.work.call(env, TransformCall::Committed(part, assignment), 9, request);
        }
        self.round += 1;
        let nth = self.parts.iter().nth(self.round % self.parts.len());
        let Some((&part, &assignment)) = nth else { return };
        let max = 200 + env.choices.of(self.client).below(Label::Count, 2_000) as i32;
        let request = fetch(part, self.positions[&part], true, 20, max);
        self.work.call(env, TransformCall::Fetch(part, assignment), 12, request);
    }

    /// Sends the request for a step of the current transaction.
    fn send_step(&mut self, env: &mut Env, step: TxnStep) {
        let (Some(identity), Some(transform)) = (self.writer.identity, &self.transform_txn) else {
            return;
        };
        let id = &self.plan.id.0;
        let group = &transform.membership.group;
        let v2 = self.plan.kind == ProducerKind::V2;
        let (version, request) = match step {
            TxnStep::AddPartition => (3, add_partition(id, identity, transform.output)),
            TxnStep::Produce => return self.produce(env),
            TxnStep::AddOffsets => (3, add_offsets(id, identity, group)),
            TxnStep::Offsets => {
                let part = transform.part;
                let offset = transform.next;
                let txn = Some(transform.txn);
                let group = self.plan.group;
                let owner = self.sends_group_metadata.then_some(transform.owner);
                for (part, offset) in transform.offsets() {
                    env.note(self.client, Event::OffsetAsked { group, part, offset, txn, owner });
                }
                let of = &transform.membership;
                let mut request = if self.sends_group_metadata {
                    ask::txn_offset_commit(id, identity, of, part, offset)
                } else {
                    crate::requests::txn_offset_commit(id, identity, &of.group, part, offset)
                };
                add_txn_offsets(&mut request, &transform.others);
                (if v2 { 5 } else { 3 }, request)
            }
            TxnStep::End(commit) => {
                env.note(self.client, Event::EndAsked { txn: transform.txn, commit });
                (if v2 { 5 } else { 4 }, end_txn(id, identity, commit))
            }
        };
        self.work.call(env, TransformCall::TxnStep(step), version, request);
    }

    fn produce(&mut self, env: &mut Env) {
        let Some(transform) = &self.transform_txn else { return };
        let apps: Vec<u64> = transform.apps.iter().map(|&(app, _)| app).collect();
        let version = self.plan.kind.produce_version();
        let batch = NewBatch::new(self.client, transform.output, &apps, version)
            .within(Some(&self.plan.id.0), Some(transform.txn));
        let request = self.writer.produce(env, batch, |env, index| {
            let (app, from) = transform.apps[index];
            env.note(self.client, Event::Derived { app, group: self.plan.group, from });
        });
        self.work.call(env, TransformCall::TxnStep(TxnStep::Produce), version, request);
    }

    /// Handles a response to a request of the loop.
    pub(super) fn on_transform_response(
        &mut self,
        env: &mut Env,
        index: usize,
        call: ClientCall<TransformCall>,
        code: i16,
        response: &Response,
    ) {
        match (&call.kind, code) {
            (
                &TransformCall::Fetch(part, of) | &TransformCall::Earliest(part, of),
                OFFSET_OUT_OF_RANGE,
            ) => {
                let request = list_offsets(TOPIC, part, -2);
                return self.work.call(env, TransformCall::Earliest(part, of), 7, request);
            }
            (&TransformCall::TxnStep(step), _) => {
                return self.on_step_response(env, index, call, step, code, response);
            }
            (TransformCall::Init, code)
                if react(ProducerApi::InitProducerId, code) == ErrorReaction::Fatal =>
            {
                return self.crash(env);
            }
            // A deposed coordinator that has not been notified yet returns a stale offset. The Java
            // client asks the coordinator that it joined through. This client retries until the
            // response is current.
            (TransformCall::Committed(..), NONE) if env.is_response_stale() => {
                return self.work.retry(env, index, call);
            }
            (_, NONE) => {}
            // The member ID or epoch is no longer valid. The next heartbeat resolves that.
            (TransformCall::Committed(..), UNKNOWN_MEMBER_ID | STALE_MEMBER_EPOCH) => {
                self.next_fetch_us = env.now_us + 50_000;
                return env.wake(self.client, self.next_fetch_us);
            }
            _ => return self.work.retry(env, index, call),
        }
        match call.kind {
            TransformCall::Topic => self.topic = topic_id(response),
            TransformCall::Find => self.coordinator_found = true,
            TransformCall::Init => self.initialized(env, response),
            TransformCall::Committed(part, of) => {
                self.on_committed_offset(env, part, of, response, call.asked_us);
            }
            TransformCall::Earliest(part, of) if self.is_assigned(part, of) => {
                self.positions.insert(part, listed_offset(response).unwrap_or(0).max(0));
            }
            TransformCall::Fetch(part, of) => {
                self.on_fetched(env, part, of, response, call.asked_us);
            }
            TransformCall::Earliest(..) | TransformCall::TxnStep(_) => {}
        }
    }

    fn initialized(&mut self, env: &mut Env, response: &Response) {
        let Response::InitProducerId(data) = response else { return };
        let pid = data.producer_id;
        let epoch = data.producer_epoch;
        self.writer.begin_epoch(pid, epoch);
        env.note(self.client, Event::Initialized { id: self.plan.id.1, pid, epoch });
    }

    fn on_committed_offset(
        &mut self,
        env: &mut Env,
        part: PartitionNumber,
        of: u64,
        response: &Response,
        asked_us: u64,
    ) {
        let offset = fetched_offset(response).unwrap_or(-1);
        let group = self.plan.group;
        let is_final = false;
        env.note(self.client, Event::OffsetSeen { group, part, offset, asked_us, is_final });
        if self.requires_stable {
            env.note(self.client, Event::StableRead);
        }
        if !self.is_assigned(part, of) {
            return;
        }
        if offset < 0 {
            let request = list_offsets(TOPIC, part, -2);
            return self.work.call(env, TransformCall::Earliest(part, of), 7, request);
        }
        self.positions.insert(part, offset);
    }

    fn on_fetched(
        &mut self,
        env: &mut Env,
        part: PartitionNumber,
        of: u64,
        response: &Response,
        asked_us: u64,
    ) {
        let Some(&from) = self.positions.get(&part).filter(|_| self.is_assigned(part, of)) else {
            return;
        };
        let Ok(Some(fetched)) = read_fetch(response, from, true, asked_us) else { return };
        let next = fetched.batches.last().map_or(from, |batch| batch.last + 1);
        let inputs: Vec<u64> = deliver(&fetched).iter().map(|seen| seen.app).collect();
        let stable = fetched.last_stable;
        let watermark = fetched.high_watermark;
        env.note(self.client, Event::Fetched(Box::new(fetched)));
        if from >= watermark && stable == watermark {
            self.drained.insert(part);
        } else {
            self.drained.remove(&part);
        }
        if inputs.is_empty() {
            self.positions.insert(part, next);
            let pace_ms = if self.healed {
                30
            } else {
                env.choices.of(self.client).between(Label::Think, 20, 250)
            };
            self.next_fetch_us = env.now_us + pace_ms * 1_000;
            return;
        }
        let (first, count) = self.plan.outputs;
        let txn = env.next_txn();
        env.note(self.client, Event::Begun { txn, id: self.plan.id.1 });
        let v2 = self.plan.kind == ProducerKind::V2;
        let commits_all = env.draws_batch(self.client);
        let others = self.positions.iter().map(|(other, position)| (*other, *position));
        let others = others
            .filter(|(other, _)| commits_all && *other != part && self.parts.contains_key(other));
        self.transform_txn = Some(TransformTxn {
            others: others.collect(),
            txn,
            part,
            output: first
                + env.choices.of(self.client).below(Label::Target, u32::from(count))
                    as PartitionNumber,
            membership: self.membership.clone(),
            owner: self.owner,
            assignment: of,
            apps: inputs.into_iter().map(|from| (env.next_app(), from)).collect(),
            next,
            step: if v2 { TxnStep::Produce } else { TxnStep::AddPartition },
        });
    }

    /// Handles the response to a step of the current transaction.
    fn on_step_response(
        &mut self,
        env: &mut Env,
        index: usize,
        call: ClientCall<TransformCall>,
        step: TxnStep,
        code: i16,
        response: &Response,
    ) {
        let api = match step {
            TxnStep::AddPartition | TxnStep::AddOffsets => ProducerApi::AddToTxn,
            TxnStep::Produce => ProducerApi::Produce,
            TxnStep::Offsets => ProducerApi::TxnOffsetCommit,
            TxnStep::End(_) => ProducerApi::EndTxn,
        };
        let failed = call.failure();
        let duplicate = code == DUPLICATE_SEQUENCE_NUMBER;
        match react(api, code) {
            _ if duplicate => self.on_step_success(env, step, response),
            ErrorReaction::Done => self.on_step_success(env, step, response),
            ErrorReaction::Retry => self.work.retry(env, index, call),
            ErrorReaction::Abort if step != TxnStep::End(false) => {
                self.record_outcome(env, step, failed, None);
                self.set_step(TxnStep::End(false));
            }
            ErrorReaction::Abort | ErrorReaction::Fatal => {
                self.record_outcome(env, step, failed, None);
                self.transform_txn = None;
                self.crash(env);
            }
        }
    }

    /// Returns the input partition of the current transaction.
    pub(super) fn txn_input_partition(&self) -> Option<PartitionNumber> {
        let of_service = self.service.as_ref().and_then(|service| service.held_partition());
        of_service.or(self.transform_txn.as_ref().map(|transform| transform.part))
    }

    fn set_step(&mut self, step: TxnStep) {
        if let Some(transform) = &mut self.transform_txn {
            transform.step = step;
        }
    }

    fn on_step_success(&mut self, env: &mut Env, step: TxnStep, response: &Response) {
        let base = base_offset(response).filter(|&base| base >= 0);
        self.record_outcome(env, step, OpOutcome::Ok, base);
        let v2 = self.plan.kind == ProducerKind::V2;
        let next = match step {
            TxnStep::AddPartition => TxnStep::Produce,
            TxnStep::Produce if v2 => TxnStep::Offsets,
            TxnStep::Produce => TxnStep::AddOffsets,
            TxnStep::AddOffsets => TxnStep::Offsets,
            TxnStep::Offsets => TxnStep::End(
                self.healed || env.choices.of(self.client).below(Label::Decision, 10) != 9,
            ),
            TxnStep::End(commit) => return self.on_txn_ended(commit, response),
        };
        self.set_step(next);
        if next == TxnStep::Offsets {
            self.maybe_stall(env);
        }
    }

    /// May make the member a zombie: it stops until its session has expired, and then commits.
    fn maybe_stall(&mut self, env: &mut Env) {
        let rate = env.profile.pacing.member_stalls;
        if !env.choices.of(self.client).chance(Label::MemberStalls, rate) {
            return;
        }
        // The group should also get some work done.
        env.profile.pacing.member_stalls = rate / 2;
        let session_ms = match self.protocol {
            GroupProtocol::Classic => self.plan.timeouts.session_ms,
            GroupProtocol::Consumer => self.plan.consumer_session_ms,
        };
        let ms =
            session_ms as u64 + env.choices.of(self.client).between(Label::ClientPause, 50, 800);
        env.mark(self.client, verdict_page::StepKind::Fault, || format!("stalls for {ms} ms"));
        self.sleep(env, ms);
    }

    /// Updates the position and the producer epoch after the transaction has ended.
    fn on_txn_ended(&mut self, commit: bool, response: &Response) {
        let Some(transform) = self.transform_txn.take() else { return };
        if self.is_assigned(transform.part, transform.assignment) {
            if commit {
                self.positions.insert(transform.part, transform.next);
            } else {
                self.positions.remove(&transform.part);
            }
        }
        let v2 = self.plan.kind == ProducerKind::V2;
        let has_new_epoch = v2 && self.writer.on_ended(response);
        if !has_new_epoch && !commit {
            // The sequence numbers are uncertain after an abort, so initialize the producer again.
            self.writer.identity = None;
        }
    }

    /// Records the outcome of a step in the history.
    fn record_outcome(
        &mut self,
        env: &mut Env,
        step: TxnStep,
        outcome: OpOutcome,
        base: Option<i64>,
    ) {
        let Some(transform) = &self.transform_txn else { return };
        match step {
            TxnStep::Produce => {
                note_outcome(
                    env,
                    self.client,
                    transform.apps.iter().map(|&(app, _)| app),
                    outcome,
                    base,
                );
            }
            TxnStep::Offsets => {
                let group = self.plan.group;
                for (part, offset) in transform.offsets() {
                    env.note(self.client, Event::OffsetEnded { group, part, offset, outcome });
                }
            }
            TxnStep::End(commit) => {
                env.note(self.client, Event::Ended { txn: transform.txn, commit, outcome });
            }
            TxnStep::AddPartition | TxnStep::AddOffsets => {}
        }
    }

    /// Handles a call whose deadline has passed.
    pub(super) fn on_deadline(&mut self, env: &mut Env, call: &ClientCall<TransformCall>) {
        env.trace_line(self.client, || format!("gives up on {:?}", call.kind));
        let outcome = call.failure();
        let TransformCall::TxnStep(step) = call.kind else { return };
        self.record_outcome(env, step, outcome, None);
        match step {
            TxnStep::End(_) => {
                self.transform_txn = None;
                self.crash(env);
            }
            _ => self.set_step(TxnStep::End(false)),
        }
    }

    /// Discards the producer state when the process exits. Requests that were in flight may or may
    /// not have been applied.
    pub(super) fn reset_producer(&mut self, env: &mut Env) {
        for call in self.work.abandon(env) {
            if let TransformCall::TxnStep(step) = call.kind {
                let outcome = call.failure();
                self.record_outcome(env, step, outcome, None);
            }
        }
        self.transform_txn = None;
        self.coordinator_found = false;
        self.writer.identity = None;
        self.writer.sequences.clear();
    }
}
