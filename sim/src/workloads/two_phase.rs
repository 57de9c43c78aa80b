//! A two-phase commit client (KIP-939). A Kafka transaction and a transaction in an external
//! database commit atomically.
//!
//! The client produces records, waits for all responses, records the decision in the database
//! ([`crate::env::external_database`]), and ends the transaction accordingly. It may crash between any two steps.
//! The next instance takes over the database, keeps the open transaction (`keepPreparedTxn`), and
//! commits it if the database has a commit decision or aborts it otherwise. Two clients may share a
//! transactional ID and a database; each fences the other when it restarts.
//!
//! O15 compares the decisions with the log.

use std::collections::VecDeque;

use verdict_core::io::ConnId;
use verdict_core::wire::Response;

use super::client::connections::{ClientCall, ClientSession};
use super::client::error_codes::{ErrorReaction, is_outcome_unknown};
use super::code_of;
use crate::env::Env;
use crate::faults::choices::{Choices, Label};
use crate::history::{ClientId, Event, PartitionNumber, TxnNumber};
use crate::requests::ProducerIdAndEpoch;
use crate::workloads::client::transaction::{NewBatch, ProducerSession, TxnCall};
use crate::workloads::spec::Keys;
use crate::workloads::{ProducerKind, Role, Workload};

/// The client's next step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TwoPhaseStage {
    /// The client has just started. It must take over the database and find the coordinator.
    Starting,
    /// The client must send InitProducerId.
    InitProducerId,
    /// No transaction is open.
    Idle,
    /// A transaction is open, with `left` records still to send.
    Open { txn: TxnNumber, left: u32 },
    /// The transaction is waiting for the database's decision.
    Prepared { txn: TxnNumber },
    /// The database has decided.
    Decided { txn: TxnNumber, commit: bool },
    /// EndTxn is in flight.
    Ending,
}

pub(super) const PROPERTY: (&str, &str) = ("transaction.two.phase.commit.enable", "true");

/// The maximum number of restarts during fault injection.
const MAX_RESTARTS: u32 = 8;

/// A two-phase commit client.
#[derive(Clone, Debug)]
pub(crate) struct TwoPhaseClient {
    client: ClientId,
    /// The transactional ID and its number in the history.
    id: (String, u32),
    parts: PartitionNumber,
    session: ClientSession<TxnCall>,
    stage: TwoPhaseStage,
    instance: u32,
    writer: ProducerSession,
    /// Whether a record of the current transaction is, or may be, missing from the log.
    failed: bool,
    /// The planned decision for each future transaction; `true` commits unless a write fails.
    pub(crate) planned_commits: VecDeque<bool>,
    /// The planned decision for the current transaction.
    plans_commit: bool,
    asleep_until_us: u64,
    restarts: u32,
    healed: bool,
    checking_liveness: bool,
    done: bool,
    last_code: i16,
}

impl TwoPhaseClient {
    /// Creates a client that runs one transaction for each planned decision, on the first `parts`
    /// partitions.
    #[must_use]
    pub(crate) fn new(
        client: ClientId,
        id: (String, u32),
        parts: PartitionNumber,
        planned_commits: Vec<bool>,
    ) -> Self {
        Self {
            client,
            writer: ProducerSession::new(client, ProducerKind::V2, Some(id.clone())),
            id,
            parts,
            session: ClientSession::new(client, 5),
            stage: TwoPhaseStage::Starting,
            instance: 0,

            failed: false,
            planned_commits: planned_commits.into(),
            plans_commit: false,
            asleep_until_us: 0,
            restarts: 0,
            healed: false,
            checking_liveness: false,
            done: false,
            last_code: 0,
        }
    }

    /// Sets the time at which the client starts, in microseconds.
    #[must_use]
    pub(crate) const fn starting_at(mut self, us: u64) -> Self {
        self.asleep_until_us = us;
        self
    }

    /// Starts the liveness check, in which one more transaction must commit.
    pub(crate) fn start_liveness_check(&mut self, env: &mut Env) {
        (self.checking_liveness, self.done) = (true, false);
        env.wake(self.client, env.now_us);
    }

