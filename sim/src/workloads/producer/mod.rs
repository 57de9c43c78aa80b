//! Simulated producers: idempotent, classic transactional (transaction version 0), and
//! transactional with a new epoch for every transaction (version 2).
//!
//! The state machine follows the Java producer of Kafka 4.4.0. [`super::client::error_codes`] defines which
//! errors are retriable, abortable and fatal. After a fatal error the producer restarts, as an
//! application would. The number of restarts is limited, because two producers with the same
//! transactional ID would otherwise fence each other forever.

mod manual;
pub(crate) mod op_sequences;
pub(crate) mod ops;
mod responses;
mod scripted;
mod steps;
#[cfg(test)]
mod tests;
mod waiting;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use verdict_core::io::ConnId;
use verdict_core::wire::Response;

pub(crate) use self::manual::ProducerView;
use self::ops::ClientOp;
use super::client::connections::{ClientCall, ClientSession, ClientTimeouts};
use super::client::error_codes::{
    DUPLICATE_SEQUENCE_NUMBER, ErrorReaction, INVALID_PRODUCER_ID_MAPPING, NONE,
    OUT_OF_ORDER_SEQUENCE_NUMBER, ProducerApi, REQUEST_TIMED_OUT, UNKNOWN_PRODUCER_ID,
    UNKNOWN_TOPIC_OR_PARTITION, is_outcome_unknown, last_response, react,
};
use super::code_of;
use crate::env::Env;
use crate::faults::choices::{Choices, Label};
use crate::history::{ClientId, Event, Exemption, OpOutcome, PartitionNumber, TxnNumber};
use crate::oracles::HarnessCheck;
use crate::requests::ProducerIdAndEpoch;
use crate::workloads::client::transaction::{ProducerKind, ProducerSession, TxnCall};
use crate::workloads::spec::Keys;
use crate::workloads::{Role, Workload};

/// The purpose of a request.
#[derive(Clone, Debug)]
enum ProducerCall {
    Txn(TxnCall),
    /// FindCoordinator for a group.
    FindGroup(u16),

    CoordinatorEpoch,
    /// A non-transactional batch that must be rejected.
    Plain {
        app: u64,
    },
    /// A commit of an aborted transaction, which must be rejected.
    Contradict {
        txn: TxnNumber,
    },
    /// A request whose result is ignored.
    Other,
}

impl ProducerCall {
    fn reaction(&self, code: i16) -> ErrorReaction {
        match self {
            Self::Txn(call) => call.reaction(code),
            _ => react(ProducerApi::Other, code),
        }
    }

    /// Returns whether the producer must wait for this request before it starts another operation.
    const fn blocks(&self) -> bool {
        !matches!(self, Self::Txn(TxnCall::Produce { .. }))
    }
}

/// The producer's open transaction.
#[derive(Clone, Debug)]
struct OpenTransaction {
    txn: TxnNumber,

    /// Whether a request was sent, so that the coordinator may know about the transaction.
    touched: bool,
    failed: bool,
}

/// A simulated producer.
#[derive(Clone, Debug)]
pub(crate) struct Producer {
    client: ClientId,
    kind: ProducerKind,

    timeout_ms: i32,
    session: ClientSession<ProducerCall>,
    ops: VecDeque<ClientOp>,

    /// The groups whose coordinator has been found.
    groups_found: BTreeSet<u16>,
    writer: ProducerSession,
    /// The partitions that have accepted a batch with the current producer ID and epoch.
    accepted_parts: BTreeSet<PartitionNumber>,
    open: Option<OpenTransaction>,
    /// Whether the epoch must be bumped, because an abort left the sequence numbers uncertain.
    bump: bool,
    /// Whether an `init` has sent FindCoordinator, and must still send InitProducerId.
    is_init_pending: bool,
    /// Whether to skip the remaining operations of a transaction that a restart interrupted.
    skip: bool,
    coordinator_epoch: Option<i32>,
    /// The last two transactions, newest first: whether each committed, and the producer ID and
    /// epoch of its markers.
    last_ends: [Option<(bool, ProducerIdAndEpoch)>; 2],
    /// The sequence numbers for the side topic.
    side_sequences: BTreeMap<PartitionNumber, i32>,
    /// Whether it uses Produce v9, which predates TRANSACTION_ABORTABLE.
    uses_old_produce: bool,
    /// The time for which a batch is retried (`delivery.timeout.ms`), in microseconds.
    delivery_us: u64,
    /// The `timeout_ms` field of Produce requests.
    produce_timeout_ms: i32,
    /// Whether it uses a transaction version that the cluster does not support, so that it is
    /// always rejected.
    pub(crate) unsupported_version: bool,
    /// A partition that only this client writes to.
    own_partition: Option<PartitionNumber>,
    /// Whether its second producer ID starts near the maximum sequence number, in logs that accept
    /// that.
    high_sequences: bool,
    /// The partitions that contain records from this client.
    written_parts: BTreeSet<PartitionNumber>,
    /// The last completed transaction, and whether it was committed.
    last_txn: Option<(TxnNumber, bool)>,
    asleep_until_us: u64,
    slept: bool,
    /// The time that the producer may still sleep, once fault injection has ended.
    sleep_budget_us: Option<u64>,
    restarts: u32,
    done: bool,
    liveness: LivenessCheck,
    last_code: i16,
    script: scripted::ScriptState,
}

