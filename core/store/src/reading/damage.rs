//! Handles a read that finds corruption. The read waits while its segment is inspected, and is then
//! repeated: it succeeds if the segment was restored or the damage is in another batch.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::PendingRead;
use super::request::ReadRequest;
use crate::config::StoreConfig;
use crate::damage::probe::DamageProbe;
use crate::damage::rereads::FailedSegment;
use crate::damage::{Damage, DamageLog, Impact};
use crate::events::{ReadId, ReadOutcome, StorageError};
use crate::inspection::SegmentInspection;
use crate::io::{FileError, FileOp, FilePath, FileResult};
use crate::log::damaged::OtherCopy;
use crate::log::registry::{DamageState, LogRegistry};
use crate::log::walk::SegmentSpan;
use crate::mark;
use crate::outbox::StoreOutbox;
use crate::reading::LogReader;
use crate::types::{Offset, PartitionId};
use crate::{FileOpPurpose, Store};
use verdict_txn::invariants::impossible;

/// Why a segment could not be read.
#[derive(Clone, Copy)]
enum ReadProblem {
    Corrupt,
    Missing,
    Io,
}

#[derive(Clone, Debug)]
pub(super) struct PendingInspection {
    id: PartitionId,
    /// The log's number and replacement count. If either changes, the file is no longer the same.
    version: (u64, u32),
    /// If set, the inspection begins only once this finds that the known damage has changed.
    probe: Option<DamageProbe>,
    inspection: SegmentInspection,
    reads: Vec<(ReadId, ReadRequest)>,
}

impl Store {
    /// Returns the damage found since startup.
    #[must_use]
    pub const fn damage(&self) -> &DamageLog {
        &self.logs.damage.log
    }

    #[doc(hidden)]
    pub const fn damage_mut(&mut self) -> &mut DamageLog {
        &mut self.logs.damage.log
    }

    pub(crate) fn reread_failed_segments(&mut self) {
        for failed in core::mem::take(&mut self.logs.damage.rereads.segments) {
            let Some(log) = self.logs.by_id.get(&failed.log) else { continue };
            let span = log.span_at(failed.base, failed.path.is_object());
            // A compaction or a merge has read the segment meanwhile, and replaced it.
            if span.as_ref().is_none_or(|span| span.path != failed.path) {
                self.logs.damage.log.resolve(&log.topic, |damage| is_about(damage, &failed));
            }
            if let Some(span) = span {
                let Self { reads, config, logs, out, .. } = self;
                reads.inspect(failed.log, span, None, config, logs, out);
            }
        }
    }

    pub(crate) fn probe_known_damage(&mut self) {
        for id in core::mem::take(&mut self.logs.damage.rereads.damaged_logs) {
            let Some(log) = self.logs.by_id.get_mut(&id) else { continue };
            for span in log.damaged_spans() {
                self.logs.damage.rereads.damaged_logs.insert(id);
                self.reads.probe(id, span, &self.config, &mut self.logs, &mut self.out);
            }
        }
    }

    /// Inspects a remote segment that another reader has found corrupt, unless its damage is known.
    #[doc(hidden)]
    pub fn inspect_remote_segment(&mut self, id: PartitionId, base: Offset) {
        if let Some(log) = self.logs.by_id.get(&id)
            && let Some(span) = log.span_at(base, true)
            && log.damage_in(&span.path).next().is_none()
        {
            self.reads.inspect(id, span, None, &self.config, &mut self.logs, &mut self.out);
        }
    }

    /// Records that a read of this range of an object returned invalid bytes.
    #[doc(hidden)]
    pub fn suspect_download(&mut self, path: &FilePath) {
        self.logs.damage.suspect_download(path);
    }

    /// Returns a range of an object that must be removed from the caches before the next read.
    #[doc(hidden)]
    pub fn poll_suspect_download(&mut self) -> Option<FilePath> {
        self.logs.damage.suspect_downloads.pop()
    }

