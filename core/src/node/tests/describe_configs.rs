//! Tests the values, sources and synonyms of DescribeConfigs. The expected entries are those of Apache
//! Kafka 4.4.0.

use alloc::format;
use alloc::string::String;
use alloc::vec;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::DescribeConfigsRequestData;
use kacrab_protocol::generated::describe_configs_request::DescribeConfigsResource;
use kacrab_protocol::generated::describe_configs_response::DescribeConfigsResourceResult;

use super::requests::text;
use crate::node::testing::TestNode;
use crate::wire::{Request, Response};

const TOPIC: (i8, &str) = (2, "t");
const BROKER: (i8, &str) = (4, "1");
const CLUSTER: (i8, &str) = (4, "");
const GROUP: (i8, &str) = (32, "g");

fn start(properties: &str) -> TestNode {
    let mut node = TestNode::open_with(|config| drop(config.apply_properties(properties).unwrap()));
    node.topic("t", 1);
    node
}

fn entry(node: &mut TestNode, resource: (i8, &str), name: &str) -> DescribeConfigsResourceResult {
    find(node, resource, name).expect("the config is described")
}

fn find(
    node: &mut TestNode,
    resource: (i8, &str),
    name: &str,
) -> Option<DescribeConfigsResourceResult> {
    let resource = DescribeConfigsResource {
        resource_type: resource.0,
        resource_name: text(resource.1),
        configuration_keys: Some(vec![text(name)]),
        ..Default::default()
    };
    let resources = vec![resource];
    let data =
        DescribeConfigsRequestData { resources, include_synonyms: true, ..Default::default() };
    let Response::DescribeConfigs(mut reply) = node.call(4, Request::DescribeConfigs(data)) else {
        panic!("expected a DescribeConfigs response")
    };
    reply.results[0].configs.pop()
}

/// Returns an entry as `VALUE SOURCE`, followed by `, NAME=VALUE SOURCE` for each synonym.
fn describe(node: &mut TestNode, resource: (i8, &str), name: &str) -> String {
    let entry = entry(node, resource, name);
    let value = |value: Option<&KafkaString>| String::from(value.map_or("null", |it| it.as_str()));
    let own = format!("{} {}", value(entry.value.as_ref()), entry.config_source);
    entry.synonyms.iter().fold(own, |all, it| {
        format!("{all}, {}={} {}", it.name.as_str(), value(it.value.as_ref()), it.source)
    })
}

#[test]
fn min_insync_replicas_is_a_cluster_wide_default() {
    let name = "min.insync.replicas";
    let expected = format!("1 3, {name}=1 3, {name}=1 5");
    assert_eq!(describe(&mut start(""), TOPIC, name), expected);
    let mut node = start("min.insync.replicas=2");
    assert_eq!(describe(&mut node, CLUSTER, name), format!("2 3, {name}=2 3"));
    assert_eq!(node.alter(CLUSTER.0, CLUSTER.1, &[(name, 0, Some("3"))]), 0);
    let expected = format!("3 3, {name}=3 3, {name}=2 4, {name}=1 5");
    assert_eq!(describe(&mut node, BROKER, name), expected);
}

#[test]
fn duration_in_another_unit_is_a_synonym_of_the_ms_config() {
    let mut node = start("log.roll.hours=3\nlog.roll.ms=77777");
    let expected = "77777 4, log.roll.ms=77777 4, log.roll.hours=3 4, log.roll.hours=168 5";
    assert_eq!(describe(&mut node, TOPIC, "segment.ms"), expected);
}

#[test]
fn duration_that_is_set_only_in_another_unit_is_the_default_of_topics() {
    for (properties, ms) in [
        ("log.retention.hours=2\nlog.retention.minutes=30", 1_800_000),
        ("log.retention.hours=2\nlog.retention.ms=", 7_200_000),
        ("log.retention.hours=-1", -1),
    ] {
        let mut node = start(properties);
        assert_eq!(describe(&mut node, TOPIC, "retention.ms"), format!("{ms} 5"));
        assert_eq!(describe(&mut node, BROKER, "log.retention.ms"), "null 5");
        assert_eq!(node.inner.broker.log_config(&"t".into()).retention_ms, ms);
    }
}

#[test]
fn listener_config_has_the_unprefixed_config_as_a_synonym() {
    let name = "listener.name.plaintext.max.connections";
    let expected = format!("50 4, {name}=50 4, max.connections=2147483647 5");
    assert_eq!(describe(&mut start(&format!("{name}=50")), BROKER, name), expected);
}

#[test]
fn group_config_without_a_broker_synonym_lists_its_own_default() {
    let name = "share.auto.offset.reset";
    assert_eq!(describe(&mut start(""), GROUP, name), format!("latest 5, {name}=latest 5"));
}

#[test]
fn group_config_lists_its_default_under_the_name_of_its_broker_synonym() {
    let described = describe(&mut start(""), GROUP, "streams.assignor.name");
    assert_eq!(described, "sticky 5, group.streams.assignors=sticky 5");
}

#[test]
fn group_does_not_inherit_an_ignored_broker_property() {
    let mut node = start("group.streams.assignors=com.example.A");
    let described = describe(&mut node, GROUP, "streams.assignor.name");
    assert_eq!(described, "sticky 5, group.streams.assignors=sticky 5");
}

#[test]
fn config_that_is_dynamic_per_listener_is_not_read_only() {
    let mut node = start("");
    for (name, read_only) in [
        ("ssl.keystore.location", false),
        ("sasl.jaas.config", false),
        ("ssl.principal.mapping.rules", true),
        ("connections.max.reauth.ms", true),
    ] {
        assert_eq!(entry(&mut node, BROKER, name).read_only, read_only, "{name}");
    }
}

#[test]
fn per_address_overrides_are_an_empty_string_by_default() {
    let entry = entry(&mut start(""), BROKER, "max.connections.per.ip.overrides");
    assert_eq!((entry.value, entry.config_type), (Some(text("")), 2));
}

#[test]
fn internal_config_is_described_only_if_it_is_set() {
    let mut unset = start("");
    let mut set = start("group.streams.acceptable.recovery.lag=7");
    for (resource, name) in [
        (BROKER, "group.streams.acceptable.recovery.lag"),
        (GROUP, "streams.acceptable.recovery.lag"),
    ] {
        assert_eq!(find(&mut unset, resource, name), None);
        assert_eq!(entry(&mut set, resource, name).value, Some(text("7")));
    }
}
