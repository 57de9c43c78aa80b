//! Tests the cluster that the test kits and `verdict rehearse` run in one process.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use verdict_client::{ClientError, Producer, ProducerOptions, TxnProtocol};
use verdict_testkit::fault_injection::{Event, Fault, FaultyBroker};
use verdict_testkit::topics::TestRecord;

const COORDINATOR: &str = "coordinator(transaction:shop)";
/// A lease that no test can wait for.
const LONG_LEASE: (&str, &str) = ("verdict.lease.ms", "3600000");

/// Starts three brokers and the topic `t`, whose partitions are on different brokers.
fn cluster(properties: &[(&str, &str)]) -> FaultyBroker {
    let cluster = FaultyBroker::start_cluster(3, properties);
    cluster.create_topic("t", 3);
    cluster
}

/// Returns a producer with an open transaction that has a record in each partition.
async fn producer(cluster: &FaultyBroker) -> Producer {
    let options = ProducerOptions { protocol: TxnProtocol::V1, resends: true, timeout_ms: 600_000 };
    // This client looks for leaders only if it has a list of addresses.
    let addresses = format!("{0},{0}", cluster.bootstrap());
    let mut producer = Producer::begin(&addresses, "shop", options).await.unwrap();
    for partition in 0..3 {
        producer.send("t", partition, &[1]).await.unwrap();
    }
    producer
}

fn events(cluster: &FaultyBroker) -> Vec<Event> {
    cluster.events(0).0.into_iter().map(|timed| timed.event).collect()
}

fn errors(cluster: &FaultyBroker, api: &str) -> Vec<Option<String>> {
    let responses = events(cluster).into_iter().filter_map(|event| match event {
        Event::Response { request, error, .. } if request.api == api => Some(error),
        _ => None,
    });
    responses.collect()
}

#[tokio::test]
async fn roles_are_spread_in_the_same_way_at_every_start() {
    let mut all = BTreeSet::new();
    for _ in 0..4 {
        let cluster = cluster(&[]);
        producer(&cluster).await;
        all.insert(cluster.roles());
    }
    let [roles] = Vec::from_iter(all).try_into().unwrap();
    let leaders = (0..3).map(|partition| roles[&format!("leader(t-{partition})")]);
    assert_eq!(leaders.collect::<BTreeSet<_>>(), [0, 1, 2].into());
}

#[tokio::test]
async fn coordinator_has_moved_when_the_request_arrives() {
    let cluster = cluster(&[]);
    let mut producer = producer(&cluster).await;
    let before = cluster.roles()[COORDINATOR];
    cluster.fault(&Fault::at_request("EndTxn", "move-coordinator shop"));
    producer.end(true).await.unwrap();
    assert_eq!(errors(&cluster, "EndTxn")[0].as_deref(), Some("NOT_COORDINATOR"));
    let mut after =
        events(&cluster).into_iter().skip_while(|it| !matches!(it, Event::Fault { .. }));
    let next = after.find(|it| matches!(it, Event::Role { .. } | Event::Response { .. }));
    assert_eq!(next, Some(Event::Role { role: COORDINATOR.to_owned() }));
    assert_eq!((cluster.roles()[COORDINATOR], cluster.read("t").len()), ((before + 1) % 3, 3));
}

#[tokio::test]
async fn leader_moves_at_the_request_for_its_own_partition() {
    let cluster = cluster(&[]);
    let fault = Fault::at_request("Produce", "move-leader t-2 leader(t-0)").of_partition("t-2");
    cluster.fault(&fault);
    producer(&cluster).await.end(true).await.unwrap();
    let moved = Some("NOT_LEADER_OR_FOLLOWER".to_owned());
    assert_eq!(errors(&cluster, "Produce")[..3], [None, None, moved]);
    assert_eq!(cluster.roles()["leader(t-2)"], cluster.roles()["leader(t-0)"]);
}

#[tokio::test]
async fn takeover_waits_for_no_lease_and_keeps_the_open_transaction() {
    for action in ["crash-broker", "shutdown"] {
        let cluster = cluster(&[LONG_LEASE]);
        let mut producer = producer(&cluster).await;
        let before = cluster.roles()[COORDINATOR];
        cluster.fault(&Fault::at_request("EndTxn", &format!("{action} {COORDINATOR} 3600000")));
        producer.end(true).await.unwrap();
        assert!(cluster.roles().values().all(|broker| *broker != before), "{action}");
        assert_eq!((cluster.read("t").len(), cluster.ahead()), (3, Duration::ZERO), "{action}");
    }
}

