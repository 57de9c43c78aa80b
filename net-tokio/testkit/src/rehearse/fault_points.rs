//! Derives the fault points from the requests of a run without faults.

use std::collections::{BTreeMap, BTreeSet};

use verdict_faults::Fault as Kind;

use self::FaultTiming::{After, Before};
use self::Scope::{AnyProgram, Service};
use super::action::DEPENDENCY_PREFIX;
use super::action::{LATE_KILL, SHORT_KILL, ServiceAction, fault_names, is_among, kind_of};
use super::plan::RehearsalPlan;
use super::traffic::{Traffic, key_of};
use super::transaction_classes::TransactionClass;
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
const KILLS_PER_CLASS: usize = 16;
/// The number of exchanges with a dependency at which faults are tried.
const SAMPLED_EXCHANGES: usize = 8;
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
}

/// The faults to try for each API, starting with those most likely to expose a bug.
const FAULT_TEMPLATES: &[(&str, FaultTiming, &str, Scope)] = &[
    ("OffsetCommit", Before, SHORT_KILL, Service),
    ("Produce", Before, SHORT_KILL, Service),
    ("EndTxn", Before, SHORT_KILL, Service),
    ("OffsetCommit", After, SHORT_KILL, Service),
    ("ShareAcknowledge", Before, SHORT_KILL, Service),
    ("ShareFetch", Before, SHORT_KILL, Service),
    ("ShareAcknowledge", After, SHORT_KILL, Service),
    ("ShareFetch", After, SHORT_KILL, Service),
    (INPUT, Before, "aborted-input", Service),
    ("EndTxn", Before, "zombie", Service),
    ("Produce", Before, "reject MESSAGE_TOO_LARGE", Service),
    (FINISHED, Before, "restart-service", Service),
    ("EndTxn", After, "lose-response", AnyProgram),
    ("EndTxn", After, "delay-response 3000", AnyProgram),
    ("EndTxn", After, "crash-broker", AnyProgram),
    ("Produce", After, "lose-response", AnyProgram),
    ("EndTxn", Before, EXPIRE_TRANSACTION, AnyProgram),
    ("EndTxn", After, SHORT_KILL, Service),
    ("Produce", After, SHORT_KILL, Service),
    ("TxnOffsetCommit", Before, SHORT_KILL, Service),
    ("TxnOffsetCommit", After, SHORT_KILL, Service),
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
    ("EndTxn", After, "hang-response", AnyProgram),
    ("EndTxn", Before, "hang-request", AnyProgram),
    ("Produce", After, "hang-response", AnyProgram),
    ("OffsetCommit", After, "hang-response", AnyProgram),
    ("Produce", Before, "outage", Service),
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

    fn is_random(self) -> bool {
        let (Self::Id(name) | Self::Group(name) | Self::Client(name)) = self;
        is_random_name(name)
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

/// Returns whether a name looks randomly generated, and would therefore differ in the next run.
pub(super) fn is_random_name(name: &str) -> bool {
    name.split(|letter: char| !letter.is_ascii_alphanumeric()).any(|word| {
        // Kafka Streams numbers its topics with ten digits.
        word.len() >= RANDOM_DIGITS
            && !word.starts_with("00000")
            && word.chars().all(|letter| letter.is_ascii_hexdigit())
            && word.chars().any(|letter| letter.is_ascii_digit())
    })
}

/// The length at which a run of hexadecimal digits counts as random. The first group of a UUID has
/// this length.
const RANDOM_DIGITS: usize = 8;

/// The rehearsal's choice among the fault points.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PointSelection<'a> {
    pub(super) is_service: bool,
    pub(super) has_input: bool,
    pub(super) brokers: usize,
    pub(super) tries_all: bool,
    pub(super) skipped_kinds: &'a [String],
    /// The class of each write's transaction.
    pub(super) transactions: &'a [Option<TransactionClass>],
}

impl<'a> PointSelection<'a> {
    pub(super) fn of(
        plan: &'a RehearsalPlan,
        transactions: &'a [Option<TransactionClass>],
    ) -> Self {
        Self {
            is_service: plan.service.is_some(),
            has_input: !plan.inputs.is_empty(),
            brokers: plan.brokers(),
            tries_all: plan.tries_all_points,
            skipped_kinds: &plan.skipped_kinds,
            transactions,
        }
    }
}

/// Requests of one API and sender are equivalent if they follow the same kind of write, concern the
/// same topics and are in equivalent transactions, as the iterations of a processing loop are.
type RequestClass = (&'static str, BTreeSet<String>, Option<TransactionClass>);

/// Returns whether a fault waits for a timeout of the client or the broker.
pub(super) fn is_slow(fault: &Fault) -> bool {
    matches!(kind_of(fault), Some(Kind::HangRequest | Kind::HangResponse | Kind::Outage))
        || ServiceAction::of(fault) == Some(ServiceAction::Kill)
}

/// Returns the names of the kinds of faults that have no fault point, although the user has not skipped them.
pub(super) fn kinds_without_points(
    points: &[Fault],
    skipped_kinds: &[String],
) -> Vec<&'static str> {
    let mut names = fault_names();
    names.retain(|name| {
        let faults = [Fault::at_request("*", name), Fault::at_response("*", name)];
        !faults.iter().any(|fault| is_among(fault, skipped_kinds))
            && !points.iter().filter_map(kind_of).any(|kind| kind.name() == *name)
    });
    names
}

/// Returns a kill at the same trigger that leaves the sessions and transactions of its process behind.
fn as_real_kill(fault: &Fault) -> Fault {
    Fault { act: Kind::CrashClient.name().to_owned(), ..fault.clone() }
}

/// Returns one fault per fault point, in the order in which to try them. Every kind of fault is
/// tried once before any kind is repeated, and the slow ones are tried last.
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
                .push((RequestOwner::of(request), class_of(request, traffic, selection)));
        }
    }
    let mut real_kills = Vec::new();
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
        let is_tried_once = is_slow(&fault) || action == LATE_KILL;
        if action == SHORT_KILL
            && let Some(requests) = requests.get(api)
        {
            let kill = as_real_kill(&fault);
            if selection.tries_all {
                real_kills.extend(occurrences(&kill, requests, selection));
            } else {
                real_kills.push(at_last_request(&kill, requests));
            }
        }
        let mut faults = match requests.get(api) {
            Some(requests) => occurrences(&fault, requests, selection),
            None if api == FINISHED || (api == INPUT && selection.has_input) => vec![fault],
            None => continue,
        };
        if is_tried_once && !selection.tries_all {
            faults.truncate(1);
        }
        for (round, fault) in faults.into_iter().enumerate() {
            // The key sorts each kind's first fault before any second one.
            rounds.insert((round, kind), fault);
        }
    }
    let (slow, mut points): (Vec<Fault>, Vec<Fault>) = rounds.into_values().partition(is_slow);
    let quick = points.len();
    let (slow_at_dependencies, at_dependencies): (Vec<Fault>, Vec<Fault>) =
        dependency_points(traffic, selection).into_iter().partition(is_slow);
    // These alternate with the faults at the broker.
    for (index, fault) in at_dependencies.into_iter().enumerate() {
        points.insert(index + index.min(quick), fault);
    }
    [points, real_kills, slow_at_dependencies, slow].concat()
}

