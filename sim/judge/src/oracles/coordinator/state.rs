//! A model of the coordinator's state for one transactional id, and of each request's effect on it.
//! It follows the tables in `docs/protocol.md` §3.3 (InitProducerId), §4.2.1 (adding partitions),
//! §4.4.1 and §4.4.2 (EndTxn), and §3.4 (fencing).
//!
//! # Rules
//! * State that a client cannot observe is either omitted or allowed to have any value: the level
//!   of transaction.version, the epoch that identifies a retried InitProducerId (lost on restart),
//!   and whether the coordinator remembers that it initiated an abort.
//! * A partition is in `added` once a response has confirmed it. Its absence proves nothing.

use super::small_set::SmallSet;
use crate::history::TxnRequestKind;

/// No producer id.
pub(super) const NO_PID: i64 = -1;
/// A producer id that no response has revealed yet.
pub(super) const UNREVEALED_PID: i64 = -2;
/// The epoch at which a producer id is exhausted and gets replaced.
pub(super) const EXHAUSTED_EPOCH: i16 = i16::MAX - 1;

/// The state of the current transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum TxnPhase {
    /// The id was never used.
    Unknown,
    Empty,
    Ongoing,
    /// The decision is written: true for a commit, false for an abort.
    Prepared(bool),
    Complete(bool),
}

/// How the last transaction ended, which determines how a retried EndTxn is handled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum EndedBy {
    /// EndTxn v0 to v4, which keeps the epoch.
    Classic,
    /// EndTxn v5, which bumps the epoch.
    Bumped,
    /// Fencing or a timeout, which bumps the epoch.
    Coordinator,
}

/// A participant in a transaction: a partition of the workload topic, or a group's offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum TxnParticipant {
    Part(u16),
    Group(u16),
}

/// A possible state.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct CoordinatorState {
    pub(super) phase: TxnPhase,
    pub(super) pid: i64,
    pub(super) epoch: i16,
    /// The epoch before the last bump. A retry of the InitProducerId that bumped it may get the
    /// same response again.
    last_epoch: i16,
    previous_pid: i64,
    /// The producer id that takes effect when the transaction completes.
    next_pid: i64,
    /// The producer id of a kept transaction's records (KIP-939). `pid` is that of its owner.
    kept_pid: Option<i64>,
    ended_by: EndedBy,
    pub(super) added: SmallSet<TxnParticipant>,
    /// Requests that have been applied but whose response has not arrived yet.
    pub(super) applied: SmallSet<usize>,
    /// The number of InitProducerId requests with an unknown outcome that have been applied.
    pub(super) inits_applied: usize,
}

/// The levels that transaction.version may have had.
#[derive(Clone, Copy, Debug)]
pub(super) struct TxnVersionLevels {
    zero: bool,
    one: bool,
    two: bool,
}

impl TxnVersionLevels {
    /// Returns the given levels, or all levels if none is given.
    pub(super) fn of(recorded: impl Iterator<Item = i16>) -> Self {
        let recorded: Vec<i16> = recorded.collect();
        let may_be = |level| recorded.is_empty() || recorded.contains(&level);
        Self { zero: may_be(0), one: may_be(1), two: may_be(2) }
    }

    const fn only_two(self) -> bool {
        !self.zero && !self.one
    }
}

/// A response: the error code and, if returned, the producer id and epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TxnReply {
    pub(super) code: i16,
    pub(super) pid: i64,
    pub(super) epoch: i16,
}

/// The fields of a request that matter to the coordinator.
#[derive(Clone, Debug)]
pub(super) struct RequestParams {
    pub(super) kind: TxnRequestKind,
    pub(super) pid: i64,
    pub(super) epoch: i16,
}

impl RequestParams {
    pub(super) const fn keeps_transaction(&self) -> bool {
        matches!(self.kind, TxnRequestKind::Init { timeout_ms: -1 })
    }
}

/// The possible results of a request. Each has the next state, if it changed, and the response.
pub(super) type Transitions = Vec<(Option<CoordinatorState>, TxnReply)>;

const OK: i16 = 0;
pub(super) const INVALID_PRODUCER_EPOCH: i16 = 47;
pub(super) const INVALID_TXN_STATE: i16 = 48;
const INVALID_PRODUCER_ID_MAPPING: i16 = 49;
const CONCURRENT_TRANSACTIONS: i16 = 51;
const PRODUCER_FENCED: i16 = 90;
const TRANSACTION_ABORTABLE: i16 = 120;
const UNKNOWN_SERVER_ERROR: i16 = -1;

