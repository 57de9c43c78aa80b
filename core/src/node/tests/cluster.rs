//! Tests two clustered nodes against a mock shared store that accepts changes only from the current
//! leader.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;

use kacrab_protocol::generated::AddPartitionsToTxnRequestData;
use verdict_collections::ChunkMap;

use super::error_codes::{KAFKA_STORAGE_ERROR, NOT_COORDINATOR, NOT_LEADER_OR_FOLLOWER};
use super::requests::{
    COMMIT, LONG_MS, TestProducer, add, add_offsets, added, batch, batched, delete_records, end,
    init, offsets_added, produce, txn_offset, txn_offsets,
};
use crate::batch::StoredBatch;
use crate::cluster::{
    BrokerEndpoint, ClusterInput, ClusterOutput, ClusterPlacement, LeaderAssignment, LogChange,
    PartitionLeader, PeerError, PeerRequestId, PlacedTopic, SharedChange,
};
use crate::config::BrokerConfig;
use crate::health::HealthProblem;
use crate::io::{FileError, Input, RequestId};
use crate::node::testing::{FailingOps, TestNode};
use crate::types::{
    CONSUMER_OFFSETS_TOPIC, PartitionId, TRANSACTION_STATE_TOPIC, TopicId, TopicName,
};
use crate::wire::{Request, Response};

/// Two brokers, the committed logs and the leader assignment. Broker 1 initially leads
/// `__transaction_state`, and broker 2 the other partitions.
struct TwoBrokers {
    brokers: Vec<TestNode>,
    topics: Vec<PlacedTopic>,
    logs: ChunkMap<PartitionId, Vec<StoredBatch>>,
    /// Brokers that support only WriteTxnMarkers v1.
    legacy_brokers: Vec<i32>,
    in_flight: Vec<(usize, PeerRequestId, usize, RequestId)>,
    /// Destination, version and name of every inter-broker request.
    sent: Vec<(i32, i16, &'static str)>,
    /// Partitions whose leader resigned.
    resigned: Vec<PartitionId>,
    /// Whether inter-broker WriteTxnMarkers requests are dropped.
    drops_markers: bool,
    /// Whether their connections are closed instead.
    closes_markers: bool,
}

const fn id(topic: u128) -> PartitionId {
    PartitionId { topic_id: TopicId(topic), partition: 0 }
}

const TRANSACTIONS: PartitionId = id(0x71);
const RECORDS: PartitionId = id(0x72);
const OFFSETS: PartitionId = id(0x73);

impl TwoBrokers {
    fn start() -> Self {
        Self::with(|_| {})
    }

    fn with(change: impl Fn(&mut BrokerConfig)) -> Self {
        let topic = |id: PartitionId, name: &str, node: i32| PlacedTopic {
            name: TopicName::from(name),
            id: id.topic_id,
            configs: Vec::new(),
            leaders: vec![PartitionLeader { node, epoch: 1 }],
        };
        let topics = vec![
            topic(TRANSACTIONS, TRANSACTION_STATE_TOPIC, 1),
            topic(RECORDS, "t", 2),
            topic(OFFSETS, CONSUMER_OFFSETS_TOPIC, 2),
        ];
        let mut pair = Self {
            brokers: [1, 2].map(|id| TestNode::clustered(id, &change)).into(),
            topics,
            logs: ChunkMap::new(),
            legacy_brokers: Vec::new(),
            in_flight: Vec::new(),
            sent: Vec::new(),
            resigned: Vec::new(),
            drops_markers: false,
            closes_markers: false,
        };
        for at in [0, 1] {
            pair.send_placement(at);
        }
        for (id, node) in [(TRANSACTIONS, 1), (RECORDS, 2), (OFFSETS, 2)] {
            pair.assign_leader(id, node);
        }
        pair
    }

    fn send_input(&mut self, at: usize, input: ClusterInput) {
        self.brokers[at].input(Input::Cluster(Box::new(input)));
        self.run_until_idle();
    }

    fn send_placement(&mut self, at: usize) {
        let broker = |id: i32| BrokerEndpoint { id, host: alloc::format!("b{id}"), port: 9092 };
        let brokers = vec![broker(1), broker(2)];
        let placement = ClusterPlacement { members: brokers, topics: self.topics.clone() };
        self.send_input(at, ClusterInput::Placement(Arc::new(placement)));
    }

