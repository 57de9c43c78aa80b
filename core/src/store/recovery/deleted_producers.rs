//! Restores the state of producers whose records were deleted, when a log is rebuilt from its
//! batches. Such a producer may still retry those records.

use alloc::vec::Vec;

use bytes::Bytes;

use super::log::LogRecovery;
use super::resumable_step::{StepInterrupt, StepResults};
use crate::mark;
use crate::partition::{LogConfig, Partition, snapshot};
use crate::store::files::LogFileKind;
use crate::store::journal::frame::JournalEntry;
use crate::store::{BatchSummary, RecoveredLog};
use crate::types::Offset;

/// The size up to which a snapshot of unknown length is read. It fits over a million producers.
const SNAPSHOT_BYTES_MAX: u32 = 256 << 20;

impl LogRecovery {
    /// Returns whether the producer state comes from a scan of a log whose start was deleted.
    pub(super) fn may_lack_producers(&self) -> bool {
        !self.trusted
            && (self.log.log_start > 0 || self.log.durable.log_start > 0 || self.start_offset() > 0)
    }

    /// Reads the newest snapshot file, if [`restore`] will need it.
    pub(super) fn read_untrusted_snapshot(
        &self,
        steps: &mut StepResults,
    ) -> Result<Option<(Offset, Bytes)>, StepInterrupt> {
        if !self.may_lack_producers() {
            return Ok(None);
        }
        let Some(&offset) = self.log.durable.snapshots.last() else { return Ok(None) };
        let path = LogFileKind::Snapshot.path(&self.dir, offset);
        Ok(steps.read_all(&path, SNAPSHOT_BYTES_MAX)?.map(|bytes| (offset, bytes)))
    }
}

/// Returns a snapshot at the first batch of `log`, from the newest snapshot file and the deleted
/// batches that are still in the journal.
pub(super) fn restore(
    log: &RecoveredLog,
    newest_snapshot: Option<(Offset, Bytes)>,
    journal: &[JournalEntry],
) -> Option<(Offset, Bytes)> {
    let first = log.tail.first().map_or(log.log_end, |batch| batch.header.base_offset);
    let mut deleted = Vec::new();
    let mut known_from = first;
    for entry in journal.iter().rev() {
        if let JournalEntry::Append { block, .. } = entry
            && block.end() == known_from
            && !block.is_damaged()
        {
            known_from = block.header.base_offset;
            deleted.push(BatchSummary::from(block));
        }
    }
    deleted.reverse();
    // With a gap after the snapshot, an outdated sequence would reject a producer's next batch.
    let snapshot = newest_snapshot
        .filter(|(offset, bytes)| *offset >= known_from && snapshot::decode(bytes).is_ok());
    if snapshot.is_none() && known_from > 0 {
        tracing::warn!(
            partition = %log.topic,
            offset = known_from,
            "no producer snapshot covers the deleted records; a retry of one would be stored again"
        );
    }
    let before_first = RecoveredLog {
        id: log.id,
        topic: log.topic.clone(),
        log_start: 0,
        log_end: snapshot.as_ref().map_or(first, |(offset, _)| first.max(*offset)),
        snapshot,
        tail: deleted,
        aborted: Vec::new(),
        leader_epochs: Vec::new(),
    };
    // At time 0, no producer has expired.
    let state =
        Partition::recover(log.id, log.topic.clone(), LogConfig::default(), 0, &before_first, 0);
    let restored = snapshot::producers_below(&state.snapshot(), first)?;
    mark!(RecoveryDeletedProducers);
    Some((first, restored))
}
