//! One simulated file: its contents in the page cache and on disk, and its dirty sectors.

use bytes::Bytes;

use crate::faults::choices::{Choices, Label};
use crate::trace::{hash_bytes, mix};

/// The unit that a crash keeps, drops or tears.
pub(super) const SECTOR: usize = 512;

/// A file's contents.
#[derive(Clone, Debug, Default)]
pub(super) struct FileContents {
    /// The contents in the page cache, which reads return.
    cached: Vec<u8>,
    /// The contents on disk, which survive a crash.
    durable: Vec<u8>,
    /// The sectors written since the last sync. All others are the same on disk and in the cache,
    /// unless [`Self::may_differ`] is set.
    dirty: SectorSet,
    /// Whether clean sectors may differ from the disk. This happens after a failed sync, or when
    /// the file's length changed during a sync.
    may_differ: bool,
    /// The number of times that the whole file was synced.
    synced: u64,
}

/// A set of sectors, stored as a bitmap.
#[derive(Clone, Debug, Default)]
struct SectorSet(Vec<u64>);

impl SectorSet {
    fn insert(&mut self, from: usize, to: usize) {
        if self.0.len() <= to / 64 {
            self.0.resize(to / 64 + 1, 0);
        }
        for sector in from..=to {
            self.0[sector / 64] |= 1 << (sector % 64);
        }
    }

    fn contains(&self, sector: usize) -> bool {
        self.0.get(sector / 64).is_some_and(|word| word & (1 << (sector % 64)) != 0)
    }

    fn remove(&mut self, sector: usize) {
        if let Some(word) = self.0.get_mut(sector / 64) {
            *word &= !(1 << (sector % 64));
        }
    }

    fn is_empty(&self) -> bool {
        self.0.iter().all(|&word| word == 0)
    }

    /// Returns the sectors in ascending order.
    fn iter(&self) -> impl Iterator<Item = usize> + '_ {
        self.0.iter().enumerate().flat_map(|(at, &word)| {
            let mut left = word;
            core::iter::from_fn(move || {
                let bit = left.trailing_zeros() as usize;
                left &= left.wrapping_sub(1);
                (bit < 64).then_some(at * 64 + bit)
            })
        })
    }

    fn clear(&mut self) {
        self.0.clear();
    }
}

/// A snapshot of the dirty sectors at the time a sync was submitted.
#[derive(Clone, Debug)]
pub(super) struct UnsyncedData {
    /// The file's length, if it is not durable yet.
    length: Option<usize>,
    sectors: Vec<usize>,
    /// The concatenated contents of the sectors. Only the last sector of the file may be short.
    bytes: Vec<u8>,
    /// The value of [`FileContents::synced`] at that time.
    synced: u64,
}

impl FileContents {
    pub(super) fn len(&self) -> usize {
        self.cached.len()
    }

    pub(super) fn durable(&self) -> &[u8] {
        &self.durable
    }

    /// Returns a hash of the cached and durable contents.
    pub(super) fn state_hash(&self) -> u64 {
        let cached = hash_bytes(&self.cached);
        let durable = if self.durable == self.cached { cached } else { hash_bytes(&self.durable) };
        mix(mix(cached, durable), self.may_differ.into())
    }

    pub(super) fn read(&self, position: usize, length: usize) -> &[u8] {
        let end = position.saturating_add(length).min(self.cached.len());
        self.cached.get(position..end).unwrap_or(&[])
    }

    fn write(&mut self, position: usize, data: &[u8]) {
        if data.is_empty() {
            return;
        }
        let end = position + data.len();
        let gap_from = self.cached.len().min(position);
        if self.cached.len() < end {
            self.cached.resize(end, 0);
        }
        self.cached[position..end].copy_from_slice(data);
        self.touch(gap_from, end);
    }

    /// Writes the buffers consecutively, up to a maximum number of bytes.
    pub(super) fn write_all(&mut self, mut position: usize, data: &[Bytes], mut max_bytes: usize) {
        for part in data {
            let taken = part.len().min(max_bytes);
            self.write(position, &part[..taken]);
            position += taken;
            max_bytes -= taken;
        }
    }

    pub(super) fn set_len(&mut self, length: usize) {
        let from = self.cached.len().min(length);
        let to = self.cached.len().max(length);
        self.cached.resize(length, 0);
        self.touch(from, to);
    }

    fn touch(&mut self, from: usize, to: usize) {
        if from < to {
            self.dirty.insert(from / SECTOR, (to - 1) / SECTOR);
        }
    }

    /// Makes everything durable.
    pub(super) fn sync(&mut self) {
        self.durable.resize(self.cached.len(), 0);
        for sector in self.dirty.iter() {
            let from = (sector * SECTOR).min(self.cached.len());
            let to = (from + SECTOR).min(self.cached.len());
            self.durable[from..to].copy_from_slice(&self.cached[from..to]);
        }
        self.dirty.clear();
        self.synced += 1;
    }

    /// Copies the cache to the disk, including pages that are wrongly marked clean.
    pub(super) fn write_back(&mut self) {
        if core::mem::take(&mut self.may_differ) {
            self.durable.clone_from(&self.cached);
            self.dirty.clear();
        } else if !self.dirty.is_empty() || self.durable.len() != self.cached.len() {
            self.sync();
        }
    }

