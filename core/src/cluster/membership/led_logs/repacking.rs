//! Runs the repacks of shared objects, one after the other and each as a series of jobs.
//!
//! A shared object belongs to the incarnation that wrote it, and exists as long as a log needs that
//! incarnation's journal. A new leader therefore copies its segments out of the objects of earlier
//! leaders before it releases their journals.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::ops::Bound;

use verdict_collections::{ChunkMap, ChunkSet};

use super::LedLogs;
use crate::cluster::keys::SharedObjectId;
use crate::cluster::logs::repack::{RepackJob, RepackOpKind, SegmentGroup};
use crate::cluster::logs::segment_download::{SegmentProblem, UnreadableSegment};
use crate::cluster::logs::shared_registry::Repack;
use crate::cluster::membership::OpenPartitionMap;
use crate::cluster::membership::RetriedOpKind;
use crate::cluster::membership::outbox::Outbox;
use crate::cluster::membership::view::ClusterView;
use crate::cluster::{BucketOutcome, Leadership, MembershipEvent, UploadedSegments};
use crate::outstanding::OutstandingWork;

/// The maximum number of jobs in progress. Each holds about one shared object in memory.
const JOBS_MAX: usize = 4;

/// The repacks of an incarnation.
#[derive(Clone, Debug, Default)]
pub(super) struct RepackScheduler {
    /// Whether to plan again once the planned repacks are complete.
    pub(super) is_due: bool,
    /// Whether a log of this incarnation may reference a shared object of another.
    pub(super) has_inherited: bool,
    /// The repack in progress, followed by those that wait.
    planned: VecDeque<Repack>,
    /// The last log that the repack in progress has examined.
    cursor: Option<Leadership>,
    jobs: ChunkMap<u64, RepackJob>,
    /// The logs of those jobs. They are not compacted or merged meanwhile.
    pub(super) busy: ChunkSet<Leadership>,
    /// The damaged objects that have been logged.
    logged: ChunkSet<SharedObjectId>,
}

impl RepackScheduler {
    /// Takes a job that has completed its reads or its writes.
    fn take_ready_job(&mut self) -> Option<(u64, RepackJob)> {
        let (&number, _) = self.jobs.iter().find(|(_, job)| job.is_read() || job.is_written())?;
        Some((number, self.jobs.remove(&number)?))
    }

    pub(super) fn count_outstanding(&self, work: &mut OutstandingWork) {
        work.add("repack jobs", self.jobs.len());
        work.add(
            "pending copies from shared objects of earlier leaders",
            self.has_inherited.into(),
        );
    }
}

impl LedLogs {
    /// Advances the jobs in progress, and starts the next ones.
    pub(super) fn advance_repacks(
        &mut self,
        open: &OpenPartitionMap,
        view: &ClusterView,
        out: &mut Outbox,
    ) {
        while let Some((number, mut job)) = self.repacker.take_ready_job() {
            if job.is_written() {
                self.finish_repack_job(job, view, out);
                continue;
            }
            let last_number = &mut self.checkpointer.shared.last_number;
            job.build(view.writer(), last_number, &view.config.policy, |it| view.leads(it));
            self.repacker.jobs.insert(number, job);
        }
        while self.repacker.jobs.len() < JOBS_MAX {
            if self.repacker.planned.is_empty() && self.repacker.is_due {
                self.repacker.is_due = false;
                self.plan_repacks(view);
            }
            let groups = self.next_groups(open, view);
            if !groups.is_empty() {
                self.repacker.busy.extend(groups.iter().map(|group| group.leadership));
                let number = out.next_number();
                self.repacker.jobs.insert(number, RepackJob::new(groups, &view.config.policy));
            } else if self.repacker.jobs.is_empty() && !self.repacker.planned.is_empty() {
                // The first repack has examined every log, and its last job has ended.
                self.repacker.planned.pop_front();
                self.repacker.cursor = None;
                self.update_inherited(view);
            } else {
                break;
            }
        }
        for (number, job) in &mut self.repacker.jobs {
            while let Some((kind, op)) = job.poll_op() {
                out.retries.push(RetriedOpKind::Repack(*number, kind), op);
            }
        }
    }

    fn update_inherited(&mut self, view: &ClusterView) {
        let own = view.writer();
        // This includes logs that are being handed over: a `Checkpointed` entry can precede their
        // `Move` entry, and then releases their earlier journals too.
        let current =
            self.logs.iter().filter(|(leadership, _)| view.state.is_current(**leadership));
        self.repacker.has_inherited = self.repacker.has_inherited
            && current.flat_map(|(_, image)| image.shared_ranges()).any(|(id, _)| id.owner != own);
    }

