//! How much the storage has on its hands, for whoever decides which request comes next.
//!
//! Nothing here changes an answer. One rule holds: the storage is only writing, full or crowded while a file
//! operation is under way, so whoever keeps a request back for that gets a result to look again at.

use super::{Purpose, Store};
use crate::io::Ticket;

/// The last sixteenth of a journal file is for small turns, while a checkpoint makes room.
const RESERVE_PARTS: u64 = 16;
/// Batches that are not in their segments yet may take so much of a journal file beyond the cache.
const UNWRITTEN_PARTS: u64 = 16;

/// What the storage is busy with.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// A turn that ends now has to wait for a write of earlier ones.
    pub is_writing: bool,
    /// Bytes of large batches that may still wait for it, if much waits already.
    pub waiting_room_bytes: Option<u64>,
    /// Large batches would use up the journal before a checkpoint has made room.
    pub is_full: bool,
    /// Batches pile up in memory, in front of their segments.
    pub is_crowded: bool,
    /// Requests wait for syncs other than the journal's, or soon will.
    pub is_pressed: bool,
}

impl Store {
    /// What it is busy with.
    #[must_use]
    pub fn load(&self) -> Load {
        let (file, room) = (self.config.journal_bytes, self.journal.room_bytes());
        let checkpoint = self.checkpoints.current.as_ref();
        let is_full = checkpoint.is_some() && room < file / RESERVE_PARTS;
        let is_crowded =
            self.writing.in_flight > 0 && self.logs.cache.excess_bytes() > file / UNWRITTEN_PARTS;
        // One of very many files needs all the time that the journal gives it.
        let is_long = checkpoint.is_some_and(|checkpoint| checkpoint.has_logs_to_come());
        let is_working = !self.out.in_flight.is_empty();
        let waiting = self.journal.waiting_bytes();
        Load {
            is_writing: is_working && self.journal.is_busy(),
            waiting_room_bytes: (waiting > file / RESERVE_PARTS)
                .then(|| (file / 2).saturating_sub(waiting)),
            is_full: is_working && is_full,
            is_crowded,
            is_pressed: room < if is_long { file } else { file / 2 }
                || self.stopping
                || self.writing.held.as_ref().is_some_and(|held| held.syncs_folders),
        }
    }

    /// Whether turns are persisted when this operation succeeds.
    #[must_use]
    pub fn persists_turns(&self, ticket: Ticket) -> bool {
        self.out.in_flight.get(&ticket) == Some(&Purpose::Journal)
    }
}
