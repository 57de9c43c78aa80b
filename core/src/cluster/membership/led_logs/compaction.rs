//! Compacts and merges the logs that this incarnation leads in round-robin order, up to
//! `log.cleaner.threads` at a time. Merges are rare while consumers read from the bucket.

use alloc::vec::Vec;
use core::ops::Bound;

use verdict_collections::{ChunkMap, ChunkSet};

use super::LedLogs;
use crate::clean::CleanerJobResult;
use crate::cluster::logs::rewrite::{self, RewriteLimits, SegmentRewrite};
use crate::cluster::logs::segment_download::{SegmentProblem, UnreadableSegment};
use crate::cluster::membership::BrokerView;
use crate::cluster::membership::outbox::Outbox;
use crate::cluster::membership::view::ClusterView;
use crate::cluster::membership::{MembershipOutput, RetriedOpKind};
use crate::cluster::{BucketOutcome, Leadership, MembershipEvent};
use crate::mark;
use crate::outstanding::OutstandingWork;
use crate::time::Timestamp;
use crate::types::Offset;

/// The time after the last download for a consumer during which merges are throttled.
const CONSUMER_IDLE_MS: u64 = 2_000;
/// The interval between throttled merges. They are not stopped, because a consumer may never finish.
const THROTTLED_MERGE_INTERVAL_MS: u64 = 10_000;
/// The time for which rewrites leave an unreadable segment alone.
const UNREADABLE_SKIP_MS: u64 = 30_000;

/// Keeps merges from taking the bandwidth of consumers that are catching up.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct MergeThrottle {
    consumers_read_until: Timestamp,
    next_merge_at: Timestamp,
}

impl MergeThrottle {
    pub(super) const fn on_consumer_download(&mut self, now: Timestamp) {
        self.consumers_read_until = now.after_ms(CONSUMER_IDLE_MS);
    }

    const fn on_merge_started(&mut self, now: Timestamp) {
        self.next_merge_at = now.after_ms(THROTTLED_MERGE_INTERVAL_MS);
    }

    fn may_merge(self, now: Timestamp) -> bool {
        now >= self.consumers_read_until.min(self.next_merge_at)
    }
}

/// The rewrites in progress and the candidates for the next ones.
#[derive(Clone, Debug, Default)]
pub(super) struct RewriteScheduler {
    running: ChunkMap<Leadership, SegmentRewrite>,
    /// The rewrites that wait for a job, by the id of the job.
    jobs: ChunkMap<u64, Leadership>,
    /// The logs that may need a rewrite, and (next field) the one that was checked last.
    pub(super) candidates: ChunkSet<Leadership>,
    last: Option<Leadership>,
    pub(super) throttle: MergeThrottle,
    /// The segments that a rewrite could not read.
    skipped: Vec<SkippedSegment>,
}

#[derive(Clone, Copy, Debug)]
struct SkippedSegment {
    leadership: Leadership,
    base: Offset,
    until: Timestamp,
}

impl RewriteScheduler {
    pub(super) fn is_running(&self, leadership: Leadership) -> bool {
        self.running.contains_key(&leadership)
    }

    fn skipped_segments(&self, leadership: Leadership) -> Vec<Offset> {
        self.skipped.iter().filter(|it| it.leadership == leadership).map(|it| it.base).collect()
    }

    fn next_candidate(&mut self) -> Option<Leadership> {
        let after_last = (self.last.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let mut in_order = self.candidates.range(after_last).chain(&self.candidates);
        let next = *in_order.find(|it| !self.running.contains_key(it))?;
        self.last = self.candidates.take(&next);
        self.last
    }

    pub(super) fn count_outstanding(&self, work: &mut OutstandingWork) {
        work.add("remote segment rewrites", self.running.len());
    }
}

impl LedLogs {
    /// Advances the rewrites in progress, and starts the next ones. A merge that is throttled
    /// waits until its log is a candidate again.
    pub(super) fn advance_rewrites(
        &mut self,
        now: Timestamp,
        node: BrokerView<'_>,
        view: &ClusterView,
        out: &mut Outbox,
    ) {
        if self.rewriter.running.is_empty() && self.rewriter.candidates.is_empty() {
            return;
        }
        for leadership in self.rewriter.running.keys().copied().collect::<Vec<_>>() {
            if view.leads(leadership) {
                self.finish_rewrite_if_written(leadership, out);
            } else {
                self.abort_rewrite(leadership, out);
            }
        }
        self.rewriter.skipped.retain(|skipped| now < skipped.until);
        while self.rewriter.running.len() < view.config.rewrites_max
            && let Some(leadership) = self.rewriter.next_candidate()
        {
            let may_merge = self.rewriter.throttle.may_merge(now);
            let unreadable = &self.rewriter.skipped_segments(leadership);
            let limits = RewriteLimits { may_merge, unreadable };
            if view.leads(leadership)
                && !self.repacker.busy.contains(&leadership)
                && !(node.is_replaying)(leadership.partition)
                && let Some(image) = self.logs.get_mut(&leadership)
                && let Some(log) = node.open.get(&leadership.partition)
                && let Some(rewrite) =
                    SegmentRewrite::begin(leadership, image, log, &view.config.policy, limits)
            {
                if !rewrite.is_compaction() {
                    self.rewriter.throttle.on_merge_started(now);
                }
                if !self.rewriter.running.is_empty() {
                    mark!(CleaningConcurrent);
                }
                self.rewriter.running.insert(leadership, rewrite);
            }
        }
        let mut jobs = Vec::new();
        for (&leadership, rewrite) in &mut self.rewriter.running {
            while let Some((part, op)) = rewrite.poll_op() {
                out.retries.push(RetriedOpKind::Rewrite(leadership, part), op);
            }
            jobs.extend(rewrite.job().map(|job| (leadership, job)));
        }
        for (leadership, job) in jobs {
            let number = out.next_number();
            self.rewriter.jobs.insert(number, leadership);
            out.outputs.push_back(MembershipOutput::Job(number, job));
        }
    }

