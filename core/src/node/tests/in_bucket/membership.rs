//! Tests brokers that join, leave, crash or lose connectivity.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::test_cluster::TestCluster;
use crate::cluster::{BucketOutcome, ClusterInput, ClusterOutput};
use crate::error::ErrorCode;
use crate::node::tests::queries::{COMMITTED, fetch_request};
use crate::node::tests::requests::{COMMIT, end, ended, produced};
use crate::wire::Request;

/// The time to detect a failed broker: the lease, a 10% margin, and one poll interval.
const FAILURE_DETECTION_MS: u64 = 7_200;

#[test]
fn acknowledged_writes_survive_failover_after_a_broker_crash() {
    let mut cluster = TestCluster::start(&[1, 2, 3]);
    cluster.create(3, &[]);
    let producer = cluster.init("a");
    let crashed = cluster.leader("t-2");
    assert_eq!(cluster.write("t-2", Some("a"), producer, 0), Ok(0));
    cluster.brokers.remove(&crashed);
    cluster.pass_ms(FAILURE_DETECTION_MS);
    assert_ne!(cluster.leader("t-2"), crashed);
    assert_eq!(cluster.write("t-2", Some("a"), producer, 0), Ok(0), "the retry is deduplicated");
    assert_eq!(cluster.write("t-2", Some("a"), producer, 1), Ok(1));
    let node = cluster.coordinator("a");
    assert!(ended(cluster.call(node, 5, end("a", producer, COMMIT))).is_ok());
    assert_eq!(cluster.read("t-2", 0), [0, 1]);
}

#[test]
fn broker_cut_off_from_the_bucket_disconnects_clients_and_rejoins() {
    let mut cluster = TestCluster::start(&[1, 2]);
    cluster.create(2, &[]);
    assert_eq!((cluster.leader("t-0"), cluster.produce_record("t-0", 0, 1)), (1, 0));
    cluster.cut_off = Some(1);
    let request = cluster.record("t-0", 0, 1);
    let pending = cluster.broker(1).send(12, request);
    cluster.pass_ms(FAILURE_DETECTION_MS);
    assert!(cluster.broker(1).was_disconnected(pending));
    assert!(!cluster.broker(1).inner.view().is_in_bucket());
    assert_eq!(cluster.produce_record("t-0", 0, 1), 1);
    cluster.cut_off = None;
    cluster.pass_ms(10_000);
    assert_eq!(
        cluster.leader("t-0") + cluster.leader("t-1"),
        3,
        "broker 1 leads one of the partitions again"
    );
    assert_eq!(cluster.read("t-0", 0), [0, 1]);
}

#[test]
fn backlog_is_bounded_while_the_bucket_is_unreachable() {
    let mut cluster = TestCluster::start(&[1]);
    cluster.create(1, &[]);
    cluster.cut_off = Some(1);
    let request = cluster.record("t-0", 0, 100_000);
    let sent: Vec<_> = (0..50).map(|_| cluster.broker(1).send(12, request.clone())).collect();
    cluster.pass_ms(1_000);
    let lag = cluster.broker(1).inner.view().lag();
    assert!((2_000_000..2_300_000).contains(&lag.bytes) && lag.ms > 500, "{lag:?}");
    assert_eq!(
        produced(cluster.await_response(1, sent[49])),
        Err(ErrorCode::NotEnoughReplicas.code())
    );
    cluster.cut_off = None;
    assert_eq!(produced(cluster.await_response(1, sent[0])), Ok(0));
}

#[test]
fn suspended_broker_does_not_respond_from_stale_state() {
    let mut cluster = TestCluster::start(&[1, 2]);
    cluster.create(1, &[]);
    let mut suspended = cluster.brokers.remove(&1).unwrap();
    cluster.pass_ms(FAILURE_DETECTION_MS);
    cluster.produce_record("t-0", 0, 1);
    suspended.now.wall_ms = cluster.now.wall_ms;
    let request_id = suspended.send(12, Request::Fetch(fetch_request(COMMITTED, &[("t-0", 0)])));
    cluster.brokers.insert(1, suspended);
    cluster.pass_ms(100);
    assert!(cluster.broker(1).was_disconnected(request_id));
}

