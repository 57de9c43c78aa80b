//! The paths and types that releases have published, as a layer over the simulator's own.
//!
//! A released type cannot grow, so no code outside this directory uses one that is defined here.

pub mod choices;
pub mod clients;
pub(crate) mod former_names;
pub(crate) mod paths;
mod plan;
pub mod scripted_faults;

/// The released items of `verdict_sim::world` that are defined elsewhere.
pub(crate) mod world {
    pub use super::plan::Plan;
    pub use crate::checks::conformance::{FAULT_FREE_CHECKS, STATE_SURVIVES_CHECK, all_checks};
}
