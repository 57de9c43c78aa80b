//! An ordered map and set that compile to a fraction of the code of the standard B-tree.
//!
//! Methods behave like those of the same name on `BTreeMap` and `BTreeSet`, and the tests compare
//! them. This crate is internal: the public functions of other crates use the standard types.

#![no_std]

extern crate alloc;

mod chunks;
mod entry;
mod indexed;
pub mod iter;
mod map;
mod set;
mod sort;
#[cfg(test)]
mod tests;

pub use self::entry::{Entry, OccupiedEntry, VacantEntry};
pub use self::indexed::IndexedMap;
pub use self::map::ChunkMap;
pub use self::set::ChunkSet;
pub use self::sort::IndirectSort;

/// Like `Vec::append`, for a short-lived vector that is likely to get more such appends. It skips the
/// first doublings, each of which would copy the elements.
#[doc(hidden)]
#[inline]
pub fn append_to_batch<T>(batch: &mut alloc::vec::Vec<T>, new: &mut alloc::vec::Vec<T>) {
    batch.reserve(32_usize.saturating_sub(batch.len()));
    batch.append(new);
}
