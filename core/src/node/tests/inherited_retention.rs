//! Tests the retention and cleanup defaults that moved data inherits.

use alloc::string::String;

use super::dynamic_config::{BROKER, DELETE, SET};
use super::queries::UNCOMMITTED;
use super::requests::{produce, produced};
use crate::audit::Origin;
use crate::batch::{BatchBuilder, ValidatedRecords};
use crate::error::ErrorCode;
use crate::io::Input;
use crate::metadata::ConfigSource;
use crate::node::testing::TestNode;
use crate::store::maintenance::read_metadata;

const MONTH_MS: i64 = 30 * 86_400_000;

/// Returns a broker with the properties `own`, on the data of one with the properties `source`. The
/// topic `t` has a record.
fn moved(source: &str, own: &str) -> TestNode {
    let mut node = TestNode::open_with(|config| drop(config.apply_properties(source).unwrap()));
    node.topic("t", 1);
    let batch = BatchBuilder::new(node.wall_ms()).record(Some("k".into()), None, &[]);
    let request = produce(11, None, "t-0", ValidatedRecords::Batch(batch.build()));
    produced(node.call(11, request)).unwrap();
    let metadata = read_metadata(&mut |op| node.files.perform(op)).unwrap().unwrap();
    node.inner.broker.append_metadata(metadata.inheritance_records(), Origin::Broker).unwrap();
    node.input(Input::Tick);
    node.configure(|config| {
        config.given.clear();
        config.log_retention_hours = 168;
        config.offsets_retention_minutes = 10_080;
        config.apply_properties(own).unwrap();
    });
    node.restart()
}

impl TestNode {
    fn keeps_record_for_a_month(&mut self) -> bool {
        self.now.wall_ms += MONTH_MS;
        self.pass_ms(400_000);
        self.list_offset(UNCOMMITTED, "t-0", -2).unwrap().0 == 0
    }

    fn described_retention(&self) -> (Option<String>, ConfigSource) {
        let meta = &self.inner.broker.meta;
        let mut configs = meta.describe_topic(meta.topic("t").unwrap());
        configs.find(|it| it.name == "retention.ms").map(|it| (it.value, it.source)).unwrap()
    }
}

#[test]
fn inherited_retention_keeps_records_and_is_described() {
    let mut node = moved("log.retention.hours=-1", "");
    assert!(node.keeps_record_for_a_month());
    assert_eq!(node.described_retention(), (Some("-1".into()), ConfigSource::StaticBroker));
}

#[test]
fn retention_time_in_any_unit_replaces_the_inherited_one() {
    for own in
        ["log.retention.hours=168", "log.retention.minutes=10080", "log.retention.ms=604800000"]
    {
        let mut node = moved("log.retention.hours=-1", own);
        assert_eq!(node.described_retention().0.as_deref(), Some("604800000"), "{own}");
        assert!(!node.keeps_record_for_a_month(), "{own}");
    }
}

#[test]
fn dynamic_config_replaces_an_inherited_value_until_it_is_deleted() {
    const NAME: &str = "offsets.retention.minutes";
    let mut node = moved("offsets.retention.minutes=50000", "");
    for (operation, value, expected) in [(SET, Some("7"), 7), (DELETE, None, 50_000)] {
        assert_eq!(node.alter(BROKER, "", &[(NAME, operation, value)]), 0);
        assert_eq!(node.inner.broker.config.offsets_retention_minutes, expected);
    }
}

#[test]
fn protected_topic_cannot_fall_back_to_a_shorter_inherited_retention() {
    let mut node = moved("log.retention.hours=1", "");
    node.topic_with(
        "p",
        1,
        &[("verdict.deletion.protection", "true"), ("retention.ms", "7200000")],
    );
    let code = node.alter(2, "p", &[("retention.ms", DELETE, None)]);
    assert_eq!(code, ErrorCode::PolicyViolation.code());
}