    /// Declares that the local segments are a cache. Corruption in them is then reported through
    /// [`Store::poll_corrupt_cache`].
    #[doc(hidden)]
    pub const fn use_as_cache(&mut self) {
        self.logs.damage.is_cache = true;
    }

    /// Returns a log whose cached segments must be replaced.
    #[doc(hidden)]
    pub fn poll_corrupt_cache(&mut self) -> Option<PartitionId> {
        self.logs.damage.corrupt_caches.pop()
    }
}

impl DamageState {
    pub(super) fn suspect_download(&mut self, path: &FilePath) {
        if path.object_range().is_some() {
            self.suspect_downloads.push(path.clone());
        }
    }
}

impl PendingInspection {
    fn next_op(&mut self) -> Option<FileOp> {
        match &mut self.probe {
            Some(probe) => probe.next_op(),
            None => self.inspection.next_op(),
        }
    }
}

impl LogReader {
    /// Handles a read that found an invalid batch or a file that is too short.
    pub(super) fn on_corrupt_read(
        &mut self,
        read_id: ReadId,
        read: &PendingRead,
        config: &StoreConfig,
        logs: &mut LogRegistry,
        out: &mut StoreOutbox,
    ) {
        mark!(ReadCorrupt);
        let log = logs.by_id.get(&read.id);
        let span = log.and_then(|log| log.span_at(read.segment, read.remote_path.is_some()));
        match span {
            Some(span) if !read.is_repeated => {
                self.inspect(read.id, span, Some((read_id, read.request)), config, logs, out);
            }
            _ => {
                logs.on_failed_read(
                    read_id,
                    read,
                    StorageError::Corrupt,
                    ReadProblem::Corrupt,
                    out,
                );
            }
        }
    }

    /// Handles a read whose file operation failed.
    pub(super) fn on_read_error(
        &mut self,
        read_id: ReadId,
        read: &PendingRead,
        error: FileError,
        config: &StoreConfig,
        logs: &mut LogRegistry,
        out: &mut StoreOutbox,
    ) {
        match (error, &read.remote_path) {
            // The segment was deleted meanwhile, or nothing has been written to it yet.
            (FileError::NotFound, None) if read.end == 0 || !logs.by_id.contains_key(&read.id) => {
                out.end_read(read_id, Err(error.into()));
            }
            (FileError::NotFound, None) => self.on_corrupt_read(read_id, read, config, logs, out),
            (FileError::NotFound, Some(_)) if !read.is_repeated => {
                self.on_corrupt_read(read_id, read, config, logs, out);
            }
            (FileError::NotFound, Some(_)) => {
                logs.on_failed_read(read_id, read, error.into(), ReadProblem::Missing, out);
            }
            _ => logs.on_failed_read(read_id, read, error.into(), ReadProblem::Io, out),
        }
    }

    /// Queues the inspection of a segment, optionally with a read to repeat afterwards.
    pub(crate) fn inspect(
        &mut self,
        id: PartitionId,
        span: SegmentSpan,
        read: Option<(ReadId, ReadRequest)>,
        config: &StoreConfig,
        logs: &mut LogRegistry,
        out: &mut StoreOutbox,
    ) {
        let Some(log) = logs.by_id.get(&id) else { return };
        let version = (log.number, log.cleaned.replaced);
        let mut pending = self.inspections.iter_mut().filter(|it| it.probe.is_none());
        if let Some(same) =
            pending.find(|it| it.version == version && it.inspection.span().path == span.path)
        {
            return same.reads.extend(read);
        }
        let other = if logs.damage.is_cache { OtherCopy::None } else { log.other_copy() };
        let epochs = log.epoch_check(&span, logs.damage.is_cache);
        let inspection =
            SegmentInspection::new(span, other, config.scan_chunk_bytes).with_epochs(epochs);
        let reads = read.into_iter().collect();
        let pending = PendingInspection { id, version, probe: None, inspection, reads };
        self.enqueue(pending, config, logs, out);
    }

