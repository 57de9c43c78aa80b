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
use crate::history::TxnAsk;

/// No producer id.
pub(super) const NO_PID: i64 = -1;
/// A producer id that no response has revealed yet.
pub(super) const UNTOLD_PID: i64 = -2;
/// The epoch at which a producer id is exhausted and gets replaced.
const EXHAUSTED: i16 = i16::MAX - 1;

/// The state of the current transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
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
pub(super) enum Target {
    Part(u16),
    Group(u16),
}

/// A possible state.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct State {
    pub(super) phase: Phase,
    pub(super) pid: i64,
    pub(super) epoch: i16,
    /// The epoch before the last bump. A retry of the InitProducerId that bumped it may get the
    /// same response again.
    last_epoch: i16,
    previous_pid: i64,
    /// The producer id that takes effect when the transaction completes.
    next_pid: i64,
    ended_by: EndedBy,
    pub(super) held: SmallSet<Target>,
    /// Requests that have been applied but whose response has not arrived yet.
    pub(super) done: SmallSet<usize>,
    /// The number of InitProducerId requests with an unknown outcome that have been applied.
    pub(super) inits_done: usize,
}

/// The levels that transaction.version may have had.
#[derive(Clone, Copy, Debug)]
pub(super) struct Levels {
    zero: bool,
    one: bool,
    two: bool,
}

impl Levels {
    /// Returns the given levels, or all levels if none is given.
    pub(super) fn of(said: impl Iterator<Item = i16>) -> Self {
        let said: Vec<i16> = said.collect();
        let may_be = |level| said.is_empty() || said.contains(&level);
        Self { zero: may_be(0), one: may_be(1), two: may_be(2) }
    }

    const fn only_two(self) -> bool {
        !self.zero && !self.one
    }
}

/// A response: the error code and, if returned, the producer id and epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Reply {
    pub(super) code: i16,
    pub(super) pid: i64,
    pub(super) epoch: i16,
}

/// The fields of a request that matter to the coordinator.
#[derive(Clone, Debug)]
pub(super) struct Asking {
    pub(super) ask: TxnAsk,
    pub(super) pid: i64,
    pub(super) epoch: i16,
}

/// The possible results of a request. Each has the next state, if it changed, and the response.
pub(super) type Outcomes = Vec<(Option<State>, Reply)>;

const OK: i16 = 0;
const INVALID_PRODUCER_EPOCH: i16 = 47;
pub(super) const INVALID_TXN_STATE: i16 = 48;
const INVALID_PRODUCER_ID_MAPPING: i16 = 49;
const CONCURRENT_TRANSACTIONS: i16 = 51;
const PRODUCER_FENCED: i16 = 90;
const TRANSACTION_ABORTABLE: i16 = 120;
const UNKNOWN_SERVER_ERROR: i16 = -1;

const fn refused(code: i16) -> Reply {
    Reply { code, pid: NO_PID, epoch: -1 }
}

/// Returns a single result with this error code and no state change.
fn refuse(code: i16) -> Outcomes {
    vec![(None, refused(code))]
}

impl State {
    /// Returns the state of an id that was never used.
    pub(super) fn unknown() -> Self {
        Self {
            phase: Phase::Unknown,
            pid: NO_PID,
            epoch: -1,
            last_epoch: -1,
            previous_pid: NO_PID,
            next_pid: NO_PID,
            ended_by: EndedBy::Classic,
            held: SmallSet::new(),
            done: SmallSet::new(),
            inits_done: 0,
        }
    }

    /// Returns the state right after an InitProducerId that carried the given previous producer id
    /// and epoch.
    pub(super) fn initialized(
        (pid, epoch): (i64, i16),
        (previous_pid, last_epoch): (i64, i16),
    ) -> Self {
        Self { phase: Phase::Empty, pid, epoch, last_epoch, previous_pid, ..Self::unknown() }
    }

    /// Returns whether a request carries the current producer id and epoch.
    pub(super) const fn is_current(&self, asking: &Asking) -> bool {
        self.pid == asking.pid && self.epoch == asking.epoch
    }

    fn step(&self, phase: Phase) -> Self {
        Self { phase, previous_pid: self.pid, ..self.clone() }
    }