    fn on_success(&mut self, env: &mut Env, call: &ClientCall<TxnCall>, response: &Response) {
        self.writer.on_success(env, &call.kind, response);
        match call.kind {
            TxnCall::Find => self.stage = TwoPhaseStage::InitProducerId,
            TxnCall::Init => self.initialized(env, call.asked_us, response),
            TxnCall::End { commit, .. } => {
                self.stage = TwoPhaseStage::Idle;
                self.checking_liveness &= !commit;
            }
            _ => {}
        }
    }

    fn init(&mut self, env: &mut Env) {
        let mut next = self.writer.init(1_000, false);
        next.enable_two_phase(true);
        self.session.call(env, next.call, next.version, next.request);
    }

    fn initialized(&mut self, env: &mut Env, asked_us: u64, response: &Response) {
        let Response::InitProducerId(data) = response else { return };
        self.writer.trace_identity(env);
        let found =
            ProducerIdAndEpoch::new(data.ongoing_txn_producer_id, data.ongoing_txn_producer_epoch);
        let id = self.id.1;
        if found.pid < 0 {
            self.stage = TwoPhaseStage::Idle;
            return;
        }
        let txn = env.outside.txn_of(id, found);
        let ProducerIdAndEpoch { pid, epoch } = found;
        env.note(self.client, Event::Kept { id, pid, epoch, txn, asked_us });
        let Some(txn) = txn else { return self.restart(env) };
        self.decide(env, txn, found, false);
    }

    /// Records a decision in the database, unless it already has one.
    fn decide(&mut self, env: &mut Env, txn: TxnNumber, of: ProducerIdAndEpoch, commit: bool) {
        match env.outside.decide(self.id.1, self.instance, of, commit) {
            Some(commit) => {
                env.note(self.client, Event::Decided { txn, commit });
                self.stage = TwoPhaseStage::Decided { txn, commit };
            }
            None => self.restart(env),
        }
    }

    /// Handles a call that failed permanently.
    fn on_failure(&mut self, env: &mut Env, call: &ClientCall<TxnCall>) {
        env.trace_line(self.client, || format!("gives up on {:?}", call.kind));
        if let TxnCall::Produce { .. } = call.kind {
            call.kind.note(env, self.client, call.failure());
            self.failed = true;
        } else {
            self.restart(env);
        }
    }

    /// Discards all client state. Only the database survives.
    fn restart(&mut self, env: &mut Env) {
        for call in self.session.abandon(env) {
            if let TxnCall::Produce { .. } = call.kind {
                call.kind.note(env, self.client, call.failure());
            }
        }
        self.writer.restart();
        self.restarts += 1;
        self.done = self.restarts >= MAX_RESTARTS && !self.healed;
        self.stage = TwoPhaseStage::Starting;
        // Without a delay, two clients would fence each other and never finish a transaction. Even
        // the client that the database has fenced may have opened the last transaction.
        let delay_ms = if self.healed {
            20 * u64::from(self.client)
        } else {
            env.choices.of(self.client).between(Label::Think, 5, 500)
        };
        self.asleep_until_us = env.now_us + delay_ms * 1_000;
        env.wake(self.client, self.asleep_until_us);
    }

    pub(super) fn crash(&mut self, env: &mut Env) {
        env.note_client_crash(self.client);
        let downtime_ms = env.choices.of(self.client).between(Label::Away, 20, 3_000);
        self.restart(env);
        self.asleep_until_us = env.now_us + downtime_ms * 1_000;
        env.wake(self.client, self.asleep_until_us);
    }