/// The state of the liveness check: after fault injection ends, a producer must complete one more
/// write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LivenessCheck {
    NotRequested,
    Waiting,
    Running,
    Passed,
}

/// The total time that a producer sleeps after fault injection has ended. It is well below the time
/// after which the run counts as stuck, and above the sleeps of a generated transaction.
const WIND_DOWN_SLEEP_US: u64 = 20_000_000;

/// The default of the `timeout_ms` field of Produce requests.
const PRODUCE_TIMEOUT_MS: i32 = 5_000;

impl Producer {
    /// The maximum number of restarts of a producer.
    const MAX_RESTARTS: u32 = 6;
    /// The default `transaction.timeout.ms` of the Java client and librdkafka.
    pub(crate) const DEFAULT_TIMEOUT_MS: i32 = 60_000;

    /// Creates a producer that runs the given operations.
    #[must_use]
    pub(crate) fn new(
        client: ClientId,
        kind: ProducerKind,
        id: Option<(String, u32)>,
        timeout_ms: i32,
        ops: Vec<ClientOp>,
    ) -> Self {
        Self {
            client,
            kind,
            timeout_ms,
            session: ClientSession::new(client, 5),
            ops: ops.into(),

            groups_found: BTreeSet::new(),
            writer: ProducerSession::new(client, kind, id),
            accepted_parts: BTreeSet::new(),
            open: None,
            bump: false,
            is_init_pending: false,
            skip: false,
            coordinator_epoch: None,
            last_ends: [None; 2],
            side_sequences: BTreeMap::new(),
            uses_old_produce: false,
            delivery_us: 12_000_000,
            produce_timeout_ms: PRODUCE_TIMEOUT_MS,
            unsupported_version: false,
            own_partition: None,
            high_sequences: false,
            written_parts: BTreeSet::new(),
            last_txn: None,
            asleep_until_us: 0,
            slept: false,
            sleep_budget_us: None,
            restarts: 0,
            done: false,
            liveness: LivenessCheck::NotRequested,
            last_code: 0,
            script: scripted::ScriptState::default(),
        }
    }

    /// Returns the remaining operations.
    pub(crate) fn ops(&self) -> impl ExactSizeIterator<Item = &ClientOp> {
        self.ops.iter()
    }

    /// Removes the operations at the given indexes.
    pub(crate) fn leave_out(&mut self, indexes: &BTreeSet<u32>) {
        let mut at = 0;
        self.ops.retain(|_| {
            at += 1;
            !indexes.contains(&(at - 1))
        });
    }

    /// Lets all requests arrive after their connection has closed, including those that the
    /// protocol does not protect against late delivery.
    #[must_use]
    pub(crate) fn with_late_arrivals(mut self) -> Self {
        self.session = self.session.with_late_arrivals();
        self
    }

    /// Sets the retry backoff (`retry.backoff.ms`), in microseconds.
    #[must_use]
    pub(crate) fn with_back_off(mut self, us: u64) -> Self {
        self.session = self.session.with_back_off(us);
        self
    }

    /// Sets whether a classic producer uses Produce v9.
    #[must_use]
    pub(crate) fn with_old_produce(mut self, old: bool) -> Self {
        self.uses_old_produce = old && self.kind == ProducerKind::Classic;
        self
    }

    /// Sets the delivery timeout, in microseconds.
    #[must_use]
    pub(crate) fn with_delivery_timeout(mut self, us: u64) -> Self {
        self.delivery_us = us;
        self
    }

