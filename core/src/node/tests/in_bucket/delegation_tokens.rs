//! Tests delegation tokens in a cluster.

use super::test_cluster::TestCluster;
use crate::error::ErrorCode;
use crate::node::tests::delegation_tokens::{
    CHECK_INTERVAL_MS, Token, create, enable_tokens, expire, renew,
};
use crate::wire::{Response, code_of};

fn cluster_with_token() -> (TestCluster, Token) {
    let mut cluster = TestCluster::with(&[1, 2, 3], enable_tokens);
    cluster.brokers.values_mut().for_each(|broker| broker.authenticate_as("alice"));
    let Response::CreateDelegationToken(token) = cluster.call(1, 3, create(None, &[])) else {
        panic!()
    };
    assert_eq!(token.error_code, 0);
    (cluster, *token)
}

#[test]
fn token_change_is_in_effect_on_all_brokers_when_it_is_acknowledged() {
    let (mut cluster, token) = cluster_with_token();
    assert!(cluster.brokers.values().all(|broker| broker.token_expiry_ms(&token).is_some()));
    assert_eq!(code_of(&cluster.call(2, 2, expire(&token, -1))), 0);
    assert!(cluster.brokers.values().all(|broker| broker.token_expiry_ms(&token).is_none()));
}

#[test]
fn concurrent_renewal_on_another_broker_does_not_restore_a_removed_token() {
    let (mut cluster, token) = cluster_with_token();
    let removal = cluster.broker(1).send(2, expire(&token, -1));
    let renewal = cluster.broker(2).send(2, renew(&token, -1));
    assert_eq!(code_of(&cluster.await_response(1, removal)), 0);
    assert_eq!(code_of(&cluster.await_response(2, renewal)), ErrorCode::NotController.code());
    assert!(cluster.brokers.values().all(|broker| broker.stored_token_count() == 0));
}

#[test]
fn expired_token_is_removed_on_all_brokers() {
    let (mut cluster, _) = cluster_with_token();
    cluster.pass_ms(CHECK_INTERVAL_MS + 2_000);
    assert!(cluster.brokers.values().all(|broker| broker.stored_token_count() == 0));
    for node in 1..=3 {
        assert_eq!(
            code_of(&cluster.call(node, 3, create(None, &[]))),
            0,
            "broker {node} accepts changes again"
        );
    }
}
