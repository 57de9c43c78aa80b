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

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::string::String;

use super::{Errand, Membership};
use crate::cluster::logs::checkpoint::Checkpoint;
use crate::cluster::logs::image::Led;
use crate::cluster::metadata::entry::Entry;
use crate::cluster::{BucketOp, BucketOutcome, Told, keys};
use crate::mark;
use crate::partition::Partition;
use crate::time::Timestamp;
use crate::types::PartitionId;

/// The number of journal objects after which a checkpoint is written, apart from those in flight.
const NUMBERS_MAX: u64 = 256;
/// The maximum number of DELETEs in flight.
const DELETING_MAX: usize = 8;

/// The broker's open partitions, which carry their topic configuration.
pub(super) type Open = BTreeMap<PartitionId, Partition>;

/// An object that is scheduled for deletion.
#[derive(Clone, Debug)]
struct Garbage {
    key: String,
    /// The journal object that must be committed first.
    proof: u64,
    /// The earliest time of deletion. The delay lets failure detectors and takeovers in progress
    /// finish without restarting.
    at: Timestamp,
}

/// The checkpoint and deletion state of an incarnation.
#[derive(Clone, Debug, Default)]
pub(super) struct Upkeep {
    /// The growth of the journal since the last checkpoint began, in bytes.
    pub(super) grown_bytes: u64,
    /// Whether a log that this incarnation leads still depends on another incarnation's journal.
    pub(super) is_rootless: bool,
    /// Logs that were taken over and may have orphaned objects, each with the time at which to list
    /// its prefix.
    pub(super) unlisted: VecDeque<(Timestamp, Led)>,
    is_listing: bool,
    /// Whether deletion or compaction is waiting for a checkpoint.
    is_awaited: bool,
    /// The first journal object number that the newest checkpoint does not cover.
    newest: Option<u64>,
    /// The checkpoint in progress. If the metadata object number is set, the checkpoint covers
    /// every partition assigned to this incarnation below that number.
    pub(super) checkpoint: Option<(Checkpoint, Option<u64>)>,
    garbage: VecDeque<Garbage>,
    deleting: usize,
    /// The time of the next check of all logs.
    pub(super) look_at: Timestamp,
}

impl Membership {
    /// Starts the checkpoints, rewrites and deletions that are due.
    pub(super) fn keep_up(&mut self, now: Timestamp, open: &Open) {
        let Some(journal) = self.journal.as_ref().filter(|_| !self.phase.is_leaving()) else {
            return;
        };
        let committed = journal.committed();
        if self.upkeep.look_at <= now {
            self.upkeep.look_at = now.after_ms(self.config.upkeep_ms);
            self.look_at_logs(open);
        }
        self.rewrite(open);
        self.begin_checkpoint(open);
        let upkeep = &mut self.upkeep;
        while let Some(op) = upkeep.checkpoint.as_mut().and_then(|(it, _)| it.op(committed)) {
            self.errands.push(Errand::Checkpoint, op);
        }
        while upkeep.deleting < DELETING_MAX
            && let Some(Garbage { key, .. }) =
                upkeep.garbage.pop_front_if(|it| it.proof < committed && it.at <= now)
        {
            upkeep.deleting += 1;
            self.errands.push(Errand::Garbage, BucketOp::Delete { key });
        }
        if !upkeep.is_listing
            && let Some((_, of)) = upkeep.unlisted.pop_front_if(|(at, _)| *at <= now)
        {
            upkeep.is_listing = true;
            self.errands.push(Errand::Strays(of), BucketOp::List { folder: keys::log(of.0) });
        }
    }

    fn led(&self) -> BTreeSet<Led> {
        self.logs.keys().copied().filter(|of| self.leads(*of)).collect()
    }

