//! Executes a producer's operations.

use verdict_core::wire::Request;

use super::ops::{ClientOp, MAX_BATCH_RECORDS};
use super::responses::NO_COORDINATOR_EPOCH;
use super::{LivenessCheck, OpenTransaction, Producer, ProducerCall, ProducerKind};
use crate::env::Env;
use crate::history::{Event, PartitionNumber};
use crate::requests as ask;
use crate::requests::{OpKey, ProducerIdAndEpoch, SIDE_TOPIC};
use crate::workloads::client::records::{BatchProducer, batch, validated};
use crate::workloads::client::transaction::{NewBatch, TxnCall, TxnRequest};

/// Longer than the producer ID expiration in worlds where producers expire during a run.
const LONG_SLEEP_US: u64 = 16_000_000;

/// Converts a delay to microseconds. It is limited to a century, so that times do not overflow.
fn delay_us(ms: u64) -> u64 {
    ms.min(100 * 365 * 86_400_000) * 1_000
}

/// The result of executing an operation.
pub(super) enum OpProgress {
    Next,
    /// The operation must wait, usually for a response, and is executed again afterwards.
    Wait,
}

impl Producer {
    pub(super) fn step(&mut self, env: &mut Env) {
        self.run_ops(env);
        self.report_finished_ops(env);
        env.observations.leave_op();
        // A response may have made room for a batch that the limit of requests in flight held back.
        self.session.send_ready(env);
    }

    fn run_ops(&mut self, env: &mut Env) {
        loop {
            if self.report_finished_ops(env) {
                // The fault takes effect before the next operation.
                return env.wake(self.client, env.now_us);
            }
            if env.now_us < self.asleep_until_us || self.blocked(env) {
                return;
            }
            env.observations.enter_op(OpKey { client: self.client, remaining: self.ops.len() });
            self.set_commit_deadline(env);
            let Some(op) = self.ops.front().cloned() else {
                if !self.session.is_idle() || !self.advance_liveness_check(env) {
                    return;
                }
                continue;
            };
            if self.skip && !matches!(op, ClientOp::Resume | ClientOp::Wait(_)) {
                self.skip = !matches!(op, ClientOp::Commit | ClientOp::Abort);
                if op == ClientOp::Commit {
                    env.note_reaction(
                        self.client,
                        "commit: not sent, because the producer has restarted",
                    );
                }
                self.ops.pop_front();
                continue;
            }
            if self.liveness == LivenessCheck::NotRequested && self.maybe_crash(env) {
                return;
            }
            match self.execute(env, &op) {
                OpProgress::Next => {
                    self.ops.pop_front();
                }
                OpProgress::Wait => return,
            }
        }
    }

    fn blocked(&self, env: &Env) -> bool {
        let may_pass_offsets =
            self.overlaps_requests(env) && matches!(self.ops.front(), Some(ClientOp::Send { .. }));
        self.session.calls().any(|call| match call.kind {
            ProducerCall::Txn(TxnCall::Offsets { .. }) => !may_pass_offsets,
            ref kind => kind.blocks(),
        })
    }

    /// Returns whether the producer behaves like librdkafka, whose records do not wait for its offsets
    /// or the reverse.
    fn overlaps_requests(&self, env: &Env) -> bool {
        self.kind == ProducerKind::Classic && env.batches_requests && env.pipelines_requests
    }

