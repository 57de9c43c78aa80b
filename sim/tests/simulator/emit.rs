//! Tests the conversion of recorded runs to scenarios.

use std::time::Duration;

use verdict_core::marks::Mark;
use verdict_sim::faults::choices::{Choice, Label};
use verdict_sim::scenario::Scenario;
use verdict_sim::scenario::recorded_run::RecordedRun;
use verdict_sim::search::emit::{Goal, scenario_text};
use verdict_sim::search::save::Conversion;
use verdict_sim::search::shrink::shrink_to_marks;
use verdict_sim::trace::Trace;
use verdict_sim::world::run::{RunFailure, RunResult};
use verdict_sim::world::{Seed, WorldOverrides, WorldSize};

/// Returns a shrunk run in which only faults with this label fire, and that hits `mark`.
fn run_with_fault(label: Label, mark: Mark) -> RecordedRun {
    let given = WorldOverrides { size: Some(WorldSize::Small), os: Some(false), bucket: None };
    let candidates = (0..200).map(|number| RecordedRun::of_seed(Seed { number, given }));
    let hits = |run: &RunResult| run.failure.is_none() && run.marks[mark as usize] > 0;
    let only_label = |(mut recorded, _): (RecordedRun, RunResult)| {
        let streams: Vec<_> = recorded.choices.streams().map(|(stream, _)| stream).collect();
        // A shadow recovery hits the marks of a crash.
        let is_other = |it: Label| (it.is_fault() || it == Label::Shadow) && it != label;
        for stream in streams.into_iter().filter(|it| is_other(it.0)) {
            recorded.choices.set_stream(stream, Vec::<Choice>::new());
        }
        recorded
    };
    let runs = candidates.filter(|(_, run)| hits(run)).map(only_label);
    let has_only_label = |recorded: &RecordedRun| {
        let own = recorded.choices.streams().filter(|(stream, _)| stream.0 == label);
        let fired = own.flat_map(|(_, choices)| choices).filter(|it| it.picked > 0).count();
        fired > 0 && fired == recorded.choices.faults()
    };
    // Shrinking removes a fault that the mark does not need, as when the last restart of a world hits it.
    runs.filter(|recorded| has_only_label(recorded) && hits(&recorded.run(Trace::quiet())))
        .map(|found| {
            shrink_to_marks(&found, &[mark], Duration::MAX).expect("the run hits the mark").run
        })
        .find(has_only_label)
        .expect("one of 200 small worlds should need the fault to hit the mark")
}

fn convert(recorded: &RecordedRun, mark: Mark) -> String {
    let text = scenario_text(&[recorded], Goal::Marks(&[mark]), "title", &|| false);
    let text = text.expect("the run should be expressible");
    let scenario = Scenario::parse(&text).expect("the scenario should parse");
    assert_eq!(scenario.marks, [mark]);
    assert_eq!(scenario.complaint(&scenario.run(Trace::quiet())), None, "{text}");
    text
}

fn mark(name: &str) -> Mark {
    Mark::from_name(name).expect("the mark should exist")
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn random_crash_becomes_one_crash_at_a_named_event() {
    let mark = mark("txn.recovery.prepare_commit");
    let text = convert(&run_with_fault(Label::Crash, mark), mark);
    let crashes =
        ["crash", "power-off", "tear"].map(|it| text.matches(&format!("do = \"{it}")).count());
    assert_eq!(crashes.iter().sum::<usize>(), 1, "{text}");
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn lost_response_becomes_a_drop_of_that_response() {
    let mark = mark("partition.dedup.hit");
    let text = convert(&run_with_fault(Label::ResponseLost, mark), mark);
    assert!(
        text.contains("response = \"Produce\"") && text.contains("do = \"lose-response\""),
        "{text}"
    );
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn scenario_reports_that_the_time_limit_ended_its_simplification() {
    let mark = mark("partition.dedup.hit");
    let recorded = run_with_fault(Label::ResponseLost, mark);
    let calls = std::cell::Cell::new(0);
    let convert = |calls_max: u32| {
        let time_is_up = || calls.replace(calls.get() + 1) >= calls_max;
        scenario_text(&[&recorded], Goal::Marks(&[mark]), "title", &time_is_up).expect("a scenario")
    };
    assert!(!convert(u32::MAX).contains("time limit"));
    assert!(convert(calls.take() - 2).starts_with("# The time limit was reached"));
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn failure_that_no_scenario_has_is_an_error() {
    let (recorded, _) = RecordedRun::of_seed(1);
    let failure = RunFailure::Panic("a lost record".to_owned());
    let goal = Goal::Failure(&failure);
    let error = scenario_text(&[&recorded], goal, "title", &|| true).expect_err("no such scenario");
    assert!(error.to_string().contains("had the same result"), "{error}");
}

/// The defect is a line of the file, so removing it stands for the fix.
#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn canary_becomes_a_short_scenario_that_fails_with_any_seeds_and_passes_when_fixed() {
    let (recorded, run) = verdict_sim::search::canary::failing_run();
    let failure = run.failure.expect("the canary fails");
    let shrunk =
        verdict_sim::search::shrink::shrink_until(&recorded, &|| false).expect("it fails").run;
    let text =
        scenario_text(&[&shrunk, &recorded], Goal::Failure(&failure), "t", &|| false).unwrap();
    assert!(text.lines().count() <= 40, "{text}");
    let complaint = |text: &str| {
        let scenario = Scenario::parse(text).expect("the scenario should parse");
        scenario.complaint(&scenario.run(Trace::quiet()))
    };
    for seed in ["", "seed = 1000000\n", "seed = 2000000\n"] {
        let text = text.replacen("title", &format!("{seed}title"), 1);
        // The file reports its first failing run, in which the defect may stop the clients instead.
        let problem = complaint(&text).expect("the scenario fails");
        let is_stalled = !seed.is_empty() && problem.starts_with("[liveness]");
        assert!(problem.starts_with("[durability]") || is_stalled, "{problem}\n{text}");
        assert_eq!(complaint(&text.replace("\"ignored-syncs\"", "\"pipelining\"")), None, "{text}");
    }
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn scenario_for_a_stale_run_is_named_after_the_failure_that_was_found() {
    let target = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join("stale-run.toml");
    let conversion = Conversion { target: &target, title: None, limit: Duration::MAX };
    let (recorded, _) = verdict_sim::search::canary::failing_run();
    let shrunk =
        verdict_sim::search::shrink::shrink_until(&recorded, &|| false).expect("it fails").run;
    let failure = conversion.of_stale_run(&shrunk).unwrap().expect("the canary fails");
    let title = Scenario::load(&target).unwrap().title;
    assert!(title.starts_with('[') && failure.to_string().starts_with(title.trim_end_matches('…')));
}
