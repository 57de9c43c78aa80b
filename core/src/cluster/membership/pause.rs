//! Pauses the journal when a backup asks for it, so that the journals of all brokers have an
//! instant without a new object. Changes wait in memory, as they do while the bucket is slow.

use super::Membership;
use crate::cluster::metadata::entry::MetadataEntry;
use crate::mark;
use crate::time::Timestamp;

impl Membership {
    /// Starts the pause that the entries request, if any. Call this after they are applied.
    pub(super) fn pause_journal(&mut self, now: Timestamp, pause_ms: Option<u32>) {
        let (Some(ms), Some(journal)) = (pause_ms, &mut self.view.journal) else { return };
        mark!(JournalPaused);
        // A heartbeat carries the waiting changes. Only those for the long lease continue, so the short
        // one may lapse, which delays reads as the pause delays writes.
        let heartbeat_ms = self.view.config.lease_ms / 3;
        journal.pause(now.after_ms(u64::from(ms).min(heartbeat_ms)), heartbeat_ms);
        // The pauses must overlap, so the other brokers cannot wait for their next poll.
        self.reachability.propagate_metadata(now, &self.view);
    }
}

/// Returns the length of the pause that the entries request.
pub(super) fn requested_pause_ms(entries: &[MetadataEntry]) -> Option<u32> {
    entries.iter().find_map(|entry| match entry {
        MetadataEntry::PauseJournals { ms } => Some(*ms),
        _ => None,
    })
}