    /// Returns a snapshot of the data that a sync would write now.
    pub(super) fn unsynced(&self) -> UnsyncedData {
        let sectors: Vec<usize> = self.dirty.iter().collect();
        let mut bytes = Vec::with_capacity(sectors.len() * SECTOR);
        sectors.iter().for_each(|&sector| bytes.extend_from_slice(self.sector(sector)));
        let length = self.cached.len();
        let length = (length != self.durable.len()).then_some(length);
        UnsyncedData { length, sectors, bytes, synced: self.synced }
    }

    fn sector(&self, sector: usize) -> &[u8] {
        let from = (sector * SECTOR).min(self.cached.len());
        &self.cached[from..(from + SECTOR).min(self.cached.len())]
    }

    /// Makes an earlier snapshot durable. Sectors that changed since then stay dirty.
    pub(super) fn sync_as_of(&mut self, snapshot: &UnsyncedData) {
        if snapshot.synced != self.synced {
            // A later sync has already completed and covers this one. Do not overwrite its data.
            return;
        }
        if let Some(length) = snapshot.length {
            self.durable.resize(length, 0);
            self.may_differ |= length != self.cached.len();
        }
        for (at, &sector) in snapshot.sectors.iter().enumerate() {
            let bytes = &snapshot.bytes[(at * SECTOR).min(snapshot.bytes.len())..];
            let bytes = &bytes[..bytes.len().min(SECTOR)];
            if !self.dirty.contains(sector) {
                continue;
            }
            let from = sector * SECTOR;
            if let Some(place) = self.durable.get_mut(from..from + bytes.len()) {
                place.copy_from_slice(bytes);
            } else {
                self.may_differ = true;
            }
            if self.sector(sector) == bytes {
                self.dirty.remove(sector);
            }
        }
    }

    /// Simulates a failed sync. Nothing becomes durable, but the pages are marked clean, so no
    /// later sync writes them.
    pub(super) fn fail_sync(&mut self) {
        self.dirty.clear();
        self.may_differ = true;
    }

    /// Changes the durable bytes.
    pub(super) fn change(&mut self, edit: impl FnOnce(&mut [u8])) {
        edit(&mut self.durable);
        self.cached.clone_from(&self.durable);
    }

    pub(super) fn flip_bit(&mut self, choices: &mut impl Choices) {
        let at = choices.below(Label::Damage, self.durable.len() as u32) as usize;
        let bit = choices.below(Label::Damage, 8);
        self.change(|bytes| {
            if let Some(byte) = bytes.get_mut(at) {
                *byte ^= 1 << bit;
            }
        });
    }

    /// Truncates the file or flips one of its bits.
    pub(super) fn damage(&mut self, choices: &mut impl Choices) {
        let length = self.durable.len() as u32;
        let at = choices.below(Label::Damage, length) as usize;
        if choices.below(Label::Damage, 2) == 1 {
            self.durable.truncate(at);
            self.cached.clone_from(&self.durable);
        } else {
            self.flip_bit(choices);
        }
    }

    /// Simulates a crash, which keeps, drops or tears the unsynced length and each unsynced sector.
    pub(super) fn crash(&mut self, choices: &mut impl Choices) {
        let dirty = core::mem::take(&mut self.dirty);
        if !dirty.is_empty() || self.durable.len() != self.cached.len() {
            let length = match choices.below(Label::CrashLength, 3) {
                0 => self.durable.len(),
                1 => self.cached.len(),
                _ => (self.durable.len() + self.cached.len()) / 2,
            };
            self.durable.resize(length, 0);
            for sector in dirty.iter() {
                self.crash_sector(sector, choices);
            }
            self.cached.resize(length, 0);
        }
        if core::mem::take(&mut self.may_differ) {
            self.cached.clone_from(&self.durable);
        } else {
            for sector in dirty.iter() {
                let from = (sector * SECTOR).min(self.durable.len());
                let to = (from + SECTOR).min(self.durable.len());
                self.cached[from..to].copy_from_slice(&self.durable[from..to]);
            }
        }
    }

    /// Keeps, drops or tears one unsynced sector.
    fn crash_sector(&mut self, sector: usize, choices: &mut impl Choices) {
        let from = sector * SECTOR;
        let to = (from + SECTOR).min(self.cached.len()).min(self.durable.len());
        if from >= to {
            return;
        }
        let kept = match choices.below(Label::CrashSector, 4) {
            0 => 0,
            1 | 2 => to - from,
            _ => (to - from) / 2,
        };
        self.durable[from..from + kept].copy_from_slice(&self.cached[from..from + kept]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sectors_iterate_in_ascending_order() {
        let mut sectors = SectorSet::default();
        assert!(sectors.is_empty());
        for (from, to) in [(130, 130), (0, 1), (63, 64), (1, 2)] {
            sectors.insert(from, to);
        }
        assert_eq!(sectors.iter().collect::<Vec<_>>(), [0, 1, 2, 63, 64, 130]);
        sectors.remove(63);
        assert!(sectors.contains(64) && !sectors.contains(63) && !sectors.contains(9_999));
        sectors.clear();
        assert!(sectors.is_empty());
    }
}
