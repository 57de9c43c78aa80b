//! Writes checkpoints of the logs that this incarnation leads, and deletes the objects that they
//! make obsolete.
//!
//! A DELETE is unconditional, so an object is deleted only when no broker can ever need it. Both of
//! these must hold:
//!
//! * A checkpoint exists that does not reference the object, and this broker still led the log when
//!   it completed. A broker that is handed the log later reads that checkpoint or a newer one.
//! * A journal object that was started after that is committed. Any seal of this incarnation comes
//!   later still.
//!
//! For a shared object, the first condition must hold for every log that has used it. A log that was
//! handed over keeps its shared objects until the new leader has released this journal.
//!
//! The first journal object and the checkpoints are deleted one at a time and in order. That lets a
//! reader [confirm a LIST](crate::cluster::keys::JournalListing).

use alloc::collections::VecDeque;
use alloc::string::String;

use verdict_collections::ChunkSet;

use super::LedLogs;
use crate::cluster::logs::checkpoint::{BucketCheckpoint, CheckpointContext};
use crate::cluster::logs::checkpoint_layers::CheckpointLayers;
use crate::cluster::logs::shared_registry::SharedObjectRegistry;
use crate::cluster::membership::BrokerView;
use crate::cluster::membership::OpenPartitionMap;
use crate::cluster::membership::RetriedOpKind;
use crate::cluster::membership::outbox::Outbox;
use crate::cluster::membership::view::ClusterView;
use crate::cluster::metadata::entry::MetadataEntry;
use crate::cluster::retry_queue::RetryQueue;
use crate::cluster::{BucketOp, BucketOutcome, Leadership, MembershipEvent, keys};
use crate::invariants::impossible;
use crate::mark;
use crate::outstanding::OutstandingWork;
use crate::time::Timestamp;

/// The number of journal objects after which a checkpoint is written, apart from those in flight.
const JOURNAL_OBJECTS_MAX: u64 = 256;
/// The bounds of the limit on DELETEs in flight. In between, there is one for every
/// [`BACKLOG_PER_DELETE`] objects, so that the backlog is bounded even if a DELETE is much slower
/// than a PUT.
const DELETING_MIN: usize = 8;
const DELETING_MAX: usize = 128;
const BACKLOG_PER_DELETE: usize = 8;

/// An object that is scheduled for deletion.
#[derive(Clone, Debug)]
struct PendingDelete {
    key: String,
    /// The journal object that must be committed first.
    after_commit: u64,
    /// The earliest time of deletion. The delay lets failure detectors and takeovers in progress
    /// finish without restarting.
    at: Timestamp,
}

/// The checkpoint and deletion state of an incarnation.
#[derive(Clone, Debug, Default)]
pub(super) struct BucketCheckpointer {
    /// The growth of the journal since the last checkpoint began, in bytes.
    pub(super) grown_bytes: u64,
    /// Whether a log that this incarnation leads still depends on another incarnation's journal.
    pub(super) needs_other_journals: bool,
    /// Logs that were taken over and may have orphaned objects, each with the time at which to list
    /// its prefix.
    pub(super) orphan_scans: VecDeque<(Timestamp, Leadership)>,
    is_listing: bool,
    /// Whether deletion or compaction is waiting for a checkpoint.
    pub(super) is_awaited: bool,
    /// The first journal object number that the newest checkpoint does not cover.
    pub(super) newest: Option<u64>,
    /// The checkpoint in progress. If the metadata object number is set, the checkpoint covers
    /// every partition assigned to this incarnation below that number.
    pub(super) checkpoint: Option<(BucketCheckpoint, Option<u64>)>,
    pub(super) shared: SharedObjectRegistry,
    pub(super) layers: CheckpointLayers,
    /// The size of the tails that were taken over since the last checkpoint began, and (next field) before the one in progress.
    pub(super) inherited_bytes: u64,
    flushing_bytes: u64,
    garbage: VecDeque<PendingDelete>,
    /// The objects that are deleted in order. The first stays here until its DELETE has succeeded.
    ordered_garbage: VecDeque<PendingDelete>,
    is_deleting_ordered: bool,
    deleting: usize,
    /// The time of the next check of all logs.
    pub(super) check_at: Timestamp,
}

impl BucketCheckpointer {
    /// Schedules the deletion of an object that no broker can need, whatever the checkpoints hold.
    pub(super) fn delete_unreferenced(&mut self, key: String) {
        self.garbage.push_back(PendingDelete { key, after_commit: 0, at: Timestamp(0) });
    }