    /// Returns the state after all markers are written.
    pub(super) fn completed(&self) -> Option<Self> {
        let Phase::Prepared(commit) = self.phase else { return None };
        let mut next = self.step(Phase::Complete(commit));
        if self.next_pid != NO_PID {
            (next.pid, next.epoch) = (self.next_pid, 0);
        }
        next.next_pid = NO_PID;
        next.held.clear();
        Some(next)
    }

    /// Returns the state with the given epoch, if no transaction is open and the producer id
    /// matches.
    pub(super) fn aged(mut self, pid: i64, epoch: i16) -> Option<Self> {
        let is_over = matches!(self.phase, Phase::Empty | Phase::Complete(_));
        let is_it = is_over && (self.pid == pid || self.pid == UNTOLD_PID);
        (self.pid, self.epoch) = (pid, epoch);
        is_it.then_some(self)
    }

    /// Returns the states after the coordinator aborts the open transaction itself. With
    /// transaction.version 2 an exhausted producer id is replaced. At lower levels it is not.
    pub(super) fn fenced(&self, levels: Levels) -> Vec<Self> {
        let mut next = self.step(Phase::Prepared(false));
        next.epoch = self.epoch.saturating_add(1);
        next.last_epoch = self.epoch;
        next.ended_by = EndedBy::Coordinator;
        next.next_pid = NO_PID;
        let exhausted = self.epoch >= EXHAUSTED;
        let mut all = Vec::with_capacity(1);
        if !exhausted || !levels.only_two() {
            all.push(next.clone());
        }
        if exhausted && levels.two {
            next.next_pid = UNTOLD_PID;
            all.push(next);
        }
        all
    }

    /// Returns all possible results of a request. `pending` means that another transition may be in
    /// progress, in which case most requests may fail with CONCURRENT_TRANSACTIONS.
    pub(super) fn outcomes(&self, asking: &Asking, pending: bool, levels: Levels) -> Outcomes {
        let mut all = match &asking.ask {
            TxnAsk::Init { .. } => self.init(asking, levels),
            TxnAsk::AddPartitions { parts } => {
                self.add(asking, parts.iter().map(|&part| Target::Part(part)))
            }
            &TxnAsk::AddOffsets { group } => self.add(asking, [Target::Group(group)]),
            &TxnAsk::End { commit, bumps: false } => self.end_classic(asking, commit),
            &TxnAsk::End { commit, bumps: true } => self.end_bumped(asking, commit, levels),
            TxnAsk::Produce { .. } | TxnAsk::CommitOffsets { .. } => self.verify(asking),
        };
        let meets_pending = match asking.ask {
            TxnAsk::End { bumps: false, .. } => self.is_current(asking),
            TxnAsk::Produce { adds, .. } | TxnAsk::CommitOffsets { adds, .. } => adds,
            _ => true,
        };
        if pending && meets_pending {
            all.push((None, refused(CONCURRENT_TRANSACTIONS)));
        }
        all
    }

    /// Handles InitProducerId (`docs/protocol.md` §3.3).
    fn init(&self, asking: &Asking, levels: Levels) -> Outcomes {
        let expected = (asking.pid >= 0).then_some((asking.pid, asking.epoch));
        if self.phase == Phase::Unknown {
            let next = Self { phase: Phase::Empty, pid: UNTOLD_PID, epoch: 0, ..self.clone() };
            return vec![(Some(next), Reply { code: OK, pid: UNTOLD_PID, epoch: 0 })];
        }
        let may_resume =
            |(pid, epoch)| pid == self.pid || (pid == self.previous_pid && epoch >= EXHAUSTED);
        if expected.is_some_and(|producer| !may_resume(producer)) {
            return refuse(PRODUCER_FENCED);
        }
        match self.phase {
            Phase::Prepared(_) => refuse(CONCURRENT_TRANSACTIONS),
            Phase::Ongoing => {
                let fenced = self.fenced(levels).into_iter();
                fenced.map(|next| (Some(next), refused(CONCURRENT_TRANSACTIONS))).collect()
            }
            _ => self.renewed(expected.map(|(_, epoch)| epoch), levels),
        }
    }

