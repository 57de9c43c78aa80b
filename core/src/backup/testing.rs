//! In-memory backups for tests.

use alloc::string::String;
use alloc::vec::Vec;

use crate::backup::{self, BackupError, BackupOptions, BackupReport, Observer, Storage};
use crate::cluster::{BucketOp, BucketOutcome};
use crate::damage::Progress;
use crate::in_memory::InMemoryBucket;

/// An observer whose clock advances only when it is read.
#[derive(Default)]
pub(crate) struct TestObserver {
    now_ms: u64,
}

impl Observer for TestObserver {
    fn progress(&mut self, _: Progress) {}

    fn now_ms(&mut self) -> u64 {
        self.now_ms += 100;
        self.now_ms
    }

    fn sleep_ms(&mut self, _: u64) {}
}

pub(crate) fn bucket_io(
    bucket: &mut InMemoryBucket,
) -> impl FnMut(Vec<BucketOp>) -> Result<Vec<BucketOutcome>, String> {
    |ops| Ok(ops.into_iter().map(|op| bucket.perform(op)).collect())
}

/// A target with small pieces.
#[derive(Clone, Debug, Default)]
pub(crate) struct TestBackups(pub(crate) InMemoryBucket);

impl TestBackups {
    pub(crate) const OPTIONS: BackupOptions = {
        let mut options = BackupOptions::new(5, 7);
        options.piece_bytes = 600;
        options
    };

    pub(crate) fn create(&mut self, source: Storage<'_>) -> Result<BackupReport, BackupError> {
        backup::create(
            source,
            &mut bucket_io(&mut self.0),
            Self::OPTIONS,
            &mut TestObserver::default(),
        )
    }

    /// Restores the newest backup.
    pub(crate) fn restore(&mut self, destination: Storage<'_>) -> Result<(), BackupError> {
        let backups = &mut bucket_io(&mut self.0);
        let number = backup::describe(backups, None)?.number;
        backup::restore(backups, number, destination, 0, &mut TestObserver::default())
    }

    /// Damages each object of the target in each way, and asserts that the seventh backup after that
    /// is intact.
    pub(crate) fn assert_damage_ends(&self, mut back_up: impl FnMut(&mut Self) -> BackupReport) {
        let damages: [fn(&mut InMemoryBucket, &str); 4] = [
            corrupt_object,
            |bucket, key| bucket.objects.get_mut(key).unwrap().truncate(1),
            |bucket, key| bucket.objects.get_mut(key).unwrap().clear(),
            |bucket, key| drop(bucket.objects.remove(key)),
        ];
        for key in self.0.objects.keys() {
            for damage in damages {
                let mut backups = self.clone();
                damage(&mut backups.0, key);
                let reports = [(); 7].map(|()| back_up(&mut backups));
                assert_eq!(backups.verify(reports[6].backup.number), Ok(()), "{key}");
            }
        }
    }

    pub(crate) fn verify(&mut self, number: u64) -> Result<(), BackupError> {
        backup::verify(&mut bucket_io(&mut self.0), number, &mut TestObserver::default())
    }
}

/// Flips a bit in the middle of an object.
pub(crate) fn corrupt_object(bucket: &mut InMemoryBucket, key: &str) {
    let mut bytes = bucket.objects[key].to_vec();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    bucket.objects.insert(key.into(), bytes.into());
}
