//! The steps in which a service processes one batch of records.

use std::collections::VecDeque;

use verdict_page::StepKind;

use super::config::{
    AfterAbort, AssignmentMode, CommittedOffset, OffsetPolicy, ServiceConfig, SideEffectTime,
};
use super::{ERROR_BACKOFF_US, MemberAction, Owned, ProducerState, Service, ServiceCall};
use crate::env::Env;
use crate::env::application::SideEffect;
use crate::history::{PartitionNumber, TxnNumber};
use crate::workloads::client::transaction::{NewBatch, TxnCall, TxnRequest};
use crate::workloads::member::classic_requests;
use crate::workloads::member::classic_requests::MemberIdentity;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    CommitOffset,
    SideEffect,
    Begin,
    /// Writes to the output topic with this index.
    Produce(usize),
    Process,
    TxnOffsets,
    Commit,
    Abort,
    Recover(AfterAbort),
    Finish,
}

/// The records of one poll, which are all from one partition.
#[derive(Clone, Debug)]
pub(super) struct Batch {
    pub(super) input: Owned,
    pub(super) records: Vec<u64>,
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
    pub(super) last_output: Option<u64>,
    /// Whether an earlier call to commit the transaction has timed out.
    pub(super) is_commit_unknown: bool,
}

/// Returns the steps from the start of the transaction on.
pub(super) fn processing_steps(config: &ServiceConfig) -> VecDeque<Step> {
    let effect = |when| {
        let is_due = config.side_effect.as_ref().is_some_and(|effect| effect.when == when);
        is_due.then_some(Step::SideEffect)
    };
    let has_txn_offsets = config.offsets == OffsetPolicy::InTransaction;
    let mut steps = VecDeque::new();
    steps.extend(effect(SideEffectTime::BeforeWrite));
    steps.extend(config.is_transactional().then_some(Step::Begin));
    steps.extend((0..config.outputs.len()).map(Step::Produce));
    steps.push_back(Step::Process);

    steps.extend(has_txn_offsets.then_some(Step::TxnOffsets));
    steps.extend(effect(SideEffectTime::BeforeCommit));
    steps.push_back(Step::Commit);
    steps.extend(effect(SideEffectTime::AfterCommit));
    steps.extend((config.offsets == OffsetPolicy::After).then_some(Step::CommitOffset));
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
        let records = self.process.batch.as_ref().map_or(&[][..], |batch| &batch.records);
        self.tell(env, records, text);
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

    fn process(&mut self, env: &mut Env) {
        let mut busy_us = self.config.process_us;
        for input in self.batch().records.clone() {
            let origin = env.application.origin(input);
            let Some(&times) = self.config.fails_on.get(&env.observations.names.record(origin))
            else {
                continue;
            };
            let failures =
                env.application.failures.entry((self.config.name.clone(), origin)).or_default();
            if *failures < times {
                *failures += 1;
                busy_us += ERROR_BACKOFF_US;
                self.fail_batch();
            }
        }
        if busy_us > 0 {
            self.process.busy_until_us = env.now_us + busy_us;
            env.wake(self.client, self.process.busy_until_us);
        }
    }

    /// Starts the next step.
    pub(super) fn run_step(&mut self, env: &mut Env) -> Option<MemberAction> {
        let part = self.batch().input.part;
        let offset = self.committed_offset();
        match self.batch().steps.pop_front().expect("the last step ends the batch") {
            Step::CommitOffset => {
                let identity = self.batch().identity.clone();
                self.commit_offset(env, &identity, part, offset);
            }
            Step::SideEffect => self.perform_side_effect(env),
            Step::Begin => self.batch().txn = Some(self.producer().writer.begin(env)),
            Step::Produce(topic) => self.produce(env, topic),
            Step::Process => self.process(env),

            Step::TxnOffsets => self.send_txn_offsets(env, part, offset),
            Step::Commit => self.end_transaction(env, true),
            Step::Abort => {
                if self.batch().has_failed {
                    self.tell_about_batch(env, "failed to process it");
                }
                self.end_transaction(env, false);
            }
            Step::Recover(policy) => return self.recover(env, policy),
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

    fn output_partition(&mut self, topic: usize) -> PartitionNumber {
        let input = self.batch().input.part;
        let position = self.config.inputs.iter().position(|part| *part == input).unwrap_or(0);
        let parts = &self.config.outputs[topic].parts;
        parts.start + (position % parts.len()) as PartitionNumber
    }

    fn produce(&mut self, env: &mut Env, topic: usize) {
        let part = self.output_partition(topic);
        if let Some(add) = self.producer().writer.add_partition(part, []) {
            self.batch().steps.push_front(Step::Produce(topic));
            return self.send(env, add);
        }
        let txn = self.batch().txn;
        let inputs = self.batch().records.clone();

        let mut apps = Vec::new();
        for input in inputs {
            let app = env.next_app();
            env.application.add_output(app, input);
            let names = &mut env.observations.names;
            let origin = names.record(env.application.origin(input));
            names.add_record(app, &format!("{origin} → {}", self.config.outputs[topic].name));
            apps.push(app);
        }
        self.batch().last_output = apps.last().copied();
        let batch = NewBatch::new(txn, part, apps);
        let produce = self.producer().writer.produce(env, batch, |_, _| {});
        self.send(env, produce);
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
        let end = if commit && self.batch().is_commit_unknown {
            self.producer().writer.end_again(txn, commit)
        } else {
            self.producer().writer.end(env, txn, commit)
        };
        self.send(env, end);
    }

    fn perform_side_effect(&mut self, env: &mut Env) {
        let config = self.config.clone();
        let effect = config.side_effect.as_ref().expect("the service has a side effect");
        let name = &effect.name;
        for input in self.batch().records.clone() {
            let log = &mut env.application;
            let is_same = |effect: &SideEffect| {
                effect.name == *name && log.origin(effect.input) == log.origin(input)
            };
            let (present, past) = if effect.idempotent && log.side_effects.iter().any(is_same) {
                ("skips the repeated", "skipped the repeated")
            } else {
                log.side_effects.push(SideEffect { name: name.clone(), input, at_us: env.now_us });
                ("performs", "performed")
            };
            env.trace.update_timeline(|timeline| {
                let text = format!("{present} \"{name}\" for record {input}");
                timeline.client(env.now_us, self.client, StepKind::Note, &text);
            });
            self.tell(env, &[input], format!("{past} \"{name}\""));
        }
        if config.offsets == OffsetPolicy::WithSideEffect {
            let part = self.batch().input.part;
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
        match policy {
            AfterAbort::Restart => return Some(MemberAction::Exit),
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
                if self.config.offsets == OffsetPolicy::InTransaction {
                    self.process.positions.clear();
                }
            }
        }
        self.finish_batch(env, policy == AfterAbort::Continue);
        None
    }

    pub(super) fn finish_batch(&mut self, env: &mut Env, has_advanced: bool) {
        if has_advanced && self.config.offsets == OffsetPolicy::Automatic {
            let input = self.batch().input;
            let offset = self.batch().position;
            self.process.processed.insert(input, offset);
        }
        self.process.batch = None;
        // The member may be waiting to join or to revoke.
        env.wake(self.client, env.now_us);
    }
}
