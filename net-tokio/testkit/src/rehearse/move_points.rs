//! Derives the points at which a cluster moves a role or loses a broker, from a run without faults.

use std::collections::{BTreeMap, BTreeSet};

use verdict_core::types::TopicPartition;
use verdict_faults::Fault as Kind;

use super::action::is_among;
use super::fault_points::{PointSelection, bisection_order, is_random_name};
use super::traffic::{Traffic, key_of};
use super::transaction_classes::TransactionClass;
use crate::fault_injection::roles::Role;
use crate::fault_injection::{Event, Fault, LEADER_APIS, RequestInfo, TimedEvent};

/// The kinds of faults that a rehearsal tries only on a cluster.
pub(super) const CLUSTER_KINDS: [Kind; 3] =
    [Kind::MoveLeader, Kind::MoveCoordinator, Kind::Shutdown];

/// The requests that go to a leader or a coordinator, starting with those most likely to expose a bug.
const APIS: [&str; 18] = [
    "Produce",
    "AddPartitionsToTxn",
    "EndTxn",
    "AddOffsetsToTxn",
    "TxnOffsetCommit",
    "OffsetCommit",
    "ShareAcknowledge",
    "ShareFetch",
    "InitProducerId",
    "Fetch",
    "OffsetFetch",
    "ListOffsets",
    "JoinGroup",
    "SyncGroup",
    "Heartbeat",
    "ConsumerGroupHeartbeat",
    "ShareGroupHeartbeat",
    "StreamsGroupHeartbeat",
];
const TRANSACTION_APIS: [&str; 4] =
    ["InitProducerId", "AddPartitionsToTxn", "AddOffsetsToTxn", "EndTxn"];
/// The requests at which the broker of their role shuts down or crashes.
const TAKEOVER_APIS: [&str; 6] =
    ["Produce", "EndTxn", "TxnOffsetCommit", "OffsetCommit", "ShareAcknowledge", "Fetch"];
/// The downtime of a crashed broker. The service must go on without it.
const TAKEOVER_DOWNTIME_MS: u32 = 30_000;

/// A request to the broker that has one role.
struct Visit {
    role: Role,
    broker: usize,
    /// The trigger, with any action.
    trigger: Fault,
    /// Whether the role has the same name, and therefore the same broker, in every run.
    is_stable: bool,
}

/// Visits of one API are equivalent if they have the same values here.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct VisitClass {
    /// The topic, or the stable name of the coordinator.
    subject: String,
    broker: usize,
    /// `None` for a request that writes nothing.
    write: Option<WriteClass>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct WriteClass {
    transaction: Option<TransactionClass>,
    /// The brokers of the Produce requests that are sent in a row with this one.
    brokers: BTreeSet<usize>,
}

/// The requests that count for triggers, each with its broker.
pub(super) fn requests<'a>(
    events: &'a [TimedEvent],
    traffic: &Traffic,
) -> Vec<(&'a RequestInfo, usize)> {
    let all = events.iter().filter_map(|timed| match &timed.event {
        Event::Request(request) => Some((request, timed.broker.unwrap_or(0))),
        _ => None,
    });
    all.filter(|(request, _)| !traffic.exempt.contains(&key_of(request))).collect()
}

/// Returns the moves and takeovers in the order in which to try them.
pub(super) fn move_points(
    events: &[TimedEvent],
    traffic: &Traffic,
    selection: PointSelection<'_>,
) -> Vec<Fault> {
    let requests = requests(events, traffic);
    let writes = write_classes(&requests, traffic, selection);
    let mut rounds = BTreeMap::new();
    for (kind, api) in APIS.into_iter().enumerate() {
        let mut subjects = BTreeSet::new();
        for (class, visits) in visits_of(api, &requests, &writes, traffic) {
            let limit = match class.write {
                _ if selection.tries_all => usize::MAX,
                Some(_) => 2,
                None => 1,
            };
            let order = bisection_order(visits.len() as u64).into_iter().take(limit);
            for (round, position) in order.enumerate() {
                let moves = visits[position as usize - 1].moves(selection.brokers);
                rounds.entry((2 * round, kind)).or_insert_with(Vec::new).extend(moves);
            }
            if TAKEOVER_APIS.contains(&api) && subjects.insert(class.subject) {
                rounds.entry((1, kind)).or_insert_with(Vec::new).extend(visits[0].takeovers(api));
            }
        }
    }
    let all = rounds.into_values().flatten();
    all.filter(|fault| !is_among(fault, selection.skipped_kinds)).collect()
}

