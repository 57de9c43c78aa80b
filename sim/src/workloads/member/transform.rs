//! The consume-transform-produce loop, which runs one transaction at a time.

use verdict_core::wire::Response;

use super::classic_requests::MemberIdentity;
use super::consumer_requests::topic_id;
use super::{JoinStage, Member, classic_requests as ask};
use crate::env::Env;
use crate::faults::choices::{Choices, Label};
use crate::history::{Event, GroupProtocol, OpOutcome, PartitionNumber, TxnNumber, deliver};
use crate::requests::{TOPIC, fetched_offset, list_offsets, listed_offset, metadata, offset_fetch};
use crate::workloads::client::connections::ClientCall;
use crate::workloads::client::error_codes::{
    ErrorReaction, FENCED_INSTANCE_ID, ILLEGAL_GENERATION, NONE, OFFSET_OUT_OF_RANGE,
    STALE_MEMBER_EPOCH, UNKNOWN_MEMBER_ID,
};
use crate::workloads::client::fetching::{fetch, read_fetch};
use crate::workloads::client::transaction::{NewBatch, TxnCall, TxnRequest};

/// The purpose of a request. The number after a partition is the assignment under which the request
/// was sent.
#[derive(Clone, Debug)]
pub(super) enum TransformCall {
    /// Looks up the topic ID, which the consumer protocol needs.
    Topic,
    Committed(PartitionNumber, u64),
    Earliest(PartitionNumber, u64),
    Fetch(PartitionNumber, u64),
    Txn(TxnCall),
    /// Commits a position between two transactions.
    PlainCommit(PartitionNumber, i64),
}

