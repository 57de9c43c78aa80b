//! Upgrades an older bucket as a broker joins, because a broker writes only the newest format.
//!
//! The upgrade is a `Bootstrap` entry, at which a broker that does not support the format stops. It
//! therefore waits at the [gate](super::join_gate) with the `Join` entry, until every such member has left
//! or is sealed. A crashed broker is still a member, so the joining process seals them itself.

use alloc::vec::Vec;

use verdict_collections::ChunkMap;

use super::Membership;
use super::join_and_leave::MembershipPhase;
use super::op_kind::BucketOpKind;
use crate::cluster::chain::failure_detector::{FailureDetector, SealWriter};
use crate::cluster::metadata::brokers_and_leaders::LiveBroker;
use crate::cluster::metadata::entry::{FORMAT, MetadataEntry};
use crate::cluster::{BucketResult, Incarnation, NodeId};
use crate::time::Timestamp;

/// The failure detectors of the members that keep this process from joining.
#[derive(Clone, Debug, Default)]
pub(super) struct FormatUpgrade {
    detectors: ChunkMap<Incarnation, FailureDetector>,
}

impl FormatUpgrade {
    pub(super) fn detectors(
        &mut self,
    ) -> impl Iterator<Item = (Incarnation, &mut FailureDetector)> {
        self.detectors.iter_mut().map(|(incarnation, detector)| (*incarnation, detector))
    }

    pub(super) fn next_timeout(&self) -> Option<Timestamp> {
        self.detectors.values().filter_map(FailureDetector::next_timeout).min()
    }
}

impl Membership {
    /// Returns the format of the bucket, once metadata has been read.
    pub(crate) fn bucket_format(&self) -> Option<i16> {
        (self.view.state.next() > 0).then(|| self.view.state.format())
    }

    /// Returns the members that cannot read the newest format, and that this process has not sealed.
    pub(super) fn older_members(&self) -> impl Iterator<Item = &LiveBroker> {
        let members = self.view.state.members().values();
        members.filter(|it| it.properties.format_max < FORMAT && !self.gate.ends(it.incarnation))
    }

    /// Monitors the older members for as long as this process wants to join.
    pub(super) fn monitor_older_members(&mut self, now: Timestamp) {
        let predecessor = match self.view.phase {
            MembershipPhase::SealingPredecessor(incarnation, _) => Some(incarnation),
            _ => None,
        };
        let is_joining = self.gate.is_holding() || predecessor.is_some();
        // The predecessor has a detector of its own.
        let older =
            self.older_members().filter(|it| is_joining && Some(it.incarnation) != predecessor);
        let older: ChunkMap<Incarnation, (NodeId, u64)> = older
            .map(|it| (it.incarnation, (it.registration.id, self.view.leases.of(it))))
            .collect();
        let detectors = &mut self.format_upgrade.detectors;
        if older.keys().any(|incarnation| !detectors.contains_key(incarnation)) {
            tracing::warn!(
                brokers = ?Vec::from_iter(older.values().map(|(node, _)| node)),
                "waiting for brokers that cannot read bucket format {FORMAT} to leave, or for their \
                 leases to expire; stop them if they are running"
            );
        }
        if detectors.keys().any(|incarnation| !older.contains_key(incarnation)) {
            detectors.retain(|incarnation, _| older.contains_key(incarnation));
            self.out.ignore_results(
                |kind| matches!(kind, BucketOpKind::OlderMember(it) if !older.contains_key(it)),
            );
        }
        for (&incarnation, &(_, lease_ms)) in &older {
            let new = || FailureDetector::new(incarnation, lease_ms);
            if let Some(op) = detectors.entry(incarnation).or_insert_with(new).poll_op(now) {
                self.out.emit(BucketOpKind::OlderMember(incarnation), op);
            }
        }
    }

    pub(super) fn on_older_member_result(
        &mut self,
        now: Timestamp,
        incarnation: Incarnation,
        result: BucketResult,
    ) {
        let writer = SealWriter { incarnation: self.view.writer(), nonce: self.nonce() };
        let detector = self.format_upgrade.detectors.get_mut(&incarnation);
        let detector = detector.expect("the results of a removed detector are ignored");
        if let Some(end) = detector.on_result(now, writer, result) {
            self.submit_through_gate(MetadataEntry::End { incarnation, end });
        }
    }
}
