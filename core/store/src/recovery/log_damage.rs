//! Handles and reports the damage that the recovery of one log finds.

use alloc::boxed::Box;
use alloc::format;
use alloc::vec::Vec;

use verdict_collections::ChunkSet;

use super::log::{LogRecovery, LogRecoveryStep};
use super::plan::LogOrigin;
use super::resumable_step::{StepInterrupt, StepResults};
use crate::config::StoreConfig;
use crate::damage::{Damage, DamageKind, Impact};
use crate::files::{self, LogFileKind};
use crate::inspection::SegmentInspection;
use crate::io::{FileOp, FilePath, IoQueue};
use crate::journal::frame::JournalEntry;
use crate::log::LogDirState;
use crate::log::walk::SegmentSpan;
use crate::types::{Offset, PartitionId};
use verdict_txn::invariants::impossible;

/// What is wrong with a log's files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct LogFindings {
    reports: Vec<Damage>,
    /// The segments that were inspected because the scan found an invalid batch.
    pub(super) inspected: ChunkSet<usize>,
    /// The bytes after the checkpointed end of the log, which recovery has removed.
    pub(super) removed_bytes: u64,
    /// Whether the indexes of the segment that is being loaded are missing or corrupt.
    pub(super) lacks_indexes: bool,
    pub(super) lacks_partition_metadata: bool,
    pub(super) is_not_imported: bool,
}

/// The part of a segment that recovery inspects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum InspectionScope {
    /// All that the checkpoint includes.
    Checkpointed,
    /// The checkpointed batches from this one on. The journal's tail has their copies until recovery
    /// reuses its files.
    InJournal { offset: Offset, position: u64 },
    /// The whole segment, because the scan has found an invalid batch in it.
    Scanned,
}

impl LogRecovery {
    pub(super) fn begin_inspection(
        &mut self,
        at: usize,
        scope: InspectionScope,
        config: &StoreConfig,
    ) {
        let image = &self.plan.image;
        let segment = image.segments[at];
        let end = image.segments.get(at + 1).map_or(image.log_end, |next| next.base);
        // The batches after the checkpoint's end are only rewritten before the scan.
        let (size, end) = if scope == InspectionScope::Scanned {
            (self.sizes[at], end)
        } else {
            (segment.size, end.min(self.log.durable.end))
        };
        let (start, position) = match scope {
            InspectionScope::InJournal { offset, position } => (offset, position),
            InspectionScope::Checkpointed | InspectionScope::Scanned => (segment.base, 0),
        };
        let path = LogFileKind::Log.path(&self.dir, segment.base);
        let span = SegmentSpan { path, size, offsets: start..end, holes_end: image.cleaned_to };
        let other = self.log.other_copy();
        // A checkpoint can include batches of later turns. Without syncs, only recovery knows that those
        // turns have succeeded.
        let tail = self.plan.entries.iter().filter_map(|entry| match entry {
            JournalEntry::Append { block, .. } => Some(block),
            _ => None,
        });
        let uncompacted = span.offsets.start.max(span.holes_end)..span.offsets.end;
        let copies =
            tail.filter(|it| uncompacted.contains(&it.header.base_offset) && !it.is_damaged());
        let inspection = SegmentInspection::new(span, other, config.scan_chunk_bytes);
        let inspection = Box::new(inspection.starting_at(position).with_copies(copies.cloned()));
        self.step = LogRecoveryStep::Inspect { inspection, segment: at, scope };
    }

    /// Returns the end of a segment that both the checkpoint and the journal's tail include. They
    /// overlap because a checkpoint visits the logs while turns go on.
    pub(super) fn part_in_journal(&self, at: usize) -> Option<InspectionScope> {
        let image = &self.plan.image;
        let segment = image.segments[at];
        let next = image.segments.get(at + 1).map_or(Offset::MAX, |next| next.base);
        let mut offset = next.min(self.log.durable.end);
        // Compaction has changed the sizes of the batches below this offset.
        let lowest = segment.base.max(image.cleaned_to);
        if offset <= lowest.max(self.journal_begins()?) {
            return None;
        }
        let mut position = segment.size;
        let mut scope = None;
        for entry in self.plan.entries.iter().rev() {
            let (offsets, size) = match entry {
                JournalEntry::Append { block, .. } => {
                    (block.header.base_offset..block.end(), block.size())
                }
                JournalEntry::Refer { at, .. } => (at.base_offset..at.end, at.size),
                _ => continue,
            };
            if offsets.end == offset && offsets.start >= lowest {
                (offset, position) = (offsets.start, position.checked_sub(size)?);
                if matches!(entry, JournalEntry::Append { .. }) {
                    scope = Some(InspectionScope::InJournal { offset, position });
                }
            }
        }
        scope
    }

    /// Performs the next operation of the inspection, or acts on its result.
    pub(super) fn inspect(&mut self, steps: &mut StepResults) -> Result<(), StepInterrupt> {
        let LogRecoveryStep::Inspect { inspection, segment: at, scope } = &mut self.step else {
            impossible("recovery is at another step");
            return Ok(());
        };
        if let Some(op) = inspection.next_op() {
            let result = steps.run(|steps| steps.attempt(op.clone()))?;
            return inspection.on_result(result).map_err(|error| StepInterrupt::Failed(op, error));
        }
        let at = *at;
        let is_scanning = *scope == InspectionScope::Scanned;
        // Damage without a copy is left to the reads, as in the parts that recovery does not verify.
        let must_be_whole = !matches!(scope, InspectionScope::InJournal { .. });
        self.findings.reports.extend(inspection.reports(&self.plan.topic, Impact::Unreadable));
        let Some(first) = inspection.damaged.first().filter(|_| must_be_whole) else {
            if is_scanning {
                self.begin_scan();
            } else {
                self.segment_loaded(at);
            }
            return Ok(());
        };
        // The snapshot has the state that a closed segment contributed, so the log can be served.
        let is_closed = at + 1 < self.plan.image.segments.len();
        if is_closed && !is_scanning && self.plan.id != PartitionId::METADATA {
            self.log.set_damaged(inspection.span(), &inspection.damaged);
        } else {
            let base = inspection.span().offsets.start;
            let problem = first.problem(&inspection.span().path);
            self.corruption.get_or_insert_with(|| format!("segment {base} {problem}"));
        }
        self.step =
            if is_scanning { LogRecoveryStep::End } else { LogRecoveryStep::Segment(at + 1) };
        Ok(())
    }