    fn leader(&mut self, id: PartitionId) -> &mut PartitionLeader {
        let topic = self.topics.iter_mut().find(|topic| topic.id == id.topic_id).unwrap();
        &mut topic.leaders[0]
    }

    fn assign_leader(&mut self, id: PartitionId, node: i32) {
        let epoch = self.leader(id).epoch;
        let batches = self.logs.get(&id).cloned().unwrap_or_default();
        let lead = LeaderAssignment { partition: id, epoch, log_start: 0, batches };
        self.send_input(usize::try_from(node).unwrap() - 1, ClusterInput::Lead(lead));
    }

    /// Moves a partition and notifies only the new leader.
    fn move_to(&mut self, id: PartitionId, node: i32) {
        let leader = self.leader(id);
        *leader = PartitionLeader { node, epoch: leader.epoch + 1 };
        self.assign_leader(id, node);
    }

    fn commit(&mut self, node: i32, changes: Vec<SharedChange>) -> Vec<PartitionId> {
        let mut fenced = Vec::new();
        for SharedChange { partition, epoch, what } in changes {
            if *self.leader(partition) != (PartitionLeader { node, epoch }) {
                fenced.push(partition);
            } else if let LogChange::Append(batch) = what {
                let log = self.logs.entry(partition).or_default();
                let end = log.last().map_or(0, |last| last.last_offset() + 1);
                assert_eq!(batch.base_offset(), end, "the log must have no gaps or duplicates");
                log.push(batch);
            }
        }
        fenced
    }

    /// Handles the brokers' cluster outputs until none is left.
    fn run_until_idle(&mut self) {
        loop {
            let mut moved = false;
            for at in 0..self.brokers.len() {
                for output in core::mem::take(&mut self.brokers[at].cluster_outputs) {
                    moved = true;
                    self.serve(at, output);
                }
            }
            for (from, id, to, request) in core::mem::take(&mut self.in_flight) {
                if let Some(response) = self.brokers[to].take(request) {
                    moved = true;
                    let input = ClusterInput::Answer { id, result: Ok(response) };
                    self.brokers[from].input(Input::Cluster(Box::new(input)));
                } else {
                    self.in_flight.push((from, id, to, request));
                }
            }
            if !moved {
                return;
            }
        }
    }

    fn serve(&mut self, at: usize, output: ClusterOutput) {
        let input = match output {
            ClusterOutput::Confirm { id, changes } => {
                let fenced = self.commit(i32::try_from(at).unwrap() + 1, changes);
                ClusterInput::Confirmed { id, fenced }
            }
            ClusterOutput::WantProducerIds => ClusterInput::ProducerIds { first: 7_000, count: 10 },
            ClusterOutput::Request { id, to, version, request } => {
                let name = match &*request {
                    Request::WriteTxnMarkers(_) => "markers",
                    _ => "partitions",
                };
                self.sent.push((to, version, name));
                if name == "markers" && self.drops_markers {
                    return;
                }
                if name == "markers" && self.closes_markers {
                    ClusterInput::Answer { id, result: Err(PeerError::Disconnected) }
                } else if name == "markers" && version >= 2 && self.legacy_brokers.contains(&to) {
                    let result = Err(PeerError::UnsupportedVersion);
                    ClusterInput::Answer { id, result }
                } else {
                    let to = usize::try_from(to).unwrap() - 1;
                    let request = self.brokers[to].send_over(99, version, *request);
                    return self.in_flight.push((at, id, to, request));
                }
            }
            ClusterOutput::Bucket { .. } => unreachable!("these brokers do not use a bucket"),
            ClusterOutput::Resigned { partition, .. } => return self.resigned.push(partition),
        };
        self.brokers[at].input(Input::Cluster(Box::new(input)));
    }

    /// Sends a request to a broker and advances the clock until it responds.
    fn call(&mut self, node: usize, version: i16, request: Request) -> Response {
        let id = self.brokers[node - 1].send(version, request);
        for _ in 0..200 {
            self.run_until_idle();
            if let Some(reply) = self.brokers[node - 1].take(id) {
                return reply;
            }
            self.brokers.iter_mut().for_each(|broker| broker.pass_ms(20));
        }
        panic!("timed out waiting for the response");
    }

    fn init(&mut self, node: usize) -> TestProducer {
        self.init_as(node, "a")
    }

    fn init_as(&mut self, node: usize, txn: &str) -> TestProducer {
        let Response::InitProducerId(data) =
            self.call(node, 4, init(Some(txn), LONG_MS, TestProducer::NONE))
        else {
            panic!("unexpected response type");
        };
        assert_eq!(data.error_code, 0);
        TestProducer(data.producer_id, data.producer_epoch)
    }

