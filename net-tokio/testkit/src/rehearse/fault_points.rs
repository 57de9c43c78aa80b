//! Derives the fault points from the requests of a run without faults.

use std::collections::{BTreeMap, BTreeSet};

use crate::fault_injection::{Event, Fault, RequestInfo, TimedEvent};

/// Advances the clock past the default `transaction.max.timeout.ms`.
const EXPIRE_TRANSACTION: &str = "advance 960000";
/// Advances the clock past the default session timeout of most clients.
const EXPIRE_SESSION: &str = "advance 50000";

/// Whether a fault fires before or after the request takes effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FaultTiming {
    Before,
    After,
}

/// The faults to try for each API, starting with those most likely to expose a bug.
const FAULT_TEMPLATES: &[(&str, FaultTiming, &str)] = &[
    ("EndTxn", FaultTiming::After, "drop"),
    ("EndTxn", FaultTiming::After, "delay 3000"),
    ("EndTxn", FaultTiming::After, "crash"),
    ("Produce", FaultTiming::After, "drop"),
    ("EndTxn", FaultTiming::Before, EXPIRE_TRANSACTION),
    ("OffsetCommit", FaultTiming::After, "drop"),
    ("TxnOffsetCommit", FaultTiming::After, "drop"),
    ("Produce", FaultTiming::Before, EXPIRE_SESSION),
    ("EndTxn", FaultTiming::Before, "drop"),
    ("Produce", FaultTiming::Before, "crash"),
    ("OffsetCommit", FaultTiming::Before, EXPIRE_SESSION),
    ("TxnOffsetCommit", FaultTiming::Before, EXPIRE_SESSION),
    ("OffsetCommit", FaultTiming::Before, "drop"),
    ("Produce", FaultTiming::After, "reject REQUEST_TIMED_OUT"),
    ("EndTxn", FaultTiming::Before, "reject NOT_COORDINATOR"),
    ("InitProducerId", FaultTiming::After, "drop"),
    ("Produce", FaultTiming::Before, "drop"),
    ("Produce", FaultTiming::Before, "delay 3000"),
    ("TxnOffsetCommit", FaultTiming::Before, "drop"),
    ("AddPartitionsToTxn", FaultTiming::After, "drop"),
    ("AddOffsetsToTxn", FaultTiming::After, "drop"),
    ("JoinGroup", FaultTiming::After, "drop"),
    ("SyncGroup", FaultTiming::After, "drop"),
    ("ConsumerGroupHeartbeat", FaultTiming::After, "drop"),
    ("Heartbeat", FaultTiming::Before, EXPIRE_SESSION),
    ("ConsumerGroupHeartbeat", FaultTiming::Before, EXPIRE_SESSION),
    ("OffsetFetch", FaultTiming::After, "drop"),
    ("InitProducerId", FaultTiming::Before, "crash"),
    ("Fetch", FaultTiming::Before, "crash"),
    ("Fetch", FaultTiming::After, "drop"),
    ("FindCoordinator", FaultTiming::After, "drop"),
    ("Metadata", FaultTiming::After, "drop"),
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

/// Returns one fault per fault point, in the order in which to try them. Every kind of fault is
/// tried once before any kind is repeated.
pub(super) fn points(events: &[TimedEvent]) -> Vec<Fault> {
    let mut counts: BTreeMap<&str, BTreeMap<RequestOwner<'_>, u64>> = BTreeMap::new();
    for timed in events {
        if let Event::Request(request) = &timed.event {
            *counts
                .entry(request.api)
                .or_default()
                .entry(RequestOwner::of(request))
                .or_default() += 1;
        }
    }
    let mut rounds: BTreeMap<(usize, usize), Fault> = BTreeMap::new();
    for (kind, (api, when, action)) in FAULT_TEMPLATES.iter().enumerate() {
        let Some(all) = counts.get(api) else { continue };
        // Filter by owner only if there are several owners and all their names are stable across
        // runs.
        let filters_by_owner = all.len() > 1 && !all.keys().any(|owner| owner.is_random());
        let total = [(None, all.values().sum())];
        let each = all.iter().map(|(owner, count)| (Some(*owner), *count));
        let targets: Vec<_> = if filters_by_owner { each.collect() } else { total.into() };
        let mut round = 0;
        for (owner, count) in targets {
            for nth in bisection_order(count) {
                let fault = match when {
                    FaultTiming::Before => Fault::at_request(api, action),
                    FaultTiming::After => Fault::at_response(api, action),
                };
                let fault = owner.map_or(fault.clone(), |owner| owner.restrict(fault));
                rounds.insert((round, kind), fault.nth(nth));
                round += 1;
            }
        }
    }
    rounds.into_values().collect()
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
            if seen.insert(nth) {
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

    #[test]
    fn lost_end_txn_response_is_first_and_every_request_is_covered() {
        let events: Vec<_> = ["InitProducerId", "Produce", "EndTxn", "Produce", "EndTxn"]
            .map(|api| request(api, "a"))
            .into();
        let points = points(&events);
        assert_eq!(points[0], Fault::at_response("EndTxn", "drop"));
        assert!(points.contains(&Fault::at_response("EndTxn", "drop").nth(2)));
        let distinct: BTreeSet<_> = points.iter().map(|fault| format!("{fault:?}")).collect();
        assert_eq!(distinct.len(), points.len());
    }

    #[test]
    fn faults_are_filtered_by_client_when_there_are_several() {
        let points = points(&[request("EndTxn", "a"), request("EndTxn", "b")]);
        assert_eq!(points[0], Fault::at_response("EndTxn", "drop").of_client("a"));
        assert!(points.contains(&Fault::at_response("EndTxn", "drop").of_client("b")));
    }

    #[test]
    fn random_client_ids_are_not_used_as_filters() {
        let names = ["app-6f1d2c3b-9a7e-4b21", "app-0b9e8d7c-1a2b-4c3d"];
        let points = points(&names.map(|name| request("EndTxn", name)));
        assert_eq!(points[0], Fault::at_response("EndTxn", "drop"));
        assert!(points.contains(&Fault::at_response("EndTxn", "drop").nth(2)));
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
