//! The configuration of a rehearsal.

use std::time::Duration;

use verdict_server::config::Settings;

use crate::exactly_once_check::Pairing;

/// The program to rehearse and the configuration of each run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The program and its arguments.
    pub command: Vec<String>,
    /// The input and output topics to compare.
    pub pairing: Pairing,
    /// The broker configuration.
    pub settings: Settings,
    /// The time after which the command counts as hung. If `None`, it is derived from the duration
    /// of the run without faults.
    pub hang: Option<Duration>,
    /// The number of times that a failed command is restarted, as a process supervisor would.
    pub restarts: u32,
}
