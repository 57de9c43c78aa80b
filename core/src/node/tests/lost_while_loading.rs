//! Tests a broker that loses a coordinator partition while it is still loading the log from the
//! bucket.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::verbs::{LONG_MS, Who, find_coordinator, init, inited};
use crate::cluster::{BucketOp, ClusterInput, ClusterOutput};
use crate::io::Input;
use crate::memory::Bucket;
use crate::node::testing::Bench;
use crate::time::{Now, Timestamp};

/// Starts a new incarnation of broker 1, which seals the previous one.
fn life(number: u128) -> Bench {
    let now = Now { at: Timestamp(1), wall_ms: 1_000_000 };
    Bench::in_bucket(1, number << 64, now, |config| config.verdict_journal_bytes = 1 << 20)
}

/// Runs the broker for five seconds. If `reads` is false, ranged GETs stay pending.
fn run(member: &mut Bench, bucket: &mut Bucket, reads: bool) {
    let mut held = Vec::new();
    for _ in 0..500 {
        for output in core::mem::take(&mut member.wanted) {
            match output {
                ClusterOutput::Bucket { op: BucketOp::Read { .. }, .. } if !reads => {
                    held.push(output);
                }
                ClusterOutput::Bucket { ticket, op } => {
                    let result = Ok(bucket.perform(op));
                    member.input(Input::Cluster(Box::new(ClusterInput::Bucket { ticket, result })));
                }
                _ => {}
            }
        }
        member.pass_ms(10);
    }
    member.wanted.extend(held);
}

#[test]
fn losing_a_coordinator_partition_while_loading_is_not_fatal() {
    // The id is long enough that the next incarnation's checkpoint writes a remote segment for the
    // log.
    let id = &"a".repeat(30_000);
    let (bucket, first) = (&mut Bucket::default(), &mut life(1));
    run(first, bucket, true);
    for request in [find_coordinator(id, 1), init(Some(id), LONG_MS, Who::NOBODY)] {
        first.send(4, request);
        run(first, bucket, true);
    }
    run(&mut life(2), bucket, true);
    let loading = &mut life(3);
    run(loading, bucket, false);
    let asked = loading.send(4, init(Some(id), LONG_MS, Who::NOBODY));
    assert_eq!(inited(loading.take(asked).unwrap()), Err(14), "COORDINATOR_LOAD_IN_PROGRESS");
    run(&mut life(4), bucket, true);
    run(loading, bucket, false);
    run(loading, bucket, true);
    assert_eq!(loading.faults, [""; 0]);
}