    /// Advances the liveness check after the last operation. Returns whether it queued more
    /// operations.
    fn advance_liveness_check(&mut self, env: &Env) -> bool {
        match self.liveness {
            LivenessCheck::NotRequested | LivenessCheck::Passed => {
                self.done = true;
                false
            }
            LivenessCheck::Running => {
                self.liveness = LivenessCheck::Passed;
                self.done = true;
                false
            }
            // Slow LISTs can delay the cluster for many transaction timeouts. The run's deadline still applies.
            LivenessCheck::Waiting
                if self.restarts > Self::MAX_RESTARTS + 2 && !env.has_slow_listings =>
            {
                false
            }
            LivenessCheck::Waiting => {
                self.liveness = LivenessCheck::Running;
                // A restart in the last transaction must not skip this one.
                self.skip = false;
                if self.open.is_some() {
                    // The operations left a transaction open. A new instance aborts it, whereas
                    // the commit below would include its records.
                    self.ops.push_back(ClientOp::Init);
                }
                let send = ClientOp::Send { part: 0, count: 1 };
                if self.kind == ProducerKind::Idempotent {
                    self.ops.extend([send, ClientOp::Flush]);
                } else {
                    self.ops.extend([ClientOp::Begin, send, ClientOp::Commit]);
                }
                true
            }
        }
    }

    fn execute(&mut self, env: &mut Env, op: &ClientOp) -> OpProgress {
        match *op {
            ClientOp::Sleep { ms } => return self.sleep(env, env.now_us + delay_us(ms)),
            ClientOp::Until { ms } => return self.sleep(env, delay_us(ms)),
            ClientOp::Die => {
                self.ops.pop_front();
                self.crash(env);
                self.skip = false;
                return OpProgress::Wait;
            }
            ClientOp::Init => return self.begin_init(env),
            ClientOp::Save => return self.save(env),
            ClientOp::Resume => return self.resume(env),
            ClientOp::Wait(ref name) => return self.wait_for(env, name),
            ClientOp::Flush => return self.flush(env),
            _ => {}
        }
        if self.writer.identity.is_none() || (self.bump && self.open.is_none()) {
            if self.session.is_idle() {
                env.observations.resume_op(self.client);
                self.init_producer(env);
            }
            return OpProgress::Wait;
        }
        let failed = self.open.as_ref().is_some_and(|open| open.failed);
        match *op {
            _ if !self.allows(op) => {
                env.trace_line(self.client, || format!("skips {op:?}, which is invalid here"));
                OpProgress::Next
            }
            ClientOp::Begin => self.begin_transaction(env),
            ClientOp::Send { .. } | ClientOp::Offsets { .. } | ClientOp::Straggler { .. }
                if failed =>
            {
                OpProgress::Next
            }
            ClientOp::Send { part, count } => self.send(env, part, count),
            ClientOp::Offsets { group, part } => self.offsets(env, group, part),
            ClientOp::Commit => self.end(env, !failed),
            ClientOp::Abort => self.end(env, false),
            ClientOp::Describe => self.describe(env),
            ClientOp::Bump if self.kind == ProducerKind::Idempotent => self.bump_locally(),
            ClientOp::Bump => {
                self.bump |= self.open.is_none();
                env.observations.defer_op();
                OpProgress::Next
            }
            ClientOp::Contradict => self.commit_aborted(env),
            ClientOp::Plain { part } => self.send_non_transactional(env, part),
            ClientOp::Side { part } => self.send_to_side_topic(env, part),
            ClientOp::AddBad { part } => self.add_bad(env, part),
            ClientOp::Straggler { part, us } => self.send_straggler(env, part, us),
            ClientOp::LateMarker { part, ms, epoch_delta, older } => {
                self.late_marker(env, part, ms, epoch_delta, older)
            }
            ClientOp::Marker { part, commit, epoch_delta, version } => {
                self.marker(env, part, commit, epoch_delta, version)
            }
            _ => OpProgress::Next,
        }
    }

    /// Returns `false` for an operation that a Kafka producer rejects without sending a request.
    /// Executing it would make the history disagree with what the broker was asked to do.
    fn allows(&self, op: &ClientOp) -> bool {
        let is_transactional = self.kind != ProducerKind::Idempotent && self.writer.id.is_some();
        match op {
            ClientOp::Begin | ClientOp::Contradict => is_transactional && self.open.is_none(),
            ClientOp::Send { count, .. } => {
                (1..=MAX_BATCH_RECORDS).contains(count) && is_transactional == self.open.is_some()
            }
            _ => true,
        }
    }

