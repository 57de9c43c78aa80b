//! Tests what a broker learns from the cluster when it joins, and what it publishes. The simulator's model
//! `cluster_facts` has the copies of the journal bucket, the retirement and the pause of retention.

use super::drain::cordon;
use super::test_cluster::TestCluster;
use crate::cluster::migration::{BucketDownload, BucketDownloadError};
use crate::config::BrokerConfig;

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

#[test]
fn brokers_that_crashed_together_do_not_wait_for_each_others_answers() {
    let mut cluster = three_on_a_journal_bucket();
    (1..=3).for_each(|node| cluster.spawn(node));
    cluster.pass_ms(2_500);
    assert!(cluster.brokers.values().all(|it| it.ready));
}

#[test]
fn check_of_the_journal_bucket_leaves_no_objects() {
    let mut cluster = three_on_a_journal_bucket();
    assert!(cluster.count("create", "probes/journal-") > 0);
    cluster.pass_ms(31_000);
    assert_eq!(cluster.keys("probes/"), [""; 0]);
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