const fn reply_with_code(code: i16) -> TxnReply {
    TxnReply { code, pid: NO_PID, epoch: -1 }
}

/// Returns a single result with this error code and no state change.
fn unchanged(code: i16) -> Transitions {
    vec![(None, reply_with_code(code))]
}

impl CoordinatorState {
    /// Returns the state of an id that was never used.
    pub(super) fn unknown() -> Self {
        Self {
            phase: TxnPhase::Unknown,
            pid: NO_PID,
            epoch: -1,
            last_epoch: -1,
            previous_pid: NO_PID,
            next_pid: NO_PID,
            kept_pid: None,
            ended_by: EndedBy::Classic,
            added: SmallSet::new(),
            applied: SmallSet::new(),
            inits_applied: 0,
        }
    }

    /// Returns the state right after an InitProducerId that carried the given previous producer id
    /// and epoch.
    pub(super) fn initialized(pid: i64, epoch: i16, previous_pid: i64, last_epoch: i16) -> Self {
        Self { phase: TxnPhase::Empty, pid, epoch, last_epoch, previous_pid, ..Self::unknown() }
    }

    /// Returns the state after the id has expired.
    pub(super) fn expired(&self, first_epoch: i16) -> Self {
        let applied = self.applied.clone();
        Self {
            epoch: first_epoch - 1,
            applied,
            inits_applied: self.inits_applied,
            ..Self::unknown()
        }
    }

    /// Handles an InitProducerId that keeps the open transaction, and becomes its owner.
    fn keep(&self) -> Transitions {
        let mut next = self.clone();
        next.kept_pid.get_or_insert(self.pid);
        if self.epoch >= EXHAUSTED_EPOCH {
            next.pid = UNREVEALED_PID;
            next.epoch = 0;
        } else {
            next.epoch += 1;
        }
        let reply = TxnReply { code: OK, pid: next.pid, epoch: next.epoch };
        vec![(Some(next), reply)]
    }

    /// Returns whether a request carries the current producer id and epoch.
    pub(super) const fn is_current(&self, request: &RequestParams) -> bool {
        self.pid == request.pid && self.epoch == request.epoch
    }

    fn step(&self, phase: TxnPhase) -> Self {
        Self { phase, previous_pid: self.pid, ..self.clone() }
    }

    /// Returns the state after all markers are written.
    pub(super) fn completed(&self) -> Option<Self> {
        let TxnPhase::Prepared(commit) = self.phase else { return None };
        let mut next = self.step(TxnPhase::Complete(commit));
        if self.next_pid != NO_PID {
            (next.pid, next.epoch) = (self.next_pid, 0);
        }
        next.next_pid = NO_PID;
        next.kept_pid = None;
        next.added.clear();
        Some(next)
    }

    /// Returns the state with the given epoch, if no transaction is open and the producer id
    /// matches.
    pub(super) fn with_epoch(mut self, pid: i64, epoch: i16) -> Option<Self> {
        let is_over = matches!(self.phase, TxnPhase::Empty | TxnPhase::Complete(_));
        let is_it = is_over && (self.pid == pid || self.pid == UNREVEALED_PID);
        (self.pid, self.epoch) = (pid, epoch);
        is_it.then_some(self)
    }

    /// Returns the states after the coordinator aborts the open transaction itself. With
    /// transaction.version 2 an exhausted producer id is replaced. At lower levels it is not.
    pub(super) fn fenced(&self, levels: TxnVersionLevels) -> Vec<Self> {
        let mut next = self.step(TxnPhase::Prepared(false));
        next.epoch = self.epoch.saturating_add(1);
        next.last_epoch = self.epoch;
        next.ended_by = EndedBy::Coordinator;
        next.next_pid = NO_PID;
        let exhausted = self.epoch >= EXHAUSTED_EPOCH;
        let mut all = Vec::with_capacity(1);
        if !exhausted || !levels.only_two() {
            all.push(next.clone());
        }
        if exhausted && levels.two {
            next.next_pid = UNREVEALED_PID;
            all.push(next);
        }
        all
    }