    fn sleep(&mut self, env: &mut Env, mut until_us: u64) -> OpProgress {
        if let (Some(left_us), false) = (&mut self.sleep_budget_us, self.slept) {
            until_us = until_us.min(env.now_us + *left_us);
            *left_us -= until_us.saturating_sub(env.now_us);
        }
        if core::mem::take(&mut self.slept) || until_us <= env.now_us {
            if env.forgets_producers() && until_us > env.now_us + LONG_SLEEP_US {
                // The producer has expired, so the logs accept any first sequence number again.
                self.accepted_parts.clear();
            }
            return OpProgress::Next;
        }
        self.slept = true;
        self.asleep_until_us = until_us;
        env.wake(self.client, until_us);
        OpProgress::Wait
    }

    /// Sends the first request of an `init`, and leaves the rest to a flush in its place.
    pub(super) fn begin_init(&mut self, env: &mut Env) -> OpProgress {
        self.ops[0] = ClientOp::Flush;
        self.writer.identity = None;
        self.open = None;
        self.is_init_pending = self.writer.must_find_coordinator();
        self.init_producer(env);
        OpProgress::Wait
    }

    fn flush(&mut self, env: &mut Env) -> OpProgress {
        if !self.session.is_idle() {
            return OpProgress::Wait;
        }
        if core::mem::take(&mut self.is_init_pending) {
            self.init_producer(env);
            return OpProgress::Wait;
        }
        OpProgress::Next
    }

    /// Finds the transaction coordinator, then sends InitProducerId.
    fn init_producer(&mut self, env: &mut Env) {
        if self.script.is_plain {
            self.writer.identity = Some(ProducerIdAndEpoch::NONE);
            return env.wake(self.client, env.now_us);
        }
        let mut next = self.writer.init(self.timeout_ms, self.bump);
        if self.script.is_two_phase {
            next.enable_two_phase(self.script.keeps_transaction);
        }
        self.call(env, next);
    }

    /// Starts the next epoch without a request, as an idempotent producer does (KIP-360).
    fn bump_locally(&mut self) -> OpProgress {
        if !self.session.is_idle() {
            return OpProgress::Wait;
        }
        let ProducerIdAndEpoch { pid, epoch } = self.writer.current();
        self.writer.identity =
            epoch.checked_add(1).map(|epoch| ProducerIdAndEpoch::new(pid, epoch));
        self.writer.sequences.clear();
        self.accepted_parts.clear();
        OpProgress::Next
    }

    fn begin_transaction(&mut self, env: &mut Env) -> OpProgress {
        let txn = self.writer.begin(env);
        if let Some((_, id)) = self.writer.id.as_ref().filter(|_| self.script.is_two_phase) {
            env.outside.begin(*id, self.writer.current(), txn);
        }
        self.open = Some(OpenTransaction { txn, touched: false, failed: false });
        OpProgress::Next
    }

    fn call(&mut self, env: &mut Env, next: TxnRequest) {
        let timeout_us = match next.call {
            TxnCall::Produce { .. } => Some(self.delivery_us),
            TxnCall::Offsets { .. } => self.script.give_up_us,
            _ => None,
        };
        let call = ProducerCall::Txn(next.call);
        match timeout_us {
            Some(us) => self.session.call_within(env, call, next.version, next.request, us),
            None => self.session.call(env, call, next.version, next.request),
        }
    }

