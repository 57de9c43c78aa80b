//! The error type of `verdict import`.

use std::io;
use std::path::{Path, PathBuf};

use verdict_core::codec::RecordDecodeError;
use verdict_core::store::import::ImportError;
use verdict_server::storage::DataDirError;

/// An error that aborts an import. The source directories are never modified.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ImportFailure {
    /// A file operation failed.
    #[error("{}: {error}", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The underlying I/O error.
        error: io::Error,
    },
    /// A Kafka broker is running on the source directory.
    #[error("{} is in use by a running broker: stop it first, or use `verdict mirror`", .0.display())]
    InUse(PathBuf),
    /// The source is not a Kafka log directory.
    #[error("{} is not an Apache Kafka log directory: it contains neither meta.properties nor \
         partitions", .0.display())]
    NotKafkas(PathBuf),
    /// The source is a Verdict data directory.
    #[error("{} is already a Verdict data directory: open it with `verdict serve --data`", .0.display())]
    Ours(PathBuf),
    /// No source contains the metadata log, which defines the topics.
    #[error(
        "no metadata log (__cluster_metadata-0) found in {}: also specify metadata.log.dir, \
             or the first directory of log.dirs",
        .0.display()
    )]
    NoMetadata(PathBuf),
    /// The metadata is in ZooKeeper.
    #[error(
        "{} belongs to a Kafka cluster that stores its metadata in ZooKeeper: migrate the \
             cluster to KRaft first, or copy it online with `verdict mirror`",
        .0.display()
    )]
    ZooKeeper(PathBuf),
    /// The source directories belong to different clusters.
    #[error("the source directories belong to different clusters: {0} and {1}")]
    TwoClusters(String, String),
    /// A metadata record cannot be decoded.
    #[error("invalid metadata record in {}: {fault}", path.display())]
    Metadata {
        /// The file.
        path: PathBuf,
        /// The decoding error.
        fault: RecordDecodeError,
    },
    /// A file contains an invalid record batch.
    #[error("{} is corrupt at byte {position}", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The file position of the batch.
        position: u64,
    },
    /// The cluster uses a feature level from a newer version of Kafka.
    #[error("the cluster uses feature {0} at level {1}, which this release does not support")]
    TooNew(String, i16),
    /// An offset checkpoint file cannot be parsed.
    #[error("checkpoint file {} is corrupt: start and stop Apache Kafka once to rewrite it", .0.display())]
    Checkpoint(PathBuf),
    /// Kafka's properties file was not specified.
    #[error(
        "Kafka's directories do not have its broker-wide retention and cleanup policy, and \
         other values could delete the imported records: pass a broker's properties file with \
         --config, or an empty file if Kafka ran with its defaults"
    )]
    NoProperties,
    /// Kafka's properties file is unreadable or invalid.
    #[error("failed to read Kafka's retention from {}: {error}", path.display())]
    Properties {
        /// The file.
        path: PathBuf,
        /// The cause.
        error: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The source directories may lack acknowledged records. Contains a line for each topic, and the remedies.
    #[error("nothing was imported, because acknowledged records could be lost:{0}")]
    Incomplete(String),
    /// A log cannot be imported.
    #[error("failed to import {}: {error}", folder.display())]
    Log {
        /// The partition directory.
        folder: PathBuf,
        /// The cause.
        error: ImportError,
    },
    /// The target directory is not empty.
    #[error("{} is not empty: the target must be a new or empty directory", .0.display())]
    NotEmpty(PathBuf),
    /// The target is in use.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The target is inside a source directory.
    #[error(
        "{} is inside a source directory, which must not be modified: choose a different target",
        .0.display()
    )]
    Inside(PathBuf),
    /// A source directory is inside the target.
    #[error("{} contains a source directory: the target must be a new or empty directory", .0.display())]
    Around(PathBuf),
    /// The target contains an unfinished mirror of a cluster, which may no longer exist.
    #[error("{} contains an unfinished mirror ({copy}); for a different source, choose another \
         directory or remove this one", place.display())]
    OtherCopy {
        /// The target directory.
        place: PathBuf,
        /// The contents of its marker file.
        copy: String,
    },
}

impl ImportFailure {
    /// Returns a function that wraps an I/O error together with `path`.
    pub(crate) fn io(path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |error| Self::Io { path, error }
    }
}
