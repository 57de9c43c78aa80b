//! Restores the state of producers whose records were deleted, when a log is rebuilt from its
//! batches. Such a producer may still retry those records.

use alloc::format;
use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;

use super::log::{LogRecovery, LogRecoveryResult};
use super::resumable_step::{StepInterrupt, StepResults};
use crate::damage::{Damage, Impact, OffsetRange};
use crate::files::LogFileKind;
use crate::journal::frame::JournalEntry;
use crate::mark;
use crate::partition::{LogConfig, Partition, snapshot};
use crate::types::Offset;
use crate::{BatchSummary, RecoveredLog};

/// The size up to which a snapshot of unknown length is read. It fits over a million producers.
const SNAPSHOT_BYTES_MAX: u32 = 256 << 20;

/// The producers of a log's deleted records.
pub(super) struct RestoredProducers {
    pub(super) snapshot: Option<(Offset, Bytes)>,
    /// The deleted offsets whose producers are missing from it.
    unknown: Range<Offset>,
}

impl LogRecovery {
    /// Returns whether the producer state comes from a scan of a log whose start was deleted.
    pub(super) fn may_lack_producers(&self) -> bool {
        !self.trusted
            && (self.log.log_start > 0 || self.log.durable.log_start > 0 || self.start_offset() > 0)
    }

    /// Reads the newest intact snapshot file, if [`Self::restore_producers`] will need it.
    pub(super) fn read_untrusted_snapshot(
        &self,
        steps: &mut StepResults,
    ) -> Result<Option<(Offset, Bytes)>, StepInterrupt> {
        if !self.may_lack_producers() {
            return Ok(None);
        }
        for &offset in self.log.durable.snapshots.iter().rev() {
            let path = LogFileKind::Snapshot.path(&self.dir, offset);
            let bytes = steps.read_all(&path, SNAPSHOT_BYTES_MAX)?;
            if let Some(intact) = bytes.and_then(|bytes| snapshot::intact_prefix(offset, &bytes)) {
                return Ok(Some(intact));
            }
        }
        Ok(None)
    }

    /// Gives the recovered log a snapshot at its first batch, from a snapshot file and the deleted
    /// batches that are still in the journal.
    pub(super) fn restore_producers(
        &self,
        result: &mut LogRecoveryResult,
        snapshot: Option<(Offset, Bytes)>,
    ) {
        let log = &result.recovered;
        let first = log.tail.first().map_or(log.log_end, |batch| batch.header.base_offset);
        let first = self.first_scanned().unwrap_or(first);
        let restored = self.producers_at(first, snapshot, &result.entries);
        if !restored.unknown.is_empty() {
            self.report_lost_producers(result, restored.unknown);
        }
        result.recovered.snapshot = restored.snapshot;
    }

    /// Returns the state of the producers at the log's first batch.
    pub(super) fn producers_at(
        &self,
        first: Offset,
        mut snapshot: Option<(Offset, Bytes)>,
        journal: &[JournalEntry],
    ) -> RestoredProducers {
        let deleted = journaled_batches_before(first, journal);
        let known_from = deleted.first().map_or(first, |batch| batch.header.base_offset);
        let unknown = snapshot.as_ref().map_or(0, |(offset, _)| *offset)..known_from;
        if !unknown.is_empty()
            && let Some((_, bytes)) = &mut snapshot
        {
            *bytes = snapshot::with_lost_batches(bytes).expect("the snapshot was decoded");
        }
        let log_end = snapshot.as_ref().map_or(first, |(offset, _)| first.max(*offset));
        let log = RecoveredLog { snapshot, tail: deleted, ..self.empty_log(log_end) };
        // At time 0, no producer has expired.
        let state = Partition::recover(log.id, log.topic.clone(), LogConfig::default(), 0, &log, 0);
        // A transaction would stay open forever if its marker was deleted, compacted or lost to damage.
        let has_all_markers =
            unknown.is_empty() && self.log.cleaned.holes_end <= log_end && !self.plan.image.offline;
        let restored = if has_all_markers {
            snapshot::producers_and_transactions_below(&state.snapshot(), first)
        } else {
            snapshot::producers_below(&state.snapshot(), first)
        };
        if restored.is_some() {
            mark!(RecoveryDeletedProducers);
        }
        RestoredProducers { snapshot: restored.map(|bytes| (first, bytes)), unknown }
    }

    pub(super) fn empty_log(&self, log_end: Offset) -> RecoveredLog {
        RecoveredLog {
            id: self.plan.id,
            topic: self.plan.topic.clone(),
            log_start: 0,
            log_end,
            snapshot: None,
            tail: Vec::new(),
            aborted: Vec::new(),
            leader_epochs: Vec::new(),
        }
    }

    /// Reports the deleted offsets whose producers are unknown. That replaces a report that the
    /// snapshot was rebuilt without loss.
    fn report_lost_producers(&self, result: &mut LogRecoveryResult, offsets: Range<Offset>) {
        const CONSEQUENCE: &str = "a retry of one of these deleted records would be stored again";
        let path =
            self.plan.image.snapshot.map(|it| LogFileKind::Snapshot.path(&self.dir, it.offset));
        let is_of_snapshot =
            |it: &&mut Damage| path.as_ref().is_some_and(|path| path.as_str() == it.file);
        if let Some(damage) = result.reports.iter_mut().find(is_of_snapshot) {
            damage.problem = format!("is missing or corrupt, so {CONSEQUENCE}");
            damage.offsets = Some(offsets);
            damage.impact = Impact::Discarded;
        } else {
            let partition = &result.recovered.topic;
            let offsets = OffsetRange(&offsets);
            tracing::warn!(%partition, "no producer snapshot covers {offsets}; {CONSEQUENCE}");
        }
    }
}

/// Returns the consecutive batches in the journal that end at `offset`.
fn journaled_batches_before(mut offset: Offset, journal: &[JournalEntry]) -> Vec<BatchSummary> {
    let mut batches = Vec::new();
    for entry in journal.iter().rev() {
        if let JournalEntry::Append { block, .. } = entry
            && block.end() == offset
            && !block.is_damaged()
        {
            offset = block.header.base_offset;
            batches.push(BatchSummary::from(block));
        }
    }
    batches.reverse();
    batches
}
