//! Rewrites the remote segments of a log, either to compact them or to merge small ones.
//!
//! This needs no coordination between brokers: only the leader writes a log's objects, and the old
//! ones are deleted once no checkpoint references them. Only a few segments are in memory at a
//! time, regardless of the size of the log.

use alloc::boxed::Box;
use alloc::vec::Vec;

use verdict_collections::ChunkMap;

use super::image::BucketLogImage;
use super::remote_segment::{RemoteSegment, RemoteSegmentBuilder};
use super::segment_download::{
    DownloadStep, ExpectedHeaders, SegmentDownload, SegmentProblem, UnreadableSegment,
    VerifiedSegment,
};
use super::size_policy::SizePolicy;
use crate::clean::{CleanPlan, Cleaner, CleanerJob, CleanerJobResult};
use crate::cluster::{BucketOp, BucketOutcome, Leadership, UploadedSegments};
use crate::mark;
use crate::partition::Partition;
use crate::types::Offset;

/// The maximum number of segments that are read ahead.
const READ_AHEAD_MAX: usize = 16;

/// The processing applied to each segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RewritePass {
    Merge,
    /// Collects the segment's keys into the offset map.
    Collect,
    /// Removes superseded records.
    Filter,
}

/// The purpose of an operation of a rewrite.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RewriteOpKind {
    Read(usize),
    Write,
}

/// A rewrite of remote segments in progress.
#[derive(Clone, Debug)]
pub(crate) struct SegmentRewrite {
    pub(crate) leadership: Leadership,
    old: Vec<RemoteSegment>,
    expected: ExpectedHeaders,
    pass: RewritePass,
    /// The index of the segment to process next, and (next field) of the first one not yet
    /// requested.
    at: usize,
    requested: usize,
    /// The segments that are being downloaded, and (next field) those that need another GET.
    downloads: ChunkMap<usize, SegmentDownload>,
    repeated: Vec<usize>,
    read: ChunkMap<usize, VerifiedSegment>,
    /// The cleaner; `None` while a job owns it.
    cleaner: Option<Box<Cleaner>>,
    builder: RemoteSegmentBuilder,
    segment_bytes_max: u64,
    /// The replacement segments.
    pub(crate) new: Vec<RemoteSegment>,
    unwritten: Vec<BucketOp>,
    writing: usize,
}

/// What a rewrite must leave alone for now.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RewriteLimits<'a> {
    pub(crate) may_merge: bool,
    /// The base offsets of the segments that were recently unreadable.
    pub(crate) unreadable: &'a [Offset],
}

impl SegmentRewrite {
    /// Begins a rewrite if the policy calls for compaction or a merge.
    pub(crate) fn begin(
        leadership: Leadership,
        image: &mut BucketLogImage,
        log: &Partition,
        policy: &SizePolicy,
        RewriteLimits { may_merge, unreadable }: RewriteLimits<'_>,
    ) -> Option<Self> {
        let (range, plan) = match plan_compaction(image, log, policy, unreadable) {
            Some((count, plan)) => (0..count, Some(plan)),
            None if may_merge => (policy.segments_to_merge(image, log, unreadable)?, None),
            None => return None,
        };
        let old = image.prefix.segments[range].to_vec();
        let (pass, at) = match &plan {
            Some(plan) => {
                (RewritePass::Collect, old.partition_point(|it| it.end <= plan.first_dirty))
            }
            None => (RewritePass::Merge, 0),
        };
        Some(Self {
            leadership,
            builder: RemoteSegmentBuilder::new(
                leadership,
                image.next_number(),
                old.first()?.base,
                Some(policy.index_interval_bytes()),
            ),
            expected: ExpectedHeaders::of(image),
            old,
            pass,
            at,
            requested: at,
            downloads: ChunkMap::new(),
            repeated: Vec::new(),
            read: ChunkMap::new(),
            cleaner: plan.map(|plan| Box::new(Cleaner::new(plan))),
            segment_bytes_max: policy.remote_segment_bytes_max(Some(log)),
            new: Vec::new(),
            unwritten: Vec::new(),
            writing: 0,
        })
    }

    pub(crate) fn is_compaction(&self) -> bool {
        self.pass != RewritePass::Merge
    }

    /// Returns the next operation.
    pub(crate) fn poll_op(&mut self) -> Option<(RewriteOpKind, BucketOp)> {
        if let Some(op) = self.unwritten.pop() {
            return Some((RewriteOpKind::Write, op));
        }
        if let Some(at) = self.repeated.pop() {
            return Some((RewriteOpKind::Read(at), self.old[at].read(self.leadership.partition)));
        }
        let piece = self.old.get(self.requested)?;
        let ahead = &self.old[self.at..self.requested];
        let bytes: u64 = ahead.iter().map(|piece| piece.bytes).sum();
        if ahead.len() >= READ_AHEAD_MAX || bytes >= self.segment_bytes_max {
            return None;
        }
        self.requested += 1;
        Some((RewriteOpKind::Read(self.requested - 1), piece.read(self.leadership.partition)))
    }

