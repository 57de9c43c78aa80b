//! Tests that a driver cannot use the ids of internal requests.

use super::requests::create_topics;
use crate::io::{ConnId, Input, RequestId};
use crate::node::testing::TestNode;
use crate::time::Now;

#[test]
fn request_with_a_reserved_id_is_rejected() {
    for mut node in [TestNode::open(), TestNode::in_bucket(1, 1, Now::default(), |_| {})] {
        for (id, conn) in [
            (RequestId(900), ConnId::INTERNAL),
            (RequestId(901), ConnId(ConnId::INTERNAL.0 + 7)),
            (RequestId::internal(1), ConnId(1)),
        ] {
            let request = create_topics("t", 1, &[]);
            node.input(Input::Request { id, conn, version: 7, client_id: "".into(), request });
            assert!(node.was_disconnected(id), "{id:?} {conn:?}");
            assert!(node.inner.broker.meta.topic("t").is_none());
        }
    }
}

#[test]
fn connection_with_a_reserved_id_is_not_registered() {
    let mut node = TestNode::open();
    let before = node.inner.view().outstanding_work();
    node.input(Input::ConnectionOpened { conn: ConnId::INTERNAL, host: "/127.0.0.1".into() });
    assert_eq!(node.inner.view().outstanding_work(), before);
}
