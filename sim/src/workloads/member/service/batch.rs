//! The steps in which a service processes one batch of records.

use std::collections::VecDeque;

use verdict_collections::IndirectSort;
use verdict_page::StepKind;

use super::config::{
    AfterAbort, AssignmentMode, CommittedOffset, Destination, FailureWrite, OffsetPolicy,
    Partitioner, ServiceConfig, SideEffectTime,
};
use super::{
    ERROR_BACKOFF_US, MemberAction, Owned, ProducerKey, ProducerState, Service, ServiceCall,
};
use crate::env::Env;
use crate::env::application::SideEffect;
use crate::faults::scripted::ServiceStep;
use crate::history::{PartitionNumber, TxnNumber};
use crate::workloads::client::transaction::{NewBatch, TxnCall, TxnRequest};
use crate::workloads::member::classic_requests;
use crate::workloads::member::classic_requests::MemberIdentity;
use crate::workloads::share::model::{ACCEPT, RELEASE};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    CommitOffset,
    /// Calls the other system for the record with this index.
    SideEffect(usize),
    Begin,
    /// Sets the records aside that go to the topic for failures.
    Route,
    Count,
    /// Writes the records from this index on.
    Produce(Destination, usize),
    Process,
    TxnOffsets,
    Commit,
    Abort,
    Recover(AfterAbort),
    /// Commits the position of each partition, and exits.
    Close,
    Finish,
}

/// The records of one poll, which are all from one partition.
#[derive(Clone, Debug)]
pub(super) struct Batch {
    pub(super) input: Owned,
    pub(super) records: Vec<u64>,
    /// The records that [`Step::Route`] has taken out of `records`.
    pub(super) failed: Vec<u64>,
    pub(super) offsets: core::ops::Range<i64>,
    /// The position of the consumer after the poll.
    pub(super) position: i64,
    /// The membership at the time of the poll.
    pub(super) identity: MemberIdentity,
    pub(super) started_us: u64,
    pub(super) is_overdue: bool,
    /// Whether the application has thrown an exception.
    pub(super) has_failed: bool,
    /// The steps that have not started.
    pub(super) steps: VecDeque<Step>,
    pub(super) txn: Option<TxnNumber>,
    pub(super) has_written: bool,
    pub(super) last_output: Option<u64>,
    /// Whether an earlier call to commit the transaction has timed out.
    pub(super) is_commit_unknown: bool,
}

/// Returns the steps from the start of the transaction on.
pub(super) fn processing_steps(config: &ServiceConfig) -> VecDeque<Step> {
    let effect = |when| {
        let is_due = config.side_effect.as_ref().is_some_and(|effect| effect.when == when);
        is_due.then_some(Step::SideEffect(0))
    };

    let failures = |when| {
        config
            .on_failure
            .as_ref()
            .filter(|it| it.when == when)
            .map(|_| Step::Produce(Destination::Failures, 0))
    };
    let mut steps = VecDeque::new();
    steps.extend(config.on_failure.is_some().then_some(Step::Route));
    steps.extend(effect(SideEffectTime::BeforeWrite));
    steps.extend(config.is_transactional().then_some(Step::Begin));
    steps.extend(config.state.is_some().then_some(Step::Count));
    steps.extend(config.changelog().map(|_| Step::Produce(Destination::Changelog, 0)));
    steps.extend(
        (0..config.outputs.len()).map(|index| Step::Produce(Destination::Output(index), 0)),
    );
    steps.extend(failures(FailureWrite::WithOutputs));
    steps.extend(failures(FailureWrite::BeforeCommit));
    steps.push_back(Step::Process);

    steps.extend(config.sends_offsets.then_some(Step::TxnOffsets));
    steps.extend(effect(SideEffectTime::BeforeCommit));
    steps.push_back(Step::Commit);
    steps.extend(effect(SideEffectTime::AfterCommit));
    steps.extend((config.offsets == OffsetPolicy::After).then_some(Step::CommitOffset));
    steps.extend(failures(FailureWrite::AfterCommit));
    if !config.flushes {
        // The producer may keep the records in its buffer until the rest of the batch is done.
        steps.make_contiguous().order_by_key(|step| matches!(step, Step::Produce(..)));
    }
    steps.push_back(Step::Finish);
    steps
}

impl Service {
    pub(super) fn batch(&mut self) -> &mut Batch {
        self.process.batch.as_mut().expect("a batch is in progress")
    }

    pub(super) fn producer(&mut self) -> &mut ProducerState {
        let input = self.batch().input;
        let key = self.producer_key(Some(input));
        self.process.producers.get_mut(&key).expect("the batch has a producer")
    }

    pub(super) fn tell_about_batch(&self, env: &mut Env, text: impl Into<String>) {
        let records =
            self.process.batch.as_ref().map(|batch| [&batch.records[..], &batch.failed].concat());
        self.tell(env, &records.unwrap_or_default(), text);
    }