    fn finish_rewrite_if_written(&mut self, leadership: Leadership, out: &mut Outbox) {
        // A checkpoint in progress derived its log state from data that compaction changes, so a
        // compaction must wait for it.
        let is_free = self.checkpointer.checkpoint.is_none();
        let is_done = |it: &SegmentRewrite| it.is_written() && (is_free || !it.is_compaction());
        if !self.rewriter.running.get(&leadership).is_some_and(is_done) {
            return;
        }
        let rewrite = self.take_rewrite(leadership, out).expect("the rewrite is running");
        if let Some(image) = self.logs.get_mut(&leadership) {
            // The log may have more segments to merge.
            if !rewrite.is_compaction() {
                self.rewriter.candidates.insert(leadership);
            }
            let uploaded = rewrite.finish(image);
            out.notify_broker(MembershipEvent::SegmentsUploaded(Vec::from([uploaded])));
        }
    }

    /// Handles a completed compaction job.
    pub(in crate::cluster::membership) fn on_job_done(
        &mut self,
        now: Timestamp,
        number: u64,
        done: CleanerJobResult,
        out: &mut Outbox,
    ) {
        // The rewrite may have been aborted while its job ran.
        let Some(leadership) = self.rewriter.jobs.remove(&number) else { return };
        let rewrite = self.rewriter.running.get_mut(&leadership).expect("a job has a rewrite");
        if let Err(unreadable) = rewrite.job_done(done) {
            self.skip_unreadable(now, leadership, unreadable, out);
        }
    }

    pub(in crate::cluster::membership) fn on_rewrite_result(
        &mut self,
        now: Timestamp,
        leadership: Leadership,
        part: rewrite::RewriteOpKind,
        outcome: BucketOutcome,
        out: &mut Outbox,
    ) {
        if let Some(rewrite) = self.rewriter.running.get_mut(&leadership)
            && let Err(unreadable) = rewrite.on_result(part, outcome)
        {
            self.skip_unreadable(now, leadership, unreadable, out);
        }
    }

    /// Aborts a rewrite, and plans the next one without the segment that it could not read.
    fn skip_unreadable(
        &mut self,
        now: Timestamp,
        leadership: Leadership,
        unreadable: UnreadableSegment,
        out: &mut Outbox,
    ) {
        self.abort_rewrite(leadership, out);
        let base = unreadable.segment.base;
        let until = now.after_ms(UNREADABLE_SKIP_MS);
        self.rewriter.skipped.push(SkippedSegment { leadership, base, until });
        self.rewriter.candidates.insert(leadership);
        let object = unreadable.segment.key(leadership.partition);
        if unreadable.problem == SegmentProblem::Missing {
            // Retention or a later leader may have deleted it, so it is not reported as damage.
            tracing::info!(object, "not compacting or merging a segment that no longer exists");
        } else {
            tracing::warn!(
                object,
                "cannot compact or merge a corrupt segment; run `verdict check`"
            );
            out.notify_broker(MembershipEvent::SegmentCorrupt(leadership.partition, base));
        }
    }

    /// Removes a rewrite and cancels its operations and its job.
    fn take_rewrite(&mut self, leadership: Leadership, out: &mut Outbox) -> Option<SegmentRewrite> {
        out.retries
            .cancel(|kind| matches!(kind, RetriedOpKind::Rewrite(of, _) if *of == leadership));
        self.rewriter.jobs.retain(|_, of| *of != leadership);
        // The copy of inherited segments may have skipped this log.
        self.repacker.is_due |= self.repacker.has_inherited;
        self.rewriter.running.remove(&leadership)
    }

    fn abort_rewrite(&mut self, leadership: Leadership, out: &mut Outbox) {
        if let Some(SegmentRewrite { new, .. }) = self.take_rewrite(leadership, out)
            && let Some(image) = self.logs.get_mut(&leadership)
        {
            image.unneeded.extend(new.iter().map(|segment| segment.key(leadership.partition)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the seconds in which a merge starts, if a consumer downloads for `reading_seconds`.
    fn merges_in_30_seconds(reading_seconds: u64) -> Vec<u64> {
        let mut throttle = MergeThrottle::default();
        let starts_merge = |second: &u64| {
            let now = Timestamp(0).after_ms(second * 1_000);
            if *second < reading_seconds {
                throttle.on_consumer_download(now);
            }
            let may_merge = throttle.may_merge(now);
            if may_merge {
                throttle.on_merge_started(now);
            }
            may_merge
        };
        (0..30).filter(starts_merge).collect()
    }

    #[test]
    fn merges_are_rare_while_a_consumer_downloads() {
        assert_eq!(merges_in_30_seconds(30), [0, 10, 20]);
    }

    #[test]
    fn merges_resume_when_consumers_are_idle() {
        assert_eq!(merges_in_30_seconds(26), [0, 10, 20, 27, 28, 29]);
    }
}
