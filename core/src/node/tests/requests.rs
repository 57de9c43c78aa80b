//! Test helpers that each send one request and return plain values. Partitions are written as
//! "t-0", and a rejected request is returned as its error code.

use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use kacrab_protocol::generated::AddPartitionsToTxnRequestData;
use kacrab_protocol::generated::FindCoordinatorRequestData;
use kacrab_protocol::generated::WriteTxnMarkersRequestData;
use kacrab_protocol::generated::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use kacrab_protocol::generated::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};

use super::error_codes::{
    CONCURRENT_TRANSACTIONS, COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE,
    NOT_COORDINATOR,
};
use crate::batch::{BatchBuilder, ValidatedRecords};
use crate::config::BrokerConfig;
use crate::in_memory::requests::{self as build, ProducerIdAndEpoch};
pub(super) use crate::in_memory::requests::{delete_topic as delete_topics, text};
use crate::node::testing::TestNode;
use crate::types::TxnDecision;
use crate::wire::Request;
use crate::wire::Response;
use crate::wire::TxnOffsetCommitPartition;

/// A producer id and epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TestProducer(pub(super) i64, pub(super) i16);

impl TestProducer {
    pub(super) const NONE: Self = Self(-1, -1);

    const fn identity(self) -> ProducerIdAndEpoch {
        ProducerIdAndEpoch::new(self.0, self.1)
    }

    pub(super) const fn epoch(self, epoch: i16) -> Self {
        Self(self.0, epoch)
    }

    pub(super) const fn next_epoch(self) -> Self {
        Self(self.0, self.1 + 1)
    }
}

pub(super) const COMMIT: TxnDecision = TxnDecision::Commit;
pub(super) const ABORT: TxnDecision = TxnDecision::Abort;

/// The default transaction timeout in tests, in milliseconds.
pub(super) const LONG_MS: i32 = 60_000;

/// The request versions that one generation of transactional clients sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TxnFlavour {
    pub(super) produce: i16,
    pub(super) end: i16,
    pub(super) add: i16,
    pub(super) offsets: i16,
}

pub(super) const CLASSIC: TxnFlavour = TxnFlavour { produce: 11, end: 4, add: 3, offsets: 4 };
pub(super) const LEGACY: TxnFlavour = TxnFlavour { produce: 9, end: 1, add: 0, offsets: 2 };
pub(super) const TV2: TxnFlavour = TxnFlavour { produce: 12, end: 5, add: 3, offsets: 5 };

impl TxnFlavour {
    pub(super) const fn is_tv2(self) -> bool {
        self.end >= 5
    }
}

pub(super) fn split(to: &str) -> (&str, i32) {
    let (topic, partition) = to.rsplit_once('-').unwrap();
    (topic, partition.parse().unwrap())
}

/// Builds a batch of `count` records.
pub(super) fn batch(
    producer: TestProducer,
    sequence: i32,
    count: i32,
    transactional: bool,
) -> ValidatedRecords {
    let mut batch = BatchBuilder::new(1_000_000).producer(producer.0, producer.1, sequence);
    if transactional {
        batch = batch.transactional();
    }
    for i in 0..count {
        let value =
            alloc::format!("{}/{}/{}", producer.0, producer.1, i64::from(sequence) + i64::from(i));
        batch.push(Some(b"k"), Some(value.as_bytes()), &[]);
    }
    ValidatedRecords::Batch(batch.build())
}

pub(super) fn produce(
    version: i16,
    id: Option<&str>,
    to: &str,
    batch: ValidatedRecords,
) -> Request {
    let (topic, partition) = split(to);
    assert!(version < 13, "this helper identifies topics by name");
    Request::Produce(build::produce_request(id, 30_000, [(topic, vec![(partition, batch)])]))
}

pub(super) fn init(id: Option<&str>, timeout_ms: i32, producer: TestProducer) -> Request {
    build::init_producer_id(id, timeout_ms, producer.identity())
}

pub(super) fn end(id: &str, producer: TestProducer, decision: TxnDecision) -> Request {
    build::end_txn(id, producer.identity(), decision == COMMIT)
}

fn topics_of(partitions: &[&str]) -> Vec<AddPartitionsToTxnTopic> {
    partitions
        .iter()
        .map(|to| AddPartitionsToTxnTopic {
            name: text(split(to).0),
            partitions: vec![split(to).1],
            ..Default::default()
        })
        .collect()
}