/// Returns the faults at the exchanges with dependencies. The last exchanges are tried first,
/// because the first ones are often a handshake.
fn dependency_points(traffic: &Traffic, selection: PointSelection<'_>) -> Vec<Fault> {
    let counts: BTreeMap<&str, u64> =
        traffic.exchanges.iter().map(|it| (it.dependency.as_str(), it.nth)).collect();
    let limit = if selection.tries_all { usize::MAX } else { SAMPLED_EXCHANGES };
    let mut real_kills = Vec::new();
    let mut rounds = BTreeMap::new();
    for (name, count) in counts {
        let trigger = format!("{DEPENDENCY_PREFIX}{name}");
        let faults = [
            Fault::at_response(&trigger, SHORT_KILL),
            Fault::at_response(&trigger, "lose-response"),
            Fault::at_request(&trigger, SHORT_KILL),
            Fault::at_request(&trigger, "zombie"),
        ];
        // A last message without a response usually closes the connection during the shutdown.
        let answered =
            traffic.exchanges.iter().rfind(|it| it.dependency == name && it.response_us.is_some());
        for kill in faults.iter().rev().filter(|fault| fault.act == SHORT_KILL) {
            let last = answered.map_or(count, |it| it.nth);
            let first = if selection.tries_all { 1 } else { last };
            real_kills.extend((first..=last).rev().map(|nth| as_real_kill(kill).nth(nth)));
        }
        let last: Vec<u64> = (1..=count).rev().take(EXCHANGES_PER_RECORD).collect();
        let others = bisection_order(count).into_iter().filter(|nth| !last.contains(nth));
        for (round, nth) in last.iter().copied().chain(others).take(limit).enumerate() {
            for (kind, fault) in faults.iter().enumerate() {
                rounds.insert((round, kind, name), fault.clone().nth(nth));
            }
        }
    }
    rounds
        .into_values()
        .chain(real_kills)
        .filter(|fault| !is_among(fault, selection.skipped_kinds))
        .collect()
}

