//! `verdict check` and `verdict repair` for a data directory or a bucket. Both block their thread.

use std::path::{Path, PathBuf};

use verdict_core::backup::RestoreTime;
use verdict_core::cluster::maintenance::{self as bucket_maintenance, PerformOp};
use verdict_core::damage::{CheckReport, Progress, RepairReport};
use verdict_core::store::maintenance::{self, MaintenanceError, PerformFileOp};
use verdict_server::storage::{DataDir, DataDirError, DiskFiles, FileSystem, is_verdict_dir};
use verdict_transport::clock::wall_ms;

use crate::backup::DataLocation;
use crate::bucket::{BucketRole, RetryingBucket};

/// An error that ends a check or a repair. Damage is not an error.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MaintenanceFailure {
    /// The directory is in use, or a standalone broker could not use it.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The directory does not exist.
    #[error("{} does not exist or is not a directory", .0.display())]
    NoDirectory(PathBuf),
    /// The directory could not be read or written.
    #[error("{}: {error}", path.display())]
    Failed {
        /// The data directory.
        path: PathBuf,
        /// The cause.
        error: MaintenanceError,
    },
    /// The bucket could not be read or written, holds no cluster, or is in use.
    #[error(transparent)]
    Bucket(#[from] bucket_maintenance::MaintenanceError),
}

/// Verifies a data directory or a bucket without changing it. The cluster of a bucket may be running.
///
/// # Errors
/// Fails if the storage is unreadable or is not Verdict's, or if the directory is in use.
pub fn check(
    storage: &DataLocation,
    progress: &mut dyn FnMut(Progress),
) -> Result<CheckReport, MaintenanceFailure> {
    match storage {
        DataLocation::Directory(root) => {
            with_files(root, |files| maintenance::check(files, progress))
        }
        DataLocation::Bucket(url) => {
            Ok(with_bucket(url, |bucket| bucket_maintenance::check(bucket, progress))?)
        }
    }
}

/// Plans a repair, and carries it out if `apply` is set.
///
/// # Errors
/// As for [`check`], and if the storage cannot be written or brokers have not left the cluster.
pub fn repair(
    storage: &DataLocation,
    apply: bool,
    progress: &mut dyn FnMut(Progress),
) -> Result<RepairReport, MaintenanceFailure> {
    match storage {
        DataLocation::Directory(root) => {
            with_files(root, |files| maintenance::repair(files, apply, wall_ms(), progress))
        }
        DataLocation::Bucket(url) => Ok(with_bucket(url, |bucket| {
            bucket_maintenance::repair(bucket, apply, wall_ms(), progress)
        })?),
    }
}

/// Plans the erasure of obsolete credentials from a bucket, and carries it out if `apply` is set.
///
/// # Errors
/// As for [`repair`], and if the metadata is damaged.
#[doc(hidden)]
pub fn erase_credentials(url: &str, apply: bool) -> Result<RepairReport, MaintenanceFailure> {
    Ok(with_bucket(url, |bucket| bucket_maintenance::erase_credentials(bucket, apply))?)
}

/// Skips leader epochs in a restored directory, and moves its journal into its segments, which an
/// export or an upload needs.
pub(crate) fn recover_restored(
    root: &Path,
    files: &DiskFiles,
    time: RestoreTime,
) -> Result<(), MaintenanceFailure> {
    maintenance::recover_restored(&mut |op| files.perform(op), time)
        .map_err(|error| MaintenanceFailure::Failed { path: root.to_owned(), error })
}

fn with_files<T>(
    root: &Path,
    work: impl FnOnce(&mut PerformFileOp<'_>) -> Result<T, MaintenanceError>,
) -> Result<T, MaintenanceFailure> {
    let failed = |error| MaintenanceFailure::Failed { path: root.to_owned(), error };
    if !root.is_dir() {
        return Err(MaintenanceFailure::NoDirectory(root.to_owned()));
    }
    DataDir::examine(root)?;
    // Opening would create the directory and its lock file.
    if !is_verdict_dir(root) {
        return Err(failed(MaintenanceError::NotDataDirectory));
    }
    let files = DiskFiles::new(DataDir::open(root)?);
    work(&mut |op| files.perform(op)).map_err(failed)
}

fn with_bucket<T>(
    url: &str,
    run: impl FnOnce(&mut PerformOp<'_>) -> Result<T, bucket_maintenance::MaintenanceError>,
) -> Result<T, bucket_maintenance::MaintenanceError> {
    // Opening a bucket that is a directory would create it.
    if crate::bucket::local_path(url).is_some_and(|path| !path.is_dir()) {
        return Err(bucket_maintenance::MaintenanceError::Bucket(format!(
            "bucket {} is not a directory",
            verdict_server::cluster::BucketAddress::name_of(url)
        )));
    }
    let bucket = RetryingBucket::open(url, BucketRole::Cluster)
        .map_err(|error| bucket_maintenance::MaintenanceError::Bucket(error.to_string()))?;
    run(&mut |op| bucket.perform(&op).map_err(|error| error.to_string()))
}
