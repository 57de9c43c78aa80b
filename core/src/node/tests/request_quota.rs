//! Tests the `request_percentage` quota.

use super::authorization::{BOB, limited};
use super::requests::{TestProducer, batch, find_coordinator, produce};
use crate::io::Input;
use crate::node::testing::TestNode;
use crate::wire::{Request, Response};

/// Sends a request as bob, reports that it took `ms`, and returns the throttle time of its response.
fn throttle_ms(node: &mut TestNode, ms: u64) -> i32 {
    let id = node.send_over(BOB, 4, find_coordinator("g", 0));
    assert!(node.inner.view().is_metered(id));
    node.input(Input::RequestTime { id, micros: ms * 1_000 });
    let Response::FindCoordinator(response) = node.await_response(id) else { panic!() };
    response.throttle_time_ms
}

#[test]
fn client_over_its_request_percentage_is_throttled_and_muted() {
    // The rate is measured over at least ten seconds, of which 1% is 100 ms.
    let mut node = limited("request_percentage", 1.0);
    assert_eq!(throttle_ms(&mut node, 99), 0);
    assert_eq!(throttle_ms(&mut node, 6), 0);
    assert_eq!(throttle_ms(&mut node, 0), 500);
    assert_eq!(node.bob_is_muted_ms(), 500);
    node.pass_ms(11_000);
    assert_eq!(throttle_ms(&mut node, 0), 0);
}

#[test]
fn request_throttle_time_is_at_most_one_window() {
    let mut node = limited("request_percentage", 1.0);
    throttle_ms(&mut node, 5_000);
    assert_eq!(throttle_ms(&mut node, 0), 1_000);
}

#[test]
fn request_is_not_metered_without_a_request_percentage_for_its_client() {
    for (key, conn) in [("producer_byte_rate", BOB), ("request_percentage", 1)] {
        let mut node = limited(key, 1.0);
        let id = node.send_over(conn, 4, find_coordinator("g", 0));
        assert!(!node.inner.view().is_metered(id), "{key}");
    }
}

#[test]
fn produce_with_acks_0_is_exempt_from_request_percentage() {
    let mut node = limited("request_percentage", 1.0);
    let records = batch(TestProducer::NONE, -1, 1, false);
    let Request::Produce(mut request) = produce(11, None, "t-0", records) else { panic!() };
    request.acks = 0;
    let id = node.send_over(BOB, 11, Request::Produce(request));
    assert!(node.was_silent(id) && !node.inner.view().is_metered(id));
}
