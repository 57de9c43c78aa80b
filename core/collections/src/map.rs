//! The ordered map.

use alloc::vec::Vec;
use core::borrow::Borrow;
use core::cmp::Ordering;
use core::hash::{Hash, Hasher};
use core::ops::{Bound, Index, RangeBounds};
use core::{fmt, mem};

use crate::chunks::{Chunks, Position};
use crate::entry::{Entry, OccupiedEntry, VacantEntry};
use crate::iter::{IntoIter, IntoKeys, IntoValues, Iter, IterMut, Keys, Range, Values, ValuesMut};

/// A map that is ordered by key.
///
/// A lookup is a binary search. An insertion or a removal moves up to 64 entries, and the list of
/// chunks if it splits or merges one.
#[non_exhaustive]
pub struct ChunkMap<K, V>(pub(crate) Chunks<K, V>);

impl<K, V> ChunkMap<K, V> {
    /// Returns an empty map, without allocating.
    pub const fn new() -> Self {
        Self(Chunks { leading: Vec::new(), last: Vec::new(), len: 0 })
    }

    /// Returns the number of entries.
    pub const fn len(&self) -> usize {
        self.0.len
    }

    /// Returns whether there are no entries.
    pub const fn is_empty(&self) -> bool {
        self.0.len == 0
    }

    /// Removes all entries and frees their memory.
    pub fn clear(&mut self) {
        *self = Self::new();
    }

    /// Returns the entries, in ascending order of the keys.
    pub fn iter(&self) -> Iter<'_, K, V> {
        Iter(self.0.cursor(), self.len())
    }

    /// Returns the keys, in ascending order of the keys.
    pub fn keys(&self) -> Keys<'_, K, V> {
        Keys(self.0.cursor(), self.len())
    }

    /// Returns the values, in ascending order of the keys.
    pub fn values(&self) -> Values<'_, K, V> {
        Values(self.0.cursor(), self.len())
    }

    /// Returns the entries with mutable values.
    pub fn iter_mut(&mut self) -> IterMut<'_, K, V> {
        let len = self.len();
        IterMut(self.0.cursor_mut(), len)
    }

    /// Returns the mutable values.
    pub fn values_mut(&mut self) -> ValuesMut<'_, K, V> {
        let len = self.len();
        ValuesMut(self.0.cursor_mut(), len)
    }

    /// Converts the map into its keys.
    pub fn into_keys(self) -> IntoKeys<K, V> {
        let len = self.len();
        IntoKeys(self.0.into_cursor(), len)
    }

    /// Converts the map into its values.
    pub fn into_values(self) -> IntoValues<K, V> {
        let len = self.len();
        IntoValues(self.0.into_cursor(), len)
    }

    /// Returns the entry with the lowest key.
    pub fn first_key_value(&self) -> Option<(&K, &V)> {
        self.0.chunk(0).first().map(|(key, value)| (key, value))
    }

    /// Returns the entry with the highest key.
    pub fn last_key_value(&self) -> Option<(&K, &V)> {
        self.0.last.last().map(|(key, value)| (key, value))
    }

    /// Returns the entry with the lowest key, to change or remove it.
    pub fn first_entry(&mut self) -> Option<OccupiedEntry<'_, K, V>> {
        if self.is_empty() {
            return None;
        }
        Some(OccupiedEntry { chunks: &mut self.0, at: Position::default() })
    }

    /// Removes the entry with the lowest key.
    pub fn pop_first(&mut self) -> Option<(K, V)> {
        Some(self.first_entry()?.remove_entry())
    }

    /// Removes the entry with the highest key.
    pub fn pop_last(&mut self) -> Option<(K, V)> {
        let end = self.0.end();
        Some(self.0.remove(Position { index: end.index.checked_sub(1)?, ..end }))
    }

    /// Visits the entries in order, and removes those for which `keep` returns false.
    pub fn retain(&mut self, mut keep: impl FnMut(&K, &mut V) -> bool) {
        if !self.is_empty() {
            self.0.retain(&mut keep);
        }
    }

    /// Like [`Self::retain`], for the first `count` entries with a key of at least `from`.
    pub fn retain_some(&mut self, from: &K, count: usize, mut keep: impl FnMut(&K, &mut V) -> bool)
    where
        K: Ord,
    {
        let (Ok(at) | Err(at)) = self.0.search(from);
        self.0.retain_some(at, count, &mut keep);
    }
}

