//! The periodic sweep that aborts timed-out transactions (`docs/protocol.md` §5.6).

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::in_flight::EndInitiator;
use super::{TransactionalId, TxnCoordinator};
use crate::time::Now;

impl TxnCoordinator {
    /// Aborts timed-out transactions, if a sweep is due.
    pub(super) fn sweep_timeouts(&mut self, now: Now) {
        if self.abort_sweep_at.is_none_or(|at| at > now.at) {
            return;
        }
        let overdue: Vec<(i32, TransactionalId)> = self
            .shards
            .iter()
            .filter(|(_, shard)| shard.has_deadlines())
            .flat_map(|(partition, shard)| {
                shard.overdue(now.at).map(|id| (*partition, Arc::clone(id)))
            })
            .collect();
        for (partition, id) in overdue {
            let idle = self
                .shards
                .get(&partition)
                .and_then(|shard| shard.get(&id))
                .is_some_and(|entry| entry.pending.is_none());
            if idle {
                // This fails if a new producer id is needed and none is available. The next sweep
                // retries.
                if self.fence(now, partition, &id, EndInitiator::Sweep).is_ok() {
                    tracing::info!(target: "verdict_core::txn::timeout", transactional_id = %id, "aborting a transaction that exceeded its transaction.timeout.ms");
                }
            }
        }
        self.abort_sweep_at = None;
        self.schedule_sweeps(now);
    }
}
