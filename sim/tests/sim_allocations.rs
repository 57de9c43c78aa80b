//! Limits the number of allocations per core input in the median world, including those of the world
//! itself. The count is the same on every machine.

use allocation_counter::measure;
use verdict_sim::faults::ScriptedFaults;
use verdict_sim::faults::choices::ChoiceSource;
use verdict_sim::trace::Trace;
use verdict_sim::world::run::run_world;
use verdict_sim::world::{World, WorldOverrides, WorldPlan};

const SEEDS: u64 = 40;

/// The limit catches a new allocation on the path of every input. Requests that wait for a node to
/// start produce fewer inputs than requests that are rejected and retried, which raises the
/// rate. So do worlds with a bucket, which copy each request in case it has to be hedged.
/// The model of reads, the invariant checks, the damage checks and the wire format are included too,
/// as are the copies of a starting node that receive a client's handshake, and the recoveries of copies.
const ALLOCATIONS_PER_INPUT_MAX: u64 = 33;

/// Returns the number of inputs in a seed's world. Conformance checks are excluded, because much of
/// their work is not node input.
fn inputs_of(seed: u64) -> u64 {
    let run = run_world(|| {
        let mut choices = ChoiceSource::seeded(seed);
        let mut plan = WorldPlan::draw(&mut choices, WorldOverrides::default());
        plan.remove_checks();
        World::new(plan, choices, Trace::quiet(), ScriptedFaults::default())
    });
    run.inputs
}

#[test]
#[ignore = "slow without optimization; `.ci/run sim` runs it"]
fn allocations_per_input_are_bounded_and_nothing_leaks() {
    // Warm up once, to exclude allocations that live as long as the thread.
    let inputs = Vec::from_iter((0..SEEDS).map(inputs_of));
    let per_input = |(seed, inputs): (u64, u64)| {
        let info = measure(|| assert_eq!(inputs_of(seed), inputs));
        assert_eq!(info.count_current, 0, "seed {seed} leaked allocations");
        info.count_total / inputs.max(1)
    };
    let mut rates = Vec::from_iter((0..).zip(inputs).map(per_input));
    rates.sort_unstable();
    // The search of the linearizability oracle can outweigh all other worlds, so a mean would depend on one seed.
    assert!(rates[rates.len() / 2] <= ALLOCATIONS_PER_INPUT_MAX, "{rates:?}");
}
