//! Builds Kafka's inter-broker requests from messages.

use alloc::vec::Vec;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::DescribeProducersRequestData;
use kacrab_protocol::generated::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use kacrab_protocol::generated::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequestData,
};
use kacrab_protocol::tagged::RawTaggedField;
use verdict_collections::ChunkMap;

use crate::broker::VerifyRequest;
use crate::cluster::peer_protocol::PeerField;
use crate::metadata::MetadataImage;
use crate::txn::MarkerToken;
use crate::types::{TopicId, TopicPartition, TxnDecision, TxnMarker};

/// The WriteTxnMarkers version that carries the transaction version.
pub(super) const MARKERS_V2: i16 = 2;
/// The WriteTxnMarkers version for brokers that do not support v2.
pub(super) const MARKERS_V1: i16 = 1;

pub(crate) fn replica_field() -> RawTaggedField {
    PeerField::Replica.empty()
}

pub(crate) fn is_from_replica(request: &DescribeProducersRequestData) -> bool {
    PeerField::Replica.is_in(&request._unknown_tagged_fields)
}

/// Lets a leader recognize a marker request that its sender has given up. The order of connections
/// does not show that, because a broker uses many at once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct MarkerOrigin {
    /// A random number that identifies the sending process.
    pub(crate) process: u64,
    /// Increases whenever that process gives up a marker request to this leader.
    pub(crate) generation: u64,
}

impl MarkerOrigin {
    /// Returns `None` for a request of an operator or of an earlier release.
    pub(crate) fn of(request: &WriteTxnMarkersRequestData) -> Option<Self> {
        let both =
            u128::from_be_bytes(PeerField::Origin.find_array(&request._unknown_tagged_fields)?);
        Some(Self { process: (both >> 64) as u64, generation: both as u64 })
    }

    fn field(self) -> RawTaggedField {
        let data = [self.process.to_be_bytes(), self.generation.to_be_bytes()].concat();
        PeerField::Origin.with(data)
    }
}

/// Returns the leader epoch for which a coordinator has sent a marker.
pub(crate) fn marker_leader_epoch(marker: &WritableTxnMarker) -> Option<i32> {
    PeerField::LeaderEpoch.find_array(&marker._unknown_tagged_fields).map(i32::from_be_bytes)
}

/// A marker for a partition that another broker leads.
#[derive(Clone, Debug)]
pub(super) struct PeerMarker {
    pub(super) token: MarkerToken,
    pub(super) to: TopicPartition,
    pub(super) marker: TxnMarker,
    pub(super) leader_epoch: i32,
}

fn topic_id_field(id: TopicId) -> RawTaggedField {
    PeerField::TopicId.with(id.0.to_be_bytes().to_vec())
}

/// Returns whether the leader and this broker know different topics under one name, because the
/// topic was created again and one of them lags.
pub(crate) fn names_another_topic(meta: &MetadataImage, topic: &AddPartitionsToTxnTopic) -> bool {
    let theirs = PeerField::TopicId.find(&topic._unknown_tagged_fields);
    theirs.is_some_and(|theirs| {
        meta.topic(topic.name.as_str()).is_some_and(|ours| ours.id.0.to_be_bytes() != theirs)
    })
}

pub(super) fn transaction(
    meta: &MetadataImage,
    request: VerifyRequest,
) -> AddPartitionsToTxnTransaction {
    AddPartitionsToTxnTransaction {
        transactional_id: request.transactional_id.into(),
        producer_id: request.producer_id,
        producer_epoch: request.producer_epoch,
        verify_only: !request.add,
        topics: by_topic(&request.partitions)
            .into_iter()
            .map(|(name, partitions)| AddPartitionsToTxnTopic {
                _unknown_tagged_fields: meta
                    .topic(name.as_str())
                    .map(|it| topic_id_field(it.id))
                    .into_iter()
                    .collect(),
                name,
                partitions,
            })
            .collect(),
        ..Default::default()
    }
}

pub(super) fn markers_request(
    markers: &[PeerMarker],
    version: i16,
    origin: MarkerOrigin,
) -> WriteTxnMarkersRequestData {
    let markers =
        markers.iter().map(|PeerMarker { to, marker, leader_epoch, .. }| WritableTxnMarker {
            producer_id: marker.producer_id,
            producer_epoch: marker.producer_epoch,
            transaction_result: marker.decision == TxnDecision::Commit,
            coordinator_epoch: marker.coordinator_epoch,
            transaction_version: if version >= MARKERS_V2 { marker.transaction_version } else { 0 },
            topics: alloc::vec![WritableTxnMarkerTopic {
                name: to.topic.to_kafka(),
                partition_indexes: alloc::vec![to.partition],
                ..Default::default()
            }],
            _unknown_tagged_fields: alloc::vec![
                PeerField::LeaderEpoch.with(leader_epoch.to_be_bytes().to_vec())
            ],
        });
    WriteTxnMarkersRequestData {
        markers: markers.collect(),
        _unknown_tagged_fields: alloc::vec![origin.field()],
    }
}

fn by_topic(partitions: &[TopicPartition]) -> Vec<(KafkaString, Vec<i32>)> {
    let mut topics: ChunkMap<_, Vec<i32>> = ChunkMap::new();
    for to in partitions {
        topics.entry(to.topic.clone()).or_default().push(to.partition);
    }
    topics.into_iter().map(|(name, partitions)| (name.to_kafka(), partitions)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::txn::VerifyId;

    #[test]
    fn marker_request_carries_transaction_version_only_in_v2() {
        let marker = TxnMarker {
            producer_id: 7,
            producer_epoch: 3,
            decision: TxnDecision::Commit,
            coordinator_epoch: 5,
            transaction_version: 2,
        };
        let abort = TxnMarker { decision: TxnDecision::Abort, ..marker };
        let markers = [marker, abort].map(|marker| PeerMarker {
            token: MarkerToken(1),
            to: TopicPartition::new("t", 4),
            marker,
            leader_epoch: 1,
        });
        for (version, transaction_version) in [(MARKERS_V2, 2), (MARKERS_V1, 0)] {
            let request = markers_request(&markers, version, MarkerOrigin::default());
            for (one, commits) in request.markers.iter().zip([true, false]) {
                assert_eq!((one.producer_id, one.producer_epoch), (7, 3));
                assert_eq!((one.coordinator_epoch, one.transaction_result), (5, commits));
                assert_eq!(one.transaction_version, transaction_version);
                assert_eq!(one.topics[0].partition_indexes, [4]);
            }
            assert_eq!(request.markers.len(), 2);
        }
    }

    #[test]
    fn verification_without_add_sets_verify_only() {
        for add in [false, true] {
            let meta =
                MetadataImage::new(Default::default(), crate::id_generator::IdGenerator::new(0));
            let request = transaction(
                &meta,
                VerifyRequest {
                    verify: VerifyId(1),
                    transactional_id: "x".into(),
                    producer_id: 7,
                    producer_epoch: 3,
                    partitions: ["t", "u"].map(|topic| TopicPartition::new(topic, 1)).to_vec(),
                    add,
                },
            );
            assert_eq!(request.verify_only, !add);
            assert_eq!((request.producer_id, request.producer_epoch), (7, 3));
            assert_eq!(request.topics.len(), 2);
        }
    }
}
