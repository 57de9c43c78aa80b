//! Tests runtime changes to configs, partition counts and features: the response, that the change
//! applies immediately, and that it survives a crash.

use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;

use kacrab_protocol::generated::create_partitions_request::CreatePartitionsTopic;
use kacrab_protocol::generated::describe_configs_request::DescribeConfigsResource;
use kacrab_protocol::generated::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kacrab_protocol::generated::update_features_request::FeatureUpdateKey;
use kacrab_protocol::generated::{
    AlterConfigsRequestData, CreatePartitionsRequestData, DescribeConfigsRequestData,
    IncrementalAlterConfigsRequestData, UpdateFeaturesRequestData, alter_configs_request,
};

use super::error_codes::INVALID_CONFIG;
use super::requests::{TestProducer, batch, produce, produced, text};
use crate::error::ErrorCode;
use crate::node::testing::TestNode;
use crate::wire::{Request, Response};

const TOPIC: i8 = 2;
pub(super) const BROKER: i8 = 4;
const LOGGERS: i8 = 8;
const CLIENT_METRICS: i8 = 16;
pub(super) const SET: i8 = 0;
pub(super) const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

pub(super) type ConfigOp<'a> = (&'a str, i8, Option<&'a str>);

fn alter_request(kind: i8, name: &str, steps: &[ConfigOp<'_>], validate_only: bool) -> Request {
    let configs = steps.iter().map(|(name, config_operation, value)| AlterableConfig {
        name: text(name),
        config_operation: *config_operation,
        value: value.map(text),
        ..Default::default()
    });
    let resource = AlterConfigsResource {
        resource_type: kind,
        resource_name: text(name),
        configs: configs.collect(),
        ..Default::default()
    };
    let resources = vec![resource];
    let data =
        IncrementalAlterConfigsRequestData { resources, validate_only, ..Default::default() };
    Request::IncrementalAlterConfigs(data)
}

/// Builds a request that applies the same operations to each named resource.
pub(super) fn alter_request_for_each(
    kind: i8,
    names: &[alloc::string::String],
    change: &[ConfigOp<'_>],
) -> Request {
    let resource = |name: &alloc::string::String| match alter_request(kind, name, change, false) {
        Request::IncrementalAlterConfigs(mut data) => data.resources.remove(0),
        other => panic!("{other:?}"),
    };
    let resources = names.iter().map(resource).collect();
    let data = IncrementalAlterConfigsRequestData { resources, ..Default::default() };
    Request::IncrementalAlterConfigs(data)
}

fn codes(response: Response) -> Vec<i16> {
    match response {
        Response::IncrementalAlterConfigs(reply) => {
            reply.responses.iter().map(|one| one.error_code).collect()
        }
        Response::AlterConfigs(reply) => reply.responses.iter().map(|one| one.error_code).collect(),
        Response::CreatePartitions(reply) => {
            reply.results.iter().map(|one| one.error_code).collect()
        }
        other => panic!("{other:?}"),
    }
}

impl TestNode {
    pub(super) fn alter(&mut self, kind: i8, name: &str, change: &[ConfigOp<'_>]) -> i16 {
        codes(self.call(1, alter_request(kind, name, change, false)))[0]
    }

    /// Returns the value and source of a config.
    fn describe_config(
        &mut self,
        kind: i8,
        name: &str,
        config: &str,
    ) -> (Option<alloc::string::String>, i8) {
        let resource = DescribeConfigsResource {
            resource_type: kind,
            resource_name: text(name),
            configuration_keys: Some(vec![text(config)]),
            ..Default::default()
        };
        let resources = vec![resource];
        let data = DescribeConfigsRequestData { resources, ..Default::default() };
        let Response::DescribeConfigs(reply) = self.call(4, Request::DescribeConfigs(data)) else {
            panic!("expected a DescribeConfigs response")
        };
        let [config] = &reply.results[0].configs[..] else { panic!("{:?}", reply.results) };
        (config.value.as_ref().map(|value| value.as_str().to_string()), config.config_source)
    }

    fn create_partitions(&mut self, name: &str, count: i32, validate_only: bool) -> i16 {
        let topics = vec![CreatePartitionsTopic { name: text(name), count, ..Default::default() }];
        let data = CreatePartitionsRequestData {
            topics,
            validate_only,
            timeout_ms: 1_000,
            ..Default::default()
        };
        codes(self.call(3, Request::CreatePartitions(data)))[0]
    }
}

#[test]
fn topic_config_applies_immediately_and_survives_a_crash() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    assert_eq!(node.alter(TOPIC, "t", &[("max.message.bytes", SET, Some("100"))]), 0);
    let big = || produce(11, None, "t-0", batch(TestProducer::NONE, -1, 20, false));
    let too_large = Err(ErrorCode::MessageTooLarge.code());
    assert_eq!(produced(node.call(11, big())), too_large);
    let mut node = node.crash();
    assert_eq!(node.describe_config(TOPIC, "t", "max.message.bytes"), (Some("100".into()), 1));
    assert_eq!(produced(node.call(11, big())), too_large);
    assert_eq!(node.alter(TOPIC, "t", &[("max.message.bytes", DELETE, None)]), 0);
    assert_eq!(node.describe_config(TOPIC, "t", "max.message.bytes"), (Some("1048588".into()), 5));
    assert_eq!(produced(node.call(11, big())), Ok(0));
}

#[test]
fn listener_and_ignored_configs_are_stored_and_described() {
    let mut node = TestNode::open();
    let keystore = "listener.name.inside.ssl.keystore.location";
    let password = "listener.name.inside.ssl.keystore.password";
    let change = [
        (keystore, SET, Some("/a")),
        (password, SET, Some("secret")),
        ("num.io.threads", SET, Some("2")),
    ];
    assert_eq!(node.alter(BROKER, "1", &change), 0);
    let mut node = node.crash();
    for (name, value) in [(keystore, Some("/a")), (password, None), ("num.io.threads", Some("2"))] {
        assert_eq!(node.describe_config(BROKER, "1", name), (value.map(Into::into), 2), "{name}");
    }
}

#[test]
fn client_metrics_config_is_stored_and_described() {
    let mut node = TestNode::open();
    let change = [
        ("metrics", SET, Some("org.apache.kafka.producer.")),
        ("match", SET, Some("client_id=shop-.*,client_software_name=librdkafka")),
    ];
    assert_eq!(node.alter(CLIENT_METRICS, "m", &change), 0);
    let mut node = node.crash();
    let described = node.describe_config(CLIENT_METRICS, "m", "metrics");
    assert_eq!(described, (Some("org.apache.kafka.producer.".into()), 7));
    assert_eq!(
        node.describe_config(CLIENT_METRICS, "m", "interval.ms"),
        (Some("300000".into()), 5)
    );
}

#[test]
fn dynamic_configs_can_be_ignored_and_then_deleted() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    assert_eq!(node.alter(BROKER, "1", &[("message.max.bytes", SET, Some("50"))]), 0);
    let big = || produce(11, None, "t-0", batch(TestProducer::NONE, -1, 20, false));
    assert_eq!(produced(node.call(11, big())), Err(ErrorCode::MessageTooLarge.code()));
    node.configure(|config| config.verdict_dynamic_settings = false);
    let mut node = node.crash();
    assert_eq!(produced(node.call(11, big())), Ok(0));
    let described = node.describe_config(BROKER, "1", "message.max.bytes");
    assert_eq!(
        described,
        (Some("50".into()), 2),
        "the config is still described, because tools delete only what they can see"
    );
    assert_eq!(node.alter(BROKER, "1", &[("message.max.bytes", DELETE, None)]), 0);
    node.configure(|config| config.verdict_dynamic_settings = true);
    let mut node = node.crash();
    assert_eq!(produced(node.call(11, big())), Ok(20));
}

#[test]
fn config_that_another_depends_on_cannot_be_deleted_alone() {
    let mut node = TestNode::open();
    let (all, some) = ("max.connections.per.ip", "max.connections.per.ip.overrides");
    assert_eq!(
        node.alter(BROKER, "1", &[(some, SET, Some("10.0.0.1:5")), (all, SET, Some("0"))]),
        0
    );
    let rejected = ErrorCode::InvalidRequest.code();
    assert_eq!(
        node.alter(BROKER, "1", &[(some, DELETE, None)]),
        rejected,
        "no client could connect"
    );
    assert_eq!(node.alter(BROKER, "1", &[(some, DELETE, None), (all, DELETE, None)]), 0);
}

#[test]
fn logger_levels_last_until_the_broker_stops() {
    let mut node = TestNode::open();
    let level = |node: &mut TestNode, logger| node.describe_config(LOGGERS, "1", logger).0.unwrap();
    assert_eq!(node.alter(LOGGERS, "1", &[("root", SET, Some("WARN"))]), 0);
    assert_eq!(node.alter(LOGGERS, "1", &[("verdict_core", SET, Some("TRACE"))]), 0);
    let levels = ["root", "verdict_core", "verdict_net_tokio"].map(|one| level(&mut node, one));
    assert_eq!(levels, ["WARN", "TRACE", "WARN"]);
    assert_eq!(node.alter(LOGGERS, "1", &[("verdict_core", DELETE, None)]), 0);
    assert_eq!(level(&mut node, "verdict_core"), "WARN");
    let mut node = node.crash();
    assert_eq!(level(&mut node, "root"), "INFO");
}

#[test]
fn invalid_config_changes_get_the_same_errors_as_in_kafka() {
    use ErrorCode::{
        InvalidConfig, InvalidRequest, InvalidTopicException, UnknownTopicOrPartition,
    };
    let mut node = TestNode::open();
    node.topic("t", 1);
    let table: [(i8, &str, &[ConfigOp<'_>], ErrorCode); 30] = [
        (TOPIC, "nope", &[("retention.ms", SET, Some("1"))], UnknownTopicOrPartition),
        (TOPIC, "a b", &[("retention.ms", SET, Some("1"))], InvalidTopicException),
        (TOPIC, "", &[("retention.ms", SET, Some("1"))], InvalidRequest),
        (TOPIC, "t", &[("retention.ms", SET, Some("soon"))], InvalidConfig),
        (TOPIC, "t", &[("retention.ms", SET, Some("-2"))], InvalidConfig),
        (TOPIC, "t", &[("foo.bar", SET, Some("1"))], InvalidConfig),
        (TOPIC, "t", &[("retention.ms", APPEND, Some("1"))], InvalidConfig),
        (TOPIC, "t", &[("retention.ms", SET, None)], InvalidRequest),
        (TOPIC, "t", &[("retention.ms", 9, Some("1"))], InvalidRequest),
        (
            TOPIC,
            "t",
            &[("retention.ms", SET, Some("1")), ("retention.ms", SET, Some("2"))],
            InvalidRequest,
        ),
        (
            TOPIC,
            "t",
            &[("min.compaction.lag.ms", SET, Some("9")), ("max.compaction.lag.ms", SET, Some("5"))],
            InvalidConfig,
        ),
        (BROKER, "1", &[("node.id", SET, Some("5"))], InvalidRequest),
        (BROKER, "1", &[("message.max.bytes", SET, Some("x"))], InvalidRequest),
        (BROKER, "2", &[("message.max.bytes", SET, Some("1"))], InvalidRequest),
        (BROKER, "x", &[("message.max.bytes", SET, Some("1"))], InvalidRequest),
        (BROKER, "", &[("message.max.bytes", SET, Some("-5"))], InvalidRequest),
        (BROKER, "1", &[("log.cleaner.threads", SET, Some("x"))], InvalidRequest),
        (BROKER, "1", &[("min.insync.replicas", SET, Some("1"))], InvalidConfig),
        (LOGGERS, "1", &[("kafka", SET, Some("INFO"))], InvalidConfig),
        (LOGGERS, "1", &[("root", SET, Some("info"))], InvalidConfig),
        (LOGGERS, "1", &[("root", DELETE, None)], InvalidRequest),
        (LOGGERS, "1", &[("root", APPEND, Some("INFO"))], InvalidRequest),
        (LOGGERS, "2", &[("root", SET, Some("INFO"))], InvalidRequest),
        (CLIENT_METRICS, "", &[("metrics", SET, Some("a"))], InvalidRequest),
        (CLIENT_METRICS, "m", &[("nope", SET, Some("a"))], InvalidRequest),
        (CLIENT_METRICS, "m", &[("interval.ms", SET, Some("5"))], InvalidRequest),
        (CLIENT_METRICS, "m", &[("interval.ms", SET, Some("soon"))], InvalidConfig),
        (CLIENT_METRICS, "m", &[("match", SET, Some("client_id=["))], InvalidConfig),
        (CLIENT_METRICS, "m", &[("metrics", APPEND, Some("a"))], InvalidConfig),
        (99, "1", &[("a", SET, Some("b"))], InvalidRequest),
    ];
    for (kind, name, change, expected) in table {
        assert_eq!(node.alter(kind, name, change), expected.code(), "{name:?} {change:?}");
    }
    assert_eq!(node.describe_config(TOPIC, "t", "retention.ms").1, 5, "nothing was changed");
}

#[test]
fn describe_configs_allows_up_to_100_duplicate_resources() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let resource = |name| DescribeConfigsResource {
        resource_type: TOPIC,
        resource_name: text(name),
        ..Default::default()
    };
    let mut codes = |resources| -> Vec<i16> {
        let data = DescribeConfigsRequestData { resources, ..Default::default() };
        let Response::DescribeConfigs(reply) = node.call(4, Request::DescribeConfigs(data)) else {
            panic!("expected a DescribeConfigs response")
        };
        reply.results.iter().map(|one| one.error_code).collect()
    };
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    assert_eq!(codes(vec![resource("t"), resource("u"), resource("t")]), [0, unknown, 0]);
    assert_eq!(codes(vec![resource("t"); 101]), [0; 101]);
    let rejected = ErrorCode::InvalidRequest.code();
    assert_eq!(codes(vec![resource("t"); 102]), [rejected; 102], "too many duplicates");
    let of_broker = |zeros| DescribeConfigsResource {
        resource_type: BROKER,
        resource_name: text(&alloc::format!("{:0zeros$}", 1)),
        ..Default::default()
    };
    assert_eq!(codes((1..=102).map(of_broker).collect()), [rejected; 102]);
    let unknown_type = DescribeConfigsResource { resource_type: 7, ..resource("t") };
    assert_eq!(codes(vec![resource("t"), unknown_type]), [rejected; 2]);
}

#[test]
fn append_and_subtract_modify_a_list_config() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let mut change = |kind, item| {
        assert_eq!(node.alter(TOPIC, "t", &[("cleanup.policy", kind, Some(item))]), 0);
        node.describe_config(TOPIC, "t", "cleanup.policy").0.unwrap()
    };
    assert_eq!(change(APPEND, "compact"), "delete,compact");
    assert_eq!(change(APPEND, "compact"), "delete,compact");
    assert_eq!(change(SUBTRACT, "delete"), "compact");
    assert_eq!(change(SUBTRACT, "compact"), "");
}

#[test]
fn concurrent_config_changes_are_applied_in_order() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let one =
        |kind, item| alter_request(TOPIC, "t", &[("cleanup.policy", kind, Some(item))], false);
    let ids = node.send_at_once(vec![
        (1, one(APPEND, "compact")),
        (1, one(SUBTRACT, "delete")),
        (1, one(APPEND, "delete")),
    ]);
    for id in ids {
        assert_eq!(codes(node.await_response(id)), [0]);
    }
    assert_eq!(node.describe_config(TOPIC, "t", "cleanup.policy").0.unwrap(), "compact,delete");
}

