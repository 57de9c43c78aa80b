//! Lets the steps of a transaction share journal syncs on a standalone broker.
//!
//! The journal persists turns in order, and a turn fails if an earlier one does. A batch therefore
//! follows the record that adds its partition at once, and the markers and the completion record
//! follow the decision. Each is still a turn of its own, so a crash can separate any two. Responses
//! and high watermarks wait for the sync as before.

use alloc::vec;

use bytes::Bytes;
use verdict_collections::ChunkMap;

use super::component_configs::direct_write_bytes_min;
use super::effects::coordinator_batch;
use super::message::MessageQueue;
use super::{Broker, EventSink, MarkerReply, Message, OnPersisted};
use crate::mark;
use crate::time::Now;
use crate::txn::{AppendId, Completion, TxnCoordinator};
use crate::types::TRANSACTION_STATE_TOPIC;

/// A decision whose completion does not wait for its sync.
#[derive(Clone, Debug)]
pub(super) struct EarlyCompletion {
    /// Its `partitions` are those that still lack the marker, with the next one last.
    completion: Completion,
    key: Bytes,
    log_partition: i32,
    /// Whether the decision is durable. The coordinator learns that together with the completion.
    pub(super) is_decided: bool,
}

/// The early completions in progress, by the append of their decision.
#[derive(Clone, Debug, Default)]
pub(super) struct EarlyCompletions {
    pending: ChunkMap<AppendId, EarlyCompletion>,
}

impl EarlyCompletions {
    pub(super) fn contains(&self, append: AppendId) -> bool {
        self.pending.contains_key(&append)
    }

    pub(super) fn get_mut(&mut self, append: AppendId) -> Option<&mut EarlyCompletion> {
        self.pending.get_mut(&append)
    }

    fn remove(&mut self, append: AppendId) -> Option<EarlyCompletion> {
        self.pending.remove(&append)
    }

    /// Queues the step that may follow a record of the transaction log before its sync, if any.
    fn begin(
        &mut self,
        now: Now,
        append: AppendId,
        key: &Bytes,
        log_partition: i32,
        txn: &mut TxnCoordinator,
        messages: &mut MessageQueue,
    ) {
        if let Some(verify) = txn.verification_after(append) {
            messages.send(Message::AddedEarly(verify));
        } else if let Some(mut completion) = txn.begin_completion(now, append) {
            completion.partitions.reverse();
            let early =
                EarlyCompletion { completion, key: key.clone(), log_partition, is_decided: false };
            self.pending.insert(append, early);
            messages.send(Message::CompleteEarly(append));
        }
    }

    /// Leaves the completion to the coordinator, which repeats markers as it does after a restart.
    fn abandon(&mut self, append: AppendId, now: Now, txn: &mut TxnCoordinator) {
        let early = self.remove(append).expect("the completion is in progress");
        if early.is_decided {
            txn.appended(now, append, Ok(()));
        }
    }

    /// Stops everything that relies on a turn that may be among those that have just failed.
    pub(super) fn abandon_all(
        &mut self,
        now: Now,
        txn: &mut TxnCoordinator,
        messages: &mut MessageQueue,
    ) {
        messages.discard_added_early();
        while let Some(append) = self.pending.first_key_value().map(|(append, _)| *append) {
            self.abandon(append, now, txn);
        }
    }
}

impl<L: EventSink> Broker<L> {
    /// Starts what follows from a record that has just been appended to the transaction log.
    pub(super) fn follow_txn_append(&mut self, append: AppendId, key: &Bytes, log_partition: i32) {
        if !self.config.shares_txn_syncs
            || self.mode.is_clustered()
            || self.messages.holds_markers()
        {
            return;
        }
        // A direct write reaches its segment before the earlier turns reach the journal. A recovery
        // without checkpoints could then find a marker without its decision.
        if direct_write_bytes_min(&self.config) != u64::MAX {
            return;
        }
        self.early_completions.begin(
            self.now,
            append,
            key,
            log_partition,
            &mut self.txn,
            &mut self.messages,
        );
    }

    /// Appends the next marker of a decision, or else its completion record.
    pub(super) fn continue_completion(&mut self, append: AppendId) {
        // A write may have failed since the previous step.
        let Some(early) = self.early_completions.get_mut(append) else { return };
        let marker = early.completion.marker;
        let Some(to) = early.completion.partitions.pop() else {
            let record = (early.key.clone(), Some(early.completion.value.clone()));
            let batch = coordinator_batch(self.now.wall_ms, vec![record]);
            let log_partition = early.log_partition;
            return match self.append_internal(TRANSACTION_STATE_TOPIC, log_partition, &batch, None)
            {
                Ok(_) => self.turns.when_persisted(OnPersisted::EarlyCompletion(append)),
                Err(_) => self.early_completions.abandon(append, self.now, &mut self.txn),
            };
        };
        let Some(partition) = self.meta.partition_id(&to) else {
            mark!(MarkerToDeletedTopic);
            return self.messages.send(Message::CompleteEarly(append));
        };
        let appended = self.append_marker(partition, &marker);
        if appended.is_err() {
            return self.early_completions.abandon(append, self.now, &mut self.txn);
        }
        self.turns.when_persisted(OnPersisted::Marker {
            partition,
            marker,
            reply: MarkerReply::Discard,
        });
        self.messages.send(Message::CompleteEarly(append));
    }

    pub(super) fn completion_persisted(&mut self, append: AppendId) {
        // The failure of a later turn may have abandoned it.
        let Some(early) = self.early_completions.remove(append) else { return };
        assert!(early.is_decided, "a completion was persisted before its decision");
        mark!(TxnCompletedInOneSync);
        self.txn.completed(self.now, append, early.completion);
        self.notify_transaction_changed(&early.key);
    }
}
