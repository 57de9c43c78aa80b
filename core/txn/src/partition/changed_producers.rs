//! Tracks which producers have changed, so that a snapshot of many idle producers can be extended
//! instead of written again.

use alloc::boxed::Box;

use bytes::Bytes;
use verdict_collections::ChunkMap;

use super::{Partition, ProducerStateEntry, snapshot};
use crate::types::{Offset, ProducerId};

/// The producers that have appended or expired since an offset.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct ChangedProducers {
    since: Offset,
    /// The offset of each producer's latest append, or the log end offset at its expiry.
    offsets: ChunkMap<ProducerId, Offset>,
}

impl Partition {
    #[inline]
    pub(super) fn note_change(&mut self, producer_id: ProducerId, offset: Offset) {
        if let Some(changed) = &mut self.changed {
            changed.offsets.insert(producer_id, offset);
        }
    }

    /// Starts or stops tracking the changes from the high watermark on.
    #[doc(hidden)]
    pub fn track_changes(&mut self, is_tracking: bool) {
        self.changed = is_tracking.then(|| {
            let in_flight = self.undo.iter().filter_map(|undo| {
                undo.producer.as_ref().map(|producer| (producer.producer_id, undo.last_offset))
            });
            Box::new(ChangedProducers { since: self.high_watermark, offsets: in_flight.collect() })
        });
    }

    /// Returns what to append to the snapshot at offset `since` to get [`Self::snapshot`], or `None`
    /// if those changes were not tracked. Earlier ones are forgotten.
    #[doc(hidden)]
    pub fn snapshot_changes(&mut self, since: Offset) -> Option<Bytes> {
        let changed = self.changed.as_mut().filter(|changed| changed.since <= since)?;
        changed.since = since;
        changed.offsets.retain(|_, offset| *offset >= since);
        let before = self.entries_before_appends();
        let expired = self.expired_entry();
        let ids = self.changed.as_ref()?.offsets.keys().copied();
        let entries = ids.filter(|id| expired.is_none_or(|it| it.0 != *id)).filter_map(|id| {
            let entry = before.get(&id).copied().unwrap_or_else(|| self.producers.get(&id));
            let may_have_expired = Some(id) <= self.highest_expired_id;
            Some((id, entry.or(may_have_expired.then_some(&ProducerStateEntry::UNKNOWN))?))
        });
        Some(snapshot::encode_changes(self.high_watermark, entries.chain(expired)))
    }
}
