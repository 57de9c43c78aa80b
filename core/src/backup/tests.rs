//! Tests of the backup format. `store::tests` and `node::tests` test the copying of live data.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::cell::RefCell;
use core::num::NonZeroUsize;

use super::manifest::{FileEntry, Manifest, ManifestError, digest, manifest_key};
use super::testing::{TestBackups, TestObserver, bucket_io, corrupt_object};
use super::*;
use crate::cluster::{BucketOp, BucketOutcome};
use crate::in_memory::fuzz::machine;
use crate::in_memory::{InMemoryBucket, InMemoryDriver, InMemoryFiles, small};
use crate::testing::for_random_inputs;
use crate::time::Now;

fn back_up(backups: &mut TestBackups, files: &mut InMemoryFiles) -> BackupReport {
    backups.create(Storage::Directory(&mut |op| files.perform(op))).unwrap()
}

fn one_backup() -> (TestBackups, InMemoryFiles) {
    let (mut backups, mut files) = (TestBackups::default(), machine().restarted().files);
    back_up(&mut backups, &mut files);
    (backups, files)
}

fn piece_keys(backups: &TestBackups) -> Vec<String> {
    backups.0.with_prefix("pieces").map(|(key, _)| key.clone()).collect()
}

fn keep_newest(backups: &mut TestBackups) -> Result<PruneReport, BackupError> {
    prune(&mut bucket_io(&mut backups.0), NonZeroUsize::MIN)
}

#[test]
fn corruption_of_any_object_is_detected() {
    let (backups, _) = one_backup();
    for key in backups.0.objects.keys() {
        let mut damaged = backups.clone();
        corrupt_object(&mut damaged.0, key);
        let expected = BackupError::DamagedBackup { key: key.clone(), problem: "is corrupt" };
        assert_eq!(damaged.verify(1), Err(expected));
    }
}

#[test]
fn differing_bad_reads_do_not_make_a_backup_damaged() {
    let (mut backups, _) = one_backup();
    let mut reads = BTreeMap::<String, usize>::new();
    let mut target = |ops: Vec<BucketOp>| {
        let mut outcomes = bucket_io(&mut backups.0)(ops.clone())?;
        for (op, outcome) in ops.iter().zip(&mut outcomes) {
            if let BucketOutcome::Bytes(bytes) = outcome {
                let count = reads.entry(format!("{op:?}")).or_default();
                *count += 1;
                bytes.truncate(bytes.len().saturating_sub(*count % 4));
            }
        }
        Ok(outcomes)
    };
    assert_eq!(verify(&mut target, 1, &mut TestObserver::default()), Ok(()));
    assert!(catalog::identify(&mut target, 1).unwrap().is_some());
}

#[test]
fn next_backup_replaces_a_missing_piece_and_warns() {
    let (mut backups, mut files) = one_backup();
    backups.0.objects.remove(&piece_keys(&backups)[0]);
    assert!(matches!(
        backups.verify(1),
        Err(BackupError::DamagedBackup { problem: "is missing", .. })
    ));
    assert_eq!(back_up(&mut backups, &mut files).warnings.len(), 1);
    assert_eq!(backups.verify(2), Ok(()));
}

#[test]
fn damage_in_the_target_does_not_outlive_seven_backups() {
    let (backups, mut files) = one_backup();
    backups.assert_damage_ends(|backups| back_up(backups, &mut files));
}

#[test]
fn unreadable_piece_is_copied_again() {
    let (mut backups, mut files) = one_backup();
    let unreadable = piece_keys(&backups);
    let mut warnings = Vec::new();
    let mut target = |ops: Vec<BucketOp>| {
        let fails = |op: &BucketOp| matches!(op, BucketOp::Get { key } if unreadable.contains(key));
        if ops.iter().any(fails) {
            return Err(String::from("bad sector"));
        }
        bucket_io(&mut backups.0)(ops)
    };
    for _ in 0..7 {
        let source = Storage::Directory(&mut |op| files.perform(op));
        let report =
            create(source, &mut target, TestBackups::OPTIONS, &mut TestObserver::default());
        warnings.extend(report.unwrap().warnings);
    }
    assert_eq!(verify(&mut target, 8, &mut TestObserver::default()), Ok(()));
    assert!(warnings[0].ends_with("bad sector"), "{warnings:?}");
}

