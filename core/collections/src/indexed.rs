//! An ordered map with constant-time lookups, for maps whose keys rarely change.

use alloc::vec::Vec;
use core::fmt;
use core::hash::{Hash, Hasher};
use core::ops::Deref;
use core::sync::atomic::{AtomicU32, Ordering};

use crate::ChunkMap;
use crate::chunks::Position;
use crate::iter::ValuesMut;

/// The bits of a cached position that hold the index within the chunk.
const INDEX_BITS: u32 = 8;

/// A [`ChunkMap`] that caches the position of each key in a table.
///
/// A lookup compares the key at the cached position, and searches if it differs. Changes therefore
/// need not update the table, and colliding keys cost no more than a search. Keys that differ only
/// in a final integer, such as the partitions of a topic, get consecutive slots.
#[non_exhaustive]
pub struct IndexedMap<K, V> {
    map: ChunkMap<K, V>,
    /// The length is zero or a power of two. The atomics only keep the map `Sync`.
    positions: Vec<AtomicU32>,
}

impl<K: Ord + Hash, V> IndexedMap<K, V> {
    /// Returns the value of a key.
    #[inline(never)]
    pub fn get(&self, key: &K) -> Option<&V> {
        Some(&self.map.0.get(self.position(key)?).1)
    }

    /// Returns the mutable value of a key.
    #[inline(never)]
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let at = self.position(key)?;
        Some(&mut self.map.0.get_mut(at).1)
    }

    /// Sets the value of a key, and returns the previous one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let previous = self.map.insert(key, value);
        self.resize_table();
        previous
    }

    /// Removes a key and returns its value.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        let removed = self.map.remove(key);
        self.resize_table();
        removed
    }

    /// Returns the mutable values.
    pub fn values_mut(&mut self) -> ValuesMut<'_, K, V> {
        self.map.values_mut()
    }

    #[inline(always)]
    fn position(&self, key: &K) -> Option<Position> {
        let mut hasher = SlotHasher(0);
        key.hash(&mut hasher);
        let slot = self.positions.get(hasher.0 as usize & self.positions.len().wrapping_sub(1))?;
        let cached = slot.load(Ordering::Relaxed) as usize;
        let at = Position { chunk: cached >> INDEX_BITS, index: cached % (1 << INDEX_BITS) };
        match self.map.0.chunk(at.chunk).get(at.index) {
            Some((found, _)) if found == key => Some(at),
            _ => self.search(key, slot),
        }
    }

    #[cold]
    #[inline(never)]
    fn search(&self, key: &K, slot: &AtomicU32) -> Option<Position> {
        let at = self.map.0.search(key).ok()?;
        slot.store((at.chunk << INDEX_BITS | at.index) as u32, Ordering::Relaxed);
        Some(at)
    }

    fn resize_table(&mut self) {
        let slots_min = 4 * self.map.len();
        if !(slots_min..=4 * slots_min).contains(&self.positions.len()) {
            self.positions = empty_table(slots_min.next_power_of_two());
        }
    }
}

fn empty_table(slots: usize) -> Vec<AtomicU32> {
    (0..slots).map(|_| AtomicU32::new(0)).collect()
}

/// Mixes all fields of a key but the last, which it adds.
struct SlotHasher(u64);

impl Hasher for SlotHasher {
    #[inline]
    fn write_u64(&mut self, value: u64) {
        self.0 = self.0.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(32).wrapping_add(value);
    }

    #[inline]
    fn write_u32(&mut self, value: u32) {
        self.write_u64(value.into());
    }

    #[inline]
    fn write_u128(&mut self, value: u128) {
        self.write_u64((value >> 64) as u64 ^ value as u64);
    }

    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        for &byte in bytes {
            self.write_u64(byte.into());
        }
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

impl<K, V> Deref for IndexedMap<K, V> {
    type Target = ChunkMap<K, V>;

    fn deref(&self) -> &Self::Target {
        &self.map
    }
}

impl<K, V> Default for IndexedMap<K, V> {
    fn default() -> Self {
        Self { map: ChunkMap::new(), positions: Vec::new() }
    }
}

impl<K: Clone, V: Clone> Clone for IndexedMap<K, V> {
    fn clone(&self) -> Self {
        Self { map: self.map.clone(), positions: empty_table(self.positions.len()) }
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for IndexedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.map.fmt(f)
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for IndexedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.map == other.map
    }
}
