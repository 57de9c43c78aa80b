//! The periodic sweep that aborts timed-out transactions (`docs/protocol.md` §5.6).

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::SWEEP_PAUSE_MS;
use super::TransactionalId;
use super::TxnCoordinator;
use super::in_flight::EndInitiator;
use crate::time::Now;

impl TxnCoordinator {
    /// Aborts timed-out transactions, if a sweep is due.
    pub(super) fn sweep_timeouts(&mut self, now: Now) {
        if self.abort_sweep_at.is_none_or(|at| at > now.at) {
            return;
        }
        let mut overdue: Vec<(i32, TransactionalId)> = Vec::new();
        for (partition, shard) in self.shards.iter().filter(|(_, shard)| shard.has_deadlines()) {
            // An id can have only one transition in flight, and that one may be the producer's
            // commit. If the transaction is still open afterwards, a later sweep aborts it.
            let is_idle =
                |id: &&Arc<str>| shard.get(id).is_some_and(|entry| entry.pending.is_none());
            let ids =
                shard.overdue(now.at).filter(is_idle).take(self.swept_ids_max - overdue.len());
            overdue.extend(ids.map(|id| (*partition, Arc::clone(id))));
        }
        let has_more = overdue.len() == self.swept_ids_max;
        for (partition, id) in overdue {
            // This fails if a new producer id is needed and none is available. The next sweep
            // retries.
            if self.fence(now, partition, &id, EndInitiator::Sweep).is_ok() {
                tracing::info!(target: "verdict_core::txn::timeout", transactional_id = %id, "aborting a transaction that exceeded its transaction.timeout.ms");
            }
        }
        self.abort_sweep_at = has_more.then(|| now.at.after_ms(SWEEP_PAUSE_MS));
        self.schedule_sweeps(now);
    }
}
