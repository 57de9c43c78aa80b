//! Tests what a broker learns from the cluster when it joins, and what it publishes. The simulator's model
//! `cluster_facts` has the copies of the journal bucket, the retirement and the pause of retention.

use alloc::string::String;

use super::drain::cordon;
use super::test_cluster::TestCluster;
use crate::cluster::migration::{BucketDownload, BucketDownloadError};
use crate::cluster::testing::join_as_former_release;
use crate::config::BrokerConfig;
use crate::error::ErrorCode;
use crate::node::tests::dynamic_config::alter_request_for_each;
use crate::node::tests::requests::create_topics;
use crate::wire::code_of;

const PROTECTION: &str = "verdict.deletion.protection";

fn with_journal_bucket(config: &mut BrokerConfig) {
    config.given_others.insert("verdict.bucket.journal".into(), "journals".into());
}

fn three_on_a_journal_bucket() -> TestCluster {
    let mut cluster = TestCluster::with(&[], with_journal_bucket);
    (1..=3).for_each(|node| cluster.spawn(node));
    cluster.pass_ms(3_000);
    assert!(cluster.brokers.values().all(|it| it.ready));
    cluster
}

fn alter(cluster: &mut TestCluster, kind: i8, name: &str, config: &str, value: &str) -> i16 {
    let request = alter_request_for_each(kind, &[String::from(name)], &[(config, 0, Some(value))]);
    code_of(&cluster.call(1, 1, request))
}

#[test]
fn brokers_that_crashed_together_do_not_wait_for_each_others_answers() {
    let mut cluster = three_on_a_journal_bucket();
    (1..=3).for_each(|node| cluster.spawn(node));
    cluster.pass_ms(2_500);
    assert!(cluster.brokers.values().all(|it| it.ready));
}

#[test]
fn broker_of_an_earlier_release_is_not_asked_about_its_journal_bucket() {
    let mut cluster = TestCluster::with(&[1], with_journal_bucket);
    cluster.stop(1);
    join_as_former_release(&mut cluster.bucket, 2);
    cluster.join(1);
}

#[test]
fn check_of_the_journal_bucket_leaves_no_objects() {
    let mut cluster = three_on_a_journal_bucket();
    assert!(cluster.count("create", "probes/journal-") > 0);
    cluster.pass_ms(31_000);
    assert_eq!(cluster.keys("probes/"), [""; 0]);
}

#[test]
fn config_that_a_live_broker_would_ignore_is_rejected_until_it_has_gone() {
    let mut cluster = TestCluster::start(&[1]);
    cluster.create(1, &[]);
    join_as_former_release(&mut cluster.bucket, 2);
    cluster.pass_ms(1_100);
    assert_eq!(alter(&mut cluster, 2, "t", PROTECTION, "false"), 0);
    for expected in [ErrorCode::InvalidConfig.code(), 0] {
        let creation = create_topics("new", 1, &[(PROTECTION, "true")]);
        let codes = [
            alter(&mut cluster, 2, "t", PROTECTION, "true"),
            alter(&mut cluster, 2, "t", "verdict.leader.rack", "a"),
            alter(&mut cluster, 4, "", "offsets.retention.minutes", "20000"),
            code_of(&cluster.call(1, 7, creation)),
        ];
        assert_eq!(codes, [expected; 4]);
        cluster.pass_ms(30_000);
    }
}

#[test]
fn recorded_retention_is_restored_after_a_broker_without_it_has_left() {
    let mut cluster = TestCluster::with(&[1], |config| config.log_retention_hours = -1);
    cluster.configure = |_| {};
    cluster.join(2);
    cluster.stop(2);
    cluster.pass_ms(31_000);
    cluster.stop(1);
    let read = BucketDownload::read::<BucketDownloadError>(&mut |op| Ok(cluster.bucket.peek(&op)));
    assert_eq!(
        alloc::format!("{}", read.unwrap().metadata.retention_defaults()),
        "log.retention.ms=-1"
    );
}

#[test]
fn drain_does_not_survive_a_migration() {
    let mut cluster = TestCluster::start(&[1]);
    assert_eq!(cordon(&mut cluster, 1, "*"), 0);
    cluster.stop(1);
    let read = BucketDownload::read::<BucketDownloadError>(&mut |op| Ok(cluster.bucket.peek(&op)));
    let records = read.unwrap().metadata.records(1, "id", 0).concat();
    assert!(!records.windows(8).any(|text| text == b"cordoned"));
}