    /// Continues after a segment whose batches are all there.
    pub(super) fn segment_loaded(&mut self, at: usize) {
        if self.findings.lacks_indexes {
            self.needs_scan = true;
            let path = LogFileKind::Index.path(&self.dir, self.plan.image.segments[at].base);
            let problem = "or its time index is missing or corrupt and is rebuilt";
            self.report(Damage::new(path, problem, Impact::Recovered));
        }
        self.step = LogRecoveryStep::Segment(at + 1);
    }

    pub(super) fn report_rebuilt(&mut self, path: &FilePath) {
        self.report(Damage::new(path, "is missing or corrupt and is rebuilt", Impact::Recovered));
    }

    /// Reports that a log without a checkpoint entry is truncated.
    pub(super) fn report_truncation(&mut self, at: usize, position: u64) {
        let path = LogFileKind::Log.path(&self.dir, self.log.segments[at].base);
        let problem = format!(
            "has no valid batch at byte {position}, so the log was truncated there and continues from the journal"
        );
        self.report(Damage::new(path, problem, Impact::Discarded));
    }

    fn report(&mut self, damage: Damage) {
        self.findings.reports.push(damage.in_partition(&self.plan.topic));
    }

    /// Returns how many of the removed bytes the journal does not write again.
    fn unexplained_bytes(&self) -> u64 {
        if self.findings.removed_bytes == 0 {
            return 0;
        }
        let end = self.plan.image.log_end;
        let replayed = self.plan.entries.iter().filter_map(|entry| match entry {
            JournalEntry::Append { block, .. } if block.end() > end => Some(block.size()),
            _ => None,
        });
        self.findings.removed_bytes.saturating_sub(replayed.sum())
    }

    /// Restores the directory and `partition.metadata`, if they are missing.
    pub(super) fn complete_directory(&self, steps: &mut StepResults) -> Result<(), StepInterrupt> {
        let dir = FilePath::from(self.dir.as_str());
        if self.findings.lacks_partition_metadata {
            let path = files::path_in_dir(&self.dir, files::PARTITION_METADATA);
            let data = alloc::vec![files::partition_metadata(self.plan.id.topic_id).into()];
            drop(steps.attempt(FileOp::CreateFolder { folder: dir })?);
            drop(steps.attempt(FileOp::Write {
                path,
                position: 0,
                data,
                sync: false,
                lane: IoQueue::Data,
            })?);
        }
        Ok(())
    }

    /// Records the changes to the directory for the next checkpoint, and reports them.
    pub(super) fn report_directory(&mut self) {
        if self.findings.lacks_partition_metadata {
            self.log.dir.state = LogDirState::Present { durable: false };
            self.report_rebuilt(&files::path_in_dir(&self.dir, files::PARTITION_METADATA));
        }
        self.log.durable.truncated =
            (self.findings.removed_bytes > 0).then(|| self.log.active().base);
        if let bytes @ 1.. = self.unexplained_bytes() {
            let end = self.journal.map_or(0, |(_, end)| end).max(self.plan.image.log_end);
            let problem = format!(
                "had {bytes} bytes after the last turn in the journal, which were discarded"
            );
            self.report(
                Damage::new(&self.dir, problem, Impact::Discarded).at_offsets(end..Offset::MAX),
            );
        }
    }

    /// Takes the log offline if the only copy of one of its batches in the journal is corrupt.
    pub(super) fn check_journal_batches(&mut self) {
        for entry in &self.plan.entries {
            let JournalEntry::Append { block, .. } = entry else { continue };
            if block.is_damaged() {
                let problem = "had the only copy of these records, and it is corrupt";
                let damage = Damage::new("the journal", problem, Impact::Offline);
                let damage = damage.at_offsets(block.header.base_offset..block.end());
                self.findings.reports.push(damage.in_partition(&self.plan.topic));
                self.corruption.get_or_insert_with(|| "a batch in the journal is corrupt".into());
            }
        }
    }

    /// Returns the reports, with the impact that the outcome for the log gives them.
    pub(super) fn take_reports(&mut self) -> Vec<Damage> {
        let mut reports = core::mem::take(&mut self.findings.reports);
        let Some(reason) = &self.corruption else { return reports };
        // Nothing is rebuilt in a log that stays offline.
        reports.retain(|damage| damage.impact != Impact::Recovered || damage.offsets.is_some());
        let unreadable = reports.iter_mut().filter(|damage| damage.impact == Impact::Unreadable);
        unreadable.for_each(|damage| damage.impact = Impact::Offline);
        if reports.iter().all(|damage| damage.impact != Impact::Offline) {
            let end =
                if self.plan.origin == LogOrigin::Files { Offset::MAX } else { self.log.log_end };
            let mut damage =
                Damage::new(&self.dir, format!("cannot be recovered: {reason}"), Impact::Offline);
            if self.findings.is_not_imported {
                damage = damage.of_kind(DamageKind::NotImported);
            }
            reports.push(damage.in_partition(&self.plan.topic).at_offsets(self.log.log_start..end));
        }
        reports
    }
}
