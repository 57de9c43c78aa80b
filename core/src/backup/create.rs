//! Takes a backup.
//!
//! The broker does not wait for the backup, and may delete or replace a file before it is copied.
//! The backup then makes another attempt from a newer state. It keeps what it has copied, so each
//! attempt only reads what has changed since the previous one.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::catalog::{BackupInfo, identify, list, list_pieces, read_manifest};
use super::error::{BackupError, CopyError, SourceProblem};
use super::io::{BucketIo, NewObject, Observer, Storage, create_all, perform_all};
use super::manifest::{Manifest, StorageKind, manifest_key};
use super::source_id::SourceId;
use super::writer::{Attempt, BackupWriter};
use crate::backup::cluster::{ClusterCopier, identify_bucket};
use crate::backup::directory::{copy_directory, ensure_data_directory, identify_directory};
use crate::cluster::BucketOp;

const ATTEMPTS_MAX: u32 = 100;
/// The number of consecutive attempts with the same problem after which it counts as damage.
const REPEATS_MAX: u32 = 4;
/// The wait before an attempt, for each time that a problem has repeated.
const REPEAT_BACKOFF_MS: u64 = 100;

/// The parameters of a backup.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct BackupOptions {
    /// The current time in ms since the Unix epoch.
    pub now_ms: i64,
    /// 128 random bits.
    pub entropy: u128,
    /// Whether to copy everything, instead of reusing the pieces of the previous backup.
    pub is_full: bool,
    /// Whether to add the backup to a target that has only backups of other clusters.
    pub allows_other_cluster: bool,
    /// The approximate size of a piece.
    pub piece_bytes: u32,
}

impl BackupOptions {
    /// Returns the options of an incremental backup.
    #[must_use]
    pub const fn new(now_ms: i64, entropy: u128) -> Self {
        Self { now_ms, entropy, is_full: false, allows_other_cluster: false, piece_bytes: 8 << 20 }
    }
}

/// The result of a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupReport {
    /// The new backup.
    pub backup: BackupInfo,
    /// The bytes that were added to the target.
    pub uploaded_bytes: u64,
    /// The number of attempts, which is above 1 if the broker changed a file during the copy.
    pub attempts: u32,
    /// Findings that do not make the backup incomplete.
    pub warnings: Vec<String>,
}

/// Takes a backup of `source`. It contains everything that was acknowledged before the call.
///
/// # Errors
/// Fails if the source is damaged, the target belongs to another cluster or an operation fails. The
/// target then has no new backup.
pub fn create(
    mut source: Storage<'_>,
    target: &mut BucketIo<'_>,
    options: BackupOptions,
    observer: &mut dyn Observer,
) -> Result<BackupReport, BackupError> {
    let earlier = list(target)?;
    let number = earlier.last().map_or(1, |previous| previous.saturating_add(1));
    let mut writer = BackupWriter::new(target, observer, number, options.piece_bytes);
    let mut warnings = Vec::new();
    if let Storage::Directory(files) = &mut source {
        ensure_data_directory(files)?;
    }
    let existing = list_pieces(writer.target)?;
    if let Some(&previous) = earlier.last() {
        let id = identify_source(&mut source, &mut writer)?;
        let search = search_target(writer.target, &earlier, &id)?;
        if let (None, Some(other)) = (search.own, search.other)
            && !options.allows_other_cluster
        {
            let target_id = other.to_string();
            return Err(BackupError::OtherCluster { source_id: id.to_string(), target_id });
        }
        if search.damaged.contains(&previous) {
            warnings.push(format!("backup {previous} is damaged, so everything was copied again"));
        }
        if search.own == Some(previous) && !options.is_full {
            let manifest = read_manifest(writer.target, previous)?;
            if manifest.pieces.iter().any(|piece| !existing.contains(&piece.id)) {
                warnings
                    .push(format!("backup {previous} has missing pieces and cannot be restored"));
            }
            warnings.extend(writer.build_on(manifest, &existing));
        }
    }
    if !options.is_full {
        writer.resume(&existing)?;
    }
    let (kind, (attempt, attempts)) = match source {
        Storage::Directory(files) => (
            StorageKind::Directory,
            retry(&mut writer, |writer, is_retry| copy_directory(files, writer, is_retry))?,
        ),
        Storage::Bucket(bucket) => {
            let mut copier = ClusterCopier::new(bucket, options.entropy);
            (StorageKind::Bucket, retry(&mut writer, |writer, _| copier.copy(writer))?)
        }
    };
    warnings.extend(attempt.warnings);
    let manifest = Manifest {
        kind,
        started_ms: options.now_ms,
        partitions: u32::try_from(attempt.partitions).unwrap_or(u32::MAX),
        pieces: writer.finish(&attempt.files)?,
        files: attempt.files,
    };
    let uploaded_bytes = writer.uploaded_bytes + commit(writer.target, number, &manifest)?;
    Ok(BackupReport {
        backup: BackupInfo::new(number, &manifest),
        uploaded_bytes,
        attempts,
        warnings,
    })
}