    fn send(&mut self, env: &mut Env, part: PartitionNumber, count: u32) -> OpProgress {
        // The calls of a client with a pool block, so a failed batch has no successor in its queue.
        if self.library().pool_size() > 1 && !self.session.is_idle() {
            return OpProgress::Wait;
        }
        let pid = self.writer.current().pid;
        if let Some(open) = &mut self.open {
            open.touched = true;
            // A real producer adds the partitions of all records that it has queued.
            let queued = self.ops.iter().map_while(|op| match *op {
                ClientOp::Send { part, .. } if env.batches_requests => Some(part),
                _ => None,
            });
            if let Some(add) = self.writer.add_partition(part, queued) {
                self.call(env, add);
                let next = self.ops.iter().find(|op| !matches!(op, ClientOp::Send { .. }));
                if let Some(&ClientOp::Offsets { group, .. }) = next
                    && self.overlaps_requests(env)
                    && let Some(add) = self.writer.add_group(group)
                {
                    self.call(env, add);
                }
                return OpProgress::Wait;
            }
        }
        // Some clients wait for the response to a partition's first batch, and others do not.
        let overtakes = self.own_partition == Some(part) && env.is_first_producer(part, pid);
        let first =
            self.kind != ProducerKind::V2 && !self.accepted_parts.contains(&part) && !overtakes;
        if first && !self.session.is_idle() {
            if !self.script.pipelines_first_batch {
                return OpProgress::Wait;
            }
            env.pipelined_batches.on_send(self.client, part);
        }

        let first = if self.high_sequences && self.written_parts.contains(&part) {
            i32::MAX - 3
        } else {
            0
        };
        self.writer.sequences.entry(part).or_insert(first);
        let apps: Vec<u64> = (0..count).map(|_| self.next_record(env)).collect();
        let txn = self.open.as_ref().map(|open| open.txn);
        let batch = NewBatch {
            version: self.uses_old_produce.then_some(9),
            age_ms: self.script.record_age_ms,
            timeout_ms: self.produce_timeout_ms,
            ..NewBatch::new(txn, part, apps)
        };
        let produce = self.writer.produce(env, batch, |_, _| {});
        self.call(env, produce);
        OpProgress::Next
    }

    /// Sends a batch and abandons it immediately. The transaction must then be aborted and the
    /// epoch bumped. Waits for all earlier responses first, so that the batch overtakes nothing.
    fn send_straggler(&mut self, env: &mut Env, part: PartitionNumber, us: u64) -> OpProgress {
        let (Some(ProducerIdAndEpoch { pid, epoch }), Some((id, _)), Some(open)) =
            (self.writer.identity, &self.writer.id, &mut self.open)
        else {
            return OpProgress::Next;
        };
        if self.kind != ProducerKind::Classic {
            return OpProgress::Next;
        }
        if !self.session.is_idle() {
            return OpProgress::Wait;
        }
        open.touched = true;
        if let Some(add) = self.writer.add_partition(part, []) {
            self.call(env, add);
            return OpProgress::Wait;
        }
        open.failed = true;
        self.bump = true;
        let app = env.next_app();
        let txn = Some(open.txn);
        let sequence = self.writer.sequences.get(&part).copied().unwrap_or(0);
        env.note(self.client, Event::Sent { app, part, txn, pid, epoch, sequence });
        let writer = BatchProducer { pid, epoch, sequence, transactional: true };
        let version = self.kind.produce_version();
        let records = validated(batch(writer, env.wall_ms(), &[app]), version);
        let request = ask::produce(Some(id), part, records, self.produce_timeout_ms);
        env.send_detached(self.client, version, request, us.min(delay_us(u64::MAX)));
        OpProgress::Next
    }

    /// Sends a non-transactional batch to a partition in which this producer has an open
    /// transaction. Only for transaction version 2, where the next epoch rejects the batch if it
    /// arrives late.
    fn send_non_transactional(&mut self, env: &mut Env, part: PartitionNumber) -> OpProgress {
        let Some(ProducerIdAndEpoch { pid, epoch }) = self.writer.identity else {
            return OpProgress::Wait;
        };
        if !self.session.is_idle() {
            return OpProgress::Wait;
        }
        let open = self.open.as_ref().is_some_and(|open| !open.failed);
        // A partition accepts the batch once the producer's state has expired.
        let is_known = self.accepted_parts.contains(&part) && !env.forgets_producers();
        if self.kind != ProducerKind::V2 || !open || !is_known {
            return OpProgress::Next;
        }
        let sequence = self.writer.sequences.get(&part).copied().unwrap_or(0);
        let app = env.next_app();
        env.note(self.client, Event::Sent { app, part, txn: None, pid, epoch, sequence });
        let writer = BatchProducer { pid, epoch, sequence, transactional: false };
        let records = validated(batch(writer, env.wall_ms(), &[app]), 12);
        let request = ask::produce(None, part, records, self.produce_timeout_ms);
        self.session.call(env, ProducerCall::Plain { app }, 12, request);
        OpProgress::Next
    }

