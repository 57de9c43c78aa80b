//! `verdict check` and `verdict repair` for a bucket.
//!
//! Both perform one bucket operation at a time through a callback, which must retry an operation
//! until its outcome is known.

mod access;
mod coordinator_logs;
mod credentials;
mod inspection;
mod object_scan;
mod pieces;
mod rebuild;
mod remains;
mod repair;
mod salvage;
mod transactions;

use alloc::string::String;

use verdict_collections::ChunkSet;

use self::access::BucketAccess;
pub use self::access::MaintenanceError;
use self::inspection::Inspection;
pub(super) use self::object_scan::scan_any_object;
use self::repair::RepairPlan;
use super::{BucketOp, BucketOutcome};
use crate::damage::{CheckReport, Damage, Progress, RepairReport};

/// The maximum number of times that a check reads a bucket that keeps changing. Most passes over a
/// busy cluster can meet a checkpoint, and a further one reads no verified segment again.
const PASSES_MAX: usize = 32;

/// Performs a bucket operation, or returns the reason why it failed.
pub type PerformOp<'a> = dyn FnMut(BucketOp) -> Result<BucketOutcome, String> + 'a;

/// Verifies the metadata, and every checkpoint, journal object and segment that a log needs.
/// Changes nothing.
///
/// Brokers may be running. They delete an object only after nothing references it, so damage is
/// reported only if a second pass still finds a reference to the object.
///
/// # Errors
/// Fails if the bucket cannot be read or holds no cluster. Damage is not an error.
pub fn check(
    perform: &mut PerformOp<'_>,
    progress: &mut dyn FnMut(Progress),
) -> Result<CheckReport, MaintenanceError> {
    let mut bucket = BucketAccess::new(perform, progress);
    let mut suspected = ChunkSet::new();
    for _ in 0..PASSES_MAX {
        let report = Inspection::read(&mut bucket)?.report();
        let key = |damage: &Damage| (damage.file.clone(), damage.partition.clone());
        let found: ChunkSet<_> = report.damage.iter().map(key).collect();
        if found.is_subset(&suspected) {
            return Ok(report);
        }
        suspected = found;
    }
    Err(MaintenanceError::KeepsChanging)
}

/// Plans the repair of all damage that [`check`] finds, and performs it if `apply` is set. `now_ms` is the
/// wall-clock time, which keeps the producers whose records have old timestamps.
///
/// # Errors
/// Fails if the bucket cannot be read or written, or if brokers have not left the cluster. An
/// interrupted repair can be run again.
pub fn repair(
    perform: &mut PerformOp<'_>,
    apply: bool,
    now_ms: i64,
    progress: &mut dyn FnMut(Progress),
) -> Result<RepairReport, MaintenanceError> {
    let mut bucket = BucketAccess::new(perform, progress);
    let inspection = Inspection::read(&mut bucket)?;
    let plan = RepairPlan::new(&mut bucket, inspection, now_ms)?;
    if apply {
        plan.apply(&mut bucket)?;
    }
    Ok(plan.report)
}

/// Plans the erasure of replaced and deleted credentials from the metadata objects, and performs it
/// if `apply` is set.
///
/// # Errors
/// As for [`repair`], and if the metadata is damaged.
#[doc(hidden)]
pub fn erase_credentials(
    perform: &mut PerformOp<'_>,
    apply: bool,
) -> Result<RepairReport, MaintenanceError> {
    let progress = &mut |_| {};
    let mut bucket = BucketAccess::new(perform, progress);
    let plan = credentials::ErasurePlan::new(&mut bucket)?;
    let mut report = RepairReport::default();
    report.actions = plan.actions();
    if apply {
        plan.apply(&mut bucket)?;
    }
    Ok(report)
}
