//! A test harness for the coordinator. Tests control when appends are persisted, when markers are
//! acknowledged and when the node crashes.

mod crash;
mod deleted_topics;
mod end_table;
mod failures;
mod init_producer_id;
mod lifecycle;
mod ordered_log;
mod properties;
mod transitions;
mod two_phase;

use alloc::collections::VecDeque;
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::ChunkMap;

use super::metadata::TransactionMetadata;
use super::*;
use crate::error::ErrorCode;
use crate::types::TxnDecision;

/// The wall-clock time at the start of every test.
const EPOCH_MS: i64 = 1_700_000_000_000;
/// The id most tests use.
const ID: &str = "x";

fn topic(partition: i32) -> TopicPartition {
    TopicPartition::new("t", partition)
}

fn test_config() -> TxnConfig {
    TxnConfig { partitions: 1, abort_sweep_ms: 500, expiry_sweep_ms: 500, ..TxnConfig::default() }
}

/// Returns the InitProducerId request of a new producer instance.
fn plain_init() -> InitProducerId {
    InitProducerId {
        transactional_id: Some(Arc::from(ID)),
        timeout_ms: 60_000,
        producer_id: -1,
        producer_epoch: -1,
        enable_2pc: false,
        keep_prepared: false,
    }
}

type LogRecords = Vec<(Bytes, Option<Bytes>)>;

#[derive(Clone)]
struct TxnHarness {
    txn: TxnCoordinator,
    now: Now,
    log: LogRecords,
    appends: VecDeque<(AppendId, LogRecords)>,
    markers: VecDeque<(MarkerToken, TopicPartition, TxnMarker)>,
    written: Vec<(TopicPartition, TxnMarker)>,
    replies: Vec<(TxnReplyTo, TxnReply)>,
    coordinator_epoch: i32,
    next_producer_id: i64,
    next_request: u64,
}

impl TxnHarness {
    fn new(config: TxnConfig) -> Self {
        let mut harness = Self {
            txn: TxnCoordinator::for_deployment(config, Deployment::SingleNode),
            now: Now { at: Timestamp(0), wall_ms: EPOCH_MS },
            log: Vec::new(),
            appends: VecDeque::new(),
            markers: VecDeque::new(),
            written: Vec::new(),
            replies: Vec::new(),
            coordinator_epoch: 0,
            next_producer_id: 1000,
            next_request: 0,
        };
        harness.txn.prefetch_producer_ids();
        harness.load();
        harness
    }

    fn v2() -> Self {
        Self::new(test_config())
    }

    fn load(&mut self) {
        self.txn.load(self.now, 0, self.coordinator_epoch);
        for (key, value) in &self.log {
            self.txn.load_record(0, key, value.as_ref()).expect("record decodes");
        }
        self.txn.loaded(self.now, 0);
        self.drain();
    }

    /// Crashes the node, losing all unpersisted state, and reloads the log.
    fn crash(&mut self) {
        self.txn =
            TxnCoordinator::for_deployment(self.txn.config().clone(), Deployment::SingleNode);
        self.appends.clear();
        self.markers.clear();
        self.coordinator_epoch += 1;
        self.txn.prefetch_producer_ids();
        self.load();
    }

    fn drain(&mut self) {
        while let Some(effect) = self.txn.poll_effect() {
            match effect {
                TxnEffect::Append { id, partition, records } => {
                    assert_eq!(partition, 0);
                    self.appends.push_back((id, records));
                }
                TxnEffect::Reply { to, reply } => self.replies.push((to, reply)),
                TxnEffect::Marker { to, marker, token } => {
                    self.markers.push_back((token, to, marker));
                }
                TxnEffect::AllocateProducerIds => {
                    self.txn.producer_ids_allocated(self.next_producer_id, 1000);
                    self.next_producer_id += 1000;
                }
            }
        }
    }

    fn persist(&mut self) -> bool {
        let Some((id, records)) = self.appends.pop_front() else { return false };
        self.log.extend(records);
        self.txn.appended(self.now, id, Ok(()));
        self.drain();
        true
    }

    fn fail_append(&mut self, error: LogAppendError) {
        let (id, _) = self.appends.pop_front().expect("an append is in flight");
        self.txn.appended(self.now, id, Err(error));
        self.drain();
    }

    fn write_marker(&mut self) -> bool {
        let Some((token, to, marker)) = self.markers.pop_front() else { return false };
        self.written.push((to, marker));
        self.txn.marker_done(self.now, token, Ok(()));
        self.drain();
        true
    }

    fn fail_marker(&mut self, error: ErrorCode) {
        let (token, ..) = self.markers.pop_front().expect("a marker is in flight");
        self.txn.marker_done(self.now, token, Err(error));
        self.drain();
    }

    fn settle(&mut self) {
        while self.persist() || self.write_marker() {}
    }

    fn advance_time(&mut self, ms: u64) {
        self.now.at = self.now.at.after_ms(ms);
        self.now.wall_ms += i64::try_from(ms).expect("duration fits in i64");
        self.txn.tick(self.now);
        self.drain();
    }

    fn request(&mut self) -> RequestId {
        self.next_request += 1;
        RequestId(self.next_request)
    }

    fn send_init(&mut self, producer: Option<(i64, i16)>, timeout_ms: i32) -> RequestId {
        let (producer_id, producer_epoch) = producer.unwrap_or((-1, -1));
        self.send_init_as(InitProducerId {
            timeout_ms,
            producer_id,
            producer_epoch,
            ..plain_init()
        })
    }