    /// Produces one record and returns the error code and offset.
    fn write(&mut self, node: usize, producer: TestProducer, sequence: i32) -> (i16, i64) {
        self.write_as(node, "a", producer, sequence)
    }

    fn write_as(
        &mut self,
        node: usize,
        txn: &str,
        producer: TestProducer,
        sequence: i32,
    ) -> (i16, i64) {
        let request = produce(12, Some(txn), "t-0", batch(producer, sequence, 1, true));
        let Response::Produce(data) = self.call(node, 12, request) else {
            panic!("unexpected response type");
        };
        let part = &data.responses[0].partition_responses[0];
        (part.error_code, part.base_offset)
    }

    fn end(&mut self, node: usize, producer: TestProducer) -> i16 {
        let Response::EndTxn(data) = self.call(node, 5, end("a", producer, COMMIT)) else {
            panic!("unexpected response type");
        };
        data.error_code
    }

    fn log(&self, id: PartitionId) -> &[StoredBatch] {
        self.logs.get(&id).map_or(&[], Vec::as_slice)
    }
}

#[test]
fn transaction_commits_in_a_partition_led_by_another_broker() {
    let mut pair = TwoBrokers::start();
    let producer = pair.init(1);
    assert_eq!(pair.write(2, producer, 0), (0, 0));
    assert_eq!(pair.end(1, producer), 0);
    pair.run_until_idle();
    assert_eq!(pair.log(RECORDS).len(), 2, "the record and its marker");
    assert!(pair.log(RECORDS)[1].header().is_control());
    assert_eq!(pair.sent, [(1, 5, "partitions"), (2, 2, "markers")]);
}

#[test]
fn markers_that_fail_for_four_leases_are_a_health_problem_until_they_are_written() {
    let mut pair = TwoBrokers::start();
    let producer = pair.init(1);
    assert_eq!(pair.write(2, producer, 0), (0, 0));
    pair.closes_markers = true;
    assert_eq!(pair.end(1, producer), 0);
    let is_stalled_after = |pair: &mut TwoBrokers, seconds| {
        for _ in 0..seconds {
            pair.brokers[0].pass_ms(1_000);
            pair.run_until_idle();
        }
        let health = pair.brokers[0].inner.view().health();
        assert!(health.is_ready());
        health.has(HealthProblem::MarkersStalled)
    };
    assert!(!is_stalled_after(&mut pair, 23));
    assert!(is_stalled_after(&mut pair, 2));
    pair.closes_markers = false;
    assert!(!is_stalled_after(&mut pair, 2));
}

#[test]
fn batches_stay_in_order_regardless_of_verification_order() {
    let mut pair = TwoBrokers::start();
    let producer = pair.init(1);
    let sent = [0, 1, 2].map(|sequence| {
        pair.brokers[1].send(12, produce(12, Some("a"), "t-0", batch(producer, sequence, 1, true)))
    });
    pair.brokers[1].cluster_outputs.reverse();
    for _ in 0..20 {
        pair.run_until_idle();
        pair.brokers.iter_mut().for_each(|broker| broker.pass_ms(20));
    }
    let offsets = sent.map(|id| super::requests::produced(pair.brokers[1].take(id).unwrap()));
    assert_eq!(offsets, [Ok(0), Ok(1), Ok(2)]);
    assert_eq!(pair.sent, [(1, 5, "partitions")], "one verification covers all three batches");
}

#[test]
fn batch_is_retriable_if_its_partition_has_left_and_returned_during_the_verification() {
    let mut pair = TwoBrokers::start();
    let producer = pair.init(1);
    let request = produce(12, Some("a"), "t-0", batch(producer, 0, 1, true));
    let sent = pair.brokers[1].send(12, request);
    let verification = core::mem::take(&mut pair.brokers[1].cluster_outputs);
    for node in [1, 2] {
        pair.move_to(RECORDS, node);
        (0..2).for_each(|at| pair.send_placement(at));
    }
    pair.brokers[1].cluster_outputs = verification;
    pair.run_until_idle();
    let result = super::requests::produced(pair.brokers[1].take(sent).unwrap());
    assert_eq!(result, Err(crate::error::ErrorCode::NotLeaderOrFollower.code()));
    assert_eq!(pair.write(2, producer, 0), (0, 0));
}

#[test]
fn write_txn_markers_falls_back_to_v1_for_an_older_broker() {
    let mut pair = TwoBrokers::start();
    pair.legacy_brokers.push(2);
    let producer = pair.init(1);
    for (sequence, at) in [(0, 0), (0, 2)] {
        let producer = producer.epoch(producer.1 + i16::try_from(at / 2).unwrap());
        assert_eq!(pair.write(2, producer, sequence), (0, at));
        assert_eq!(pair.end(1, producer), 0);
        pair.run_until_idle();
    }
    let markers: Vec<i16> =
        pair.sent.iter().filter(|(.., name)| *name == "markers").map(|sent| sent.1).collect();
    assert_eq!(markers, [2, 1, 1], "later requests use v1 directly");
}

#[test]
fn replaced_leader_cannot_acknowledge_a_write() {
    let mut pair = TwoBrokers::start();
    let producer = pair.init(1);
    assert_eq!(pair.write(2, producer, 0), (0, 0));
    pair.move_to(RECORDS, 1);
    assert_eq!(
        pair.write(2, producer, 1).0,
        NOT_LEADER_OR_FOLLOWER,
        "the store fences the old leader"
    );
    assert_eq!(pair.log(RECORDS).len(), 1);
    assert_eq!(
        pair.write(1, producer, 1),
        (0, 1),
        "the new leader continues at the old leader's log end"
    );
    assert_eq!(
        pair.write(1, producer, 0),
        (0, 0),
        "the new leader deduplicates the old leader's batch"
    );
}

#[test]
fn replaced_coordinator_cannot_commit_a_transaction() {
    let mut pair = TwoBrokers::start();
    let producer = pair.init(1);
    assert_eq!(pair.write(2, producer, 0), (0, 0));
    pair.move_to(TRANSACTIONS, 2);
    assert_eq!(pair.end(1, producer), NOT_COORDINATOR);
    assert_eq!(pair.log(RECORDS).len(), 1, "no marker");
    assert_eq!(pair.end(2, producer), 0, "the new coordinator has the transaction and commits it");
    pair.run_until_idle();
    assert_eq!(pair.log(RECORDS).len(), 2);
}

#[test]
fn held_request_is_rejected_as_soon_as_its_coordinator_moves() {
    let mut pair = TwoBrokers::with(|config| config.holds_txn_requests = true);
    let producer = pair.init(1);
    assert_eq!(pair.write(2, producer, 0), (0, 0));
    pair.drops_markers = true;
    assert_eq!(pair.end(1, producer), 0);
    let held = pair.brokers[0].send(3, add_offsets("a", producer.next_epoch(), "g"));
    pair.run_until_idle();
    assert!(pair.brokers[0].take(held).is_none());

    pair.move_to(TRANSACTIONS, 2);
    pair.send_placement(0);
    assert_eq!(pair.brokers[0].take(held).map(offsets_added), Some(NOT_COORDINATOR));
}

/// Returns requests, with their versions, that a coordinator can serve from memory without a write.
fn read_only_requests(producer: TestProducer) -> [(i16, Request); 3] {
    let open = Request::AddPartitionsToTxn(AddPartitionsToTxnRequestData {
        transactions: vec![batched("open", producer, true, &["t-0"])],
        ..Default::default()
    });
    let again = add("open", producer, &["t-0"]);
    [(5, open), (3, again), (4, end("a", producer, COMMIT))]
}

fn code_of(response: &Response) -> i16 {
    match response {
        Response::EndTxn(data) => data.error_code,
        response => added(response.clone())[0],
    }
}

#[test]
fn replaced_coordinator_does_not_respond_from_stale_state() {
    for (replaced, code) in [(false, 0), (true, NOT_COORDINATOR)] {
        for at in 0..3 {
            let mut pair = TwoBrokers::start();
            let (ended, open) = (pair.init_as(1, "a"), pair.init_as(1, "open"));
            for (id, producer) in [("a", ended), ("open", open)] {
                assert_eq!(added(pair.call(1, 3, add(id, producer, &["t-0"]))), [0]);
            }
            assert_eq!(code_of(&pair.call(1, 4, end("a", ended, COMMIT))), 0);
            pair.run_until_idle();
            if replaced {
                pair.move_to(TRANSACTIONS, 2);
            }
            let producer = if at == 2 { ended } else { open };
            let (version, request) = read_only_requests(producer)[at].clone();
            let reply = pair.call(1, version, request);
            assert_eq!(code_of(&reply), code, "replaced: {replaced}, request {at}");
        }
    }
}

#[test]
fn txn_offset_commit_verified_by_a_stale_coordinator_is_rejected() {
    let mut pair = TwoBrokers::start();
    pair.move_to(OFFSETS, 1);
    pair.send_placement(1);
    let producer = pair.init(1);
    assert_eq!(offsets_added(pair.call(1, 3, add_offsets("a", producer, "g"))), 0);
    pair.move_to(TRANSACTIONS, 2);
    assert_eq!(code_of(&pair.call(2, 4, end("a", producer, COMMIT))), 0);
    pair.run_until_idle();
    assert_eq!(pair.log(OFFSETS).len(), 1, "the marker");
    // This commit belongs to the producer's next transaction, with the same epoch. The stale
    // coordinator still sees the previous transaction as open.
    let pending = pair.call(1, 3, txn_offset("a", producer, "g", "t-0", 7, ""));
    assert_eq!(txn_offsets(pending), NOT_COORDINATOR);
    assert_eq!(pair.log(OFFSETS).len(), 1);
}

#[test]
fn marker_from_a_replaced_coordinator_is_fenced_by_coordinator_epoch() {
    let mut pair = TwoBrokers::start();
    let producer = pair.init(1);
    assert_eq!(pair.write(2, producer, 0), (0, 0));
    assert_eq!(pair.end(1, producer), 0);
    pair.run_until_idle();
    pair.move_to(TRANSACTIONS, 2);
    let next = producer.next_epoch();
    assert_eq!(pair.write(2, next, 0), (0, 2));
    assert_eq!(pair.end(2, next), 0);
    pair.run_until_idle();
    assert_eq!(pair.brokers[1].marker(2, next.next_epoch(), COMMIT, 1, "t-0"), 52);
}

#[test]
fn stale_placement_update_is_ignored() {
    let mut pair = TwoBrokers::start();
    let old = pair.topics.clone();
    pair.move_to(RECORDS, 1);
    let new = core::mem::replace(&mut pair.topics, old);
    pair.send_placement(0);
    pair.topics = new;
    let producer = pair.init(1);
    assert_eq!(pair.write(1, producer, 0), (0, 0));
}

const LONG_IDS: [&str; 3] = ["a", "b", "c"];

/// Returns brokers with three open transactions, and the EndTxn request for each. The transactional
/// ids are so long that the journal has space for one turn being written and one waiting, but not
/// for a third.
fn long_transactions() -> (TwoBrokers, Vec<(i16, Request)>) {
    let mut pair = TwoBrokers::with(|config| config.verdict_journal_bytes = 16_384);
    let mut ends = Vec::new();
    for name in LONG_IDS {
        let name = name.repeat(9_000);
        let producer = pair.init_as(1, &name);
        assert_eq!(pair.write_as(2, &name, producer, 0).0, 0);
        ends.push((5, end(&name, producer, COMMIT)));
    }
    (pair, ends)
}

#[test]
fn full_journal_rolls_back_the_change_and_keeps_leadership() {
    let (mut pair, ends) = long_transactions();
    // The coordinator handles all three requests before any is persisted.
    let ids = pair.brokers[0].send_at_once(ends.clone());
    pair.run_until_idle();
    let codes: Vec<i16> = ids
        .into_iter()
        .map(|id| match pair.brokers[0].take(id) {
            Some(Response::EndTxn(data)) => data.error_code,
            other => panic!("{other:?}"),
        })
        .collect();
    assert_eq!(codes, [0, 0, NOT_COORDINATOR], "the third request fails with a retriable error");
    assert_eq!(pair.resigned, []);
    let (version, again) = ends[2].clone();
    let Response::EndTxn(data) = pair.call(1, version, again) else {
        panic!("unexpected response type")
    };
    assert_eq!(data.error_code, 0, "the retry succeeds on the same coordinator");
}

/// Otherwise the next leader would hit the same limit, and the coordinator would move forever.
#[test]
fn simultaneous_completions_succeed_when_they_exceed_the_journal() {
    let (mut pair, ends) = long_transactions();
    pair.drops_markers = true;
    for (version, end) in ends {
        let Response::EndTxn(data) = pair.call(1, version, end) else {
            panic!("unexpected response type")
        };
        assert_eq!(data.error_code, 0);
    }
    // The coordinator reloads and sends all markers in one request. Its response triggers all
    // completion writes at once.
    pair.drops_markers = false;
    pair.move_to(TRANSACTIONS, 1);
    for name in LONG_IDS {
        let again = init(Some(&name.repeat(9_000)), LONG_MS, TestProducer::NONE);
        let begins = (0..50).any(|_| {
            pair.brokers[0].pass_ms(20);
            let Response::InitProducerId(data) = pair.call(1, 4, again.clone()) else {
                panic!("unexpected response type");
            };
            data.error_code == 0
        });
        assert!(begins, "the previous transaction must complete");
    }
    assert_eq!(pair.resigned, []);
}

#[test]
fn change_larger_than_the_journal_does_not_cause_resignation() {
    let mut pair = TwoBrokers::with(|config| {
        config.verdict_journal_bytes = 16_384;
        // The journal grows only for a batch that fits into a request.
        config.socket_request_max_bytes = 1_000;
    });
    let large = batch(TestProducer::NONE, -1, 2_000, false);
    let Response::Produce(data) = pair.call(2, 12, produce(12, None, "t-0", large)) else {
        panic!("unexpected response type");
    };
    assert_ne!(data.responses[0].partition_responses[0].error_code, 0);
    assert_eq!(pair.resigned, []);
    let producer = pair.init(1);
    assert_eq!(pair.write(2, producer, 0), (0, 0));
}

#[test]
fn leader_resigns_after_a_fatal_write_error() {
    let mut pair = TwoBrokers::start();
    let producer = pair.init(1);
    assert_eq!(pair.write(2, producer, 0), (0, 0));
    pair.brokers[1].files.fail(FailingOps::Journal, FileError::Io, Some(1));
    assert_eq!(pair.write(2, producer, 1).0, KAFKA_STORAGE_ERROR);
    assert_eq!(pair.resigned, [RECORDS]);
    pair.move_to(RECORDS, 1);
    assert_eq!(pair.write(1, producer, 1), (0, 1));
}

#[test]
fn delete_records_advances_log_start_before_confirmation() {
    let mut pair = TwoBrokers::start();
    let producer = pair.init(1);
    assert_eq!(pair.write(2, producer, 0), (0, 0));
    assert_eq!(pair.end(1, producer), 0);
    pair.run_until_idle();
    let broker = &mut pair.brokers[1];
    broker.send(2, delete_records("t-0", 1));
    assert_eq!(
        broker.inner.broker.partitions[&RECORDS].log_start(),
        1,
        "the log start advances while the Confirm is still pending"
    );
}

/// Until the deletion is confirmed, the next leader may start from the old log start offset.
#[test]
fn delete_records_advances_last_stable_offset_after_confirmation() {
    let mut pair = TwoBrokers::start();
    let producer = pair.init(1);
    assert_eq!(pair.write(2, producer, 0), (0, 0));
    pair.run_until_idle();
    let stable =
        |pair: &TwoBrokers| pair.brokers[1].inner.broker.partitions[&RECORDS].last_stable_offset();
    pair.brokers[1].send(2, delete_records("t-0", 1));
    assert_eq!(
        (pair.brokers[1].inner.broker.partitions[&RECORDS].log_start(), stable(&pair)),
        (1, 0)
    );
    pair.run_until_idle();
    assert_eq!(stable(&pair), 1);
}

#[test]
fn log_of_a_cancelled_leader_load_is_deleted_however_long_its_creation_takes() {
    let mut pair = TwoBrokers::start();
    pair.brokers[0].files.hold_after(0);
    pair.move_to(RECORDS, 1);
    pair.move_to(RECORDS, 2);
    pair.send_placement(0);
    let broker = &mut pair.brokers[0];
    broker.pass_ms(10_000);
    broker.release();
    broker.pass_ms(10_000);
    assert!(!broker.inner.broker.store.holds(RECORDS) && !broker.files.has_dir("t-0"));
}

#[test]
fn coordinator_that_knows_an_older_topic_of_the_name_does_not_add_its_partition() {
    let mut pair = TwoBrokers::start();
    pair.brokers[0] = TestNode::clustered(1, |_| {});
    pair.topics[1].id = TopicId(0x74);
    pair.send_placement(0);
    pair.topics[1].id = RECORDS.topic_id;
    pair.assign_leader(TRANSACTIONS, 1);
    let producer = pair.init(1);
    assert_ne!(pair.write(2, producer, 0).0, 0);
    assert_eq!(pair.log(RECORDS).len(), 0);
}
