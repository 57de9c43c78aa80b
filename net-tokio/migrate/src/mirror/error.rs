//! Why a copy of a running cluster stops.

use std::path::PathBuf;

use verdict_client::ClientError;
use verdict_core::types::TopicPartition;

use crate::import::ImportFailure;

/// Why a copy stops.
#[derive(Debug, thiserror::Error)]
pub enum MirrorFailure {
    /// The source does not answer.
    #[error("{from}: {error}")]
    Source {
        /// The address.
        from: String,
        /// What came instead.
        error: ClientError,
    },
    /// The source refuses a topic.
    #[error("{from} does not let us read {topic}")]
    Forbidden {
        /// The address.
        from: String,
        /// The topic.
        topic: String,
    },
    /// A partition has no leader, and is not left out.
    #[error(
        "no broker that {from} knows of leads {topic}: it cannot be copied, and is not left out"
    )]
    Leaderless {
        /// The address.
        from: String,
        /// The partition.
        topic: TopicPartition,
    },
    /// The address leads to another cluster than before.
    #[error("{from} is of another cluster now: {told} instead of {known}. The copy stays as it is")]
    OtherCluster {
        /// The address.
        from: String,
        /// The cluster's id.
        told: String,
        /// What it was.
        known: String,
    },
    /// The source has lost what the copy still has.
    #[error(
        "{from} has fewer records of {topic} than were copied from it. The copy stays as it is; to begin \
         that partition anew, remove {}", folder.display()
    )]
    Shorter {
        /// The address.
        from: String,
        /// The partition.
        topic: TopicPartition,
        /// Where its copy is.
        folder: PathBuf,
    },
    /// The target cannot be written.
    #[error(transparent)]
    Target(#[from] ImportFailure),
}

impl MirrorFailure {
    /// Whether it is worth another try.
    pub(super) const fn may_pass(&self) -> bool {
        matches!(self, Self::Source { .. } | Self::Leaderless { .. })
    }
}
