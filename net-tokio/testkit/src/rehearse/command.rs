//! Runs a program that exits when it has finished.

use std::time::Duration;

use tokio::time::Instant;

use super::broker::{CommandSpec, RunBroker};
use super::error::RunError;
use super::outcome::RunOutcome;
use super::plan::RehearsalPlan;
use super::process::ProcessRole;

/// Runs the program until it succeeds or hangs, restarting it as the plan allows. The outcome does
/// not consider the output.
pub(super) async fn run(
    plan: &RehearsalPlan,
    broker: &RunBroker,
    hang_timeout: Duration,
) -> Result<RunOutcome, RunError> {
    let started = Instant::now();
    let mut restarts = 0;
    loop {
        let role = ProcessRole::Program(restarts as usize + 1);
        let process = broker.launch(
            plan,
            CommandSpec { role, words: &plan.command, listener: 0, directory: &plan.directory },
        )?;
        return Ok(match process.wait(hang_timeout.saturating_sub(started.elapsed())).await {
            None => RunOutcome::Hung(format!(
                "the command did not finish within {} s",
                hang_timeout.as_secs()
            )),
            Some(status) if status.success() => RunOutcome::Passed,
            Some(_) if restarts < plan.restarts => {
                restarts += 1;
                continue;
            }
            Some(status) => RunOutcome::Failed(format!("the command failed with {status}")),
        });
    }
}
