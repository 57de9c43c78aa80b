//! Why an import stops.

use std::io;
use std::path::{Path, PathBuf};

use verdict_core::codec::RecordFault;
use verdict_core::store::import::ImportError;
use verdict_server::storage::DataDirError;

/// Why an import stops. Sources are always as they were.
#[derive(Debug, thiserror::Error)]
pub enum ImportFailure {
    /// The system refused something.
    #[error("{}: {error}", path.display())]
    Io {
        /// The file or folder.
        path: PathBuf,
        /// What the system said.
        error: io::Error,
    },
    /// Apache Kafka is running on it.
    #[error("{} is in use by a running broker: stop it first, or use `verdict mirror`", .0.display())]
    InUse(PathBuf),
    /// It is no data directory of Apache Kafka's.
    #[error("{} is no data directory of Apache Kafka: it has neither meta.properties nor partitions", .0.display())]
    NotKafkas(PathBuf),
    /// Verdict has written to it.
    #[error("{} is a data directory of Verdict's: `verdict serve --data` opens it", .0.display())]
    Ours(PathBuf),
    /// Nobody can say whose the partitions are.
    #[error(
        "no metadata log (__cluster_metadata-0) in {}: name the folder of metadata.log.dir, or the \
         first of log.dirs, too",
        .0.display()
    )]
    NoMetadata(PathBuf),
    /// The metadata is in ZooKeeper.
    #[error(
        "{} is of an Apache Kafka with ZooKeeper, which keeps the topics: migrate it to KRaft first, \
         or copy it while it runs with `verdict mirror`",
        .0.display()
    )]
    ZooKeeper(PathBuf),
    /// Folders of different clusters.
    #[error("the folders are of different clusters: {0} and {1}")]
    TwoClusters(String, String),
    /// A metadata record cannot be read.
    #[error("{}: {fault}", path.display())]
    Metadata {
        /// The file.
        path: PathBuf,
        /// What is wrong with the record.
        fault: RecordFault,
    },
    /// Bytes that should be batches are none.
    #[error("{} is damaged at byte {position}", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// Where the batch begins.
        position: u64,
    },
    /// A later Apache Kafka wrote it.
    #[error("the cluster has {0} at level {1}, which this release does not know")]
    TooNew(String, i16),
    /// A file of offsets cannot be read.
    #[error("{} is damaged: start and stop Apache Kafka once", .0.display())]
    Checkpoint(PathBuf),
    /// A log does not come along.
    #[error("{}: {error}", folder.display())]
    Log {
        /// Its folder.
        folder: PathBuf,
        /// Why.
        error: ImportError,
    },
    /// The target has something in it.
    #[error("{} is not empty: import makes a new directory", .0.display())]
    NotEmpty(PathBuf),
    /// The target is in use.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The target lies in a source.
    #[error("{} lies in a folder that is to be copied, which stays as it is", .0.display())]
    Inside(PathBuf),
    /// A source lies in the target.
    #[error("{} holds a folder that is to be copied: import makes a new directory", .0.display())]
    Around(PathBuf),
    /// The target holds what was copied of a running cluster, which may be gone by now.
    #[error("{}: {copy}. For anything else name another directory, or remove it", place.display())]
    OtherCopy {
        /// The target.
        place: PathBuf,
        /// What its mark says.
        copy: String,
    },
}

impl ImportFailure {
    /// Names the path that the system refused.
    pub(crate) fn io(path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |error| Self::Io { path, error }
    }
}
