//! Translates the faults of a simulated counterexample into faults for a real service.
//!
//! A real client has other names and timeouts than its design. A translated fault therefore applies to any
//! client, and where possible lasts until it has had its effect.

mod roles;

use std::collections::BTreeSet;

use serde::Deserialize;
use verdict_core::types::TopicPartition;
use verdict_faults::{Fault as Kind, Message, Tool};

use self::roles::Roles;
use crate::fault_injection::{BROKERS_MAX, BadFault, Fault};

/// The code that controls the processes of the service.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Supervisor {
    Rehearsal,
    /// The broker only holds the message, and the test kills, pauses or starts the process.
    Test,
}

/// A counterexample in the terms of a real service.
#[derive(Debug)]
pub(crate) struct Translation {
    pub(crate) faults: Vec<Fault>,
    pub(crate) brokers: usize,
}

#[derive(Deserialize)]
struct Cluster {
    brokers: Option<usize>,
}

#[derive(Deserialize)]
struct Topic {
    name: String,
    partitions: Option<u8>,
}

#[derive(Deserialize)]
struct Scenario {
    cluster: Option<Cluster>,
    #[serde(default)]
    topic: Vec<Topic>,
    #[serde(default)]
    service: Vec<Service>,
    #[serde(default)]
    fault: Vec<SimulatedFault>,
}

#[derive(Deserialize)]
struct Service {
    name: String,
    group: Option<String>,
    #[serde(default)]
    reads: Vec<String>,
    #[serde(default)]
    writes: Vec<String>,
}

#[derive(Deserialize)]
struct SimulatedFault {
    at: Trigger,
    after: Option<Trigger>,
    nth: Option<u64>,
    #[serde(rename = "do")]
    action: String,
}

#[derive(Deserialize)]
struct Trigger {
    request: Option<String>,
    response: Option<String>,
    client: Option<toml::Value>,
    partition: Option<toml::Value>,
    nth: Option<u64>,
}

/// The message at which a translated fault fires.
struct Point<'a> {
    message: Message,
    api: &'a str,
    nth: u64,
    partition: Option<&'a str>,
    service: Option<&'a Service>,
}

/// Returns whether a file is a scenario of the simulator.
pub(crate) fn is_scenario(file: &toml::Table) -> bool {
    file.contains_key("service") || file.contains_key("client")
}

/// Returns the faults for a real service, or the reason why one of them has no equivalent.
pub(crate) fn translate(text: &str, supervisor: Supervisor) -> Result<Translation, BadFault> {
    let scenario: Scenario = toml::from_str(text).map_err(|error| BadFault(error.to_string()))?;
    let mut faults = Vec::new();
    let mut services = BTreeSet::new();
    for fault in &scenario.fault {
        // A zombie resumes when its successor has taken over, and a real group chooses its own owners.
        if Tool::Scenario
            .resolve(&fault.action, None)
            .is_ok_and(|it| matches!(it.fault, Kind::ResumeClient | Kind::ShiftAssignment))
        {
            continue;
        }
        let unsupported = |reason| {
            BadFault(format!("cannot inject `{}` into a real service: {reason}", fault.action))
        };
        let point = scenario
            .point(fault)
            .ok_or_else(|| unsupported("its trigger is not a client's message"))?;
        services.extend(point.service.map(|service| service.name.as_str()));
        let roles = Roles { scenario: &scenario, point: &point };
        let mut translated = equivalent(fault, &roles, supervisor)
            .ok_or_else(|| unsupported("only the simulator has this fault"))?;
        translated.at.partition = roles.trigger_partition();
        faults.push(translated);
    }
    if services.len() > 1 {
        let names = Vec::from_iter(services).join(", ");
        return Err(BadFault(format!(
            "the faults concern several services ({names}); keep those of one"
        )));
    }
    if faults.is_empty() {
        return Err(BadFault(
            "the scenario has no [[fault]]; use the .found.toml file of a search".to_owned(),
        ));
    }
    Ok(Translation { faults, brokers: scenario.brokers() })
}

impl Scenario {
    fn brokers(&self) -> usize {
        self.cluster.as_ref().and_then(|cluster| cluster.brokers).unwrap_or(1).clamp(1, BROKERS_MAX)
    }

    /// Returns the partitions in the order in which the simulator numbers them.
    fn partitions(&self) -> Vec<TopicPartition> {
        let of_topic = |topic: &Topic| -> Vec<_> {
            let indices = 0..topic.partitions.map_or(1, i32::from);
            indices.map(|index| TopicPartition::new(&*topic.name, index)).collect()
        };
        self.topic.iter().flat_map(of_topic).collect()
    }

