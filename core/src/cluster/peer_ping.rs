//! The ping with which a broker announces the end of the metadata chain to another broker and tests
//! that it is reachable.
//!
//! A ping is a replica's ListOffsets request for the metadata topic, with the end of the chain in
//! the timestamp field. Every listener accepts ListOffsets, and no client sends this form. The
//! content is only a hint: the receiver reads the metadata from the bucket.

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kacrab_protocol::generated::{ListOffsetsRequestData, ListOffsetsResponseData};

use super::NodeId;
use crate::types::METADATA_TOPIC;
use crate::wire::{Request, Response};

/// The ListOffsets version of a ping.
pub(crate) const VERSION: i16 = 7;

/// Builds the ping of a broker that has read the metadata objects below `end`.
pub(crate) fn request(from: NodeId, end: u64) -> Request {
    let partition = ListOffsetsPartition { timestamp: end.cast_signed(), ..Default::default() };
    let topic = ListOffsetsTopic {
        name: KafkaString::from_static(METADATA_TOPIC),
        partitions: alloc::vec![partition],
        ..Default::default()
    };
    let topics = alloc::vec![topic];
    Request::ListOffsets(ListOffsetsRequestData { replica_id: from, topics, ..Default::default() })
}

/// Returns the announced end of the metadata chain if `request` is a ping.
pub(crate) fn read(request: &Request) -> Option<u64> {
    let Request::ListOffsets(ListOffsetsRequestData { replica_id: 0.., topics, .. }) = request
    else {
        return None;
    };
    let topic = topics.first().filter(|topic| topic.name.as_str() == METADATA_TOPIC)?;
    u64::try_from(topic.partitions.first()?.timestamp).ok()
}

/// Builds the response to a ping.
pub(crate) fn response() -> Response {
    Response::ListOffsets(ListOffsetsResponseData::default())
}
