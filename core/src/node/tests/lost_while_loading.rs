//! A member loses a partition whose coordinator still reads its log from the bucket.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::verbs::{LONG_MS, Who, find_coordinator, init, inited};
use crate::cluster::{BucketOp, ClusterInput, ClusterOutput};
use crate::io::Input;
use crate::memory::Bucket;
use crate::node::testing::Bench;
use crate::time::{Now, Timestamp};

/// A life of member 1, which ends the one before it.
fn life(number: u128) -> Bench {
    let now = Now { at: Timestamp(1), wall_ms: 1_000_000 };
    Bench::in_bucket(1, number << 64, now, |config| config.verdict_journal_bytes = 1 << 20)
}

/// Lets five seconds pass. Without `reads`, those of records are not answered and stay wanted.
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
fn a_coordinator_that_is_lost_while_it_loads_is_no_fault() {
    // So long that its log gets an object of its own, at the checkpoint of the next life.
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