    /// Returns the number of the response to the nth request of an API. Held and lost requests get none.
    fn response_number(&self, api: &str, nth: u64) -> u64 {
        let is_unanswered = |fault: &&SimulatedFault| {
            let spelled = Tool::Scenario.resolve(&fault.action, Some(Message::Request));
            fault.at.request.as_deref() == Some(api)
                && fault.nth.unwrap_or(1) < nth
                && spelled.is_ok_and(|it| matches!(it.fault, Kind::HoldRequest | Kind::LoseRequest))
        };
        nth.saturating_sub(self.fault.iter().filter(is_unanswered).count() as u64)
    }

    fn point<'a>(&'a self, fault: &'a SimulatedFault) -> Option<Point<'a>> {
        let nth = fault.nth.unwrap_or(1);
        let (trigger, message, api, nth) =
            match (&fault.at.request, &fault.at.response, &fault.after) {
                (Some(api), _, None) => (&fault.at, Message::Request, api, nth),
                (_, Some(api), after) if after.is_none() || is_fetch(api) => {
                    (&fault.at, Message::Response, api, nth)
                }
                // A client sees a fault in the write for its request as one of the response.
                (None, None, Some(after)) => {
                    let api = after.request.as_ref()?;
                    (
                        after,
                        Message::Response,
                        api,
                        self.response_number(api, after.nth.unwrap_or(1)),
                    )
                }
                _ => return None,
            };
        let client = trigger.client.as_ref().and_then(toml::Value::as_str).unwrap_or_default();
        let services = self.service.iter().filter(|service| client.starts_with(&service.name));
        let service = services.max_by_key(|service| service.name.len());
        let service = service.or(self.service.first().filter(|_| self.service.len() == 1));
        if is_fetch(api) {
            // A real consumer fetches ahead, so only its first write shows that it processes a record.
            let commit = if api == "Fetch" { "OffsetCommit" } else { "ShareAcknowledge" };
            let api = if service?.writes.is_empty() { commit } else { "Produce" };
            return Some(Point {
                message: Message::Request,
                api,
                nth: 1,
                partition: None,
                service,
            });
        }
        let partition = trigger.partition.as_ref().and_then(toml::Value::as_str);
        (!api.starts_with("peer ")).then_some(Point { message, api, nth, partition, service })
    }
}

fn is_fetch(api: &str) -> bool {
    matches!(api, "Fetch" | "ShareFetch")
}