/// Returns the class of each request that writes, or that adds to a transaction, by its position.
fn write_classes(
    requests: &[(&RequestInfo, usize)],
    traffic: &Traffic,
    selection: PointSelection<'_>,
) -> BTreeMap<usize, (Option<TransactionClass>, BTreeSet<usize>)> {
    let mut classes = BTreeMap::new();
    // A request that adds to a transaction belongs to that of the next write with its id.
    let mut next_write = BTreeMap::new();
    for (position, (request, _)) in requests.iter().enumerate().rev() {
        if let Some(index) = traffic.write_index(request) {
            next_write.insert(&request.id, selection.transactions[index]);
        } else if !TRANSACTION_APIS.contains(&request.api) {
            continue;
        }
        classes.insert(position, (next_write.get(&request.id).copied().flatten(), BTreeSet::new()));
    }
    let positions: Vec<usize> = classes.keys().copied().collect();
    let is_produce = |position: &usize| requests[*position].0.api == "Produce";
    for row in positions.chunk_by(|one, other| is_produce(one) && is_produce(other)) {
        let brokers: BTreeSet<usize> = row.iter().map(|position| requests[*position].1).collect();
        for position in row.iter().filter(|position| is_produce(position)) {
            classes.entry(*position).and_modify(|(_, own)| own.clone_from(&brokers));
        }
    }
    classes
}

fn visits_of(
    api: &'static str,
    requests: &[(&RequestInfo, usize)],
    writes: &BTreeMap<usize, (Option<TransactionClass>, BTreeSet<usize>)>,
    traffic: &Traffic,
) -> BTreeMap<VisitClass, Vec<Visit>> {
    let of_api = || requests.iter().enumerate().filter(|(_, (request, _))| request.api == api);
    let roles_of = |request: &RequestInfo| -> Vec<Role> {
        if LEADER_APIS.contains(&api) {
            traffic.partitions_of(request).iter().cloned().map(Role::Leader).collect()
        } else if TRANSACTION_APIS.contains(&api) {
            request.id.iter().cloned().map(Role::TxnCoordinator).collect()
        } else {
            request.group.iter().cloned().map(Role::GroupCoordinator).collect()
        }
    };
    let mut counts = BTreeMap::<Role, u64>::new();
    let mut classes = BTreeMap::<_, Vec<Visit>>::new();
    for ((position, &(request, broker)), nth_of_api) in of_api().zip(1..) {
        for role in roles_of(request) {
            let count = counts.entry(role.clone()).or_default();
            *count += 1;
            let mut trigger = Fault::at_request(api, "");
            let (subject, filter, name) = match &role {
                Role::Leader(it) => {
                    (it.topic.to_string(), &mut trigger.at.partition, it.to_string())
                }
                Role::TxnCoordinator(id) => (id.clone(), &mut trigger.at.id, id.clone()),
                Role::GroupCoordinator(group) => {
                    (group.clone(), &mut trigger.at.group, group.clone())
                }
            };
            let is_stable = !is_random_name(&subject);
            *filter = is_stable.then_some(name);
            trigger.nth = if is_stable { *count } else { nth_of_api };
            let write = writes.get(&position).cloned();
            let class = VisitClass {
                subject: if is_stable { subject } else { String::new() },
                broker: if is_stable { broker } else { 0 },
                write: write.map(|(transaction, brokers)| WriteClass { transaction, brokers }),
            };
            classes.entry(class).or_default().push(Visit { role, broker, trigger, is_stable });
        }
    }
    classes
}

impl Visit {
    /// Returns the argument that names the role in every run.
    fn argument(&self) -> String {
        match &self.role {
            role if self.is_stable => role.argument(),
            Role::Leader(_) if self.trigger.at.request.as_deref() == Some("Produce") => {
                "produced:*".to_owned()
            }
            Role::Leader(_) => "fetched:*".to_owned(),
            Role::TxnCoordinator(_) => "transaction:*".to_owned(),
            Role::GroupCoordinator(_) => "group:*".to_owned(),
        }
    }

    fn with(&self, act: String) -> Fault {
        Fault { act, ..self.trigger.clone() }
    }

    fn moves(&self, brokers: usize) -> Vec<Fault> {
        let kind = match self.role {
            Role::Leader(_) => Kind::MoveLeader,
            Role::TxnCoordinator(_) | Role::GroupCoordinator(_) => Kind::MoveCoordinator,
        };
        let act = format!("{} {}", kind.name(), self.argument());
        if !self.is_stable {
            return vec![self.with(act)];
        }
        let others = (0..brokers).filter(|broker| *broker != self.broker);
        others.map(|broker| self.with(format!("{act} b{broker}"))).collect()
    }