#[test]
fn first_seal_is_kept_when_the_metadata_records_a_second() {
    let mut cluster = TestCluster::start(&[1, 2, 3]);
    let journal = |cluster: &TestCluster, incarnation: &str| -> Vec<String> {
        let keys = cluster.bucket.objects.keys();
        keys.filter(|key| key.contains(&format!("-{incarnation}/journal/"))).cloned().collect()
    };
    let incarnations =
        cluster.bucket.with_prefix("lives").map(|(key, _)| key.split(['-', '/']).nth(2).unwrap());
    let mut incarnations: Vec<String> = incarnations.map(String::from).collect();
    incarnations.sort();
    cluster.brokers.remove(&2);
    cluster.stop(3);
    // A monitoring broker sealed the journal and crashed before recording that. An in-flight PUT
    // then landed after the seal.
    let (first, seal) = (
        journal(&cluster, &incarnations[1]).remove(0),
        journal(&cluster, &incarnations[2]).remove(1),
    );
    let name = |number| format!("{}{number}", &first[..first.len() - 1]);
    for (number, like) in [(1, &seal), (2, &first)] {
        cluster.bucket.objects.insert(name(number), cluster.bucket.objects[like].clone());
    }
    cluster.pass_ms(60_000);
    assert_eq!(journal(&cluster, &incarnations[1]), [name(1), name(3)]);
}

#[test]
fn unreachable_broker_leads_nothing_until_it_is_reachable() {
    let mut cluster = TestCluster::start(&[1, 2, 3]);
    cluster.create(3, &[]);
    let producer = cluster.init("a");
    for to in ["t-0", "t-1", "t-2"] {
        cluster.write(to, Some("a"), producer, 0).unwrap();
    }
    let node = cluster.coordinator("a");
    let isolated = node % 3 + 1;
    cluster.isolated = Some(isolated);
    ended(cluster.call(node, 5, end("a", producer, COMMIT))).unwrap();
    cluster.pass_ms(FAILURE_DETECTION_MS);
    for to in ["t-0", "t-1", "t-2"] {
        assert_eq!(cluster.read(to, 0), [0], "the marker was written");
    }
    assert_eq!(cluster.broker(isolated).inner.view().partitions().count(), 0);
    cluster.isolated = None;
    cluster.pass_ms(20_000);
    assert_eq!(cluster.broker(isolated).inner.view().partitions().count(), 2);
}

#[test]
fn last_surviving_broker_keeps_its_leadership() {
    let mut cluster = TestCluster::start(&[1, 2, 3]);
    cluster.create(1, &[]);
    cluster.pass_ms(3_000);
    cluster.brokers.retain(|node, _| *node == 1);
    for offset in 0..100 {
        assert_eq!(cluster.produce_record("t-0", 0, 1), offset);
        cluster.pass_ms(100);
    }
}

#[test]
fn stopping_broker_hands_over_1000_partitions_in_few_requests() {
    let mut cluster = TestCluster::start(&[1]);
    cluster.create(1_000, &[]);
    let all = || (0..1_000).map(|at| format!("t-{at}"));
    all().for_each(|to| assert_eq!(cluster.produce_record(&to, 0, 1), 0));
    cluster.join(2);
    cluster.bucket_ops.clear();
    cluster.stop(1);
    // The old leader verifies its journal, and the new leader reads it.
    let journal_reads = cluster.count("get", "lives/");
    let others = cluster.bucket_ops.len() - journal_reads;
    assert!(journal_reads <= 2 * 260 && others < 100, "{journal_reads} and {others}");
    all().for_each(|to| assert_eq!(cluster.produce_record(&to, 0, 1), 1));
}

