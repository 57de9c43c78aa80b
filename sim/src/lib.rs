//! A deterministic simulator for Verdict's core. Each run is generated from a seed.
//!
//! ```no_run
//! use verdict_sim::scenario::Scenario;
//! use verdict_sim::trace::Trace;
//!
//! let scenario = Scenario::load("scenarios/my.toml".as_ref())?;
//! let run = scenario.run(Trace::quiet());
//! assert_eq!(scenario.complaint(&run), None);
//! # Ok::<(), verdict_sim::scenario::ScenarioError>(())
//! ```
//!
//! Running a [`scenario`] is the supported use of this crate. Its other public items exist for
//! the command line and the tests, and can change in any release.
//!
//! To work on the simulator, start with `sim/README.md`.

mod checks;
mod env;
pub mod exit_codes;
pub mod faults;
mod marks;
mod requests;
pub mod scenario;
pub mod search;
pub mod stdout;
pub mod trace;
mod workloads;
pub mod world;

pub use verdict_judge::{history, oracles};

#[doc(hidden)]
pub use self::checks::conformance::{FAULT_FREE_CHECKS, STATE_SURVIVES_CHECK, all_checks};
