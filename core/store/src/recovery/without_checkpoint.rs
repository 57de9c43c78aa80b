//! Recovers a log that is known only from its files, because both checkpoint files were lost or the
//! directory was copied in. The log is truncated at the first invalid batch if the journal
//! continues from there or nothing follows. A checkpoint entry is then built for it.

use alloc::format;
use alloc::string::String;

use super::log::{LogRecovery, LogRecoveryStep, REFERENCED_BATCH_MISSING, end_of};
use super::plan::LogOrigin;
use super::resumable_step::{StepInterrupt, StepResults};
use super::scan_dir::{ScannedLog, reconcile_leader_epochs};
use super::scanned_batches::EpochRange;
use crate::files::{LogFileKind, SEGMENT_KINDS};
use crate::io::FileOp;
use crate::journal::frame::JournalEntry;
use crate::log::segment::Segment;
use crate::mark;
use crate::types::Offset;

impl LogRecovery {
    /// Initializes the log from the scan of its directory.
    pub(super) fn init_from_scan(&mut self, found: ScannedLog) {
        let ScannedLog { segments, begin, leader_epochs, cleaned_to, log_start } = found;
        self.log.durable.leader_epochs = leader_epochs;
        self.log.cleaned.holes_end = cleaned_to;
        self.log.durable.log_start = log_start;
        self.log.log_start = begin;
        self.log.segments = segments.iter().map(|(base, _)| Segment::new(*base)).collect();
        self.sizes = segments.into_iter().map(|(_, size)| size).collect();
        if self.sizes.is_empty() {
            self.log.segments.push(Segment::new(begin));
            self.sizes.push(0);
        }
        self.log.log_end = self.log.segments.first().map_or(0, |segment| segment.base);
    }

    /// Returns whether the log may be truncated at an invalid batch: the journal must continue from
    /// there, or the batch must be in the last segment. Anything else is corruption.
    pub(super) fn may_truncate(&self, at: usize, position: u64) -> bool {
        let base = self.log.segments[at].base;
        // If the earlier segments are empty, their batches are missing too.
        let end = end_of(&self.tail).unwrap_or(self.log.segments[0].base);
        // Unsynced segments can be lost in any order, so later ones may exist. The journal has all
        // of that data, except for records below the log start offset.
        let needed = end.max(self.log.durable.log_start).max(self.start_offset());
        let continued = self.journal_begins().is_some_and(|offset| offset <= needed);
        let follows = base == end || (self.tail.is_empty() && base <= needed);
        let is_last = at + 1 == self.log.segments.len() && (position > 0 || follows);
        // A crash cannot have torn a batch that precedes a snapshot or the journal's batches. Valid ones
        // may follow it, which `repair` can salvage.
        let snapshot = self.log.durable.snapshots.last().copied();
        let may_be_torn = is_last && self.journal_begins().max(snapshot) <= Some(needed);
        // Directly written batches exist only in the segments.
        let allowed =
            !self.is_ambiguous && self.referenced_end() <= needed && (continued || may_be_torn);
        if allowed && !is_last {
            mark!(RecoveryHoleRefilled);
        }
        allowed
    }

    /// Returns whether the journal has enough batches to write the segments after `at` again.
    pub(super) fn journal_has_all_after(&self, at: usize) -> bool {
        if at + 1 == self.log.segments.len() {
            return true;
        }
        let Some((_, end)) = self.journal else { return false };
        let journal_bytes_from = |base| -> u64 {
            let sizes = self.plan.entries.iter().map(|entry| match entry {
                JournalEntry::Append { block, .. }
                    if (base..end).contains(&block.header.base_offset) =>
                {
                    block.size()
                }
                _ => 0,
            });
            sizes.sum()
        };
        // An interrupted recovery can leave overlapping segments, so each is compared by itself.
        let mut later = self.log.segments.iter().zip(&self.sizes).skip(at + 1);
        let has_all = later.all(|(segment, size)| {
            segment.base <= end && journal_bytes_from(segment.base) >= *size
        });
        if has_all {
            mark!(RecoverySegmentsSuperseded);
        }
        has_all
    }

    /// Returns the end offset of the last batch that the journal only references, or 0 if there is
    /// none.
    pub(super) fn referenced_end(&self) -> Offset {
        self.plan.references.blocks.last().map_or(0, |block| block.at.end)
    }

    /// Truncates the log at `position` in segment `at`.
    pub(super) fn truncate(
        &mut self,
        steps: &mut StepResults,
        at: usize,
        position: u64,
    ) -> Result<(), StepInterrupt> {
        let keeps = at == 0 || position > 0;
        let kept = at + usize::from(keeps);
        let dir = self.dir.as_str();
        let segments = &self.log.segments;
        steps.run(|steps| {
            // Delete from the end, so that a crash does not create a new gap.
            for segment in segments[kept..].iter().rev() {
                for kind in SEGMENT_KINDS {
                    steps.perform(FileOp::Remove { path: kind.path(dir, segment.base) })?;
                }
            }
            if keeps {
                let path = LogFileKind::Log.path(dir, segments[at].base);
                steps.perform(FileOp::Truncate { path, length: position })?;
            }
            Ok(())
        })?;
        mark!(RecoverySegmentCut);
        self.report_truncation(at, position);
        self.log.segments.truncate(kept);
        self.sizes.truncate(kept);
        if let Some(size) = self.sizes.get_mut(at) {
            *size = position;
        }
        self.step = LogRecoveryStep::Scan { segment: at, position, need: 0 };
        Ok(())
    }

