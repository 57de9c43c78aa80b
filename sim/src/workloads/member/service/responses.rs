//! A service's handling of responses and of calls that have timed out.

use verdict_core::wire::{Response, code_name};

use super::batch::{Batch, PolledRecord, Step, processing_steps};
use super::config::{AfterAbort, AfterUnknownCommit, Isolation, OffsetPolicy, OffsetReset};
use super::{Assignment, ERROR_BACKOFF_US, MemberAction, Owned, ProducerKey, Service, ServiceCall};
use crate::env::Env;
use crate::history::{Event, OpOutcome, deliver};
use crate::requests::{
    ProducerIdAndEpoch, TOPIC, fetched_offset, list_end, list_offsets, listed_offset,
};
use crate::workloads::client::connections::ClientCall;
use crate::workloads::client::error_codes::{
    ErrorReaction, INVALID_PRODUCER_EPOCH, NONE, OFFSET_OUT_OF_RANGE, PRODUCER_FENCED, ProducerApi,
    UNSTABLE_OFFSET_COMMIT, is_outcome_unknown, react,
};
use crate::workloads::client::fetching::{malformed_batches, read_fetch};
use crate::workloads::client::transaction::TxnCall;
use crate::workloads::code_of;

impl ServiceCall {
    fn reaction(&self, code: i16) -> ErrorReaction {
        match self {
            Self::Txn(_, call) => call.reaction(code),
            Self::OffsetCommit { .. } => react(ProducerApi::Other, code),
            _ if code == NONE => ErrorReaction::Done,
            Self::Committed(_)
            | Self::Reset(_)
            | Self::Fetch(_)
            | Self::Restore(_)
            | Self::Share(_) => ErrorReaction::Retry,
        }
    }
}

impl Service {
    pub(super) fn on_response(
        &mut self,
        env: &mut Env,
        group: Assignment<'_>,
        index: usize,
        mut call: ClientCall<ServiceCall>,
        response: &Response,
    ) -> Option<MemberAction> {
        if let ServiceCall::Share(_) = call.kind {
            self.on_share_response(env, group, &call, response);
            return None;
        }
        let code = code_of(response);
        call.maybe_applied |= is_outcome_unknown(env, code);
        if let (ServiceCall::Fetch(owned), OFFSET_OUT_OF_RANGE) = (&call.kind, code) {
            self.set_position(env, *owned, None);
            return None;
        }
        if code == UNSTABLE_OFFSET_COMMIT && !core::mem::replace(&mut self.process.has_waited, true)
        {
            self.note_used(env, "require_stable");
            self.tell(env, &[], "waited for a pending offset (UNSTABLE_OFFSET_COMMIT)");
        }
        match call.kind.reaction(code) {
            ErrorReaction::Done => self.on_success(env, group, &call, response),
            // A consumer rebalances while it waits for an offset or for a leader.
            ErrorReaction::Retry if self.process.must_rejoin && is_read(&call.kind) => {}
            ErrorReaction::Retry => self.session.retry(env, index, call),
            reaction => return self.on_error(env, &call, code, reaction),
        }
        None
    }

    fn on_success(
        &mut self,
        env: &mut Env,
        group: Assignment<'_>,
        call: &ClientCall<ServiceCall>,
        response: &Response,
    ) {
        match call.kind {
            ServiceCall::Txn(key, ref call) => self.on_txn_success(env, key, call, response),
            ServiceCall::Committed(owned) => {
                let offset = fetched_offset(response).unwrap_or(-1);
                let ClientCall { asked_us, .. } = *call;
                let group = self.config.group;
                let part = owned.part;
                env.note(
                    self.client,
                    Event::OffsetSeen { group, part, offset, asked_us, is_final: false },
                );
                if self.config.requires_stable {
                    env.note(self.client, Event::StableRead);
                }
                self.set_position(env, owned, (offset >= 0).then_some(offset));
            }
            ServiceCall::Share(_) => unreachable!("the share consumer handles its responses"),
            ServiceCall::Restore(owned) => {
                self.on_changelog_fetched(env, owned, call.asked_us, response);
            }
            ServiceCall::Reset(owned) => {
                let offset = listed_offset(response).unwrap_or(0).max(0);
                if offset > 0 {
                    self.tell(
                        env,
                        &[],
                        format!("reset its position in p{} to {offset}", owned.part),
                    );
                }
                self.process.positions.insert(owned, offset);
            }
            ServiceCall::Fetch(owned) => {
                self.on_fetched(env, group, owned, call.asked_us, response);
            }
            ServiceCall::OffsetCommit { part, offset } => {
                self.record_outcome(env, call, OpOutcome::Ok);
                self.tell_about_offset(env, part, format!("committed offset {offset}"));
            }
        }
    }