    /// Returns the next object to delete, if one is due.
    fn next_garbage(&mut self, now: Timestamp, committed: u64) -> Option<String> {
        let is_due = |it: &PendingDelete| it.after_commit < committed && it.at <= now;
        if !self.is_deleting_ordered
            && let Some(first) = self.ordered_garbage.front().filter(|it| is_due(it))
        {
            self.is_deleting_ordered = true;
            return Some(first.key.clone());
        }
        self.garbage.pop_front_if(|it| is_due(it)).map(|it| it.key)
    }

    pub(super) fn count_outstanding(&self, work: &mut OutstandingWork) {
        work.add("objects waiting for deletion", self.garbage.len() + self.ordered_garbage.len());
        work.add("DELETE slots in use", self.deleting);
        work.add(
            "scans for orphaned objects",
            self.orphan_scans.len() + usize::from(self.is_listing),
        );
        work.add("bucket checkpoints in progress", self.checkpoint.is_some().into());
    }

    pub(super) fn check_invariants(&self, retries: &RetryQueue<RetriedOpKind>) {
        let deletes = retries.count(|kind| matches!(kind, RetriedOpKind::DeleteGarbage(_)));
        assert_eq!(self.deleting, deletes, "DELETE slots in use");
        let lists = retries.count(|kind| matches!(kind, RetriedOpKind::ListOrphans(_)));
        assert_eq!(usize::from(self.is_listing), lists, "scans for orphaned objects");
        let puts = retries.count(|kind| matches!(kind, RetriedOpKind::Checkpoint));
        assert!(puts == 0 || self.checkpoint.is_some(), "a checkpoint has ended before its PUTs");
    }
}

impl LedLogs {
    /// Starts the checkpoints, verifications, rewrites and deletions that are due.
    pub(in crate::cluster::membership) fn maintain(
        &mut self,
        now: Timestamp,
        node: BrokerView<'_>,
        is_taking_over: bool,
        view: &ClusterView,
        out: &mut Outbox,
    ) {
        let open = node.open;
        let Some(journal) = &view.journal else { return };
        if view.phase.is_leaving() {
            return;
        }
        let committed = journal.committed();
        if self.checkpointer.check_at <= now {
            self.checkpointer.check_at = now.after_ms(view.config.log_check_interval_ms);
            self.check_logs(open, view);
        }
        self.advance_rewrites(now, node, view, out);
        self.advance_repacks(open, view, out);
        self.healer.start_reads(committed, out);
        self.begin_checkpoint(open, is_taking_over, view);
        let checkpointer = &mut self.checkpointer;
        while let Some(op) =
            checkpointer.checkpoint.as_mut().and_then(|(it, _)| it.poll_op(committed))
        {
            out.retries.push(RetriedOpKind::Checkpoint, op);
        }
        let deleting_max =
            (checkpointer.garbage.len() / BACKLOG_PER_DELETE).clamp(DELETING_MIN, DELETING_MAX);
        while checkpointer.deleting < deleting_max
            && let Some(key) = checkpointer.next_garbage(now, committed)
        {
            checkpointer.deleting += 1;
            out.retries.push(RetriedOpKind::DeleteGarbage(key.clone()), BucketOp::Delete { key });
        }
        if !checkpointer.is_listing
            && let Some((_, leadership)) =
                checkpointer.orphan_scans.pop_front_if(|(at, _)| *at <= now)
        {
            checkpointer.is_listing = true;
            out.retries.push(
                RetriedOpKind::ListOrphans(leadership),
                BucketOp::List { folder: keys::log(leadership.partition) },
            );
        }
    }

    /// Returns whether further takeovers must wait for a checkpoint, which is then due or in progress.
    pub(in crate::cluster::membership) fn must_flush_inherited(&self, view: &ClusterView) -> bool {
        self.checkpointer.inherited_bytes + self.checkpointer.flushing_bytes
            > view.config.policy.inherited_bytes_max()
    }

    pub(in crate::cluster::membership) fn has_checkpoint_at(&self, end: u64) -> bool {
        self.checkpointer.newest == Some(end)
    }

    pub(in crate::cluster::membership) fn delete_handover_object(
        &mut self,
        now: Timestamp,
        id: keys::SharedObjectId,
        view: &ClusterView,
    ) {
        let at = now.after_ms(view.config.lease_ms / 2);
        self.checkpointer.garbage.push_back(PendingDelete { key: id.key(), after_commit: 0, at });
    }

