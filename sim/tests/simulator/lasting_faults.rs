//! Tests that the long and permanent faults take effect, and that the checks of the steady state
//! can fail.

use verdict_sim::faults::choices::ChoiceSource;
use verdict_sim::faults::{Fault, FaultProfile, ScriptedFaults};
use verdict_sim::trace::Trace;
use verdict_sim::world::run::{RunResult, run_world};
use verdict_sim::world::{World, WorldOverrides, WorldPlan, WorldSize};

/// Runs the first small world that `select` accepts, with only the given faults.
fn run_first(
    bucket: bool,
    faults: &[(Fault, u32)],
    select: impl Fn(&mut WorldPlan) -> bool,
) -> RunResult {
    let given = WorldOverrides { size: Some(WorldSize::Small), os: None, bucket: Some(bucket) };
    let (mut plan, choices) = (0..1_000)
        .find_map(|seed| {
            let mut choices = ChoiceSource::seeded(seed);
            let mut plan = WorldPlan::draw(&mut choices, given);
            (!plan.forgets_producers && select(&mut plan)).then_some((plan, choices))
        })
        .expect("some world is selected");
    plan.remove_checks();
    plan.profile = FaultProfile::no_faults();
    faults.iter().for_each(|&(fault, rate)| plan.profile.set_rate(fault, rate));
    run_world(|| World::new(plan, choices, Trace::kept(), ScriptedFaults::default()))
}

fn assert_passes_with(run: &RunResult, text: &str) {
    assert_eq!(run.failure, None);
    assert!(run.lines.iter().any(|line| line.contains(text)), "the trace has no \"{text}\"");
}

/// Runs a world in which days pass, with one more broker property.
fn run_days(key: &str, value: &str) -> RunResult {
    run_first(false, &[(Fault::DaysPass, 1)], |plan| {
        plan.properties.push((key.to_owned(), value.to_owned()));
        plan.profile.rate_of(Fault::DaysPass) > 0 && plan.pipeline && plan.has_transactional_ids()
    })
}

fn assert_fails_with(run: &RunResult, text: &str) {
    let failure = run.failure.as_ref().map(ToString::to_string).unwrap_or_default();
    assert!(failure.starts_with("[expiration]") && failure.contains(text), "{failure}");
}

#[test]
fn clients_recover_from_a_long_outage() {
    let run = run_first(false, &[(Fault::CrashBroker, 1), (Fault::LongOutage, 10_000)], |plan| {
        // Crashes become frequent only with the workload. Earlier ones could use up its time.
        plan.intensity = 200;
        plan.size() > 150
    });
    assert_passes_with(&run, "the next outage lasts");
}

#[test]
fn cluster_makes_progress_despite_a_permanent_fault() {
    let faults = [(Fault::PermanentFault, 10_000), (Fault::LeakCheck, 1)];
    assert_passes_with(
        &run_first(true, &faults, |plan| plan.brokers.count == 3),
        "for the rest of the run",
    );
}

#[test]
#[ignore = "a long simulated run; `.ci/run sim` runs it"]
fn cluster_makes_progress_on_the_slowest_supported_bucket() {
    // Startup is a sequence of bucket requests. The length of the whole run depends more on the
    // clients' timers than on the bucket.
    let startup_seconds = |faults| -> f64 {
        let run = run_first(true, faults, |_| true);
        assert_eq!(run.failure, None);
        let line = run.lines.iter().find(|line| line.ends_with("==== Work")).unwrap();
        line.split_whitespace().next().unwrap().parse().unwrap()
    };
    assert!(startup_seconds(&[(Fault::BucketSlow, 10_000)]) > 2.0 * startup_seconds(&[]));
}

#[test]
fn only_idle_state_expires_when_days_pass() {
    assert_passes_with(&run_days("num.partitions", "1"), "all wall clocks advance");
}

#[test]
fn state_that_expires_early_is_reported() {
    assert_fails_with(&run_days("transactional.id.expiration.ms", "86400000"), "is gone");
}

#[test]
fn state_that_never_expires_is_reported() {
    assert_fails_with(&run_days("producer.id.expiration.ms", "2000000000"), "remains");
}
