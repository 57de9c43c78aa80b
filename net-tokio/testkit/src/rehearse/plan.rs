//! The configuration of a rehearsal.

use std::time::Duration;

use verdict_server::config::ServerConfig;

use crate::exactly_once_check::ExactlyOnceCheck;

/// The program to rehearse and the configuration of each run.
#[derive(Clone, Debug)]
pub struct RehearsalPlan {
    /// The program and its arguments.
    pub command: Vec<String>,
    /// The input and output topics to compare.
    pub check: ExactlyOnceCheck,
    /// The broker configuration.
    pub settings: ServerConfig,
    /// The time after which the command counts as hung. If `None`, it is derived from the duration
    /// of the run without faults.
    pub hang_timeout: Option<Duration>,
    /// The number of times that a failed command is restarted, as a process supervisor would.
    pub restarts: u32,
}