#[test]
fn full_backup_does_not_depend_on_a_corrupt_piece() {
    let (mut backups, mut files) = one_backup();
    piece_keys(&backups).iter().for_each(|key| corrupt_object(&mut backups.0, key));
    let options = BackupOptions { is_full: true, ..TestBackups::OPTIONS };
    let source = Storage::Directory(&mut |op| files.perform(op));
    create(source, &mut bucket_io(&mut backups.0), options, &mut TestObserver::default()).unwrap();
    assert_eq!(backups.verify(2), Ok(()));
}

#[test]
fn interrupted_backup_is_not_listed_and_its_corrupt_pieces_are_replaced() {
    let (mut backups, mut files) = one_backup();
    backups.0.objects.remove(&manifest_key(1));
    assert_eq!(describe(&mut bucket_io(&mut backups.0), None), Err(BackupError::NoBackup));
    piece_keys(&backups).iter().for_each(|key| corrupt_object(&mut backups.0, key));
    back_up(&mut backups, &mut files);
    assert_eq!(backups.verify(1), Ok(()));
}

#[test]
fn interrupted_backup_does_not_upload_its_pieces_again() {
    let mut files = machine().restarted().files;
    let mut backups = TestBackups::default();
    let mut run = |puts_max: usize| {
        let mut puts = Vec::new();
        let mut target = |ops: Vec<BucketOp>| {
            for op in &ops {
                if let BucketOp::Create { key, .. } = op
                    && key.starts_with("pieces/")
                {
                    if puts.len() == puts_max {
                        return Err(String::from("unreachable"));
                    }
                    puts.push(key.clone());
                }
            }
            bucket_io(&mut backups.0)(ops)
        };
        let source = Storage::Directory(&mut |op| files.perform(op));
        let options = BackupOptions { piece_bytes: 64, ..TestBackups::OPTIONS };
        let result = create(source, &mut target, options, &mut TestObserver::default());
        assert_eq!(result.is_ok(), puts_max == usize::MAX);
        puts
    };
    let first = run(4);
    assert!(run(usize::MAX).iter().all(|key| !first.contains(key)));
    assert_eq!(backups.verify(1), Ok(()));
    assert_eq!(backups.0.with_prefix("incomplete-pieces").count(), 0);
}

#[test]
fn slower_of_two_concurrent_backups_fails() {
    let (backups, mut files) = (RefCell::new(TestBackups::default()), machine().files);
    let mut other = Some(machine().restarted().files);
    let mut target = |ops: Vec<BucketOp>| {
        if let Some(mut other) = other.take_if(|_| matches!(ops[0], BucketOp::Create { .. })) {
            back_up(&mut backups.borrow_mut(), &mut other);
        }
        bucket_io(&mut backups.borrow_mut().0)(ops)
    };
    let source = Storage::Directory(&mut |op| files.perform(op));
    let result = create(source, &mut target, TestBackups::OPTIONS, &mut TestObserver::default());
    assert_eq!(result, Err(BackupError::ConcurrentBackup));
    assert_eq!(backups.borrow_mut().verify(1), Ok(()));
}

#[test]
fn pruning_keeps_the_pieces_that_the_remaining_backup_shares() {
    let (mut backups, mut files) = one_backup();
    back_up(&mut backups, &mut files);
    assert_eq!(keep_newest(&mut backups).unwrap().backups, [1]);
    assert_eq!(backups.verify(1), Err(BackupError::UnknownBackup(1)));
    assert_eq!(backups.verify(2), Ok(()));
}

#[test]
fn pruning_keeps_the_pieces_of_a_backup_in_progress() {
    let (mut backups, _) = one_backup();
    back_up(&mut backups, &mut machine().files);
    backups.0.objects.remove(&manifest_key(2));
    assert_eq!(keep_newest(&mut backups), Ok(PruneReport::default()));
}

#[test]
fn pruning_deletes_nothing_if_a_remaining_manifest_is_corrupt() {
    let (mut backups, mut files) = one_backup();
    back_up(&mut backups, &mut files);
    corrupt_object(&mut backups.0, &manifest_key(2));
    let before = backups.0.clone();
    assert!(keep_newest(&mut backups).is_err());
    assert_eq!(backups.0, before);
}

