//! Tests a broker that loses a coordinator partition while it is still loading the log from the
//! bucket.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::error_codes::COORDINATOR_LOAD_IN_PROGRESS;
use super::requests::{LONG_MS, TestProducer, find_coordinator, init, inited};
use crate::cluster::{BucketOp, ClusterInput, ClusterOutput};
use crate::in_memory::InMemoryBucket;
use crate::io::Input;
use crate::node::testing::TestNode;
use crate::time::{Now, Timestamp};

/// Starts a new incarnation of broker 1, which seals the previous one.
fn start_incarnation(number: u128) -> TestNode {
    let now = Now { at: Timestamp(1), wall_ms: 1_000_000 };
    TestNode::in_bucket(1, number << 64, now, |config| config.verdict_journal_bytes = 1 << 20)
}

/// Runs the broker for five seconds. If `reads` is false, reads of segments stay pending.
fn run(broker: &mut TestNode, bucket: &mut InMemoryBucket, reads: bool) {
    let mut held = Vec::new();
    for _ in 0..500 {
        for output in core::mem::take(&mut broker.cluster_outputs) {
            match output {
                ClusterOutput::Bucket { op: BucketOp::Read { ref key, .. }, .. }
                    if !reads && key.starts_with("segments/") =>
                {
                    held.push(output);
                }
                ClusterOutput::Bucket { ticket, op } => {
                    let result = Ok(bucket.perform(op));
                    broker.input(Input::Cluster(Box::new(ClusterInput::Bucket { ticket, result })));
                }
                _ => {}
            }
        }
        broker.pass_ms(10);
    }
    broker.cluster_outputs.extend(held);
}

#[test]
fn losing_a_coordinator_partition_while_loading_is_not_fatal() {
    // The id is long enough that the next incarnation's checkpoint writes a remote segment for the
    // log.
    let id = &"a".repeat(30_000);
    let (bucket, first) = (&mut InMemoryBucket::default(), &mut start_incarnation(1));
    run(first, bucket, true);
    for request in [find_coordinator(id, 1), init(Some(id), LONG_MS, TestProducer::NONE)] {
        first.send(4, request);
        run(first, bucket, true);
    }
    run(&mut start_incarnation(2), bucket, true);
    let loading = &mut start_incarnation(3);
    run(loading, bucket, false);
    let request_id = loading.send(4, init(Some(id), LONG_MS, TestProducer::NONE));
    assert_eq!(
        inited(loading.take(request_id).unwrap()),
        Err(COORDINATOR_LOAD_IN_PROGRESS),
        "COORDINATOR_LOAD_IN_PROGRESS"
    );
    run(&mut start_incarnation(4), bucket, true);
    run(loading, bucket, false);
    run(loading, bucket, true);
    assert_eq!(loading.faults, [""; 0]);
}