#[test]
fn alter_configs_resets_configs_that_it_omits() {
    let mut node = TestNode::open();
    node.topic_with("t", 1, &[("retention.ms", "5"), ("segment.bytes", "2000000")]);
    let config = alter_configs_request::AlterableConfig {
        name: text("retention.ms"),
        value: Some(text("7")),
        ..Default::default()
    };
    let resource = alter_configs_request::AlterConfigsResource {
        resource_type: TOPIC,
        resource_name: text("t"),
        configs: vec![config],
        ..Default::default()
    };
    let resources = vec![resource];
    let data = AlterConfigsRequestData { resources, ..Default::default() };
    assert_eq!(codes(node.call(2, Request::AlterConfigs(data))), [0]);
    assert_eq!(node.describe_config(TOPIC, "t", "retention.ms"), (Some("7".into()), 1));
    assert_eq!(node.describe_config(TOPIC, "t", "segment.bytes").1, 5);
}

#[test]
fn validate_only_changes_nothing() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let change = alter_request(TOPIC, "t", &[("retention.ms", SET, Some("5"))], true);
    assert_eq!(codes(node.call(1, change)), [0]);
    assert_eq!(node.describe_config(TOPIC, "t", "retention.ms").1, 5);
    assert_eq!(node.create_partitions("t", 5, true), 0);
    assert_eq!(node.create_partitions("t", 2, false), 0, "the topic still had one partition");
}

