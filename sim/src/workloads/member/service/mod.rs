//! One instance of a service that a scenario describes: a poll loop that reads a batch, processes it and
//! commits, in the order that its [`config`] asks for.
//!
//! It behaves like an application on the Java client. By default it rebalances only between two batches,
//! while its heartbeats continue. [`Member`](super::Member) provides the group membership.

pub(crate) mod activity;
mod batch;
pub(crate) mod config;
mod hosting;
mod responses;
mod share;
mod state;
mod workers;

use std::sync::Arc;

use verdict_collections::ChunkMap;

use self::batch::Batch;
use self::config::{
    AssignmentMode, IdScheme, Isolation, OffsetPolicy, ServiceConfig, ServiceProducer,
};
use super::classic_requests::MemberIdentity;
use crate::env::Env;
use crate::history::{ClientId, Event, PartitionNumber};
use crate::requests as ask;
use crate::workloads::ProducerKind;
use crate::workloads::client::connections::ClientSession;
use crate::workloads::client::fetching::fetch;
use crate::workloads::client::transaction::{ProducerSession, TxnCall};

/// The time that an application waits after an error, so that its heartbeats can resolve the cause.
const ERROR_BACKOFF_US: u64 = 100_000;
const FETCH_WAIT_MS: i32 = 100;
const FETCH_BYTES: i32 = 1 << 20;

/// What the instance knows about its group.
#[derive(Clone, Copy)]
struct Assignment<'a> {
    identity: &'a MemberIdentity,
    /// Each partition has a number that changes whenever it is assigned.
    parts: &'a ChunkMap<PartitionNumber, u64>,
}

/// What the instance needs its member to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MemberAction {
    Exit,
    Leave,
    Rejoin,
}

/// A partition, and the number with which it was assigned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Owned {
    part: PartitionNumber,
    assignment: u64,
}

/// What a producer is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ProducerKey {
    AllInputs,
    Input(Owned),
    /// Failed records that are written outside the transaction.
    Failures,
}

/// The purpose of a request.
#[derive(Clone, Debug)]
enum ServiceCall {
    Txn(ProducerKey, TxnCall),
    Committed(Owned),
    Reset(Owned),
    Fetch(Owned),
    Restore(Owned),
    Share(share::ShareCall),
    OffsetCommit { part: PartitionNumber, offset: i64 },
}

#[derive(Clone, Debug)]
struct ProducerState {
    writer: ProducerSession,
    /// Whether a failed batch has left the sequence numbers uncertain (KIP-360).
    needs_bump: bool,
}

/// The state that an instance loses when it exits.
#[derive(Clone, Debug, Default)]
struct Process {
    producers: ChunkMap<ProducerKey, ProducerState>,
    positions: ChunkMap<Owned, i64>,
    /// For each partition that it has read to the end, the time of that fetch.
    drained_us: ChunkMap<Owned, u64>,
    /// The records that it has read since the last offset commit of their partition.
    uncommitted: ChunkMap<PartitionNumber, Vec<u64>>,
    /// The offsets that the next automatic commit has.
    processed: ChunkMap<Owned, i64>,
    auto_commit_at_us: u64,
    /// The end of its processing time, or of a backoff.
    busy_until_us: u64,
    round: usize,
    must_rejoin: bool,
    /// Whether the story says that it has waited for a pending offset.
    has_waited: bool,
    batch: Option<Batch>,
    has_had_batch: bool,
    /// Whether processing throws an exception as soon as the records in flight have arrived.
    fails_next_batch: bool,
    /// The records of the last poll that other workers finish later.
    queued: std::collections::VecDeque<Batch>,
    /// The partitions whose state is up to date with the changelog.
    restored: verdict_collections::ChunkSet<Owned>,
    /// The number of records that it has sent to each topic, by the topic's first partition.
    sent: ChunkMap<PartitionNumber, usize>,
    share: share::ShareSetup,
}

/// An instance of a service.
#[derive(Clone, Debug)]
pub(super) struct Service {
    client: ClientId,
    config: Arc<ServiceConfig>,
    /// Its position among the instances, which a replacement takes over.
    index: usize,
    session: ClientSession<ServiceCall>,
    process: Process,
    state: state::LocalState,
    /// What the story says about its next start.
    start: Option<String>,
    is_replaced: bool,
}

impl Service {
    /// Returns the partitions that it reads or may be assigned.
    fn inputs(&self) -> impl Iterator<Item = PartitionNumber> {
        let is_manual = self.config.assignment == AssignmentMode::Manual;
        let step = if is_manual { self.config.instances } else { 1 };
        self.config.inputs.iter().copied().skip(self.index % step).step_by(step)
    }

