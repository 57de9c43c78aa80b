//! Decides the start and the broker of a file that does not state them.
//!
//! The defaults are a formed cluster and `kafka`. A file that uses only the keys of release 0.4.0 keeps that
//! release's default if its result can depend on it.

use toml::{Table, Value};
use verdict_faults::{Argument, Site};

use super::Scenario;
use super::clients::ScenarioClients;
use super::cluster::ClusterSettings;
use super::faults::MARKERS;
use super::format::{ClusterStart, ScenarioFile};
use crate::faults::Fault;
use crate::faults::scripted::{FaultTrigger, ScriptedFault};
use crate::world::BrokerProfile;

/// Sets `cluster.low_latency` if the file needs it, and returns its start.
pub(super) fn apply(
    file: &mut ScenarioFile,
    cluster: ClusterSettings,
    is_released: bool,
    faults: &[ScriptedFault],
) -> ClusterStart {
    let is_at_storage = |fault: &ScriptedFault| {
        matches!(
            fault.at,
            FaultTrigger::Mark(_) | FaultTrigger::Disk { .. } | FaultTrigger::Bucket { .. }
        )
    };
    if is_released
        && !file.services.is_empty()
        && file.cluster.broker.is_none()
        && (file.steps.is_some() || faults.iter().any(is_at_storage))
    {
        file.cluster.low_latency.get_or_insert(true);
    }
    let needs_placement = !cluster.has_bucket
        || file.random.is_some()
        || file.steps.is_some()
        || faults.iter().any(depends_on_placement);
    match &file.cluster.start {
        Some(start) => *start.get_ref(),
        None if is_released && needs_placement => ClusterStart::Forming,
        None => ClusterStart::Formed,
    }
}

/// Returns whether a file uses a key that release 0.4.0 did not have.
pub(super) fn has_later_keys(
    file: &ScenarioFile,
    clients: &ScenarioClients,
    faults: &[ScriptedFault],
) -> bool {
    let is_later_fault = file.faults.iter().zip(faults).any(|(entry, fault)| {
        let (at, action) = (entry.at.get_ref(), fault.action);
        let mut apis = at.request.iter().chain(&at.response);
        matches!(fault.at, FaultTrigger::Durable { .. } | FaultTrigger::Op(_))
            || at.partition.is_some()
            || (!clients.sends_markers && apis.any(|api| api.get_ref() == MARKERS))
            || action.broker_role.or(action.peer_role).is_some()
            || action.fault == Fault::MoveCoordinator
            || (action.fault == Fault::MoveLeader
                && entry.action.get_ref().split_whitespace().count() % 2 == 1)
            || (action.fault == Fault::DuplicateRequest && at.request.is_some())
    });
    let is_later_client = file.clients.iter().any(|client| {
        let mut words = client.ops.iter().map(|op| Vec::from_iter(op.get_ref().split_whitespace()));
        words.any(|words| match *words {
            ["wait", ..] | ["commit", "within", ..] => true,
            ["begin", ..] => client.kind.get_ref() == "two-phase",
            _ => false,
        })
    });
    is_later_fault || is_later_client || file.services.iter().any(|service| service.id.is_some())
}

fn depends_on_placement(fault: &ScriptedFault) -> bool {
    let row = fault.action.fault.row();
    let names_broker = |argument| {
        matches!(argument, &(Argument::Broker | Argument::OptionalBroker | Argument::Leader))
    };
    row.arguments.iter().any(names_broker)
        || row.sites.contains(&Site::BrokerOutput)
        || match &fault.at {
            FaultTrigger::Disk { .. } | FaultTrigger::Bucket { .. } => true,
            FaultTrigger::Request { api, .. } | FaultTrigger::Response { api, .. } => {
                api.starts_with(crate::faults::scripted::PEER)
            }
            _ => false,
        }
}

impl Scenario {
    /// Returns a note for the report if the file has the start of release 0.4.0 without saying so.
    #[must_use]
    pub fn start_note(&self) -> Option<&'static str> {
        let is_implied = self.start == ClusterStart::Forming && self.file.cluster.start.is_none();
        (is_implied && self.plan.brokers.count > 1).then_some(
            "start: forming, because the result of this file can depend on it; set cluster.start = \"formed\" \
             to give each broker its roles first",
        )
    }

    /// Writes the start and the broker into the table of this file, so that added faults do not change them.
    pub(crate) fn state_defaults_in(&self, file: &mut Table) {
        let cluster = file.entry("cluster").or_insert_with(|| Table::new().into());
        let cluster = cluster.as_table_mut().expect("the file has been parsed as a scenario");
        if self.plan.brokers.count > 1 {
            let start = if self.start == ClusterStart::Formed { "formed" } else { "forming" };
            cluster.insert("start".to_owned(), start.into());
        }
        let entry = &self.file.cluster;
        let has_own = entry
            .properties
            .keys()
            .any(|key| BrokerProfile::PROPERTIES.contains(&key.get_ref().as_str()));
        let (key, value): (_, Value) = match (entry.broker, entry.low_latency) {
            (Some(profile), _) => ("broker", profile.name().into()),
            (None, None) if !has_own => ("broker", BrokerProfile::Kafka.name().into()),
            (None, low_latency) => ("low_latency", low_latency.unwrap_or(false).into()),
        };
        cluster.insert(key.to_owned(), value);
    }
}