    /// Tries to commit the transaction that was just aborted.
    fn commit_aborted(&mut self, env: &mut Env) -> OpProgress {
        let (Some(identity), Some((id, _)), Some((txn, false))) =
            (self.writer.identity, &self.writer.id, self.last_txn.take())
        else {
            return OpProgress::Next;
        };
        if self.kind == ProducerKind::Classic {
            let request = ask::end_txn(id, identity, true);
            self.session.call(env, ProducerCall::Contradict { txn }, 4, request);
        }
        OpProgress::Next
    }

    /// Sends AddPartitionsToTxn with one existing and one nonexistent partition.
    fn add_bad(&mut self, env: &mut Env, part: PartitionNumber) -> OpProgress {
        let (Some(identity), Some((id, _)), Some(_)) =
            (self.writer.identity, &self.writer.id, &self.open)
        else {
            return OpProgress::Next;
        };
        if self.kind == ProducerKind::Classic {
            let request = ask::add_partitions(id, identity, &[part, 9_999]);
            self.session.call(env, ProducerCall::Other, 3, request);
        }
        OpProgress::Next
    }

    fn send_to_side_topic(&mut self, env: &mut Env, part: PartitionNumber) -> OpProgress {
        let (Some(ProducerIdAndEpoch { pid, epoch }), Some((id, _)), Some(open)) =
            (self.writer.identity, &self.writer.id, &mut self.open)
        else {
            return OpProgress::Next;
        };
        if self.kind != ProducerKind::V2 {
            return OpProgress::Next;
        }
        open.touched = true;
        let next = self.side_sequences.entry(part).or_insert(0);
        let sequence = *next;
        *next += 1;
        let writer = BatchProducer { pid, epoch, sequence, transactional: true };
        let records = validated(batch(writer, env.wall_ms(), &[0]), 12);
        let request = ask::produce_to(SIDE_TOPIC, Some(id), part, records, self.produce_timeout_ms);
        self.session.call(env, ProducerCall::Other, 12, request);
        OpProgress::Next
    }

    /// Sends a delayed duplicate marker. Only for transaction version 2, because a classic marker
    /// cannot be distinguished from that of the next transaction.
    fn late_marker(
        &mut self,
        env: &mut Env,
        part: PartitionNumber,
        ms: u64,
        epoch_delta: i16,
        older: i32,
    ) -> OpProgress {
        let [Some((mut commit, ProducerIdAndEpoch { pid, mut epoch })), before] = self.last_ends
        else {
            return OpProgress::Next;
        };
        if epoch_delta < 0 {
            // Use the marker of the previous transaction, with that transaction's decision.
            let Some((other, identity)) = before else { return OpProgress::Next };
            if identity != ProducerIdAndEpoch::new(pid, epoch - 1) {
                return OpProgress::Next;
            }
            (commit, epoch) = (other, epoch - 1);
        }
        // When a producer expires, so does its coordinator epoch, and the log would accept an epoch
        // from before a restart.
        if self.kind != ProducerKind::V2 || env.forgets_producers() {
            return OpProgress::Next;
        }
        let Some(coordinator_epoch) = self.coordinator_epoch else {
            self.session.call(
                env,
                ProducerCall::CoordinatorEpoch,
                0,
                ask::describe_producers(part),
            );
            return OpProgress::Wait;
        };
        let identity = ProducerIdAndEpoch::new(pid, epoch);
        if coordinator_epoch == NO_COORDINATOR_EPOCH {
            self.coordinator_epoch = None;
            return OpProgress::Next;
        }
        let coordinator_epoch = (coordinator_epoch - older).max(0);
        env.note(self.client, Event::MarkerAsked { part, pid });
        let request = ask::write_marker(identity, commit, coordinator_epoch, 2, part);
        env.send_detached(self.client, 2, request, delay_us(ms));
        OpProgress::Next
    }