    /// Returns the partition whose revocation must wait, if there is one.
    pub(super) fn held_partition(&self) -> Option<PartitionNumber> {
        let waits = self.config.offsets != OffsetPolicy::Periodic || self.process.batch.is_some();
        self.busy_partition().filter(|_| waits && self.rebalances_in_poll())
    }

    pub(super) fn rebalances_in_poll(&self) -> bool {
        self.config.rebalances == config::RebalanceTime::InPoll
    }

    /// Returns a partition with records whose processing is not committed yet.
    fn busy_partition(&self) -> Option<PartitionNumber> {
        let of_batch = self.process.batch.as_ref().map(|batch| batch.input);
        of_batch.or(self.process.processed.keys().next().copied()).map(|owned| owned.part)
    }

    fn tell(&self, env: &mut Env, records: &[u64], text: impl Into<String>) {
        let text = text.into();
        env.trace_line(self.client, || text.clone());
        env.application.add_action(self.client, records, text);
    }

    /// Notes that the setting with this key has had an effect.
    fn note_used(&self, env: &mut Env, key: &'static str) {
        env.application.note_used(&self.config.name, key);
    }

    /// Works until it has to wait.
    fn poll(&mut self, env: &mut Env, group: Assignment<'_>) -> Option<MemberAction> {
        if let Some(text) = self.start.take() {
            self.tell(env, &[], text);
        }
        if let Some(batch) = self.process.batch.as_mut().filter(|batch| !batch.is_overdue)
            && self.config.assignment == AssignmentMode::Group
            && env.now_us > batch.started_us + self.config.max_poll_us
        {
            batch.is_overdue = true;
            self.note_used(env, "max_poll_ms");
            self.tell_about_batch(env, "exceeded max_poll_ms and left the group");
            return Some(MemberAction::Leave);
        }
        while self.session.is_idle() && env.now_us >= self.process.busy_until_us {
            let Some(input) = self.process.batch.as_ref().map(|batch| batch.input) else {
                return self.poll_consumer(env, group);
            };
            if !self.prepare_producer(env, self.producer_key(Some(input))) {
                continue;
            }
            let local_step = self.next_local_step();
            if let Some(action) = self.run_step(env) {
                return Some(action);
            }
            if let Some(step) = local_step {
                env.scripted_faults.step(step, self.client);
                // The world applies a fault after this event, and must do so before the next step.
                if env.scripted_faults.has_due() {
                    env.wake(self.client, env.now_us);
                    break;
                }
            }
        }
        None
    }

    /// Does what a call of `poll` on a consumer does: commits, rebalances, and fetches.
    fn poll_consumer(&mut self, env: &mut Env, group: Assignment<'_>) -> Option<MemberAction> {
        let is_owned = |owned: &Owned| group.parts.get(&owned.part) == Some(&owned.assignment);
        let process = &mut self.process;
        if self.config.offsets == OffsetPolicy::Periodic {
            process.processed.retain(|owned, _| is_owned(owned) && !process.must_rejoin);
        }
        let is_due = process.must_rejoin || env.now_us >= process.auto_commit_at_us;
        let due = process.processed.keys().copied().find(|owned| is_due || !is_owned(owned));
        if let Some(owned) = due {
            let offset = process.processed.remove(&owned).expect("it was just found");
            self.commit_offset(env, group.identity, owned.part, offset);
            return None;
        }
        if is_due {
            process.auto_commit_at_us = env.now_us + self.config.auto_commit_us;
        }
        if core::mem::take(&mut process.must_rejoin) {
            return Some(MemberAction::Rejoin);
        }
        process
            .producers
            .retain(|key, _| !matches!(key, ProducerKey::Input(owned) if !is_owned(owned)));
        process.positions.retain(|owned, _| is_owned(owned));
        process.drained_us.retain(|owned, _| is_owned(owned));
        let all: Vec<_> =
            group.parts.iter().map(|(&part, &assignment)| Owned { part, assignment }).collect();
        let unknown = all.iter().copied().find(|owned| !process.positions.contains_key(owned));
        // The producer comes first, because it ends the transaction that a predecessor has left open.
        if !self.prepare_producer(env, self.producer_key(unknown)) {
            return None;
        }
        if self.config.assignment == AssignmentMode::Share {
            self.poll_share_group(env, &all);
        } else if let Some(owned) = unknown {
            self.process.restored.remove(&owned);
            self.find_position(env, owned);
        } else if let Some(owned) = self.next_to_restore(&all) {
            self.fetch_changelog(env, owned);
        } else if !all.is_empty() && !self.skips_fetch(env, all.len()) {
            self.process.round += 1;
            let owned = all[self.process.round % all.len()];
            let is_idle = self.process.drained_us.len() == all.len() || all.len() == 1;
            let wait_ms = if is_idle { FETCH_WAIT_MS } else { FETCH_WAIT_MS / 10 };
            let is_committed = self.config.isolation == Isolation::ReadCommitted;
            let from = self.process.positions[&owned];
            let request = fetch(owned.part, from, is_committed, wait_ms, FETCH_BYTES);
            self.session.call(env, ServiceCall::Fetch(owned), 12, request);
        }
        None
    }

