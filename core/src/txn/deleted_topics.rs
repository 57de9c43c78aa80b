//! Handles topics that are deleted while their partitions are part of a transaction.
//!
//! Records in `__transaction_state` identify partitions by topic name, not by topic id. A recreated
//! topic must not receive markers for transactions on the deleted one. The old partitions are
//! therefore removed from their transactions when the topic is recreated, and the updated records
//! are written in the same turn. Because the deletion is permanent, this is the only change applied
//! in memory before its record is persisted. Until the topic is recreated, the partitions stay in
//! the transaction, as Apache Kafka reports them (conformance test `admin-delete-topic`).

use alloc::vec;
use alloc::vec::Vec;

use super::shard::Pending;
use super::under_way::Appending;
use super::under_way::Timer;
use super::{TransactionalId, TxnCoordinator, records};
use crate::mark;
use crate::time::Now;
use crate::types::{TopicName, TopicPartition};

impl TxnCoordinator {
    /// Removes the partitions of a deleted topic from all transactions. Must be called in the turn
    /// that writes the creation of a topic with the same name.
    pub fn forget_partitions(&mut self, topic: &TopicName) {
        let partitions: Vec<i32> = self.shards.keys().copied().collect();
        for partition in partitions {
            let Some(shard) = self.shards.get_mut(&partition) else { continue };
            if shard.loading {
                // The state loaded so far may be stale, so it must not be written back.
                mark!(TxnPartitionGoneWhileLoading);
                shard.recreated.insert(topic.clone());
            } else {
                self.forget_in(partition, topic);
            }
        }
    }

    /// After loading, removes the partitions of topics that were recreated during the load.
    pub(super) fn forget_recreated(&mut self, partition: i32) {
        let Some(shard) = self.shards.get_mut(&partition) else { return };
        for topic in core::mem::take(&mut shard.recreated) {
            self.forget_in(partition, &topic);
        }
    }

    fn forget_in(&mut self, partition: i32, topic: &TopicName) {
        let Some(shard) = self.shards.get_mut(&partition) else { return };
        let mut found: Vec<(TransactionalId, Vec<TopicPartition>)> = Vec::new();
        for (id, entry) in shard.busy() {
            let pending = match &entry.pending {
                Some(Pending::Appending { target, .. }) => Some(&target.partitions),
                _ => None,
            };
            let all = entry.metadata.partitions.iter().chain(pending.into_iter().flatten());
            let mut missing: Vec<_> = all.filter(|to| to.topic == *topic).cloned().collect();
            missing.sort();
            missing.dedup();
            if !missing.is_empty() {
                found.push((id.clone(), missing));
            }
        }
        for (id, missing) in found {
            mark!(TxnPartitionGone);
            self.forget(partition, &id, missing);
        }
    }

    fn forget(&mut self, partition: i32, id: &TransactionalId, missing: Vec<TopicPartition>) {
        let Some(shard) = self.shards.get_mut(&partition) else { return };
        let owed: Vec<_> = match shard.get(id).and_then(|entry| entry.pending.as_ref()) {
            // The in-flight record contains the partitions, so remove them once it succeeds or
            // fails.
            Some(Pending::Appending { .. }) => return shard.forget_later(id, missing),
            Some(Pending::Markers { owed, .. }) => {
                missing.iter().filter_map(|to| owed.get(to).copied()).collect()
            }
            Some(Pending::Expiring { .. }) | None => Vec::new(),
        };
        shard.forget(id, &missing);
        self.write_again(partition, id);
        for token in owed {
            if let Some(task) = self.markers.remove(&token) {
                self.marker_written(&task);
            }
        }
        self.drop_stale_timers();
    }

    /// Applies the removals that [`forget`](Self::forget) deferred until the end of a transition.
    pub(super) fn forget_now(&mut self, partition: i32, id: &TransactionalId) {
        let Some(shard) = self.shards.get_mut(&partition) else { return };
        if shard.forget_left(id) {
            self.write_again(partition, id);
        }
    }

    /// Rewrites the current metadata to the log. No response waits for this.
    fn write_again(&mut self, partition: i32, id: &TransactionalId) {
        let Some(entry) = self.shards.get(&partition).and_then(|shard| shard.get(id)) else {
            return;
        };
        let value = records::encode_value(&entry.metadata, self.config.transaction_version);
        let record = (records::encode_key(id), Some(value));
        self.emit_append(partition, vec![record], Appending::Again(id.clone()));
    }

    /// Schedules a retry of a failed rewrite. The retry is postponed while another record for the
    /// id is in flight.
    pub(super) fn not_written_again(&mut self, now: Now, partition: i32, id: TransactionalId) {
        self.after_back_off(now, 0, Timer::Again { partition, id });
    }

    pub(super) fn again(&mut self, now: Now, partition: i32, id: TransactionalId) {
        let Some(entry) = self.shards.get(&partition).and_then(|shard| shard.get(&id)) else {
            return;
        };
        match entry.pending {
            Some(Pending::Appending { .. } | Pending::Expiring { .. }) => {
                self.not_written_again(now, partition, id);
            }
            Some(Pending::Markers { .. }) | None => self.write_again(partition, &id),
        }
    }
}
