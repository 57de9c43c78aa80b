//! Where a fault can fall, by the requests of a run without any.

use std::collections::{BTreeMap, BTreeSet};

use crate::fault_injection::{Event, Fault, Happened, Passed};

/// Longer than a transaction may be open.
const TRANSACTION_OVER: &str = "advance 960000";
/// Longer than a member of a group may be silent, by most clients' defaults.
const SESSION_OVER: &str = "advance 50000";

/// Before or after what a request does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum When {
    Before,
    After,
}

/// What is tried at a request of each kind; the most telling first, over all kinds.
const TELLING: &[(&str, When, &str)] = &[
    ("EndTxn", When::After, "drop"),
    ("EndTxn", When::After, "delay 3000"),
    ("EndTxn", When::After, "crash"),
    ("Produce", When::After, "drop"),
    ("EndTxn", When::Before, TRANSACTION_OVER),
    ("OffsetCommit", When::After, "drop"),
    ("TxnOffsetCommit", When::After, "drop"),
    ("Produce", When::Before, SESSION_OVER),
    ("EndTxn", When::Before, "drop"),
    ("Produce", When::Before, "crash"),
    ("OffsetCommit", When::Before, SESSION_OVER),
    ("TxnOffsetCommit", When::Before, SESSION_OVER),
    ("OffsetCommit", When::Before, "drop"),
    ("Produce", When::After, "refuse REQUEST_TIMED_OUT"),
    ("EndTxn", When::Before, "refuse NOT_COORDINATOR"),
    ("InitProducerId", When::After, "drop"),
    ("Produce", When::Before, "drop"),
    ("Produce", When::Before, "delay 3000"),
    ("TxnOffsetCommit", When::Before, "drop"),
    ("AddPartitionsToTxn", When::After, "drop"),
    ("AddOffsetsToTxn", When::After, "drop"),
    ("JoinGroup", When::After, "drop"),
    ("SyncGroup", When::After, "drop"),
    ("ConsumerGroupHeartbeat", When::After, "drop"),
    ("Heartbeat", When::Before, SESSION_OVER),
    ("ConsumerGroupHeartbeat", When::Before, SESSION_OVER),
    ("OffsetFetch", When::After, "drop"),
    ("InitProducerId", When::Before, "crash"),
    ("Fetch", When::Before, "crash"),
    ("Fetch", When::After, "drop"),
    ("FindCoordinator", When::After, "drop"),
    ("Metadata", When::After, "drop"),
];

/// Whose request it is: what stays the same from run to run, as far as there is something.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Who<'a> {
    Id(&'a str),
    Group(&'a str),
    Client(&'a str),
}

impl<'a> Who<'a> {
    fn of(request: &'a Passed) -> Self {
        match (&request.id, &request.group) {
            (Some(id), _) => Self::Id(id),
            (None, Some(group)) => Self::Group(group),
            (None, None) => Self::Client(&request.client),
        }
    }

    /// Whether the name is made up anew by each process, as far as that can be seen.
    fn is_random(self) -> bool {
        let (Self::Id(name) | Self::Group(name) | Self::Client(name)) = self;
        name.split(|letter: char| !letter.is_ascii_alphanumeric()).any(|word| {
            word.len() >= RANDOM_DIGITS
                && word.chars().all(|letter| letter.is_ascii_hexdigit())
                && word.chars().any(|letter| letter.is_ascii_digit())
        })
    }

    fn narrow(self, mut fault: Fault) -> Fault {
        match self {
            Self::Id(id) => fault.at.id = Some(id.to_owned()),
            Self::Group(group) => fault.at.group = Some(group.to_owned()),
            Self::Client(client) => fault.at.client = Some(client.to_owned()),
        }
        fault
    }
}

/// Hexadecimal digits in a row that are no word: the first part of a UUID has as many.
const RANDOM_DIGITS: usize = 8;

/// One fault for each point, in the order in which they are to be tried: first something of every kind.
pub(super) fn points(events: &[Happened]) -> Vec<Fault> {
    let mut counts: BTreeMap<&str, BTreeMap<Who<'_>, u64>> = BTreeMap::new();
    for happened in events {
        if let Event::Request(request) = &happened.event {
            *counts.entry(request.api).or_default().entry(Who::of(request)).or_default() += 1;
        }
    }
    let mut rounds: BTreeMap<(usize, usize), Fault> = BTreeMap::new();
    for (kind, (api, when, act)) in TELLING.iter().enumerate() {
        let Some(all) = counts.get(api) else { continue };
        // Who is alone needs no name; nor has one who is called otherwise the next time.
        let is_named = all.len() > 1 && !all.keys().any(|who| who.is_random());
        let total = [(None, all.values().sum())];
        let each = all.iter().map(|(who, count)| (Some(*who), *count));
        let places: Vec<_> = if is_named { each.collect() } else { total.into() };
        let mut round = 0;
        for (who, count) in places {
            for nth in spread(count) {
                let fault = match when {
                    When::Before => Fault::at_request(api, act),
                    When::After => Fault::at_answer(api, act),
                };
                let fault = who.map_or(fault.clone(), |who| who.narrow(fault));
                rounds.insert((round, kind), fault.nth(nth));
                round += 1;
            }
        }
    }
    rounds.into_values().collect()
}

/// The numbers up to this one: the first, the last, then what is between them, ever finer.
fn spread(count: u64) -> Vec<u64> {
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

    fn request(api: &'static str, client: &str) -> Happened {
        let passed =
            Passed { client: client.into(), connection: 1, api, nth: 1, id: None, group: None };
        Happened { at_us: 0, event: Event::Request(passed) }
    }

    #[test]
    fn a_lost_answer_to_a_commit_comes_first_and_every_request_has_its_turn() {
        let events: Vec<_> = ["InitProducerId", "Produce", "EndTxn", "Produce", "EndTxn"]
            .map(|api| request(api, "a"))
            .into();
        let points = points(&events);
        assert_eq!(points[0], Fault::at_answer("EndTxn", "drop"));
        assert!(points.contains(&Fault::at_answer("EndTxn", "drop").nth(2)));
        let distinct: BTreeSet<_> = points.iter().map(|fault| format!("{fault:?}")).collect();
        assert_eq!(distinct.len(), points.len());
    }

    #[test]
    fn clients_are_told_apart_where_there_are_several() {
        let points = points(&[request("EndTxn", "a"), request("EndTxn", "b")]);
        assert_eq!(points[0], Fault::at_answer("EndTxn", "drop").of_client("a"));
        assert!(points.contains(&Fault::at_answer("EndTxn", "drop").of_client("b")));
    }

    #[test]
    fn names_that_differ_each_time_are_not_waited_for() {
        let names = ["app-6f1d2c3b-9a7e-4b21", "app-0b9e8d7c-1a2b-4c3d"];
        let points = points(&names.map(|name| request("EndTxn", name)));
        assert_eq!(points[0], Fault::at_answer("EndTxn", "drop"));
        assert!(points.contains(&Fault::at_answer("EndTxn", "drop").nth(2)));
        assert!(!Who::Client("payments-service-1").is_random());
    }

    #[test]
    fn numbers_are_spread() {
        assert_eq!(spread(1), [1]);
        assert_eq!(spread(5), [1, 5, 3, 2, 4]);
        assert_eq!(spread(100)[..3], [1, 100, 50]);
        assert_eq!(spread(100).len(), 100);
    }
}
