//! The mode of a broker, and the components that only a clustered broker uses.

use super::leader_loads::LeaderLoads;
use super::metadata::Proposals;
use super::peers::PeerRequests;
use super::placement::Placement;
use super::record_locations::LocationIndex;
use super::uncommitted_turns::UncommittedTurns;
use crate::outstanding::OutstandingWork;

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

/// A broker's view of the cluster, and its pending cluster work. Empty on a standalone broker.
#[derive(Clone, Debug, Default)]
pub(crate) struct BrokerClusterState {
    pub(in crate::broker) placement: Placement,
    pub(crate) locations: LocationIndex,
    pub(in crate::broker) leader_loads: LeaderLoads,
    pub(crate) uncommitted: UncommittedTurns,
    pub(crate) proposals: Proposals,
    pub(crate) peers: PeerRequests,
}

impl BrokerClusterState {
    pub(in crate::broker) fn count_outstanding(&self, work: &mut OutstandingWork) {
        self.leader_loads.count_outstanding(work);
        self.uncommitted.count_outstanding(work);
        self.proposals.count_outstanding(work);
        self.peers.count_outstanding(work);
    }
}
