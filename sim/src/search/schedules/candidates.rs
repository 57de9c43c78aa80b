//! Decides which events are points, and which faults a search tries at each.

use std::sync::LazyLock;

use clap::ValueEnum as _;
use verdict_core::marks::Mark;
use verdict_faults::{Argument, Attempt, Length, Site};

use super::{FaultKind, Search};
use crate::faults::scripted::{COMMIT, FaultTrigger, ServiceStep, is_write_api};
use crate::faults::{Action, Fault};
use crate::history::ClientId;
use crate::workloads::member::service::activity::Activity;
use crate::workloads::{Client, Member};
use crate::world::World;

/// The number of places at which a journal write is torn.
const TEARS_MAX: usize = 8;
/// The number of rebalances in one schedule that have other owners than by default.
pub(super) const SHIFTS_MAX: usize = 2;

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
    /// `None` if the action only ends an earlier fault, or chooses the owners after a rebalance.
    pub(super) kind: Option<FaultKind>,
    pub(super) action: Action,
    /// Whether the search also ends this fault at each later point.
    pub(super) has_endings: bool,
    /// What the instance whose message is the trigger was doing.
    pub(super) activity: Option<Activity>,
}

/// An action to try at a trigger.
#[derive(Clone, Copy, Debug)]
pub(super) struct Choice {
    /// See [`Position::option`].
    pub(super) option: usize,
    pub(super) kind: Option<FaultKind>,
    pub(super) action: Action,
}

