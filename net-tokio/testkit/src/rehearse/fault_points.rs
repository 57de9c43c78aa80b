//! Derives the fault points from the requests of a run without faults.

use std::collections::{BTreeMap, BTreeSet};

use verdict_faults::Fault as Kind;

use self::FaultTiming::{After, Before};
use self::Scope::{AnyProgram, Service, SlowInService};
use super::action::DEPENDENCY_PREFIX;
use super::action::{LATE_KILL, ServiceAction, is_among, kind_of};
use super::plan::RehearsalPlan;
use super::traffic::{Traffic, key_of};
use crate::fault_injection::{Event, Fault, RequestInfo, TimedEvent};

/// Advances the clock past the default `transaction.max.timeout.ms`.
const EXPIRE_TRANSACTION: &str = "advance-clock 960000";
/// Advances the clock past the default session timeout of most clients.
const EXPIRE_SESSION: &str = "advance-clock 50000";
/// Stands for the input in place of an API.
const INPUT: &str = "";
/// Stands for the end of the service's work in place of an API.
const FINISHED: &str = "finished";
/// The number of equivalent requests at which a process is killed.
const KILLS_PER_CLASS: usize = 8;
/// The number of consecutive exchanges with a dependency that are assumed to cover one record.
const EXCHANGES_PER_RECORD: usize = 6;

/// Whether a fault fires before or after the request takes effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FaultTiming {
    Before,
    After,
}

/// The rehearsals that try a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scope {
    AnyProgram,
    /// Only service mode, because the program must be restarted or must not write its own input.
    Service,
    /// The same, for a fault that waits for a client's timeout. It is tried once, after all others.
    SlowInService,
}

/// The faults to try for each API, starting with those most likely to expose a bug.
const FAULT_TEMPLATES: &[(&str, FaultTiming, &str, Scope)] = &[
    ("OffsetCommit", Before, "crash-client", Service),
    ("Produce", Before, "crash-client", Service),
    ("EndTxn", Before, "crash-client", Service),
    ("OffsetCommit", After, "crash-client", Service),
    ("ShareAcknowledge", Before, "crash-client", Service),
    ("ShareFetch", Before, "crash-client", Service),
    ("ShareAcknowledge", After, "crash-client", Service),
    ("ShareFetch", After, "crash-client", Service),
    (INPUT, Before, "aborted-input", Service),
    ("EndTxn", Before, "zombie", Service),
    ("Produce", Before, "reject MESSAGE_TOO_LARGE", Service),
    (FINISHED, Before, "restart-service", Service),
    ("EndTxn", After, "lose-response", AnyProgram),
    ("EndTxn", After, "delay-response 3000", AnyProgram),
    ("EndTxn", After, "crash-broker", AnyProgram),
    ("Produce", After, "lose-response", AnyProgram),
    ("EndTxn", Before, EXPIRE_TRANSACTION, AnyProgram),
    ("EndTxn", After, "crash-client", Service),
    ("Produce", After, "crash-client", Service),
    ("TxnOffsetCommit", Before, "crash-client", Service),
    ("TxnOffsetCommit", After, "crash-client", Service),
    (INPUT, Before, "open-input", Service),
    ("Produce", Before, LATE_KILL, Service),
    ("Produce", Before, "zombie", Service),
    ("OffsetCommit", Before, "zombie", Service),
    ("TxnOffsetCommit", Before, "zombie", Service),
    ("Produce", Before, "second-instance", Service),
    ("OffsetCommit", Before, "second-instance", Service),
    ("EndTxn", Before, "second-instance", Service),
    ("Produce", Before, "crash-broker 6000", Service),
    ("OffsetCommit", After, "lose-response", AnyProgram),
    ("TxnOffsetCommit", After, "lose-response", AnyProgram),
    ("Produce", Before, EXPIRE_SESSION, AnyProgram),
    ("EndTxn", Before, "lose-request", AnyProgram),
    ("Produce", Before, "crash-broker", AnyProgram),
    ("OffsetCommit", Before, EXPIRE_SESSION, AnyProgram),
    ("TxnOffsetCommit", Before, EXPIRE_SESSION, AnyProgram),
    ("OffsetCommit", Before, "lose-request", AnyProgram),
    ("ShareAcknowledge", Before, "lose-request", AnyProgram),
    ("ShareFetch", Before, "lose-request", AnyProgram),
    ("ShareAcknowledge", After, "lose-response", AnyProgram),
    ("ShareFetch", After, "lose-response", AnyProgram),
    ("ShareAcknowledge", Before, "crash-broker", AnyProgram),
    ("ShareFetch", Before, "crash-broker", AnyProgram),
    ("ShareAcknowledge", Before, EXPIRE_SESSION, AnyProgram),
    ("ShareFetch", Before, EXPIRE_SESSION, AnyProgram),
    ("Produce", After, "reject REQUEST_TIMED_OUT", AnyProgram),
    ("EndTxn", Before, "reject NOT_COORDINATOR", AnyProgram),
    ("InitProducerId", After, "lose-response", AnyProgram),
    ("Produce", Before, "lose-request", AnyProgram),
    ("Produce", Before, "delay-request 3000", AnyProgram),
    ("TxnOffsetCommit", Before, "lose-request", AnyProgram),
    ("AddPartitionsToTxn", After, "lose-response", AnyProgram),
    ("AddOffsetsToTxn", After, "lose-response", AnyProgram),
    ("JoinGroup", After, "lose-response", AnyProgram),
    ("SyncGroup", After, "lose-response", AnyProgram),
    ("ConsumerGroupHeartbeat", After, "lose-response", AnyProgram),
    ("ShareGroupHeartbeat", After, "lose-response", AnyProgram),
    ("StreamsGroupHeartbeat", After, "lose-response", AnyProgram),
    ("Heartbeat", Before, EXPIRE_SESSION, AnyProgram),
    ("ConsumerGroupHeartbeat", Before, EXPIRE_SESSION, AnyProgram),
    ("StreamsGroupHeartbeat", Before, EXPIRE_SESSION, AnyProgram),
    ("OffsetFetch", After, "lose-response", AnyProgram),
    ("InitProducerId", Before, "crash-broker", AnyProgram),
    ("Fetch", Before, "crash-broker", AnyProgram),
    ("Fetch", After, "lose-response", AnyProgram),
    ("FindCoordinator", After, "lose-response", AnyProgram),
    ("Metadata", After, "lose-response", AnyProgram),
    ("EndTxn", After, "hang-response", SlowInService),
    ("Produce", After, "hang-response", SlowInService),
    ("OffsetCommit", After, "hang-response", SlowInService),
    ("Produce", Before, "outage", SlowInService),
];

