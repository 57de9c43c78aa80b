//! Builds requests and reads responses, for the tests, the benchmarks and the simulator.

use alloc::borrow::ToOwned;
use alloc::vec;
use alloc::vec::Vec;

use kacrab_protocol::{KafkaString, generated as k};

use crate::batch::ValidatedRecords;
use crate::types::TopicId;
use crate::wire::{
    ProduceRequest, ProduceTopic, Request, Response, TxnOffsetCommitPartition,
    TxnOffsetCommitRequest, TxnOffsetCommitTopic,
};

/// A producer ID with one of its epochs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProducerIdAndEpoch {
    /// The producer ID.
    pub pid: i64,
    /// The producer epoch.
    pub epoch: i16,
}

impl ProducerIdAndEpoch {
    /// The value that a client sends when it has no producer ID.
    pub const NONE: Self = Self::new(-1, -1);

    /// Pairs a producer ID with an epoch.
    pub const fn new(pid: i64, epoch: i16) -> Self {
        Self { pid, epoch }
    }
}

pub fn text(value: &str) -> KafkaString {
    KafkaString::from(value.to_owned())
}

/// Builds one topic of a CreateTopics request.
pub fn creatable_topic(
    name: &str,
    num_partitions: i32,
    configs: &[(&str, &str)],
) -> k::create_topics_request::CreatableTopic {
    let configs =
        configs.iter().map(|(name, value)| k::create_topics_request::CreatableTopicConfig {
            name: text(name),
            value: Some(text(value)),
            ..Default::default()
        });
    k::create_topics_request::CreatableTopic {
        name: text(name),
        num_partitions,
        replication_factor: 1,
        configs: configs.collect(),
        ..Default::default()
    }
}

pub fn create_topics(topics: Vec<k::create_topics_request::CreatableTopic>) -> Request {
    Request::CreateTopics(k::CreateTopicsRequestData {
        topics,
        timeout_ms: 5_000,
        ..Default::default()
    })
}

/// Builds a FindCoordinator request. `kind` is 0 for a group and 1 for a transactional ID.
pub fn find_coordinator(key: &str, kind: i8) -> Request {
    Request::FindCoordinator(k::FindCoordinatorRequestData {
        key_type: kind,
        coordinator_keys: vec![text(key)],
        ..Default::default()
    })
}

pub fn init_producer_id(
    id: Option<&str>,
    timeout_ms: i32,
    identity: ProducerIdAndEpoch,
) -> Request {
    let ProducerIdAndEpoch { pid, epoch } = identity;
    Request::InitProducerId(k::InitProducerIdRequestData {
        transactional_id: id.map(text),
        transaction_timeout_ms: timeout_ms,
        producer_id: pid,
        producer_epoch: epoch,
        ..Default::default()
    })
}

pub fn add_offsets(id: &str, identity: ProducerIdAndEpoch, group: &str) -> Request {
    let ProducerIdAndEpoch { pid, epoch } = identity;
    Request::AddOffsetsToTxn(k::AddOffsetsToTxnRequestData {
        transactional_id: text(id),
        producer_id: pid,
        producer_epoch: epoch,
        group_id: text(group),
        ..Default::default()
    })
}

pub fn end_txn(id: &str, identity: ProducerIdAndEpoch, commit: bool) -> Request {
    let ProducerIdAndEpoch { pid, epoch } = identity;
    Request::EndTxn(k::EndTxnRequestData {
        transactional_id: text(id),
        producer_id: pid,
        producer_epoch: epoch,
        committed: commit,
        ..Default::default()
    })
}

pub fn delete_groups(names: &[&str]) -> Request {
    Request::DeleteGroups(k::DeleteGroupsRequestData {
        groups_names: names.iter().map(|name| text(name)).collect(),
        ..Default::default()
    })
}

pub fn describe_transaction(id: &str) -> Request {
    Request::DescribeTransactions(k::DescribeTransactionsRequestData {
        transactional_ids: vec![text(id)],
        ..Default::default()
    })
}

/// Builds a request that sets `transaction.version`. The broker rejects it if `upgrade_type` does
/// not match the direction of the change.
pub fn update_level(level: i16, upgrade_type: i8) -> Request {
    let update = k::update_features_request::FeatureUpdateKey {
        feature: text("transaction.version"),
        max_version_level: level,
        upgrade_type,
        ..Default::default()
    };
    Request::UpdateFeatures(k::UpdateFeaturesRequestData {
        timeout_ms: 5_000,
        feature_updates: vec![update],
        ..Default::default()
    })
}

/// Returns the base offset from a single-partition Produce response.
pub fn base_offset(response: &Response) -> Option<i64> {
    let Response::Produce(data) = response else { return None };
    Some(data.responses.first()?.partition_responses.first()?.base_offset)
}

/// Returns the offset from a single-partition OffsetFetch response.
pub fn fetched_offset(response: &Response) -> Option<i64> {
    let Response::OffsetFetch(data) = response else { return None };
    Some(data.groups.first()?.topics.first()?.partitions.first()?.committed_offset)
}