    /// Removes the segments of a log that the journal restarts at another offset. The earlier ones
    /// hold only deleted records. If the checkpoint were lost again, the empty later ones would appear
    /// to end the segment that is written there.
    pub(super) fn remove_replaced_segments(
        &self,
        steps: &mut StepResults,
    ) -> Result<(), StepInterrupt> {
        if self.plan.origin != LogOrigin::Files {
            return Ok(());
        }
        let start = self.log.durable.log_start.max(self.start_offset());
        let log_end = end_of(&self.tail).unwrap_or(self.log.log_end);
        let Some(restart) = self.end_by_journal(log_end, start) else { return Ok(()) };
        for (segment, &size) in self.log.segments.iter().zip(&self.sizes).rev() {
            let is_earlier = segment.base < restart && self.corruption.is_none();
            if is_earlier || (segment.base > restart && size == 0) {
                for kind in SEGMENT_KINDS {
                    steps.perform(FileOp::Remove { path: kind.path(&self.dir, segment.base) })?;
                }
            }
        }
        Ok(())
    }

    /// Builds a checkpoint entry from what was scanned.
    pub(super) fn build_image_from_scan(&mut self) {
        self.log.log_end = end_of(&self.tail).unwrap_or(self.log.log_end);
        self.log.durable.leader_epochs = self.epochs_of_batches(&self.log.durable.leader_epochs);
        let start = self.log.durable.log_start.max(self.start_offset());
        if let Some(end) = self.end_by_journal(self.log.log_end, start) {
            self.log.log_end = end;
            self.log.segments = alloc::vec![Segment::new(end)];
            // The older batches cannot be used for producer state, because their transaction
            // markers may be missing.
            self.tail.clear();
            self.applied = None;
        }
        let log_end = self.log.log_end;
        self.log.log_start = start.max(self.log.log_start).min(log_end);
        if start > self.log.log_start {
            // Advance the log start offset after the journal's batches have been appended.
            self.plan.entries.push(JournalEntry::LogStart { id: self.plan.id, offset: start });
        }
        if self.referenced_end() > log_end {
            self.corruption.get_or_insert_with(|| String::from(REFERENCED_BATCH_MISSING));
        }
        let end = log_end.max(self.journal_ends(log_end));
        if let Some(snapshot_offset) =
            self.log.durable.snapshots.last().filter(|snapshot_offset| **snapshot_offset > end)
        {
            let reason = || {
                format!(
                    "the log ends at offset {end}, but has a producer snapshot at offset {snapshot_offset}"
                )
            };
            self.corruption.get_or_insert_with(reason);
        }
        if let Some(begin) = self.journal_begins().filter(|begin| *begin > log_end) {
            let reason = || {
                format!(
                    "the log ends at offset {log_end}, but the journal continues it at offset {begin}"
                )
            };
            self.corruption.get_or_insert_with(reason);
        }
        self.plan.image = self.log.image(None, self.log.durable.leader_epochs.clone());
    }

    /// Returns the log end offset after the journal's batches are appended to a log that ends at
    /// `offset`.
    fn journal_ends(&self, offset: Offset) -> Offset {
        self.journal
            .filter(|(begin, _)| *begin <= offset)
            .map_or(offset, |(_, end)| end.max(offset))
    }

    /// Returns the offset at which the log must restart, if the remaining segments leave a gap
    /// before the log start offset or before the journal's batches.
    fn end_by_journal(&self, log_end: Offset, start: Offset) -> Option<Offset> {
        let begins = self.journal_begins();
        // The end offset came only from the log start offset file.
        let before = |from: &Offset| *from < log_end && self.journal_ends(*from) >= log_end;
        if self.tail.is_empty() && begins.as_ref().is_some_and(before) {
            return begins;
        }
        if start <= log_end || begins.is_some_and(|from| from <= log_end) {
            return None;
        }
        // The remaining segments are below the log start offset. Later data was either deleted or
        // is in the journal, possibly including a batch that contains the log start offset.
        let holds = |from: &Offset| *from <= start && self.journal_ends(*from) > start;
        Some(begins.filter(holds).unwrap_or(start))
    }

    /// Returns the leader epochs according to the batches, including those in the journal.
    pub(super) fn epochs_of_batches(
        &self,
        file: &[(i32, Offset)],
    ) -> alloc::vec::Vec<(i32, Offset)> {
        let appended = self.plan.entries.iter().filter_map(|entry| match entry {
            JournalEntry::Append { block, .. } => Some(EpochRange::from(&block.into())),
            _ => None,
        });
        let applied = self.applied.iter().flat_map(|applied| applied.epochs.iter().copied());
        let ranges = applied.chain(self.tail.iter().map(EpochRange::from)).chain(appended);
        reconcile_leader_epochs(file, ranges.map(|range| (range.epoch, range.base, range.end)))
    }
}
