//! Loading and unloading a partition of `__transaction_state` when leadership changes
//! (`docs/protocol.md` §5.5).
//!
//! Replay keeps the last value of each key. A tombstone removes the key, and records with an
//! unknown key version are skipped. After loading, each transaction in PrepareCommit or
//! PrepareAbort resends *all* its markers with the new coordinator epoch, and Ongoing transactions
//! time out based on their persisted start time.
//!
//! Kafka stops replaying at an unreadable record and serves the state loaded so far, which may be
//! stale. Verdict returns an error to the caller and does not serve the partition.

use alloc::vec::Vec;

use bytes::Bytes;

use super::records::{self, TxnRecordError};
use super::shard::TxnShard;
use super::{TransactionalId, TxnCoordinator, TxnState};
use crate::invariants::impossible;
use crate::mark;
use crate::time::Now;

impl TxnCoordinator {
    /// Starts loading a partition of `__transaction_state` that this node now leads at the given
    /// epoch. Until loading finishes, requests for its ids get COORDINATOR_LOAD_IN_PROGRESS.
    pub fn load(&mut self, now: Now, partition: i32, coordinator_epoch: i32) {
        self.drop_markers(partition);
        self.shards.insert(partition, TxnShard::new(now, coordinator_epoch, self.next_generation));
        self.next_generation += 1;
    }

    /// Replays one record of a loading partition. Records must be passed in log order.
    ///
    /// # Errors
    ///
    /// Returns a [`TxnRecordError`] if the record cannot be decoded. The partition must then not be
    /// served.
    pub fn load_record(
        &mut self,
        partition: i32,
        key: &Bytes,
        value: Option<&Bytes>,
    ) -> Result<(), TxnRecordError> {
        let Some(shard) = self.shards.get_mut(&partition).filter(|shard| shard.loading) else {
            return Ok(());
        };
        let id = match records::decode_key(key) {
            Ok(id) => id,
            // A record type from a newer version, which holds no transactional id state.
            Err(TxnRecordError::UnknownVersion) => {
                mark!(TxnLoadRecordSkipped);
                return Ok(());
            }
            Err(error) => return Err(error),
        };
        match value {
            None => shard.remove(&id),
            Some(value) => shard.put(shard.load_started, &id, records::decode_value(value)?),
        }
        Ok(())
    }

    /// Finishes loading a partition, activates it and resumes its decided transactions.
    ///
    /// Their markers are sent again. Append them as usual, even if a partition already has them.
    pub fn loaded(&mut self, now: Now, partition: i32) {
        let Some(shard) = self.shards.get_mut(&partition).filter(|shard| shard.loading) else {
            return;
        };
        shard.loading = false;
        // This precedes the markers, so that a new topic gets none for the deleted one of its name.
        self.remove_recreated_topics(partition);
        let Some(shard) = self.shards.get(&partition) else {
            return impossible("the shard is not loaded");
        };
        let decided: Vec<(TransactionalId, _)> = shard
            .entries()
            .filter(|(_, entry)| entry.metadata.state.is_prepared())
            .map(|(id, entry)| (id.clone(), entry.metadata.clone()))
            .collect();
        // The coordinator does not log each acknowledged marker, so it sends them all again. The
        // producer cannot have begun its next transaction, which needs the completion record.
        for (id, metadata) in decided {
            match metadata.state {
                TxnState::PrepareCommit => mark!(TxnRecoveryPrepareCommit),
                _ => mark!(TxnRecoveryPrepareAbort),
            }
            self.send_markers(partition, &id, metadata.prepare_complete(now.wall_ms));
        }
        self.schedule_sweeps(now);
    }

    /// Drops all state of a partition that this node no longer leads. Requests waiting for an
    /// append get NOT_COORDINATOR when it completes.
    pub fn resign(&mut self, partition: i32) {
        if self.shards.remove(&partition).is_some() {
            self.drop_markers(partition);
        }
    }
}