    /// Returns all possible results of a request. `pending` means that another transition may be in
    /// progress, in which case most requests may fail with CONCURRENT_TRANSACTIONS.
    pub(super) fn outcomes(
        &self,
        request: &RequestParams,
        pending: bool,
        levels: TxnVersionLevels,
    ) -> Transitions {
        let mut all = match &request.kind {
            TxnRequestKind::Init { .. } => self.init(request, levels),
            TxnRequestKind::AddPartitions { parts } => {
                self.add(request, parts.iter().map(|&part| TxnParticipant::Part(part)))
            }
            &TxnRequestKind::AddOffsets { group } => {
                self.add(request, [TxnParticipant::Group(group)])
            }
            &TxnRequestKind::End { commit, bumps: false } => self.end_classic(request, commit),
            &TxnRequestKind::End { commit, bumps: true } => {
                self.end_bumped(request, commit, levels)
            }
            TxnRequestKind::Produce { .. } | TxnRequestKind::CommitOffsets { .. } => {
                self.verify(request)
            }
        };
        let meets_pending = match request.kind {
            TxnRequestKind::End { bumps: false, .. } => self.is_current(request),
            TxnRequestKind::Produce { adds, .. } | TxnRequestKind::CommitOffsets { adds, .. } => {
                adds
            }
            _ => true,
        };
        if pending && meets_pending {
            all.push((None, reply_with_code(CONCURRENT_TRANSACTIONS)));
        }
        all
    }

    /// Handles InitProducerId (`docs/protocol.md` §3.3).
    fn init(&self, request: &RequestParams, levels: TxnVersionLevels) -> Transitions {
        let expected = (request.pid >= 0).then_some((request.pid, request.epoch));
        if self.phase == TxnPhase::Unknown {
            let epoch = self.epoch + 1;
            let next = Self { phase: TxnPhase::Empty, pid: UNREVEALED_PID, epoch, ..self.clone() };
            return vec![(Some(next), TxnReply { code: OK, pid: UNREVEALED_PID, epoch })];
        }
        let may_resume = |(pid, epoch)| {
            pid == self.pid || (pid == self.previous_pid && epoch >= EXHAUSTED_EPOCH)
        };
        if expected.is_some_and(|producer| !may_resume(producer)) {
            return unchanged(PRODUCER_FENCED);
        }
        match self.phase {
            TxnPhase::Prepared(_) => unchanged(CONCURRENT_TRANSACTIONS),
            TxnPhase::Ongoing if request.keeps_transaction() => self.keep(),
            TxnPhase::Ongoing => {
                let fenced = self.fenced(levels).into_iter();
                fenced.map(|next| (Some(next), reply_with_code(CONCURRENT_TRANSACTIONS))).collect()
            }
            _ => self.bump_epoch(expected.map(|(_, epoch)| epoch), levels),
        }
    }

    /// Handles InitProducerId for an id without an open transaction.
    fn bump_epoch(&self, expected: Option<i16>, levels: TxnVersionLevels) -> Transitions {
        let given = |pid, epoch, last_epoch| {
            let next = Self {
                pid,
                epoch,
                last_epoch,
                added: SmallSet::new(),
                ..self.step(TxnPhase::Empty)
            };
            (Some(next), TxnReply { code: OK, pid, epoch })
        };
        let exhausted = self.epoch >= EXHAUSTED_EPOCH;
        match expected {
            None if exhausted => vec![given(UNREVEALED_PID, 0, -1)],
            Some(epoch) if exhausted && epoch == self.epoch => {
                vec![given(UNREVEALED_PID, 0, epoch)]
            }
            Some(_) if exhausted => unchanged(UNKNOWN_SERVER_ERROR),
            None => vec![given(self.pid, self.epoch + 1, -1)],
            Some(epoch) if epoch == self.epoch => {
                vec![given(self.pid, self.epoch + 1, self.epoch)]
            }
            // A retry changes nothing. At level 0 the last epoch is lost on restart.
            Some(epoch) if epoch == self.last_epoch => {
                let previous_pid = self.previous_pid;
                let (again, reply) = given(self.pid, self.epoch, epoch);
                let again = again.map(|state| Self { previous_pid, ..state });
                let mut all = vec![(again, reply)];
                if levels.zero {
                    all.push((None, reply_with_code(PRODUCER_FENCED)));
                }
                all
            }
            Some(_) => unchanged(PRODUCER_FENCED),
        }
    }

