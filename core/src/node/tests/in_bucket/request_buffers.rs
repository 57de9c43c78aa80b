//! Tests that the batches which a broker keeps for the bucket do not keep much larger requests in memory.

use alloc::vec::Vec;

use bytes::Bytes;

use super::test_cluster::TestCluster;
use crate::batch::{BatchBuilder, ValidatedRecords, batches};
use crate::node::tests::requests::produce;
use crate::wire::Request;

/// Sends a request with a batch of the given size for each partition, and returns the buffer of all batches.
fn send(cluster: &mut TestCluster, sizes: &[(&str, usize)]) -> Bytes {
    let encode = |&(_, size): &(&str, usize)| {
        let batch = BatchBuilder::new(cluster.now.wall_ms).record(
            None,
            Some(alloc::vec![0; size].into()),
            &[],
        );
        batch.build().store_at(0, 0, None).to_bytes()
    };
    let frame = Bytes::from(sizes.iter().map(encode).collect::<Vec<_>>().concat());
    let requests = sizes.iter().zip(batches(frame.clone())).map(|((to, _), batch)| {
        match produce(12, None, to, ValidatedRecords::Batch(batch.unwrap())) {
            Request::Produce(request) => request,
            other => panic!("{other:?}"),
        }
    });
    let request = requests.reduce(|mut all, one| {
        all.topics.extend(one.topics);
        all
    });
    cluster.call(1, 12, Request::Produce(request.unwrap()));
    frame
}

fn broker() -> TestCluster {
    let mut cluster = TestCluster::with(&[1], |config| {
        config.verdict_cache_bytes = 0;
        // With this size, a tail of 5 kB stays in memory for several checkpoints.
        config.verdict_journal_bytes = 4 << 20;
    });
    cluster.create(2, &[]);
    cluster
}

#[test]
fn batch_of_a_quiet_partition_releases_its_request_at_the_next_checkpoint() {
    let mut cluster = broker();
    let frame = send(&mut cluster, &[("t-0", 5_000), ("t-1", 600_000)]);
    cluster.pass_ms(100);
    assert!(!frame.is_unique(), "large batches are not copied on arrival");
    for _ in 0..4 {
        cluster.produce_record("t-1", 0, 950_000);
    }
    cluster.pass_ms(1_000);
    assert!(frame.is_unique());
}

#[test]
fn accepted_batch_does_not_keep_a_rejected_one() {
    let mut cluster = broker();
    let frame = send(&mut cluster, &[("t-0", 5_000), ("t-7", 600_000)]);
    assert!(frame.is_unique());
}

#[test]
fn large_batch_does_not_keep_the_originals_of_small_ones() {
    let mut cluster = broker();
    let frame = send(&mut cluster, &[("t-0", 5_000), ("t-1", 4_000)]);
    assert!(frame.is_unique());
}
