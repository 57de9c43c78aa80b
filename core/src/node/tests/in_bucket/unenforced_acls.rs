//! Tests a broker without an authorizer in a cluster that has ACLs.

use kacrab_protocol::generated::CreateAclsRequestData;
use kacrab_protocol::generated::create_acls_request::AclCreation;

use super::test_cluster::TestCluster;
use crate::config::BrokerConfig;
use crate::node::tests::authorization::{delete_acls_of_bob, forget_authorizer};
use crate::node::tests::requests::text;
use crate::wire::Request;

fn with_authorizer(config: &mut BrokerConfig) {
    let class = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    config.set("authorizer.class.name", class).unwrap();
    config.set("super.users", "User:ANONYMOUS").unwrap();
    config.metadata_snapshot_interval = 8;
}

/// Lets bob read the topic `t`, through broker 1.
fn create_acl(cluster: &mut TestCluster) {
    let creation = AclCreation {
        resource_type: 2,
        resource_name: text("t"),
        resource_pattern_type: 3,
        principal: text("User:bob"),
        host: text("*"),
        operation: 3,
        permission_type: 3,
        ..Default::default()
    };
    let data = CreateAclsRequestData::default().with_creations([creation].into());
    cluster.call(1, 3, Request::CreateAcls(data));
    assert_eq!(cluster.broker(1).inner.view().access().acls.len(), 1);
}

#[test]
fn start_fails_before_the_predecessor_is_asked_to_leave() {
    // With the longer history, the ACL is read from a snapshot.
    for history in [0, 20] {
        let mut cluster = TestCluster::with(&[1], with_authorizer);
        cluster.create(1, &[]);
        create_acl(&mut cluster);
        cluster.add_history(history);
        cluster.configure = |config| {
            forget_authorizer(config);
            config.node_id = 1;
            config.advertised_host = "b1".into();
            config.log_dir = "another host".into();
        };
        cluster.spawn(2);
        for _ in 0..10 {
            cluster.pass_ms(1_000);
            assert!(cluster.broker(1).inner.view().is_in_bucket());
        }
        let successor = cluster.broker(2);
        assert!(!successor.ready && successor.inner.view().found_unenforced_acls());
        assert_eq!(successor.faults.len(), 1);
    }
}

#[test]
fn deleted_acl_does_not_fail_the_start() {
    let mut cluster = TestCluster::with(&[1], with_authorizer);
    create_acl(&mut cluster);
    cluster.call(1, 3, delete_acls_of_bob());
    cluster.configure = forget_authorizer;
    cluster.join(2);
}

#[test]
fn running_broker_joins_again_after_an_acl_was_created() {
    let mut cluster = TestCluster::with(&[1], with_authorizer);
    cluster.configure = forget_authorizer;
    cluster.join(2);
    create_acl(&mut cluster);
    cluster.cut_off = Some(2);
    cluster.pass_ms(15_000);
    assert_eq!(cluster.broker(1).inner.view().members().len(), 1);
    cluster.cut_off = None;
    cluster.pass_ms(15_000);
    assert!(cluster.broker(2).inner.view().is_in_bucket());
    assert_eq!(cluster.broker(2).faults, [""; 0]);
}
