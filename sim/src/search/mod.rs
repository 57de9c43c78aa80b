//! Runs many worlds to find a failure, and makes a small file of it.
//!
//! [`Search`] adds faults to a scenario. The other modules explore seeds, shrink a failing run and
//! convert it to a scenario.

pub mod branching;
pub mod canary;
pub mod coverage;
pub mod emit;
pub mod event_orders;
pub mod explore;
pub mod nightly;
pub mod page;
pub mod report;
pub mod save;
pub(crate) mod schedules;
pub mod shrink;

pub use self::schedules::*;