    /// Sets the `timeout_ms` field of Produce requests.
    #[must_use]
    pub(crate) fn with_produce_timeout(mut self, ms: i32) -> Self {
        self.produce_timeout_ms = ms;
        self
    }

    /// Sets whether the cluster lacks the producer's transaction version, which exempts the
    /// producer from the liveness check.
    #[must_use]
    pub(crate) fn with_unsupported_version(mut self, misfit: bool) -> Self {
        self.unsupported_version = misfit;
        self
    }

    /// Sets a partition that no other client writes to.
    #[must_use]
    pub(crate) fn with_own_partition(mut self, own: Option<PartitionNumber>) -> Self {
        self.own_partition = own;
        self
    }

    /// Sets whether sequence numbers start near the maximum from the second producer ID on.
    #[must_use]
    pub(crate) fn with_high_sequences(mut self, high: bool) -> Self {
        self.high_sequences = high;
        self
    }

    /// Uses the default timeouts of the Java client.
    pub(crate) const fn use_defaults(&mut self) {
        self.session.use_defaults();
        self.delivery_us = ClientTimeouts::JAVA.delivery_us;
        self.produce_timeout_ms = (ClientTimeouts::JAVA.request_us / 1_000) as i32;
        self.timeout_ms = Self::DEFAULT_TIMEOUT_MS;
    }

    pub(crate) const fn kind(&self) -> ProducerKind {
        self.kind
    }

    /// Returns whether the producer has run all its operations and received all responses.
    pub(crate) const fn has_finished_ops(&self) -> bool {
        self.done
    }

    /// Starts the liveness check, in which one more write must succeed. Producers are checked one
    /// at a time, because two with the same transactional ID would fence each other.
    pub(crate) fn start_liveness_check(&mut self, env: &mut Env) {
        if env.exempts(Exemption::UnsupportedVersion, self.unsupported_version) {
            return env.wake(self.client, env.now_us);
        }
        self.liveness = LivenessCheck::Waiting;
        self.restarts = self.restarts.min(Self::MAX_RESTARTS - 3);
        self.done = false;
        env.wake(self.client, env.now_us);
    }

    /// Makes a producer that has finished its work send InitProducerId, and nothing else.
    pub(crate) fn reinitialize(&mut self, env: &mut Env) {
        self.ops.push_back(ClientOp::Init);
        self.done = false;
        env.wake(self.client, env.now_us);
    }

    /// Records a rejection for O13.
    fn record_rejection(&self, env: &mut Env, kind: &ProducerCall, code: i16) {
        let Some(ProducerIdAndEpoch { pid, epoch }) = self.writer.identity else { return };
        if !matches!(
            code,
            OUT_OF_ORDER_SEQUENCE_NUMBER
                | DUPLICATE_SEQUENCE_NUMBER
                | INVALID_PRODUCER_ID_MAPPING
                | UNKNOWN_PRODUCER_ID
        ) {
            return;
        }
        let batch = match kind {
            ProducerCall::Txn(TxnCall::Produce { part, apps }) => {
                apps.first().map(|&app| (app, *part))
            }
            _ => None,
        };
        let id = self.writer.id.as_ref().map(|&(_, id)| id);
        env.note(self.client, Event::Refused { code, id, pid, epoch, batch });
    }

    /// Crashes the producer. It restarts after a random delay, unless it has reached the restart
    /// limit.
    pub(super) fn crash(&mut self, env: &mut Env) {
        env.note_client_crash(self.client);
        let downtime_ms = env.choices.of(self.client).between(Label::Away, 20, 4_000);
        self.restart(env);
        self.asleep_until_us = env.now_us + downtime_ms * 1_000;
        env.wake(self.client, self.asleep_until_us);
    }

    /// Discards all producer state. Requests that were in flight may or may not have been applied.
    fn restart(&mut self, env: &mut Env) {
        for call in self.session.abandon(env) {
            let outcome = call.failure();
            self.record_outcome(env, &call, outcome);
        }
        self.skip |= self.open.take().is_some();
        self.writer.restart();
        self.groups_found.clear();
        self.accepted_parts.clear();
        self.side_sequences.clear();
        self.last_ends = [None; 2];
        self.bump = false;
        self.script.keeps_transaction = false;
        self.script.commit_deadline = None;
        if self.liveness == LivenessCheck::NotRequested {
            self.forget_restarts_of_earlier_ops();
        }
        self.restarts += 1;
        if self.liveness == LivenessCheck::Running {
            self.liveness = LivenessCheck::Waiting;
            self.ops.clear();
            self.skip = false;
        }
        if self.restarts >= Self::MAX_RESTARTS && self.liveness == LivenessCheck::NotRequested {
            self.ops.clear();
            self.done = true;
        }
    }

