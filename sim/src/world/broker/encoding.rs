//! Passes requests and responses through the wire format, as the server and its clients do.

use bytes::BytesMut;
use verdict_core::node::NodeView;
use verdict_core::wire::{self, DecodeLimits, Request, Response, SIZE_BYTES, client};

use crate::requests::TOPIC;

/// The first version of Fetch and of Produce that identifies topics by id (KIP-516).
const TOPIC_ID_VERSION: i16 = 13;

/// Makes a Fetch or Produce of the main topic use the topic's id, as current clients do. Returns the
/// version of the request.
pub(super) fn use_topic_id(request: &mut Request, version: i16, node: NodeView<'_>) -> i16 {
    let partition = node.partitions().find(|log| log.topic().topic.as_str() == TOPIC);
    let Some(id) = partition.map(|log| log.id().topic_id) else { return version };
    match request {
        // Version 13 implies transaction version 2, as version 12 does.
        Request::Produce(produce)
            if version == 12 && produce.topics.iter().all(|topic| topic.name.as_str() == TOPIC) =>
        {
            produce.topics.iter_mut().for_each(|topic| topic.topic_id = id);
            TOPIC_ID_VERSION
        }
        Request::Fetch(fetch) if fetch.topics.iter().all(|topic| topic.topic.as_str() == TOPIC) => {
            let id = kacrab_protocol::KafkaUuid::from_parts((id.0 >> 64) as u64, id.0 as u64);
            for topic in &mut fetch.topics {
                topic.topic_id = id;
                topic.topic = Default::default();
            }
            for topic in &mut fetch.forgotten_topics_data {
                topic.topic_id = id;
                topic.topic = Default::default();
            }
            wire::api_range(request.key()).map_or(TOPIC_ID_VERSION, |api| api.max)
        }
        _ => version,
    }
}

/// Returns the request that the server's decoder makes of this one.
pub(super) fn transmit_request(request: &Request, version: i16) -> Request {
    let limits = DecodeLimits { unstable_versions: true, ..DecodeLimits::default() };
    client::encode_request(request, version, 0, None)
        .and_then(|frame| wire::decode_request(frame.slice(SIZE_BYTES..), &limits))
        .unwrap_or_else(|error| panic!("a request did not survive the wire format: {error}"))
        .request
}

/// Returns the response that a client's decoder makes of this one.
pub(super) fn transmit_response(response: &Response, api_key: i16, version: i16) -> Response {
    let mut frame = BytesMut::new();
    let (_, decoded) = wire::encode_response(version, 0, response, &mut frame)
        .and_then(|()| {
            client::decode_response(api_key, version, frame.freeze().slice(SIZE_BYTES..))
        })
        .unwrap_or_else(|error| panic!("a response did not survive the wire format: {error}"));
    decoded
}
