//! Checks and repairs a bucket. Both functions block their thread.

use std::path::Path;

pub use verdict_core::cluster::maintenance::MaintenanceError;
use verdict_core::cluster::maintenance::{self, PerformOp};
use verdict_core::damage::{CheckReport, Progress, RepairReport};

use super::RetryingBucket;

/// Verifies the bucket at `url` without changing it. Its cluster may be running.
///
/// # Errors
/// Fails if the bucket cannot be read or holds no cluster. Damage is not an error.
pub fn check(
    url: &str,
    progress: &mut dyn FnMut(Progress),
) -> Result<CheckReport, MaintenanceError> {
    with_bucket(url, |perform| maintenance::check(perform, progress))
}

/// Plans the repair of the bucket at `url`, and performs it if `apply` is set.
///
/// # Errors
/// Fails if the bucket cannot be read or written, or if brokers have not left its cluster.
pub fn repair(
    url: &str,
    apply: bool,
    progress: &mut dyn FnMut(Progress),
) -> Result<RepairReport, MaintenanceError> {
    with_bucket(url, |perform| maintenance::repair(perform, apply, progress))
}

fn with_bucket<T>(
    url: &str,
    run: impl FnOnce(&mut PerformOp<'_>) -> Result<T, MaintenanceError>,
) -> Result<T, MaintenanceError> {
    // Opening a bucket that is a directory would create it.
    let (scheme, path) = url.split_once("://").unwrap_or(("file", url));
    if scheme == "file" && !Path::new(path).is_dir() {
        return Err(MaintenanceError::Bucket(format!("bucket {url} is not a directory")));
    }
    let bucket =
        RetryingBucket::open(url).map_err(|error| MaintenanceError::Bucket(error.to_string()))?;
    run(&mut |op| bucket.perform(&op).map_err(|error| error.to_string()))
}
