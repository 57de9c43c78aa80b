//! The offset map: the latest offset of every key in the dirty section of a log. Keys are stored in
//! full, so there are no collisions (Kafka stores their MD5 hash).

use alloc::boxed::Box;
use alloc::collections::BTreeMap;

use crate::types::Offset;

/// Approximate memory overhead per entry, excluding the key itself.
const ENTRY_BYTES: usize = 48;

/// Map from key to latest offset, with a memory limit.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct OffsetMap {
    offsets: BTreeMap<Box<[u8]>, Offset>,
    bytes: usize,
    bytes_max: usize,
    /// Offset of the last record that was scanned.
    latest: Offset,
    full: bool,
}

impl OffsetMap {
    /// Creates an empty map. Offsets below `first_dirty` were scanned by an earlier run.
    pub(super) const fn new(bytes_max: usize, first_dirty: Offset) -> Self {
        let latest = first_dirty.saturating_sub(1);
        Self { offsets: BTreeMap::new(), bytes: 0, bytes_max, latest, full: false }
    }

    pub(super) const fn is_full(&self) -> bool {
        self.full
    }

    /// Returns the last scanned offset.
    pub(super) const fn latest(&self) -> Offset {
        self.latest
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<Offset> {
        self.offsets.get(key).copied()
    }

    /// Records the offset of a key. Returns `false` if the map is full. The first key always fits.
    pub(super) fn put(&mut self, key: &[u8], offset: Offset) -> bool {
        if self.full {
            return false;
        }
        if let Some(existing) = self.offsets.get_mut(key) {
            *existing = offset;
        } else {
            let bytes = self.bytes.saturating_add(key.len()).saturating_add(ENTRY_BYTES);
            if bytes > self.bytes_max && !self.offsets.is_empty() {
                self.full = true;
                return false;
            }
            self.bytes = bytes;
            self.offsets.insert(key.into(), offset);
        }
        self.latest = self.latest.max(offset);
        true
    }

    /// Marks all offsets up to `offset` as scanned, unless the map is full.
    pub(super) fn update_latest_offset(&mut self, offset: Offset) {
        if !self.full {
            self.latest = self.latest.max(offset);
        }
    }
}