fn identify_source(
    source: &mut Storage<'_>,
    writer: &mut BackupWriter<'_, '_>,
) -> Result<SourceId, BackupError> {
    let mut id = SourceId::default();
    retry(writer, |_, is_retry| {
        id = match source {
            Storage::Directory(files) => identify_directory(files, is_retry)?,
            Storage::Bucket(bucket) => identify_bucket(bucket)?,
        };
        Ok(Attempt::default())
    })?;
    Ok(id)
}

/// The backups of a target, from the newest down to the first one of the source.
#[derive(Default)]
struct TargetSearch {
    /// The newest backup of the source.
    own: Option<u64>,
    /// The identity of the newest backup of another cluster.
    other: Option<SourceId>,
    /// The backups that are too damaged to identify.
    damaged: Vec<u64>,
}

fn search_target(
    target: &mut BucketIo<'_>,
    numbers: &[u64],
    source: &SourceId,
) -> Result<TargetSearch, BackupError> {
    let mut search = TargetSearch::default();
    for &number in numbers.iter().rev() {
        match identify(target, number)? {
            Some(id) if id.matches(source) => {
                search.own = Some(number);
                break;
            }
            Some(id) => search.other = search.other.or(Some(id)),
            None => search.damaged.push(number),
        }
    }
    Ok(search)
}

/// Returns the first attempt without problems, and the number of attempts. `copy` learns whether an earlier one has failed.
fn retry(
    writer: &mut BackupWriter<'_, '_>,
    mut copy: impl FnMut(&mut BackupWriter<'_, '_>, bool) -> Result<Attempt, CopyError>,
) -> Result<(Attempt, u32), BackupError> {
    let mut attempts = 0;
    let mut repeats = 0;
    let mut recurring: Vec<SourceProblem> = Vec::new();
    loop {
        attempts += 1;
        let problems = match copy(writer, attempts > 1) {
            Ok(attempt) if attempt.problems.is_empty() => return Ok((attempt, attempts)),
            Ok(attempt) => attempt.problems,
            Err(CopyError::Retry(problem)) => Vec::from([problem]),
            Err(CopyError::Fatal(error)) => return Err(error),
        };
        recurring.retain(|problem| problems.contains(problem));
        if recurring.is_empty() {
            (recurring, repeats) = (problems, 0);
        } else {
            repeats += 1;
        }
        let problem = recurring.swap_remove(0);
        tracing::debug!(attempts, %problem, "backup attempt failed");
        if repeats + 1 == REPEATS_MAX {
            return Err(BackupError::DamagedSource(problem));
        }
        if attempts == ATTEMPTS_MAX {
            return Err(BackupError::SourceTooBusy(problem));
        }
        recurring.insert(0, problem);
        writer.observer.sleep_ms(u64::from(repeats) * REPEAT_BACKOFF_MS);
    }
}

/// Writes the manifest, which completes the backup. Returns its size.
fn commit(target: &mut BucketIo<'_>, number: u64, manifest: &Manifest) -> Result<u64, BackupError> {
    let key = manifest_key(number);
    let bytes = manifest.encode();
    if Manifest::decode(&bytes).is_err() {
        return Err(BackupError::DamagedBackup { key, problem: "would name an invalid path" });
    }
    let size = bytes.len() as u64;
    let object = NewObject { key: key.clone(), data: Vec::from([bytes]) };
    if list(target)?.pop() >= Some(number) || !create_all(target, Vec::from([object]))?.is_empty() {
        return Err(BackupError::ConcurrentBackup);
    }
    let existing = list_pieces(target)?;
    if let Some(missing) = manifest.pieces.iter().find(|piece| !existing.contains(&piece.id)) {
        perform_all(target, [BucketOp::Delete { key }])?;
        let problem = "was deleted during the backup";
        return Err(BackupError::DamagedBackup { key: missing.id.key(), problem });
    }
    Ok(size)
}