    /// Continues at an offset, or else looks up the one that `auto_offset_reset` asks for.
    pub(super) fn set_position(&mut self, env: &mut Env, owned: Owned, offset: Option<i64>) {
        if let Some(offset) = offset {
            self.process.positions.insert(owned, offset);
            return;
        }
        let request = match self.config.reset {
            OffsetReset::Earliest => list_offsets(TOPIC, owned.part, -2),
            OffsetReset::Latest => {
                list_end(TOPIC, owned.part, self.config.isolation == Isolation::ReadCommitted)
            }
        };
        self.session.call(env, ServiceCall::Reset(owned), 7, request);
    }

    fn on_txn_success(
        &mut self,
        env: &mut Env,
        key: ProducerKey,
        call: &TxnCall,
        response: &Response,
    ) {
        let producer = self.process.producers.get_mut(&key).expect("the call has a producer");
        producer.needs_bump &= !producer.writer.on_success(env, call, response);
        match *call {
            TxnCall::Produce { part, .. } => {
                self.tell_about_batch(env, format!("wrote to {}", self.config.output_name(part)));
            }
            TxnCall::End { commit, .. } => self.on_ended(env, commit),
            _ => {}
        }
    }

    fn on_fetched(
        &mut self,
        env: &mut Env,
        group: Assignment<'_>,
        owned: Owned,
        asked_us: u64,
        response: &Response,
    ) {
        if group.parts.get(&owned.part) != Some(&owned.assignment) || self.process.must_rejoin {
            return;
        }
        let from = self.process.positions[&owned];
        let is_committed = self.config.isolation == Isolation::ReadCommitted;
        let Ok(Some(fetched)) = read_fetch(response, from, is_committed, asked_us) else {
            return env.note(self.client, malformed_batches(owned.part));
        };
        let mut records = deliver(&fetched);
        let has_more = records.len() > self.config.batch_records;
        records.truncate(self.config.batch_records);
        let end = fetched.batches.last().map_or(from, |batch| batch.last + 1);
        self.process.drained_us.remove(&owned);
        if records.is_empty() && end >= fetched.high_watermark && end <= fetched.last_stable {
            self.process.drained_us.insert(owned, asked_us);
        }
        env.note(self.client, Event::Fetched(Box::new(fetched)));
        let next = records.last().map_or(end, |record| record.offset + 1);
        let position = if has_more { next } else { end };
        self.process.positions.insert(owned, position);
        if records.is_empty() {
            if position > from && self.config.offsets.has_interval() {
                self.process.processed.insert(owned, position);
            }
            return;
        }
        let records: Vec<_> =
            records.iter().map(|it| PolledRecord { app: it.app, offset: it.offset }).collect();
        self.begin_batch(env, group, owned, &records, position);
    }

    pub(super) fn begin_batch(
        &mut self,
        env: &mut Env,
        group: Assignment<'_>,
        owned: Owned,
        records: &[PolledRecord],
        position: i64,
    ) {
        for record in records {
            let text = format!("read record {} at offset {}", record.app, record.offset);
            self.tell(env, &[record.app], text);
            self.process.uncommitted.entry(owned.part).or_default().push(record.app);
        }
        if records.len() > 1 {
            self.note_used(env, "batch");
            self.note_used(env, "workers");
        }
        if self.index > 0 {
            self.note_used(env, "instances");
        }
        let mut steps = processing_steps(&self.config);
        // A timer can be due at any moment. It is due in the first batch of a process, and not in the next.
        let is_due = self.config.offsets.has_interval()
            && !core::mem::replace(&mut self.process.has_had_batch, true);
        if self.config.offsets == OffsetPolicy::Before
            || (is_due && self.config.offsets == OffsetPolicy::Background)
        {
            steps.push_front(Step::CommitOffset);
        } else if is_due && !self.config.flushes {
            let first_write = steps.iter().position(|step| matches!(step, Step::Produce(..)));
            steps.insert(
                first_write.expect("a service without a flush has an output"),
                Step::CommitOffset,
            );
        } else if is_due && self.config.workers.is_some() {
            steps.insert(steps.len() - 1, Step::CommitOffset);
        }
        let batch = Batch {
            failed: Vec::new(),
            has_written: false,
            input: owned,
            offsets: records[0].offset..records[records.len() - 1].offset + 1,
            position,
            records: records.iter().map(|record| record.app).collect(),
            identity: group.identity.clone(),
            started_us: env.now_us,
            is_overdue: false,
            has_failed: false,
            steps,
            txn: None,
            last_output: None,
            is_commit_unknown: false,
        };
        self.process.queued = match self.config.workers {
            Some(workers) => super::workers::split(
                env,
                workers,
                self.config.offsets.has_interval(),
                &batch,
                records,
            ),
            None => [batch].into(),
        };
        self.process.batch = self.process.queued.pop_front();
        if core::mem::take(&mut self.process.fails_next_batch) {
            self.fail_batch();
        }
    }

