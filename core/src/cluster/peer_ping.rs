//! The ping with which a broker announces the end of the metadata chain to another broker and tests
//! that it is reachable.
//!
//! A ping is a replica's ListOffsets request for the metadata topic, with the end of the chain in
//! the timestamp field. Every listener accepts ListOffsets, and no client sends this form. The
//! content is only a hint: the receiver reads the metadata from the bucket.

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kacrab_protocol::generated::list_offsets_response::ListOffsetsTopicResponse;
use kacrab_protocol::generated::{ListOffsetsRequestData, ListOffsetsResponseData};

use super::NodeId;
use super::peer_protocol::PeerField;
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

/// Returns whether another broker begins a connection with this request.
#[must_use]
pub fn is_handshake(request: &Request) -> bool {
    matches!(request, Request::ApiVersions(it) if it.client_software_name.as_str() == "verdict")
}

/// The content of a ping.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ping {
    pub(crate) from: NodeId,
    /// The end of the metadata chain, as far as the sender has read it.
    pub(crate) end: u64,
}

/// Returns the content of a request if it is a ping.
pub(super) fn read(request: &ListOffsetsRequestData) -> Option<Ping> {
    let ListOffsetsRequestData { replica_id: from @ 0.., topics, .. } = request else {
        return None;
    };
    let topic = topics.first().filter(|topic| topic.name.as_str() == METADATA_TOPIC)?;
    Some(Ping { from: *from, end: u64::try_from(topic.partitions.first()?.timestamp).ok()? })
}

/// The content of the response to a ping.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PingResponse {
    /// Whether the broker cannot write to its journal. The response then has a topic without
    /// partitions, which that of a release up to a7595ec9 never has.
    pub(crate) lacks_bucket: bool,
    pub(crate) is_shutting_down: bool,
}

impl PingResponse {
    pub(crate) fn read(response: &Response) -> Self {
        let Response::ListOffsets(data) = response else { return Self::default() };
        Self {
            lacks_bucket: data.topics.iter().any(|topic| topic.partitions.is_empty()),
            is_shutting_down: PeerField::ShuttingDown.is_in(&data._unknown_tagged_fields),
        }
    }

    pub(crate) fn to_response(self) -> Response {
        let name = KafkaString::from_static(METADATA_TOPIC);
        let topic = ListOffsetsTopicResponse { name, ..Default::default() };
        let topics = if self.lacks_bucket { alloc::vec![topic] } else { alloc::vec![] };
        let mut data = ListOffsetsResponseData { topics, ..Default::default() };
        let field = self.is_shutting_down.then(|| PeerField::ShuttingDown.empty());
        data._unknown_tagged_fields.extend(field);
        Response::ListOffsets(data)
    }
}
