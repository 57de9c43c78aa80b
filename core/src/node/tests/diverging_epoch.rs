//! Tests Fetch requests that carry `last_fetched_epoch` (KIP-595). If the client's log has
//! diverged, the response contains the diverging epoch and its end offset.

use kacrab_protocol::generated::FetchRequestData;
use kacrab_protocol::generated::fetch_response::PartitionData;

use super::queries::{UNCOMMITTED, fetch_request};
use crate::error::ErrorCode;
use crate::node::testing::TestNode;
use crate::wire::{Request, Response};

fn epoch_fetch_request(offset: i64, last_fetched_epoch: i32) -> FetchRequestData {
    let mut request = fetch_request(UNCOMMITTED, &[("t-0", offset)]);
    request.topics[0].partitions[0].last_fetched_epoch = last_fetched_epoch;
    request.max_wait_ms = 10_000;
    request
}

fn fetch_partition(node: &mut TestNode, request: FetchRequestData) -> PartitionData {
    let Response::Fetch(response) = node.call(12, Request::Fetch(request)) else {
        panic!("expected a Fetch response")
    };
    response.data.responses[0].partitions[0].clone()
}

/// Creates a log with three records in its first leader epoch and, after a restart, two in its
/// second.
fn two_epochs() -> (TestNode, i32, i32) {
    let mut node = TestNode::open();
    node.topic("t", 1);
    node.plain("t-0", 3);
    let first = node.inner.broker.meta.leader_epoch();
    let mut node = node.restart();
    node.plain("t-0", 2);
    let second = node.inner.broker.meta.leader_epoch();
    assert!(first < second);
    (node, first, second)
}

#[test]
fn diverging_epoch_is_returned_immediately() {
    let (mut node, first, second) = two_epochs();
    for (offset, epoch, diverges) in [
        (2, first, None),
        (3, first, None),
        (4, first, Some((first, 3))),
        (4, second, None),
        (5, second, None),
        (7, second, Some((second, 5))),
    ] {
        let before = node.now.at;
        let part = fetch_partition(
            &mut node,
            FetchRequestData { max_wait_ms: 0, ..epoch_fetch_request(offset, epoch) },
        );
        let diverging = &part.diverging_epoch;
        let found = (diverging.epoch >= 0).then_some((diverging.epoch, diverging.end_offset));
        assert_eq!((part.error_code, found), (0, diverges), "offset {offset}, epoch {epoch}");
        assert_eq!(part.high_watermark, 5);
        assert_eq!(node.now.at, before, "the response must be immediate");
    }
}

#[test]
fn divergence_in_a_session_continued_at_v11_is_unsupported_version() {
    let (mut node, first, _) = two_epochs();
    let request = FetchRequestData { session_epoch: 0, ..epoch_fetch_request(4, first) };
    let Response::Fetch(response) = node.call(12, Request::Fetch(request)) else {
        panic!("expected a Fetch response")
    };
    let session_id = response.data.session_id;
    let request = FetchRequestData { session_id, session_epoch: 1, ..Default::default() };
    let Response::Fetch(response) = node.call(11, Request::Fetch(request)) else {
        panic!("expected a Fetch response")
    };
    assert_eq!(response.data.error_code, ErrorCode::UnsupportedVersion.code());
}

#[test]
fn unknown_epoch_and_deleted_offset_are_out_of_range() {
    let (mut node, first, second) = two_epochs();
    node.delete_records("t-0", 1).unwrap();
    for (offset, epoch) in [(4, second + 1), (0, first)] {
        let part = fetch_partition(&mut node, epoch_fetch_request(offset, epoch));
        let code = ErrorCode::OffsetOutOfRange.code();
        assert_eq!((part.error_code, part.diverging_epoch.epoch), (code, -1));
    }
}

#[test]
fn follower_fetch_is_rejected() {
    let (mut node, _, second) = two_epochs();
    let mut request = FetchRequestData { replica_id: 7, ..epoch_fetch_request(0, -1) };
    let part = fetch_partition(&mut node, request.clone());
    assert_eq!(part.error_code, ErrorCode::NotLeaderOrFollower.code());
    request.topics[0].partitions[0].current_leader_epoch = second;
    assert_eq!(
        fetch_partition(&mut node, request).error_code,
        ErrorCode::UnknownLeaderEpoch.code()
    );
}
