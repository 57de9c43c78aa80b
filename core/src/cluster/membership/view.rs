//! What a broker knows about the cluster and its own place in it. The background jobs only read it.

use verdict_collections::{ChunkMap, ChunkSet};

use super::config::MembershipConfig;
use super::handover::Handover;
use super::join_and_leave::MembershipPhase;
use super::lease::Leases;
use super::op_kind::BucketOpKind;
use super::outbox::Outbox;
use crate::cluster::chain::failure_detector::FailureDetector;
use crate::cluster::chain::journal::BucketJournal;
use crate::cluster::metadata::brokers_and_leaders::ClusterMetadata;
use crate::cluster::{Incarnation, Leadership};
use crate::time::Timestamp;

/// The number of brokers that each broker monitors. That many can fail together without delaying
/// detection.
const MONITORED_MAX: usize = 3;

#[derive(Clone, Debug)]
pub(super) struct ClusterView {
    pub(super) config: MembershipConfig,
    pub(super) phase: MembershipPhase,
    pub(super) state: ClusterMetadata,
    pub(super) leases: Leases,
    /// The journal of the current incarnation, if there is one.
    pub(super) journal: Option<BucketJournal>,
    pub(super) detectors: ChunkMap<Incarnation, FailureDetector>,
    /// The brokers that do not respond to pings, and may have crashed.
    pub(super) suspects: ChunkSet<Incarnation>,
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
            suspects: ChunkSet::new(),
            handover: Handover::default(),
            config,
        }
    }

    /// Monitors the suspects, and this broker's successors in a ring ordered by node id.
    pub(super) fn update_detectors(&mut self, out: &mut Outbox) {
        if self.journal.is_none() {
            return;
        }
        let own = self.config.member.id;
        let members = self.state.members();
        let ring = members.range(own..).skip(1).chain(members.range(..own));
        let mut known = core::mem::take(&mut self.detectors);
        for (at, (_, joined)) in ring.enumerate() {
            let is_suspect = self.suspects.contains(&joined.incarnation);
            if at >= MONITORED_MAX && !is_suspect {
                continue;
            }
            let lease_ms = self.leases.of(joined);
            let mut detector = known
                .remove(&joined.incarnation)
                .unwrap_or_else(|| FailureDetector::new(joined.incarnation, lease_ms));
            // Later successors are polled less often. They matter only if their first monitor fails
            // too.
            let polls_per_lease = if at == 0 || is_suspect { 12 } else { 3 };
            detector.poll_interval_ms = (lease_ms / polls_per_lease).max(1);
            self.detectors.insert(joined.incarnation, detector);
        }
        out.ignore_results(|kind| match kind {
            BucketOpKind::FailureDetector(monitored) => known.contains_key(monitored),
            _ => false,
        });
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
    pub(super) fn incarnations(&self) -> impl Iterator<Item = (Incarnation, bool)> + Clone {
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
        // A broker seals its own journal once no PUT is in flight. On a slow bucket, heartbeats would overlap for ever.
        if self.phase.is_leaving() {
            u32::MAX.into()
        } else {
            (self.config.short_lease_ms / 3).max(1)
        }
    }

    pub(super) fn writer(&self) -> Incarnation {
        self.journal.as_ref().map(BucketJournal::incarnation).unwrap_or_default()
    }
}