    fn takeovers(&self, api: &str) -> Vec<Fault> {
        let function = if matches!(self.role, Role::Leader(_)) { "leader" } else { "coordinator" };
        let broker = format!("{function}({})", self.argument());
        let crash =
            self.with(format!("{} {broker} {TAKEOVER_DOWNTIME_MS}", Kind::CrashBroker.name()));
        let mut faults =
            vec![self.with(format!("{} {broker}", Kind::Shutdown.name())), crash.clone()];
        if matches!(api, "Produce" | "EndTxn") {
            let mut after = crash;
            after.at.response = after.at.request.take();
            faults.push(after);
        }
        faults
    }
}

/// Returns whether a request counts towards a trigger that names no key.
pub(super) fn is_counted_by(fault: &Fault, request: &RequestInfo, traffic: &Traffic) -> bool {
    let at = &fault.at;
    let is =
        |filter: &Option<String>, name: Option<&str>| filter.is_none() || filter.as_deref() == name;
    let lists =
        |name: &String| traffic.partitions_of(request).iter().any(|it| it.to_string() == *name);
    at.request.as_deref().or(at.response.as_deref()) == Some(request.api)
        && is(&at.client, Some(&request.client))
        && is(&at.id, request.id.as_deref())
        && is(&at.group, request.group.as_deref())
        && at.partition.as_ref().is_none_or(lists)
}

/// Makes a fault at a request to a leader count only the requests for one of its partitions, because the
/// requests to different brokers race.
pub(super) fn name_partition(mut fault: Fault, events: &[TimedEvent], traffic: &Traffic) -> Fault {
    let requests = requests(events, traffic);
    let counted = requests.iter().filter(|(request, _)| is_counted_by(&fault, request, traffic));
    let listed: Vec<&[TopicPartition]> = counted
        .take(fault.nth as usize)
        .map(|(request, _)| traffic.partitions_of(request))
        .collect();
    if let Some(partition) = listed.last().and_then(|partitions| partitions.first())
        && !is_random_name(partition.topic.as_str())
    {
        fault.nth =
            listed.iter().filter(|partitions| partitions.contains(partition)).count() as u64;
        fault.at.partition = Some(partition.to_string());
    }
    fault
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Requests as API, partition or transactional id, and broker.
    fn run_of(requests: &[(&'static str, &str, usize)]) -> (Vec<TimedEvent>, Traffic) {
        let mut traffic = Traffic::default();
        let mut events = Vec::new();
        for (&(api, name, broker), nth) in requests.iter().zip(1..) {
            let id = TRANSACTION_APIS.contains(&api).then(|| name.to_owned());
            let info = RequestInfo { client: "a".into(), connection: 1, api, nth, id, group: None };
            if LEADER_APIS.contains(&api) {
                traffic.partitions.insert(key_of(&info), vec![TopicPartition::new(name, 0)]);
            }
            events.push(TimedEvent { at_us: 0, broker: Some(broker), event: Event::Request(info) });
        }
        (events, traffic)
    }

    fn points(requests: &[(&'static str, &str, usize)]) -> Vec<Fault> {
        let (events, traffic) = run_of(requests);
        move_points(&events, &traffic, PointSelection { brokers: 3, ..PointSelection::default() })
    }

    #[test]
    fn coordinator_moves_to_each_other_broker_before_the_first_and_the_last_addition() {
        let at = |nth, to| {
            let act = format!("move-coordinator transaction:t {to}");
            Fault::at_request("AddPartitionsToTxn", &act).of_id("t").nth(nth)
        };
        assert_eq!(
            points(&[("AddPartitionsToTxn", "t", 1); 50]),
            [at(1, "b0"), at(1, "b2"), at(50, "b0"), at(50, "b2")]
        );
    }

    #[test]
    fn move_of_a_leader_counts_only_the_requests_for_its_partition() {
        let points = points(&[("Produce", "a", 0), ("Produce", "b", 1)]);
        let expected = Fault::at_request("Produce", "move-leader b-0 b0").of_partition("b-0");
        assert!(points.contains(&expected), "{points:?}");
    }

    #[test]
    fn random_transactional_id_is_named_by_a_wildcard() {
        assert_eq!(
            points(&[("InitProducerId", "app-6f1d2c3b-9a7e", 2)]),
            [Fault::at_request("InitProducerId", "move-coordinator transaction:*")]
        );
    }

    #[test]
    fn other_fault_at_a_leader_gets_the_partition_of_its_request() {
        let (events, traffic) =
            run_of(&[("Produce", "a", 0), ("Produce", "b", 1), ("Produce", "a", 0)]);
        let fault = Fault::at_response("Produce", "lose-response");
        assert_eq!(
            name_partition(fault.clone().nth(3), &events, &traffic),
            fault.of_partition("a-0").nth(2)
        );
    }
}
