//! Runs the conformance and storage checks outside random worlds. The seeds vary their inputs.

use verdict_sim::faults::ScriptedFaults;
use verdict_sim::faults::choices::ChoiceSource;
use verdict_sim::trace::Trace;
use verdict_sim::world::run::run_world;
use verdict_sim::world::{World, WorldPlan};
use verdict_sim::{FAULT_FREE_CHECKS, STATE_SURVIVES_CHECK, all_checks};

/// For the checks that hundreds of random worlds also run in `.ci/run sim`.
const SEEDS_WITHOUT_OPTIMIZATION: u64 = 5;

fn assert_passes(check: u32, seeds: u64) {
    for seed in 0..seeds {
        let run = run_world(|| {
            let plan = WorldPlan::of_check(check);
            World::new(plan, ChoiceSource::seeded(seed), Trace::quiet(), ScriptedFaults::default())
        });
        if let Some(failure) = run.failure {
            panic!("seed {seed}: {failure}");
        }
    }
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn all_checks_pass_in_a_world_without_faults() {
    all_checks().for_each(|(check, _)| assert_passes(check, 6));
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn recovery_rules_hold_for_damage_in_a_bucket() {
    assert_passes(all_checks().find(|(_, name)| *name == "damage in a bucket").unwrap().0, 40);
}

#[test]
fn producers_continue_or_restart_their_sequences_in_a_recreated_topic() {
    assert_passes(FAULT_FREE_CHECKS[0], 10);
}

#[test]
fn regex_subscriptions_follow_topic_changes() {
    assert_passes(FAULT_FREE_CHECKS[1], 10);
}

#[test]
fn compaction_follows_the_dirty_ratio_and_the_lags() {
    assert_passes(FAULT_FREE_CHECKS[2], 10);
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn store_matches_its_model() {
    assert_passes(FAULT_FREE_CHECKS[3], 200);
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn import_rebuilds_the_state_of_a_kafka_log() {
    assert_passes(FAULT_FREE_CHECKS[4], 300);
}

#[test]
fn state_survives_restarts_and_offline_tools() {
    assert_passes(STATE_SURVIVES_CHECK, SEEDS_WITHOUT_OPTIMIZATION);
}

#[test]
fn features_match_their_models() {
    assert_passes(STATE_SURVIVES_CHECK + 1, SEEDS_WITHOUT_OPTIMIZATION);
}

fn source_text(path: &std::path::Path) -> String {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.map(|entry| source_text(&entry.unwrap().path())).collect(),
        Err(_) => std::fs::read_to_string(path).unwrap_or_default(),
    }
}

#[test]
fn simulator_sets_everything_that_the_server_sets_on_a_node() {
    let [node, server, simulator] = ["../core/src/node/mod.rs", "../net-tokio/server/src", "src"]
        .map(|it| source_text(it.as_ref()));
    let setters = node.split("fn ").filter_map(|item| item.split_once('('));
    let setters = setters.filter(|(_, rest)| rest.trim_start().starts_with("&mut self"));
    let unused: Vec<_> = setters
        .map(|(name, _)| format!("node.{name}("))
        .filter(|call| server.contains(call) && !simulator.contains(call))
        .collect();
    // Only a test broker's hooks call these. Worlds draw the setting that the first suspends,
    // and get real rejections.
    assert_eq!(unused, ["node.set_separate_syncs(", "node.on_produce_rejected("]);
}
