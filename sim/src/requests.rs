//! The requests of simulated clients for the main topic, and which of them are safe when they are late.

use kacrab_protocol::generated as k;
use verdict_core::batch::ValidatedRecords;
pub(crate) use verdict_core::in_memory::requests::*;
use verdict_core::io::ConnId;
use verdict_core::types::{CONSUMER_OFFSETS_TOPIC, TopicPartition};
use verdict_core::wire::{Request, Response, TxnOffsetCommitPartition};

use crate::history::{ClientId, PartitionNumber};

/// The main topic, which the oracles check.
pub(crate) const TOPIC: &str = "t";
/// A topic that is repeatedly created and deleted. The oracles ignore it.
pub(crate) const SIDE_TOPIC: &str = "u";
/// The number of partitions of the side topic.
pub(crate) const SIDE_PARTS: i32 = 3;
/// The user that the client with changing ACLs authenticates as.
pub(crate) const RESTRICTED_USER: &str = "guest";

/// The groups of the client that checks each element of its requests.
pub(crate) const MODEL_GROUPS: [&str; 3] = ["model-0", "model-1", "model-2"];

type Text = kacrab_protocol::KafkaString;

/// Identifies a request and its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RequestKey {
    /// The connection that the request was sent on.
    pub(crate) conn: ConnId,
    /// The correlation ID.
    pub(crate) corr: u32,
}

/// Identifies an operation of a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct OpKey {
    pub(crate) client: ClientId,
    /// The length of the producer's queue while this operation is at its front.
    pub(crate) remaining: usize,
}

/// Returns the name of the main topic without allocating.
pub(crate) const fn topic_name() -> Text {
    Text::from_static(TOPIC)
}

/// Builds a Metadata request for one topic.
pub(crate) fn metadata(topic: &str) -> Request {
    let name = if topic == TOPIC { topic_name() } else { text(topic) };
    let topic =
        k::metadata_request::MetadataRequestTopic { name: Some(name), ..Default::default() };
    Request::Metadata(k::MetadataRequestData { topics: Some(vec![topic]), ..Default::default() })
}

pub(crate) fn produce(
    id: Option<&str>,
    part: PartitionNumber,
    records: ValidatedRecords,
    timeout_ms: i32,
) -> Request {
    produce_to(TOPIC, id, part, records, timeout_ms)
}

pub(crate) fn produce_to(
    topic: &str,
    id: Option<&str>,
    part: PartitionNumber,
    records: ValidatedRecords,
    timeout_ms: i32,
) -> Request {
    Request::Produce(produce_request(id, timeout_ms, [(topic, vec![(part.into(), records)])]))
}

pub(crate) fn add_partitions(
    id: &str,
    identity: ProducerIdAndEpoch,
    parts: &[PartitionNumber],
) -> Request {
    let ProducerIdAndEpoch { pid, epoch } = identity;
    let topic = k::add_partitions_to_txn_request::AddPartitionsToTxnTopic {
        name: topic_name(),
        partitions: parts.iter().map(|&part| i32::from(part)).collect(),
        ..Default::default()
    };
    Request::AddPartitionsToTxn(k::AddPartitionsToTxnRequestData {
        v3_and_below_transactional_id: text(id),
        v3_and_below_producer_id: pid,
        v3_and_below_producer_epoch: epoch,
        v3_and_below_topics: vec![topic],
        ..Default::default()
    })
}

pub(crate) fn txn_offset_commit(
    id: &str,
    identity: ProducerIdAndEpoch,
    group: &str,
    offsets: &[(PartitionNumber, i64)],
) -> Request {
    let partitions = offsets.iter().map(|&(part, offset)| TxnOffsetCommitPartition {
        partition: i32::from(part),
        committed_offset: offset,
        committed_leader_epoch: -1,
        committed_metadata: None,
    });
    txn_offsets_request(id, identity, group, TOPIC, partitions.collect())
}