    fn plan_repacks(&mut self, view: &ClusterView) {
        let own = view.writer();
        let shared = &mut self.checkpointer.shared;
        if self.repacker.has_inherited {
            self.repacker.planned.push_back(shared.plan_inherited(own));
        }
        self.repacker.planned.extend(shared.plan(&self.logs, &view.config.policy));
    }

    /// Returns the groups of the next job. A log that is being loaded or rewritten is left to a
    /// later repack, and so are the groups of a log that exceed the size of a job.
    fn next_groups(&mut self, open: &OpenPartitionMap, view: &ClusterView) -> Vec<SegmentGroup> {
        let policy = view.config.policy;
        let mut groups = Vec::new();
        let mut bytes = 0;
        let after = |cursor: Option<_>| {
            (cursor.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded)
        };
        while bytes < policy.shared_object_bytes_max()
            && let Some(Repack { sources, .. }) = self.repacker.planned.front()
            && let Some((&leadership, _)) = self.logs.range(after(self.repacker.cursor)).next()
        {
            self.repacker.cursor = Some(leadership);
            if view.leads(leadership)
                && !self.rewriter.is_running(leadership)
                && let (Some(image), Some(log)) =
                    (self.logs.get_mut(&leadership), open.get(&leadership.partition))
            {
                image.drop_shared_log_state(|id| sources.contains(id));
                let limit = bytes + policy.shared_object_bytes_max();
                for group in SegmentGroup::plan(leadership, image, log, sources, &policy) {
                    if bytes < limit {
                        bytes += group.bytes();
                        groups.push(group);
                    }
                }
            }
        }
        groups
    }

    pub(in crate::cluster::membership) fn on_repack_result(
        &mut self,
        job: u64,
        kind: RepackOpKind,
        outcome: BucketOutcome,
    ) {
        if let Some(job) = self.repacker.jobs.get_mut(&job) {
            job.on_result(kind, outcome);
        }
    }

    /// Replaces the old segments of the logs that this incarnation still leads.
    fn finish_repack_job(&mut self, job: RepackJob, view: &ClusterView, out: &mut Outbox) {
        for group in &job.groups {
            self.repacker.busy.remove(&group.leadership);
        }
        for (leadership, unreadable) in job.unreadable {
            self.report_unreadable(leadership, unreadable, view, out);
        }
        let mut uploaded = Vec::new();
        for (leadership, segment) in job.segments {
            let id = leadership.partition;
            let leads = view.leads(leadership);
            if let Some(image) = self.logs.get_mut(&leadership)
                && leads
            {
                image.replace(id, &[segment]);
                let segments = Vec::from([segment.remote_file(id)]);
                let end = segment.end;
                uploaded.push(UploadedSegments { leadership, segments, end, aborted: None });
                self.rewriter.candidates.insert(leadership);
            } else if segment.shared.is_none() {
                self.checkpointer.delete_unreferenced(segment.key(id));
            } else {
                self.checkpointer.is_awaited = true;
            }
        }
        let run = self.repacker.planned.front().map(|repack| repack.target);
        self.checkpointer.shared.add(&job.objects, run);
        if !uploaded.is_empty() {
            self.repacker.is_due = true;
            out.notify_broker(MembershipEvent::SegmentsUploaded(uploaded));
        }
    }

    fn report_unreadable(
        &mut self,
        leadership: Leadership,
        UnreadableSegment { segment, problem }: UnreadableSegment,
        view: &ClusterView,
        out: &mut Outbox,
    ) {
        // Retention may have deleted the segment in the meantime.
        let is_needed = self.logs.get(&leadership).is_some_and(|it| it.log_start < segment.end);
        if !is_needed || !view.leads(leadership) {
            return;
        }
        if problem == SegmentProblem::Corrupt {
            out.notify_broker(MembershipEvent::SegmentCorrupt(leadership.partition, segment.base));
        }
        let Some(shared) = segment.shared else { return };
        let is_first_report = self.repacker.logged.insert(shared.object);
        if is_first_report {
            tracing::warn!(
                object = segment.key(leadership.partition),
                problem = problem.text(),
                "failed to copy a segment from a shared object; run `verdict check`"
            );
        }
    }
}