    /// Requests a checkpoint without the expired producers, which the next leader would otherwise load.
    pub(in crate::cluster::membership) fn renew_producer_states(
        &mut self,
        open: &OpenPartitionMap,
    ) {
        for log in open.values().filter(|log| log.has_expired_producers()) {
            if let Some(image) = self.logs.get_mut(&Leadership::new(log.id(), log.leader_epoch())) {
                image.has_outdated_producers = true;
                self.checkpointer.is_awaited = true;
            }
        }
    }

    fn led(&self, view: &ClusterView) -> ChunkSet<Leadership> {
        self.logs.keys().copied().filter(|leadership| view.leads(*leadership)).collect()
    }

    fn check_logs(&mut self, open: &OpenPartitionMap, view: &ClusterView) {
        self.checkpointer.is_awaited |=
            self.checkpointer.layers.is_overdue(view.config.policy.now_ms);
        self.rewriter.candidates = self.led(view);
        self.repacker.is_due = true;
        let incarnation = view.writer();
        for (leadership, image) in &mut self.logs {
            self.checkpointer.is_awaited |= if self.rewriter.candidates.contains(leadership) {
                image.drop_deleted_segments(leadership.partition);
                // An earlier release or a repair may have written segments without a time.
                let mut changed = false;
                for segment in &mut image.prefix.segments {
                    changed |= segment.ensure_retention_time(view.config.policy.now_ms);
                }
                changed
                    || !image.unneeded.is_empty()
                    || !image.released.is_empty()
                    || view.config.policy.is_tail_due(image, open.get(&leadership.partition))
            } else {
                !view.state.needs(incarnation, *leadership)
            };
        }
    }

    fn begin_checkpoint(
        &mut self,
        open: &OpenPartitionMap,
        is_taking_over: bool,
        view: &ClusterView,
    ) {
        let checkpointer = &self.checkpointer;
        let Some(journal) = &view.journal else {
            return impossible("the broker has no journal");
        };
        let incarnation = journal.incarnation();
        let covers = journal.end();
        let releases_other_journals = checkpointer.needs_other_journals && !is_taking_over;
        let releases_other_journals = releases_other_journals && !self.repacker.has_inherited;
        let is_wanted = releases_other_journals
            || checkpointer.is_awaited
            || self.healer.needs_checkpoint()
            || checkpointer.inherited_bytes > view.config.policy.inherited_bytes_max()
            || covers - checkpointer.newest.unwrap_or(0) > JOURNAL_OBJECTS_MAX
            || checkpointer.grown_bytes > view.config.policy.checkpoint_bytes;
        // Each checkpoint needs a distinct key, so it must cover more than the previous one.
        let is_free = checkpointer.checkpoint.is_none() && checkpointer.newest < Some(covers);
        if !(is_wanted && is_free && journal.has_no_open_turns()) {
            return;
        }
        let led = self.led(view);
        let checkpointer = &mut self.checkpointer;
        for (leadership, image) in
            self.logs.extract_if(.., |leadership, _| !view.state.needs(incarnation, *leadership))
        {
            if !view.state.partitions().contains_key(&leadership.partition) {
                // Some objects may have been written after their topic's prefix was garbage
                // collected.
                let names =
                    image.object_keys(leadership.partition).chain(image.unneeded.iter().cloned());
                names.for_each(|key| checkpointer.delete_unreferenced(key));
            }
        }
        let context =
            CheckpointContext { incarnation, led: &led, open, policy: &view.config.policy };
        let checkpoint = BucketCheckpoint::begin(
            context,
            covers,
            &mut self.logs,
            &mut checkpointer.shared,
            &mut checkpointer.layers,
        );
        checkpointer.checkpoint =
            Some((checkpoint, releases_other_journals.then(|| view.state.next())));
        checkpointer.needs_other_journals &= !releases_other_journals;
        checkpointer.grown_bytes = 0;
        checkpointer.is_awaited = false;
        checkpointer.flushing_bytes = core::mem::take(&mut checkpointer.inherited_bytes);
        self.healer.on_checkpoint_begun();
    }