    fn skips_fetch(&self, env: &mut Env, partitions: usize) -> bool {
        let Process { drained_us, processed, .. } = &self.process;
        let is_idle = drained_us.len() == partitions && processed.is_empty();
        let oldest_us = drained_us.values().min().filter(|_| is_idle);
        env.skips_fetch(self.client, oldest_us.copied().unwrap_or(0))
    }

    fn find_position(&mut self, env: &mut Env, owned: Owned) {
        let previous = env.application.readers.insert((self.config.group, owned.part), self.client);
        if let Some(previous) = previous.filter(|previous| *previous != self.client) {
            self.tell(env, &[], format!("took over p{} from c{previous}", owned.part));
        }
        if self.config.offsets == OffsetPolicy::WithSideEffect {
            let stored = env.application.stored_offsets.get(&(self.config.group, owned.part));
            let stored = stored.copied();
            self.set_position(env, owned, stored);
            return env.wake(self.client, env.now_us);
        }
        let group = format!("g{}", self.config.group);
        let request = ask::offset_fetch(&group, owned.part, self.config.requires_stable);
        self.session.call(env, ServiceCall::Committed(owned), 8, request);
    }

    fn producer_key(&self, input: Option<Owned>) -> ProducerKey {
        input
            .filter(|_| self.config.ids == IdScheme::PerPartition)
            .map_or(ProducerKey::AllInputs, ProducerKey::Input)
    }

    /// Returns whether a producer is initialized, and otherwise sends its next request.
    fn prepare_producer(&mut self, env: &mut Env, key: ProducerKey) -> bool {
        let Some(kind) = self.config.producer else { return true };
        let is_separate = key == ProducerKey::Failures;
        let kind = if is_separate { ServiceProducer::Idempotent } else { kind };
        let is_transactional = self.config.is_transactional() && !is_separate;
        if key == ProducerKey::AllInputs && self.config.ids == IdScheme::PerPartition {
            return true;
        }
        if !self.process.producers.contains_key(&key) {
            let id = is_transactional.then(|| self.new_id(env, key));
            let new = |kind| ProducerSession::new(self.client, kind, id);
            let writer = match kind {
                ServiceProducer::V2 => new(ProducerKind::V2),
                ServiceProducer::Classic => new(ProducerKind::Classic),
                ServiceProducer::Idempotent => new(ProducerKind::Idempotent),
                ServiceProducer::Plain => ProducerSession::plain(self.client),
            };
            self.process.producers.insert(key, ProducerState { writer, needs_bump: false });
        }
        let producer = &self.process.producers[&key];
        let is_in_transaction =
            !is_separate && self.process.batch.as_ref().is_some_and(|batch| batch.txn.is_some());
        if producer.writer.identity.is_some() && (!producer.needs_bump || is_in_transaction) {
            return true;
        }
        let next = producer.writer.init(self.config.timeout_ms, is_transactional);
        self.session.call(env, ServiceCall::Txn(key, next.call), next.version, next.request);
        false
    }

    fn new_id(&self, env: &mut Env, key: ProducerKey) -> (String, u32) {
        let name = &self.config.name;
        let id = match (self.config.ids, key) {
            (_, ProducerKey::Input(owned)) => {
                format!("{name}-{}", env.observations.names.partition(owned.part))
            }
            (IdScheme::Shared, _) => self.config.shared_id.clone(),
            (IdScheme::NewAtEachStart, _) => {
                let prefix = format!("{name}-start-");
                format!("{prefix}{}", env.txn_requests.count_ids(&prefix) + 1)
            }
            (IdScheme::PerInstance | IdScheme::PerPartition, _) => {
                format!("{name}-{}", self.index + 1)
            }
        };
        let number = env.txn_requests.add_id(&id);
        env.trace.update_timeline(|timeline| timeline.add_transactional_id(&id, number));
        (id, number)
    }

    fn commit_offset(
        &mut self,
        env: &mut Env,
        identity: &MemberIdentity,
        part: PartitionNumber,
        offset: i64,
    ) {
        let request = if self.config.assignment == AssignmentMode::Group {
            super::classic_requests::offset_commit(identity, part, offset)
        } else {
            ask::offset_commit(&identity.group, part, offset)
        };
        let group = self.config.group;
        env.note(self.client, Event::OffsetAsked { group, part, offset, txn: None, owner: None });
        self.session.call(env, ServiceCall::OffsetCommit { part, offset }, 9, request);
    }
}