/// Builds AddPartitionsToTxn as a client sends it.
pub(super) fn add(id: &str, producer: TestProducer, partitions: &[&str]) -> Request {
    Request::AddPartitionsToTxn(AddPartitionsToTxnRequestData {
        v3_and_below_transactional_id: text(id),
        v3_and_below_producer_id: producer.0,
        v3_and_below_producer_epoch: producer.1,
        v3_and_below_topics: topics_of(partitions),
        ..Default::default()
    })
}

/// Builds one transaction of an inter-broker AddPartitionsToTxn.
pub(super) fn batched(
    id: &str,
    producer: TestProducer,
    verify_only: bool,
    partitions: &[&str],
) -> AddPartitionsToTxnTransaction {
    AddPartitionsToTxnTransaction {
        transactional_id: text(id),
        producer_id: producer.0,
        producer_epoch: producer.1,
        verify_only,
        topics: topics_of(partitions),
        ..Default::default()
    }
}

pub(super) fn add_offsets(id: &str, producer: TestProducer, group: &str) -> Request {
    build::add_offsets(id, producer.identity(), group)
}

pub(super) fn txn_offset(
    id: &str,
    producer: TestProducer,
    group: &str,
    to: &str,
    offset: i64,
    metadata: &str,
) -> Request {
    let (topic, partition) = split(to);
    let offset = TxnOffsetCommitPartition {
        partition,
        committed_offset: offset,
        committed_leader_epoch: -1,
        committed_metadata: Some(text(metadata)),
    };
    build::txn_offsets_request(id, producer.identity(), group, topic, vec![offset])
}

/// Builds DeleteRecords up to `offset`, or up to the high watermark if it is -1.
pub(super) fn delete_records(to: &str, offset: i64) -> Request {
    let (topic, partition) = split(to);
    build::delete_records(topic, partition, offset)
}

/// Converts an error code to a `Result`.
pub(super) const fn ok(code: i16) -> Result<(), i16> {
    if code == 0 { Ok(()) } else { Err(code) }
}

pub(super) fn produced(response: Response) -> Result<i64, i16> {
    let Response::Produce(reply) = response else { panic!("{response:?}") };
    let part = &reply.responses[0].partition_responses[0];
    if part.error_code == 0 {
        return Ok(part.base_offset);
    }
    assert_eq!(part.base_offset, -1, "an error response has no offset");
    Err(part.error_code)
}

pub(super) fn inited(response: Response) -> Result<TestProducer, i16> {
    let Response::InitProducerId(reply) = response else { panic!("{response:?}") };
    ok(reply.error_code).map(|()| TestProducer(reply.producer_id, reply.producer_epoch))
}

pub(super) fn ended(response: Response) -> Result<TestProducer, i16> {
    let Response::EndTxn(reply) = response else { panic!("{response:?}") };
    ok(reply.error_code).map(|()| TestProducer(reply.producer_id, reply.producer_epoch))
}

pub(super) fn added(response: Response) -> Vec<i16> {
    let Response::AddPartitionsToTxn(reply) = response else { panic!("{response:?}") };
    assert_eq!(reply.error_code, 0);
    reply
        .results_by_topic_v3_and_below
        .iter()
        .chain(reply.results_by_transaction.iter().flat_map(|txn| &txn.topic_results))
        .flat_map(|topic| &topic.results_by_partition)
        .map(|part| part.partition_error_code)
        .collect()
}

pub(super) fn offsets_added(response: Response) -> i16 {
    let Response::AddOffsetsToTxn(reply) = response else { panic!("{response:?}") };
    reply.error_code
}

pub(super) fn txn_offsets(response: Response) -> i16 {
    let Response::TxnOffsetCommit(reply) = response else { panic!("{response:?}") };
    reply.topics[0].partitions[0].1.code()
}

pub(super) fn create_topics(name: &str, partitions: i32, configs: &[(&str, &str)]) -> Request {
    build::create_topics(vec![build::creatable_topic(name, partitions, configs)])
}

pub(super) fn find_coordinator(key: &str, key_type: i8) -> Request {
    Request::FindCoordinator(FindCoordinatorRequestData {
        key: text(key),
        key_type,
        coordinator_keys: vec![text(key)],
        ..Default::default()
    })
}

