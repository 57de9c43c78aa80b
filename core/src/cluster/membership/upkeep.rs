//! Keeping the logs that this life leads: checkpoints, and deleting what they leave over.
//!
//! A delete has no condition, so an object goes only when nobody can come to need it:
//! * A checkpoint is there that does not name it, and the log was still led here then. Who is handed
//!   the log later reads that checkpoint, or a newer one.
//! * A number of the journal is committed that was begun after that. Who seals this life does so later.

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

/// Numbers that a journal has at most behind its checkpoint, give or take those on their way.
const NUMBERS_MAX: u64 = 256;
/// Objects that are deleted at once.
const DELETING_MAX: usize = 8;

/// The logs that the node serves, with their topics' settings.
pub(super) type Open = BTreeMap<PartitionId, Partition>;

/// An object that is to go.
#[derive(Clone, Debug)]
struct Garbage {
    key: String,
    /// The number of the journal that has to be committed first.
    proof: u64,
    /// Watchers and takeovers that are under way need not begin again if it stays until then.
    at: Timestamp,
}

/// What one life has to do for its logs.
#[derive(Clone, Debug, Default)]
pub(super) struct Upkeep {
    /// Bytes that the journal has grown by since the last checkpoint began.
    pub(super) grown_bytes: u64,
    /// Whether somebody else's journal is needed for what this life leads.
    pub(super) is_rootless: bool,
    /// Logs that were taken over, and from when on: their folders may hold what nobody names.
    pub(super) unlisted: VecDeque<(Timestamp, Led)>,
    is_listing: bool,
    /// Deletion or compaction waits for a checkpoint.
    is_awaited: bool,
    /// The first number that the newest checkpoint does not cover.
    newest: Option<u64>,
    /// With the number of the metadata below which it describes all that this life was given.
    pub(super) checkpoint: Option<(Checkpoint, Option<u64>)>,
    garbage: VecDeque<Garbage>,
    deleting: usize,
    /// When all logs are looked at next.
    pub(super) look_at: Timestamp,
}

impl Membership {
    /// Begins what is due.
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
        // Each has a name of its own.
        let is_free = upkeep.checkpoint.is_none() && upkeep.newest < Some(covers);
        if !(is_wanted && is_free && journal.is_cut()) {
            return;
        }
        let (led, upkeep) = (self.led(), &mut self.upkeep);
        for (of, image) in self.logs.extract_if(.., |of, _| !self.state.needs(life, *of)) {
            if !self.state.partitions().contains_key(&of.0) {
                // Some may have come after their topic's folder was swept.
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

    /// An object of the checkpoint is there.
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

    /// A log's folder was listed. What earlier leaders wrote and this one does not name, nobody will.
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
