//! WriteTxnMarkers, sent by the transaction coordinators of other brokers or by an operator to
//! abort a hanging transaction (`docs/protocol.md` §6.4).

use crate::audit::audit;
use alloc::vec::Vec;

use kacrab_protocol::generated::WriteTxnMarkersRequestData;
use kacrab_protocol::generated::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
    WriteTxnMarkersResponseData,
};
use verdict_collections::ChunkMap;

use crate::api::context::RequestContext;
use crate::api::delayed_request_state::DelayedMarkers;
use crate::api::delayed_request_state::DelayedRequest;
use crate::api::state::ApiBroker;
use crate::broker::{MarkerReply, Message};
use crate::error::ErrorCode;
use crate::types::{TopicName, TopicPartition, TxnDecision, TxnMarker};
use crate::wire::Response;

pub(in crate::api) fn handle(
    broker: &mut ApiBroker,
    context: RequestContext,
    request: WriteTxnMarkersRequestData,
) {
    let mut markers = DelayedMarkers::default();
    for marker in &request.markers {
        // A marker without partitions is omitted from the response.
        if marker.topics.iter().any(|topic| !topic.partition_indexes.is_empty()) {
            markers.results.entry(marker.producer_id).or_default();
        }
        let has_txn_version = context.version >= 2;
        let decided = TxnMarker {
            producer_id: marker.producer_id,
            producer_epoch: marker.producer_epoch,
            decision: if marker.transaction_result {
                TxnDecision::Commit
            } else {
                TxnDecision::Abort
            },
            coordinator_epoch: marker.coordinator_epoch,
            transaction_version: if has_txn_version { marker.transaction_version } else { 0 },
        };
        for topic in &marker.topics {
            let name = TopicName::from(topic.name.as_str());
            for &partition in &topic.partition_indexes {
                let to = TopicPartition::new(name.clone(), partition);
                let is_operator = !broker.mode.is_clustered() || broker.api.is_admin(context.conn);
                if is_operator && broker.meta.partition_id(&to).is_some() {
                    audit!(&broker.api.origin(&context), "marker_requested", partition = %to, producer_id = marker.producer_id, decision = ?decided.decision, "ending a transaction in one partition");
                }
                let reply = MarkerReply::Request { request: context.id, part: markers.parts.len() };
                markers.parts.push((marker.producer_id, to.clone()));
                broker.messages.send(Message::WriteMarker { to, marker: decided, reply });
            }
        }
    }
    markers.pending = markers.parts.len();
    if markers.pending > 0 {
        return broker.api.purgatory.insert(context, DelayedRequest::WriteTxnMarkers(markers));
    }
    respond(broker, &context, markers);
}

/// Sends the response once every marker has a result.
pub(in crate::api) fn respond(
    broker: &mut ApiBroker,
    context: &RequestContext,
    markers: DelayedMarkers,
) {
    let markers = markers
        .results
        .into_iter()
        .map(|(producer_id, results)| WritableTxnMarkerResult {
            producer_id,
            topics: topics_of(results),
            ..Default::default()
        })
        .collect();
    let data = WriteTxnMarkersResponseData { markers, ..Default::default() };
    broker.respond(context.id, Response::WriteTxnMarkers(data));
}

fn topics_of(results: Vec<(TopicPartition, ErrorCode)>) -> Vec<WritableTxnMarkerTopicResult> {
    let mut topics: ChunkMap<_, Vec<_>> = ChunkMap::new();
    // Two markers of one producer for the same partition share one result.
    let results: ChunkMap<TopicPartition, ErrorCode> = results.into_iter().collect();
    for (to, code) in results {
        topics.entry(to.topic).or_default().push(WritableTxnMarkerPartitionResult {
            partition_index: to.partition,
            error_code: code.code(),
            ..Default::default()
        });
    }
    topics
        .into_iter()
        .map(|(name, partitions)| WritableTxnMarkerTopicResult {
            name: name.to_kafka(),
            partitions,
            ..Default::default()
        })
        .collect()
}
