//! What is to be rehearsed.

use std::time::Duration;

use verdict_server::config::Settings;

use crate::exactly_once_check::Pairing;

/// What is to be rehearsed, and how.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The program and its arguments.
    pub command: Vec<String>,
    /// The input and output topics to compare.
    pub pairing: Pairing,
    /// The settings of each broker.
    pub settings: Settings,
    /// After how long a command counts as stuck; without it, by how long it takes without faults.
    pub hang: Option<Duration>,
    /// How often a command that fails is started again, as a supervisor would.
    pub restarts: u32,
}
