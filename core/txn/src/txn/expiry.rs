//! The periodic sweep that expires idle transactional ids (`docs/protocol.md` §5.7).
//!
//! Tombstones are written in batches of bounded size. If a write fails, its ids are unchanged and
//! the next sweep retries them.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::AppendId;
use super::SWEEP_PAUSE_MS;
use super::TransactionalId;
use super::TxnCoordinator;
use super::TxnState;
use super::in_flight::TxnAppendPurpose;
use super::open_transactions::ENTRY_BYTES;
use super::records;
use super::shard::PendingTransition;
use crate::batch::split_tombstones;
use crate::invariants::impossible;
use crate::mark;
use crate::time::Now;

impl TxnCoordinator {
    /// Writes tombstones for expired ids, if a sweep is due.
    pub(super) fn sweep_expired(&mut self, now: Now) {
        if self.expiry_sweep_at.is_none_or(|at| at > now.at) {
            return;
        }
        let bound_ms = now.wall_ms.saturating_sub(self.config.id_expiration_ms);
        let mut left = self.swept_ids_max;
        let mut expired: Vec<(i32, Vec<TransactionalId>)> = Vec::new();
        for (partition, shard) in self.shards.iter().filter(|(_, shard)| shard.has_idle()) {
            let ids = shard
                .idle_since(bound_ms, false)
                .chain(shard.idle_since(bound_ms, true))
                .filter(|id| shard.get(id).is_some_and(|entry| entry.pending.is_none()));
            let ids: Vec<_> = ids.take(left).map(Arc::clone).collect();
            left -= ids.len();
            expired.push((*partition, ids));
        }
        for (partition, ids) in expired {
            self.expire(partition, ids);
        }
        self.expiry_sweep_at = (left == 0).then(|| now.at.after_ms(SWEEP_PAUSE_MS));
        self.schedule_sweeps(now);
    }

    /// Lowers the number of ids that a sweep handles in one tick.
    #[doc(hidden)]
    pub fn limit_step_items(&mut self, items: usize) {
        self.swept_ids_max = self.swept_ids_max.min(items);
    }

    /// Changes `transactional.id.expiration.ms`. A shorter time applies at once.
    #[doc(hidden)]
    pub fn set_id_expiration(&mut self, now: Now, ms: i64) {
        if ms < self.config.id_expiration_ms && self.expiry_sweep_at.is_some() {
            self.expiry_sweep_at = Some(now.at);
        }
        self.config.id_expiration_ms = ms;
    }

    /// Expires the ids that have been idle the longest, and at least for `idle_ms_min`, until they free the
    /// memory of a new one. Adds them to `expired`, and returns whether there were enough.
    ///
    /// An id whose producer has been replaced stays, because the fenced instance could initialize it again.
    #[doc(hidden)]
    pub fn expire_for_new_id(
        &mut self,
        now: Now,
        new_id: &str,
        idle_ms_min: i64,
        expired: &mut Vec<TransactionalId>,
    ) -> bool {
        let bound_ms = now.wall_ms.saturating_sub(idle_ms_min);
        let mut missing = ENTRY_BYTES + new_id.len() as u64;
        while missing > 0 {
            let shards = self.shards.iter().filter(|(_, shard)| shard.has_idle());
            let oldest = shards.filter_map(|(partition, shard)| {
                let mut entries =
                    shard.idle_since(bound_ms, false).filter_map(|id| Some((id, shard.get(id)?)));
                let (id, entry) = entries.find(|(_, entry)| entry.pending.is_none())?;
                Some((entry.metadata.last_update_ms, *partition, id))
            });
            let Some((_, partition, id)) = oldest.min() else { return false };
            missing = missing.saturating_sub(ENTRY_BYTES + id.len() as u64);
            expired.push(Arc::clone(id));
            self.append_tombstones(partition, alloc::vec![Arc::clone(id)]);
        }
        true
    }

    fn expire(&mut self, partition: i32, ids: Vec<TransactionalId>) {
        let bytes_max = self.config.max_tombstone_batch_bytes;
        let batches = split_tombstones(ids, bytes_max, |id| records::encode_key(id).len());
        if batches.len() > 1 {
            mark!(TxnExpirySeveralBatches);
        }
        for batch in batches {
            self.append_tombstones(partition, batch);
        }
    }

    fn append_tombstones(&mut self, partition: i32, ids: Vec<TransactionalId>) {
        let tombstones = ids.iter().map(|id| (records::encode_key(id), None)).collect();
        let what = TxnAppendPurpose::Tombstones(ids.clone());
        let Some(append) = self.emit_append(partition, tombstones, what) else {
            return impossible("the shard is not loaded");
        };
        let Some(shard) = self.shards.get_mut(&partition) else {
            return impossible("the shard is not loaded");
        };
        for id in &ids {
            if let Some(entry) = shard.get(id) {
                TxnState::Dead.assert_may_follow(entry.metadata.state);
            }
            if let Some(pending) = shard.pending_mut(id) {
                *pending = Some(PendingTransition::Expiring { append });
            }
        }
    }

    pub(super) fn tombstones_appended(
        &mut self,
        partition: i32,
        append: AppendId,
        ids: &[TransactionalId],
        persisted: bool,
    ) {
        let Some(shard) = self.shards.get_mut(&partition) else {
            return impossible("the shard is not loaded");
        };
        for id in ids {
            let Some(pending) = shard.pending_mut(id) else { continue };
            if *pending != Some(PendingTransition::Expiring { append }) {
                continue;
            }
            if persisted {
                mark!(TxnIdExpired);
                shard.remove(id);
            } else {
                mark!(TxnAppendFailedPendingCleared);
                *pending = None;
            }
        }
    }
}