    /// Records the outcome of a call in the history.
    fn record_outcome(
        &mut self,
        env: &mut Env,
        call: &ClientCall<ProducerCall>,
        outcome: OpOutcome,
    ) {
        env.observations.on_call_failed(call.op);
        match &call.kind {
            &ProducerCall::Plain { app } => {
                env.note(self.client, Event::SendEnded { app, outcome, offset: None });
            }

            ProducerCall::Txn(end @ TxnCall::End { txn, .. }) => {
                // The instance that saved the transaction may have ended it.
                let is_unknown = outcome == OpOutcome::Failed && self.script.resumed == Some(*txn);
                let outcome = if is_unknown { OpOutcome::Maybe } else { outcome };
                end.note(env, self.client, outcome);
                self.open = None;
            }
            ProducerCall::Txn(call) => call.note(env, self.client, outcome),
            _ => {}
        }
    }

    fn maybe_crash(&mut self, env: &mut Env) -> bool {
        if env.client_faults(self.client) {
            self.crash(env);
            return true;
        }
        false
    }
}

impl Workload for Producer {
    fn role(&self) -> Role {
        let description = match self.kind {
            _ if self.is_plain() => "a producer without idempotence",
            ProducerKind::Idempotent => "an idempotent producer",
            ProducerKind::Classic => {
                "a classic transactional producer (before transaction version 2)"
            }
            ProducerKind::V2 => "a transactional producer",
        };
        Role { stem: Some("producer"), ..Role::new("producer", description) }
    }

    fn describe(&self) -> Option<Keys> {
        let own = self.settings();
        let software = self.library().name();
        let mut settings = Keys::default()
            .with_if(software.is_some(), "software", software.unwrap_or_default())
            .number("own_partition", own.own_partition.map_or(-1, i64::from), -1)
            .flag("high_sequences", own.high_sequences)
            .flag("old_produce", own.uses_old_produce)
            .flag("reuses_sequences", own.reuses_sequences)
            .flag("old_timestamps", own.has_old_timestamps)
            .flag("unsupported_version", self.unsupported_version);
        if !own.uses_defaults {
            settings = settings
                .number("backoff_ms", own.backoff_us / 1_000, 30)
                .number("batch_delivery_ms", own.delivery_us / 1_000, 12_000)
                .number("produce_timeout_ms", own.produce_timeout_ms, PRODUCE_TIMEOUT_MS.into());
        }
        let id = self.transactional_id().unwrap_or_default().0;
        let short = id.trim_end_matches('x');
        let keys = Keys::of_kind(self.kind.name())
            .with_if(!id.is_empty(), "id", short)
            .number("id_length", id.len(), short.len() as i64)
            .flag("pipeline", self.pipelines_first_batch())
            .table("settings", settings)
            .list("ops", self.ops().map(ops::op_text));
        Some(keys)
    }

    fn transactional_id(&self) -> Option<(String, u32)> {
        self.writer.id.clone()
    }

    fn wake(&mut self, env: &mut Env) {
        self.check_commit_deadline(env);
        if let Some(call) = self.session.wake(env) {
            self.on_deadline(env, call);
        }
        self.step(env);
    }