    fn on_ended(&mut self, env: &mut Env, commit: bool) {
        self.batch().txn = None;
        if commit {
            self.state.commit();
        }
        if commit && self.config.sends_offsets {
            let part = self.batch().input.part;
            let text = format!("committed a transaction with offset {}", self.committed_offset());
            return self.tell_about_offset(env, part, text);
        }
        self.tell_about_batch(env, if commit { "committed the transaction" } else { "aborted" });
    }

    fn on_error(
        &mut self,
        env: &mut Env,
        call: &ClientCall<ServiceCall>,
        code: i16,
        reaction: ErrorReaction,
    ) -> Option<MemberAction> {
        self.record_failure(env, call);
        if matches!(code, INVALID_PRODUCER_EPOCH | PRODUCER_FENCED) {
            env.application.fenced.entry(self.config.name.clone()).or_insert(self.client);
        }
        let is_fatal = match call.kind {
            ServiceCall::OffsetCommit { .. } => false,
            ServiceCall::Txn(
                _,
                TxnCall::Find | TxnCall::Init | TxnCall::End { commit: false, .. },
            ) => true,
            _ => reaction == ErrorReaction::Fatal,
        };
        let text = format!("got {} for {:?}", code_name(code), call.request.api_key());
        if is_fatal {
            self.note_used(env, "after_fenced");
            let timeout_us = u64::from(self.config.timeout_ms.unsigned_abs()) * 1_000;
            let is_late =
                |batch: &Batch| batch.txn.is_some() && env.now_us > batch.started_us + timeout_us;
            let has_expired = self.process.batch.as_ref().is_some_and(is_late);
            // The error also explains what happens to the records of earlier batches.
            self.tell(
                env,
                &[],
                text + if has_expired { " after its transaction timeout" } else { "" },
            );
        } else {
            self.tell_about_batch(env, text);
        }
        if is_fatal && self.config.after_fenced == AfterAbort::Restart {
            return Some(MemberAction::Exit);
        }
        self.give_up(env, &call.kind);
        if is_fatal {
            self.replace_producer(env, &call.kind);
        }
        None
    }

    /// Closes the producer whose call has failed, and gives up on its batch.
    fn replace_producer(&mut self, env: &mut Env, call: &ServiceCall) {
        if let ServiceCall::Txn(key, TxnCall::Find | TxnCall::Init) = call {
            self.process.producers.remove(key);
            return;
        }
        let input = self.batch().input;
        self.process.producers.remove(&self.producer_key(Some(input)));
        self.decide(env, "creates a new producer", "created a new producer");
        self.batch().txn = None;
        self.batch().steps = [Step::Recover(self.config.after_fenced)].into();
    }

    /// Handles a failed call that the process survives.
    fn give_up(&mut self, env: &mut Env, call: &ServiceCall) {
        self.process.busy_until_us = self.process.busy_until_us.max(env.now_us + ERROR_BACKOFF_US);
        env.wake(self.client, self.process.busy_until_us);
        match call {
            // The service does not process what it could not commit. Otherwise it ignores the error.
            ServiceCall::OffsetCommit { .. } if self.config.offsets == OffsetPolicy::Before => {
                let input = self.batch().input;
                self.process.positions.remove(&input);
                self.finish_batch(env, false);
            }
            ServiceCall::Txn(ProducerKey::Failures, TxnCall::Produce { .. }) => {
                self.process.producers.remove(&ProducerKey::Failures);
                self.abort_batch();
            }
            ServiceCall::Txn(_, TxnCall::Produce { .. }) => {
                let is_plain = self.producer().writer.identity == Some(ProducerIdAndEpoch::NONE);
                self.producer().needs_bump = !is_plain;
                self.abort_batch();
            }
            ServiceCall::Txn(_, TxnCall::Find | TxnCall::Init) => {}
            ServiceCall::Txn(..) => self.abort_batch(),
            _ => {}
        }
    }

