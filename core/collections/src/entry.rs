//! The entry API of a map.

use crate::chunks::{Chunks, Position};

/// The place of one key in a map. No third case can exist, so matches may be exhaustive.
pub enum Entry<'a, K, V> {
    /// The map does not contain the key.
    Vacant(VacantEntry<'a, K, V>),
    /// The map contains the key.
    Occupied(OccupiedEntry<'a, K, V>),
}

/// The place of a key that is not in the map.
#[non_exhaustive]
pub struct VacantEntry<'a, K, V> {
    pub(crate) chunks: &'a mut Chunks<K, V>,
    pub(crate) at: Position,
    pub(crate) key: K,
}

/// An entry of a map.
#[non_exhaustive]
pub struct OccupiedEntry<'a, K, V> {
    pub(crate) chunks: &'a mut Chunks<K, V>,
    pub(crate) at: Position,
}

impl<'a, K, V> Entry<'a, K, V> {
    /// Returns the value, after inserting `value` if there is none.
    pub fn or_insert(self, value: V) -> &'a mut V {
        self.or_insert_with(|| value)
    }

    /// Returns the value, after inserting the result of `make` if there is none.
    pub fn or_insert_with(self, make: impl FnOnce() -> V) -> &'a mut V {
        match self {
            Self::Vacant(entry) => entry.insert(make()),
            Self::Occupied(entry) => entry.into_mut(),
        }
    }

    /// Returns the value, after inserting the default if there is none.
    #[inline(never)]
    pub fn or_default(self) -> &'a mut V
    where
        V: Default,
    {
        self.or_insert_with(V::default)
    }

    /// Changes the value, if there is one.
    pub fn and_modify(mut self, change: impl FnOnce(&mut V)) -> Self {
        if let Self::Occupied(entry) = &mut self {
            change(entry.get_mut());
        }
        self
    }
}

impl<'a, K, V> VacantEntry<'a, K, V> {
    /// Inserts the value.
    pub fn insert(self, value: V) -> &'a mut V {
        self.chunks.insert(self.at, (self.key, value))
    }
}

impl<'a, K, V> OccupiedEntry<'a, K, V> {
    /// Returns the key.
    pub fn key(&self) -> &K {
        &self.chunks.get(self.at).0
    }

    /// Returns the value.
    pub fn get(&self) -> &V {
        &self.chunks.get(self.at).1
    }

    /// Returns the value.
    pub fn get_mut(&mut self) -> &mut V {
        &mut self.chunks.get_mut(self.at).1
    }

    /// Returns the value, for as long as the map is borrowed.
    pub fn into_mut(self) -> &'a mut V {
        &mut self.chunks.get_mut(self.at).1
    }

    /// Removes the entry and returns its value.
    pub fn remove(self) -> V {
        self.remove_entry().1
    }

    /// Removes the entry and returns it.
    pub fn remove_entry(self) -> (K, V) {
        self.chunks.remove(self.at)
    }
}
