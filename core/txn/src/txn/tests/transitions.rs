//! Tests every `prepare_*` method from every state: the transition is either legal or panics.

use std::panic::{AssertUnwindSafe, catch_unwind};

use TxnDecision::{Abort, Commit};
use TxnState::{
    CompleteAbort, CompleteCommit, Dead, Empty, Ongoing, PrepareAbort, PrepareCommit,
    PrepareEpochFence,
};

use super::*;
use crate::txn::metadata::ProducerIdAndEpoch;

/// No next producer id: the owner keeps its id and gets the next epoch.
const NONE: (i64, i16) = (-1, -1);

type Prepare = fn(&TransactionMetadata) -> TransactionMetadata;

fn from(state: TxnState) -> TransactionMetadata {
    TransactionMetadata {
        state,
        producer_epoch: 5,
        start_ms: EPOCH_MS,
        ..TransactionMetadata::new(1, 60_000, EPOCH_MS)
    }
}

#[test]
fn preparing_from_illegal_state_panics() {
    let table: [(&str, Prepare, &[TxnState]); 9] = [
        (
            "init",
            |m| m.prepare_init(1, 6, 5, 60_000, EPOCH_MS),
            &[Empty, CompleteCommit, CompleteAbort],
        ),
        (
            "add",
            |m| m.prepare_add([topic(0)], 2, EPOCH_MS),
            &[Empty, Ongoing, CompleteCommit, CompleteAbort],
        ),
        (
            "keep",
            |m| m.prepare_keep(ProducerIdAndEpoch::new(1, 6), 60_000, EPOCH_MS),
            // This is only called from Ongoing, but the state table does not distinguish it from an
            // add.
            &[Empty, Ongoing, CompleteCommit, CompleteAbort],
        ),
        ("classic commit", |m| m.prepare_end_classic(Commit, EPOCH_MS), &[Ongoing]),
        (
            "classic abort",
            |m| m.prepare_end_classic(Abort, EPOCH_MS),
            &[Ongoing, PrepareEpochFence, Empty, CompleteCommit, CompleteAbort],
        ),
        ("v5 commit", |m| m.prepare_end_bumped(Commit, NONE, 2, EPOCH_MS), &[Ongoing]),
        (
            "v5 abort",
            |m| m.prepare_end_bumped(Abort, NONE, 2, EPOCH_MS),
            &[Ongoing, PrepareEpochFence, Empty, CompleteCommit, CompleteAbort],
        ),
        ("fence", |m| m.prepare_fence(NONE, 2, EPOCH_MS), &[Ongoing]),
        ("complete", |m| m.prepare_complete(EPOCH_MS), &[PrepareCommit, PrepareAbort]),
    ];
    for (name, prepare, legal) in table {
        for state in TxnState::ALL {
            let metadata = from(state);
            let prepared = catch_unwind(AssertUnwindSafe(|| prepare(&metadata)));
            assert_eq!(prepared.is_ok(), legal.contains(&state), "{name} from {state:?}");
            if let Ok(target) = prepared
                && state != PrepareEpochFence
            {
                metadata.assert_completes_to(&target);
            }
        }
    }
}

#[test]
fn completing_invalid_transition_panics() {
    let ongoing = from(Ongoing);
    for state in [Dead, PrepareEpochFence] {
        let never_stored = TransactionMetadata { state, ..from(Empty) };
        let completed =
            catch_unwind(AssertUnwindSafe(|| ongoing.assert_completes_to(&never_stored)));
        assert!(completed.is_err(), "{state:?}");
    }
    let other_producer =
        TransactionMetadata { producer_id: 2, ..ongoing.prepare_add([topic(0)], 2, 0) };
    assert!(
        catch_unwind(AssertUnwindSafe(|| ongoing.assert_completes_to(&other_producer))).is_err()
    );
}

#[test]
fn init_producer_id_result_in_every_state() {
    for (state, expected) in [
        (Empty, Ok((1000, 1))),
        (Ongoing, Err(TxnError::ConcurrentTransactions)),
        (PrepareCommit, Err(TxnError::ConcurrentTransactions)),
        (PrepareAbort, Err(TxnError::ConcurrentTransactions)),
        (CompleteCommit, Ok((1000, 1))),
        (CompleteAbort, Ok((1000, 1))),
    ] {
        let mut harness = TxnHarness::v2();
        harness.init().expect("init succeeds");
        harness.preset(|metadata| metadata.state = state);
        assert_eq!(harness.init(), expected, "{state:?}");
        let after = if state == Ongoing { CompleteAbort } else { harness.state() };
        assert_eq!(harness.state(), after);
        if state.is_prepared() {
            // Row 2 is checked before row 3, so an unrelated producer id is fenced in every state.
            assert_eq!(harness.state(), state);
        }
        assert_eq!(harness.init_with(Some((7, 0))), Err(TxnError::ProducerFenced), "{state:?}");
    }
}
