//! The test that cargo-mutants runs (`.cargo/mutants.toml`). It runs seeds until one fails.
//!
//! `VERDICT_MUTANT_SEEDS` sets the number of seeds. The default is small enough for every test run.

use verdict_sim::search::explore::{Exploration, explore};

#[test]
#[allow(
    clippy::disallowed_methods,
    reason = "the number of seeds is a test parameter, not broker configuration"
)]
fn standard_seeds_pass() {
    let wanted = std::env::var("VERDICT_MUTANT_SEEDS").ok();
    let seeds =
        wanted.map_or(3, |number| number.parse().expect("VERDICT_MUTANT_SEEDS must be a number"));
    let plan = Exploration { seeds, jobs: 1, most_failures: 1, ..Exploration::default() };
    let summary = explore(plan, |_, _| {});
    if let Some((seed, failure)) = summary.failures.first() {
        panic!("seed {seed}: {failure}");
    }
}
