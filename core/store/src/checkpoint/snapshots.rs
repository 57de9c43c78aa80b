//! Decides whether a checkpoint keeps a log's producer snapshot, appends the changes to it, or
//! writes a new one.
//!
//! A new snapshot costs as much as there are producers, so a large one is extended until it has
//! doubled. A shutdown leaves only plain snapshots, which Apache Kafka and earlier releases can read.
//!
//! If only producers have expired, the new snapshot has the name of the old one. It is synced under a
//! temporary name and renamed before the checkpoint file, so the previous checkpoint can find either.

use crate::Store;
use crate::log::Log;
use crate::types::{Offset, PartitionId};

/// A snapshot below this part of the journal size is written again, which costs little beside the
/// rest of the checkpoint.
const EXTENDED_JOURNAL_PARTS: u64 = 1_024;

/// What a checkpoint needs of a log's producer state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SnapshotKind {
    /// Nothing, because the log has a snapshot for its end, or the state is that of another offset.
    Unchanged,
    /// The changes since the snapshot at this offset.
    Changes {
        since: Offset,
    },
    Whole,
}

impl Log {
    pub(crate) const fn has_outdated_snapshot(&self) -> bool {
        self.durable.snapshot_version != self.durable.wanted_snapshot_version
    }

    pub(crate) fn has_extended_snapshot(&self) -> bool {
        self.durable.snapshot.is_some_and(|it| it.offset != self.durable.snapshot_end)
    }
}

impl Store {
    /// Returns what to pass to [`Store::snapshot_taken_as`] for the producer state at `offset`.
    #[doc(hidden)]
    pub fn needed_snapshot(&self, id: PartitionId, offset: Offset) -> SnapshotKind {
        let Some(log) = self.logs.by_id.get(&id).filter(|log| log.log_end == offset) else {
            return SnapshotKind::Unchanged;
        };
        let Some(file) = log.durable.snapshot else { return SnapshotKind::Whole };
        let since = log.durable.snapshot_end;
        let has_room = log.durable.snapshot_changes_bytes < file.file.length / 2;
        if log.has_outdated_snapshot() {
            SnapshotKind::Whole
        } else if file.offset == offset || (since == offset && !self.status.stopping) {
            SnapshotKind::Unchanged
        } else if has_room && !self.status.stopping {
            SnapshotKind::Changes { since }
        } else {
            SnapshotKind::Whole
        }
    }

    /// Requests a checkpoint that removes the expired producers from a log's snapshot.
    #[doc(hidden)]
    pub fn renew_snapshot(&mut self, id: PartitionId) {
        if let Some(log) = self.logs.by_id.get_mut(&id)
            && !self.logs.damage.is_cache
        {
            log.durable.wanted_snapshot_version += 1;
            self.logs.dirty.insert(id);
            self.request_checkpoint();
        }
    }

    /// Returns whether the last checkpoint has a snapshot of a log that was written whole at `offset`.
    #[doc(hidden)]
    pub fn has_plain_snapshot_at(&self, id: PartitionId, offset: Offset) -> bool {
        let snapshot = self.logs.by_id.get(&id).and_then(|log| log.durable.snapshot);
        snapshot.is_some_and(|file| file.offset == offset)
    }

    /// Returns whether the last checkpoint has a usable snapshot of a log. If it has none, the
    /// snapshot of the recovered log was rebuilt from batches.
    #[doc(hidden)]
    pub fn has_snapshot(&self, id: PartitionId) -> bool {
        self.logs.by_id.get(&id).is_some_and(|log| log.durable.snapshot.is_some())
    }

    /// Returns whether a snapshot of this size is worth extending.
    #[doc(hidden)]
    pub const fn extends_snapshot(&self, bytes: usize) -> bool {
        bytes as u64 >= self.config.journal_bytes / EXTENDED_JOURNAL_PARTS
    }

    /// Makes the next checkpoint replace the extended snapshots.
    pub(super) fn replace_extended_snapshots(&mut self) {
        let extended = self.logs.by_id.values().filter(|log| log.has_extended_snapshot());
        self.logs.dirty.extend(extended.map(|log| log.id));
    }
}
