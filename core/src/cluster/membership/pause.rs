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
        // Heartbeats continue during a pause, so the lease is not at risk.
        journal.paused_until = now.after_ms(u64::from(ms).min(self.view.config.lease_ms / 3));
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