    fn look_at_logs(&mut self, open: &Open) {
        self.rewriting.candidates = self.led();
        let life = self.writer();
        for (of, image) in &mut self.logs {
            self.upkeep.is_awaited |= if self.rewriting.candidates.contains(of) {
                image.drop_dead_pieces(of.0);
                !image.unneeded.is_empty() || self.config.rules.is_tail_due(image, open.get(&of.0))
            } else {
                !self.state.needs(life, *of)
            };
        }
    }

    fn begin_checkpoint(&mut self, open: &Open) {
        let (Some(journal), upkeep) = (&self.journal, &self.upkeep) else { return };
        let (life, covers) = (journal.life(), journal.end());
        let roots = upkeep.is_rootless && self.takeovers.is_empty();
        let is_wanted = roots
            || upkeep.is_awaited
            || covers - upkeep.newest.unwrap_or(0) > NUMBERS_MAX
            || upkeep.grown_bytes > self.config.rules.checkpoint_bytes;
        // Each checkpoint needs a distinct key, so it must cover more than the previous one.
        let is_free = upkeep.checkpoint.is_none() && upkeep.newest < Some(covers);
        if !(is_wanted && is_free && journal.is_cut()) {
            return;
        }
        let (led, upkeep) = (self.led(), &mut self.upkeep);
        for (of, image) in self.logs.extract_if(.., |of, _| !self.state.needs(life, *of)) {
            if !self.state.partitions().contains_key(&of.0) {
                // Some objects may have been written after their topic's prefix was garbage
                // collected.
                let names = image.names(of.0).chain(image.unneeded.iter().cloned());
                upkeep.garbage.extend(names.map(|key| Garbage { key, proof: 0, at: Timestamp(0) }));
            }
        }
        let rules = &self.config.rules;
        let checkpoint = Checkpoint::begin((life, covers), &mut self.logs, &led, open, rules);
        upkeep.checkpoint = Some((checkpoint, roots.then(|| self.state.next())));
        upkeep.is_rootless &= !roots;
        (upkeep.grown_bytes, upkeep.is_awaited) = (0, false);
    }

    /// Handles a completed PUT of the checkpoint in progress.
    pub(super) fn checkpoint_grew(&mut self, now: Timestamp) {
        let written = self.upkeep.checkpoint.take_if(|(checkpoint, _)| checkpoint.created());
        let (Some((checkpoint, through)), Some(journal)) = (written, &self.journal) else { return };
        let (life, proof, covers) = (journal.life(), journal.end(), checkpoint.covers);
        let (stored, mut unneeded) = checkpoint.finish(&mut self.logs);
        unneeded.retain(|(of, _)| self.leads(*of));
        let before = self.upkeep.newest.replace(covers);
        let gone = unneeded
            .into_iter()
            .map(|(_, key)| key)
            .chain(before.map(|number| keys::checkpoint(life, number)))
            .chain((before.unwrap_or(0)..covers).map(|number| keys::journal(life, number)));
        let at = now.after_ms(self.config.lease_ms / 2);
        self.upkeep.garbage.extend(gone.map(|key| Garbage { key, proof, at }));
        self.rewriting.candidates.extend(stored.iter().map(|stored| stored.of));
        self.tell_node(Told::Stored(stored));
        if let Some(through) = through {
            self.metadata.wish_as(life, Entry::Rooted { through });
        }
    }

    pub(super) const fn garbage_deleted(&mut self) {
        self.upkeep.deleting -= 1;
    }

    /// Handles the LIST of a log's prefix. An object of an earlier leader that this leader does not
    /// reference is an orphan, and is scheduled for deletion.
    pub(super) fn strays_listed(&mut self, of: Led, outcome: BucketOutcome) {
        self.upkeep.is_listing = false;
        let (Some(image), BucketOutcome::Keys(found)) = (self.logs.get_mut(&of), outcome) else {
            return;
        };
        let named: BTreeSet<String> = image.names(of.0).collect();
        for key in found {
            if keys::epoch_of(&key).is_some_and(|epoch| epoch < of.1) && !named.contains(&key) {
                mark!(BucketStrayFound);
                image.unneeded.push(key);
            }
        }
    }
}
