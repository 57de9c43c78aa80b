//! The storage of a map: sorted entries, divided into short vectors.
//!
//! The larger functions are never inlined, so that each is compiled once for each type of entry.

use alloc::vec::Vec;
use core::borrow::Borrow;
use core::cmp::Ordering;
use core::mem;

/// The position of an entry, or of the end of a chunk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position {
    pub(crate) chunk: usize,
    pub(crate) index: usize,
}

/// No chunk is empty, except for the only chunk of an empty map.
pub(crate) struct Chunks<K, V> {
    pub(crate) leading: Vec<Vec<(K, V)>>,
    /// The last chunk is separate, so that a small map needs only one allocation.
    pub(crate) last: Vec<(K, V)>,
    pub(crate) len: usize,
}

impl<K, V> Chunks<K, V> {
    /// The most entries in a chunk, which limits the bytes that an insertion or a removal moves.
    pub(crate) const CAPACITY: usize = match size_of::<(K, V)>() {
        0..=32 => 64,
        33..=128 => 32,
        _ => 16,
    };

    pub(crate) fn chunk(&self, number: usize) -> &Vec<(K, V)> {
        if number < self.leading.len() { &self.leading[number] } else { &self.last }
    }

    fn chunk_mut(&mut self, number: usize) -> &mut Vec<(K, V)> {
        if number < self.leading.len() { &mut self.leading[number] } else { &mut self.last }
    }

    pub(crate) fn get(&self, at: Position) -> &(K, V) {
        &self.chunk(at.chunk)[at.index]
    }

    pub(crate) fn get_mut(&mut self, at: Position) -> &mut (K, V) {
        &mut self.chunk_mut(at.chunk)[at.index]
    }

    pub(crate) const fn end(&self) -> Position {
        Position { chunk: self.leading.len(), index: self.last.len() }
    }

    /// Returns the position of a key, or else the position at which to insert it.
    #[inline]
    pub(crate) fn search<Q: Ord + ?Sized>(&self, key: &Q) -> Result<Position, Position>
    where
        K: Borrow<Q>,
    {
        let chunk = if self.leading.is_empty() { 0 } else { self.find_chunk(key) };
        match search_chunk(self.chunk(chunk), key) {
            Ok(index) => Ok(Position { chunk, index }),
            Err(index) => Err(Position { chunk, index }),
        }
    }

    /// Returns the entry of a key.
    #[inline]
    pub(crate) fn find<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&(K, V)>
    where
        K: Borrow<Q>,
    {
        if self.len == 0 {
            return None;
        }
        let chunk =
            if self.leading.is_empty() { &self.last } else { self.chunk(self.find_chunk(key)) };
        chunk.get(search_chunk(chunk, key).ok()?)
    }

    /// Returns the entry of a key.
    #[inline]
    pub(crate) fn find_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut (K, V)>
    where
        K: Borrow<Q>,
    {
        let chunk = if self.leading.is_empty() {
            &mut self.last
        } else {
            self.chunk_mut(self.find_chunk(key))
        };
        let index = search_chunk(chunk, key).ok()?;
        chunk.get_mut(index)
    }

    /// Returns the first chunk whose last key is not below `key`, or else the last chunk.
    #[inline(never)]
    fn find_chunk<Q: Ord + ?Sized>(&self, key: &Q) -> usize
    where
        K: Borrow<Q>,
    {
        let leading = self.leading.as_slice();
        let mut low = 0;
        let mut high = leading.len();
        while low < high {
            let middle = (low + high) / 2;
            match leading[middle].as_slice() {
                [.., (last, _)] if key.cmp(last.borrow()).is_gt() => low = middle + 1,
                _ => high = middle,
            }
        }
        low
    }

    #[inline(never)]
    pub(crate) fn insert(&mut self, mut at: Position, entry: (K, V)) -> &mut V {
        if self.chunk(at.chunk).len() == Self::CAPACITY {
            at = self.split(at);
        }
        self.len += 1;
        &mut self.chunk_mut(at.chunk).insert_mut(at.index, entry).1
    }

    /// Adds an entry whose key is above all others.
    #[inline]
    pub(crate) fn push(&mut self, entry: (K, V)) {
        if self.last.len() == Self::CAPACITY {
            self.split(self.end());
        }
        self.len += 1;
        self.last.push(entry);
    }

