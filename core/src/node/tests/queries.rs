//! Test helpers for read-only requests: Fetch, ListOffsets, OffsetFetch and the describe APIs.

use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;
use kacrab_protocol::generated::describe_producers_request::TopicRequest;
use kacrab_protocol::generated::describe_producers_response::ProducerState;
use kacrab_protocol::generated::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kacrab_protocol::generated::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use kacrab_protocol::generated::{
    DescribeProducersRequestData, DescribeTransactionsRequestData, FetchRequestData,
    ListOffsetsRequestData, OffsetFetchRequestData,
};
use verdict_collections::ChunkSet;

use super::requests::{TestProducer, ok, split, text};
use crate::batch::{self, CheckedBatch, parse_marker};
use crate::in_memory::requests::{fetch_data, fetch_partition};
use crate::node::testing::TestNode;
use crate::types::TxnDecision;
use crate::wire::{Request, Response};

pub(super) const UNCOMMITTED: i8 = 0;
pub(super) const COMMITTED: i8 = 1;

/// A transaction marker in a Fetch response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FetchedMarker {
    pub(super) offset: i64,
    pub(super) producer: TestProducer,
    pub(super) decision: TxnDecision,
}

/// One partition of a Fetch response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct PartitionFetchResult {
    pub(super) code: i16,
    /// Offsets of all data records in the response.
    pub(super) records: Vec<i64>,
    /// Offsets of the records that remain after the client drops aborted transactions.
    pub(super) visible: Vec<i64>,
    /// Values of the visible records.
    pub(super) values: Vec<String>,
    pub(super) markers: Vec<FetchedMarker>,
    /// The aborted transactions, as (producer id, first offset). `None` if the list is null.
    pub(super) aborted: Option<Vec<(i64, i64)>>,
    pub(super) lso: i64,
    pub(super) high_watermark: i64,
    pub(super) log_start: i64,
    /// The raw batches.
    pub(super) bytes: Bytes,
}

pub(super) fn fetch_request(isolation: i8, from: &[(&str, i64)]) -> FetchRequestData {
    let topics = from.iter().map(|&(to, offset)| {
        let (topic, partition) = split(to);
        (text(topic), vec![fetch_partition(partition, offset, 50 << 20)])
    });
    FetchRequestData { min_bytes: 1, ..fetch_data(isolation, 50 << 20, topics) }
}

/// Returns every partition of a Fetch response, in order.
pub(super) fn fetched(response: Response) -> Vec<PartitionFetchResult> {
    let Response::Fetch(answer) = response else { panic!("{response:?}") };
    assert_eq!(answer.data.error_code, 0);
    let mut all = Vec::new();
    for (topic, records) in answer.data.responses.iter().zip(&answer.records) {
        for (part, records) in topic.partitions.iter().zip(records) {
            let mut fetch_result = PartitionFetchResult {
                code: part.error_code,
                aborted: part.aborted_transactions.as_ref().map(|list| {
                    list.iter().map(|txn| (txn.producer_id, txn.first_offset)).collect()
                }),
                lso: part.last_stable_offset,
                high_watermark: part.high_watermark,
                log_start: part.log_start_offset,
                bytes: batch::join(records),
                ..Default::default()
            };
            fetch_result.read();
            all.push(fetch_result);
        }
    }
    all
}

impl PartitionFetchResult {
    /// Decodes the batches and filters aborted transactions as a client does.
    fn read(&mut self) {
        let mut pending = self.aborted.clone().unwrap_or_default();
        pending.sort_by_key(|(_, first)| *first);
        let mut aborted: ChunkSet<i64> = ChunkSet::new();
        for batch in batch::batches(self.bytes.clone()) {
            let batch = batch.expect("the batch is complete");
            let header = batch.header();
            while pending.first().is_some_and(|(_, first)| *first <= header.last_offset()) {
                aborted.insert(pending.remove(0).0);
            }
            if let Some((decision, _)) = parse_marker(&batch) {
                if decision == TxnDecision::Abort {
                    aborted.remove(&header.producer_id);
                }
                let producer = TestProducer(header.producer_id, header.producer_epoch);
                self.markers.push(FetchedMarker { offset: header.base_offset, producer, decision });
            } else {
                let hidden = header.is_transactional() && aborted.contains(&header.producer_id);
                self.read_records(&batch, !hidden);
            }
        }
    }

    fn read_records(&mut self, batch: &CheckedBatch, visible: bool) {
        for record in batch::records(batch) {
            let record = record.unwrap();
            let offset = batch.header().base_offset + i64::from(record.offset_delta);
            self.records.push(offset);
            if visible {
                self.visible.push(offset);
                let value = record.value.unwrap_or_default();
                self.values.push(core::str::from_utf8(&value).unwrap().to_string());
            }
        }
    }

    /// Returns the offsets of the markers.
    pub(super) fn marker_offsets(&self) -> Vec<i64> {
        self.markers.iter().map(|marker| marker.offset).collect()
    }
}