#[test]
fn topic_config_falls_back_to_the_dynamic_broker_config() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let set = |value| [("message.max.bytes", SET, Some(value))];
    assert_eq!(node.alter(BROKER, "", &set("300")), 0);
    assert_eq!(node.describe_config(TOPIC, "t", "max.message.bytes"), (Some("300".into()), 3));
    assert_eq!(node.alter(BROKER, "1", &set("100")), 0);
    let mut node = node.crash();
    assert_eq!(node.describe_config(TOPIC, "t", "max.message.bytes"), (Some("100".into()), 2));
    assert_eq!(node.describe_config(BROKER, "1", "message.max.bytes"), (Some("100".into()), 2));
    let big = produce(11, None, "t-0", batch(TestProducer::NONE, -1, 20, false));
    assert_eq!(produced(node.call(11, big)), Err(ErrorCode::MessageTooLarge.code()));
    assert_eq!(node.alter(BROKER, "1", &[("message.max.bytes", DELETE, None)]), 0);
    assert_eq!(node.describe_config(TOPIC, "t", "max.message.bytes"), (Some("300".into()), 3));
}

#[test]
fn static_broker_config_is_reported_as_the_source() {
    let mut node = TestNode::open_with(|config| {
        config.message_max_bytes = 777;
        config.log_retention_hours = 1;
    });
    node.topic("t", 1);
    assert_eq!(node.describe_config(TOPIC, "t", "max.message.bytes"), (Some("777".into()), 4));
    assert_eq!(node.describe_config(BROKER, "1", "message.max.bytes"), (Some("777".into()), 4));
    assert_eq!(node.describe_config(BROKER, "1", "log.retention.hours"), (Some("1".into()), 4));
}

