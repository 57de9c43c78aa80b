//! Tests shrinking, using the canary's failing run.

use std::cell::Cell;

use verdict_core::marks::Mark;
use verdict_sim::scenario::recorded_run::RecordedRun;
use verdict_sim::search::canary::failing_run;
use verdict_sim::search::shrink::{shrink_to_marks_until, shrink_until};
use verdict_sim::trace::Trace;
use verdict_sim::world::run::RunFailure;

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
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
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn passing_run_is_not_shrunk() {
    let (recorded, run) = RecordedRun::of_seed(0);
    assert_eq!(run.failure, None);
    assert!(shrink_until(&recorded, &|| true).is_none());
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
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
