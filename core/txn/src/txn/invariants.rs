//! Checks that every pending transition has an append, a marker or a timer that will end it.

use super::TxnCoordinator;
use super::in_flight::RetryTimer;
use super::shard::{PendingTransition, TxnEntry};

impl TxnCoordinator {
    #[doc(hidden)]
    pub fn check_invariants(&self) {
        for shard in self.shards.values().filter(|shard| !shard.loading) {
            shard.check_invariants();
            assert!(!shard.has_deadlines() || self.abort_sweep_at.is_some(), "no timeout sweep");
            shard.entries().for_each(|(id, entry)| self.check_entry_invariants(id, entry));
        }
        self.ordered_log.check_invariants(&self.appends);
        for (token, task) in &self.markers {
            let entry = self.shards.get(&task.partition).and_then(|shard| shard.get(&task.id));
            let expected = match entry.and_then(|entry| entry.pending.as_ref()) {
                Some(PendingTransition::Markers { owed, .. }) => owed.get(&task.to),
                _ => None,
            };
            assert_eq!(expected, Some(token), "no transaction waits for {task:?}");
        }
    }

    fn check_entry_invariants(&self, id: &str, entry: &TxnEntry) {
        let is_decided = entry.metadata.state.is_prepared();
        match &entry.pending {
            None => assert!(!is_decided, "{id} is decided, but is not being completed"),
            Some(
                PendingTransition::Appending { append, .. }
                | PendingTransition::Expiring { append },
            ) => {
                let is_retried = self.timers.iter().any(|(_, timer)| matches!(timer, RetryTimer::Complete { failed, .. } if failed == append));
                assert_ne!(self.appends.contains_key(append), is_retried, "pending append of {id}");
            }
            Some(PendingTransition::Markers { owed, .. }) => {
                assert!(is_decided && !owed.is_empty(), "{id} has no reason to wait for markers");
                assert!(
                    owed.keys().eq(&entry.metadata.partitions),
                    "{id} waits for other partitions"
                );
                // A fenced coordinator abandons all markers of the transaction.
                let sent = owed.values().filter(|token| self.markers.contains_key(*token)).count();
                assert!(sent == 0 || sent == owed.len(), "a marker of {id} was dropped");
            }
        }
    }
}
