//! `verdict rehearse`: runs a user's test once for every point at which a fault can be injected.
//!
//! Each run ([`run`]) gets an empty broker with its own fault injector and the faults of a
//! [`Schedule`]. The first run has no faults, and its requests determine the fault points
//! ([`fault_points`]). The following runs inject one fault each, starting with those most likely to
//! expose a bug, and then random combinations of faults ([`search`]). After each run, the topics
//! are checked for exactly-once processing ([`crate::exactly_once_check`]).

mod descriptions;
mod fault_points;
mod plan;
mod run;
mod schedule;
mod search;
mod timeline;
mod violation;

pub use self::plan::RehearsalPlan;
pub use self::run::RunOutcome;
pub use self::schedule::Schedule;
pub use self::search::{Rehearsal, RehearsalReport};
