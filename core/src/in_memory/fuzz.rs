//! The body of the fuzz target for whole connections. It is compiled in every build and run by a
//! test.

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};
use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::CreateTopicsRequestData;
use kacrab_protocol::generated::create_topics_request::CreatableTopic;

use super::{InMemoryDriver, InMemoryFiles, RequestOutcome, small};
use crate::io::{ConnId, Input};
use crate::time::{Now, Timestamp};
use crate::wire::malformed::{KnownResources, RequestFuzzer};
use crate::wire::{
    APIS, ApiVersionsRequest, DecodeLimits, Request, Response, decode_request, encode_response,
    split_frame,
};

/// The connection under test, and (next constant) the connection of a well-behaved client.
const CONN: u64 = 9;
const GOOD_CONN: u64 = 1;
/// The time to wait for a request before moving on to the next one, in virtual ms.
const TIMEOUT_MS: u64 = 1_000;

/// Returns a broker with one topic and a stopped clock, for [`serve_any_connection`].
///
/// # Panics
///
/// Panics if the topic cannot be created.
#[must_use]
pub fn machine() -> InMemoryDriver {
    let now = Now { at: Timestamp(1), wall_ms: 1_000_000 };
    let mut machine =
        InMemoryDriver::start(small().with_server_defaults(), InMemoryFiles::default(), now);
    let topic = CreatableTopic::default()
        .with_name(KafkaString::from_static("t0"))
        .with_num_partitions(2)
        .with_replication_factor(1);
    let create = CreateTopicsRequestData::default().with_topics(Vec::from([topic]));
    let id = machine.send(GOOD_CONN, 5, Request::CreateTopics(create));
    let created = machine.await_outcome(id, TIMEOUT_MS);
    assert!(matches!(created, Some(RequestOutcome::Answer(_))), "failed to create the topic");
    machine
}

/// Serves `data` as the size-prefixed frames of one connection, up to the first invalid frame, on a
/// clone of `broker`. Then checks that the broker still serves another client.
///
/// # Panics
///
/// Panics if the broker reports a fatal error, produces a response that cannot be encoded in the
/// request's version, or stops serving.
#[inline] // Only callers compile the clone of a whole node, which the server does not need.
pub fn serve_any_connection(broker: &InMemoryDriver, data: &[u8]) {
    let mut machine = broker.clone();
    let limits = DecodeLimits::from(&machine.config);
    machine.input(Input::ConnectionOpened { conn: ConnId(CONN), host: Arc::from("/127.0.0.1") });
    let mut arrived = BytesMut::from(data);
    while let Ok(Some(frame)) = split_frame(&mut arrived, &limits) {
        if !serve(&mut machine, frame, &limits) {
            break;
        }
    }
    machine.input(Input::ConnectionClosed { conn: ConnId(CONN) });
    let good = Request::ApiVersions(ApiVersionsRequest::default());
    let id = machine.send(GOOD_CONN, 3, good);
    assert!(
        matches!(machine.take(id), Some(Response::ApiVersions(_))),
        "the broker must still serve other clients"
    );
    machine.pass_ms(TIMEOUT_MS);
    assert!(machine.faults.is_empty(), "{:?}", machine.faults);
}

/// Serves one frame. Returns whether the connection stays open.
fn serve(machine: &mut InMemoryDriver, frame: Bytes, limits: &DecodeLimits) -> bool {
    let Ok(decoded) = decode_request(frame, limits) else { return false };
    let version = decoded.header.version;
    let id = machine.send(CONN, version, decoded.request);
    match machine.await_outcome(id, TIMEOUT_MS) {
        Some(RequestOutcome::Answer(response)) => {
            let written = encode_response(version, 1, &response, &mut BytesMut::new());
            written.expect("the response can be encoded in the request's version");
            true
        }
        Some(RequestOutcome::Silent) | None => true,
        Some(RequestOutcome::Disconnect) => false,
    }
}

/// Generates a seed input for the fuzzer: up to eight requests, well-formed for even seeds and
/// malformed for odd ones.
#[must_use]
pub fn any_connection(seed: u64) -> Vec<u8> {
    let text = |text: &str| Vec::from([text.into()]);
    let known = KnownResources {
        topics: text("t0"),
        groups: text("g0"),
        members: text(""),
        transactional_ids: text("x0"),
        producer_ids: Vec::from([0]),
        now_ms: 1_000_000,
        ..KnownResources::default()
    };
    let mut hostile = RequestFuzzer::new(seed, known);
    let mut out = Vec::new();
    for _ in 0..=hostile.below(8) {
        let api = hostile.one_of(APIS);
        let frame =
            if seed.is_multiple_of(2) { hostile.well_formed(api) } else { hostile.malformed(api) };
        out.extend_from_slice(&u32::try_from(frame.len()).unwrap_or(u32::MAX).to_be_bytes());
        out.extend_from_slice(&frame);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_with_random_bytes_are_served_or_closed() {
        let broker = machine();
        crate::testing::for_random_inputs(300, |data| serve_any_connection(&broker, data));
    }

    #[test]
    fn connections_with_valid_or_malformed_requests_are_served_or_closed() {
        let broker = machine();
        (0..600).for_each(|seed| serve_any_connection(&broker, &any_connection(seed)));
    }
}
