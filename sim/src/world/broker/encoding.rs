//! Passes requests and responses through the wire format, as the server and its clients do.

use bytes::{Bytes, BytesMut};
use verdict_core::node::NodeView;
use verdict_core::wire::{self, DecodeLimits, Request, Response, SIZE_BYTES, WireError, client};

use crate::faults::choices::{Choices, Label};
use crate::requests::TOPIC;
use crate::workloads::client::error_codes::{INVALID_PRODUCER_EPOCH, PRODUCER_FENCED};

/// The versions at which the meaning of a request or of its response changes for the simulated clients.
/// The other versions of an API differ only in their encoding, or in fields that the clients can do without.
const BREAKS: &[(&str, &[i16])] = &[
    // Transaction version 2, and topic ids.
    ("Produce", &[12, 13]),
    // The log start offset in the response, and topic ids.
    ("Fetch", &[5, 13]),
    // The leader epoch in the response.
    ("ListOffsets", &[4]),
    // Leader epochs, and topic ids.
    ("Metadata", &[7, 10]),
    // Member epochs, and topic ids.
    ("OffsetCommit", &[9, 10]),
    // Several groups, and topic ids.
    ("OffsetFetch", &[8, 10]),
    // Several keys.
    ("FindCoordinator", &[4]),
    // MEMBER_ID_REQUIRED.
    ("JoinGroup", &[4]),
    // Requests between brokers.
    ("AddPartitionsToTxn", &[4]),
    // Transaction version 2, and topic ids.
    ("EndTxn", &[5]),
    ("WriteTxnMarkers", &[2]),
    ("TxnOffsetCommit", &[5, 6]),
    // The client generates the member id.
    ("ConsumerGroupHeartbeat", &[1]),
    // The lag in the response.
    ("DescribeShareGroupOffsets", &[1]),
];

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

/// Draws an advertised version in which the request has the same meaning. The choice 0 keeps `version`.
pub(super) fn draw_version(request: &Request, version: i16, choices: &mut impl Choices) -> i16 {
    let Some(api) = wire::api_range(request.key()).filter(|api| version <= api.max) else {
        return version;
    };
    let breaks = BREAKS.iter().filter(|row| row.0 == api.name).flat_map(|row| row.1).copied();
    let first = breaks.clone().filter(|it| *it <= version).max().unwrap_or(api.min);
    let end = breaks.filter(|it| *it > version).min().unwrap_or(api.max + 1);
    let count = end - first;
    let drawn = choices.below(Label::Encoding, count as u32) as i16;
    let other = first + (version - first + drawn) % count;
    let encode = |request: &Request, version| client::encode_request(request, version, 0, None);
    let keeps_every_field = other == version
        || encode(request, other)
            .and_then(|frame| decode(&frame))
            .and_then(|received| Ok(encode(&received, version)? == encode(request, version)?))
            .unwrap_or(false);
    if keeps_every_field { other } else { version }
}

fn decode(frame: &Bytes) -> Result<Request, WireError> {
    let limits = DecodeLimits { unstable_versions: true, ..DecodeLimits::default() };
    Ok(wire::decode_request(frame.slice(SIZE_BYTES..), &limits)?.request)
}

/// Returns the request that the server's decoder makes of this one.
pub(super) fn transmit_request(request: &Request, version: i16) -> Request {
    client::encode_request(request, version, 0, None)
        .and_then(|frame| decode(&frame))
        .unwrap_or_else(|error| panic!("a request did not survive the wire format: {error}"))
}

/// Returns the response that a client's decoder makes of this one.
pub(super) fn transmit_response(response: &Response, api_key: i16, version: i16) -> Response {
    let mut frame = BytesMut::new();
    let (_, mut decoded) = wire::encode_response(version, 0, response, &mut frame)
        .and_then(|()| {
            client::decode_response(api_key, version, frame.freeze().slice(SIZE_BYTES..))
        })
        .unwrap_or_else(|error| panic!("a response did not survive the wire format: {error}"));
    match &mut decoded {
        Response::InitProducerId(it) if version < 4 => restore_fenced(&mut it.error_code),
        Response::AddOffsetsToTxn(it) if version < 2 => restore_fenced(&mut it.error_code),
        Response::EndTxn(it) if version < 2 => restore_fenced(&mut it.error_code),
        Response::AddPartitionsToTxn(it) if version < 2 => {
            let topics = it.results_by_topic_v3_and_below.iter_mut();
            for partition in topics.flat_map(|topic| &mut topic.results_by_partition) {
                restore_fenced(&mut partition.partition_error_code);
            }
        }
        _ => {}
    }
    decoded
}

/// Before KIP-588, INVALID_PRODUCER_EPOCH from the coordinator had the meaning of PRODUCER_FENCED.
fn restore_fenced(code: &mut i16) {
    assert_ne!(*code, PRODUCER_FENCED, "this version of the response predates the error");
    if *code == INVALID_PRODUCER_EPOCH {
        *code = PRODUCER_FENCED;
    }
}

#[cfg(test)]
mod tests {
    use verdict_collections::ChunkSet;

    use super::*;
    use crate::faults::choices::ChoiceSource;
    use crate::requests::{list_end, list_offsets};

    fn drawn(request: &Request, version: i16) -> Vec<i16> {
        let mut choices = ChoiceSource::seeded(1);
        let all = (0..200).map(|_| draw_version(request, version, &mut choices));
        ChunkSet::from_iter(all).into_iter().collect()
    }

    #[test]
    fn every_version_with_the_same_meaning_is_drawn() {
        assert_eq!(drawn(&list_offsets(TOPIC, 0, -2), 7), Vec::from_iter(4..=11));
    }

    #[test]
    fn version_that_lacks_a_field_of_the_request_is_not_drawn() {
        assert_eq!(drawn(&list_end(TOPIC, 0, false), 3), [1, 2, 3]);
        assert_eq!(drawn(&list_end(TOPIC, 0, true), 3), [2, 3]);
    }
}
