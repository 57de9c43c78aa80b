//! The eight transaction states and the table of legal transitions.
//!
//! See Kafka's `TransactionState` and `docs/protocol.md` §5.1. This is the only place that decides
//! whether a transition is legal: every `prepare_*` method of
//! [`super::metadata::TransactionMetadata`] calls [`TxnState::assert_may_follow`]. An illegal
//! transition is a broken invariant, because every request handler checks the state first.

use TxnState::{
    CompleteAbort, CompleteCommit, Dead, Empty, Ongoing, PrepareAbort, PrepareCommit,
    PrepareEpochFence,
};

/// The state of a transactional id. The discriminants are persisted in `__transaction_state` and
/// must never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum TxnState {
    /// Initialised, without partitions.
    Empty = 0,
    /// Partitions were added.
    Ongoing = 1,
    /// Decided: commit. Markers are being written.
    PrepareCommit = 2,
    /// Decided: abort. Markers are being written.
    PrepareAbort = 3,
    /// Committed, every marker is written.
    CompleteCommit = 4,
    /// Aborted, every marker is written.
    CompleteAbort = 5,
    /// Being expired. Pending only, never stored.
    Dead = 6,
    /// Being fenced by a newer producer or a timeout. Pending only, never stored.
    PrepareEpochFence = 7,
}

/// The legal previous states of each state, indexed by state id.
pub const LEGAL_PREDECESSORS: [(TxnState, &[TxnState]); 8] = [
    (Empty, &[Empty, CompleteCommit, CompleteAbort]),
    (Ongoing, &[Ongoing, Empty, CompleteCommit, CompleteAbort]),
    (PrepareCommit, &[Ongoing]),
    (PrepareAbort, &[Ongoing, PrepareEpochFence, Empty, CompleteCommit, CompleteAbort]),
    (CompleteCommit, &[PrepareCommit]),
    (CompleteAbort, &[PrepareAbort]),
    (Dead, &[Empty, CompleteAbort, CompleteCommit]),
    (PrepareEpochFence, &[Ongoing]),
];

impl TxnState {
    /// All states, in the order of their ids.
    pub const ALL: [Self; 8] = [
        Empty,
        Ongoing,
        PrepareCommit,
        PrepareAbort,
        CompleteCommit,
        CompleteAbort,
        Dead,
        PrepareEpochFence,
    ];

    /// Returns the persisted id of the state.
    #[must_use]
    pub const fn id(self) -> u8 {
        self as u8
    }

    /// Returns the state with the given persisted id, or `None` if the id is unknown.
    #[must_use]
    pub fn from_id(id: i8) -> Option<Self> {
        usize::try_from(id).ok().and_then(|index| Self::ALL.get(index)).copied()
    }

    /// Returns the name used in DescribeTransactions and ListTransactions.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Empty => "Empty",
            Ongoing => "Ongoing",
            PrepareCommit => "PrepareCommit",
            PrepareAbort => "PrepareAbort",
            CompleteCommit => "CompleteCommit",
            CompleteAbort => "CompleteAbort",
            Dead => "Dead",
            PrepareEpochFence => "PrepareEpochFence",
        }
    }

    /// Returns the state with exactly this name, as used in state filters.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|state| state.name() == name)
    }

    /// Returns the legal previous states.
    #[must_use]
    pub const fn legal_predecessors(self) -> &'static [Self] {
        LEGAL_PREDECESSORS[self as usize].1
    }

    /// Returns whether an id in this state may expire (`docs/protocol.md` §5.7).
    #[must_use]
    pub const fn expires(self) -> bool {
        matches!(self, Empty | CompleteCommit | CompleteAbort)
    }

    /// Returns whether the outcome is decided but the transaction is not yet complete.
    #[must_use]
    pub const fn is_prepared(self) -> bool {
        matches!(self, PrepareCommit | PrepareAbort)
    }

    /// Panics unless this state may be entered from `source`.
    pub(crate) fn assert_may_follow(self, source: Self) {
        assert!(
            self.legal_predecessors().contains(&source),
            "protocol 5.1: illegal transition to {} from {}",
            self.name(),
            source.name()
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transition_table_is_ordered_by_state_id() {
        for (index, (state, _)) in LEGAL_PREDECESSORS.iter().enumerate() {
            assert_eq!(usize::from(state.id()), index);
            assert_eq!(TxnState::ALL[index], *state);
        }
    }

    #[test]
    fn state_ids_and_names_round_trip() {
        for state in TxnState::ALL {
            assert_eq!(TxnState::from_id(state.id().cast_signed()), Some(state));
            assert_eq!(TxnState::from_name(state.name()), Some(state));
        }
        assert_eq!(TxnState::from_id(8), None);
        assert_eq!(TxnState::from_id(-1), None);
        assert_eq!(TxnState::from_name("ongoing"), None);
    }

    #[test]
    fn transition_table_matches_expected_matrix() {
        // Rows: the state entered; columns: from Empty, Ongoing, PrepareCommit, PrepareAbort,
        // CompleteCommit, CompleteAbort, Dead, PrepareEpochFence.
        let expected = [
            "y...yy..", // Empty
            "yy..yy..", // Ongoing
            ".y......", // PrepareCommit
            "yy..yy.y", // PrepareAbort
            "..y.....", // CompleteCommit
            "...y....", // CompleteAbort
            "y...yy..", // Dead
            ".y......", // PrepareEpochFence
        ];
        for target in TxnState::ALL {
            for source in TxnState::ALL {
                let legal =
                    expected[usize::from(target.id())].as_bytes()[usize::from(source.id())] == b'y';
                assert_eq!(
                    target.legal_predecessors().contains(&source),
                    legal,
                    "{source:?} -> {target:?}"
                );
            }
        }
    }

    #[test]
    #[should_panic(
        expected = "protocol 5.1: illegal transition to CompleteAbort from PrepareCommit"
    )]
    fn prepare_commit_cannot_complete_as_abort() {
        CompleteAbort.assert_may_follow(PrepareCommit);
    }
}
