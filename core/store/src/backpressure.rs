//! Load indicators that the request scheduler uses for backpressure.
//!
//! They never affect the content of a response. `is_writing`, `is_full` and `is_crowded` are true
//! only while a file operation is in flight, so a scheduler that delays a request because of them
//! is always woken by a result.

use super::{FileOpPurpose, Store};
use crate::io::Ticket;

/// The last sixteenth of a journal file is reserved for small turns while a checkpoint frees space.
const RESERVE_PARTS: u64 = 16;
/// Batches not yet written to their segments may exceed the cache by this fraction of a journal
/// file.
const UNWRITTEN_PARTS: u64 = 16;

/// The store's current load.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StorePressure {
    /// A turn that ends now must wait for the write of earlier turns.
    pub is_writing: bool,
    /// Bytes of large batches that may still be queued for the journal. `None` while the queue is
    /// short.
    pub waiting_room_bytes: Option<u64>,
    /// Large batches would fill the journal before the running checkpoint frees space.
    pub is_full: bool,
    /// Batches are accumulating in memory faster than they are written to their segments.
    pub is_crowded: bool,
    /// Requests are waiting, or soon will be, for syncs other than the journal's.
    pub is_pressed: bool,
}

impl Store {
    /// Returns the current load.
    #[must_use]
    pub fn load(&self) -> StorePressure {
        let journal_bytes = self.config.journal_bytes;
        let free_bytes = self.journal.free_bytes();
        let checkpoint = self.checkpoints.current.as_ref();
        let is_full = checkpoint.is_some() && free_bytes < journal_bytes / RESERVE_PARTS;
        let is_crowded = self.writing.in_flight > 0
            && self.logs.cache.excess_bytes() > journal_bytes / UNWRITTEN_PARTS;
        // A checkpoint of very many files needs all the time until the journal fills.
        let is_long = checkpoint.is_some_and(|checkpoint| checkpoint.has_remaining_logs());
        let is_working = !self.out.in_flight.is_empty();
        let waiting = self.journal.waiting_bytes();
        StorePressure {
            is_writing: is_working && self.journal.is_busy(),
            waiting_room_bytes: (waiting > journal_bytes / RESERVE_PARTS)
                .then(|| (journal_bytes / 2).saturating_sub(waiting)),
            is_full: is_working && is_full,
            is_crowded,
            is_pressed: free_bytes < if is_long { journal_bytes } else { journal_bytes / 2 }
                || self.status.stopping,
        }
    }

    /// Returns whether so much waits for the journal that further appends may fail.
    #[must_use]
    pub const fn is_behind(&self) -> bool {
        self.journal.is_behind()
    }

    /// Returns whether this operation is a journal write, whose success persists turns.
    #[must_use]
    pub fn persists_turns(&self, ticket: Ticket) -> bool {
        self.out.in_flight.get(&ticket) == Some(&FileOpPurpose::Journal)
    }
}
