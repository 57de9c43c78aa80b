//! The faults of a run, and the random choices that decide them.

pub(crate) mod choices;
pub(crate) mod event_log;
pub(crate) mod pacing;
pub(crate) mod profile;
pub(crate) mod scripted;

pub(crate) use self::pacing::Pacing;
pub use self::profile::{Fault, FaultProfile};