impl TestNode {
    /// Starts a node and creates both internal topics with FindCoordinator, as the first client
    /// would.
    pub(super) fn open() -> Self {
        Self::open_with(|_| {})
    }

    pub(super) fn open_with(change: impl FnOnce(&mut BrokerConfig)) -> Self {
        let mut node = Self::with(change);
        for key_type in [0, 1] {
            node.call(4, find_coordinator("any", key_type));
        }
        node
    }

    /// Creates a topic.
    pub(super) fn topic(&mut self, name: &str, partitions: i32) {
        self.topic_with(name, partitions, &[]);
    }

    pub(super) fn topic_with(&mut self, name: &str, partitions: i32, configs: &[(&str, &str)]) {
        let request = create_topics(name, partitions, configs);
        let Response::CreateTopics(reply) = self.call(7, request) else { panic!() };
        assert_eq!(reply.topics[0].error_code, 0, "{reply:?}");
    }

    pub(super) fn delete_topic(&mut self, name: &str) -> i16 {
        let Response::DeleteTopics(reply) = self.call(5, delete_topics(name)) else { panic!() };
        reply.responses[0].error_code
    }

    /// Deletes records up to `offset` (-1 for the high watermark) and returns the new log start
    /// offset.
    pub(super) fn delete_records(&mut self, to: &str, offset: i64) -> Result<i64, i16> {
        let request = delete_records(to, offset);
        let Response::DeleteRecords(reply) = self.call(2, request) else { panic!() };
        let part = &reply.topics[0].partitions[0];
        ok(part.error_code).map(|()| part.low_watermark)
    }

    /// Initializes an idempotent producer, without a transactional id.
    pub(super) fn idempotent(&mut self) -> TestProducer {
        inited(self.call(5, init(None, LONG_MS, TestProducer::NONE))).unwrap()
    }

    /// Sends InitProducerId as a new producer instance.
    pub(super) fn init(&mut self, id: &str) -> Result<TestProducer, i16> {
        self.init_for(id, LONG_MS)
    }

    pub(super) fn init_for(&mut self, id: &str, timeout_ms: i32) -> Result<TestProducer, i16> {
        inited(self.call(5, init(Some(id), timeout_ms, TestProducer::NONE)))
    }

    /// Sends InitProducerId with the current producer id and epoch.
    pub(super) fn init_as(
        &mut self,
        version: i16,
        id: &str,
        producer: TestProducer,
    ) -> Result<TestProducer, i16> {
        inited(self.call(version, init(Some(id), LONG_MS, producer)))
    }

    /// Sends InitProducerId and, like a client, retries while the previous transaction completes.
    pub(super) fn init_with_retries(&mut self, id: &str) -> TestProducer {
        for _ in 0..100 {
            match self.init(id) {
                Ok(producer) => return producer,
                Err(
                    COORDINATOR_LOAD_IN_PROGRESS
                    | COORDINATOR_NOT_AVAILABLE
                    | NOT_COORDINATOR
                    | CONCURRENT_TRANSACTIONS,
                ) => self.pass_ms(20),
                Err(code) => panic!("{code}"),
            }
        }
        panic!("InitProducerId for {id} kept failing with a retriable error");
    }

    /// Produces records without a producer id.
    pub(super) fn plain(&mut self, to: &str, count: i32) -> i64 {
        let batch = batch(TestProducer::NONE, -1, count, false);
        produced(self.call(9, produce(9, None, to, batch))).unwrap()
    }

    /// Produces an idempotent batch.
    pub(super) fn write(
        &mut self,
        to: &str,
        producer: TestProducer,
        sequence: i32,
        count: i32,
    ) -> Result<i64, i16> {
        let batch = batch(producer, sequence, count, false);
        produced(self.call(12, produce(12, None, to, batch)))
    }

    /// Produces a transactional batch.
    pub(super) fn write_in(
        &mut self,
        version: i16,
        id: &str,
        to: &str,
        producer: TestProducer,
        sequence: i32,
        count: i32,
    ) -> Result<i64, i16> {
        let batch = batch(producer, sequence, count, true);
        produced(self.call(version, produce(version, Some(id), to, batch)))
    }