    /// Adds a decision of the application to the story and to the timeline.
    pub(super) fn decide(&self, env: &mut Env, present: &str, past: &str) {
        env.trace.update_timeline(|timeline| {
            timeline.client(env.now_us, self.client, StepKind::Note, present);
        });
        self.tell_about_batch(env, past);
    }

    pub(super) fn committed_offset(&mut self) -> i64 {
        match self.config.committed_offset {
            CommittedOffset::Next => self.batch().offsets.end,
            CommittedOffset::LastProcessed => self.batch().offsets.end - 1,
            CommittedOffset::Position => self.batch().position,
        }
    }

    /// Gives up on the batch once the request in flight has completed.
    pub(super) fn abort_batch(&mut self) {
        self.batch().steps = [Step::Abort, Step::Recover(self.config.after_abort)].into();
    }

    /// Does what an exception in the application does.
    pub(super) fn fail_batch(&mut self) {
        self.batch().has_failed = true;
        self.abort_batch();
    }

    /// Adds a write or a commit to the story, whose result the instance does not learn.
    pub(super) fn tell_unknown(&mut self, env: &mut Env, text: &str) {
        self.tell_about_batch(env, text);
        env.application.set_evidence(self.batch().last_output);
    }

    /// Returns whether this attempt to process a record throws an exception.
    fn throws(&self, env: &mut Env, input: u64) -> bool {
        let origin = env.application.origin(input);
        let Some(&times) = self.config.fails_on.get(&env.observations.names.record(origin)) else {
            return false;
        };
        let attempts =
            env.application.failures.entry((self.config.name.clone(), origin)).or_default();
        *attempts += 1;
        let throws = *attempts <= times;
        if throws {
            self.note_used(env, "fails_on");
        }
        throws
    }

    fn route(&mut self, env: &mut Env) {
        for input in core::mem::take(&mut self.batch().records) {
            if self.throws(env, input) {
                self.tell(env, &[input], "failed to process it");
                self.note_used(env, "on_failure");
                self.batch().failed.push(input);
            } else {
                self.batch().records.push(input);
            }
        }
    }

    fn process(&mut self, env: &mut Env) {
        let mut busy_us = self.config.process_us;
        for input in self.batch().records.clone() {
            if self.throws(env, input) {
                busy_us += ERROR_BACKOFF_US;
                self.fail_batch();
            }
        }
        if busy_us > 0 {
            self.process.busy_until_us = env.now_us + busy_us;
            env.wake(self.client, self.process.busy_until_us);
        }
    }

    /// Returns the next step, if it has a lasting effect without sending a message.
    pub(super) fn next_local_step(&self) -> Option<ServiceStep> {
        let batch = self.process.batch.as_ref()?;
        match batch.steps.front()? {
            Step::SideEffect(_) if !batch.records.is_empty() => Some(ServiceStep::SideEffect),
            Step::Count => Some(ServiceStep::Count),
            Step::Finish if self.config.state.is_some() => Some(ServiceStep::Finish),
            _ => None,
        }
    }

    /// Starts the next step.
    pub(super) fn run_step(&mut self, env: &mut Env) -> Option<MemberAction> {
        let part = self.batch().input.part;
        let offset = self.committed_offset();
        match self.batch().steps.pop_front().expect("the last step ends the batch") {
            Step::CommitOffset if self.config.assignment == AssignmentMode::Share => {
                self.acknowledge(env, ACCEPT);
            }
            Step::CommitOffset => {
                let identity = self.batch().identity.clone();
                self.commit_offset(env, &identity, part, offset);
            }
            Step::SideEffect(index) => self.perform_side_effect(env, index),
            Step::Begin => {
                self.note_used(env, "transactions");
                self.batch().txn = Some(self.producer().writer.begin(env));
            }
            Step::Route => self.route(env),
            Step::Count => self.count(env),
            Step::Produce(destination, from) => self.produce(env, destination, from),
            Step::Process => self.process(env),

            Step::TxnOffsets => self.send_txn_offsets(env, part, offset),
            Step::Commit => self.end_transaction(env, true),
            Step::Abort => {
                self.note_used(env, "after_abort");
                if self.batch().has_failed {
                    self.tell_about_batch(env, "failed to process it");
                }
                self.end_transaction(env, false);
            }
            Step::Recover(policy) => return self.recover(env, policy),
            Step::Close => {
                let Some((owned, position)) = self.process.processed.pop_first() else {
                    return Some(MemberAction::Exit);
                };
                self.batch().steps.push_front(Step::Close);
                let identity = self.batch().identity.clone();
                self.commit_offset(env, &identity, owned.part, position);
            }
            Step::Finish => self.finish_batch(env, true),
        }
        None
    }