    fn offsets(&mut self, env: &mut Env, group: u16, part: PartitionNumber) -> OpProgress {
        let Some(open) = &mut self.open else { return OpProgress::Next };
        open.touched = true;
        if let Some(add) = self.writer.add_group(group) {
            self.call(env, add);
            return OpProgress::Wait;
        }
        if env.finds_groups() && !self.groups_found.contains(&group) {
            let request = ask::find_coordinator(&format!("g{group}"), 0);
            self.session.call(env, ProducerCall::FindGroup(group), 4, request);
            return OpProgress::Wait;
        }
        let chosen = self.script.values.get(&self.ops.len());
        let offset = chosen.map_or_else(|| env.next_offset(), |offset| (*offset).into());
        let mut offsets = vec![(part, offset)];
        if env.draws_batch(self.client) {
            offsets.extend((0..part).map(|other| (other, env.next_offset())));
        }
        let commit = self.writer.commit_offsets(env, open.txn, group, offsets, None);
        self.call(env, commit);
        OpProgress::Next
    }

    /// Gives up the unacknowledged batches and their connections, and keeps the epoch.
    fn abandon_batches(&mut self, env: &mut Env) {
        // The last assignment for a partition is that of its first batch.
        for call in self.session.abandon(env).into_iter().rev() {
            if let (ProducerCall::Txn(TxnCall::Produce { part, .. }), Request::Produce(produce)) =
                (&call.kind, &call.request)
            {
                let header =
                    produce.topics[0].partitions[0].1.header().expect("the batch is valid");
                self.writer.sequences.insert(*part, header.base_sequence);
                env.has_reused_sequence = true;
            }
            let outcome = call.failure();
            self.record_outcome(env, &call, outcome);
        }
    }

    fn end(&mut self, env: &mut Env, commit: bool) -> OpProgress {
        let only_batches = self.session.calls().all(|call| !call.kind.blocks());
        if !commit && self.script.reuses_sequences && only_batches && !self.session.is_idle() {
            self.abandon_batches(env);
        }
        if !self.session.is_idle() {
            return OpProgress::Wait;
        }
        let Some(open) = &self.open else { return OpProgress::Next };
        if !open.touched && !self.script.values.contains_key(&self.ops.len()) {
            self.open = None;
            return OpProgress::Next;
        }
        if !commit && self.ops.front() == Some(&ClientOp::Commit) {
            env.note_reaction(self.client, "cannot commit after that error, and aborts instead");
        }
        let end = self.writer.end(env, open.txn, commit);
        self.call(env, end);
        OpProgress::Next
    }

    fn describe(&mut self, env: &mut Env) -> OpProgress {
        if let Some((id, _)) = &self.writer.id {
            self.session.call(env, ProducerCall::Other, 0, ask::describe_transaction(id));
        }
        OpProgress::Next
    }

    fn marker(
        &mut self,
        env: &mut Env,
        part: PartitionNumber,
        commit: bool,
        epoch_delta: i16,
        version: i8,
    ) -> OpProgress {
        let Some(ProducerIdAndEpoch { pid, epoch }) = self.writer.identity else {
            return OpProgress::Wait;
        };
        let Some(coordinator_epoch) = self.coordinator_epoch.take() else {
            self.session.call(
                env,
                ProducerCall::CoordinatorEpoch,
                0,
                ask::describe_producers(part),
            );
            return OpProgress::Wait;
        };
        let identity = ProducerIdAndEpoch::new(pid, epoch.saturating_add(epoch_delta));
        env.note(self.client, Event::MarkerAsked { part, pid });
        let request = ask::write_marker(identity, commit, coordinator_epoch, version, part);
        let api_version = if version >= 2 { 2 } else { 1 };
        self.session.call(env, ProducerCall::Other, api_version, request);
        OpProgress::Next
    }
}
