//! What a broker knows about the cluster and its own place in it. The background jobs only read it.

use verdict_collections::ChunkMap;

use super::config::MembershipConfig;
use super::handover::Handover;
use super::join_and_leave::MembershipPhase;
use super::lease::Leases;
use crate::cluster::chain::failure_detector::FailureDetector;
use crate::cluster::chain::journal::BucketJournal;
use crate::cluster::metadata::brokers_and_leaders::ClusterMetadata;
use crate::cluster::{Incarnation, Leadership};
use crate::time::Timestamp;

#[derive(Clone, Debug)]
pub(super) struct ClusterView {
    pub(super) config: MembershipConfig,
    pub(super) phase: MembershipPhase,
    pub(super) state: ClusterMetadata,
    pub(super) leases: Leases,
    /// The journal of the current incarnation, if there is one.
    pub(super) journal: Option<BucketJournal>,
    pub(super) detectors: ChunkMap<Incarnation, FailureDetector>,
    pub(super) handover: Handover,
}

impl ClusterView {
    pub(super) fn new(config: MembershipConfig) -> Self {
        let state = ClusterMetadata::default();
        Self {
            phase: MembershipPhase::default(),
            leases: Leases::new(config.lease_ms, &state),
            state,
            journal: None,
            detectors: ChunkMap::new(),
            handover: Handover::default(),
            config,
        }
    }

    /// Returns the longest lease of any incarnation that may still have a PUT in flight.
    pub(super) fn cleanup_delay_ms(&self) -> u64 {
        self.leases.longest_ms.max(self.state.longest_lease_ms())
    }

    /// Returns the time at which other brokers will probably take over, unless a journal object is
    /// committed first.
    pub(super) fn cut_off_at(&self) -> Option<Timestamp> {
        let lease_ms = self.config.lease_ms;
        Some(self.journal.as_ref()?.last_commit_at().after_ms(lease_ms + lease_ms / 10))
    }

    /// Returns the live incarnations and whether each is isolated.
    pub(super) fn incarnations(&self) -> impl Iterator<Item = (Incarnation, bool)> {
        self.state.members().values().map(|joined| (joined.incarnation, joined.is_isolated))
    }

    /// Returns whether this incarnation may write to a partition at the given epoch.
    pub(super) fn leads(&self, leadership: Leadership) -> bool {
        let Leadership { partition: id, epoch } = leadership;
        let placement = self.state.partitions().get(&id);
        !self.handover.has(id)
            && !self.phase.is_leaving()
            && self.journal.as_ref().is_some_and(|journal| journal.sealed_at().is_none())
            && placement
                .is_some_and(|it| (it.leader, it.epoch) == (Some(self.config.member.id), epoch))
    }

    pub(super) fn heartbeat_ms(&self) -> u64 {
        (self.leases.own_ms / 3).max(1)
    }

    pub(super) fn writer(&self) -> Incarnation {
        self.journal.as_ref().map(BucketJournal::incarnation).unwrap_or_default()
    }
}