pub(super) fn list_offset_request(isolation: i8, to: &str, timestamp: i64) -> Request {
    let (topic, partition) = split(to);
    Request::ListOffsets(ListOffsetsRequestData {
        replica_id: -1,
        isolation_level: isolation,
        topics: vec![ListOffsetsTopic {
            name: text(topic),
            partitions: vec![ListOffsetsPartition {
                partition_index: partition,
                current_leader_epoch: -1,
                timestamp,
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    })
}

pub(super) fn offset_fetch(group: &str, to: &str, require_stable: bool) -> Request {
    let (topic, partition) = split(to);
    Request::OffsetFetch(OffsetFetchRequestData {
        groups: vec![OffsetFetchRequestGroup {
            group_id: text(group),
            member_id: None,
            member_epoch: -1,
            topics: Some(vec![OffsetFetchRequestTopics {
                name: text(topic),
                partition_indexes: vec![partition],
                ..Default::default()
            }]),
            ..Default::default()
        }],
        require_stable,
        ..Default::default()
    })
}

pub(super) fn fetched_offset(response: Response) -> Result<i64, i16> {
    let Response::OffsetFetch(response) = response else { panic!() };
    let group = &response.groups[0];
    ok(group.error_code)?;
    let part = &group.topics[0].partitions[0];
    ok(part.error_code).map(|()| part.committed_offset)
}

impl TestNode {
    pub(super) fn fetch_all(
        &mut self,
        version: i16,
        isolation: i8,
        from: &[(&str, i64)],
    ) -> Vec<PartitionFetchResult> {
        let request = Request::Fetch(fetch_request(isolation, from));
        fetched(self.call(version, request))
    }

    pub(super) fn fetch(&mut self, isolation: i8, to: &str, from: i64) -> PartitionFetchResult {
        self.fetch_all(12, isolation, &[(to, from)]).remove(0)
    }

    /// Fetches repeatedly until no records are left, because a response ends at a segment boundary.
    pub(super) fn fetch_to_end(
        &mut self,
        isolation: i8,
        to: &str,
        from: i64,
    ) -> PartitionFetchResult {
        let mut all = self.fetch(isolation, to, from);
        loop {
            let last = all.records.iter().chain(&all.marker_offsets()).max().copied();
            let Some(last) = last else { return all };
            let more = self.fetch(isolation, to, last + 1);
            if more.records.is_empty() && more.markers.is_empty() {
                return all;
            }
            all.records.extend(more.records);
            all.visible.extend(more.visible);
            all.values.extend(more.values);
            all.markers.extend(more.markers);
        }
    }

    /// Returns the offsets that a `read_committed` application sees, from the log start offset.
    pub(super) fn visible(&mut self, to: &str) -> Vec<i64> {
        let mut all = Vec::new();
        let mut next = self.list_offset(COMMITTED, to, -2).unwrap().0;
        loop {
            let fetch_result = self.fetch(COMMITTED, to, next);
            assert_eq!(fetch_result.code, 0);
            let last =
                fetch_result.records.iter().chain(&fetch_result.marker_offsets()).max().copied();
            let Some(last) = last else { return all };
            all.extend(fetch_result.visible.iter().filter(|offset| **offset >= next));
            next = last + 1;
        }
    }

    /// Returns the last stable offset and the high watermark.
    pub(super) fn ends(&mut self, to: &str) -> (i64, i64) {
        (
            self.list_offset(COMMITTED, to, -1).unwrap().0,
            self.list_offset(UNCOMMITTED, to, -1).unwrap().0,
        )
    }

    /// Sends ListOffsets and returns the offset and timestamp.
    pub(super) fn list_offset(
        &mut self,
        isolation: i8,
        to: &str,
        timestamp: i64,
    ) -> Result<(i64, i64), i16> {
        let request = list_offset_request(isolation, to, timestamp);
        let Response::ListOffsets(response) = self.call(8, request) else { panic!() };
        let part = &response.topics[0].partitions[0];
        ok(part.error_code).map(|()| (part.offset, part.timestamp))
    }

    /// Sends OffsetFetch for one partition.
    pub(super) fn group_offset(
        &mut self,
        group: &str,
        to: &str,
        require_stable: bool,
    ) -> Result<i64, i16> {
        fetched_offset(self.call(9, offset_fetch(group, to, require_stable)))
    }

    /// Sends DescribeTransactions and returns the state, producer and partitions.
    pub(super) fn describe(
        &mut self,
        id: &str,
    ) -> Result<(String, TestProducer, Vec<String>), i16> {
        let request = Request::DescribeTransactions(DescribeTransactionsRequestData {
            transactional_ids: vec![text(id)],
            ..Default::default()
        });
        let Response::DescribeTransactions(response) = self.call(0, request) else { panic!() };
        let state = &response.transaction_states[0];
        ok(state.error_code)?;
        let mut partitions = Vec::new();
        for topic in &state.topics {
            for partition in &topic.partitions {
                partitions.push(alloc::format!("{}-{partition}", topic.topic.as_str()));
            }
        }
        let producer = TestProducer(state.producer_id, state.producer_epoch);
        Ok((state.transaction_state.as_str().to_string(), producer, partitions))
    }

    pub(super) fn state(&mut self, id: &str) -> String {
        self.describe(id).unwrap().0
    }

    /// Sends DescribeProducers for one partition.
    pub(super) fn producers(&mut self, to: &str) -> Vec<ProducerState> {
        let (topic, partition) = split(to);
        let request = Request::DescribeProducers(DescribeProducersRequestData {
            topics: vec![TopicRequest {
                name: text(topic),
                partition_indexes: vec![partition],
                ..Default::default()
            }],
            ..Default::default()
        });
        let Response::DescribeProducers(response) = self.call(0, request) else { panic!() };
        let part = &response.topics[0].partitions[0];
        assert_eq!(part.error_code, 0);
        part.active_producers.clone()
    }

    /// Returns the first offsets of the open transactions in a partition.
    pub(super) fn open_on(&mut self, to: &str) -> Vec<i64> {
        let producers = self.producers(to);
        producers.iter().map(|p| p.current_txn_start_offset).filter(|at| *at >= 0).collect()
    }
}