    /// Handles InitProducerId for an id without an open transaction.
    fn renewed(&self, expected: Option<i16>, levels: Levels) -> Outcomes {
        let given = |pid, epoch, last_epoch| {
            let next =
                Self { pid, epoch, last_epoch, held: SmallSet::new(), ..self.step(Phase::Empty) };
            (Some(next), Reply { code: OK, pid, epoch })
        };
        let exhausted = self.epoch >= EXHAUSTED;
        match expected {
            None if exhausted => vec![given(UNTOLD_PID, 0, -1)],
            Some(epoch) if exhausted && epoch == self.epoch => vec![given(UNTOLD_PID, 0, epoch)],
            Some(_) if exhausted => refuse(UNKNOWN_SERVER_ERROR),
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
                    all.push((None, refused(PRODUCER_FENCED)));
                }
                all
            }
            Some(_) => refuse(PRODUCER_FENCED),
        }
    }

    /// Handles adding partitions or offsets (`docs/protocol.md` §4.2.1).
    fn add(&self, asking: &Asking, targets: impl IntoIterator<Item = Target>) -> Outcomes {
        if self.phase == Phase::Unknown || self.pid != asking.pid {
            return refuse(INVALID_PRODUCER_ID_MAPPING);
        }
        if self.epoch != asking.epoch {
            return refuse(PRODUCER_FENCED);
        }
        if matches!(self.phase, Phase::Prepared(_)) {
            return refuse(CONCURRENT_TRANSACTIONS);
        }
        let mut next = self.step(Phase::Ongoing);
        next.held.extend(targets);
        vec![(Some(next), refused(OK))]
    }

    fn decided(&self, commit: bool, ended_by: EndedBy) -> Self {
        Self { ended_by, next_pid: NO_PID, ..self.step(Phase::Prepared(commit)) }
    }

    /// Handles EndTxn v0 to v4 (`docs/protocol.md` §4.4.1).
    fn end_classic(&self, asking: &Asking, commit: bool) -> Outcomes {
        if self.phase == Phase::Unknown || self.pid != asking.pid {
            return refuse(INVALID_PRODUCER_ID_MAPPING);
        }
        if self.epoch != asking.epoch {
            return refuse(PRODUCER_FENCED);
        }
        match self.phase {
            Phase::Ongoing => vec![(Some(self.decided(commit, EndedBy::Classic)), refused(OK))],
            Phase::Complete(done) if done == commit => refuse(OK),
            Phase::Prepared(done) if done == commit => refuse(CONCURRENT_TRANSACTIONS),
            _ => refuse(INVALID_TXN_STATE),
        }
    }

    /// Handles EndTxn v5 (`docs/protocol.md` §4.4.2).
    fn end_bumped(&self, asking: &Asking, commit: bool, levels: Levels) -> Outcomes {
        let overflowed =
            self.previous_pid == asking.pid && asking.epoch == EXHAUSTED && self.epoch == 0;
        if self.phase == Phase::Unknown || (self.pid != asking.pid && !overflowed) {
            return refuse(INVALID_PRODUCER_ID_MAPPING);
        }
        let same = self.epoch == asking.epoch && self.pid == asking.pid;
        let raised = i32::from(self.epoch) == i32::from(asking.epoch) + 1;
        let repeats = (raised && self.ended_by != EndedBy::Classic) || overflowed;
        let mut all = match self.phase {
            Phase::Ongoing if same => self.ends(commit, levels),
            Phase::Empty | Phase::Complete(_) if same && !commit => self.ends(false, levels),
            Phase::Complete(done) if repeats && done == commit => {
                vec![(None, Reply { code: OK, pid: self.pid, epoch: self.epoch })]
            }
            Phase::Prepared(done) if repeats && done == commit => refuse(CONCURRENT_TRANSACTIONS),
            Phase::Empty if same => refuse(INVALID_TXN_STATE),
            Phase::Prepared(_) if repeats => refuse(INVALID_TXN_STATE),
            Phase::Complete(_) if repeats || same => refuse(INVALID_TXN_STATE),
            _ => refuse(PRODUCER_FENCED),
        };
        if levels.zero && overflowed {
            // At level 0 the log record has no field for the previous producer id, so it is lost on
            // restart (KAFKA-20357, `docs/manual/known-limits.md`).
            all.extend(refuse(INVALID_PRODUCER_ID_MAPPING));
        }
        let by_itself = self.ended_by == EndedBy::Coordinator;
        if by_itself && repeats && matches!(self.phase, Phase::Prepared(_) | Phase::Complete(_)) {
            if !levels.only_two() {
                // Below level 2 this does not count as a retry, and the coordinator forgets on
                // restart that it initiated the abort.
                all.extend(refuse(PRODUCER_FENCED));
            } else if commit && raised {
                all = refuse(PRODUCER_FENCED);
            }
        }
        all
    }

    /// Applies an EndTxn v5 request.
    fn ends(&self, commit: bool, levels: Levels) -> Outcomes {
        if !levels.two {
            return Vec::new();
        }
        if self.epoch == i16::MAX && commit {
            return refuse(UNKNOWN_SERVER_ERROR);
        }
        let mut next = self.decided(commit, EndedBy::Bumped);
        next.epoch = self.epoch.saturating_add(1);
        next.last_epoch = self.epoch;
        let mut reply = Reply { code: OK, pid: self.pid, epoch: next.epoch };
        if self.epoch >= EXHAUSTED {
            next.next_pid = UNTOLD_PID;
            reply = Reply { code: OK, pid: UNTOLD_PID, epoch: 0 };
        }
        vec![(Some(next), reply)]
    }

    /// Returns the result from a coordinator that may have been replaced: it does not respond from
    /// memory while another transition is pending.
    pub(super) const fn unconfirmed() -> (Option<Self>, Reply) {
        (None, refused(CONCURRENT_TRANSACTIONS))
    }

    /// Returns the errors with which a transactional batch or offset commit may be rejected.
    fn verify(&self, asking: &Asking) -> Outcomes {
        let target = match asking.ask {
            TxnAsk::Produce { part, .. } => part.map(Target::Part),
            TxnAsk::CommitOffsets { group, .. } => Some(Target::Group(group)),
            _ => None,
        };
        let current = self.is_current(asking);
        let open = current && self.phase == Phase::Ongoing;
        let has = open && target.is_none_or(|target| self.held.contains(&target));
        let why = [
            (INVALID_PRODUCER_EPOCH, !current),
            (PRODUCER_FENCED, !current),
            (INVALID_PRODUCER_ID_MAPPING, self.pid != asking.pid),
            (INVALID_TXN_STATE, !has),
            (TRANSACTION_ABORTABLE, !has),
            (CONCURRENT_TRANSACTIONS, matches!(self.phase, Phase::Prepared(_))),
        ];
        why.into_iter().filter(|(_, may)| *may).flat_map(|(code, _)| refuse(code)).collect()
    }

    /// Returns the state after a leader's implicit add opens a transaction, if it can.
    pub(super) fn opened_for(&self, asking: &Asking) -> Option<Self> {
        let opens = matches!(self.phase, Phase::Empty | Phase::Complete(_));
        (opens && self.is_current(asking)).then(|| self.step(Phase::Ongoing))
    }

    /// Returns the state with the partition added, or `None` if a write that implicitly adds its
    /// partition cannot have been accepted in this state.
    pub(super) fn after_taking(mut self, asking: &Asking) -> Option<Self> {
        let target = match asking.ask {
            TxnAsk::Produce { part, .. } => part.map(Target::Part),
            TxnAsk::CommitOffsets { group, .. } => Some(Target::Group(group)),
            _ => None,
        };
        if self.is_current(asking) {
            if matches!(self.phase, Phase::Empty | Phase::Complete(_)) {
                return None;
            }
            if self.phase == Phase::Ongoing {
                self.held.extend(target);
            }
        }
        Some(self)
    }

    /// Returns the state after a request (this state if it changed nothing), provided that the
    /// modelled `reply` matches the observed response. The response may reveal the producer id.
    pub(super) fn told(&self, after: Option<Self>, reply: Reply, told: Reply) -> Option<Self> {
        let tells = reply.pid == UNTOLD_PID;
        let fits =
            if tells { told.pid >= 0 && told.pid != self.pid } else { reply.pid == told.pid };
        if reply.code != told.code || reply.epoch != told.epoch || !fits {
            return None;
        }
        let mut after = after.unwrap_or_else(|| self.clone());
        if tells {
            let unknown =
                if after.next_pid == UNTOLD_PID { &mut after.next_pid } else { &mut after.pid };
            *unknown = told.pid;
        }
        Some(after)
    }
}
