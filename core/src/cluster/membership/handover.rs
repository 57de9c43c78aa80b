//! Voluntary handover of partitions to other brokers, and the load measurements used to choose
//! them.
//!
//! The leader stops accepting changes to the partitions, waits until the accepted changes are
//! committed, and then records in the metadata where they end in its journal.

use alloc::vec::Vec;

use verdict_collections::{ChunkMap, ChunkSet};

use super::join_and_leave::MembershipPhase;
use super::outbox::Outbox;
use super::view::ClusterView;
use super::{Membership, RetriedOpKind};
use crate::cluster::keys::SharedObjectId;
use crate::cluster::logs::handover_object;
use crate::cluster::metadata::balance::{self, LeaderRacks, PartitionLoads, PlannedMoves};
use crate::cluster::metadata::entry::MetadataEntry;
use crate::cluster::{Leadership, MembershipEvent, NodeId};
use crate::mark;
use crate::outstanding::OutstandingWork;
use crate::time::Timestamp;
use crate::types::PartitionId;

/// The fixed load, in bytes, added for each batch, because small batches also cost work.
const BATCH_WEIGHT_BYTES: u64 = 512;
/// Past writes lose half of their weight once in this many leases. A cluster with negligible load also
/// checks it this often, and any other once in a lease.
const LOAD_CHECK_LEASES: u64 = 5;
/// A broker waits this long before it gives away a surplus of load. The others have reported their own
/// load by then, which may have risen too.
const SURPLUS_LEASES: u64 = LOAD_CHECK_LEASES + 1;

/// The longest time for which a move waits for its handover objects, in ms. No broker serves the partitions meanwhile.
const OBJECT_WAIT_MS_MAX: u64 = 500;

/// The handover state of an incarnation.
#[derive(Clone, Debug, Default)]
pub(super) struct Handover {
    /// The partitions that no longer accept changes, and their new leaders.
    to: ChunkMap<PartitionId, NodeId>,
    /// All changes to those partitions are in journal objects below this number.
    end: u64,
    /// The handover objects that are being written, and (next field) the time at which the move proceeds without them.
    objects: ChunkSet<SharedObjectId>,
    objects_until: Option<Timestamp>,
    /// Whether the broker isolates itself with the move.
    is_draining: bool,
    /// The partitions whose `Move` entry has been submitted to the metadata chain.
    submitted: ChunkMap<PartitionId, NodeId>,
    /// The time of the next exact rebalance, which tolerates no imbalance in partition counts.
    balance_at: Option<Timestamp>,
    load_check_at: Timestamp,
    decay_at: Timestamp,
    /// The time since which every check has found a surplus of load.
    surplus_since: Option<Timestamp>,
    /// The bytes written to each partition, and the start of the measurement.
    written: ChunkMap<PartitionId, (u64, Timestamp)>,
}

impl Handover {
    pub(super) fn has(&self, id: PartitionId) -> bool {
        self.to.contains_key(&id) || self.submitted.contains_key(&id)
    }

    pub(super) fn is_in_progress(&self) -> bool {
        !self.to.is_empty() || !self.submitted.is_empty()
    }

    pub(super) fn on_object_written(&mut self, id: SharedObjectId) {
        self.objects.remove(&id);
    }

    pub(super) const fn next_timeout(&self) -> Option<Timestamp> {
        self.objects_until
    }

    pub(super) fn balance_by(&mut self, at: Timestamp) {
        self.balance_at = Some(self.balance_at.map_or(at, |planned| planned.min(at)));
    }

    /// Records that the metadata assigned a partition to this broker (`is_own`) or to another one.
    pub(super) fn moved(&mut self, now: Timestamp, id: PartitionId, is_own: bool) {
        self.submitted.remove(&id);
        self.written.remove(&id);
        self.written.extend(is_own.then_some((id, (0, now))));
    }

    pub(super) fn count(&mut self, id: PartitionId, bytes: u64) {
        if let Some((written, _)) = self.written.get_mut(&id) {
            *written += bytes + BATCH_WEIGHT_BYTES;
        }
    }

    pub(super) fn count_outstanding(&self, work: &mut OutstandingWork) {
        work.add("partitions being handed over", self.to.len() + self.submitted.len());
    }
}

impl Membership {
    /// Returns whether this broker is handing over all its partitions.
    pub(crate) fn is_leaving(&self) -> bool {
        self.view.phase.is_leaving() && !self.has_left()
    }

    /// Returns whether a partition has no leader to which a client could turn yet, because it is moving to or
    /// from this broker. `is_loading` says whether the broker is writing its log to the disk.
    pub(crate) fn is_moving(&self, id: PartitionId, is_loading: bool) -> bool {
        let Some(placement) = self.view.state.partitions().get(&id) else { return false };
        let log = Leadership::new(id, placement.epoch);
        is_loading
            || self.is_leaving()
            || self.view.handover.has(id)
            || self.takeover_queue.contains(log)
            || self.takeovers.values().any(|takeover| takeover.is_reading(log))
    }

