//! `verdict backup` and `verdict restore`: runs [`verdict_core::backup`] on real directories and
//! buckets.

mod plain_files;

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use verdict_core::backup::{
    self, BackupOptions, BucketIo, Observer, RestoreTime, Storage, StorageKind,
};
pub use verdict_core::backup::{BackupError, BackupInfo, BackupReport, PruneReport};
use verdict_core::damage::Progress;
use verdict_server::cluster::BucketAddress;
use verdict_server::storage::{DataDir, DataDirError};
use verdict_transport::clock::wall_ms;
use verdict_transport::entropy::entropy;

use self::plain_files::PlainFiles;
use crate::bucket::local_path;
use crate::bucket::{BucketRole, MigrationError, RetryingBucket};
use crate::import::{ImportFailure, TargetDir, is_inside};

/// The reason why a backup or a restore failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupFailure {
    /// The copy failed.
    #[error(transparent)]
    Copy(#[from] BackupError),
    /// A bucket cannot be opened.
    #[error(transparent)]
    Bucket(#[from] MigrationError),
    /// A local file operation failed, or the destination is not empty.
    #[error(transparent)]
    Files(#[from] ImportFailure),
    /// The source is not the data directory of a standalone broker.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// A directory that is to be read does not exist.
    #[error("{} does not exist or is not a directory", .0.display())]
    NoDirectory(PathBuf),
    /// The backups and the data are in the same place.
    #[error("{0} and {1} overlap: backups must be stored outside the data")]
    Overlap(String, String),
    /// All files were restored, but a broker could not start from them.
    #[error("the backup was copied, but its recovery failed: {0}")]
    Unrecoverable(crate::maintenance::MaintenanceFailure),
}

/// The data of a broker or a cluster.
#[derive(Clone, Debug)]
pub enum DataLocation {
    /// The data directory of a standalone broker.
    Directory(PathBuf),
    /// The URL or the path of a cluster's bucket.
    Bucket(String),
}

impl DataLocation {
    fn directory(&self) -> Option<PathBuf> {
        match self {
            Self::Directory(path) => Some(path.clone()),
            Self::Bucket(url) => local_path(url),
        }
    }

    fn name(&self) -> String {
        match self {
            Self::Directory(path) => path.display().to_string(),
            Self::Bucket(url) => BucketAddress::name_of(url),
        }
    }
}

/// A directory or a bucket that holds backups.
#[derive(Clone, Debug)]
pub struct BackupStore {
    url: String,
    allows_other_cluster: bool,
}

/// Passes progress reports to a function, and sleeps on the current thread.
struct BlockingObserver<'a> {
    progress: &'a mut dyn FnMut(Progress),
    started: Instant,
}

impl<'a> BlockingObserver<'a> {
    #[expect(clippy::disallowed_methods, reason = "a backup does not run in the server")]
    fn new(progress: &'a mut dyn FnMut(Progress)) -> Self {
        Self { progress, started: Instant::now() }
    }
}

impl Observer for BlockingObserver<'_> {
    fn progress(&mut self, progress: Progress) {
        (self.progress)(progress);
    }

    fn now_ms(&mut self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    #[expect(clippy::disallowed_methods, reason = "a backup does not run in the server")]
    fn sleep_ms(&mut self, ms: u64) {
        std::thread::sleep(Duration::from_millis(ms));
    }
}

impl BackupStore {
    /// Refers to the backups at a bucket URL or a directory path.
    #[must_use]
    pub fn new(url: impl Into<String>) -> Self {
        Self { url: url.into(), allows_other_cluster: false }
    }

    /// Sets whether a backup may be added if all existing ones are of other clusters.
    #[must_use]
    pub const fn allow_other_cluster(mut self, is_allowed: bool) -> Self {
        self.allows_other_cluster = is_allowed;
        self
    }

    /// Takes a backup. Unless `is_full` is set, it stores only what the newest backup lacks.
    ///
    /// # Errors
    /// Fails if the source is damaged or cannot be read, or if the backup cannot be written.
    pub fn create(
        &self,
        source: &DataLocation,
        is_full: bool,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<BackupReport, BackupFailure> {
        ensure_exists(source.directory())?;
        self.ensure_separate(source)?;
        let entropy = entropy().map_err(ImportFailure::io(Path::new(&self.name())))?;
        let mut options = BackupOptions::new(wall_ms(), entropy);
        options.is_full = is_full;
        options.allows_other_cluster = self.allows_other_cluster;
        let create = |source: Storage<'_>, progress| {
            with_bucket(&self.url, BucketRole::Backups, |target| {
                Ok(backup::create(source, target, options, &mut BlockingObserver::new(progress))?)
            })
        };
        match source {
            DataLocation::Directory(root) => {
                DataDir::examine(root)?;
                let mut files = PlainFiles::open(root)?;
                create(Storage::Directory(&mut |op| files.perform(op)), progress)
            }
            DataLocation::Bucket(url) => with_bucket(url, BucketRole::Cluster, |bucket| {
                create(Storage::Bucket(&mut |ops| bucket(ops)), progress)
            }),
        }
    }

    /// Returns every backup in ascending order, or the reason why its manifest is unreadable.
    ///
    /// # Errors
    /// Fails if the backups cannot be listed.
    pub fn list(&self) -> Result<Vec<Result<BackupInfo, BackupError>>, BackupFailure> {
        self.read(|backups| {
            let numbers = backup::list(backups)?.into_iter();
            Ok(numbers.map(|number| backup::describe(backups, Some(number))).collect())
        })
    }

    /// Deletes all but the newest `keep` backups of the cluster that the newest backup is of.
    ///
    /// # Errors
    /// Fails if a remaining backup is unreadable or an operation fails.
    pub fn prune(&self, keep: NonZeroUsize) -> Result<PruneReport, BackupFailure> {
        self.read(|backups| Ok(backup::prune(backups, keep)?))
    }

    /// Reads the backup with this number, or else the newest, and checks all its checksums.
    ///
    /// # Errors
    /// Fails if the backup is missing or damaged.
    pub fn verify(
        &self,
        number: Option<u64>,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<BackupInfo, BackupFailure> {
        self.read(|backups| {
            let info = backup::describe(backups, number)?;
            backup::verify(backups, info.number, &mut BlockingObserver::new(progress))?;
            Ok(info)
        })
    }

    /// Restores the backup with this number, or else the newest. After a failure, no broker starts
    /// on the destination, and the restore can be repeated.
    ///
    /// # Errors
    /// Fails if the backup is missing or damaged, or if the destination is not empty.
    pub fn restore(
        &self,
        number: Option<u64>,
        destination: &DataLocation,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<BackupInfo, BackupFailure> {
        self.read(|backups| {
            self.ensure_separate(destination)?;
            let info = backup::describe(backups, number)?;
            let time = RestoreTime { backup_ms: info.started_ms, now_ms: wall_ms() };
            let mut observer = BlockingObserver::new(progress);
            let mut restore = |storage: Storage<'_>| {
                backup::restore(backups, info.number, storage, time.now_ms, &mut observer)
            };
            match (destination, info.kind) {
                (DataLocation::Directory(root), StorageKind::Directory) => {
                    let target = TargetDir::begin_restore(root, &self.name())?;
                    let mut files = PlainFiles::open(target.root())?;
                    restore(Storage::Directory(&mut |op| files.perform(op)))?;
                    target.commit_after(|files| {
                        crate::maintenance::recover_restored(root, files, time)
                            .map_err(BackupFailure::Unrecoverable)
                    })?;
                }
                (DataLocation::Bucket(url), StorageKind::Bucket) => {
                    with_bucket(url, BucketRole::NewCluster(None), |bucket| {
                        Ok(restore(Storage::Bucket(&mut |ops| bucket(ops)))?)
                    })?;
                }
                (_, kind) => return Err(BackupError::WrongKind(kind).into()),
            }
            let elapsed_ms = observer.now_ms();
            observer.sleep_ms(RestoreTime::DURATION_MIN_MS.saturating_sub(elapsed_ms));
            Ok(info)
        })
    }

    fn read<T>(
        &self,
        work: impl FnOnce(&mut BucketIo<'_>) -> Result<T, BackupFailure>,
    ) -> Result<T, BackupFailure> {
        ensure_exists(local_path(&self.url))?;
        with_bucket(&self.url, BucketRole::Backups, work)
    }

    fn name(&self) -> String {
        BucketAddress::name_of(&self.url)
    }

    fn ensure_separate(&self, data: &DataLocation) -> Result<(), BackupFailure> {
        let overlaps = if let Some((data, backups)) = data.directory().zip(local_path(&self.url)) {
            let contains = |outer: &Path, inner| {
                Ok::<_, ImportFailure>(outer.exists() && is_inside(inner, outer)?)
            };
            contains(&data, &backups)? || contains(&backups, &data)?
        } else {
            // An invalid address gets its own error when it is opened.
            let (data, backups) = (data.name(), self.name());
            BucketAddress::parse(&self.url).is_ok()
                && (Path::new(&data).starts_with(&backups)
                    || Path::new(&backups).starts_with(&data))
        };
        if overlaps {
            return Err(BackupFailure::Overlap(self.name(), data.name()));
        }
        Ok(())
    }
}

/// Checks a directory before it is opened as a bucket, which would create it.
fn ensure_exists(directory: Option<PathBuf>) -> Result<(), BackupFailure> {
    match directory {
        Some(path) if !path.is_dir() => Err(BackupFailure::NoDirectory(path)),
        _ => Ok(()),
    }
}

fn with_bucket<T>(
    url: &str,
    role: BucketRole<'_>,
    work: impl FnOnce(&mut BucketIo<'_>) -> Result<T, BackupFailure>,
) -> Result<T, BackupFailure> {
    let client = RetryingBucket::open(url, role)?;
    work(&mut |ops| client.perform_all(ops).map_err(|error| error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_that_look_like_logins_are_compared_in_full() {
        let store = BackupStore { url: "s3://a/x:y@z".to_owned(), allows_other_cluster: false };
        let is_separate =
            |url: &str| store.ensure_separate(&DataLocation::Bucket(url.to_owned())).is_ok();
        assert_eq!(["s3://b/x:y@z", "s3://a"].map(is_separate), [true, false]);
    }
}