#[test]
fn bootstrap_address_reaches_the_last_broker() {
    let cluster = cluster(&[]);
    cluster.produce("t", &[TestRecord::new("k", "v")]);
    for broker in ["b0", "b1"] {
        cluster.fault(&Fault::now(&format!("crash-broker {broker} 3600000")));
    }
    assert_eq!(cluster.read("t").len(), 1);
}

#[tokio::test]
async fn advancing_the_clock_ends_the_transaction_but_no_lease() {
    let cluster = cluster(&[]);
    let mut producer = producer(&cluster).await;
    let roles = cluster.roles();
    // After each jump, the renewal of a lapsed lease would race with the seal of its broker.
    (0..100).for_each(|_| cluster.advance(Duration::from_secs(900)));
    assert!(matches!(producer.end(true).await, Err(ClientError::Refused(_))));
    // A broker whose lease has lapsed closes its connections.
    let connections: BTreeSet<u64> = events(&cluster)
        .into_iter()
        .filter_map(|event| match event {
            Event::Request(it) if it.api == "InitProducerId" || it.api == "EndTxn" => {
                Some(it.connection)
            }
            _ => None,
        })
        .collect();
    assert_eq!((connections.len(), cluster.roles(), cluster.read("t").len()), (1, roles, 0));
}

#[tokio::test]
async fn returned_broker_gets_no_partition_back() {
    // A server would balance its partitions after a few of these leases.
    let cluster = cluster(&[("verdict.lease.ms", "1000")]);
    cluster.fault(&Fault::now("shutdown b1"));
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert!(cluster.roles().values().all(|broker| *broker != 1), "{:?}", cluster.roles());
    cluster.fault(&Fault::now("move-leader t-0 b1"));
    assert_eq!(cluster.roles()["leader(t-0)"], 1);
}

#[tokio::test]
async fn roles_and_records_survive_a_crash_and_a_restart_of_all_brokers() {
    let cluster = cluster(&[LONG_LEASE]);
    producer(&cluster).await.end(true).await.unwrap();
    cluster.fault(&Fault::now("move-leader t-0"));
    let roles: BTreeMap<_, _> = cluster.roles();
    for stop in [FaultyBroker::crash, FaultyBroker::restart] {
        stop(&cluster);
        assert_eq!((cluster.roles(), cluster.read("t").len()), (roles.clone(), 3));
    }
}

#[tokio::test]
async fn blocked_markers_keep_a_committed_transaction_invisible() {
    let cluster = cluster(&[]);
    cluster.fault(&Fault::at_mark("txn.prepare.persisted", "block"));
    producer(&cluster).await.end(true).await.unwrap();
    assert_eq!(cluster.read("t").len(), 0);
    cluster.resume();
    assert_eq!(cluster.read("t").len(), 3);
}

#[tokio::test]
async fn move_that_changes_nothing_counts_as_never_fired() {
    let cluster = cluster(&[]);
    let fault = cluster.fault(&Fault::at_request("Produce", "move-leader t-0 leader(t-0)"));
    cluster.make_optional(fault);
    producer(&cluster).await;
    let status = cluster.faults().remove(0);
    assert_eq!((status.struck, status.reason), (false, Some("the broker already had the role")));
}

#[test]
fn fault_that_needs_more_brokers_is_rejected() {
    let broker = FaultyBroker::start();
    for action in ["move-leader t-0", "shutdown b1"] {
        let error = (*broker).fault(&Fault::at_request("Produce", action)).unwrap_err();
        assert!(error.to_string().contains("at least 2 brokers"), "{error}");
    }
}

#[test]
fn returning_brokers_take_over_from_the_last_one() {
    let cluster = cluster(&[]);
    for action in ["crash-broker b0 2000", "crash-broker b1 2000", "crash-broker b2 3600000"] {
        cluster.fault(&Fault::now(action));
    }
    crate::support::wait_until("the cluster serves", || cluster.is_serving());
    assert!(cluster.roles().values().all(|broker| *broker != 2));
}