    /// Returns whether partitions that this broker has given up wait for the metadata to name their leaders.
    pub(crate) fn is_writing_move(&self) -> bool {
        !self.view.handover.submitted.is_empty()
    }

    /// Begins to hand over a partition, if this broker leads it. Returns whether it did.
    pub(crate) fn hand_over(&mut self, id: PartitionId, to: NodeId) -> bool {
        let Some(placement) = self.view.state.partitions().get(&id) else { return false };
        let leads = self.view.leads(Leadership::new(id, placement.epoch));
        if leads {
            self.wake();
            self.view.hand_over([(id, to)]);
        }
        leads
    }

    /// Returns the time of the next rebalance, or `None` while partitions are moving to or from
    /// this broker.
    pub(super) fn balance_at(&self) -> Option<Timestamp> {
        let Handover { to, balance_at, load_check_at: weigh_at, .. } = &self.view.handover;
        let is_taking_over = self.takeovers.values().any(|takeover| !takeover.is_blocked());
        let is_stable = self.shutdown.is_none()
            && to.is_empty()
            && !is_taking_over
            && self.out.metadata.is_idle();
        (is_stable && matches!(self.view.phase, MembershipPhase::Joined))
            .then(|| balance_at.map_or(*weigh_at, |at| at.min(*weigh_at)))
    }

    /// Runs a rebalance if one is due, and submits the handovers whose changes are committed.
    pub(super) fn hand_over_due(&mut self, now: Timestamp, topics: &dyn LeaderRacks) {
        if self.balance_at().is_some_and(|at| at <= now) {
            self.view.balance(now, topics, &self.reachability.recipients(), &mut self.out);
        }
        let Some(journal) = &self.view.journal else { return };
        if !self.view.handover.to.is_empty() && journal.committed() >= self.view.handover.end {
            let incarnation = journal.incarnation();
            self.write_handover_objects(now);
            let handover = &mut self.view.handover;
            if !handover.objects.is_empty() && Some(now) < handover.objects_until {
                return;
            }
            handover.objects.clear();
            handover.objects_until = None;
            if core::mem::take(&mut handover.is_draining) {
                self.out
                    .metadata
                    .submit_as(incarnation, MetadataEntry::Isolated { is_isolated: true });
            }
            let to = core::mem::take(&mut handover.to);
            handover.submitted.extend(to.clone());
            let lost = MembershipEvent::LeadershipLost(to.keys().copied().collect());
            let entry = MetadataEntry::Move { to: to.into_iter().collect(), end: handover.end };
            self.out.metadata.submit_as(incarnation, entry);
            // The new leaders may serve the partitions as soon as the entry is written.
            self.out.notify_broker(lost);
        }
    }

    fn write_handover_objects(&mut self, now: Timestamp) {
        let view = &mut self.view;
        if view.handover.objects_until.is_some() {
            return;
        }
        view.handover.objects_until =
            Some(now.after_ms(OBJECT_WAIT_MS_MAX.min(view.config.lease_ms / 6)));
        for (node, entries) in self.led.encode_handed_over(&view.handover.to, view) {
            let id = handover_object::id(view.writer(), view.handover.end, node);
            view.handover.objects.insert(id);
            self.out
                .retries
                .push(RetriedOpKind::WriteHandover(id), handover_object::put(id, entries));
        }
    }
}

impl ClusterView {
    /// Schedules an immediate rebalance if this broker leads a partition whose preferred leader is
    /// another broker.
    pub(super) fn check_preferred_leader(&mut self, now: Timestamp, id: PartitionId) {
        let own = self.config.member.id;
        let placement = self.state.partitions().get(&id).filter(|it| it.leader == Some(own));
        if placement
            .and_then(|it| self.state.preferred_leader(it))
            .is_some_and(|preferred| preferred != own)
        {
            self.handover.balance_by(now);
        }
    }

    /// Hands over a partition that the broker can no longer write to its disk. If no other broker
    /// can lead it, this one reloads it at a new epoch.
    pub(super) fn resigned(&mut self, id: PartitionId, epoch: i32) {
        let own = self.config.member.id;
        let other = self.state.members().keys().find(|it| **it != own && self.state.can_lead(**it));
        if self.leads(Leadership::new(id, epoch)) {
            self.hand_over([(id, other.copied().unwrap_or(own))]);
        }
    }

    pub(super) fn hand_over(&mut self, to: impl IntoIterator<Item = (PartitionId, NodeId)>) {
        let Some(journal) = &self.journal else { return };
        self.handover.to.extend(to);
        self.handover.end = journal.end();
        self.handover.objects_until = None;
    }