/// Starts a broker on an empty directory. An empty `cluster_id` is replaced by a random one.
fn new_broker(entropy: u128, cluster_id: &str) -> InMemoryDriver {
    let mut config = small();
    config.entropy = entropy;
    config.set("verdict.cluster.id", cluster_id).unwrap();
    InMemoryDriver::start(config, InMemoryFiles::default(), Now::default())
}

#[test]
fn broker_that_lost_its_directory_is_not_backed_up_to_the_same_target() {
    for cluster_id in ["", "configured"] {
        let mut backups = TestBackups::default();
        back_up(&mut backups, &mut new_broker(1, cluster_id).files);
        let before = backups.0.clone();
        let mut empty = new_broker(2, cluster_id).restarted().files;
        let result = backups.create(Storage::Directory(&mut |op| empty.perform(op)));
        assert!(matches!(result, Err(BackupError::OtherCluster { .. })), "{result:?}");
        assert_eq!(backups.0, before);
    }
}

#[test]
fn directory_keeps_its_identity_across_restarts_and_metadata_snapshots() {
    let mut backups = TestBackups::default();
    let mut broker = new_broker(1, "");
    broker.config.metadata_log_max_record_bytes_between_snapshots = 1;
    for entropy in 2..20 {
        back_up(&mut backups, &mut broker.files);
        assert_eq!(keep_newest(&mut backups).unwrap().other_clusters, []);
        broker.config.entropy = entropy;
        broker = broker.restarted();
        broker.pass_ms(10);
    }
    assert!(broker.node.view().partitions().any(|log| log.log_start() > 0));
}

#[test]
fn pruning_keeps_the_backups_of_other_clusters() {
    let (mut backups, mut files) = one_backup();
    back_up(&mut backups, &mut files);
    let mut other = new_broker(99, "").files;
    let options = BackupOptions { allows_other_cluster: true, ..TestBackups::OPTIONS };
    let source = Storage::Directory(&mut |op| other.perform(op));
    create(source, &mut bucket_io(&mut backups.0), options, &mut TestObserver::default()).unwrap();
    back_up(&mut backups, &mut other);
    let report = keep_newest(&mut backups).unwrap();
    assert_eq!(report.backups, [3]);
    assert_eq!(report.other_clusters, [1, 2]);
    assert_eq!([1, 2, 4].map(|number| backups.verify(number)), [Ok(()), Ok(()), Ok(())]);
}

#[test]
fn corrupt_newest_backup_does_not_admit_another_cluster() {
    let (mut backups, mut files) = one_backup();
    back_up(&mut backups, &mut files);
    corrupt_object(&mut backups.0, &manifest_key(2));
    let mut other = new_broker(99, "").files;
    let result = backups.create(Storage::Directory(&mut |op| other.perform(op)));
    assert!(matches!(result, Err(BackupError::OtherCluster { .. })), "{result:?}");
}

#[test]
fn directory_backup_is_not_restored_to_a_bucket() {
    let (mut backups, _) = one_backup();
    let result = backups.restore(Storage::Bucket(&mut bucket_io(&mut InMemoryBucket::default())));
    assert_eq!(result, Err(BackupError::WrongKind(StorageKind::Directory)));
}

#[test]
fn manifest_with_a_path_outside_the_destination_is_rejected() {
    let (backups, _) = one_backup();
    let manifest = Manifest::decode(&backups.0.objects[&manifest_key(1)]).unwrap();
    for path in ["../x", "/x", "a/../../x", "a//x", "", "a\\x"] {
        let mut manifest = manifest.clone();
        manifest.files.push(FileEntry { path: path.into(), ..FileEntry::default() });
        assert_eq!(Manifest::decode(&manifest.encode()), Err(ManifestError::Corrupt), "{path}");
    }
}

#[test]
fn manifest_of_a_later_format_is_not_reported_as_corrupt() {
    let bytes = [&b"VDBK\0\x02"[..], &digest(b"VDBK\0\x02").to_be_bytes()].concat();
    assert_eq!(Manifest::decode(&bytes), Err(ManifestError::UnsupportedFormat(2)));
}

#[test]
fn fuzz_target_accepts_random_and_mutated_inputs() {
    for_random_inputs(2_000, fuzz::read_any_manifest);
    let valid = one_backup().0.0.objects[&manifest_key(1)].clone();
    for at in 6..valid.len() - 16 {
        let mut body = valid[6..valid.len() - 16].to_vec();
        body[at - 6] ^= 0x41;
        fuzz::read_any_manifest(&body);
    }
}
