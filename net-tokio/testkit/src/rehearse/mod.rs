//! `verdict rehearse`: somebody's test, once for every point where something can go wrong.
//!
//! Each run ([`run`]) has an empty broker on a rig of its own, and the faults of a [`Schedule`]. The
//! first one has none: its requests say where a fault can fall ([`fault_points`]). Then come runs with one
//! fault each, the telling ones first, then several at a time, drawn from a seed ([`search`]). What a
//! run leaves in its topics says whether the program was exactly-once ([`crate::exactly_once_check`]).

mod fault_points;
mod messages;
mod plan;
mod run;
mod schedule;
mod search;
mod timeline;
mod violation;

pub use self::plan::Plan;
pub use self::run::Outcome;
pub use self::schedule::Schedule;
pub use self::search::{Rehearsal, Report};