/// The sender of a request, identified by the name that is most likely to be stable across runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum RequestOwner<'a> {
    Id(&'a str),
    Group(&'a str),
    Client(&'a str),
}

impl<'a> RequestOwner<'a> {
    fn of(request: &'a RequestInfo) -> Self {
        match (&request.id, &request.group) {
            (Some(id), _) => Self::Id(id),
            (None, Some(group)) => Self::Group(group),
            (None, None) => Self::Client(&request.client),
        }
    }

    /// Returns whether the name looks randomly generated, and would therefore differ in the next
    /// run.
    fn is_random(self) -> bool {
        let (Self::Id(name) | Self::Group(name) | Self::Client(name)) = self;
        name.split(|letter: char| !letter.is_ascii_alphanumeric()).any(|word| {
            word.len() >= RANDOM_DIGITS
                && word.chars().all(|letter| letter.is_ascii_hexdigit())
                && word.chars().any(|letter| letter.is_ascii_digit())
        })
    }

    fn restrict(self, mut fault: Fault) -> Fault {
        match self {
            Self::Id(id) => fault.at.id = Some(id.to_owned()),
            Self::Group(group) => fault.at.group = Some(group.to_owned()),
            Self::Client(client) => fault.at.client = Some(client.to_owned()),
        }
        fault
    }
}

/// The length at which a run of hexadecimal digits counts as random. The first group of a UUID has
/// this length.
const RANDOM_DIGITS: usize = 8;

/// The rehearsal's choice among the fault points.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PointSelection<'a> {
    is_service: bool,
    has_input: bool,
    tries_all: bool,
    skipped_kinds: &'a [String],
}

impl<'a> PointSelection<'a> {
    pub(super) fn of(plan: &'a RehearsalPlan) -> Self {
        Self {
            is_service: plan.service.is_some(),
            has_input: !plan.inputs.is_empty(),
            tries_all: plan.tries_all_points,
            skipped_kinds: &plan.skipped_kinds,
        }
    }
}

/// Requests of one API and sender are equivalent if they follow the same kind of write and concern
/// the same topics, as the iterations of a processing loop do.
type RequestClass = (&'static str, BTreeSet<String>);

/// Returns whether a fault waits for a client's timeout.
pub(super) fn is_slow(fault: &Fault) -> bool {
    matches!(kind_of(fault), Some(Kind::HangRequest | Kind::HangResponse | Kind::Outage))
}

/// Returns one fault per fault point, in the order in which to try them. Every kind of fault is
/// tried once before any kind is repeated.
pub(super) fn points(
    events: &[TimedEvent],
    traffic: &Traffic,
    selection: PointSelection<'_>,
) -> Vec<Fault> {
    let mut requests = BTreeMap::<&str, Vec<(RequestOwner<'_>, Option<RequestClass>)>>::new();
    for timed in events {
        if let Event::Request(request) = &timed.event
            && !traffic.exempt.contains(&key_of(request))
        {
            requests
                .entry(request.api)
                .or_default()
                .push((RequestOwner::of(request), class_of(request, traffic)));
        }
    }
    let mut rounds = BTreeMap::new();
    for (kind, &(api, when, action, scope)) in FAULT_TEMPLATES.iter().enumerate() {
        let fault = match when {
            Before if api == INPUT || api == FINISHED => Fault::now(action),
            Before => Fault::at_request(api, action),
            After => Fault::at_response(api, action),
        };
        if (scope != AnyProgram && !selection.is_service)
            || is_among(&fault, selection.skipped_kinds)
        {
            continue;
        }
        let mut faults = match requests.get(api) {
            Some(requests) => occurrences(&fault, requests, selection),
            None if api == FINISHED || (api == INPUT && selection.has_input) => vec![fault],
            None => continue,
        };
        if (scope == SlowInService || action == LATE_KILL) && !selection.tries_all {
            faults.truncate(1);
        }
        for (round, fault) in faults.into_iter().enumerate() {
            // The key sorts slow faults last, and each kind's first fault before any second one.
            rounds.insert((scope == SlowInService, round, kind), fault);
        }
    }
    let mut points: Vec<Fault> = rounds.into_values().collect();
    let quick = points.iter().filter(|fault| !is_slow(fault)).count();
    // These alternate with the faults at the broker.
    for (index, fault) in dependency_points(traffic, selection).into_iter().enumerate() {
        points.insert(index + index.min(quick), fault);
    }
    points
}

/// Returns the faults at the exchanges with dependencies. The last exchanges are tried first,
/// because the first ones are often a handshake.
fn dependency_points(traffic: &Traffic, selection: PointSelection<'_>) -> Vec<Fault> {
    let counts: BTreeMap<&str, u64> =
        traffic.exchanges.iter().map(|it| (it.dependency.as_str(), it.nth)).collect();
    let limit = if selection.tries_all { usize::MAX } else { KILLS_PER_CLASS };
    let mut rounds = BTreeMap::new();
    for (name, count) in counts {
        let trigger = format!("{DEPENDENCY_PREFIX}{name}");
        let faults = [
            Fault::at_response(&trigger, "crash-client"),
            Fault::at_response(&trigger, "lose-response"),
            Fault::at_request(&trigger, "crash-client"),
        ];
        let last: Vec<u64> = (1..=count).rev().take(EXCHANGES_PER_RECORD).collect();
        let others = bisection_order(count).into_iter().filter(|nth| !last.contains(nth));
        for (round, nth) in last.iter().copied().chain(others).take(limit).enumerate() {
            for (kind, fault) in faults.iter().enumerate() {
                rounds.insert((round, kind, name), fault.clone().nth(nth));
            }
        }
    }
    rounds.into_values().filter(|fault| !is_among(fault, selection.skipped_kinds)).collect()
}

/// Returns the class of a write, and `None` for other requests.
fn class_of(request: &RequestInfo, traffic: &Traffic) -> Option<RequestClass> {
    let index = traffic.write_index(request)?;
    let write = &traffic.writes[index];
    let previous = match traffic.writes[..index].last().map(|earlier| earlier.request.api) {
        // The first iteration follows InitProducerId, and the others follow the end of an iteration.
        None
        | Some("InitProducerId" | "EndTxn" | "OffsetCommit" | "ShareAcknowledge" | "ShareFetch") => {
            ""
        }
        Some(api) => api,
    };
    let topics = write.batches().iter().map(|batch| batch.partition.topic.to_string()).collect();
    Some((previous, topics))
}

/// Returns the fault at the first and last of each class of requests, or at more for a kill.
fn occurrences(
    fault: &Fault,
    requests: &[(RequestOwner<'_>, Option<RequestClass>)],
    selection: PointSelection<'_>,
) -> Vec<Fault> {
    let owners: BTreeSet<RequestOwner<'_>> = requests.iter().map(|(owner, _)| *owner).collect();
    // Filter by owner only if there are several owners and all their names are stable across runs.
    let filters_by_owner = owners.len() > 1 && !owners.iter().any(|owner| owner.is_random());
    // A trigger counts the requests of its owner, whatever their class.
    let mut counts = BTreeMap::<_, u64>::new();
    let mut classes = BTreeMap::<_, Vec<u64>>::new();
    for (owner, class) in requests {
        let owner = filters_by_owner.then_some(*owner);
        let count = counts.entry(owner).or_default();
        *count += 1;
        classes.entry((owner, class)).or_default().push(*count);
    }
    let mut faults = Vec::new();
    for ((owner, class), numbers) in classes {
        let limit = match class {
            _ if selection.tries_all => usize::MAX,
            Some(_) if ServiceAction::of(fault) == Some(ServiceAction::Kill) => KILLS_PER_CLASS,
            Some(_) => 2,
            None => 1,
        };
        let fault = owner.map_or(fault.clone(), |owner| owner.restrict(fault.clone()));
        let positions = bisection_order(numbers.len() as u64);
        for (round, position) in positions.into_iter().take(limit).enumerate() {
            let nth = numbers[position as usize - 1];
            faults.push((round, fault.clone().nth(nth)));
        }
    }
    faults.sort_by_key(|(round, fault)| (*round, fault.nth));
    faults.into_iter().map(|(_, fault)| fault).collect()
}

/// Returns `1..=count` in bisection order: the first, the last, then the values between them at
/// ever finer intervals.
fn bisection_order(count: u64) -> Vec<u64> {
    let mut order = Vec::new();
    let mut seen = BTreeSet::new();
    let mut parts = 1;
    while seen.len() as u64 != count {
        for part in 0..=parts {
            let nth = 1 + (count - 1) * part / parts;
            let is_new = seen.insert(nth);
            if is_new {
                order.push(nth);
            }
        }
        parts *= 2;
    }
    order
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(api: &'static str, client: &str) -> TimedEvent {
        let info = RequestInfo {
            client: client.into(),
            connection: 1,
            api,
            nth: 1,
            id: None,
            group: None,
        };
        TimedEvent { at_us: 0, event: Event::Request(info) }
    }

    fn points(events: &[TimedEvent]) -> Vec<Fault> {
        super::points(
            events,
            &Traffic::default(),
            PointSelection { tries_all: true, ..PointSelection::default() },
        )
    }

    #[test]
    fn service_is_killed_first_and_waits_for_timeouts_last() {
        let events = ["Produce", "OffsetCommit"].map(|api| request(api, "a"));
        let points = super::points(
            &events,
            &Traffic::default(),
            PointSelection { is_service: true, ..PointSelection::default() },
        );
        assert_eq!(points[0], Fault::at_request("OffsetCommit", "crash-client"));
        assert!(points.iter().skip_while(|fault| !is_slow(fault)).all(is_slow));
        assert_eq!(points.last(), Some(&Fault::at_request("Produce", "outage")));
    }

    #[test]
    fn repeated_requests_do_not_add_fault_points() {
        let count = |requests| {
            super::points(
                &vec![request("Fetch", "a"); requests],
                &Traffic::default(),
                PointSelection::default(),
            )
            .len()
        };
        assert_eq!((count(1), count(500)), (2, 2));
    }

    #[test]
    fn lost_end_txn_response_is_first_and_every_request_is_covered() {
        let events: Vec<_> = ["InitProducerId", "Produce", "EndTxn", "Produce", "EndTxn"]
            .map(|api| request(api, "a"))
            .into();
        let points = points(&events);
        assert_eq!(points[0], Fault::at_response("EndTxn", "lose-response"));
        assert!(points.contains(&Fault::at_response("EndTxn", "lose-response").nth(2)));
        let distinct: BTreeSet<_> = points.iter().map(|fault| format!("{fault:?}")).collect();
        assert_eq!(distinct.len(), points.len());
    }

    #[test]
    fn faults_are_filtered_by_client_when_there_are_several() {
        let points = points(&[request("EndTxn", "a"), request("EndTxn", "b")]);
        assert_eq!(points[0], Fault::at_response("EndTxn", "lose-response").of_client("a"));
        assert!(points.contains(&Fault::at_response("EndTxn", "lose-response").of_client("b")));
    }

    #[test]
    fn random_client_ids_are_not_used_as_filters() {
        let names = ["app-6f1d2c3b-9a7e-4b21", "app-0b9e8d7c-1a2b-4c3d"];
        let points = points(&names.map(|name| request("EndTxn", name)));
        assert_eq!(points[0], Fault::at_response("EndTxn", "lose-response"));
        assert!(points.contains(&Fault::at_response("EndTxn", "lose-response").nth(2)));
        assert!(!RequestOwner::Client("payments-service-1").is_random());
    }

    #[test]
    fn occurrences_are_tried_in_bisection_order() {
        assert_eq!(bisection_order(1), [1]);
        assert_eq!(bisection_order(5), [1, 5, 3, 2, 4]);
        assert_eq!(bisection_order(100)[..3], [1, 100, 50]);
        assert_eq!(bisection_order(100).len(), 100);
    }
}
