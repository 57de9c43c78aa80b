//! Tests that a seed always produces the same run: twice in one process, on another thread, and in
//! another process.

use std::process::{Command, Stdio};

use verdict_sim::search::explore::{Exploration, explore};
use verdict_sim::trace::Trace;
use verdict_sim::world::run::run_seed;

const SEEDS: u64 = 20;

fn plan(jobs: usize) -> Exploration {
    Exploration { seeds: SEEDS, jobs, ..Exploration::default() }
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn same_seed_gives_same_trace() {
    for seed in 0..SEEDS {
        let (first, second) = (run_seed(seed, Trace::quiet()), run_seed(seed, Trace::quiet()));
        assert_eq!(first.hash, second.hash, "seed {seed}");
    }
}

#[test]
#[ignore = "a long simulated run; `.ci/run sim` runs it"]
fn keeping_trace_lines_does_not_change_the_run() {
    for seed in 0..3 {
        let (quiet, kept) = (run_seed(seed, Trace::quiet()), run_seed(seed, Trace::kept()));
        assert_eq!(quiet.hash, kept.hash, "seed {seed}");
    }
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn building_a_timeline_does_not_change_the_run() {
    for seed in 0..SEEDS {
        let (quiet, with_timeline) =
            (run_seed(seed, Trace::quiet()), run_seed(seed, Trace::quiet().with_timeline()));
        assert_eq!(quiet.hash, with_timeline.hash, "seed {seed}");
        assert!(quiet.timeline.is_none() && with_timeline.timeline.is_some(), "seed {seed}");
    }
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn hash_is_independent_of_thread_count() {
    assert_eq!(explore(plan(1), |_, _| {}).hash, explore(plan(3), |_, _| {}).hash);
}

#[test]
#[ignore = "a long simulated run; `.ci/run sim` runs it"]
fn hash_is_the_same_across_processes() {
    let hash = || {
        let output = Command::new(env!("CARGO_BIN_EXE_verdict-sim"))
            .args(["hash", "--seeds", "2"])
            .output()
            .expect("the simulator starts");
        String::from_utf8(output.stdout).expect("the output is UTF-8")
    };
    assert_eq!(hash(), hash());
}

#[test]
fn closed_stdout_exits_quietly() {
    let mut child = Command::new(env!("CARGO_BIN_EXE_verdict-sim"))
        .args(["explore", "--seeds", "5", "--jobs", "1"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the simulator starts");
    drop(child.stdout.take());
    let output = child.wait_with_output().expect("the simulator exits");
    assert!(output.status.success(), "{:?}", output.status);
    assert_eq!(String::from_utf8_lossy(&output.stderr), "");
}