#[test]
fn created_partitions_are_writable_immediately_and_after_a_crash() {
    let mut node = TestNode::open();
    node.topic("t", 2);
    for (name, count, code) in [
        ("t", 2, ErrorCode::InvalidPartitions),
        ("t", 1, ErrorCode::InvalidPartitions),
        ("t", 0, ErrorCode::InvalidPartitions),
        ("nope", 3, ErrorCode::UnknownTopicOrPartition),
        ("t", 20_000, ErrorCode::PolicyViolation),
        ("__consumer_offsets", 60, ErrorCode::InvalidRequest),
    ] {
        assert_eq!(node.create_partitions(name, count, false), code.code(), "{name} {count}");
    }
    assert_eq!(node.create_partitions("t", 4, false), 0);
    assert_eq!(node.plain("t-3", 2), 0);
    let mut node = node.crash();
    assert_eq!(node.plain("t-3", 1), 2);
    assert_eq!(node.plain("t-2", 1), 0);
}

#[test]
fn update_features_lowers_only_transaction_version() {
    let mut node = TestNode::open();
    let mut move_to = |feature: &str, max_version_level, upgrade_type| {
        let update = FeatureUpdateKey {
            feature: text(feature),
            max_version_level,
            upgrade_type,
            ..Default::default()
        };
        let data =
            UpdateFeaturesRequestData { feature_updates: vec![update], ..Default::default() };
        let Response::UpdateFeatures(reply) = node.call(2, Request::UpdateFeatures(data)) else {
            panic!("expected an UpdateFeatures response")
        };
        reply.error_code
    };
    let rejected = ErrorCode::InvalidUpdateVersion.code();
    assert_eq!(move_to("transaction.version", 1, 1), rejected, "not an upgrade");
    assert_eq!(move_to("transaction.version", 9, 1), rejected);
    assert_eq!(move_to("transaction.version", 1, 9), rejected);
    assert_eq!(move_to("foo", 1, 1), rejected);
    assert_eq!(move_to("group.version", 0, 3), rejected);
    assert_eq!(move_to("transaction.version", 1, 2), 0);
    assert_eq!(move_to("transaction.version", 2, 2), rejected, "not a downgrade");
    assert_eq!(move_to("transaction.version", 2, 1), 0);
    assert_eq!(move_to("transaction.version", 2, 1), 0, "the current level is accepted");
}

