//! Checks and repairs the data directory of a stopped broker.
//!
//! Both run the broker's own recovery. A check, and a repair that is not applied, run it on an
//! [`overlay`] that keeps every change in memory.

mod offline_store;
mod overlay;
mod repair;
mod survey;

use alloc::boxed::Box;
use alloc::string::String;

use self::offline_store::OfflineStore;
use self::overlay::Overlay;
use self::survey::Survey;
use crate::batch::StoredBatch;
use crate::damage::{CheckReport, Progress, RepairReport};
use crate::io::{FileError, FileOp, FileOutcome, FileResult};
use crate::repeated_read::{UNSTABLE, read_until_confirmed};
use crate::types::{Offset, PartitionId};
use crate::{Metadata, MetadataFormat};

/// Performs a file operation in the data directory.
pub type PerformFileOp<'a> = dyn FnMut(FileOp) -> FileResult + 'a;

/// An error that ends a check or a repair.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MaintenanceError {
    /// The directory has no journal, checkpoint or log.
    #[error("it is not a Verdict data directory")]
    NotDataDirectory,
    /// A file operation failed.
    #[error("{operation} of `{path}` failed: {error}")]
    File {
        /// The name of the operation.
        operation: &'static str,
        /// The path in the data directory.
        path: String,
        /// The cause.
        error: FileError,
    },
    /// Recovery failed for a reason other than damage.
    #[error("{0}")]
    Recovery(String),
    /// Damage prevents the recovery.
    #[error("it is damaged: run `verdict check`")]
    NeedsRepair,
}

/// Stands for the time in a caller without a clock. No record is old then, so a producer with old timestamps
/// expires when the broker starts.
pub const NO_TIME: i64 = i64::MIN;

/// Performs an operation that must succeed.
fn perform(files: &mut PerformFileOp<'_>, op: FileOp) -> Result<FileOutcome, MaintenanceError> {
    let operation = op.name();
    let path = op.path().into();
    files(op).map_err(|error| MaintenanceError::File { operation, path, error })
}

/// Performs an operation. A read is repeated until it returns the same result twice, so that a bad
/// read is neither taken for damage nor copied.
fn perform_confirmed(files: &mut PerformFileOp<'_>, op: FileOp) -> FileResult {
    if !matches!(op, FileOp::Read { .. }) {
        return files(op);
    }
    let unstable = || {
        tracing::error!(file = op.path(), "the file {UNSTABLE}");
        FileError::Io
    };
    read_until_confirmed(|| files(op.clone()), |_| false, unstable)
}

/// Reads from a file. A missing file has no bytes.
fn read(
    files: &mut PerformFileOp<'_>,
    path: &crate::io::FilePath,
    position: u64,
    length: u32,
) -> Result<bytes::Bytes, MaintenanceError> {
    match perform(files, FileOp::Read { path: path.clone(), position, length }) {
        Ok(FileOutcome::Bytes(bytes)) => Ok(bytes),
        Ok(_) | Err(MaintenanceError::File { error: FileError::NotFound, .. }) => {
            Ok(bytes::Bytes::new())
        }
        Err(error) => Err(error),
    }
}

/// Verifies the checkpoints, the journal, every batch, the indexes and snapshots, and that the
/// transaction coordinator knows every open transaction. Only reads from `files`.
///
/// # Errors
/// Fails if the directory cannot be read. Damage is not an error.
pub fn check(
    files: &mut PerformFileOp<'_>,
    format: MetadataFormat,
    progress: &mut dyn FnMut(Progress),
) -> Result<CheckReport, MaintenanceError> {
    let survey = Survey::take(files, format, progress)?;
    let Survey { damage, partitions, verified_bytes, .. } = survey;
    Ok(CheckReport { damage, partitions, verified_bytes, ..CheckReport::default() })
}

/// Plans the repair of a data directory, and carries it out if `apply` is set. An interrupted repair
/// can be run again.
///
/// # Errors
/// Fails if the directory cannot be read or written.
pub fn repair(
    files: &mut PerformFileOp<'_>,
    format: MetadataFormat,
    apply: bool,
    now_ms: i64,
    progress: &mut dyn FnMut(Progress),
) -> Result<RepairReport, MaintenanceError> {
    let survey = Survey::take(files, format, progress)?;
    let mut plan = repair::RepairPlan::new(survey);
    if apply {
        plan.apply(&mut |op| perform_confirmed(files, op), format, now_ms)?;
    }
    Ok(plan.report)
}

/// Returns the metadata with which a broker would start, or `None` if damage prevents the start.
/// Only reads from `files`.
///
/// # Errors
/// Fails if the directory cannot be read.
pub fn read_metadata(
    files: &mut PerformFileOp<'_>,
    format: MetadataFormat,
) -> Result<Option<Box<dyn Metadata>>, MaintenanceError> {
    let mut overlay = Overlay::default();
    Ok(OfflineStore::open_without_loss(&mut |op| overlay.perform(files, op), format, NO_TIME)?
        .metadata)
}

/// Recovers a data directory as a broker does, and leaves it as after a clean shutdown.
///
/// # Errors
/// Fails if the directory cannot be read or written, or if it needs a repair.
pub fn recover(
    files: &mut PerformFileOp<'_>,
    format: MetadataFormat,
    now_ms: i64,
) -> Result<(), MaintenanceError> {
    let open = OfflineStore::open_without_loss(files, format, now_ms)?;
    if !open.is_usable() {
        return Err(MaintenanceError::NeedsRepair);
    }
    open.close()
}

/// Like [`recover`], and appends a batch to the metadata log. `batch` gets the metadata and the offset.
///
/// # Errors
/// As for [`recover`].
pub fn recover_and_append(
    files: &mut PerformFileOp<'_>,
    format: MetadataFormat,
    now_ms: i64,
    batch: impl FnOnce(&dyn Metadata, Offset) -> Option<StoredBatch>,
) -> Result<(), MaintenanceError> {
    let mut open = OfflineStore::open_without_loss(files, format, now_ms)?;
    let (true, Some(metadata), Some((_, end))) =
        (open.is_usable(), &open.metadata, open.store.log_range(PartitionId::METADATA))
    else {
        return Err(MaintenanceError::NeedsRepair);
    };
    if let Some(batch) = batch(metadata.as_ref(), end) {
        open.store.append(PartitionId::METADATA, batch);
        open.store.end_turn();
        open.run()?;
    }
    // The final checkpoint needs the state of the log after that batch.
    drop(open);
    recover(files, format, now_ms)
}
