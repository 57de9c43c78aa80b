//! `verdict rehearse`: runs a user's program once for every point at which a fault can be injected.
//!
//! Each run ([`run`]) gets an empty broker with its own fault injector and the faults of a
//! [`Schedule`]. The program is a test that exits by itself ([`command`]), or a service that the run
//! supervises ([`service`]). The first run has no faults, and its requests determine the fault
//! points ([`fault_points`]). The following runs inject one fault each, starting with those most
//! likely to expose a bug ([`search`]). After each run, the output is compared with the
//! [`Expectation`], and a violation is explained from the recorded [`traffic`] ([`diagnosis`]).

mod action;
mod baseline;
mod broker;
mod command;
mod dependency;
mod descendants;
mod descriptions;
mod diagnosis;
mod error;
mod exits;
mod expectation;
mod fault_points;
mod group_offsets;
mod input;
mod junit;
mod key_triggers;
mod move_points;
mod outcome;
mod pass;
mod placement;
mod plan;
mod process;
mod redaction;
mod report;
mod run;
mod schedule;
mod search;
mod service;
mod timeline;
mod traffic;
mod transaction_classes;
mod violation;
mod work_dir;

pub use self::action::{FAULT_KINDS, fault_names};
pub use self::error::RunError;
pub use self::outcome::RunOutcome;
pub use self::plan::{CLIENT_TIMEOUT_DEFAULT, Expectation, RehearsalPlan, ServicePlan};
pub use self::report::RehearsalReport;
pub use self::schedule::{Schedule, describe_toml_error};
pub use self::search::Rehearsal;