fn equivalent(fault: &SimulatedFault, roles: &Roles<'_>, supervisor: Supervisor) -> Option<Fault> {
    let point = roles.point;
    let is_request = point.message == Message::Request;
    let message = if fault.at.request.is_some() { Message::Request } else { Message::Response };
    let spelled = Tool::Scenario.resolve(&fault.action, Some(message)).ok()?;
    let last_argument = spelled.arguments.rsplit(' ').next();
    let ms = last_argument.filter(|word| word.parse::<u64>().is_ok()).unwrap_or_default();
    let hang = if is_request { Kind::HangRequest } else { Kind::HangResponse };
    let at = if is_request { Fault::at_request } else { Fault::at_response };
    let outage = format!("{} {ms}", roles.broker(spelled.arguments));
    let (kind, argument) = match (spelled.fault, supervisor) {
        (Kind::CrashClient, Supervisor::Rehearsal) => (Kind::CrashClient, ""),
        (Kind::PauseClient | Kind::SlowBatch | Kind::Zombie, Supervisor::Rehearsal) => {
            (Kind::Zombie, "")
        }
        (Kind::NewInstance, Supervisor::Rehearsal) => (Kind::SecondInstance, ""),
        (
            Kind::PauseClient | Kind::SlowBatch | Kind::Zombie | Kind::NewInstance,
            Supervisor::Test,
        ) => (Kind::Block, ""),
        (Kind::CrashClient | Kind::Stall, _) => (hang, ""),
        (Kind::LoseRequest | Kind::LoseResponse, _) if is_request => (Kind::LoseRequest, ""),
        (Kind::LoseResponse, _) => (Kind::LoseResponse, ""),
        (Kind::DelayRequest | Kind::DelayResponse, _) if is_request => (Kind::DelayRequest, ms),
        (Kind::DelayResponse, _) => (Kind::DelayResponse, ms),
        (Kind::HoldRequest, _) => (Kind::HoldRequest, ""),
        (Kind::ReleaseRequest, _) => (Kind::ReleaseRequest, spelled.arguments),
        (Kind::CrashBroker | Kind::PowerOff | Kind::KillBroker, _) => {
            (Kind::CrashBroker, outage.trim())
        }
        (Kind::Shutdown, _) => (Kind::Shutdown, outage.trim()),
        (kind @ (Kind::MoveLeader | Kind::MoveCoordinator), _) => {
            let action = roles.move_action(kind == Kind::MoveLeader, spelled.arguments)?;
            return Some(at(point.api, &action).nth(point.nth));
        }
        // No client retries this error, so it reaches the application's handler for a failed batch.
        (Kind::FailBatch, _) if point.api == "Produce" || !point.service?.writes.is_empty() => {
            return Some(Fault::at_request("Produce", "reject MESSAGE_TOO_LARGE").nth(point.nth));
        }
        _ => return None,
    };
    let action = format!("{} {argument}", kind.name());
    Some(at(point.api, action.trim_end()).nth(point.nth))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_counterexample_of_the_catalogue_at_client_messages_can_be_injected() {
        let files =
            std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../scenarios/catalogue"))
                .unwrap();
        let mut translated = 0;
        for path in files.map(|entry| entry.unwrap().path()) {
            let text = std::fs::read_to_string(&path).unwrap();
            if text.contains("[[fault]]") && !text.contains("request = \"peer ") {
                crate::rehearse::Schedule::read(&path).unwrap();
                translate(&text, Supervisor::Test)
                    .unwrap()
                    .faults
                    .iter()
                    .for_each(|fault| fault.check().unwrap());
                translated += 1;
            }
        }
        assert!(translated >= 19);
    }

    #[test]
    fn release_counts_only_the_requests_that_get_a_response() {
        let text = "[[fault]]\nat = { request = 'Produce' }\ndo = 'hold-request'\n[[fault]]\n\
                    after = { request = 'Produce', nth = 3 }\nat = { disk = 'WriteSync' }\ndo = 'release-request 1'";
        assert_eq!(
            translate(text, Supervisor::Test).unwrap().faults,
            [
                Fault::at_request("Produce", "hold-request"),
                Fault::at_response("Produce", "release-request 1").nth(2)
            ]
        );
    }

    #[test]
    fn zombie_of_a_search_is_replayed_without_its_choice_of_owners() {
        let text = "[[fault]]\nat = { response = 'Produce' }\ndo = 'zombie s 13200'\n[[fault]]\n\
                    at = { step = 'assignment' }\ndo = 'shift-assignment 1'";
        assert_eq!(
            translate(text, Supervisor::Rehearsal).unwrap().faults,
            [Fault::at_response("Produce", "zombie")]
        );
    }

    #[test]
    fn stalled_write_becomes_a_response_that_never_arrives() {
        let text = "[[fault]]\nafter = { request = 'EndTxn', nth = 2 }\nat = { disk = 'WriteSync' }\ndo = 'stall 2100'";
        assert_eq!(
            translate(text, Supervisor::Test).unwrap().faults,
            [Fault::at_response("EndTxn", "hang-response").nth(2)]
        );
    }

    #[test]
    fn faults_of_a_cluster_name_the_roles_of_the_real_service() {
        let design = "cluster = { brokers = 3 }\n[[topic]]\nname = 'in'\n[[topic]]\nname = 'out'\n\
                      [[service]]\nname = 's'\nreads = ['in']\nwrites = ['out']\n";
        for (api, simulated, real) in [
            ("Produce", "move-leader out-0 b2", "move-leader produced:*"),
            ("InitProducerId", "move-leader records 1 b2 late 5", "move-leader out-0"),
            ("EndTxn", "move-leader transactions 0 b0", "move-coordinator transaction:*"),
            (
                "EndTxn",
                "move-coordinator s leader(in)",
                "move-coordinator group:* leader(fetched:*)",
            ),
            ("EndTxn", "shutdown coordinator(s-1)", "shutdown coordinator(transaction:*)"),
            ("EndTxn", "crash-broker b2 2000", "crash-broker 2000"),
            ("EndTxn", "crash-broker b1", "crash-broker leader(produced:*)"),
        ] {
            let text =
                format!("{design}[[fault]]\nat = {{ request = '{api}' }}\ndo = '{simulated}'");
            let Translation { faults, brokers } = translate(&text, Supervisor::Test).unwrap();
            assert_eq!((faults, brokers), (vec![Fault::at_request(api, real)], 3));
        }
    }

    #[test]
    fn scenario_without_equivalent_faults_is_rejected() {
        for (text, reason) in [
            ("", "no [[fault]]"),
            ("[[fault]]\nat = { ms = 5 }\ndo = 'crash-broker'", "not a client's message"),
            ("[[fault]]\nat = { request = 'EndTxn' }\ndo = 'cut-bucket 5'", "only the simulator"),
        ] {
            assert!(
                translate(text, Supervisor::Rehearsal).unwrap_err().0.contains(reason),
                "{text}"
            );
        }
    }
}
