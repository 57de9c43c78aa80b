//! Tests pipelined batches that reach a broker while it becomes the leader of their partition.

use super::test_cluster::TestCluster;
use crate::io::Input;
use crate::node::tests::error_codes::{NOT_ENOUGH_REPLICAS, NOT_LEADER_OR_FOLLOWER};
use crate::node::tests::requests::{batch, produce, produced};
use crate::types::TopicPartition;

#[test]
fn new_leader_lets_a_producer_retry_its_batches_with_their_sequences() {
    let mut cluster = TestCluster::start(&[1, 2]);
    cluster.create(1, &[]);
    let p = cluster.init("id");
    let old = cluster.leader("t-0");
    let new = 3 - old;
    assert_eq!(cluster.write("t-0", None, p, 0), Ok(0));
    for sequence in 0..2 {
        let request = produce(12, None, "t-0", batch(p, sequence, 1, false));
        assert_eq!(produced(cluster.call(new, 12, request)), Err(NOT_LEADER_OR_FOLLOWER));
    }
    assert!(cluster.broker(old).inner.hand_over(&TopicPartition::new("t", 0), new));
    cluster.broker(old).input(Input::Tick);
    cluster.pass_ms(500);
    assert_eq!(cluster.leader("t-0"), new);
    assert_eq!(cluster.write("t-0", None, p, 2), Err(NOT_ENOUGH_REPLICAS));
    for sequence in 0..3 {
        assert_eq!(cluster.write("t-0", None, p, sequence), Ok(sequence.into()));
    }
}
