//! Compacts and merges the logs that this incarnation leads, one at a time in round-robin order.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::ops::Bound;

use super::upkeep::Open;
use super::{Errand, Membership, Said};
use crate::clean::{JobDone, Unreadable};
use crate::cluster::logs::image::Led;
use crate::cluster::logs::rewrite::{self, Rewrite};
use crate::cluster::{BucketOutcome, Told, keys};

/// The rewrite in progress and the candidates for the next one.
#[derive(Clone, Debug, Default)]
pub(super) struct Rewriting {
    current: Option<Rewrite>,
    /// The id of the job that the rewrite is waiting for.
    job: Option<u64>,
    /// The logs that may need a rewrite, and (next field) the one that was checked last.
    pub(super) candidates: BTreeSet<Led>,
    last: Option<Led>,
}

impl Rewriting {
    fn next_candidate(&mut self) -> Option<Led> {
        let behind = (self.last.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let next = *self.candidates.range(behind).next().or(self.candidates.first())?;
        self.last = self.candidates.take(&next);
        self.last
    }
}

impl Membership {
    /// Advances the current rewrite, or starts the next one.
    pub(super) fn rewrite(&mut self, open: &Open) {
        if self.rewriting.current.as_ref().is_some_and(|rewrite| !self.leads(rewrite.of)) {
            self.give_up_rewrite();
        }
        // A checkpoint in progress derived its log state from data that compaction changes, so a
        // compaction must wait for it.
        let is_free = self.upkeep.checkpoint.is_none();
        let is_done = |it: &mut Rewrite| it.is_written() && (is_free || !it.is_compaction());
        if let Some(rewrite) = self.rewriting.current.take_if(is_done)
            && let Some(image) = self.logs.get_mut(&rewrite.of)
        {
            self.errands.forget(|errand| matches!(errand, Errand::Rewrite(_)));
            self.rewriting.candidates.extend((!rewrite.is_compaction()).then_some(rewrite.of));
            let stored = rewrite.finish(image);
            self.tell_node(Told::Stored(Vec::from([stored])));
        }
        while self.rewriting.current.is_none()
            && let Some(of) = self.rewriting.next_candidate()
        {
            if self.leads(of)
                && let (Some(image), Some(log)) = (self.logs.get_mut(&of), open.get(&of.0))
            {
                self.rewriting.current = Rewrite::begin(of, image, log, &self.config.rules);
            }
        }
        let Some(rewrite) = &mut self.rewriting.current else { return };
        while let Some((part, op)) = rewrite.op() {
            self.errands.push(Errand::Rewrite(part), op);
        }
        if let Some(job) = rewrite.job() {
            let number = self.next_number();
            self.rewriting.job = Some(number);
            self.said.push_back(Said::Job(number, job));
        }
    }

    /// Handles a completed compaction job.
    pub(crate) fn job_done(&mut self, number: u64, done: JobDone) {
        if self.rewriting.job.take_if(|job| *job == number).is_some()
            && let Some(rewrite) = &mut self.rewriting.current
            && rewrite.job_done(done) == Err(Unreadable)
        {
            let prefix = keys::log(rewrite.of.0);
            tracing::warn!(%prefix, "log compaction aborted: a remote segment contains a corrupt batch");
            self.give_up_rewrite();
        }
    }

    pub(super) fn rewrite_answered(&mut self, part: rewrite::Part, outcome: BucketOutcome) {
        // Retention may have deleted a segment in the meantime.
        if self.rewriting.current.as_mut().is_some_and(|it| it.answered(part, outcome).is_err()) {
            self.give_up_rewrite();
        }
    }

    fn give_up_rewrite(&mut self) {
        self.errands.forget(|errand| matches!(errand, Errand::Rewrite(_)));
        self.rewriting.job = None;
        if let Some(Rewrite { of, new, .. }) = self.rewriting.current.take()
            && let Some(image) = self.logs.get_mut(&of)
        {
            image.unneeded.extend(new.iter().map(|piece| piece.key(of.0)));
        }
    }
}