    fn send_init_as(&mut self, request: InitProducerId) -> RequestId {
        let to = self.request();
        self.txn.init_producer_id(self.now, to, request);
        self.drain();
        to
    }

    fn init_with(&mut self, producer: Option<(i64, i16)>) -> Result<(i64, i16), TxnError> {
        let to = self.send_init(producer, 60_000);
        self.settle();
        self.init_reply(to).map(|result| (result.producer_id, result.producer_epoch))
    }

    fn init_reply(&self, to: RequestId) -> Result<InitProducerIdResult, TxnError> {
        match self.reply_to(TxnReplyTo::Client(to)) {
            Some(TxnReply::InitProducerId(response)) => response,
            other => panic!("expected an InitProducerId response, got {other:?}"),
        }
    }

    fn init(&mut self) -> Result<(i64, i16), TxnError> {
        self.init_with(None)
    }

    fn send_add(&mut self, producer: (i64, i16), partitions: &[i32], version: i16) -> TxnReplyTo {
        let to = TxnReplyTo::Client(self.request());
        let partitions = partitions.iter().map(|p| topic(*p)).collect();
        self.txn.add(self.now, to, sender(ID, producer, version >= 2), partitions);
        self.drain();
        to
    }

    fn add(&mut self, producer: (i64, i16), partitions: &[i32]) -> Result<(), TxnError> {
        let version = self.txn.config().transaction_version.max(0) & 2;
        self.add_as(producer, partitions, version)
    }

    fn add_as(
        &mut self,
        producer: (i64, i16),
        partitions: &[i32],
        version: i16,
    ) -> Result<(), TxnError> {
        let to = self.send_add(producer, partitions, version);
        self.settle();
        match self.reply_to(to) {
            Some(TxnReply::AddPartitions(response)) => response,
            other => panic!("expected an AddPartitionsToTxn response, got {other:?}"),
        }
    }

    fn send_end(&mut self, producer: (i64, i16), decision: TxnDecision, v5: bool) -> RequestId {
        let to = self.request();
        self.txn.end(self.now, to, sender(ID, producer, v5), decision);
        self.drain();
        to
    }

    fn end_reply(&self, to: RequestId) -> Option<Result<(i64, i16), TxnError>> {
        match self.reply_to(TxnReplyTo::Client(to)) {
            Some(TxnReply::EndTxn(response)) => Some(response),
            None => None,
            other => panic!("expected an EndTxn response, got {other:?}"),
        }
    }

    fn end_as(
        &mut self,
        producer: (i64, i16),
        decision: TxnDecision,
        v5: bool,
    ) -> Result<(i64, i16), TxnError> {
        let to = self.send_end(producer, decision, v5);
        self.settle();
        self.end_reply(to).expect("EndTxn got a response")
    }

    fn end(&mut self, producer: (i64, i16), decision: TxnDecision) -> Result<(i64, i16), TxnError> {
        self.end_as(producer, decision, true)
    }

    fn reply_to(&self, to: TxnReplyTo) -> Option<TxnReply> {
        self.replies.iter().find(|(recipient, _)| *recipient == to).map(|(_, reply)| reply.clone())
    }

    fn state(&self) -> TxnState {
        self.txn.describe(ID).expect("the id is known").state
    }

    fn producer(&self) -> (i64, i16) {
        let description = self.txn.describe(ID).expect("the id is known");
        (description.producer_id, description.producer_epoch)
    }

    /// Sets the metadata directly, in memory and in the log, without going through transitions.
    fn preset(&mut self, change: impl FnOnce(&mut TransactionMetadata)) {
        let shard = self.txn.shards.get_mut(&0).expect("loaded");
        let mut metadata = shard.get(ID).expect("the id is known").metadata.clone();
        change(&mut metadata);
        let value = records::encode_value(&metadata, self.txn.config.transaction_version);
        self.log.push((records::encode_key(ID), Some(value)));
        shard.put(self.now, &Arc::from(ID), metadata);
    }

    /// Returns the metadata of each id as replayed from the log.
    fn replayed(&self) -> ChunkMap<Arc<str>, TransactionMetadata> {
        let mut replayed = ChunkMap::new();
        for (key, value) in &self.log {
            let id = decode_key(key).expect("key decodes");
            match value {
                None => replayed.remove(&id),
                Some(value) => {
                    replayed.insert(id, records::decode_value(value).expect("value decodes"))
                }
            };
        }
        replayed
    }

    /// Returns the in-memory metadata, with the tagged fields cleared for ids whose last record is
    /// version 0.
    fn in_memory(&self) -> ChunkMap<Arc<str>, TransactionMetadata> {
        let written = |id: &str| {
            let key = records::encode_key(id);
            self.log.iter().rev().find(|record| record.0 == key).and_then(|r| r.1.as_ref())
        };
        let shard = self.txn.shards.get(&0).expect("loaded");
        shard
            .entries()
            .filter(|(_, entry)| entry.metadata.producer_epoch >= 0)
            .map(|(id, entry)| {
                let mut metadata = entry.metadata.clone();
                if written(id).is_some_and(|value| value[1] == 0) {
                    (metadata.previous_producer_id, metadata.client_version) = (-1, 0);
                    metadata.last_producer_epoch = -1;
                    metadata.aborted_by_coordinator = false;
                }
                (id.clone(), metadata)
            })
            .collect()
    }
}

fn sender(id: &str, producer: (ProducerId, ProducerEpoch), is_v2: bool) -> TxnProducer<'_> {
    let protocol = if is_v2 { TxnProtocol::V2 } else { TxnProtocol::Classic };
    TxnProducer::new(id, producer.0, producer.1, protocol)
}
