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
//! Running a [`scenario`] is the supported use of this crate. Its other public items remain for
//! programs that were written against earlier releases.
//!
//! To work on the simulator, start with `sim/README.md`.

mod checks;
mod compat;
pub mod env;
pub mod exit_codes;
mod faults;
pub mod marks;
mod requests;
pub mod scenario;
pub mod search;
pub mod stdout;
pub mod trace;
mod workloads;
pub mod world;

pub use verdict_judge::{history, oracles};

#[deprecated]
#[doc(hidden)]
pub use crate::compat::former_names::root::*;
pub use crate::compat::paths::*;
pub use crate::compat::{choices, clients};
