//! Whether a broker is standalone or part of a cluster.

/// Where a broker gets its metadata and its partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BrokerMode {
    /// The broker has its own metadata log and leads every partition.
    Standalone,
    /// Topics are created and deleted externally, and the broker is only notified of them.
    ExternalMetadata,
    /// Metadata and logs are shared through a bucket.
    Bucket,
}

impl BrokerMode {
    pub(crate) const fn is_standalone(self) -> bool {
        matches!(self, Self::Standalone)
    }

    pub(crate) const fn is_clustered(self) -> bool {
        !self.is_standalone()
    }

    pub(crate) const fn has_external_metadata(self) -> bool {
        matches!(self, Self::ExternalMetadata)
    }

    pub(crate) const fn is_in_bucket(self) -> bool {
        matches!(self, Self::Bucket)
    }
}
