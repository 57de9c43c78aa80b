//! Counts the state of a node that exists only while some work is in progress.

use verdict_collections::ChunkMap;

/// The work that a node has in progress, by kind: requests, timers, writes and so on.
///
/// On a node without clients and faults, every count returns to 0. One that does not is a leak.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OutstandingWork(ChunkMap<&'static str, usize>);

impl OutstandingWork {
    #[doc(hidden)]
    pub fn add(&mut self, kind: &'static str, count: usize) {
        if count > 0 {
            *self.0.entry(kind).or_default() += count;
        }
    }

    /// Returns a description and the count of each kind whose count is above 0.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, usize)> + '_ {
        self.0.iter().map(|(kind, count)| (*kind, *count))
    }
}