#[test]
fn update_features_enables_a_feature_that_an_imported_cluster_lacked() {
    const SHARE: &str = "share.version";
    let mut node = TestNode::open();
    let disabled =
        crate::metadata::records::MetadataRecord::FeatureLevel { name: SHARE.into(), level: 0 };
    node.inner.broker.meta.replay(0, &disabled.encode()).unwrap();
    assert_eq!(node.inner.broker.meta.feature_level(SHARE), 0);
    let update = FeatureUpdateKey {
        feature: text(SHARE),
        max_version_level: 1,
        upgrade_type: 1,
        ..Default::default()
    };
    let data = UpdateFeaturesRequestData { feature_updates: vec![update], ..Default::default() };
    node.call(2, Request::UpdateFeatures(data));
    assert_eq!(node.inner.broker.meta.feature_level(SHARE), 1);
}

const GROUP: i8 = 32;

#[test]
fn group_config_is_limited_by_the_broker_bounds() {
    let mut node = TestNode::open();
    let session = "consumer.session.timeout.ms";
    assert_eq!(node.describe_config(GROUP, "g", session), (Some("45000".to_string()), 5));
    assert_eq!(node.alter(GROUP, "g", &[(session, SET, Some("50000"))]), 0);
    assert_eq!(node.describe_config(GROUP, "g", session), (Some("50000".to_string()), 8));
    assert_eq!(node.describe_config(GROUP, "other", session).1, 5);
    for (name, value) in [
        (session, "44999"),
        (session, "60001"),
        (session, "x"),
        ("consumer.heartbeat.interval.ms", "15001"),
        ("share.session.timeout.ms", "44999"),
        ("nosuch", "1"),
    ] {
        let code = node.alter(GROUP, "g", &[(name, SET, Some(value))]);
        assert_eq!(code, INVALID_CONFIG, "{name}={value}");
    }
    assert_eq!(node.alter(GROUP, "", &[(session, SET, Some("50000"))]), 42);
    let mut node = node.crash();
    assert_eq!(node.describe_config(GROUP, "g", session), (Some("50000".to_string()), 8));
    assert_eq!(node.alter(GROUP, "g", &[(session, DELETE, None)]), 0);
    assert_eq!(node.describe_config(GROUP, "g", session).1, 5);
}