    /// Queues an inspection of a segment that takes place if its known damage has changed.
    fn probe(
        &mut self,
        id: PartitionId,
        span: SegmentSpan,
        config: &StoreConfig,
        logs: &mut LogRegistry,
        out: &mut StoreOutbox,
    ) {
        let Some(log) = logs.by_id.get(&id) else { return };
        if self.inspections.iter().any(|it| it.inspection.span().path == span.path) {
            return;
        }
        let version = (log.number, log.cleaned.replaced);
        let probe = DamageProbe::new(&span, log.damage_in(&span.path));
        let inspection = SegmentInspection::new(span, OtherCopy::None, config.scan_chunk_bytes);
        let pending = PendingInspection { id, version, probe, inspection, reads: Vec::new() };
        self.enqueue(pending, config, logs, out);
    }

    fn enqueue(
        &mut self,
        pending: PendingInspection,
        config: &StoreConfig,
        logs: &mut LogRegistry,
        out: &mut StoreOutbox,
    ) {
        self.inspections.push_back(Box::new(pending));
        if self.inspections.len() == 1 {
            self.continue_inspections(config, logs, out);
        }
    }

    pub(crate) fn on_inspection_result(
        &mut self,
        result: FileResult,
        config: &StoreConfig,
        logs: &mut LogRegistry,
        out: &mut StoreOutbox,
    ) {
        let Some(first) = self.inspections.front_mut() else {
            return impossible("no inspection is in progress");
        };
        if let Some(probe) = &mut first.probe {
            let has_changed = probe.on_result(result);
            if has_changed {
                first.probe = None;
            }
        } else if let Err(error) = first.inspection.on_result(result)
            && let Some(failed) = self.inspections.pop_front()
        {
            if let Some(log) = logs.by_id.get(&failed.id) {
                let span = failed.inspection.span();
                logs.damage.rereads.segments.insert(failed_segment(failed.id, span));
                let damage = Damage::new(&span.path, "returned an I/O error", Impact::Unreadable);
                logs.damage
                    .log
                    .report(damage.in_partition(&log.topic).at_offsets(span.offsets.clone()));
            }
            failed.reads.into_iter().for_each(|(id, _)| out.end_read(id, Err(error.into())));
        }
        self.continue_inspections(config, logs, out);
    }

    fn continue_inspections(
        &mut self,
        config: &StoreConfig,
        logs: &mut LogRegistry,
        out: &mut StoreOutbox,
    ) {
        while let Some(first) = self.inspections.front_mut() {
            let is_current = logs.by_id.get(&first.id).is_some_and(|log| {
                (log.number, log.cleaned.replaced) == first.version
                    && log.log_start < first.inspection.span().offsets.end
            });
            if let Some(op) = first.next_op()
                && is_current
            {
                // Each walk over a remote segment, and each read of a probe, begins at position 0.
                if let FileOp::Read { path, position: 0, .. } = &op {
                    logs.damage.suspect_download(path);
                }
                out.emit(FileOpPurpose::Inspection, op);
                return;
            }
            let Some(done) = self.inspections.pop_front() else {
                return impossible("no inspection is in progress");
            };
            if is_current && done.probe.is_none() {
                logs.record_inspection(done.id, &done.inspection);
            } else if !is_current {
                logs.reread_if_reported(failed_segment(done.id, done.inspection.span()));
            }
            for (read_id, request) in done.reads {
                match self.read_as(read_id, done.id, request, config, logs, out) {
                    ReadOutcome::Ready(found) => out.end_read(read_id, Ok(found)),
                    ReadOutcome::Error(error) => out.end_read(read_id, Err(error)),
                    ReadOutcome::Pending(_) => {
                        self.pending.entry(read_id).and_modify(|it| it.is_repeated = is_current);
                    }
                }
            }
        }
    }
}

