//! Partitions that this life gives to others on purpose, and the load by which it chooses them.
//!
//! It takes no more changes of them, waits until all that it took is committed, and then has the
//! metadata say where in its journal they end.

use alloc::collections::BTreeMap;

use super::Membership;
use crate::cluster::metadata::balance::{self, Weights};
use crate::cluster::metadata::entry::Entry;
use crate::cluster::{NodeId, Told};
use crate::time::Timestamp;
use crate::types::PartitionId;

/// What a batch weighs besides its bytes: small ones are work, too.
const BATCH_WEIGHT_BYTES: u64 = 512;
/// Load is weighed each so many leases.
const WEIGHING_LEASES: u64 = 5;

/// What one life hands over.
#[derive(Clone, Debug, Default)]
pub(super) struct Handover {
    /// Partitions that take no more changes, and whom they are for.
    to: BTreeMap<PartitionId, NodeId>,
    /// All that was said of them lies below this number of the journal.
    end: u64,
    /// Those of which the metadata are asked to say so.
    asked: BTreeMap<PartitionId, NodeId>,
    /// When to look whether something is better led by others, to the last partition.
    balance_at: Option<Timestamp>,
    weigh_at: Timestamp,
    /// Bytes that were written to each partition, and since when.
    written: BTreeMap<PartitionId, (u64, Timestamp)>,
}

impl Handover {
    pub(super) fn has(&self, id: PartitionId) -> bool {
        self.to.contains_key(&id) || self.asked.contains_key(&id)
    }

    pub(super) fn balance_by(&mut self, at: Timestamp) {
        self.balance_at = Some(self.balance_at.map_or(at, |planned| planned.min(at)));
    }

    /// The metadata have said who leads a partition: this member from now on, or another.
    pub(super) fn moved(&mut self, now: Timestamp, id: PartitionId, is_own: bool) {
        self.asked.remove(&id);
        self.written.remove(&id);
        self.written.extend(is_own.then_some((id, (0, now))));
    }

    pub(super) fn count(&mut self, id: PartitionId, bytes: u64) {
        if let Some((written, _)) = self.written.get_mut(&id) {
            *written += bytes + BATCH_WEIGHT_BYTES;
        }
    }
}

impl Membership {
    /// The node cannot write a partition to its disk any more: another member may, or this one from
    /// the front.
    pub(super) fn resigned(&mut self, id: PartitionId, epoch: i32) {
        let own = self.config.member.id;
        let other = self.state.members().keys().find(|node| **node != own);
        if self.leads((id, epoch)) {
            self.hand_over([(id, other.copied().unwrap_or(own))]);
        }
    }

    fn hand_over(&mut self, to: impl IntoIterator<Item = (PartitionId, NodeId)>) {
        let Some(journal) = &self.journal else { return };
        self.handover.to.extend(to);
        self.handover.end = journal.end();
    }

    /// When to look for what is to be handed over; not while partitions come or go.
    pub(super) fn balance_at(&self) -> Option<Timestamp> {
        let Handover { to, balance_at, weigh_at, .. } = &self.handover;
        let is_still = to.is_empty() && self.takeovers.is_empty() && self.metadata.is_idle();
        (is_still && matches!(self.phase, super::Phase::Member))
            .then(|| balance_at.map_or(*weigh_at, |at| at.min(*weigh_at)))
    }

    /// Does what is due.
    pub(super) fn hand_over_due(&mut self, now: Timestamp) {
        if self.balance_at().is_some_and(|at| at <= now) {
            self.balance(now);
        }
        let (Some(journal), handover) = (&self.journal, &mut self.handover) else { return };
        if !handover.to.is_empty() && journal.committed() >= handover.end {
            let to = core::mem::take(&mut handover.to);
            handover.asked.extend(&to);
            let lost = Told::Lose(to.keys().copied().collect());
            let entry = Entry::Move { to: to.into_iter().collect(), end: handover.end };
            self.metadata.wish_as(journal.life(), entry);
            // From the moment that it is written others may answer.
            self.tell_node(lost);
        }
    }

    fn balance(&mut self, now: Timestamp) {
        let (own, lease_ms, life) = (self.config.member.id, self.config.lease_ms, self.writer());
        let handover = &mut self.handover;
        // Those that are left were deleted on their way.
        handover.asked.clear();
        handover.written.retain(|id, _| self.state.partitions().contains_key(id));
        let rate = |(id, (bytes, since)): (&PartitionId, &(u64, Timestamp))| {
            let ms = now.ms_since(*since);
            (ms >= lease_ms / 2).then(|| (*id, bytes.saturating_mul(1_000) / ms))
        };
        let weights = Weights {
            rates: handover.written.iter().filter_map(rate).collect(),
            load_min: self.config.rules.checkpoint_bytes / 64,
        };
        // The others hear of it first, and then all of them reckon with the same numbers.
        if let Some(change) = balance::load_to_tell(&self.state, own, &weights) {
            return self.metadata.wish_as(life, Entry::Load { node: own, change });
        }
        if handover.weigh_at <= now {
            handover.weigh_at = now.after_ms(WEIGHING_LEASES * lease_ms);
            // What was before counts half from here on.
            for (bytes, since) in handover.written.values_mut() {
                (*bytes, *since) = (*bytes / 2, Timestamp(since.0.midpoint(now.0)));
            }
        }
        let is_exact = handover.balance_at.take_if(|at| *at <= now).is_some();
        let moves = balance::moves(&self.state, own, &weights, is_exact);
        if moves.is_empty() {
            return;
        }
        tracing::info!(partitions = moves.len(), "partitions are handed to other members");
        handover.balance_by(now.after_ms(lease_ms));
        for (node, change) in balance::shifted(&self.state, own, &weights, &moves) {
            self.metadata.wish_as(life, Entry::Load { node, change });
        }
        self.hand_over(moves);
    }
}