    /// Handles a call whose deadline has passed.
    pub(super) fn on_deadline(
        &mut self,
        env: &mut Env,
        call: &ClientCall<ServiceCall>,
    ) -> Option<MemberAction> {
        if let ServiceCall::Txn(_, TxnCall::End { commit: true, .. }) = call.kind {
            return self.on_commit_timeout(env, call);
        }
        if let ServiceCall::Share(kind) = call.kind {
            self.on_share_failure(env, kind, "no response");
            return None;
        }
        self.record_failure(env, call);
        if is_read(&call.kind) {
            return None;
        }
        self.tell_about_batch(env, format!("timed out in {:?}", call.request.api_key()));
        if let ServiceCall::Txn(_, TxnCall::End { .. }) = call.kind {
            return Some(MemberAction::Exit);
        }
        self.give_up(env, &call.kind);
        None
    }

    fn on_commit_timeout(
        &mut self,
        env: &mut Env,
        call: &ClientCall<ServiceCall>,
    ) -> Option<MemberAction> {
        let policy = self.config.after_unknown_commit;
        self.note_used(env, "after_unknown_commit");
        self.note_used(env, "commit_timeout_ms");
        if !core::mem::replace(&mut self.batch().is_commit_unknown, true) {
            self.decide(env, "its commit times out", "timed out in its commit");
            env.application.set_evidence(self.batch().last_output);
        }
        if policy == AfterUnknownCommit::RetryCommit {
            self.batch().steps.push_front(Step::Commit);
            return None;
        }
        self.record_failure(env, call);
        let input = self.batch().input;
        self.process.producers.remove(&self.producer_key(Some(input)));
        let steps = processing_steps(&self.config);
        let batch = self.batch();
        batch.txn = None;
        batch.is_commit_unknown = false;
        match policy {
            AfterUnknownCommit::Repeat => {
                batch.steps = steps;
                self.abort_state(env);
                self.decide(
                    env,
                    "repeats the batch with a new producer",
                    "repeated the batch with a new producer",
                );
            }
            AfterUnknownCommit::Continue => {
                self.decide(env, "continues with a new producer", "continued with a new producer");
            }
            AfterUnknownCommit::Restart | AfterUnknownCommit::RetryCommit => {
                return Some(MemberAction::Exit);
            }
        }
        None
    }

    pub(super) fn record_failure(&self, env: &mut Env, call: &ClientCall<ServiceCall>) {
        let is_commit_unknown =
            self.process.batch.as_ref().is_some_and(|batch| batch.is_commit_unknown);
        let is_unknown = call.maybe_applied || is_commit_unknown;
        self.record_outcome(
            env,
            call,
            if is_unknown { OpOutcome::Maybe } else { OpOutcome::Failed },
        );
    }

    fn record_outcome(&self, env: &mut Env, call: &ClientCall<ServiceCall>, outcome: OpOutcome) {
        let group = self.config.group;
        match call.kind {
            ServiceCall::Txn(_, ref call) => call.note(env, self.client, outcome),
            ServiceCall::OffsetCommit { part, offset } => {
                env.note(self.client, Event::OffsetEnded { group, part, offset, outcome });
                // An attempt without a response may still arrive, and move the offset back.
                if call.maybe_applied {
                    env.note(0, Event::OffsetAsked { group, part, offset, txn: None, owner: None });
                }
            }

            _ => {}
        }
    }
}

/// Returns whether a call changes nothing, so that the next poll can simply repeat it.
const fn is_read(call: &ServiceCall) -> bool {
    matches!(
        call,
        ServiceCall::Txn(_, TxnCall::Find)
            | ServiceCall::Committed(_)
            | ServiceCall::Reset(_)
            | ServiceCall::Fetch(_)
            | ServiceCall::Restore(_)
    )
}
