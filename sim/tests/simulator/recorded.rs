//! Tests that a recorded run replays exactly like its seed.

use verdict_sim::scenario::Scenario;
use verdict_sim::scenario::recorded_run::RecordedRun;
use verdict_sim::search::canary;
use verdict_sim::trace::Trace;
use verdict_sim::world::run::run_seed;

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn recorded_seed_replays_with_same_hash() {
    for seed in 0..12 {
        let (recorded, run) = RecordedRun::of_seed(seed);
        assert_eq!(run.hash, run_seed(seed, Trace::quiet()).hash, "seed {seed}");
        assert_eq!(recorded.run(Trace::quiet()).hash, run.hash, "seed {seed}");
    }
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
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
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn file_from_another_commit_runs_and_reports_the_difference() {
    let (recorded, run) = canary::check().expect("the canary detects a disk that ignores syncs");
    let failure = run.failure.as_ref().expect("an oracle reported a violation");
    let text = recorded.to_file(None, &run, failure, "abc").expect("the run serializes");
    let scenario = Scenario::parse(&text).expect("the serialized run parses");
    let again = scenario.run(Trace::quiet());
    assert_eq!(scenario.differences("def", &again), ["recorded on commit abc, this is def"]);
    assert!(again.failure.is_some());
}

/// Returns the complaint about a passing recorded run, after `edit` has changed its file.
fn complaint_after(edit: impl FnOnce(&mut toml::Table)) -> Option<String> {
    let (recorded, run) = RecordedRun::of_seed(1);
    let table = toml::Table::try_from(recorded.to_table(&run)).expect("the run serializes");
    let mut file =
        toml::Table::from_iter([("title".into(), "t".into()), ("recorded".into(), table.into())]);
    edit(&mut file);
    let scenario = Scenario::parse(&file.to_string()).expect("the file parses");
    scenario.complaint(&scenario.run(Trace::quiet()))
}

/// A mark that no passing run hits.
const UNREACHED: &str = "broker.own_records.too_large";

#[test]
fn recorded_run_that_misses_a_required_mark_is_stale() {
    let complaint = complaint_after(|file| file.extend([("marks".into(), vec![UNREACHED].into())]));
    assert_eq!(complaint, Some(format!("stale: the mark {UNREACHED} was not hit")));
}

#[test]
fn recorded_run_passes_only_while_its_trace_is_the_same() {
    assert_eq!(complaint_after(|_| {}), None);
    let complaint = complaint_after(|file| file["recorded"]["hash"] = "0".into()).expect("stale");
    assert!(complaint.starts_with("stale: the run differs") && complaint.contains("shrink"));
}

#[test]
fn saved_seed_without_required_marks_is_stale() {
    let scenario = Scenario::parse("title = 't'\nexplored = true\nseed = 1").expect("valid");
    let complaint = scenario.complaint(&scenario.run(Trace::quiet()));
    assert!(complaint.is_some_and(|text| text.starts_with("stale: the seed requires no mark")));
}

#[test]
fn recorded_run_in_the_released_format_loads() {
    let scenario = Scenario::parse(include_str!("released-recorded-run.toml")).expect("valid");
    assert_eq!(scenario.run(Trace::quiet()).failure, None);
    assert!(scenario.recorded.is_some_and(|recorded| recorded.choices.non_default_count() > 0));
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn canary_is_detected() {
    assert_eq!(canary::check().err(), None);
}
