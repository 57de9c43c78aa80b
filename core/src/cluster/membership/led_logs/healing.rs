//! Replaces the objects that [verification](crate::cluster::logs::verification) finds damaged.
//!
//! The images in memory have everything that a checkpoint, its layers, its log states and the journal
//! hold. To heal one of these objects, the broker drops its references to it and writes a checkpoint.

use alloc::vec::Vec;

use super::LedLogs;
use crate::cluster::chain::journal::BucketJournal;
use crate::cluster::keys::SharedObjectId;
use crate::cluster::logs::checkpoint::BucketCheckpoint;
use crate::cluster::logs::verification::Verifier;
use crate::cluster::membership::RetriedOpKind;
use crate::cluster::membership::outbox::Outbox;
use crate::cluster::membership::view::ClusterView;
use crate::cluster::{BucketOutcome, MembershipEvent};
use crate::damage::Damage;
use crate::outstanding::OutstandingWork;

/// The reasons why the next leaders of the logs need a checkpoint.
#[derive(Clone, Debug, Default)]
struct CheckpointReasons {
    /// The damaged objects that it replaces.
    damage: Vec<Damage>,
    /// Whether they could read objects that this broker cannot verify, until the checkpoint is complete.
    delays_shutdown: bool,
}

/// The verification of an incarnation's objects, and the damage that waits for a checkpoint.
#[derive(Clone, Debug, Default)]
pub(super) struct Healer {
    verifier: Verifier,
    next_checkpoint: CheckpointReasons,
    current_checkpoint: CheckpointReasons,
    is_stopping: bool,
}

impl Healer {
    /// Records that a log depends on the journals of earlier leaders until the next checkpoint.
    pub(super) const fn on_log_inherited(&mut self) {
        self.next_checkpoint.delays_shutdown = true;
    }

    pub(super) const fn needs_checkpoint(&self) -> bool {
        self.is_urgent(&self.next_checkpoint)
    }

    const fn is_urgent(&self, reasons: &CheckpointReasons) -> bool {
        !reasons.damage.is_empty() || (self.is_stopping && reasons.delays_shutdown)
    }

    pub(super) fn on_checkpoint_begun(&mut self) {
        self.current_checkpoint = core::mem::take(&mut self.next_checkpoint);
    }

    /// Reports the damage that a complete checkpoint has healed.
    pub(super) fn on_checkpoint_written(
        &mut self,
        checkpoint: &mut BucketCheckpoint,
        out: &mut Outbox,
    ) {
        self.verifier.on_checkpoint(checkpoint.covers, core::mem::take(&mut checkpoint.objects));
        self.cancel_unneeded_reads(out);
        for mut damage in core::mem::take(&mut self.current_checkpoint).damage {
            damage.problem += " and was replaced from memory";
            out.healed_objects += 1;
            out.notify_broker(MembershipEvent::Damage(damage));
        }
    }

    pub(super) fn start_reads(&mut self, committed: u64, out: &mut Outbox) {
        while let Some((id, op)) = self.verifier.poll_op(committed) {
            out.retries.push(RetriedOpKind::Verify(id), op);
        }
    }

    fn cancel_unneeded_reads(&self, out: &mut Outbox) {
        out.retries.cancel(
            |kind| matches!(kind, RetriedOpKind::Verify(id) if !self.verifier.is_reading(*id)),
        );
    }

    pub(super) fn count_outstanding(&self, work: &mut OutstandingWork) {
        work.add("verification reads", self.verifier.pending_reads());
        work.add("damaged objects being replaced", self.unhealed().count());
    }

    fn unhealed(&self) -> impl Iterator<Item = &Damage> {
        self.current_checkpoint.damage.iter().chain(&self.next_checkpoint.damage)
    }
}

impl LedLogs {
    /// Returns the damage that has been found, and that no complete checkpoint has replaced yet.
    pub(in crate::cluster::membership) fn unhealed(&self) -> impl Iterator<Item = &Damage> {
        self.healer.unhealed()
    }

    /// Returns whether healing waits for the journal object `end`. An idle broker would write it only
    /// with its next heartbeat.
    pub(in crate::cluster::membership) fn needs_journal_object(&self, end: u64) -> bool {
        self.healer.verifier.needs_journal_object(end)
            || (self.healer.needs_checkpoint() && self.has_checkpoint_at(end))
    }

    /// Begins to verify everything that the next leaders will read.
    pub(in crate::cluster::membership) fn begin_final_verification(
        &mut self,
        journal: &BucketJournal,
        out: &mut Outbox,
    ) {
        self.healer.is_stopping = true;
        // Its objects are verified once it is complete.
        self.healer.current_checkpoint.delays_shutdown = self.checkpointer.checkpoint.is_some();
        let uncovered = self.checkpointer.newest.unwrap_or(0)..journal.end();
        self.healer.verifier.begin_final_pass(journal.incarnation(), uncovered);
        self.healer.cancel_unneeded_reads(out);
    }

    /// Returns whether all that the next leaders will read has been verified or replaced.
    pub(in crate::cluster::membership) fn is_verified(&self) -> bool {
        let healer = &self.healer;
        self.logs.is_empty()
            || (healer.verifier.is_done()
                && !healer.needs_checkpoint()
                && !healer.is_urgent(&healer.current_checkpoint))
    }

    pub(in crate::cluster::membership) fn on_verification_read(
        &mut self,
        id: u64,
        outcome: BucketOutcome,
        view: &ClusterView,
        out: &mut Outbox,
    ) {
        let journal = view.journal.as_ref().expect("the read ends with its incarnation");
        let Some(damage) = self.healer.verifier.on_result(id, outcome.into_bytes(), journal.end())
        else {
            return;
        };
        self.healer.cancel_unneeded_reads(out);
        let shared = SharedObjectId::parse(&damage.file);
        if let Some(layer) = shared {
            self.checkpointer.layers.mark_damaged(layer);
        }
        let mut may_be_deleted = false;
        for (leadership, image) in &mut self.logs {
            if image.prefix.log_state_ref.as_ref().is_some_and(|it| it.key == damage.file) {
                image.drop_log_state_ref();
                may_be_deleted = shared.is_none() && !view.state.is_current(*leadership);
            }
        }
        // In format 2, a log state belongs to its log, so the next leader deletes it.
        if may_be_deleted {
            self.checkpointer.is_awaited = true;
            return;
        }
        tracing::warn!(
            object = damage.file,
            problem = damage.problem,
            "found a damaged object in the bucket; writing a checkpoint that replaces it"
        );
        self.healer.next_checkpoint.damage.push(damage);
    }
}
