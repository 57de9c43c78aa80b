//! Tests the erasure of obsolete credentials from a bucket.

use bytes::Bytes;
use kacrab_protocol::generated::alter_user_scram_credentials_request::{
    AlterUserScramCredentialsRequestData, ScramCredentialUpsertion,
};

use super::backup::{back_up, restored};
use super::test_cluster::TestCluster;
use crate::backup::testing::TestBackups;
use crate::cluster::BucketOp;
use crate::cluster::maintenance::{MaintenanceError, erase_credentials};
use crate::damage::RepairReport;
use crate::node::tests::requests::text;
use crate::wire::Request;

impl TestCluster {
    fn set_credential(&mut self, salt: &'static str) {
        let upsertions = [ScramCredentialUpsertion {
            name: text("bob"),
            mechanism: 1,
            iterations: 4096,
            salt: Bytes::from(salt),
            salted_password: Bytes::from("password"),
            ..Default::default()
        }];
        let data = AlterUserScramCredentialsRequestData {
            upsertions: upsertions.into(),
            ..Default::default()
        };
        self.call(1, 0, Request::AlterUserScramCredentials(data));
    }

    fn stores(&self, salt: &str) -> bool {
        self.bucket
            .objects
            .values()
            .any(|it| it.windows(salt.len()).any(|it| it == salt.as_bytes()))
    }

    fn erase(&mut self, apply: bool) -> Result<RepairReport, MaintenanceError> {
        erase_credentials(&mut |op| Ok(self.bucket.perform(op)), apply)
    }

    fn assert_only_the_old_credential_is_gone(&mut self) {
        assert!(!self.stores("old salt") && self.stores("new salt"));
        assert_eq!(self.check(), []);
        self.restart(1);
        assert_eq!(self.read("t-0", 0), [0]);
    }
}

/// Returns a stopped cluster whose snapshots and metadata objects have a replaced credential.
fn with_replaced_credential() -> TestCluster {
    let mut cluster = TestCluster::with(&[1], |config| config.metadata_snapshot_interval = 8);
    cluster.create(1, &[]);
    cluster.produce_record("t-0", 0, 1);
    cluster.set_credential("old salt");
    cluster.add_history(20);
    cluster.set_credential("new salt");
    cluster.stop(1);
    assert!(cluster.stores("old salt"));
    cluster
}

#[test]
fn erased_credential_is_in_no_object() {
    let mut cluster = with_replaced_credential();
    let planned = cluster.erase(false).unwrap();
    assert_eq!(cluster.erase(true), Ok(planned));
    assert_eq!(cluster.erase(true), Ok(RepairReport::default()));
    cluster.assert_only_the_old_credential_is_gone();
}

#[test]
fn erased_credential_is_not_in_the_next_incremental_backup() {
    let mut cluster = with_replaced_credential();
    let mut backups = TestBackups::default();
    back_up(&mut backups, &mut cluster).unwrap();
    cluster.erase(true).unwrap();
    cluster.join(1);
    back_up(&mut backups, &mut cluster).unwrap();
    restored(&mut backups).assert_only_the_old_credential_is_gone();
}

#[test]
fn credentials_are_not_erased_while_a_broker_runs() {
    let mut cluster = with_replaced_credential();
    cluster.join(1);
    assert_eq!(cluster.erase(true), Err(MaintenanceError::Running([1].into())));
}

#[test]
fn interrupted_erasure_leaves_a_usable_bucket_and_can_be_repeated() {
    let original = with_replaced_credential();
    for changes in 0.. {
        let mut cluster = original.copy();
        let mut left = changes;
        let mut perform = |op| {
            left -= i32::from(matches!(op, BucketOp::Create { .. } | BucketOp::Delete { .. }));
            if left < 0 { Err("interrupted".into()) } else { Ok(cluster.bucket.perform(op)) }
        };
        if erase_credentials(&mut perform, true).is_ok() {
            assert!(changes > 7);
            break;
        }
        cluster.join(1);
        cluster.stop(1);
        cluster.try_repair(true).unwrap();
        cluster.erase(true).unwrap();
        assert_eq!(cluster.keys("metadata/").len(), 2 * cluster.keys(".copy").len());
        cluster.assert_only_the_old_credential_is_gone();
    }
}

#[test]
fn credential_that_only_a_snapshot_still_has_is_erased() {
    let mut cluster = with_replaced_credential();
    let has_salt = |bytes: &Bytes| bytes.windows(8).any(|it| it == b"old salt");
    cluster.bucket.objects.retain(|key, bytes| !(key.starts_with("metadata/") && has_salt(bytes)));
    cluster.try_repair(true).unwrap();
    assert!(cluster.stores("old salt"));
    cluster.erase(true).unwrap();
    cluster.assert_only_the_old_credential_is_gone();
}