impl LogRegistry {
    fn on_failed_read(
        &mut self,
        id: ReadId,
        read: &PendingRead,
        error: StorageError,
        problem: ReadProblem,
        out: &mut StoreOutbox,
    ) {
        if let Some(log) = self.by_id.get(&read.id)
            && let Some(span) = log.span_at(read.segment, read.remote_path.is_some())
        {
            self.damage.rereads.segments.insert(failed_segment(read.id, &span));
            let (text, start) = match problem {
                ReadProblem::Corrupt => ("is corrupt", read.request.offset),
                ReadProblem::Missing => ("is missing", span.offsets.start),
                ReadProblem::Io => ("returned an I/O error", read.request.offset),
            };
            let damage = Damage::new(span.path.display_name(), text, Impact::Unreadable);
            self.damage
                .log
                .report(damage.in_partition(&log.topic).at_offsets(start..span.offsets.end));
        }
        out.end_read(id, Err(error));
    }

    /// Repeats an inspection that a change of the log has cancelled, if a report still awaits its result.
    fn reread_if_reported(&mut self, segment: FailedSegment) {
        let Some(log) = self.by_id.get(&segment.log) else { return };
        let mut reports = self.damage.log.since(0);
        if reports.any(|it| it.partition.as_ref() == Some(&log.topic) && is_about(it, &segment)) {
            self.damage.rereads.segments.insert(segment);
        }
    }

    /// Withdraws the reports for an offset that has now been read successfully.
    pub(super) fn on_successful_read(&mut self, read: &PendingRead) {
        let Some(log) = self.by_id.get(&read.id) else { return };
        let offset = read.request.offset;
        // A read of a cached segment says nothing about the remote one.
        if log.is_damaged_at(offset) {
            return;
        }
        self.damage.log.resolve(&log.topic, |damage| {
            damage.impact == Impact::Unreadable
                && damage.offsets.as_ref().is_some_and(|offsets| offsets.contains(&offset))
        });
    }

    fn record_inspection(&mut self, id: PartitionId, inspection: &SegmentInspection) {
        let Some(log) = self.by_id.get_mut(&id) else { return };
        self.damage.rereads.failing_since = None;
        let path: &FilePath = &inspection.span().path;
        let is_cached = self.damage.is_cache && !path.is_object();
        let impact = if is_cached { Impact::Recovered } else { Impact::Unreadable };
        self.damage.log.resolve(&log.topic, |damage| {
            let is_known = |range: &crate::log::walk::DamagedRange| {
                damage.offsets.as_ref() == Some(&range.offsets)
            };
            // A shared object can hold several segments of the log.
            let is_inspected = |offsets: &core::ops::Range<_>| {
                let span = &inspection.span().offsets;
                !path.is_object() || (offsets.start < span.end && span.start <= offsets.end)
            };
            damage.file == path.display_name()
                && damage.offsets.as_ref().is_none_or(is_inspected)
                && !inspection.damaged.iter().any(is_known)
        });
        let start = log.log_start;
        let reports = inspection.reports(&log.topic, impact).into_iter();
        for damage in reports.filter(|it| it.offsets.as_ref().is_none_or(|it| it.end > start)) {
            self.damage.log.report(damage);
        }
        if is_cached && !inspection.damaged.is_empty() {
            self.damage.corrupt_caches.push(id);
        }
        log.set_damaged(inspection.span(), &inspection.damaged);
        if !inspection.damaged.is_empty() {
            self.damage.rereads.damaged_logs.insert(id);
        }
    }
}

/// Returns whether a report of a log says that this segment cannot be read.
fn is_about(damage: &Damage, segment: &FailedSegment) -> bool {
    // A shared object can hold several segments of the log.
    let may_be_earlier = damage.offsets.as_ref().is_some_and(|it| it.end <= segment.base);
    damage.impact == Impact::Unreadable
        && damage.file == segment.path.display_name()
        && !may_be_earlier
}

fn failed_segment(log: PartitionId, span: &SegmentSpan) -> FailedSegment {
    FailedSegment { log, base: span.offsets.start, path: span.path.clone() }
}
