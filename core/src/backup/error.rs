//! The errors of backup and restore.

use alloc::string::String;

use super::manifest::StorageKind;
use crate::io::FileError;

/// The reason why a backup or a restore failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// A bucket operation failed.
    #[error("{0}")]
    Bucket(String),
    /// A file operation failed.
    #[error("{path}: {error}")]
    File {
        /// The path in the data directory.
        path: String,
        /// The cause.
        error: FileError,
    },
    /// The source has no data of a broker or a cluster.
    #[error("the source has no Verdict data")]
    EmptySource,
    /// A file or object of the source is corrupt or missing.
    #[error("cannot back up the source: {0}; run `verdict check` on it")]
    DamagedSource(SourceProblem),
    /// The source changed during every attempt.
    #[error("the source changed too fast for a consistent copy; in the last attempt, {0}")]
    SourceTooBusy(SourceProblem),
    /// Another backup wrote to the same target at the same time.
    #[error("another backup to the same target completed first")]
    ConcurrentBackup,
    /// There is no complete backup.
    #[error("no complete backup found")]
    NoBackup,
    /// There is no backup with the requested number.
    #[error("backup {0} does not exist")]
    UnknownBackup(u64),
    /// A manifest or a piece is corrupt or missing.
    #[error(
        "the backup is damaged: {key} {problem}; select another one with --backup, and take a new \
         one with `verdict backup --full`"
    )]
    DamagedBackup {
        /// The object key.
        key: String,
        /// What is wrong with the object, as a predicate.
        problem: &'static str,
    },
    /// A manifest has a format of a later release.
    #[error("the backup has format {0}, which this release does not support")]
    UnsupportedFormat(u16),
    /// The backup is of a data directory and the destination is a bucket, or the reverse.
    #[error("this is a backup of a {0} and can only be restored to a {0}")]
    WrongKind(StorageKind),
    /// The destination of a restore has other contents.
    #[error("the destination is not empty: it contains {0}")]
    NotEmpty(String),
    /// The target holds only backups of other data directories or buckets.
    #[error(
        "the target has backups of another cluster ({target_id}) than the source ({source_id}); if \
         the source has lost its data, restore it with `verdict restore`; otherwise use another \
         target, or --allow-other-cluster"
    )]
    OtherCluster {
        /// The identity of the source, for display.
        source_id: String,
        /// The identity of the newest readable backup, for display.
        target_id: String,
    },
    /// The restored metadata of a cluster cannot be applied.
    #[error("failed to read {key}, which a later release may have written: {reason}")]
    UnreadableMetadata {
        /// The object key.
        key: String,
        /// The cause.
        reason: String,
    },
}

/// A file or object of the source that is not as expected. The broker may have just changed it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{file} {problem}")]
pub struct SourceProblem {
    file: String,
    problem: String,
    /// The expected contents. A problem that recurs with the same value is not caused by a race.
    version: u128,
}

impl SourceProblem {
    pub(crate) fn new(file: impl Into<String>, problem: impl Into<String>, version: u128) -> Self {
        Self { file: file.into(), problem: problem.into(), version }
    }
}

/// The reason why a step of a backup did not complete.
#[derive(Clone, Debug)]
pub(crate) enum CopyError {
    /// Another attempt may succeed.
    Retry(SourceProblem),
    Fatal(BackupError),
}

impl From<SourceProblem> for CopyError {
    fn from(problem: SourceProblem) -> Self {
        Self::Retry(problem)
    }
}

impl From<BackupError> for CopyError {
    fn from(error: BackupError) -> Self {
        Self::Fatal(error)
    }
}