    fn on_response(&mut self, env: &mut Env, conn: ConnId, corr: u32, response: Response) {
        let Some((index, mut call)) = self.session.take(conn, corr) else { return };
        let code = code_of(&response);
        self.last_code = code;
        if let Response::AddPartitionsToTxn(data) = &response
            && code != NONE
        {
            let mut results = data
                .results_by_topic_v3_and_below
                .iter()
                .flat_map(|topic| &topic.results_by_partition);
            if results.any(|result| result.partition_error_code == NONE) {
                env.judge(
                    self.client,
                    HarnessCheck::RESPONSES,
                    Err("AddPartitionsToTxn succeeded for only some partitions".to_owned()),
                );
            }
        }
        if let (&ProducerCall::Contradict { txn }, NONE) = (&call.kind, code) {
            let commit = true;
            let outcome = OpOutcome::Ok;
            env.note(self.client, Event::Ended { txn, commit, outcome });
        }
        if let ProducerCall::Other | ProducerCall::Plain { .. } | ProducerCall::Contradict { .. } =
            call.kind
        {
            self.record_outcome(env, &call, OpOutcome::Failed);
            return self.step(env);
        }
        call.maybe_applied |= is_outcome_unknown(env, code);
        // The offsets of the partitions that exist have been accepted.
        call.maybe_applied |= code == UNKNOWN_TOPIC_OR_PARTITION
            && matches!(&call.kind, ProducerCall::Txn(TxnCall::Offsets { offsets, .. }) if offsets.len() > 1);
        let mut reaction = call.kind.reaction(code);
        // A producer can ask for a timeout that is shorter than a write.
        if reaction == ErrorReaction::Retry
            && (code != REQUEST_TIMED_OUT || self.produce_timeout_ms >= PRODUCE_TIMEOUT_MS)
        {
            env.check_retriable_error(self.client, code);
        }
        if code == OUT_OF_ORDER_SEQUENCE_NUMBER && index > 0 {
            reaction = ErrorReaction::Retry;
            call.was_out_of_order = true;
        }
        if code == NONE && call.was_out_of_order && self.kind == ProducerKind::Idempotent {
            env.check_needless_sequence_error(self.client);
        }

        if self.liveness == LivenessCheck::Running
            && env.exempts(Exemption::StateLimit, env.responder.is_limited)
        {
            self.liveness = LivenessCheck::Passed;
            self.ops.clear();
        }
        if reaction != ErrorReaction::Retry {
            self.record_rejection(env, &call.kind, code);
        }
        match reaction {
            ErrorReaction::Retry => self.session.retry_error(env, index, call, code),
            ErrorReaction::Done => self.on_success(env, call, &response),
            ErrorReaction::Abort => self.on_abortable_error(env, call),
            ErrorReaction::Fatal => {
                self.record_outcome(env, &call, call.failure());
                self.restart(env);
            }
        }
        self.step(env);
    }

    fn on_disconnect(&mut self, env: &mut Env, conn: ConnId) {
        self.session.on_disconnect(env, conn);
    }

    /// Crashes the producer in a power loss, after which the logs may have lost its records.
    fn lose_power(&mut self, env: &mut Env) {
        self.written_parts.clear();
        self.coordinator_epoch = None;
        self.last_txn = None;
        if self.is_done() {
            self.restart(env);
        } else {
            self.crash(env);
        }
    }

    /// Called when fault injection ends. The producer finishes its current transaction and starts
    /// no new one.
    fn heal(&mut self, env: &mut Env) {
        self.restarts = self.restarts.min(Self::MAX_RESTARTS - 3);
        // Drop the rest of the plan, which adds little without faults.
        let cut = self.ops.iter().position(|op| *op == ClientOp::Begin).unwrap_or(self.ops.len());
        let keep = if self.open.is_some() || self.skip { cut } else { 0 };
        self.ops.truncate(keep);
        self.is_init_pending &= keep > 0;
        self.script.values.clear();
        self.script.commit_limits_us.clear();
        self.script.commit_deadline = None;
        self.asleep_until_us = self.asleep_until_us.min(env.now_us);
        self.sleep_budget_us = Some(WIND_DOWN_SLEEP_US);
        self.done = false;
        env.wake(self.client, env.now_us);
    }

    fn is_done(&self) -> bool {
        self.done && !matches!(self.liveness, LivenessCheck::Waiting | LivenessCheck::Running)
    }

    fn waits_for(&self) -> String {
        let state = self.session.waits_for().unwrap_or_else(|| match self.ops.front() {
            Some(op) => format!("has not started the operation {op:?}"),
            None => format!("gave up after {} restarts without completing a write", self.restarts),
        });
        format!("{state}, and {}", last_response(self.last_code))
    }

    fn try_crash(&mut self, env: &mut Env) -> bool {
        self.crash(env);
        true
    }

    fn holds_up(&self, _: bool) -> bool {
        true
    }

    fn prove(&mut self, env: &mut Env) -> bool {
        self.start_liveness_check(env);
        true
    }

    fn size(&self) -> usize {
        self.ops().len()
    }

    fn properties(&self) -> Vec<(&'static str, &'static str)> {
        Vec::from_iter(self.script.is_two_phase.then_some(super::two_phase::PROPERTY))
    }
}