impl<K: Ord, V> ChunkMap<K, V> {
    /// Returns the stored key and its value.
    #[inline(never)]
    pub fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        let (key, value) = self.0.find(key)?;
        Some((key, value))
    }

    /// Returns the value of a key.
    #[inline(never)]
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        Some(&self.0.find(key)?.1)
    }

    /// Returns the mutable value of a key.
    #[inline(never)]
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        Some(&mut self.0.find_mut(key)?.1)
    }

    /// Returns whether the map contains a key.
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    /// Returns the place of a key.
    #[inline(never)]
    pub fn entry(&mut self, key: K) -> Entry<'_, K, V> {
        let chunks = &mut self.0;
        match chunks.search(&key) {
            Ok(at) => Entry::Occupied(OccupiedEntry { chunks, at }),
            Err(at) => Entry::Vacant(VacantEntry { chunks, at, key }),
        }
    }

    /// Sets the value of a key, and returns the previous one.
    #[inline(never)]
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        // Request ids and deadlines are usually inserted and removed in ascending order.
        if self.0.last.last().is_none_or(|(last, _)| *last < key) {
            self.0.push((key, value));
            return None;
        }
        match self.entry(key) {
            Entry::Occupied(entry) => Some(mem::replace(entry.into_mut(), value)),
            Entry::Vacant(entry) => {
                entry.insert(value);
                None
            }
        }
    }

    /// Removes a key and returns its value.
    #[inline(never)]
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let at = match key.cmp(self.0.chunk(0).first()?.0.borrow()) {
            Ordering::Less => return None,
            Ordering::Equal => Position::default(),
            Ordering::Greater => self.0.search(key).ok()?,
        };
        Some(self.0.remove(at).1)
    }

    /// Removes a key and returns its entry.
    pub fn remove_entry<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<(K, V)>
    where
        K: Borrow<Q>,
    {
        Some(self.0.remove(self.0.search(key).ok()?))
    }

    /// Moves all entries of `other` into this map. They replace entries with the same key.
    pub fn append(&mut self, other: &mut Self) {
        self.extend(mem::take(other));
    }

    /// Moves the entries from `key` on into a new map.
    pub fn split_off<Q: Ord + ?Sized>(&mut self, key: &Q) -> Self
    where
        K: Borrow<Q>,
    {
        Self(self.0.split_off(self.position(key, false)))
    }

    /// Returns the entries in a range of keys. A range that ends before its start is empty.
    pub fn range<Q: Ord + ?Sized, R: RangeBounds<Q>>(&self, range: R) -> Range<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let start = match range.start_bound() {
            Bound::Included(key) => self.position(key, false),
            Bound::Excluded(key) => self.position(key, true),
            Bound::Unbounded => Position::default(),
        };
        let end = match range.end_bound() {
            Bound::Included(key) => self.position(key, true),
            Bound::Excluded(key) => self.position(key, false),
            Bound::Unbounded => self.0.end(),
        };
        Range(self.0.between(start, end))
    }

    /// Removes and returns the entries in a range that match. Unlike the standard method, it removes
    /// all of them before it returns.
    pub fn extract_if(
        &mut self,
        range: impl RangeBounds<K>,
        mut matches: impl FnMut(&K, &V) -> bool,
    ) -> alloc::vec::IntoIter<(K, V)>
    where
        K: Clone,
    {
        let matching = self.range(range).filter(|(key, value)| matches(key, value));
        let keys: Vec<K> = matching.map(|(key, _)| key.clone()).collect();
        Vec::from_iter(keys.iter().filter_map(|key| self.remove_entry(key))).into_iter()
    }

    /// Returns the position before or after a key.
    #[inline(never)]
    fn position<Q: Ord + ?Sized>(&self, key: &Q, is_after: bool) -> Position
    where
        K: Borrow<Q>,
    {
        match self.0.search(key) {
            Ok(at) if is_after => Position { index: at.index + 1, ..at },
            Ok(at) | Err(at) => at,
        }
    }
}

impl<K, V> Default for ChunkMap<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: Clone, V: Clone> Clone for ChunkMap<K, V> {
    #[inline(never)]
    fn clone(&self) -> Self {
        Self(Chunks { leading: self.0.leading.clone(), last: self.0.last.clone(), len: self.len() })
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for ChunkMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}

// Equal maps can have different chunks, so comparisons and the hash cannot be derived.
impl<K: PartialEq, V: PartialEq> PartialEq for ChunkMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.iter().eq(other)
    }
}

impl<K: Eq, V: Eq> Eq for ChunkMap<K, V> {}

impl<K: PartialOrd, V: PartialOrd> PartialOrd for ChunkMap<K, V> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        self.iter().partial_cmp(other)
    }
}

impl<K: Ord, V: Ord> Ord for ChunkMap<K, V> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.iter().cmp(other)
    }
}

impl<K: Hash, V: Hash> Hash for ChunkMap<K, V> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_usize(self.len());
        self.iter().for_each(|entry| entry.hash(state));
    }
}

impl<K: Ord + Borrow<Q>, Q: Ord + ?Sized, V> Index<&Q> for ChunkMap<K, V> {
    type Output = V;

    #[track_caller]
    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("the map contains the key")
    }
}

impl<K: Ord, V> Extend<(K, V)> for ChunkMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for ChunkMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::new();
        map.extend(entries);
        map
    }
}

impl<K: Ord, V, const N: usize> From<[(K, V); N]> for ChunkMap<K, V> {
    fn from(entries: [(K, V); N]) -> Self {
        Self::from_iter(entries)
    }
}

impl<K, V> IntoIterator for ChunkMap<K, V> {
    type Item = (K, V);
    type IntoIter = IntoIter<K, V>;

    fn into_iter(self) -> Self::IntoIter {
        let len = self.len();
        IntoIter(self.0.into_cursor(), len)
    }
}

impl<'a, K, V> IntoIterator for &'a ChunkMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<'a, K, V> IntoIterator for &'a mut ChunkMap<K, V> {
    type Item = (&'a K, &'a mut V);
    type IntoIter = IterMut<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter_mut()
    }
}