#[test]
fn unused_sasl_configs_are_accepted_and_described() {
    let mut node = TestNode::open();
    let name = "sasl.kerberos.min.time.before.relogin";
    assert_eq!(node.alter(BROKER, "1", &[(name, SET, Some("58000"))]), 0);
    assert_eq!(node.describe_config(BROKER, "1", name), (Some("58000".to_string()), 2));
    assert_eq!(node.alter(BROKER, "", &[(name, SET, Some("59000"))]), 0);
    assert_eq!(node.describe_config(BROKER, "", name), (Some("59000".to_string()), 3));
    let refresh = "sasl.login.refresh.buffer.seconds";
    assert_eq!(node.alter(BROKER, "1", &[(refresh, SET, Some("200"))]), 0);
    assert_eq!(node.describe_config(BROKER, "1", refresh), (Some("200".to_string()), 2));
}

#[test]
fn config_values_are_validated_before_the_topic_lookup() {
    let mut node = TestNode::open();
    let invalid = ErrorCode::InvalidConfig.code();
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    assert_eq!(node.alter(TOPIC, "nope", &[("retention.ms", SET, Some("soon"))]), invalid);
    assert_eq!(node.alter(TOPIC, "nope", &[("retention.ms", SET, Some("5"))]), unknown);
}

#[test]
fn internal_segment_bytes_allows_small_segments() {
    let mut node = TestNode::open();
    node.topic_with("t", 1, &[("internal.segment.bytes", "500")]);
    let topic = node.inner.broker.meta.topic("t").unwrap();
    assert_eq!(node.inner.broker.meta.settings(topic).segment_bytes, 500);
    assert_eq!(node.describe_config(TOPIC, "t", "internal.segment.bytes"), (Some("500".into()), 1));
}

/// Returns a node that has restarted, and has opened only a few partitions of the topic `t`.
fn opening_logs() -> TestNode {
    let mut node = TestNode::open_with(|config| config.verdict_recovery_logs_per_turn = 1);
    node.topic("t", 300);
    let node = node.restart();
    assert!(node.ready && node.inner.view().partitions().count() < 200);
    node
}

#[test]
fn config_change_during_startup_reaches_the_logs_that_are_not_open_yet() {
    let mut node = opening_logs();
    let request = alter_request(TOPIC, "t", &[("retention.ms", SET, Some("-1"))], false);
    assert_eq!(codes(node.call(1, request)), [0]);
    node.pass_ms(1_000);
    let view = node.inner.view();
    let of_topic = view.partitions().filter(|log| log.topic().topic.as_str() == "t");
    assert_eq!(of_topic.filter(|log| log.config().retention_ms == -1).count(), 300);
}

#[test]
fn topic_that_is_deleted_during_startup_is_not_opened() {
    let mut node = opening_logs();
    assert_eq!(node.delete_topic("t"), 0);
    node.pass_ms(1_000);
    assert!(node.inner.view().partitions().all(|log| log.topic().topic.as_str() != "t"));
}
