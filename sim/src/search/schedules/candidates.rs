//! Decides which events are points, and which faults a search tries at each.

use super::{FaultKind, Search};
use crate::faults::scripted::{ActionVariant, COMMIT, FaultAction, FaultTrigger, is_write_api};
use crate::history::ClientId;
use crate::world::World;

/// The downtime after a crash that outlasts no timeout.
pub(super) const RESTART_US: u64 = 50_000;
/// The duration of a slow write, which outlasts the clients' request timeout.
const STALL_US: u64 = 1_500_000;
/// The number of places at which a journal write is torn.
const TEARS_MAX: u64 = 8;

/// The place of a fault in a run. A schedule's positions increase, so it has only one spelling.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    pub(super) event: u64,
    /// The index of the trigger within the event.
    pub(super) index: usize,
    /// The index of the action among those at this trigger.
    pub(super) option: usize,
}

/// A fault at a point.
#[derive(Clone, Debug)]
pub(super) struct Candidate {
    pub(super) position: Position,
    pub(super) trigger: FaultTrigger,
    /// The occurrence of the trigger within its event.
    pub(super) nth: u64,
    /// `None` if the action only ends an earlier fault.
    pub(super) kind: Option<FaultKind>,
    pub(super) action: FaultAction,
    pub(super) variant: ActionVariant,
}

/// An action to try at a trigger.
#[derive(Clone, Copy, Debug)]
pub(super) struct Choice {
    /// See [`Position::option`].
    pub(super) option: usize,
    pub(super) kind: Option<FaultKind>,
    pub(super) action: FaultAction,
    pub(super) variant: ActionVariant,
}

impl Choice {
    const fn ending(option: usize, action: FaultAction) -> Self {
        Self { option, kind: None, action, variant: ActionVariant::Plain }
    }
}

/// Returns whether a trigger is a point. The others change nothing that a crash would keep, or
/// repeat for as long as the world waits.
fn is_point(search: &Search, world: &World, trigger: &FaultTrigger) -> bool {
    const MEMBERSHIP: [&str; 6] =
        ["JoinGroup", "SyncGroup", "LeaveGroup", "OffsetFetch", "OffsetCommit", "ShareAcknowledge"];
    match trigger {
        FaultTrigger::Request { api, client } | FaultTrigger::Response { api, client } => {
            match api.strip_prefix("peer ") {
                Some(api) => search.is_unreduced || is_write_api(api),
                // The auditor and the producers of `records` are not part of the workload.
                None if client.is_some_and(|it| it == 0 || search.scenario.is_source(it)) => false,
                None if api == "Fetch" && !search.is_unreduced => {
                    matches!(trigger, FaultTrigger::Response { .. })
                        && client.is_some_and(|client| world.is_delivering(client))
                }
                None => {
                    search.is_unreduced
                        || is_write_api(api)
                        || MEMBERSHIP.contains(&api.as_str())
                        || ["FindCoordinator", "CreateTopics", "DeleteTopics", "DeleteRecords"]
                            .contains(&api.as_str())
                }
            }
        }
        // The disk of a broker in a cluster is only a cache.
        FaultTrigger::Disk { op, .. } => {
            let is_read = ["List", "Length", "Read"].contains(&op.as_str());
            search.is_unreduced || !(is_read || search.scenario.is_clustered())
        }
        FaultTrigger::Bucket { op, path, member } => {
            let has_records = path.contains("/journal/") && world.is_writing(member.unwrap_or(0));
            let is_metadata = path.starts_with("metadata/") && !path.contains(".copy");
            search.is_unreduced || op == COMMIT || (op == "create" && (has_records || is_metadata))
        }
        _ => false,
    }
}

/// Returns the actions to try at a trigger.
pub(super) fn at(
    search: &Search,
    world: &World,
    schedule: &[Candidate],
    trigger: &FaultTrigger,
) -> Vec<Choice> {
    let mut options = Vec::new();
    if !world.has_started_clients() || !is_point(search, world, trigger) {
        return options;
    }
    // Other file operations change nothing that a request could observe.
    let is_observable = match trigger {
        FaultTrigger::Disk { path, .. } => search.is_unreduced || path.starts_with("journal"),
        _ => true,
    };
    // An ending has a lower index than any fault, so it follows its fault at a later trigger.
    let mut held = world.held_requests().collect::<Vec<_>>().into_iter();
    for (index, fault) in schedule.iter().enumerate().filter(|_| is_observable) {
        match fault.action {
            FaultAction::Hold => {
                options.extend(held.next().map(|it| Choice::ending(it, FaultAction::Release(it))));
            }
            FaultAction::PauseClient(client, _)
                if world.paused_clients().any(|it| it == client) =>
            {
                options.push(Choice::ending(100 + index, FaultAction::ResumeClient(client)));
            }
            _ => {}
        }
    }
    let mut faults = faults_at(search, trigger);
    if is_observable {
        let producers = search.scenario.transactional_producers();
        faults.extend(producers.map(|it| (FaultKind::Instance, FaultAction::NewInstance(it))));
    }
    let plain = faults.into_iter().map(|(kind, action)| (kind, action, ActionVariant::Plain));
    let all =
        plain.chain(service_faults(search, world, trigger)).chain(cuts(search, world, trigger));
    for (index, (kind, action, variant)) in all.enumerate() {
        let repeats_pause = matches!(action, FaultAction::PauseClient(client, _)
            if world.paused_clients().any(|it| it == client));
        if search.kinds.contains(&kind) && !repeats_pause {
            options.push(Choice { option: 200 + index, kind: Some(kind), action, variant });
        }
    }
    options
}