/// The steps of a transaction, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TxnStep {
    Produce,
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
        let next = match self.writer.identity {
            None => Some(self.writer.init(self.plan.timeout_ms, false)),
            Some(_) => self.next_txn_request(env),
        };
        if let Some(next) = next {
            return self.work.call(env, TransformCall::Txn(next.call), next.version, next.request);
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
        if !self.healed && env.has_protections {
            match env.choices.of(self.client).below(Label::Operation, 8) {
                5 | 6 => return self.commit_position(env, part),
                // Reading the committed offset again shows whether a late commit has moved it back.
                7 => {
                    self.positions.remove(&part);
                    return self.read(env);
                }
                _ => {}
            }
        }
        let max = 200 + env.choices.of(self.client).below(Label::Count, 2_000) as i32;
        let request = fetch(part, self.positions[&part], true, 20, max);
        self.work.call(env, TransformCall::Fetch(part, assignment), 12, request);
    }

    /// Commits without a transaction, as an application may do when it has skipped records.
    fn commit_position(&mut self, env: &mut Env, part: PartitionNumber) {
        let group = self.plan.group;
        let offset = self.positions[&part];
        env.note(self.client, Event::OffsetAsked { group, part, offset, txn: None, owner: None });
        let request = ask::offset_commit(&self.membership, part, offset);
        self.work.call(env, TransformCall::PlainCommit(part, offset), 9, request);
    }

    fn end_plain_commit(&self, env: &mut Env, call: &TransformCall, outcome: OpOutcome) {
        if let TransformCall::PlainCommit(part, offset) = *call {
            let group = self.plan.group;
            env.note(self.client, Event::OffsetEnded { group, part, offset, outcome });
        }
    }

    /// Returns whether the next request would commit an offset of a partition that the member has
    /// released within its current epoch. That epoch lasts if another revocation follows at once. The
    /// coordinator, like Kafka's, then accepts the commit.
    fn cannot_be_fenced(&self, transform: &TransformTxn) -> bool {
        let mut parts = transform.others.iter().map(|(part, _)| *part).chain([transform.part]);
        matches!(transform.step, TxnStep::Offsets)
            && self.protocol == GroupProtocol::Consumer
            && self.membership.generation == transform.membership.generation
            && parts.any(|part| !self.has_unreleased(part))
    }

    /// Returns the next request of the current transaction, if there is one.
    fn next_txn_request(&mut self, env: &mut Env) -> Option<TxnRequest> {
        if self.transform_txn.as_ref().is_some_and(|it| self.cannot_be_fenced(it)) {
            self.set_step(TxnStep::End(false));
        }
        let transform = self.transform_txn.as_ref()?;
        let TransformTxn { txn, output, .. } = *transform;
        let group = self.plan.group;
        Some(match transform.step {
            TxnStep::Produce => self.writer.add_partition(output, []).unwrap_or_else(|| {
                let apps = transform.apps.iter().map(|&(app, _)| app).collect();
                self.writer.produce(env, NewBatch::new(Some(txn), output, apps), |env, index| {
                    let (app, from) = transform.apps[index];
                    env.note(self.client, Event::Derived { app, group, from });
                })
            }),
            TxnStep::Offsets => self.writer.add_group(group).unwrap_or_else(|| {
                let offsets = [&[(transform.part, transform.next)], &transform.others[..]].concat();
                let owner = self.sends_group_metadata.then_some(transform.owner);
                let mut commit = self.writer.commit_offsets(env, txn, group, offsets, owner);
                if self.sends_group_metadata {
                    ask::add_group_metadata(&mut commit.request, &transform.membership);
                }
                commit
            }),
            TxnStep::End(commit) => self.writer.end(env, txn, commit),
        })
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
            (TransformCall::Txn(kind), _) => {
                return match kind.reaction(code) {
                    ErrorReaction::Done => self.on_txn_success(env, kind, response),
                    ErrorReaction::Retry => self.work.retry(env, index, call),
                    ErrorReaction::Abort => self.on_txn_failure(env, kind, call.failure(), false),
                    ErrorReaction::Fatal => self.on_txn_failure(env, kind, call.failure(), true),
                };
            }
            // A deposed coordinator that has not been notified yet returns a stale offset. The Java
            // client asks the coordinator that it joined through. This client retries until the
            // response is current.
            (TransformCall::Committed(..), NONE) if env.is_response_stale() => {
                return self.work.retry(env, index, call);
            }
            (_, NONE) => {}
            // The coordinator would reject an earlier attempt too.
            (
                TransformCall::PlainCommit(..),
                UNKNOWN_MEMBER_ID | STALE_MEMBER_EPOCH | ILLEGAL_GENERATION | FENCED_INSTANCE_ID,
            ) => return self.end_plain_commit(env, &call.kind, OpOutcome::Maybe),
            // The member ID or epoch is no longer valid. The next heartbeat resolves that.
            (TransformCall::Committed(..), UNKNOWN_MEMBER_ID | STALE_MEMBER_EPOCH) => {
                self.next_fetch_us = env.now_us + 50_000;
                return env.wake(self.client, self.next_fetch_us);
            }
            _ => return self.work.retry(env, index, call),
        }
        match call.kind {
            TransformCall::Topic => self.topic = topic_id(response),
            TransformCall::PlainCommit(..) => self.end_plain_commit(env, &call.kind, OpOutcome::Ok),
            TransformCall::Committed(part, of) => {
                self.on_committed_offset(env, part, of, response, call.asked_us);
            }
            TransformCall::Earliest(part, of) if self.is_assigned(part, of) => {
                self.positions.insert(part, listed_offset(response).unwrap_or(0).max(0));
            }
            TransformCall::Fetch(part, of) => {
                self.on_fetched(env, part, of, response, call.asked_us);
            }
            TransformCall::Earliest(..) | TransformCall::Txn(_) => {}
        }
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
        let txn = self.writer.begin(env);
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
            step: TxnStep::Produce,
        });
    }

    /// Handles a call of the producer that has failed for good.
    fn on_txn_failure(
        &mut self,
        env: &mut Env,
        call: &TxnCall,
        outcome: OpOutcome,
        is_fatal: bool,
    ) {
        call.note(env, self.client, outcome);
        if is_fatal || matches!(call, TxnCall::End { commit: false, .. }) {
            self.transform_txn = None;
            self.crash(env);
        } else {
            self.set_step(TxnStep::End(false));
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

    fn on_txn_success(&mut self, env: &mut Env, call: &TxnCall, response: &Response) {
        let has_new_epoch = self.writer.on_success(env, call, response);
        match *call {
            TxnCall::Produce { .. } | TxnCall::AddOffsets(_) => {
                self.set_step(TxnStep::Offsets);
                if self.writer.has_group(self.plan.group) {
                    self.maybe_stall(env);
                }
            }
            TxnCall::Offsets { .. } => self.set_step(TxnStep::End(
                self.healed || env.choices.of(self.client).below(Label::Decision, 10) != 9,
            )),
            TxnCall::End { commit, .. } => self.on_txn_ended(commit, has_new_epoch),
            TxnCall::Find | TxnCall::Init | TxnCall::Add(_) => {}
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
    fn on_txn_ended(&mut self, commit: bool, has_new_epoch: bool) {
        let Some(transform) = self.transform_txn.take() else { return };
        if self.is_assigned(transform.part, transform.assignment) {
            if commit {
                self.positions.insert(transform.part, transform.next);
            } else {
                self.positions.remove(&transform.part);
            }
        }

        if !has_new_epoch && !commit {
            // The sequence numbers are uncertain after an abort, so initialize the producer again.
            self.writer.identity = None;
        }
    }

    /// Handles a call whose deadline has passed.
    pub(super) fn on_deadline(&mut self, env: &mut Env, call: &ClientCall<TransformCall>) {
        env.trace_line(self.client, || format!("gives up on {:?}", call.kind));
        if let TransformCall::Txn(kind) = &call.kind {
            self.on_txn_failure(env, kind, call.failure(), matches!(kind, TxnCall::End { .. }));
        } else if matches!(call.kind, TransformCall::PlainCommit(..)) {
            // The commit could still overwrite that of the next transaction.
            self.end_plain_commit(env, &call.kind, OpOutcome::Maybe);
            self.crash(env);
        }
    }

    /// Discards the producer state when the process exits. Requests that were in flight may or may
    /// not have been applied.
    pub(super) fn reset_producer(&mut self, env: &mut Env) {
        for call in self.work.abandon(env) {
            self.end_plain_commit(env, &call.kind, OpOutcome::Maybe);
            if let TransformCall::Txn(kind) = &call.kind {
                kind.note(env, self.client, call.failure());
            }
        }
        self.transform_txn = None;
        self.writer.restart();
    }
}