    /// Hands over all partitions to `others`. Brokers send no requests to an isolated broker, so the isolation begins only with the move.
    pub(super) fn drain(&mut self, others: &[NodeId], out: &mut Outbox) {
        if !self.handover.to.is_empty() {
            return;
        }
        let own = self.config.member.id;
        let led = self.state.partitions().iter().filter(|(_, it)| it.leader == Some(own));
        let mut moves = Vec::new();
        for ((id, placement), next) in led.zip(others.iter().cycle()) {
            moves.push((
                *id,
                *placement.assigned.iter().find(|node| others.contains(node)).unwrap_or(next),
            ));
        }
        mark!(MemberDrained);
        tracing::info!(
            partitions = moves.len(),
            "this broker is cordoned; handing over its partitions"
        );
        if moves.is_empty() {
            return out
                .metadata
                .submit_as(self.writer(), MetadataEntry::Isolated { is_isolated: true });
        }
        self.handover.is_draining = true;
        self.hand_over(moves);
    }

    fn balance(
        &mut self,
        now: Timestamp,
        topics: &dyn LeaderRacks,
        recipients: &ChunkSet<NodeId>,
        out: &mut Outbox,
    ) {
        let own = self.config.member.id;
        let lease_ms = self.config.lease_ms;
        let incarnation = self.writer();
        let handover = &mut self.handover;
        // Any remaining partitions were deleted during their handover.
        handover.submitted.clear();
        handover.written.retain(|id, _| self.state.partitions().contains_key(id));
        let rate = |(id, (bytes, since)): (&PartitionId, &(u64, Timestamp))| {
            let ms = now.ms_since(*since);
            (ms >= lease_ms / 2).then(|| (*id, bytes.saturating_mul(1_000) / ms))
        };
        let weights = PartitionLoads {
            rates: handover.written.iter().filter_map(rate).collect(),
            load_min: self.config.policy.checkpoint_bytes / 64,
        };
        // Publish the load first, so that all brokers compute with the same values.
        if let Some(change) = balance::load_change_to_report(&self.state, own, &weights) {
            return out.metadata.submit_as(incarnation, MetadataEntry::Load { node: own, change });
        }
        if handover.load_check_at <= now {
            let leases =
                if balance::has_load(&self.state, &weights) { 1 } else { LOAD_CHECK_LEASES };
            handover.load_check_at = now.after_ms(leases * lease_ms);
        }
        if handover.decay_at <= now {
            handover.decay_at = now.after_ms(LOAD_CHECK_LEASES * lease_ms);
            // Halve the weight of past writes.
            for (bytes, since) in handover.written.values_mut() {
                (*bytes, *since) = (*bytes / 2, Timestamp(since.0.midpoint(now.0)));
            }
        }
        let is_exact = handover.balance_at.take_if(|at| *at <= now).is_some();
        let PlannedMoves { mut moves, is_for_load } =
            balance::moves(&self.state, topics, own, &weights, is_exact);
        handover.surplus_since = is_for_load.then(|| handover.surplus_since.unwrap_or(now));
        let surplus_ms = handover.surplus_since.map(|since| now.ms_since(since));
        if !is_exact && surplus_ms.is_some_and(|ms| ms < SURPLUS_LEASES * lease_ms) {
            return;
        }
        if self.config.keeps_partitions && self.state.can_lead(own) {
            let preferred =
                |id: &PartitionId| self.state.preferred_leader(&self.state.partitions()[id]);
            moves.retain(|(id, to)| preferred(id) == Some(*to));
        }
        let planned = moves.len();
        // A broker that does not respond may have crashed, or be about to isolate itself.
        moves.retain(|(_, to)| recipients.contains(to) || !self.state.can_lead(own));
        if moves.len() < planned {
            handover.balance_by(now.after_ms((lease_ms / 6).max(1)));
        }
        if moves.is_empty() {
            return;
        }
        // No broker serves the partitions until their move is written, so test that with an entry
        // that changes nothing. The next check follows as soon as it is written.
        if out.metadata.written_at().is_none_or(|at| now.ms_since(at) > lease_ms / 2) {
            handover.load_check_at = now;
            if is_exact {
                handover.balance_by(now);
            }
            return out
                .metadata
                .submit_as(incarnation, MetadataEntry::Load { node: own, change: 0 });
        }
        tracing::info!(partitions = moves.len(), "handing over partitions to other brokers");
        handover.balance_by(now.after_ms(lease_ms));
        for (node, change) in balance::load_changes(&self.state, own, &weights, &moves) {
            out.metadata.submit_as(incarnation, MetadataEntry::Load { node, change });
        }
        self.hand_over(moves);
    }
}
