//! Tests the recompression of batches for topics that have a `compression.type`.

use alloc::format;
use alloc::vec::Vec;

use super::requests::{CLASSIC, COMMIT, TV2, TestProducer, batch, produce, produced};
use crate::batch::{BatchBuilder, ValidatedRecords};
use crate::error::ErrorCode;
use crate::io::{ConnId, FileError, Input, RequestId};
use crate::node::testing::{FailingOps, TestNode};
use crate::wire::Request;

const TOPIC: i8 = 2;
const BROKER: i8 = 4;

fn start(configs: &[(&str, &str)]) -> TestNode {
    let mut node = TestNode::open();
    node.topic_with("t", 1, configs);
    node
}

/// Starts a node whose recompression jobs do not complete until they are released.
fn start_holding_jobs() -> TestNode {
    let mut node = start(&[("compression.type", "gzip")]);
    node.held_jobs = Some(Vec::new());
    node
}

fn send(node: &mut TestNode, to: &str, producer: TestProducer, sequence: i32) -> RequestId {
    node.send(11, produce(11, None, to, batch(producer, sequence, 1, false)))
}

fn compressible() -> Request {
    let mut batch = BatchBuilder::new(1_000_000);
    for number in 0..2_000_u32 {
        batch.push(
            None,
            Some(format!("order {} of {number}", number * number % 97).as_bytes()),
            &[],
        );
    }
    produce(11, None, "t-0", ValidatedRecords::Batch(batch.build()))
}

fn stored_bytes(mut node: TestNode) -> u64 {
    assert_eq!(produced(node.call(11, compressible())), Ok(0));
    node.log_bytes("t")
}

#[test]
fn higher_compression_level_stores_fewer_bytes() {
    for (codec, low, high) in [("gzip", "1", "9"), ("zstd", "-50", "19")] {
        let name = format!("compression.{codec}.level");
        let [low_bytes, high_bytes] = [low, high]
            .map(|level| stored_bytes(start(&[("compression.type", codec), (&name, level)])));
        assert!(high_bytes < low_bytes, "{codec}: {high_bytes} {low_bytes}");
        let mut node = start(&[("compression.type", codec)]);
        assert_eq!(node.alter(BROKER, "", &[(&name, 0, Some(low))]), 0);
        assert_eq!(stored_bytes(node), low_bytes, "the broker's level is the topic's default");
    }
}

#[test]
fn requests_of_a_connection_are_appended_in_order_when_jobs_complete_out_of_order() {
    let mut node = start_holding_jobs();
    node.topic("plain", 1);
    let producer = node.idempotent();
    let ids = [0, 1, 2].map(|sequence| send(&mut node, "t-0", producer, sequence));
    let last = send(&mut node, "plain-0", TestProducer::NONE, -1);
    assert_eq!((node.ends("t-0"), node.ends("plain-0")), ((0, 0), (0, 0)));
    assert_eq!(node.release_jobs(), 3);
    assert_eq!(ids.map(|id| produced(node.await_response(id))), [Ok(0), Ok(1), Ok(2)]);
    assert_eq!(produced(node.await_response(last)), Ok(0));
}

#[test]
fn recompression_does_not_delay_other_connections() {
    let mut node = start_holding_jobs();
    node.topic("plain", 1);
    node.send_over(2, 11, compressible());
    assert_eq!(node.plain("plain-0", 1), 0);
    assert_eq!(node.release_jobs(), 1);
}

#[test]
fn batch_with_acks_0_is_appended_if_its_connection_closes_during_recompression() {
    let mut node = start_holding_jobs();
    let Request::Produce(mut request) = compressible() else { panic!() };
    request.acks = 0;
    node.send_over(2, 11, Request::Produce(request));
    node.input(Input::ConnectionClosed { conn: ConnId(2) });
    assert_eq!(node.release_jobs(), 1);
    assert_eq!(node.ends("t-0"), (2_000, 2_000));
}

#[test]
fn codec_that_changes_during_recompression_applies_to_the_batch() {
    let mut node = start_holding_jobs();
    let id = node.send_over(2, 11, compressible());
    assert_eq!(node.alter(TOPIC, "t", &[("compression.type", 0, Some("zstd"))]), 0);
    node.release_jobs();
    assert_eq!(produced(node.await_response(id)), Ok(0));
    assert_eq!(node.log_bytes("t"), stored_bytes(start(&[("compression.type", "zstd")])));
}

#[test]
fn batch_that_grows_beyond_the_limit_in_recompression_is_rejected() {
    let records = batch(TestProducer::NONE, -1, 1, false);
    let limit = format!("{}", records.good_bytes());
    let mut node = start(&[("compression.type", "gzip"), ("max.message.bytes", &limit)]);
    let response = node.call(11, produce(11, None, "t-0", records));
    assert_eq!(produced(response), Err(ErrorCode::MessageTooLarge.code()));
}

#[test]
fn batch_is_not_appended_if_the_node_stops_during_recompression() {
    let mut node = start_holding_jobs();
    let id = node.send(11, compressible());
    node.files.hold_after(0);
    node.input(Input::Stop);
    node.release_jobs();
    assert_eq!(node.take(id).map(produced), Some(Err(ErrorCode::NotLeaderOrFollower.code())));
}

#[test]
fn resumed_request_does_not_overtake_an_earlier_one_that_needs_verification() {
    let mut node = start(&[("compression.type", "gzip")]);
    node.topic("plain", 1);
    let producer = node.init("p").unwrap();
    node.write_as(TV2, "p", "plain-0", producer, 0, 1).unwrap();
    let request = |to, sequence| produce(12, Some("p"), to, batch(producer, sequence, 1, true));
    let (Request::Produce(mut first), Request::Produce(new_partition)) =
        (request("plain-0", 1), request("t-0", 0))
    else {
        panic!()
    };
    first.topics.extend(new_partition.topics);
    node.held_jobs = Some(Vec::new());
    let ids = [Request::Produce(first), request("plain-0", 2)].map(|it| node.send(12, it));
    assert_eq!(node.release_jobs(), 1);
    assert_eq!(produced(node.await_response(ids[1])), Ok(2));
}

#[test]
fn batch_behind_a_rolled_back_append_is_verified_again() {
    let mut node = start(&[("compression.type", "gzip")]);
    node.topic("plain", 1);
    let producer = node.init_with_retries("a");
    // An unknown producer would fail the sequence check before the transaction is looked at.
    node.write_as(CLASSIC, "a", "t-0", producer, 0, 1).unwrap();
    node.end(3, "a", producer, COMMIT).unwrap();
    assert_eq!(node.add(CLASSIC.add, "a", producer, &["t-0", "plain-0"]), [0, 0]);
    node.files.fail(FailingOps::Journal, FileError::Io, None);
    let fails_journal = send(&mut node, "plain-0", TestProducer::NONE, -1);
    assert!(produced(node.await_response(fails_journal)).is_err());
    node.held_jobs = Some(Vec::new());
    let request = |to, sequence| produce(11, Some("a"), to, batch(producer, sequence, 1, true));
    node.send(11, request("t-0", 1));
    let (Request::Produce(mut both), Request::Produce(other)) =
        (request("t-0", 2), request("plain-0", 0))
    else {
        unreachable!("both are Produce requests")
    };
    both.topics.extend(other.topics);
    let second = node.send(11, Request::Produce(both));
    node.release_jobs();
    let code = produced(node.await_response(second));
    assert_eq!(code, Err(ErrorCode::NotEnoughReplicas.code()), "the client can retry");
}