/// Builds a WriteTxnMarkers request, as sent by `kafka-transactions abort` or a faulty coordinator.
pub(crate) fn write_marker(
    identity: ProducerIdAndEpoch,
    commit: bool,
    coordinator_epoch: i32,
    version: i8,
    part: PartitionNumber,
) -> Request {
    let ProducerIdAndEpoch { pid, epoch } = identity;
    let topic = k::write_txn_markers_request::WritableTxnMarkerTopic {
        name: topic_name(),
        partition_indexes: vec![i32::from(part)],
        ..Default::default()
    };
    let marker = k::write_txn_markers_request::WritableTxnMarker {
        producer_id: pid,
        producer_epoch: epoch,
        transaction_result: commit,
        topics: vec![topic],
        coordinator_epoch,
        transaction_version: version,
        ..Default::default()
    };
    Request::WriteTxnMarkers(k::WriteTxnMarkersRequestData {
        markers: vec![marker],
        ..Default::default()
    })
}

pub(crate) fn offset_commit(group: &str, part: PartitionNumber, offset: i64) -> Request {
    let partition = k::offset_commit_request::OffsetCommitRequestPartition {
        partition_index: i32::from(part),
        committed_offset: offset,
        committed_leader_epoch: -1,
        ..Default::default()
    };
    let topic = k::offset_commit_request::OffsetCommitRequestTopic {
        name: topic_name(),
        partitions: vec![partition],
        ..Default::default()
    };
    Request::OffsetCommit(k::OffsetCommitRequestData {
        group_id: text(group),
        generation_id_or_member_epoch: -1,
        topics: vec![topic],
        ..Default::default()
    })
}

pub(crate) fn offset_fetch(group: &str, part: PartitionNumber, require_stable: bool) -> Request {
    offset_fetch_of(TOPIC, group, part, require_stable)
}

pub(crate) fn describe_producers(part: PartitionNumber) -> Request {
    let topic = k::describe_producers_request::TopicRequest {
        name: topic_name(),
        partition_indexes: vec![i32::from(part)],
        ..Default::default()
    };
    Request::DescribeProducers(k::DescribeProducersRequestData {
        topics: vec![topic],
        ..Default::default()
    })
}

/// Returns the partitions that a request of a transaction names.
pub(crate) fn partitions_of(request: &Request) -> Vec<TopicPartition> {
    let mut all = Vec::new();
    let mut add = |topic: &str, partition: i32| all.push(TopicPartition::new(topic, partition));
    match request {
        Request::Produce(produce) => {
            for topic in &produce.topics {
                topic.partitions.iter().for_each(|(at, _)| add(topic.name.as_str(), *at));
            }
        }
        Request::WriteTxnMarkers(write) => {
            for topic in write.markers.iter().flat_map(|marker| &marker.topics) {
                topic.partition_indexes.iter().for_each(|at| add(topic.name.as_str(), *at));
            }
        }
        Request::AddPartitionsToTxn(request) => {
            for topic in &request.v3_and_below_topics {
                topic.partitions.iter().for_each(|at| add(topic.name.as_str(), *at));
            }
        }
        Request::TxnOffsetCommit(commit) => {
            for topic in &commit.topics {
                topic.partitions.iter().for_each(|it| add(topic.name.as_str(), it.partition));
            }
        }
        _ => {}
    }
    all
}

/// Returns the partitions in a response to Produce or WriteTxnMarkers.
pub(crate) fn partitions_in_response(response: &Response) -> Vec<TopicPartition> {
    let mut all = Vec::new();
    let mut add = |topic: &str, partition: i32| all.push(TopicPartition::new(topic, partition));
    match response {
        Response::Produce(produce) => {
            for topic in &produce.responses {
                topic.partition_responses.iter().for_each(|it| add(topic.name.as_str(), it.index));
            }
        }
        Response::WriteTxnMarkers(write) => {
            for topic in write.markers.iter().flat_map(|marker| &marker.topics) {
                topic.partitions.iter().for_each(|it| add(topic.name.as_str(), it.partition_index));
            }
        }
        _ => {}
    }
    all
}