    /// Sends a request of the batch's producer.
    fn send(&mut self, env: &mut Env, next: TxnRequest) {
        let input = self.batch().input;
        let is_commit = matches!(next.call, TxnCall::End { commit: true, .. });
        let call = ServiceCall::Txn(self.producer_key(Some(input)), next.call);
        if is_commit {
            let timeout_us = self.config.commit_timeout_us;
            self.session.call_within(env, call, next.version, next.request, timeout_us);
        } else {
            self.session.call(env, call, next.version, next.request);
        }
    }

    fn output_partition(
        &mut self,
        env: &Env,
        destination: Destination,
        record: u64,
    ) -> PartitionNumber {
        let input = self.batch().input.part;
        let topic = self.config.topic(destination);
        let chosen = match self.config.partitioner {
            _ if destination == Destination::Changelog => None,
            Partitioner::InputPartition => None,
            Partitioner::Key => env.observations.names.key(env.application.origin(record)),
            Partitioner::RoundRobin => {
                Some(self.process.sent.get(&topic.parts.start).copied().unwrap_or(0))
            }
        };
        let is_last = topic.parts.end == env.settings.parts;
        let missing = if is_last { env.application.partitions_to_add } else { 0 };
        let count = topic.parts.len().saturating_sub(missing.into()).max(1);
        topic.partition(chosen.unwrap_or_else(|| self.config.input_index(input)) % count)
    }

    /// Sends the next records that go to the same partition.
    fn produce(&mut self, env: &mut Env, destination: Destination, from: usize) {
        let config = self.config.clone();
        let topic = config.topic(destination);
        let is_failure = destination == Destination::Failures;
        let inputs =
            if is_failure { self.batch().failed.clone() } else { self.batch().records.clone() };
        let Some(&first) = inputs.get(from) else { return };
        let part = self.output_partition(env, destination, first);
        if topic.parts.len() > 1 && destination != Destination::Changelog {
            self.note_used(env, "partition_by");
        }
        let is_separate = is_failure
            && config.on_failure.as_ref().is_some_and(|it| it.when != FailureWrite::WithOutputs);
        if is_separate && !self.prepare_producer(env, ProducerKey::Failures) {
            return self.batch().steps.push_front(Step::Produce(destination, from));
        }
        if !is_separate && let Some(add) = self.producer().writer.add_partition(part, []) {
            self.batch().steps.push_front(Step::Produce(destination, from));
            return self.send(env, add);
        }
        let mut apps = Vec::new();
        for (index, &input) in inputs.iter().enumerate().skip(from) {
            if self.output_partition(env, destination, input) != part {
                self.batch().steps.push_front(Step::Produce(destination, index));
                break;
            }
            *self.process.sent.entry(topic.parts.start).or_default() += 1;
            let app = env.next_app();
            env.application.add_output(app, input);
            self.state.on_output(env, app, input);
            let names = &mut env.observations.names;
            let origin = names.record(env.application.origin(input));
            names.add_record(app, &format!("{origin} → {}", topic.name));
            apps.push(app);
        }
        self.batch().last_output = apps.last().copied();
        self.batch().has_written |= !is_separate;
        let input = self.batch().input;
        let key = if is_separate { ProducerKey::Failures } else { self.producer_key(Some(input)) };
        let batch = NewBatch::new(self.batch().txn.filter(|_| !is_separate), part, apps);
        let producer = self.process.producers.get_mut(&key).expect("the producer is prepared");
        let next = producer.writer.produce(env, batch, |_, _| {});
        self.session.call(env, ServiceCall::Txn(key, next.call), next.version, next.request);
    }

    fn send_txn_offsets(&mut self, env: &mut Env, part: PartitionNumber, offset: i64) {
        let group = self.config.group;
        if let Some(add) = self.producer().writer.add_group(group) {
            self.batch().steps.push_front(Step::TxnOffsets);
            return self.send(env, add);
        }
        let txn = self.batch().txn.expect("the transaction has begun");
        let mut commit =
            self.producer().writer.commit_offsets(env, txn, group, vec![(part, offset)], None);
        if self.config.sends_group_metadata && self.config.assignment == AssignmentMode::Group {
            classic_requests::add_group_metadata(&mut commit.request, &self.batch().identity);
        }
        self.send(env, commit);
    }

    fn end_transaction(&mut self, env: &mut Env, commit: bool) {
        let Some(txn) = self.batch().txn else { return };
        if commit && !self.batch().has_written && !self.config.sends_offsets {
            // A client sends nothing for an empty transaction.
            self.batch().txn = None;
            return;
        }
        let end = if commit && self.batch().is_commit_unknown {
            self.producer().writer.end_again(txn, commit)
        } else {
            self.producer().writer.end(env, txn, commit)
        };
        self.send(env, end);
    }