/// Returns the class of a write, and `None` for other requests.
fn class_of(
    request: &RequestInfo,
    traffic: &Traffic,
    selection: PointSelection<'_>,
) -> Option<RequestClass> {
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
    Some((previous, topics, selection.transactions[index]))
}

/// Returns whether faults name the sender of their request. That requires several senders, whose names
/// are all stable across runs.
fn filters_by_owner(requests: &[(RequestOwner<'_>, Option<RequestClass>)]) -> bool {
    let owners: BTreeSet<RequestOwner<'_>> = requests.iter().map(|(owner, _)| *owner).collect();
    owners.len() > 1 && !owners.iter().any(|owner| owner.is_random())
}

fn at_last_request(fault: &Fault, requests: &[(RequestOwner<'_>, Option<RequestClass>)]) -> Fault {
    let (last, _) = requests.last().expect("an API is listed only with a request");
    if !filters_by_owner(requests) {
        return fault.clone().nth(requests.len() as u64);
    }
    let count = requests.iter().filter(|(owner, _)| owner == last).count();
    last.restrict(fault.clone()).nth(count as u64)
}

/// Returns the fault at the first and last of each class of requests, or at more for a kill.
fn occurrences(
    fault: &Fault,
    requests: &[(RequestOwner<'_>, Option<RequestClass>)],
    selection: PointSelection<'_>,
) -> Vec<Fault> {
    let filters_by_owner = filters_by_owner(requests);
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
            Some(_) if ServiceAction::of(fault) == Some(ServiceAction::ShortKill) => {
                KILLS_PER_CLASS
            }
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
pub(super) fn bisection_order(count: u64) -> Vec<u64> {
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
        TimedEvent { at_us: 0, broker: None, event: Event::Request(info) }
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
        assert_eq!(points[0], Fault::at_request("OffsetCommit", SHORT_KILL));
        assert!(points.iter().skip_while(|fault| !is_slow(fault)).all(is_slow));
        assert_eq!(points.last(), Some(&Fault::at_request("Produce", "outage")));
    }

    #[test]
    fn kills_at_the_last_request_of_each_api_wait_for_the_real_timeouts() {
        let events =
            ["Produce", "EndTxn", "Produce", "Produce", "EndTxn"].map(|api| request(api, "a"));
        let selection = PointSelection { is_service: true, ..PointSelection::default() };
        let mut kills = super::points(&events, &Traffic::default(), selection);
        kills.retain(|fault| ServiceAction::of(fault) == Some(ServiceAction::Kill));
        assert_eq!(
            kills,
            [
                Fault::at_request("Produce", "crash-client").nth(3),
                Fault::at_request("EndTxn", "crash-client").nth(2),
                Fault::at_response("EndTxn", "crash-client").nth(2),
                Fault::at_response("Produce", "crash-client").nth(3),
            ]
        );
    }

    #[test]
    fn all_points_include_a_real_kill_at_every_request() {
        let events = ["Produce"; 3].map(|api| request(api, "a"));
        let selection =
            PointSelection { is_service: true, tries_all: true, ..PointSelection::default() };
        let points = super::points(&events, &Traffic::default(), selection);
        for nth in 1..=3 {
            assert!(
                points.contains(&Fault::at_request("Produce", "crash-client").nth(nth)),
                "{nth}"
            );
        }
    }

    #[test]
    fn commit_of_a_program_that_exits_is_left_unanswered() {
        let points = points(&[request("EndTxn", "a")]);
        assert!(points.contains(&Fault::at_response("EndTxn", "hang-response")));
        assert!(points.contains(&Fault::at_request("EndTxn", "hang-request")));
    }

    #[test]
    fn kind_is_named_only_if_it_has_no_point_and_is_not_skipped() {
        let skipped = ["silence".to_owned(), "outage".to_owned()];
        let names = kinds_without_points(&[Fault::at_request("Produce", SHORT_KILL)], &skipped);
        assert!(names.contains(&"zombie") && names.contains(&"lose-response"), "{names:?}");
        for name in ["crash-client", "outage", "hang-request", "hang-response"] {
            assert!(!names.contains(&name), "{name}");
        }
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
        for name in ["payments-service-1", "totals-STORE-0000000002-changelog"] {
            assert!(!is_random_name(name), "{name}");
        }
    }

    #[test]
    fn occurrences_are_tried_in_bisection_order() {
        assert_eq!(bisection_order(1), [1]);
        assert_eq!(bisection_order(5), [1, 5, 3, 2, 4]);
        assert_eq!(bisection_order(100)[..3], [1, 100, 50]);
        assert_eq!(bisection_order(100).len(), 100);
    }
}