#[test]
fn second_process_with_the_same_node_id_waits_for_the_first_to_fail() {
    let mut cluster = TestCluster::start(&[1]);
    cluster.create(1, &[]);
    cluster.configure = |config| config.node_id = 1;
    cluster.spawn(2);
    cluster.pass_ms(20_000);
    assert!(!cluster.broker(2).ready);
    assert_eq!(cluster.produce_record("t-0", 0, 1), 0);
    cluster.cut_off = Some(1);
    cluster.pass_ms(10_000);
    cluster.cut_off = None;
    cluster.pass_ms(20_000);
    assert_eq!([1, 2].map(|at| cluster.broker(at).inner.view().is_in_bucket()), [false, true]);
    assert_eq!(produced(cluster.call(2, 12, cluster.record("t-0", 0, 1))), Ok(1));
}

#[test]
fn bucket_that_ignores_conditional_puts_is_rejected() {
    let mut cluster = TestCluster::start(&[]);
    cluster.spawn(1);
    for output in core::mem::take(&mut cluster.broker(1).cluster_outputs) {
        let ClusterOutput::Bucket { ticket, op } = output else { panic!("{output:?}") };
        cluster.bucket.perform(op);
        cluster.send_input(1, ClusterInput::Bucket { ticket, result: Ok(BucketOutcome::Done) });
    }
    assert_eq!(cluster.broker(1).faults, [""; 0], "the probe object must be deleted first");
    cluster.pass_ms(1_000);
    assert!(
        !cluster.broker(1).ready && cluster.broker(1).faults[0].contains("overwrote an existing")
    );
    assert!(cluster.bucket.objects.is_empty());
}

#[test]
fn probe_object_of_another_process_is_deleted_only_after_a_delay() {
    let mut cluster = TestCluster::start(&[]);
    cluster.bucket.objects.insert("probes/other".into(), "".into());
    cluster.join(1);
    cluster.pass_ms(25_000);
    assert_eq!(cluster.keys("probes/"), ["probes/other"]);
    cluster.pass_ms(6_000);
    assert_eq!(cluster.keys("probes/"), [""; 0]);
}

#[test]
fn bucket_with_foreign_objects_is_rejected() {
    let mut cluster = TestCluster::start(&[]);
    cluster.bucket.objects.insert(format!("metadata/{:020}", 0), "a stranger's".into());
    cluster.spawn(1);
    cluster.pass_ms(1_000);
    assert!(
        !cluster.broker(1).ready && cluster.broker(1).faults[0].contains("not a Verdict object")
    );
    assert_eq!(cluster.bucket.objects.len(), 1);
}

#[test]
fn broker_sealed_during_shutdown_keeps_no_timer_for_its_own_seal() {
    let mut cluster = TestCluster::start(&[1, 2]);
    cluster.pass_ms(100);
    cluster.broker(1).input(crate::io::Input::Stop);
    let Some(ClusterOutput::Bucket { ticket, .. }) = cluster.broker(1).cluster_outputs.pop() else {
        panic!("expected the PUT of the broker's own seal");
    };
    cluster.pass_ms(FAILURE_DETECTION_MS + 2_000);
    cluster.send_input(
        1,
        ClusterInput::Bucket { ticket, result: Err(crate::cluster::UnknownOutcome) },
    );
    let before = cluster.now.at.after_ms(15);
    cluster.pass_ms(20);
    assert!(cluster.broker(1).inner.next_timeout().is_none_or(|at| at > before));
}

#[test]
fn stopping_broker_stops_when_it_finds_a_seal_that_the_metadata_lacks() {
    let mut cluster = TestCluster::start(&[1]);
    cluster.cut_off = Some(1);
    cluster.bucket_ops.clear();
    cluster.pass_ms(2_500);
    let is_journal = |(op, key): &&(&str, String)| *op == "create" && key.contains("/journal/");
    let (_, heartbeat) = cluster.bucket_ops.iter().find(is_journal).unwrap().clone();
    cluster.broker(1).input(crate::io::Input::Stop);
    cluster.pass_ms(100);
    // Any object of another writer ends the journal.
    cluster.bucket.objects.insert(heartbeat, bytes::Bytes::new());
    cluster.cut_off = None;
    cluster.pass_ms(2_000);
    assert!(cluster.broker(1).stopped);
}