    fn perform_side_effect(&mut self, env: &mut Env, index: usize) {
        let config = self.config.clone();
        let effect = config.side_effect.as_ref().expect("the service has a side effect");
        let name = &effect.name;
        let part = self.batch().input.part;
        let mut is_outdated = effect.versioned;
        let mut inputs = self.batch().records.split_at(index).1.to_vec();
        // An offset that is stored with the effects makes them one database transaction.
        if config.offsets != OffsetPolicy::WithSideEffect && inputs.len() > 1 {
            inputs.truncate(1);
            self.batch().steps.push_front(Step::SideEffect(index + 1));
        }
        for input in inputs {
            let log = &mut env.application;
            let is_same = |effect: &SideEffect| {
                effect.name == *name && log.origin(effect.input) == log.origin(input)
            };
            let key = |app| env.observations.names.key(log.origin(app));
            let is_later = |other: &SideEffect| {
                other.name == *name
                    && log.origin(other.input) > log.origin(input)
                    && key(other.input) == key(input)
                    && (key(input).is_some() || other.part == part)
            };
            let (present, past) = if (effect.idempotent || effect.versioned)
                && log.side_effects.iter().any(is_same)
            {
                log.note_used(&config.name, "side_effect.idempotent");
                log.note_used(&config.name, "side_effect.versioned");
                ("skips the repeated", "skipped the repeated")
            } else if effect.versioned && log.side_effects.iter().any(is_later) {
                log.note_used(&config.name, "side_effect.versioned");
                ("skips the outdated", "skipped the outdated")
            } else {
                is_outdated = false;
                log.side_effects.push(SideEffect {
                    name: name.clone(),
                    input,
                    part,
                    at_us: env.now_us,
                });
                ("performs", "performed")
            };
            env.trace.update_timeline(|timeline| {
                let text = format!("{present} \"{name}\" for record {input}");
                timeline.client(env.now_us, self.client, StepKind::Note, &text);
            });
            self.tell(env, &[input], format!("{past} \"{name}\""));
        }
        if config.offsets == OffsetPolicy::WithSideEffect && !is_outdated {
            let offset = self.committed_offset();
            env.application.stored_offsets.insert((config.group, part), offset);
            self.tell_about_offset(env, part, format!("stored offset {offset} with it"));
        }
    }

    /// Adds a commit to the story of every record that it covers, including those that were skipped.
    pub(super) fn tell_about_offset(&mut self, env: &mut Env, part: PartitionNumber, text: String) {
        if let Some(records) = self.process.uncommitted.remove(&part) {
            self.tell(env, &records, text);
        }
    }

    fn recover(&mut self, env: &mut Env, policy: AfterAbort) -> Option<MemberAction> {
        let input = self.batch().input;
        self.abort_state(env);
        if self.config.assignment == AssignmentMode::Share
            && self.config.offsets == OffsetPolicy::After
            && policy != AfterAbort::Restart
        {
            self.acknowledge(env, if policy == AfterAbort::Rewind { RELEASE } else { ACCEPT });
        }
        match policy {
            AfterAbort::Restart => return Some(MemberAction::Exit),
            AfterAbort::Close => {
                self.decide(env, "closes its consumer", "closed its consumer");
                let position = self.batch().position;
                self.process.processed.insert(input, position);
                self.batch().steps = [Step::Close].into();
                return None;
            }
            AfterAbort::Continue => {
                self.decide(
                    env,
                    "continues with the next record",
                    "continued with the next record",
                );
            }
            AfterAbort::Rewind => {
                self.decide(env, "rewinds", "rewound");
                let first = self.batch().offsets.start;
                self.process.positions.insert(input, first);
                // Another instance may have committed in the meantime, in any partition.
                if self.config.sends_offsets {
                    self.process.positions.clear();
                }
            }
        }
        self.finish_batch(env, policy == AfterAbort::Continue);
        None
    }

    pub(super) fn finish_batch(&mut self, env: &mut Env, has_advanced: bool) {
        if has_advanced && self.config.offsets.has_interval() {
            let input = self.batch().input;
            let offset = self.batch().position;
            let marked = self.process.processed.entry(input).or_default();
            *marked = if self.config.workers.is_some() { offset.max(*marked) } else { offset };
        }
        self.state.commit();
        // With automatic commits, the consumer keeps polling while the workers run, so a rebalance does not wait for them.
        if !has_advanced || (self.process.must_rejoin && self.config.offsets.has_interval()) {
            self.process.queued.clear();
        }
        self.process.batch = self.process.queued.pop_front();
        // The member may be waiting to join or to revoke.
        env.wake(self.client, env.now_us);
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct PolledRecord {
    pub(super) app: u64,
    pub(super) offset: i64,
}