    /// Handles the outcome of an operation.
    pub(crate) fn on_result(
        &mut self,
        kind: RewriteOpKind,
        outcome: BucketOutcome,
    ) -> Result<(), UnreadableSegment> {
        let RewriteOpKind::Read(at) = kind else {
            self.writing -= 1;
            return Ok(());
        };
        // Drop a segment that the previous pass requested; this pass requests it again.
        if !(self.at..self.requested).contains(&at) || self.read.contains_key(&at) {
            return Ok(());
        }
        let mut download = self.downloads.remove(&at).unwrap_or_default();
        match download.on_read(&self.old[at], &self.expected, outcome.into_bytes()) {
            DownloadStep::Verified(verified) => {
                self.read.insert(at, verified);
            }
            DownloadStep::ReadAgain => {
                self.downloads.insert(at, download);
                self.repeated.push(at);
            }
            DownloadStep::Unreadable(unreadable) => return Err(unreadable),
        }
        while self.pass == RewritePass::Merge
            && let Some(verified) = self.read.remove(&self.at)
        {
            self.builder.add_segment(verified);
            self.next_segment();
        }
        Ok(())
    }

    /// Returns the next compaction job for a worker.
    pub(crate) fn job(&mut self) -> Option<CleanerJob> {
        if self.writing > 0 {
            return None;
        }
        let bytes = &self.read.get(&self.at)?.bytes;
        let work = if self.pass == RewritePass::Collect {
            CleanerJob::collect
        } else {
            CleanerJob::filter
        };
        Some(work(self.cleaner.take()?, bytes.clone()))
    }

    /// Handles the result of a job.
    pub(crate) fn job_done(
        &mut self,
        CleanerJobResult { mut cleaner, piece }: CleanerJobResult,
    ) -> Result<(), UnreadableSegment> {
        let segment = self.old[self.at];
        let corrupt = UnreadableSegment { segment, problem: SegmentProblem::Corrupt };
        let piece = piece.map_err(|_| corrupt)?;
        self.read.remove(&self.at);
        if self.pass == RewritePass::Filter {
            // The cleaner must not drop the rest of the segment as a partial batch.
            if piece.consumed != segment.bytes {
                return Err(corrupt);
            }
            for batch in piece.kept {
                self.builder.add_copy(&batch.into());
                if self.builder.bytes() >= self.segment_bytes_max {
                    self.roll();
                }
            }
            self.next_segment();
        } else if self.at + 1 < self.old.len() && !cleaner.is_full() {
            self.at += 1;
        } else {
            cleaner.begin_filter();
            self.read.clear();
            self.pass = RewritePass::Filter;
            self.at = 0;
            self.requested = 0;
        }
        self.cleaner = Some(cleaner);
        Ok(())
    }

    fn next_segment(&mut self) {
        self.at += 1;
        if self.at == self.old.len() {
            self.roll();
        }
    }

    fn roll(&mut self) {
        if let Some((mut piece, op)) = self.builder.roll() {
            piece.inherit_retention_time(&self.old);
            self.new.push(piece);
            self.unwritten.push(op);
            self.writing += 1;
        }
    }

    /// Returns whether all new segments have been written.
    pub(crate) const fn is_written(&self) -> bool {
        self.at == self.old.len() && self.writing == 0
    }

    /// Replaces the old segments in `image` with the new ones.
    pub(crate) fn finish(self, image: &mut BucketLogImage) -> UploadedSegments {
        let Self { leadership, new, cleaner, .. } = self;
        let end = new.last().expect("compaction keeps the last batch, even if it is empty").end;
        image.replace(leadership.partition, &new);
        let segments = new.iter().map(|piece| piece.remote_file(leadership.partition)).collect();
        let Some(mut cleaner) = cleaner else {
            mark!(BucketPiecesMerged);
            return UploadedSegments { leadership, segments, end, aborted: None };
        };
        mark!(BucketLogCompacted);
        image.drop_log_state_ref();
        let prefix = &mut image.prefix;
        let left = cleaner.take_aborted();
        let below = prefix.log_state.aborted.partition_point(|one| one.last_offset < end);
        prefix.log_state.aborted.splice(..below, left.iter().copied());
        prefix.clean_end = cleaner.clean_end();
        prefix.holes_end = prefix.holes_end.max(end);
        UploadedSegments { leadership, segments, end, aborted: Some(left) }
    }
}

/// Returns the number of segments to compact and the plan for the cleaner.
fn plan_compaction(
    image: &BucketLogImage,
    log: &Partition,
    policy: &SizePolicy,
    unreadable: &[Offset],
) -> Option<(usize, CleanPlan)> {
    let prefix = &image.prefix;
    let map_bytes_max = policy.map_bytes_max?;
    // A compaction rewrites the log from its start, so it must end before an unreadable segment.
    let first_unreadable = prefix.segments.iter().find(|it| unreadable.contains(&it.base));
    let readable_end = first_unreadable.map_or(prefix.end, |segment| segment.base);
    // Check this first, because rebuilding the producer state is more expensive.
    policy.segments_to_compact(image, log, readable_end)?;
    // A new leader starts from the log state of the flushed prefix, so the new segments must be
    // consistent with that state.
    let expiry = policy.producer_expiry();
    let at_prefix_end = prefix.log_state.partition(log.id(), image.log_start, prefix.end, expiry);
    let bound = at_prefix_end.last_stable_offset().min(readable_end);
    let count = policy.segments_to_compact(image, log, bound)?;
    let start = prefix.segments[0].base;
    let end = prefix.segments[count - 1].end;
    let (remembered, fenced) = at_prefix_end.remembered();
    let plan = CleanPlan {
        now_ms: policy.now_ms,
        delete_retention_ms: log.config().delete_retention_ms,
        first_dirty: prefix.clean_end.max(start).max(image.log_start),
        start,
        end,
        holes_end: prefix.holes_end,
        aborted: at_prefix_end.aborted_in(0, end),
        remembered,
        fenced,
        map_bytes_max,
    };
    (plan.first_dirty < end).then_some((count, plan))
}