    /// Handles adding partitions or offsets (`docs/protocol.md` §4.2.1).
    fn add(
        &self,
        request: &RequestParams,
        targets: impl IntoIterator<Item = TxnParticipant>,
    ) -> Transitions {
        if self.phase == TxnPhase::Unknown || self.pid != request.pid {
            return unchanged(INVALID_PRODUCER_ID_MAPPING);
        }
        if self.epoch != request.epoch {
            return unchanged(PRODUCER_FENCED);
        }
        if matches!(self.phase, TxnPhase::Prepared(_)) {
            return unchanged(CONCURRENT_TRANSACTIONS);
        }
        let mut next = self.step(TxnPhase::Ongoing);
        next.added.extend(targets);
        vec![(Some(next), reply_with_code(OK))]
    }

    fn decided(&self, commit: bool, ended_by: EndedBy) -> Self {
        Self { ended_by, next_pid: NO_PID, ..self.step(TxnPhase::Prepared(commit)) }
    }

    /// Handles EndTxn v0 to v4 (`docs/protocol.md` §4.4.1).
    fn end_classic(&self, request: &RequestParams, commit: bool) -> Transitions {
        if self.phase == TxnPhase::Unknown || self.pid != request.pid {
            return unchanged(INVALID_PRODUCER_ID_MAPPING);
        }
        if self.epoch != request.epoch {
            return unchanged(PRODUCER_FENCED);
        }
        match self.phase {
            TxnPhase::Ongoing => {
                vec![(Some(self.decided(commit, EndedBy::Classic)), reply_with_code(OK))]
            }
            TxnPhase::Complete(done) if done == commit => unchanged(OK),
            TxnPhase::Prepared(done) if done == commit => unchanged(CONCURRENT_TRANSACTIONS),
            _ => unchanged(INVALID_TXN_STATE),
        }
    }

    /// Handles EndTxn v5 (`docs/protocol.md` §4.4.2).
    fn end_bumped(
        &self,
        request: &RequestParams,
        commit: bool,
        levels: TxnVersionLevels,
    ) -> Transitions {
        if self.kept_pid == Some(request.pid) && self.pid != request.pid {
            return unchanged(PRODUCER_FENCED);
        }
        let overflowed = self.kept_pid.is_none()
            && self.previous_pid == request.pid
            && request.epoch == EXHAUSTED_EPOCH
            && self.epoch == 0;
        if self.phase == TxnPhase::Unknown || (self.pid != request.pid && !overflowed) {
            return unchanged(INVALID_PRODUCER_ID_MAPPING);
        }
        let same = self.epoch == request.epoch && self.pid == request.pid;
        let is_bumped = i32::from(self.epoch) == i32::from(request.epoch) + 1;
        let is_retry = (is_bumped && self.ended_by != EndedBy::Classic) || overflowed;
        let mut all = match self.phase {
            TxnPhase::Ongoing if same => self.apply_end(commit, levels),
            TxnPhase::Empty | TxnPhase::Complete(_) if same && !commit => {
                self.apply_end(false, levels)
            }
            TxnPhase::Complete(done) if is_retry && done == commit => {
                vec![(None, TxnReply { code: OK, pid: self.pid, epoch: self.epoch })]
            }
            TxnPhase::Prepared(done) if is_retry && done == commit => {
                unchanged(CONCURRENT_TRANSACTIONS)
            }
            TxnPhase::Empty if same => unchanged(INVALID_TXN_STATE),
            TxnPhase::Prepared(_) if is_retry => unchanged(INVALID_TXN_STATE),
            TxnPhase::Complete(_) if is_retry || same => unchanged(INVALID_TXN_STATE),
            _ => unchanged(PRODUCER_FENCED),
        };
        if levels.zero && overflowed {
            // At level 0 the log record has no field for the previous producer id, so it is lost on
            // restart (KAFKA-20357, `docs/manual/reference/operations.md`).
            all.extend(unchanged(INVALID_PRODUCER_ID_MAPPING));
        }
        let by_coordinator = self.ended_by == EndedBy::Coordinator;
        if by_coordinator
            && is_retry
            && matches!(self.phase, TxnPhase::Prepared(_) | TxnPhase::Complete(_))
        {
            if !levels.only_two() {
                // Below level 2 this does not count as a retry, and the coordinator forgets on
                // restart that it initiated the abort.
                all.extend(unchanged(PRODUCER_FENCED));
            } else if commit && is_bumped {
                all = unchanged(PRODUCER_FENCED);
            }
        }
        all
    }

