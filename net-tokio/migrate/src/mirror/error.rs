//! The error type of `verdict mirror`.

use std::path::PathBuf;

use verdict_client::ClientError;
use verdict_core::types::TopicPartition;

use crate::import::ImportFailure;

/// An error that aborts a mirror.
#[derive(Debug, thiserror::Error)]
pub enum MirrorFailure {
    /// A request to the source cluster failed.
    #[error("request to source cluster {from} failed: {error}")]
    Source {
        /// The bootstrap address of the source.
        from: String,
        /// The cause.
        error: ClientError,
    },
    /// The mirror is not authorized to read a topic.
    #[error("not authorized to read topic {topic} on {from}")]
    Forbidden {
        /// The bootstrap address of the source.
        from: String,
        /// The topic.
        topic: String,
    },
    /// A partition has no leader at cutover. The mirror does not skip partitions.
    #[error(
        "partition {topic} has no leader in source cluster {from}; the mirror cannot finish \
             without it"
    )]
    Leaderless {
        /// The bootstrap address of the source.
        from: String,
        /// The partition.
        topic: TopicPartition,
    },
    /// The cluster id of the source has changed.
    #[error(
        "the cluster id of {from} changed from {known} to {told}; the data copied so far is \
         unchanged"
    )]
    OtherCluster {
        /// The bootstrap address of the source.
        from: String,
        /// The current cluster id.
        told: String,
        /// The original cluster id.
        known: String,
    },
    /// The source has lost records that were already copied.
    #[error(
        "partition {topic} on {from} ends before the offset already copied, so the source \
             has lost records; the copy is unchanged, and to copy the partition again, remove \
             {}", folder.display()
    )]
    Shorter {
        /// The bootstrap address of the source.
        from: String,
        /// The partition.
        topic: TopicPartition,
        /// The partition directory of the copy.
        folder: PathBuf,
    },
    /// The target cannot be written.
    #[error(transparent)]
    Target(#[from] ImportFailure),
}

impl MirrorFailure {
    /// Returns whether the error may be transient.
    pub(super) const fn is_retriable(&self) -> bool {
        matches!(self, Self::Source { .. } | Self::Leaderless { .. })
    }
}
