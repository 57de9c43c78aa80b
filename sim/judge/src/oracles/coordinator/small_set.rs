//! A small set that is cheap to clone and compare.

use std::fmt;

/// A set stored as a sorted vector, so that cloning or comparing it takes one pass.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SmallSet<T>(Vec<T>);

impl<T: Ord> SmallSet<T> {
    pub(super) const fn new() -> Self {
        Self(Vec::new())
    }

    pub(super) fn contains(&self, item: &T) -> bool {
        self.0.binary_search(item).is_ok()
    }

    pub(super) fn insert(&mut self, item: T) {
        if let Err(position) = self.0.binary_search(&item) {
            self.0.insert(position, item);
        }
    }

    /// Removes an item and returns whether it was present.
    pub(super) fn remove(&mut self, item: &T) -> bool {
        let position = self.0.binary_search(item);
        if let Ok(position) = position {
            self.0.remove(position);
        }
        position.is_ok()
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }
}

impl<T: Ord> Extend<T> for SmallSet<T> {
    fn extend<I: IntoIterator<Item = T>>(&mut self, items: I) {
        items.into_iter().for_each(|item| self.insert(item));
    }
}

impl<T: fmt::Debug> fmt::Debug for SmallSet<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(&self.0).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_are_unique_and_sorted() {
        let mut set = SmallSet::new();
        set.extend([3, 1, 2, 1]);
        assert_eq!(format!("{set:?}"), "{1, 2, 3}");
        assert!(set.contains(&2) && set.remove(&2) && !set.remove(&2) && !set.contains(&2));
        set.clear();
        assert_eq!(set, SmallSet::new());
    }
}