/// Returns the offset from a single-partition ListOffsets response.
pub fn listed_offset(response: &Response) -> Option<i64> {
    let Response::ListOffsets(data) = response else { return None };
    Some(data.topics.first()?.partitions.first()?.offset)
}

/// Returns a producer's coordinator epoch from a DescribeProducers response, or 0 if it has none
/// yet.
pub fn coordinator_epoch(response: &Response, pid: i64) -> Option<i32> {
    let Response::DescribeProducers(data) = response else { return None };
    let partition = data.topics.first()?.partitions.first()?;
    let of = partition.active_producers.iter().find(|producer| producer.producer_id == pid)?;
    Some(of.coordinator_epoch.max(0))
}

pub fn offset_fetch_of(
    topic: &str,
    group: &str,
    part: impl Into<i32>,
    require_stable: bool,
) -> Request {
    let topic = k::offset_fetch_request::OffsetFetchRequestTopics {
        name: text(topic),
        partition_indexes: vec![part.into()],
        ..Default::default()
    };
    let group = k::offset_fetch_request::OffsetFetchRequestGroup {
        group_id: text(group),
        member_epoch: -1,
        topics: Some(vec![topic]),
        ..Default::default()
    };
    Request::OffsetFetch(k::OffsetFetchRequestData {
        groups: vec![group],
        require_stable,
        ..Default::default()
    })
}

pub fn list(topic: &str, part: impl Into<i32>, timestamp_ms: i64, committed: bool) -> Request {
    let partition = k::list_offsets_request::ListOffsetsPartition {
        partition_index: part.into(),
        current_leader_epoch: -1,
        timestamp: timestamp_ms,
        ..Default::default()
    };
    let topic = k::list_offsets_request::ListOffsetsTopic {
        name: text(topic),
        partitions: vec![partition],
        ..Default::default()
    };
    Request::ListOffsets(k::ListOffsetsRequestData {
        replica_id: -1,
        isolation_level: i8::from(committed),
        topics: vec![topic],
        ..Default::default()
    })
}

/// Builds a DeleteRecords request. An `offset` of -1 deletes up to the high watermark.
pub fn delete_records(topic: &str, part: impl Into<i32>, offset: i64) -> Request {
    let partition = k::delete_records_request::DeleteRecordsPartition {
        partition_index: part.into(),
        offset,
        ..Default::default()
    };
    let topic = k::delete_records_request::DeleteRecordsTopic {
        name: text(topic),
        partitions: vec![partition],
        ..Default::default()
    };
    Request::DeleteRecords(k::DeleteRecordsRequestData {
        topics: vec![topic],
        timeout_ms: 5_000,
        ..Default::default()
    })
}

pub fn delete_topic(name: &str) -> Request {
    Request::DeleteTopics(k::DeleteTopicsRequestData {
        topic_names: vec![text(name)],
        timeout_ms: 5_000,
        ..Default::default()
    })
}

/// Builds a Produce request with `acks=all`, from the batches of each topic by partition.
pub fn produce_request<'a>(
    id: Option<&str>,
    timeout_ms: i32,
    topics: impl IntoIterator<Item = (&'a str, Vec<(i32, ValidatedRecords)>)>,
) -> ProduceRequest {
    let topics = topics.into_iter().map(|(name, partitions)| ProduceTopic {
        name: name.into(),
        topic_id: TopicId(0),
        partitions,
    });
    ProduceRequest {
        transactional_id: id.map(text),
        acks: -1,
        timeout_ms,
        topics: topics.collect(),
    }
}

/// Builds a TxnOffsetCommit request without a group membership.
pub fn txn_offsets_request(
    id: &str,
    identity: ProducerIdAndEpoch,
    group: &str,
    topic: &str,
    partitions: Vec<TxnOffsetCommitPartition>,
) -> Request {
    Request::TxnOffsetCommit(TxnOffsetCommitRequest {
        transactional_id: text(id),
        group_id: text(group),
        producer_id: identity.pid,
        producer_epoch: identity.epoch,
        generation_id: -1,
        member_id: text(""),
        group_instance_id: None,
        topics: vec![TxnOffsetCommitTopic { name: topic.into(), topic_id: TopicId(0), partitions }],
    })
}

pub fn fetch_partition(
    partition: i32,
    fetch_offset: i64,
    partition_max_bytes: i32,
) -> k::fetch_request::FetchPartition {
    k::fetch_request::FetchPartition {
        partition,
        current_leader_epoch: -1,
        fetch_offset,
        last_fetched_epoch: -1,
        log_start_offset: -1,
        partition_max_bytes,
        ..Default::default()
    }
}

/// Builds the Fetch request of a consumer that has no session and does not wait.
pub fn fetch_data(
    isolation_level: i8,
    max_bytes: i32,
    topics: impl IntoIterator<Item = (KafkaString, Vec<k::fetch_request::FetchPartition>)>,
) -> k::FetchRequestData {
    let topics = topics.into_iter().map(|(topic, partitions)| k::fetch_request::FetchTopic {
        topic,
        partitions,
        ..Default::default()
    });
    k::FetchRequestData {
        replica_id: -1,
        max_bytes,
        isolation_level,
        session_epoch: -1,
        topics: topics.collect(),
        ..Default::default()
    }
}
