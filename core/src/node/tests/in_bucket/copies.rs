//! Tests requests between a cluster and brokers that run on a copy of its bucket.

use alloc::sync::Arc;

use super::test_cluster::TestCluster;
use crate::in_memory::RequestOutcome;
use crate::in_memory::fuzz::machine;
use crate::io::{ConnId, Input, RequestId};
use crate::wire::Request;

fn cluster() -> TestCluster {
    let mut cluster = TestCluster::start(&[1]);
    cluster.create(1, &[]);
    cluster.join(2);
    cluster
}

/// Sends a record to broker 1, as for a dead letter, and returns whether it was written.
fn accepts(cluster: &mut TestCluster, sender: Arc<str>) -> bool {
    let request = cluster.record("t-0", 0, 1);
    let id = cluster.broker(1).send_as(sender, 12, request);
    cluster.pass_ms(4_000);
    let is_written = cluster.read("t-0", 0) == [0];
    assert_eq!(cluster.broker(1).was_disconnected(id), !is_written);
    is_written
}

#[test]
fn request_from_a_copy_with_a_longer_metadata_chain_is_rejected() {
    let mut original = cluster();
    let mut copy = original.copy();
    copy.join(2);
    assert!(!accepts(&mut original, copy.client_id(2)));
}

#[test]
fn request_from_a_copy_in_which_the_same_broker_joined_is_rejected() {
    let mut original = cluster();
    let mut copy = original.copy();
    copy.join(3);
    original.join(3);
    assert!(!accepts(&mut original, copy.client_id(3)));
}

#[test]
fn copy_rejects_a_broker_that_joined_before_the_copy_was_made() {
    let original = cluster();
    let mut copy = original.copy();
    copy.join(1);
    copy.pass_ms(20_000);
    assert!(!accepts(&mut copy, original.client_id(2)));
}

#[test]
fn request_waits_until_the_join_of_its_sender_is_read() {
    let mut cluster = cluster();
    cluster.isolated = Some(1);
    cluster.join(3);
    cluster.isolated = None;
    let sender = cluster.client_id(3);
    assert_ne!(sender, cluster.client_id(1));
    assert!(accepts(&mut cluster, sender));
}

#[test]
fn sender_may_lag_behind_later_joins() {
    let mut cluster = cluster();
    let sender = cluster.client_id(2);
    cluster.join(3);
    assert!(accepts(&mut cluster, sender));
}

#[test]
fn request_of_an_earlier_release_is_accepted() {
    assert!(accepts(&mut cluster(), "".into()));
}

#[test]
fn standalone_broker_rejects_inter_broker_requests() {
    let mut broker = machine();
    let id = RequestId(77);
    let client_id = cluster().client_id(1);
    let request = Request::WriteTxnMarkers(Default::default());
    broker.input(Input::Request { id, conn: ConnId(1), version: 1, client_id, request });
    assert!(matches!(broker.await_outcome(id, 10), Some(RequestOutcome::Disconnect)));
}
