//! How one member tells another how long the metadata are, and so finds out whether it reaches it.
//!
//! It is a ListOffsets of a replica for the metadata's topic, with their end in place of a timestamp: every
//! listener carries that, and nobody else sends it. Nothing in it is believed. Who gets it reads the bucket.

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kacrab_protocol::generated::{ListOffsetsRequestData, ListOffsetsResponseData};

use super::NodeId;
use crate::types::METADATA_TOPIC;
use crate::wire::{Request, Response};

/// The request's version.
pub(crate) const VERSION: i16 = 7;

/// The greeting of a member that has read the metadata below `end`.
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

/// Where the metadata end, if a request is a greeting.
pub(crate) fn read(request: &Request) -> Option<u64> {
    let Request::ListOffsets(ListOffsetsRequestData { replica_id: 0.., topics, .. }) = request
    else {
        return None;
    };
    let topic = topics.first().filter(|topic| topic.name.as_str() == METADATA_TOPIC)?;
    u64::try_from(topic.partitions.first()?.timestamp).ok()
}

/// The answer.
pub(crate) fn response() -> Response {
    Response::ListOffsets(ListOffsetsResponseData::default())
}
