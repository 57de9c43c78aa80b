//! What a process does about another process with its node id.
//!
//! An equal address does not prove that the other process is dead, because a name can move to another
//! host, as that of a Kubernetes pod does. The only proof is a lock: the other process has published
//! that it holds the lock while it runs, and this process holds it now. Without that proof, the other
//! process is sealed only after its lease, like any broker.
//!
//! Of two live processes with the same address, the newer one is the one that clients reach. It asks
//! the other to leave, which then seals its own journal and becomes a standby. Processes are ordered
//! by their first incarnation, so the two never take turns.

use super::Membership;
use super::join_and_leave::MembershipPhase;
use super::op_kind::{BucketOpKind, RetriedOpKind};
use crate::cluster::chain::failure_detector::FailureDetector;
use crate::cluster::metadata::entry::{self, FORMAT, JoiningProcess, MetadataEntry};
use crate::cluster::metadata::lookup::VerifiedObject;
use crate::cluster::peer_protocol::REVISION;
use crate::cluster::{BucketOp, BucketOutcome, Incarnation, keys};
use crate::mark;
use crate::time::Timestamp;

/// The number of leases for which a replaced process leaves a free node id to its successor.
const STANDBY_LEASES: u64 = 2;

/// The relations of this process to the other processes with its node id.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Succession {
    /// The first incarnation of this process.
    pub(super) first: Option<Incarnation>,
    /// The last incarnation of this process.
    pub(super) own: Option<Incarnation>,
    /// The last incarnation that any process has asked to leave.
    asked_to_leave: Option<Incarnation>,
    /// Whether this process has left, or is leaving, for a successor.
    pub(super) is_replaced: bool,
}

/// Returns what a process has published about itself, from the read of the object in which it joined.
pub(super) fn joining_process(
    outcome: BucketOutcome,
    incarnation: Incarnation,
) -> Option<JoiningProcess> {
    let object = VerifiedObject::new(outcome.into_bytes()?, incarnation.0).ok()?;
    entry::decode(&object.content).ok()?.into_iter().find_map(|entry| match entry {
        MetadataEntry::Join { process, .. } => Some(process),
        _ => None,
    })
}

impl Membership {
    /// Joins if the node id is free, and otherwise deals with the incarnation that has it.
    pub(super) fn join_or_seal_predecessor(&mut self) {
        let own = &self.view.config.member;
        let Some(previous) = self.view.state.members().get(&own.id) else { return self.join(None) };
        let incarnation = previous.incarnation;
        if self.succession.own == Some(incarnation) {
            // This process has stopped responding as that incarnation.
            self.seal_dead_predecessor(incarnation);
        } else if self.journal_check.has_sealed(incarnation) {
            self.seal_predecessor(incarnation, FailureDetector::for_dead_process(incarnation));
        } else {
            self.view.phase = MembershipPhase::ReadingPredecessor(incarnation);
            let join = BucketOp::Get { key: keys::metadata(incarnation.0) };
            self.out.retries.push(RetriedOpKind::ReadPredecessor, join);
        }
    }

    /// Handles the metadata object in which the predecessor joined. A damaged one proves nothing.
    pub(super) fn on_predecessor_read(&mut self, outcome: BucketOutcome) {
        let MembershipPhase::ReadingPredecessor(incarnation) = self.view.phase else { return };
        let own = &self.view.config.member;
        let previous = self.view.state.members().get(&own.id);
        let Some(previous) = previous.filter(|it| it.incarnation == incarnation) else {
            return self.join_or_seal_predecessor();
        };
        let process = joining_process(outcome, incarnation).unwrap_or_default();
        let is_dead = process.locks.iter().any(|lock| self.view.config.locks.contains(lock));
        if is_dead {
            return self.seal_dead_predecessor(incarnation);
        }
        let its_first = process.first.unwrap_or(incarnation);
        let is_newer = self.succession.first.is_none_or(|first| first > its_first);
        let is_successor = is_newer && previous.registration == *own;
        if is_successor && self.succession.asked_to_leave != Some(incarnation) {
            return self.join(Some(incarnation));
        }
        tracing::warn!(
            node_id = own.id,
            address = %alloc::format!("{}:{}", previous.registration.host, previous.registration.port),
            "node.id is in use by another broker; waiting for it to leave or for its lease to expire"
        );
        let detector = FailureDetector::new(incarnation, self.view.leases.of(previous));
        self.seal_predecessor(incarnation, detector);
    }

    fn seal_dead_predecessor(&mut self, incarnation: Incarnation) {
        self.journal_check.note_dead(incarnation);
        self.seal_predecessor(incarnation, FailureDetector::for_dead_process(incarnation));
    }

    fn seal_predecessor(&mut self, incarnation: Incarnation, detector: FailureDetector) {
        self.view.phase = MembershipPhase::SealingPredecessor(incarnation, detector.into());
        self.out.ignore_results(|kind| matches!(kind, BucketOpKind::Predecessor));
    }

    /// Writes the `Join` entry, which takes effect if the node id is free by then.
    pub(super) fn join(&mut self, replaces: Option<Incarnation>) {
        if self.view.state.format() < FORMAT {
            self.submit_through_gate(MetadataEntry::Bootstrap { format: FORMAT });
        }
        self.submit_through_gate(MetadataEntry::Join {
            member: self.view.config.member.clone(),
            properties: self.view.config.properties.clone(),
            process: JoiningProcess {
                locks: self.view.config.locks.clone(),
                replaces,
                first: self.succession.first,
                revision: REVISION,
                short_lease_ms: self.view.config.published_short_lease_ms(),
            },
        });
        self.view.phase = MembershipPhase::Joining;
    }

    /// Notes the requests to leave that concern this node id.
    pub(super) fn note_replacements(&mut self, entries: &[MetadataEntry]) {
        for entry in entries {
            if let MetadataEntry::Join { member, process, .. } = entry
                && member.id == self.view.config.member.id
            {
                let asked = &mut self.succession.asked_to_leave;
                *asked = process.replaces.max(*asked);
            }
        }
    }

    /// Begins to leave if a successor has asked for that.
    pub(super) fn leave_if_replaced(&mut self) {
        if self.succession.asked_to_leave != self.succession.own || self.shutdown.is_some() {
            return;
        }
        mark!(MemberReplaced);
        tracing::warn!(
            node_id = self.view.config.member.id,
            "a newer process has this broker's node.id and address; leaving the cluster until that \
             process is gone"
        );
        self.leave();
        self.succession.is_replaced = true;
    }

    /// Gives the successor time to join, or to restart.
    pub(super) fn stand_by(&mut self, now: Timestamp) {
        let until = now.after_ms(STANDBY_LEASES * self.view.leases.longest_ms);
        self.view.phase = MembershipPhase::Standby(until);
    }
}