    /// Splits a full chunk before an insertion, and returns the new position of that insertion.
    #[cold]
    fn split(&mut self, at: Position) -> Position {
        // Ascending keys, which are common, leave full chunks behind.
        let middle = if at.index == Self::CAPACITY { at.index } else { Self::CAPACITY / 2 };
        let chunk = self.chunk_mut(at.chunk);
        let upper = chunk.split_off(middle);
        let lower = mem::replace(chunk, upper);
        self.leading.insert(at.chunk, lower);
        if at.index < middle {
            at
        } else {
            Position { chunk: at.chunk + 1, index: at.index - middle }
        }
    }

    #[inline(never)]
    pub(crate) fn remove(&mut self, at: Position) -> (K, V) {
        self.len -= 1;
        let entry = self.chunk_mut(at.chunk).remove(at.index);
        if !self.leading.is_empty() {
            self.merge_with_previous(at.chunk + 1);
            self.merge_with_previous(at.chunk);
        }
        entry
    }

    /// Merges two chunks if one is empty or both are small, which keeps memory in proportion to the
    /// number of entries.
    #[cold]
    #[inline(never)]
    fn merge_with_previous(&mut self, number: usize) {
        if number == 0 || number > self.leading.len() {
            return;
        }
        let lower = self.leading[number - 1].len();
        let upper = self.chunk(number).len();
        if lower == 0 || upper == 0 || lower + upper <= Self::CAPACITY / 2 {
            let mut merged = self.leading.remove(number - 1);
            let chunk = self.chunk_mut(number - 1);
            merged.append(chunk);
            *chunk = merged;
        }
    }

    #[inline(never)]
    pub(crate) fn retain(&mut self, keep: &mut dyn FnMut(&K, &mut V) -> bool) {
        self.len = 0;
        for number in 0..self.leading.len() + 1 {
            let chunk = self.chunk_mut(number);
            chunk.retain_mut(|(key, value)| keep(key, value));
            self.len += chunk.len();
        }
        for number in (0..self.leading.len()).rev() {
            self.merge_with_previous(number + 1);
        }
    }

    /// Like [`Self::retain`], for `count` entries from `at` on. The chunks after them move only once.
    #[inline(never)]
    pub(crate) fn retain_some(
        &mut self,
        at: Position,
        mut count: usize,
        keep: &mut dyn FnMut(&K, &mut V) -> bool,
    ) {
        let mut skipped = at.index;
        let mut end = at.chunk;
        while count > 0 && end <= self.leading.len() {
            let chunk = self.chunk_mut(end);
            let before = chunk.len();
            chunk.retain_mut(|(key, value)| {
                if skipped > 0 {
                    skipped -= 1;
                    return true;
                }
                let is_visited = count > 0;
                count = count.saturating_sub(1);
                !is_visited || keep(key, value)
            });
            self.len -= before - chunk.len();
            end += 1;
        }
        let visited = at.chunk..end.min(self.leading.len());
        let mut merged: Vec<Vec<(K, V)>> = Vec::new();
        for mut chunk in self.leading[visited.clone()].iter_mut().map(mem::take) {
            match merged.last_mut() {
                _ if chunk.is_empty() => {}
                Some(last) if last.len() + chunk.len() <= Self::CAPACITY / 2 => {
                    last.append(&mut chunk);
                }
                _ => merged.push(chunk),
            }
        }
        self.leading.splice(visited, merged);
        self.merge_with_previous(self.leading.len());
    }

    /// Moves the entries from `at` on into a new value.
    #[inline(never)]
    pub(crate) fn split_off(&mut self, at: Position) -> Self {
        let leading = self.leading.split_off(at.chunk);
        let mut upper = Self { leading, last: mem::take(&mut self.last), len: self.len };
        let divided = upper.chunk_mut(0);
        let rest = divided.split_off(at.index);
        self.last = mem::replace(divided, rest);
        self.len = self.leading.iter().map(Vec::len).sum::<usize>() + self.last.len();
        upper.len -= self.len;
        self.merge_with_previous(at.chunk);
        upper.merge_with_previous(1);
        upper
    }
}

/// Unlike `binary_search_by`, this ends at the first match, which suits short chunks.
#[inline]
fn search_chunk<K: Borrow<Q>, V, Q: Ord + ?Sized>(
    entries: &[(K, V)],
    key: &Q,
) -> Result<usize, usize> {
    let mut low = 0;
    let mut high = entries.len();
    while low < high {
        let middle = (low + high) / 2;
        match key.cmp(entries[middle].0.borrow()) {
            Ordering::Less => high = middle,
            Ordering::Equal => return Ok(middle),
            Ordering::Greater => low = middle + 1,
        }
    }
    Err(low)
}
