//! Runs many worlds to find a failure, and makes a small file of it.
//!
//! [`Search`] adds faults to a scenario. The other modules explore seeds, shrink a failing run and
//! convert it to a scenario.

pub(crate) mod branching;
pub(crate) mod canary;
pub(crate) mod coverage;
pub(crate) mod emit;
pub(crate) mod event_orders;
pub(crate) mod explore;
pub(crate) mod nightly;
pub(crate) mod page;
pub(crate) mod report;
pub(crate) mod save;
pub(crate) mod schedules;
pub(crate) mod shrink;

pub use self::schedules::*;