    fn step(&mut self, env: &mut Env) {
        while !self.done && env.now_us >= self.asleep_until_us {
            let sending = matches!(self.stage, TwoPhaseStage::Open { left: 1.., .. });
            if !sending && !self.session.is_idle() {
                return;
            }
            if !self.healed && env.client_faults(self.client) {
                return self.crash(env);
            }
            match self.stage {
                TwoPhaseStage::Starting => {
                    self.instance = env.outside.take_over(self.id.1);
                    return self.init(env);
                }
                TwoPhaseStage::InitProducerId => return self.init(env),
                TwoPhaseStage::Idle => self.begin(env),
                TwoPhaseStage::Open { txn, left: 0 } => {
                    self.stage = TwoPhaseStage::Prepared { txn }
                }
                TwoPhaseStage::Open { txn, left } => {
                    self.stage = TwoPhaseStage::Open { txn, left: left - 1 };
                    self.send(env, txn);
                }
                TwoPhaseStage::Prepared { txn } => {
                    self.decide(env, txn, self.writer.current(), self.plans_commit && !self.failed);
                }
                TwoPhaseStage::Decided { txn, commit } => {
                    self.stage = TwoPhaseStage::Ending;
                    let end = self.writer.end(env, txn, commit);
                    return self.session.call(env, end.call, end.version, end.request);
                }
                TwoPhaseStage::Ending => return,
            }
        }
    }

    fn begin(&mut self, env: &mut Env) {
        let Some(plans_commit) =
            self.planned_commits.pop_front().or(self.checking_liveness.then_some(true))
        else {
            self.done = true;
            return;
        };
        self.plans_commit = plans_commit;
        self.failed = false;
        let txn = self.writer.begin(env);
        env.outside.begin(self.id.1, self.writer.current(), txn);
        let left = 1 + env.choices.of(self.client).below(Label::Count, 5);
        self.stage = TwoPhaseStage::Open { txn, left };
    }

    fn send(&mut self, env: &mut Env, txn: TxnNumber) {
        let part = env.choices.of(self.client).below(Label::Target, u32::from(self.parts))
            as PartitionNumber;
        let batch = NewBatch::new(Some(txn), part, vec![env.next_app()]);
        let produce = self.writer.produce(env, batch, |_, _| {});
        self.session.call(env, produce.call, produce.version, produce.request);
    }
}

impl Workload for TwoPhaseClient {
    fn role(&self) -> Role {
        Role {
            needs_durability: true,
            ..Role::new(
                "producer",
                "a producer that runs two-phase commit with an external database",
            )
        }
    }

    fn describe(&self) -> Option<Keys> {
        let ops =
            self.planned_commits.iter().map(|&commits| if commits { "commit" } else { "abort" });
        Some(Keys::of_kind("two-phase").with("id", self.id.0.clone()).list("ops", ops))
    }

    fn transactional_id(&self) -> Option<(String, u32)> {
        Some(self.id.clone())
    }

    fn wake(&mut self, env: &mut Env) {
        if let Some(call) = self.session.wake(env) {
            self.on_failure(env, &call);
        }
        if env.now_us < self.asleep_until_us {
            env.wake(self.client, self.asleep_until_us);
        }
        self.step(env);
    }

    fn on_response(&mut self, env: &mut Env, conn: ConnId, corr: u32, response: Response) {
        let Some((index, mut call)) = self.session.take(conn, corr) else { return };
        let code = code_of(&response);
        call.maybe_applied |= is_outcome_unknown(env, code);
        self.last_code = code;
        match call.kind.reaction(code) {
            ErrorReaction::Retry => self.session.retry(env, index, call),
            ErrorReaction::Done => self.on_success(env, &call, &response),
            ErrorReaction::Abort | ErrorReaction::Fatal => self.on_failure(env, &call),
        }
        self.step(env);
    }

    fn on_disconnect(&mut self, env: &mut Env, conn: ConnId) {
        self.session.on_disconnect(env, conn);
    }

    /// Called when fault injection ends. The client ends its open transaction and starts no new
    /// one.
    fn heal(&mut self, env: &mut Env) {
        (self.healed, self.done) = (true, false);
        self.restarts = 0;
        self.planned_commits.clear();
        self.asleep_until_us = self.asleep_until_us.min(env.now_us);
        env.wake(self.client, env.now_us);
    }

    fn is_done(&self) -> bool {
        self.done
    }

    fn waits_for(&self) -> String {
        let request = self.session.waits_for().unwrap_or_else(|| "has no request in flight".into());
        let response = super::client::error_codes::last_response(self.last_code);
        format!("{request} in stage {:?}, and {response}", self.stage)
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

    fn properties(&self) -> Vec<(&'static str, &'static str)> {
        vec![PROPERTY]
    }
}
