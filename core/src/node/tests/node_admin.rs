//! Tests the requests that add and remove the nodes of a KRaft cluster.

use alloc::vec;

use kacrab_protocol::generated::add_raft_voter_request::Listener;
use kacrab_protocol::generated::{
    AddRaftVoterRequestData, RemoveRaftVoterRequestData, UnregisterBrokerRequestData,
};

use crate::error::ErrorCode;
use crate::node::testing::TestNode;
use crate::types::TopicId;
use crate::wire::{Request, UnregisterControllerRequest, code_of};

fn requests() -> [(Request, ErrorCode); 6] {
    let unregister =
        |id| Request::UnregisterBroker(UnregisterBrokerRequestData::default().with_broker_id(id));
    let directory = TopicId(9).to_kafka();
    let add = AddRaftVoterRequestData::default().with_voter_directory_id(directory);
    let remove = RemoveRaftVoterRequestData::default().with_voter_directory_id(directory);
    [
        (unregister(1), ErrorCode::InvalidRequest),
        (unregister(2), ErrorCode::BrokerIdNotRegistered),
        (
            Request::UnregisterController(UnregisterControllerRequest::default()),
            ErrorCode::from(136),
        ),
        (Request::AddRaftVoter(add.clone()), ErrorCode::InvalidRequest),
        (
            Request::AddRaftVoter(add.with_listeners(vec![Listener::default()])),
            ErrorCode::UnsupportedVersion,
        ),
        (Request::RemoveRaftVoter(remove), ErrorCode::UnsupportedVersion),
    ]
}

#[test]
fn nodes_cannot_be_added_or_removed() {
    let mut node = TestNode::open();
    for (request, code) in requests() {
        assert_eq!(code_of(&node.call(0, request.clone())), code.code(), "{request:?}");
    }
}

#[test]
fn node_requests_are_authorized_first() {
    let mut node = TestNode::open_with(|config| {
        config.authorizer_class_name = Some(crate::config::AuthorizerClass::Standard);
    });
    for (request, _) in requests() {
        assert_eq!(code_of(&node.call(0, request)), ErrorCode::ClusterAuthorizationFailed.code());
    }
}
