//! Tests which operations of a client are removed together.

use std::collections::BTreeSet;

use super::plan::{units_of, without_invalid_operations};
use super::*;
use crate::workloads::{ClientOp, parse_op};
use crate::world::run::recorded_plan;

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
fn operations_of_a_transaction_without_its_begin_are_removed() {
    let (mut run, _) = RecordedRun::of_seed(0);
    let plan = recorded_plan(&run.choices, &run.cuts);
    let mut producers = plan.steps().filter(|(_, ops)| ops.first() == Some(&&ClientOp::Begin));
    let (client, ops) = producers.next().expect("seed 0 should have a transactional producer");
    let first_transaction = units_of(&ops, &BTreeSet::new(), true).swap_remove(0);
    run.cuts.steps.insert(client, BTreeSet::from([0]));
    let run = without_invalid_operations(run);
    assert_eq!(recorded_plan(&run.choices, &run.cuts).invalid_op(), None);
    assert!(first_transaction.last().is_some_and(|end| run.cuts.steps[&client].contains(end)));
}