    /// Handles a completed PUT of the checkpoint in progress.
    pub(in crate::cluster::membership) fn on_checkpoint_put_done(
        &mut self,
        now: Timestamp,
        view: &ClusterView,
        out: &mut Outbox,
    ) {
        let Some((checkpoint, _)) = &mut self.checkpointer.checkpoint else {
            return impossible("no checkpoint is in progress");
        };
        let is_written = checkpoint.on_put_done();
        if !is_written {
            return;
        }
        let (mut checkpoint, through) =
            self.checkpointer.checkpoint.take().expect("it was just used");
        out.notify_batch_locations(core::mem::take(&mut checkpoint.locations), view);
        let Some(journal) = &view.journal else { return impossible("the broker has no journal") };
        let incarnation = journal.incarnation();
        let after_commit = journal.end();
        self.healer.on_checkpoint_written(&mut checkpoint, out);
        let covers = checkpoint.covers;
        let replaced_layers = core::mem::take(&mut checkpoint.replaced_layers);
        self.checkpointer.flushing_bytes = 0;
        let led = self.led(view);
        let (uploaded, mut unneeded) =
            checkpoint.finish(&mut self.logs, &led, &mut self.checkpointer.shared);
        unneeded.retain(|(leadership, _)| view.leads(*leadership));
        let shared = self.checkpointer.shared.take_unneeded(&self.logs);
        if !shared.is_empty() {
            mark!(SharedObjectUnneeded);
        }
        self.repacker.is_due = true;
        let before = self.checkpointer.newest.replace(covers);
        let mut covered = before.unwrap_or(0)..covers;
        let first_object = if covered.start == 0 { covered.next() } else { None };
        let ordered = before
            .map(|number| keys::checkpoint(incarnation, number))
            .into_iter()
            .chain(first_object.map(|number| keys::journal(incarnation, number)));
        let obsolete = unneeded
            .into_iter()
            .map(|(_, key)| key)
            .chain(shared.into_iter().chain(replaced_layers).map(keys::SharedObjectId::key))
            .chain(covered.map(|number| keys::journal(incarnation, number)));
        let at = now.after_ms(view.config.lease_ms / 2);
        let pending = |key| PendingDelete { key, after_commit, at };
        self.checkpointer.ordered_garbage.extend(ordered.map(pending));
        self.checkpointer.garbage.extend(obsolete.map(pending));
        self.rewriter.candidates.extend(uploaded.iter().map(|uploaded| uploaded.leadership));
        out.notify_broker(MembershipEvent::SegmentsUploaded(uploaded));
        if let Some(through) = through {
            out.metadata.submit_as(incarnation, MetadataEntry::Checkpointed { through });
        }
    }

    pub(in crate::cluster::membership) fn on_garbage_deleted(
        &mut self,
        now: Timestamp,
        key: String,
        outcome: &BucketOutcome,
        view: &ClusterView,
    ) {
        let checkpointer = &mut self.checkpointer;
        let is_ordered = checkpointer.ordered_garbage.pop_front_if(|it| it.key == key).is_some();
        checkpointer.is_deleting_ordered &= !is_ordered;
        if *outcome == BucketOutcome::Exists {
            let at = now.after_ms(view.config.lease_ms / 2);
            let retry = PendingDelete { key, after_commit: 0, at };
            if is_ordered {
                checkpointer.ordered_garbage.push_front(retry);
            } else {
                checkpointer.garbage.push_back(retry);
            }
        }
        checkpointer.deleting -= 1;
    }

    /// Handles the LIST of a log's prefix. An object of an earlier leader that this leader does not
    /// reference is an orphan, and is scheduled for deletion. If a referenced object is missing,
    /// nothing is deleted, because an orphan may hold its records.
    pub(in crate::cluster::membership) fn on_log_prefix_listed(
        &mut self,
        leadership: Leadership,
        outcome: BucketOutcome,
    ) {
        self.checkpointer.is_listing = false;
        let (Some(image), BucketOutcome::Keys(found)) = (self.logs.get_mut(&leadership), outcome)
        else {
            return;
        };
        let is_inherited = |key: &String| keys::epoch_of(key) < Some(leadership.epoch);
        let is_missing = |key: String| is_inherited(&key) && found.binary_search(&key).is_err();
        if image.object_keys(leadership.partition).any(is_missing) {
            return;
        }
        let referenced: ChunkSet<String> = image.object_keys(leadership.partition).collect();
        for key in found {
            if keys::epoch_of(&key).is_some_and(|epoch| epoch < leadership.epoch)
                && !referenced.contains(&key)
            {
                mark!(BucketStrayFound);
                image.unneeded.push(key);
            }
        }
    }
}
