//! Compacts and merges the logs that this incarnation leads, one at a time in round-robin order.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::ops::Bound;

use super::checkpointing::OpenPartitionMap;
use super::{Membership, MembershipOutput, RetriedOpKind};
use crate::clean::{CleanerJobResult, UnreadableBatch};
use crate::cluster::logs::rewrite::{self, SegmentRewrite};
use crate::cluster::{BucketOutcome, Leadership, MembershipEvent, keys};
use crate::outstanding::OutstandingWork;

/// The rewrite in progress and the candidates for the next one.
#[derive(Clone, Debug, Default)]
pub(super) struct RewriteScheduler {
    current: Option<SegmentRewrite>,
    /// The id of the job that the rewrite is waiting for.
    job: Option<u64>,
    /// The logs that may need a rewrite, and (next field) the one that was checked last.
    pub(super) candidates: BTreeSet<Leadership>,
    last: Option<Leadership>,
}

impl RewriteScheduler {
    fn next_candidate(&mut self) -> Option<Leadership> {
        let after_last = (self.last.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let next = *self.candidates.range(after_last).next().or(self.candidates.first())?;
        self.last = self.candidates.take(&next);
        self.last
    }

    pub(super) fn count_outstanding(&self, work: &mut OutstandingWork) {
        work.add("remote segment rewrites", self.current.is_some().into());
    }
}

impl Membership {
    /// Advances the current rewrite, or starts the next one.
    pub(super) fn advance_rewrite(&mut self, open: &OpenPartitionMap) {
        if self.rewriter.current.as_ref().is_some_and(|rewrite| !self.leads(rewrite.leadership)) {
            self.abort_rewrite();
        }
        // A checkpoint in progress derived its log state from data that compaction changes, so a
        // compaction must wait for it.
        let is_free = self.checkpointer.checkpoint.is_none();
        let is_done = |it: &mut SegmentRewrite| it.is_written() && (is_free || !it.is_compaction());
        if let Some(rewrite) = self.rewriter.current.take_if(is_done)
            && let Some(image) = self.logs.get_mut(&rewrite.leadership)
        {
            self.retries.cancel(|kind| matches!(kind, RetriedOpKind::Rewrite(_)));
            self.rewriter
                .candidates
                .extend((!rewrite.is_compaction()).then_some(rewrite.leadership));
            let uploaded = rewrite.finish(image);
            self.notify_broker(MembershipEvent::SegmentsUploaded(Vec::from([uploaded])));
        }
        while self.rewriter.current.is_none()
            && let Some(leadership) = self.rewriter.next_candidate()
        {
            if self.leads(leadership)
                && let (Some(image), Some(log)) =
                    (self.logs.get_mut(&leadership), open.get(&leadership.partition))
            {
                self.rewriter.current =
                    SegmentRewrite::begin(leadership, image, log, &self.config.policy);
            }
        }
        let Some(rewrite) = &mut self.rewriter.current else { return };
        while let Some((part, op)) = rewrite.poll_op() {
            self.retries.push(RetriedOpKind::Rewrite(part), op);
        }
        if let Some(job) = rewrite.job() {
            let number = self.next_number();
            self.rewriter.job = Some(number);
            self.outputs.push_back(MembershipOutput::Job(number, job));
        }
    }

    /// Handles a completed compaction job.
    pub(crate) fn job_done(&mut self, number: u64, done: CleanerJobResult) {
        if self.rewriter.job.take_if(|job| *job == number).is_some()
            && let Some(rewrite) = &mut self.rewriter.current
            && rewrite.job_done(done) == Err(UnreadableBatch)
        {
            let prefix = keys::log(rewrite.leadership.partition);
            tracing::warn!(%prefix, "log compaction aborted: a remote segment contains a corrupt batch");
            self.abort_rewrite();
        }
    }

    pub(super) fn on_rewrite_result(
        &mut self,
        part: rewrite::RewriteOpKind,
        outcome: BucketOutcome,
    ) {
        // Retention may have deleted a segment in the meantime.
        if self.rewriter.current.as_mut().is_some_and(|it| it.on_result(part, outcome).is_err()) {
            self.abort_rewrite();
        }
    }

    fn abort_rewrite(&mut self) {
        self.retries.cancel(|kind| matches!(kind, RetriedOpKind::Rewrite(_)));
        self.rewriter.job = None;
        if let Some(SegmentRewrite { leadership, new, .. }) = self.rewriter.current.take()
            && let Some(image) = self.logs.get_mut(&leadership)
        {
            image.unneeded.extend(new.iter().map(|segment| segment.key(leadership.partition)));
        }
    }
}
