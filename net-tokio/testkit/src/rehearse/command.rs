//! Runs a program that exits when it has finished.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::broker::{CommandSpec, RunBroker};
use super::error::RunError;
use super::outcome::{IneffectiveFaults, RunOutcome};
use super::plan::RehearsalPlan;
use super::process::ProcessRole;
use crate::fault_injection::Fault;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Runs the program until it succeeds or hangs, restarting it as the plan allows. The outcome does
/// not consider the output.
pub(super) async fn run(
    plan: &RehearsalPlan,
    broker: &RunBroker,
    faults: &BTreeMap<u64, &Fault>,
    hang_timeout: Duration,
) -> Result<(RunOutcome, IneffectiveFaults), RunError> {
    let client_timeout = plan.client_timeout();
    let mut ineffective = IneffectiveFaults::new();
    let mut undisrupted_since = Instant::now();
    let mut restarts = 0;
    let outcome = loop {
        let role = ProcessRole::Program(restarts as usize + 1);
        let mut process = broker.launch(
            plan,
            CommandSpec { role, words: &plan.command, listener: 0, directory: &plan.directory },
        )?;
        while !process.has_exited() && undisrupted_since.elapsed() < hang_timeout {
            sleep(POLL_INTERVAL).await;
            // A program that waits for a withheld response does not hang.
            if broker.traffic().silent_since_us().is_some() {
                undisrupted_since = Instant::now();
            }
            ineffective.extend(broker.end_overdue_silence(client_timeout, faults));
        }
        break match process.wait(POLL_INTERVAL).await {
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
        };
    };
    Ok((outcome, ineffective))
}
