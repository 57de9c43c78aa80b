//! Tests of shrinking, using the canary's failing run.

use std::cell::Cell;
use std::collections::BTreeSet;

use super::plan::{units_of, without_invalid_operations};
use super::*;
use crate::canary::failing_run;
use crate::clients::{ClientOp, parse_op};
use crate::explore::plan_of;

fn ops(texts: &[&str]) -> Vec<ClientOp> {
    texts.iter().map(|text| parse_op(text).expect("the operation should parse")).collect()
}

#[test]
fn begin_and_end_of_transaction_are_removed_together() {
    let ops = ops(&["begin", "send p0", "send p1", "commit", "sleep 5", "begin", "abort"]);
    let ops: Vec<&ClientOp> = ops.iter().collect();
    let none = BTreeSet::new();
    assert_eq!(units_of(&ops, &none, true), [vec![0, 1, 2, 3], vec![4], vec![5, 6]]);
    assert_eq!(units_of(&ops, &none, false), [vec![1], vec![2], vec![4]]);
    assert_eq!(units_of(&ops, &BTreeSet::from([1]), true), [vec![0, 2, 3], vec![4], vec![5, 6]]);
}

#[test]
#[ignore = "a long simulated run; `.ci/run test` runs it"]
fn shrunk_run_is_smaller_and_has_the_same_kind_of_failure() {
    let (recorded, run) = failing_run();
    let kind = run.failure.as_ref().map(RunFailure::kind);
    let tries = Cell::new(0);
    let enough = || {
        tries.set(tries.get() + 1);
        tries.get() > 400
    };
    let shrunk = shrink_until(&recorded, &enough).expect("the canary run should fail");
    assert!(shrunk.run.steps() * 2 < recorded.steps(), "{} steps are left", shrunk.run.steps());
    let again = shrunk.run.run(Trace::quiet());
    assert_eq!(again.failure.as_ref().map(RunFailure::kind), kind);
}

#[test]
#[ignore = "a long simulated run; `.ci/run test` runs it"]
fn passing_run_is_not_shrunk() {
    let (recorded, run) = RecordedRun::of_seed(0);
    assert_eq!(run.failure, None);
    assert!(shrink_until(&recorded, &|| true).is_none());
}

#[test]
#[ignore = "slow without optimization; `.ci/run test` runs it"]
fn passing_run_is_shrunk_to_its_required_marks() {
    let (recorded, run) = RecordedRun::of_seed(0);
    let is_hit = |mark: &Mark| run.marks[*mark as usize] > 0;
    let marks = [Mark::CheckpointDone];
    assert!(marks.iter().all(is_hit), "seed 0 no longer hits the mark; choose another seed");
    let tries = Cell::new(0);
    let enough = || {
        tries.set(tries.get() + 1);
        tries.get() > 200
    };
    let shrunk =
        shrink_to_marks_until(&recorded, &marks, &enough).expect("the run should hit the mark");
    assert!(shrunk.run.steps() * 2 < recorded.steps(), "{} steps are left", shrunk.run.steps());
    let again = shrunk.run.run(Trace::quiet());
    assert!(again.failure.is_none() && again.marks[Mark::CheckpointDone as usize] > 0);
    let missed = *Mark::ALL
        .iter()
        .find(|mark| !is_hit(mark))
        .expect("the run should miss at least one mark");
    assert!(shrink_to_marks_until(&recorded, &[missed], &|| true).is_none());
}

#[test]
fn operations_of_a_transaction_without_its_begin_are_removed() {
    let (mut run, _) = RecordedRun::of_seed(0);
    let plan = plan_of(&run.choices, &run.cuts);
    let mut producers = plan.steps().filter(|(_, ops)| ops.first() == Some(&&ClientOp::Begin));
    let (client, ops) = producers.next().expect("seed 0 should have a transactional producer");
    let first_transaction = units_of(&ops, &BTreeSet::new(), true).swap_remove(0);
    run.cuts.steps.insert(client, BTreeSet::from([0]));
    let run = without_invalid_operations(run);
    assert_eq!(plan_of(&run.choices, &run.cuts).invalid_op(), None);
    assert!(first_transaction.last().is_some_and(|end| run.cuts.steps[&client].contains(end)));
}