/// Lists partitions. Those of the main topic have names such as `p0`.
pub(crate) fn partition_list(partitions: &[TopicPartition]) -> String {
    let names = partitions.iter().map(|partition| match partition.topic.as_str() {
        TOPIC => format!("p{}", partition.partition),
        CONSUMER_OFFSETS_TOPIC => "a group's offsets".to_owned(),
        _ => partition.to_string(),
    });
    Vec::from_iter(names).join(", ")
}

/// Returns whether the protocol makes a request safe to deliver after its sender has moved on.
///
/// Older versions of EndTxn and TxnOffsetCommit would end or join the next transaction of the same
/// epoch (fixed by KIP-890). AddPartitionsToTxn and AddOffsetsToTxn would begin a transaction,
/// OffsetCommit would restore an older offset, and ConsumerGroupHeartbeat would join, leave or
/// release partitions again.
pub(crate) fn is_safe_when_late(request: &Request, version: i16) -> bool {
    match request {
        Request::EndTxn(_) | Request::TxnOffsetCommit(_) => version >= 5,
        // Version 4 and later is sent by brokers, which add with the transaction's epoch or only
        // verify.
        Request::AddPartitionsToTxn(_) => version >= 4,
        Request::AddOffsetsToTxn(_) => false,
        // The model of these groups allows for the older offset.
        Request::OffsetCommit(commit) => MODEL_GROUPS.contains(&commit.group_id.as_str()),
        // The leader can validate the epoch strictly only if the marker carries transaction version
        // 2 or later.
        Request::WriteTxnMarkers(request) => {
            version >= 2 && request.markers.iter().all(|marker| marker.transaction_version >= 2)
        }
        // A late UpdateFeatures would change a feature level that has since been changed back.
        Request::ConsumerGroupHeartbeat(_) | Request::UpdateFeatures(_) => false,
        // A late request would undo a later ACL change.
        Request::CreateAcls(_) | Request::DeleteAcls(_) => false,
        _ => true,
    }
}

/// Returns whether a broker with `verdict.protections.enable` relies on the order of connections, or on
/// the origin of a marker, to make a request safe when it is late.
pub(crate) fn needs_protection(request: &Request, version: i16) -> bool {
    match request {
        Request::Produce(produce) => version < 12 && produce.transactional_id.is_some(),
        Request::OffsetCommit(commit) => !commit.member_id.is_empty(),
        Request::ConsumerGroupHeartbeat(heartbeat) => !heartbeat.member_id.is_empty(),
        // An operator's request has no origin.
        Request::WriteTxnMarkers(markers) if markers._unknown_tagged_fields.is_empty() => false,
        Request::WriteTxnMarkers(_)
        | Request::EndTxn(_)
        | Request::TxnOffsetCommit(_)
        | Request::AddPartitionsToTxn(_)
        | Request::AddOffsetsToTxn(_) => !is_safe_when_late(request, version),
        _ => false,
    }
}

/// Kafka's UpdateFeatures upgrade types: upgrade and unsafe downgrade.
pub(crate) const UPGRADE: i8 = 1;
pub(crate) const DOWNGRADE: i8 = 3;

/// Builds a `read_uncommitted` ListOffsets request. A `timestamp_ms` of -2 requests the earliest
/// offset.
pub(crate) fn list_offsets(topic: &str, part: PartitionNumber, timestamp_ms: i64) -> Request {
    list(topic, part, timestamp_ms, false)
}

/// Builds a ListOffsets request for the latest offset at the given isolation level.
pub(crate) fn list_end(topic: &str, part: PartitionNumber, committed: bool) -> Request {
    list(topic, part, -1, committed)
}