impl Choice {
    const fn ending(option: usize, action: Action) -> Self {
        Self { option, kind: None, action }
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
                None if client.is_some_and(|id| id == 0 || search.scenario.is_source(id)) => false,
                None if (api == "Fetch" || api == "ShareFetch") && !search.is_unreduced => {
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
        FaultTrigger::Step { .. } => true,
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

/// Returns how many sessions, transactions and locks have timed out in this thread's world.
pub(super) fn expiry_count() -> u64 {
    const EXPIRIES: [Mark; 8] = [
        Mark::TxnTimeoutAbort,
        Mark::TxnIdExpired,
        Mark::ProducerExpired,
        Mark::GroupOffsetsExpired,
        Mark::GroupMemberExpired,
        Mark::GroupMembersDidNotSync,
        Mark::GroupPendingMemberExpired,
        Mark::ShareLockExpired,
    ];
    EXPIRIES.into_iter().map(crate::marks::count).sum()
}

/// Returns the other owners to try for the partitions that an instance is about to have assigned.
fn shifts(
    search: &Search,
    world: &World,
    schedule: &[Candidate],
    trigger: &FaultTrigger,
) -> Vec<Choice> {
    let own = activity_at(world, trigger).expect("an instance takes the step");
    let members = world.clients.iter().filter_map(Client::as_service).filter(|it| it.is_in_group());
    let members = members.filter_map(Member::activity).filter(|it| it.group() == own.group());
    let has_rival = members.count() > 1 || world.application().is_assignment_before_restart;
    if !has_rival || schedule.iter().filter(|it| it.is_shift()).count() >= SHIFTS_MAX {
        return Vec::new();
    }
    // Until one of them has read or failed, the instances are interchangeable. Only the other assignor of the
    // consumer protocol then makes a difference.
    let is_symmetric = !world.application().readers.keys().any(|(group, _)| *group == own.group())
        && search.scenario.faults().next().is_none()
        && schedule.iter().all(Candidate::is_shift);
    let count = if is_symmetric {
        own.rebalances_by_heartbeat.into()
    } else {
        world.application().assignment_shifts
    };
    let shift =
        |number| Choice::ending(number, Action { number, ..Action::of(Fault::ShiftAssignment) });
    (1..=count).map(shift).collect()
}

/// Returns the actions to try at a trigger that cost no fault. `expiries` is the [`expiry_count`] at the
/// previous point.
pub(super) fn free_choices_at(
    search: &Search,
    world: &World,
    schedule: &[Candidate],
    trigger: &FaultTrigger,
    expiries: &mut u64,
) -> Vec<Choice> {
    let mut options = Vec::new();
    if !world.has_started_clients() || !is_point(search, world, trigger) {
        return options;
    }
    if let FaultTrigger::Step { step: ServiceStep::Assignment, .. } = trigger {
        return shifts(search, world, schedule, trigger);
    }
    // An ending has a lower index than any fault, so it follows its fault at a later trigger.
    let mut held = world.held_requests();
    if is_at(search, world, trigger, Site::Observable) {
        // A timeout changes the broker without any request.
        let follows_expiry = core::mem::replace(expiries, expiry_count()) != *expiries;
        for (index, earlier) in schedule.iter().enumerate() {
            let Action { fault, client, .. } = earlier.action;
            let number = if fault == Fault::HoldRequest { held.next() } else { None };
            if !follows_expiry && !is_distinct_ending(search, world, earlier, trigger) {
                continue;
            }
            if let Some(number) = number {
                options.push(Choice::ending(
                    number,
                    Action { number, ..Action::of(Fault::ReleaseRequest) },
                ));
            } else if earlier.has_endings && fault != Fault::HoldRequest && is_paused(world, client)
            {
                options.push(Choice::ending(
                    100 + index,
                    Action { client, ..Action::of(Fault::ResumeClient) },
                ));
            }
        }
    }
    options
}

fn is_paused(world: &World, client: ClientId) -> bool {
    world.paused_clients().any(|paused| paused == client)
}

/// Returns the faults to try at a trigger.
pub(super) fn faults_at(search: &Search, world: &World, trigger: &FaultTrigger) -> Vec<Choice> {
    let mut options = Vec::new();
    let is_assignment = trigger.is_at(Site::Assignment);
    if !world.has_started_clients() || !is_point(search, world, trigger) || is_assignment {
        return options;
    }
    let mut option = 200;
    for &(fault, attempt) in &*ATTEMPTS {
        if !attempt.sites.iter().any(|site| is_at(search, world, trigger, *site)) {
            continue;
        }
        let kind = FaultKind::value_variants()[attempt.kind as usize];
        let durations = match attempt.length {
            Length::Brief => &[Action::of(fault).us][..],
            Length::Outage => search.scenario.durations_us(),
            Length::Longest => {
                search.scenario.durations_us().last().map(core::slice::from_ref).unwrap_or_default()
            }
        };
        let all = durations.iter().flat_map(|&us| {
            actions(search, world, trigger, Action { us, ..Action::of(fault) }, attempt)
        });
        for action in all {
            let repeats_pause =
                matches!(fault, Fault::PauseClient | Fault::SlowBatch | Fault::Zombie)
                    && is_paused(world, action.client);
            let is_chosen = search.only_faults.as_ref().is_none_or(|it| it.contains(&fault));
            if search.kinds.contains(&kind) && is_chosen && !repeats_pause {
                options.push(Choice { option, kind: Some(kind), action });
            }
            option += 1;
        }
    }
    options
}

/// Returns the activity of the instance that takes a step, or sends or receives a message.
pub(super) fn activity_at(world: &World, trigger: &FaultTrigger) -> Option<Activity> {
    match trigger {
        FaultTrigger::Request { api, client } | FaultTrigger::Response { api, client }
            if !api.starts_with("peer ") =>
        {
            world.clients[usize::from((*client)?)].as_service()?.activity()
        }
        FaultTrigger::Step { client, .. } => {
            world.clients[usize::from((*client)?)].as_service()?.activity()
        }
        _ => None,
    }
}

/// Returns whether ending the fault of an instance here can differ from ending it at the previous point.
///
/// A design depends on the order in which the broker applies conflicting requests. One ending after each such request
/// covers that, so its journal write and the requests of unrelated instances need none.
fn is_distinct_ending(
    search: &Search,
    world: &World,
    fault: &Candidate,
    trigger: &FaultTrigger,
) -> bool {
    let Some(delayed) = &fault.activity else { return true };
    if search.is_unreduced || search.tries_every_ending {
        return true;
    }
    let Some(other) = activity_at(world, trigger) else {
        // Heartbeats are no points, so only a write shows that one has changed the group.
        return delayed.rebalances_by_heartbeat
            || matches!(trigger, FaultTrigger::Request { .. } | FaultTrigger::Response { .. });
    };
    match trigger {
        // These change the group before their response, which waits for the other members.
        FaultTrigger::Request { api, .. } | FaultTrigger::Response { api, .. }
            if api.ends_with("Group") =>
        {
            delayed.group() == other.group()
        }
        FaultTrigger::Request { .. } => false,
        _ => delayed.conflicts_with(&other),
    }
}

/// The attempts in the table of faults, by rank.
static ATTEMPTS: LazyLock<Vec<(Fault, Attempt)>> = LazyLock::new(|| {
    let of_fault =
        |&fault: &Fault| fault.row().attempts.iter().map(move |attempt| (fault, *attempt));
    let mut attempts: Vec<_> = Fault::ALL.iter().flat_map(of_fault).collect();
    attempts.sort_by_key(|(_, attempt)| attempt.rank);
    attempts
});

/// Returns the client or the broker that has sent the request of a trigger, or taken its step.
fn sender(trigger: &FaultTrigger) -> ClientId {
    let (FaultTrigger::Request { client, .. }
    | FaultTrigger::Response { client, .. }
    | FaultTrigger::Step { client, .. }) = trigger
    else {
        unreachable!("the site of the fault is a message or a step")
    };
    client.expect("a logged message has a sender")
}

fn is_at(search: &Search, world: &World, trigger: &FaultTrigger, site: Site) -> bool {
    let is_at = trigger.is_at(site);
    match site {
        Site::Observable => is_at || search.is_unreduced,
        // A late commit moves the position of a service backwards.
        Site::WriteRequest if matches!(trigger, FaultTrigger::Request { api, .. } if api == "OffsetCommit") => {
            world.application().instances.contains(&sender(trigger))
        }
        Site::StandaloneOutput => is_at && !search.scenario.is_clustered(),
        Site::InstanceResponse => is_at && world.application().instances.contains(&sender(trigger)),
        _ => is_at,
    }
}

/// Returns the fault with each value of its arguments.
fn actions(
    search: &Search,
    world: &World,
    trigger: &FaultTrigger,
    action: Action,
    attempt: Attempt,
) -> Vec<Action> {
    match action.fault.row().arguments {
        [Argument::Client] if attempt.sites == [Site::Observable] => search
            .scenario
            .transactional_producers()
            .map(|client| Action { client, ..action })
            .collect(),
        [Argument::Client | Argument::Instance, ..] => {
            vec![Action { client: sender(trigger), ..action }]
        }
        [Argument::Broker, Argument::Peer, ..] => {
            let broker = Some(usize::from(sender(trigger)));
            let peers = (0..world.broker_count()).filter(|peer| Some(*peer) != broker);
            peers.map(|peer| Action { broker, peer, ..action }).collect()
        }
        [Argument::Turns] => (1..=TEARS_MAX).map(|number| Action { number, ..action }).collect(),
        _ => vec![action],
    }
}

impl Candidate {
    pub(super) fn is_shift(&self) -> bool {
        self.action.fault == Fault::ShiftAssignment
    }

    /// Returns the group of the instance whose message triggers the fault, if any.
    pub(super) fn group(&self) -> Option<u16> {
        self.activity.as_ref().map(Activity::group)
    }

    /// Returns the client whose message triggers the fault, if any.
    pub(super) const fn client(&self) -> Option<ClientId> {
        match self.trigger {
            FaultTrigger::Request { client, .. }
            | FaultTrigger::Response { client, .. }
            | FaultTrigger::Step { client, .. } => client,
            _ => None,
        }
    }
}
