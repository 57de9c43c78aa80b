//! What a core input allocates, its world included: the same number on every machine.

use allocation_counter::measure;
use verdict_sim::choices::Source;
use verdict_sim::clients::Client;
use verdict_sim::explore::run_world;
use verdict_sim::trace::Trace;
use verdict_sim::world::pins::Pins;
use verdict_sim::world::{Given, Plan, World};

const SEEDS: u64 = 40;

/// Who adds one to what every input does will see it here. Requests that wait for a node's start make
/// fewer inputs than those that are refused and come again, so that each of the others counts more.
const ALLOCATIONS_PER_INPUT_MAX: u64 = 18;

/// The inputs of a seed's world without its exam, much of whose work is no input of a node.
fn inputs_of(seed: u64) -> u64 {
    let run = run_world(|| {
        let mut choices = Source::seeded(seed);
        let mut plan = Plan::draw(&mut choices, Given::default());
        plan.clients.pop_if(|client| matches!(client, Client::Examiner(_)));
        World::new(plan, choices, Trace::quiet(), Pins::default())
    });
    run.inputs
}

#[test]
fn an_input_allocates_little_and_a_world_leaves_nothing_behind() {
    let run_all = || -> u64 { (0..SEEDS).map(inputs_of).sum() };
    // Once for what lives as long as the thread.
    let mut inputs = run_all();
    let info = measure(|| inputs = run_all());
    let per_input = info.count_total / inputs;
    assert!(
        per_input <= ALLOCATIONS_PER_INPUT_MAX,
        "{} allocations for {inputs} inputs: {per_input} for each",
        info.count_total
    );
    assert_eq!(info.count_current, 0, "allocations left behind");
}