    /// Produces a transactional batch, after AddPartitionsToTxn if `flavour` requires it.
    pub(super) fn write_as(
        &mut self,
        flavour: TxnFlavour,
        id: &str,
        to: &str,
        producer: TestProducer,
        sequence: i32,
        count: i32,
    ) -> Result<i64, i16> {
        if !flavour.is_tv2() {
            let codes = self.add(flavour.add, id, producer, &[to]);
            if codes != [0] {
                return Err(codes[0]);
            }
        }
        self.write_in(flavour.produce, id, to, producer, sequence, count)
    }

    pub(super) fn add(
        &mut self,
        version: i16,
        id: &str,
        producer: TestProducer,
        to: &[&str],
    ) -> Vec<i16> {
        added(self.call(version, add(id, producer, to)))
    }

    pub(super) fn add_offsets(
        &mut self,
        version: i16,
        id: &str,
        producer: TestProducer,
        group: &str,
    ) -> i16 {
        offsets_added(self.call(version, add_offsets(id, producer, group)))
    }

    /// Sends TxnOffsetCommit without a member id.
    pub(super) fn txn_offset(
        &mut self,
        version: i16,
        id: &str,
        producer: TestProducer,
        group: &str,
        to: &str,
        offset: i64,
    ) -> i16 {
        txn_offsets(self.call(version, txn_offset(id, producer, group, to, offset, "")))
    }

    /// Commits an offset in a transaction, after AddOffsetsToTxn if `flavour` requires it.
    pub(super) fn commit_txn_offset(
        &mut self,
        flavour: TxnFlavour,
        id: &str,
        producer: TestProducer,
        group: &str,
        to: &str,
        offset: i64,
    ) -> i16 {
        if !flavour.is_tv2() {
            let code = self.add_offsets(3, id, producer, group);
            if code != 0 {
                return code;
            }
        }
        self.txn_offset(flavour.offsets, id, producer, group, to, offset)
    }

    /// Sends EndTxn and returns the producer id and epoch to use afterwards.
    pub(super) fn end(
        &mut self,
        version: i16,
        id: &str,
        producer: TestProducer,
        decision: TxnDecision,
    ) -> Result<TestProducer, i16> {
        let after = ended(self.call(version, end(id, producer, decision)))?;
        if version < 5 {
            assert_eq!(after, TestProducer::NONE);
            return Ok(producer);
        }
        Ok(after)
    }

    /// Sends EndTxn and, like a client, retries while the coordinator is loading or busy.
    pub(super) fn end_with_retries(
        &mut self,
        version: i16,
        id: &str,
        producer: TestProducer,
        decision: TxnDecision,
    ) -> Result<TestProducer, i16> {
        for _ in 0..100 {
            match self.end(version, id, producer, decision) {
                Err(
                    COORDINATOR_LOAD_IN_PROGRESS
                    | COORDINATOR_NOT_AVAILABLE
                    | NOT_COORDINATOR
                    | CONCURRENT_TRANSACTIONS,
                ) => self.pass_ms(20),
                other => return other,
            }
        }
        panic!("EndTxn for {id} kept failing with a retriable error");
    }

    /// Sends WriteTxnMarkers with one marker for one partition.
    pub(super) fn marker(
        &mut self,
        version: i16,
        producer: TestProducer,
        decision: TxnDecision,
        coordinator_epoch: i32,
        to: &str,
    ) -> i16 {
        let (topic, partition) = split(to);
        let request = Request::WriteTxnMarkers(WriteTxnMarkersRequestData {
            markers: vec![WritableTxnMarker {
                producer_id: producer.0,
                producer_epoch: producer.1,
                transaction_result: decision == COMMIT,
                topics: vec![WritableTxnMarkerTopic {
                    name: text(topic),
                    partition_indexes: vec![partition],
                    ..Default::default()
                }],
                coordinator_epoch,
                transaction_version: if version >= 2 { 2 } else { 0 },
                ..Default::default()
            }],
            ..Default::default()
        });
        let Response::WriteTxnMarkers(reply) = self.call(version, request) else { panic!() };
        assert_eq!(reply.markers[0].producer_id, producer.0);
        reply.markers[0].topics[0].partitions[0].error_code
    }
}

/// Returns `prefix` followed by `i`.
pub(super) fn name(prefix: &str, i: usize) -> String {
    alloc::format!("{prefix}{i}")
}
