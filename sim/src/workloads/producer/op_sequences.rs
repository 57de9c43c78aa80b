//! Checks that a list of operations is one that a Kafka producer could execute.
//!
//! A simulated producer skips an operation that its state does not allow, so such a list does not
//! produce a false violation. It does not test what it appears to test either.

use super::ops::MAX_BATCH_RECORDS;
use crate::workloads::{ClientOp, ProducerKind};

/// The reason why a producer cannot execute an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum InvalidOpReason {
    /// An idempotent producer has a transactional operation.
    #[error("the operation requires a transactional producer (kind \"classic\" or \"v2\")")]
    NotTransactional,
    /// The operation exists only before transaction version 2.
    #[error("the operation requires a producer of kind \"classic\"")]
    NotClassic,
    /// The operation exists only in transaction version 2.
    #[error("the operation requires a producer of kind \"v2\"")]
    NotV2,
    /// The operation is outside a transaction.
    #[error("no transaction is open; add \"begin\" (\"init\" and \"crash\" end a transaction)")]
    NoOpenTransaction,
    /// The operation is inside a transaction.
    #[error("a transaction is still open; add \"commit\" or \"abort\" first")]
    TransactionOpen,
    /// `contradict` does not follow an abort.
    #[error("the producer's last transaction was not aborted")]
    NoAbortedTransaction,
    /// `late-marker` does not follow a transaction.
    #[error("the producer has not completed a transaction whose marker could be repeated")]
    NoCompletedTransaction,
    /// `send` has no records, or more than a batch may contain.
    #[error("a batch must have 1 to {MAX_BATCH_RECORDS} records")]
    BatchSize,
    /// `marker` is not the duplicate of a marker that the coordinator wrote. A broker trusts
    /// markers, so the oracles may report a violation that the marker caused. A scenario that
    /// expects this violation may ignore the error: it is returned only if there is no other.
    #[error(
        "a correct broker may apply this marker and then violate an oracle; only a \"v2\" \
         producer's duplicate of an earlier marker (same decision, epoch +0 or lower, v2) is safe"
    )]
    ForgedMarker,
    /// `resume` does not follow a `save`.
    #[error("the producer has not saved a transaction; add \"save\"")]
    NothingSaved,
}

/// An operation that a producer cannot execute at its position in the list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("operation {}: {reason}", index + 1)]
#[non_exhaustive]
pub(crate) struct InvalidOp {
    /// The zero-based index of the operation.
    pub index: usize,
    /// The reason.
    pub reason: InvalidOpReason,
}

/// Checks that a producer of this kind can execute `ops` in order. The last transaction may be left
/// open.
///
/// # Errors
///
/// Returns the first operation that the producer cannot execute.
pub(crate) fn check_ops(kind: ProducerKind, ops: &[ClientOp]) -> Result<(), InvalidOp> {
    let mut state = PlannedState::default();
    let mut forged = Ok(());
    for (index, op) in ops.iter().enumerate() {
        match check_kind(kind, op).and_then(|()| state.apply(kind, op)) {
            Ok(()) => {}
            Err(reason @ InvalidOpReason::ForgedMarker) => {
                forged = forged.and(Err(InvalidOp { index, reason }));
            }
            Err(reason) => return Err(InvalidOp { index, reason }),
        }
    }
    forged
}

fn check_kind(kind: ProducerKind, op: &ClientOp) -> Result<(), InvalidOpReason> {
    use ClientOp as Op;
    match op {
        Op::Begin
        | Op::Commit
        | Op::Abort
        | Op::Offsets { .. }
        | Op::Describe
        | Op::Save
        | Op::Resume => {
            require(kind != ProducerKind::Idempotent, InvalidOpReason::NotTransactional)
        }
        Op::Contradict | Op::AddBad { .. } | Op::Straggler { .. } => {
            require(kind == ProducerKind::Classic, InvalidOpReason::NotClassic)
        }
        Op::Plain { .. } | Op::Side { .. } | Op::LateMarker { .. } => {
            require(kind == ProducerKind::V2, InvalidOpReason::NotV2)
        }
        Op::Send { count, .. } => {
            require((1..=MAX_BATCH_RECORDS).contains(count), InvalidOpReason::BatchSize)
        }
        Op::Init
        | Op::Bump
        | Op::Flush
        | Op::Sleep { .. }
        | Op::Until { .. }
        | Op::Wait(_)
        | Op::Die
        | Op::Marker { .. } => Ok(()),
    }
}

const fn require(holds: bool, reason: InvalidOpReason) -> Result<(), InvalidOpReason> {
    if holds { Ok(()) } else { Err(reason) }
}

/// The state of a producer instance if all its operations succeed.
#[derive(Default)]
struct PlannedState {
    is_open: bool,
    /// Whether the open transaction has sent data. An empty one never reaches the coordinator.
    has_data: bool,
    has_saved: bool,
    /// Whether the last `commit` or `abort` was a commit.
    last_end: Option<bool>,
    /// The decisions of the completed transactions that had data, oldest first.
    decisions: Vec<bool>,
}

impl PlannedState {
    fn apply(&mut self, kind: ProducerKind, op: &ClientOp) -> Result<(), InvalidOpReason> {
        use InvalidOpReason as Reason;
        let inside = require(self.is_open, Reason::NoOpenTransaction);
        let outside = require(!self.is_open, Reason::TransactionOpen);
        match *op {
            ClientOp::Init | ClientOp::Die => {
                *self = Self { has_saved: self.has_saved, ..Self::default() }
            }
            ClientOp::Save => {
                inside?;
                self.has_saved = true;
            }
            ClientOp::Resume => {
                require(self.has_saved, Reason::NothingSaved)?;
                self.is_open = true;
            }
            ClientOp::Begin => {
                outside?;
                (self.is_open, self.has_data) = (true, false);
            }
            ClientOp::Commit | ClientOp::Abort => {
                inside?;
                let commit = *op == ClientOp::Commit;
                (self.is_open, self.last_end) = (false, Some(commit));
                self.decisions.extend(self.has_data.then_some(commit));
            }
            ClientOp::Send { .. } if kind == ProducerKind::Idempotent => {}
            ClientOp::Send { .. }
            | ClientOp::Offsets { .. }
            | ClientOp::Side { .. }
            | ClientOp::Straggler { .. } => {
                inside?;
                self.has_data = true;
            }
            ClientOp::Plain { .. } | ClientOp::AddBad { .. } => inside?,
            ClientOp::Bump => {
                outside?;
                // The epochs of earlier markers no longer follow from the number of transactions.
                self.decisions.clear();
            }
            ClientOp::Contradict => {
                outside?;
                require(self.last_end == Some(false), Reason::NoAbortedTransaction)?;
            }
            ClientOp::LateMarker { .. } => {
                require(self.last_end.is_some(), Reason::NoCompletedTransaction)?;
            }
            ClientOp::Marker { commit, epoch_delta, version, .. } => {
                let age = usize::try_from(-i32::from(epoch_delta)).ok();
                let original = age.and_then(|age| self.decisions.iter().rev().nth(age));
                let has_own_epoch = kind == ProducerKind::V2 && version >= 2;
                require(has_own_epoch && original == Some(&commit), Reason::ForgedMarker)?;
            }
            ClientOp::Flush
            | ClientOp::Sleep { .. }
            | ClientOp::Until { .. }
            | ClientOp::Wait(_)
            | ClientOp::Describe => {}
        }
        Ok(())
    }
}