    /// Applies an EndTxn v5 request.
    fn apply_end(&self, commit: bool, levels: TxnVersionLevels) -> Transitions {
        if !levels.two {
            return Vec::new();
        }
        if self.epoch == i16::MAX && commit {
            return unchanged(UNKNOWN_SERVER_ERROR);
        }
        let mut next = self.decided(commit, EndedBy::Bumped);
        next.epoch = self.epoch.saturating_add(1);
        next.last_epoch = self.epoch;
        let mut reply = TxnReply { code: OK, pid: self.pid, epoch: next.epoch };
        if self.epoch >= EXHAUSTED_EPOCH {
            next.next_pid = UNREVEALED_PID;
            reply = TxnReply { code: OK, pid: UNREVEALED_PID, epoch: 0 };
        }
        vec![(Some(next), reply)]
    }

    /// Returns the result from a coordinator that may have been replaced: it does not respond from
    /// memory while another transition is pending.
    pub(super) const fn unconfirmed() -> (Option<Self>, TxnReply) {
        (None, reply_with_code(CONCURRENT_TRANSACTIONS))
    }

    /// Returns the errors with which a transactional batch or offset commit may be rejected.
    fn verify(&self, request: &RequestParams) -> Transitions {
        let target = match request.kind {
            TxnRequestKind::Produce { part, .. } => part.map(TxnParticipant::Part),
            TxnRequestKind::CommitOffsets { group, .. } => Some(TxnParticipant::Group(group)),
            _ => None,
        };
        let current = self.is_current(request);
        let open = current && self.phase == TxnPhase::Ongoing;
        let has = open && target.is_none_or(|target| self.added.contains(&target));
        let errors = [
            (INVALID_PRODUCER_EPOCH, !current),
            (PRODUCER_FENCED, !current),
            (INVALID_PRODUCER_ID_MAPPING, self.pid != request.pid),
            (INVALID_TXN_STATE, !has),
            (TRANSACTION_ABORTABLE, !has),
            (CONCURRENT_TRANSACTIONS, matches!(self.phase, TxnPhase::Prepared(_))),
        ];
        errors.into_iter().filter(|(_, may)| *may).flat_map(|(code, _)| unchanged(code)).collect()
    }

    /// Returns the state after a leader's implicit add opens a transaction, if it can.
    pub(super) fn opened_for(&self, request: &RequestParams) -> Option<Self> {
        let opens = matches!(self.phase, TxnPhase::Empty | TxnPhase::Complete(_));
        (opens && self.is_current(request)).then(|| self.step(TxnPhase::Ongoing))
    }

    /// Returns the state with the partition added, or `None` if a write that implicitly adds its
    /// partition cannot have been accepted in this state.
    pub(super) fn after_accepting(mut self, request: &RequestParams) -> Option<Self> {
        let target = match request.kind {
            TxnRequestKind::Produce { part, .. } => part.map(TxnParticipant::Part),
            TxnRequestKind::CommitOffsets { group, .. } => Some(TxnParticipant::Group(group)),
            _ => None,
        };
        if self.is_current(request) {
            if matches!(self.phase, TxnPhase::Empty | TxnPhase::Complete(_)) {
                return None;
            }
            if self.phase == TxnPhase::Ongoing {
                self.added.extend(target);
            }
        }
        Some(self)
    }

    /// Returns the state after a request (this state if it changed nothing), provided that the
    /// modelled `reply` matches the observed response. The response may reveal the producer id.
    pub(super) fn match_response(
        &self,
        after: Option<Self>,
        reply: TxnReply,
        observed: TxnReply,
    ) -> Option<Self> {
        let reveals_pid = reply.pid == UNREVEALED_PID;
        let fits = if reveals_pid {
            observed.pid >= 0 && observed.pid != self.pid
        } else {
            reply.pid == observed.pid
        };
        if reply.code != observed.code || reply.epoch != observed.epoch || !fits {
            return None;
        }
        let mut after = after.unwrap_or_else(|| self.clone());
        if reveals_pid {
            let unknown =
                if after.next_pid == UNREVEALED_PID { &mut after.next_pid } else { &mut after.pid };
            *unknown = observed.pid;
        }
        Some(after)
    }
}