type Fault = (FaultKind, FaultAction, ActionVariant);

/// Returns the faults of an instance of a service at one of its responses.
fn service_faults(search: &Search, world: &World, trigger: &FaultTrigger) -> Vec<Fault> {
    let FaultTrigger::Response { api, client: Some(client) } = trigger else { return Vec::new() };
    if api.starts_with("peer ") || !world.application().instances.contains(client) {
        return Vec::new();
    }
    let slow = FaultAction::PauseClient(*client, search.scenario.longest_timeout_us());
    vec![
        (FaultKind::Timeout, slow, ActionVariant::SlowBatch),
        (FaultKind::Instance, FaultAction::CrashClient(*client), ActionVariant::Plain),
        (FaultKind::Exception, FaultAction::CrashClient(*client), ActionVariant::FailBatch),
        (FaultKind::Replacement, FaultAction::NewInstance(*client), ActionVariant::Plain),
    ]
}

/// Returns the cuts between the sender of a request to a peer and each other broker.
fn cuts(search: &Search, world: &World, trigger: &FaultTrigger) -> Vec<Fault> {
    let FaultTrigger::Request { api, client: Some(sender) } = trigger else { return Vec::new() };
    let sender = usize::from(*sender);
    let action = FaultAction::Cut(search.scenario.longest_timeout_us());
    let others = (0..world.broker_count()).filter(|it| *it != sender && api.starts_with("peer "));
    others
        .map(|it| (FaultKind::Partition, action, ActionVariant::BetweenBrokers(sender, it)))
        .collect()
}

fn faults_at(search: &Search, trigger: &FaultTrigger) -> Vec<(FaultKind, FaultAction)> {
    use FaultAction as Action;
    use FaultKind::{Crash, Instance, Late, Lost, Storage, Timeout};
    let outage_us = search.scenario.longest_timeout_us();
    let client_of =
        |api: &str, sender: Option<ClientId>| if api.starts_with("peer ") { None } else { sender };
    let mut faults = Vec::new();
    match trigger {
        FaultTrigger::Request { api, client } => {
            faults.push((Lost, Action::Drop));
            if is_write_api(api.trim_start_matches("peer ")) {
                faults.push((Late, Action::Hold));
            }
            if let Some(client) = client_of(api, *client) {
                faults.push((Instance, Action::CrashClient(client)));
                // No broker has an output here.
                return faults;
            }
        }
        FaultTrigger::Response { api, client } => {
            faults.push((Lost, Action::Drop));
            if let Some(client) = client_of(api, *client) {
                faults.push((Timeout, Action::PauseClient(client, outage_us)));
            }
        }
        FaultTrigger::Disk { op, path } => {
            faults.push((Crash, Action::Crash(RESTART_US)));
            if op.starts_with("Write") && path.starts_with("journal") {
                faults
                    .extend((1..=TEARS_MAX).map(|turns| (Crash, Action::Tear(turns, RESTART_US))));
                faults.extend([
                    (Timeout, Action::Delay(STALL_US)),
                    (Timeout, Action::Crash(outage_us)),
                ]);
                faults.extend([(Storage, Action::DiskIo), (Storage, Action::DiskNoSpace)]);
            }
        }
        FaultTrigger::Bucket { op, .. } => {
            faults.extend([
                (Timeout, Action::Delay(STALL_US)),
                (Timeout, Action::PowerOff(outage_us)),
            ]);
            if op != COMMIT {
                faults.extend([(Lost, Action::Drop), (Lost, Action::Unheard(0))]);
                faults.extend([
                    (Late, Action::Unheard(outage_us)),
                    (Storage, Action::Cut(outage_us)),
                ]);
            }
        }
        _ => unreachable!("only messages and writes are points"),
    }
    faults.push((Crash, Action::PowerOff(RESTART_US)));
    if !search.scenario.is_clustered() {
        faults.push((Crash, Action::Kill(RESTART_US)));
    }
    faults
}
