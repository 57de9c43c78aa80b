//! Tests the upgrade of an older bucket. The stored fixtures of the server's tests have the objects of those formats.

use super::backup::{back_up, restored};
use super::test_cluster::TestCluster;
use crate::backup::testing::TestBackups;
use crate::cluster::maintenance::{check, repair};
use crate::cluster::testing::{
    bootstrap_in_format_2, join_as_former_release, renew_lease_of_last_join, upgrading_join,
};
use crate::cluster::{BucketOp, ClusterInput, ClusterOutput};

/// Returns a stopped cluster with one record, whose bucket says that it has format 2.
fn in_format_2() -> TestCluster {
    let mut cluster = TestCluster::start(&[1]);
    cluster.create(1, &[]);
    cluster.produce_record("t-0", 0, 1);
    cluster.stop(1);
    bootstrap_in_format_2(&mut cluster.bucket);
    cluster
}

fn format(cluster: &TestCluster) -> i16 {
    check(&mut |op| Ok(cluster.bucket.peek(&op)), &mut |_| {}).unwrap().bucket_format.unwrap()
}

#[test]
fn new_bucket_gets_the_newest_format() {
    assert_eq!(format(&TestCluster::start(&[1])), 4);
}

#[test]
fn older_bucket_is_upgraded_in_the_object_of_the_join() {
    let mut cluster = in_format_2();
    cluster.join(1);
    assert!(upgrading_join(&cluster.bucket).is_some());
    assert_eq!((format(&cluster), cluster.broker(1).inner.view().bucket_format()), (4, Some(4)));
    assert_eq!(cluster.read("t-0", 0), [0]);
}

#[test]
fn crashed_brokers_of_an_earlier_release_are_sealed_together_after_their_lease() {
    // One of them has the id of the starting broker, or none.
    for crashed in [[1, 2, 3], [2, 3, 4]] {
        let mut cluster = in_format_2();
        crashed.into_iter().for_each(|id| join_as_former_release(&mut cluster.bucket, id));
        cluster.spawn(1);
        cluster.pass_ms(6_000);
        assert_eq!((cluster.broker(1).ready, format(&cluster)), (false, 2));
        cluster.pass_ms(3_000);
        assert_eq!((cluster.broker(1).ready, format(&cluster)), (true, 4));
        assert_eq!(cluster.read("t-0", 0), [0]);
    }
}

#[test]
fn broker_does_not_join_while_one_of_an_earlier_release_runs() {
    let mut cluster = in_format_2();
    join_as_former_release(&mut cluster.bucket, 2);
    cluster.spawn(1);
    for number in 0..15 {
        renew_lease_of_last_join(&mut cluster.bucket, number);
        cluster.pass_ms(2_000);
        assert_eq!(
            (cluster.broker(1).ready, cluster.broker(1).inner.view().bucket_format()),
            (false, Some(2))
        );
    }
    cluster.pass_ms(10_000);
    assert!(cluster.broker(1).ready);
}

#[test]
fn upgrade_is_withdrawn_if_a_broker_of_an_earlier_release_joins_first() {
    let mut cluster = in_format_2();
    cluster.spawn(1);
    let mut has_lost_race = false;
    while !has_lost_race {
        let output = cluster.broker(1).cluster_outputs.remove(0);
        let ClusterOutput::Bucket { ticket, op } = output else { continue };
        let is_metadata = op.key().starts_with("metadata/") && !op.key().ends_with(".copy");
        has_lost_race = is_metadata && matches!(op, BucketOp::Create { .. });
        if has_lost_race {
            join_as_former_release(&mut cluster.bucket, 2);
        }
        let result = Ok(cluster.bucket.perform(op));
        cluster.send_input(1, ClusterInput::Bucket { ticket, result });
    }
    cluster.pass_ms(2_000);
    assert_eq!(format(&cluster), 2);
}

#[test]
fn backup_keeps_the_format_and_its_restore_is_upgraded_by_the_first_broker() {
    let mut cluster = in_format_2();
    let mut backups = TestBackups::default();
    back_up(&mut backups, &mut cluster).unwrap();
    assert_eq!(format(&cluster), 2);
    let mut restored = restored(&mut backups);
    assert_eq!(restored.read("t-0", 0), [0]);
    assert!(upgrading_join(&restored.bucket).is_some());
}

#[test]
fn repair_announces_the_upgrade_and_performs_it_only_if_it_is_applied() {
    let mut cluster = TestCluster::start(&[1]);
    cluster.create(1, &[]);
    let key = cluster.journal_record("t-0");
    cluster.stop(1);
    bootstrap_in_format_2(&mut cluster.bucket);
    cluster.corrupt(&key);
    for (apply, expected) in [(false, 2), (true, 4)] {
        let report =
            repair(&mut |op| Ok(cluster.bucket.perform(op)), apply, 0, &mut |_| {}).unwrap();
        assert!(report.actions.iter().any(|it| it == "upgrade the bucket from format 2 to 4"));
        assert_eq!(format(&cluster), expected);
    }
}
