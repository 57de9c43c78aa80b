//! The faults of a run, and the random choices that decide them.
//!
//! The crate `verdict-faults` has the table of faults. A [`profile`] has the rates of the random ones,
//! and [`scripted`] fires an [`Action`] at its trigger.

pub(crate) mod action;
pub mod choices;
pub(crate) mod event_log;
pub(crate) mod pacing;
pub(crate) mod profile;
pub(crate) mod scripted;

pub use verdict_faults::Fault;

pub(crate) use self::action::Action;
pub(crate) use self::pacing::Pacing;
pub use self::profile::FaultProfile;
pub use self::scripted::ScriptedFaults;
