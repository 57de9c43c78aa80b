//! Tests that a recorded run replays exactly like its seed.

use verdict_sim::canary;
use verdict_sim::explore::run_seed;
use verdict_sim::scenario::Scenario;
use verdict_sim::scenario::recorded_run::RecordedRun;
use verdict_sim::trace::Trace;

#[test]
fn recorded_seed_replays_with_same_hash() {
    for seed in 0..12 {
        let (recorded, run) = RecordedRun::of_seed(seed);
        assert_eq!(run.hash, run_seed(seed, Trace::quiet()).hash, "seed {seed}");
        assert_eq!(recorded.run(Trace::quiet()).hash, run.hash, "seed {seed}");
    }
}

#[test]
fn recorded_file_replays_with_same_hash_and_violation() {
    let (recorded, run) = canary::check().expect("the canary detects a disk that ignores syncs");
    let failure = run.failure.as_ref().expect("an oracle reported a violation");
    let text = recorded.to_file(Some(7), &run, failure, "abc").expect("the run serializes");
    let scenario = Scenario::parse(&text).expect("the serialized run parses");
    let again = scenario.run(Trace::quiet());
    assert_eq!(again.failure.as_ref(), Some(failure));
    assert_eq!(scenario.differences("abc", &again), Vec::<String>::new());
    assert_eq!(scenario.recorded.as_ref().map(RecordedRun::steps), Some(recorded.steps()));
}

#[test]
fn file_from_another_commit_runs_and_reports_the_difference() {
    let (recorded, run) = canary::check().expect("the canary detects a disk that ignores syncs");
    let failure = run.failure.as_ref().expect("an oracle reported a violation");
    let text = recorded.to_file(None, &run, failure, "abc").expect("the run serializes");
    let scenario = Scenario::parse(&text).expect("the serialized run parses");
    let again = scenario.run(Trace::quiet());
    assert_eq!(scenario.differences("def", &again), ["recorded on commit abc, this is def"]);
    assert!(again.failure.is_some());
}
