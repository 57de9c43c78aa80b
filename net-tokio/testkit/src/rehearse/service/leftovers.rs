//! Waits for the sessions and transactions that a killed process has left behind.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;
use verdict_client::ClientError;

use super::Service;
use super::faults::{FaultState, OngoingFault};
use crate::fault_injection::group_members;
use crate::rehearse::process::ProcessNumber;
use crate::topics::KitClient;

/// The time between two checks, each of which sends several requests.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// A killed process whose sessions or transactions may still exist.
pub(super) struct Leftovers {
    pub(super) process: ProcessNumber,
    killed: Instant,
    checked: Instant,
}

impl Leftovers {
    pub(super) fn of(process: ProcessNumber) -> Self {
        Self { process, killed: Instant::now(), checked: Instant::now() }
    }
}

impl Service<'_> {
    pub(super) async fn continue_leftovers(&mut self, mut leftovers: Leftovers) -> FaultState {
        if leftovers.checked.elapsed() < CHECK_INTERVAL {
            return FaultState::Ongoing(OngoingFault::Leftovers(leftovers));
        }
        leftovers.checked = Instant::now();
        // After an error, the next check tries again.
        let remain = self.has_leftovers(leftovers.process).await.unwrap_or(true);
        if remain && leftovers.killed.elapsed() < self.run.service.client_timeout {
            return FaultState::Ongoing(OngoingFault::Leftovers(leftovers));
        }
        // The successor may get its partitions only now.
        self.progress.require_reconnection();
        if !remain {
            return FaultState::Ended;
        }
        self.to_expire.push((leftovers.process, Instant::now()));
        FaultState::Ineffective("its session or transaction still existed after --client-timeout")
    }

    async fn has_leftovers(&self, process: ProcessNumber) -> Result<bool, ClientError> {
        let broker = self.run.broker;
        for (group, ids) in self.members_of(process) {
            let members = group_members::list(broker.address(), &group).await?;
            if members.iter().any(|it| ids.contains(&it.member)) {
                return Ok(true);
            }
        }
        let ongoing =
            KitClient::connect(broker.address()).await?.transactions(&["Ongoing"]).await?;
        Ok(broker.traffic().unfinished_transactions(process).iter().any(|id| ongoing.contains(id)))
    }

    /// Returns the member ids that must stay in their groups until their sessions time out.
    pub(super) fn leftover_members(&self) -> BTreeSet<String> {
        let mut members = BTreeSet::new();
        for fault in self.ongoing.values() {
            if let OngoingFault::Leftovers(leftovers) = fault {
                members.extend(self.members_of(leftovers.process).into_values().flatten());
            }
        }
        members
    }
}
