//! Turns: appending to the open turn, and completing or rolling back a closed one.

use alloc::vec::Vec;

use verdict_collections::ChunkMap;

use super::on_persisted::{OnPersisted, PersistFailure};
use super::{AppendRejection, Broker, BrokerEvent, Message};
use crate::batch::{CheckedBatch, CopyBuffer};
use crate::error::ErrorCode;
use crate::mark;
use crate::partition::{
    AppendOrigin, AppendOutcome, NewBatch, RecompressedBatch, VerificationGuard,
};
use crate::store::{StorageError, TurnId};
use crate::txn::LogAppendError;
use crate::types::{Offset, PartitionId, TxnDecision, TxnMarker};

/// A larger write saves little by growing further.
const DEFERRED_WRITE_BYTES_MAX: u64 = 32 * 1024;

/// What a response or a coordinator needs to know about an append.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AppendedBatch {
    pub(crate) base_offset: Offset,
    pub(crate) log_append_time_ms: i64,
    /// `false` for a duplicate.
    pub(crate) is_new: bool,
}

/// Returns, for each partition, an offset within its first failed append.
fn first_offsets(failed: &[Vec<OnPersisted>]) -> ChunkMap<PartitionId, Offset> {
    let mut first = ChunkMap::new();
    for action in failed.iter().flatten() {
        if let &OnPersisted::HighWatermark { partition, last_offset } = action {
            let lowest = first.entry(partition).or_insert(last_offset);
            *lowest = last_offset.min(*lowest);
        }
    }
    first
}

impl<A> Broker<A> {
    /// Appends a data batch in the open turn.
    pub(crate) fn append(
        &mut self,
        id: PartitionId,
        batch: &CheckedBatch,
        origin: AppendOrigin,
        guard: Option<VerificationGuard>,
    ) -> Result<AppendedBatch, AppendRejection> {
        self.append_produced(id, batch, origin, guard, None, &mut CopyBuffer::default())
    }

    /// Like [`Self::append`], for a batch of a Produce request. It may have been recompressed in
    /// advance, and shares `copies` with the other batches.
    pub(crate) fn append_produced(
        &mut self,
        id: PartitionId,
        batch: &CheckedBatch,
        origin: AppendOrigin,
        guard: Option<VerificationGuard>,
        recompressed: Option<&RecompressedBatch>,
        copies: &mut CopyBuffer,
    ) -> Result<AppendedBatch, AppendRejection> {
        let now_ms = self.now.wall_ms;
        let outcome = self.partitions.update(id, |partition| {
            if self.store.rejects_append(&partition.topic().topic) {
                return Err(AppendRejection::DiskFull);
            }
            // The partition has moved away and back during the verification. The transaction may
            // still be ongoing, so the client must retry instead of aborting.
            if guard.is_some_and(|guard| partition.is_from_earlier_leader(guard)) {
                return Err(AppendRejection::NotLeader);
            }
            partition
                .append_produced(now_ms, batch, origin, guard, recompressed, copies)
                .map_err(AppendRejection::Partition)
        });
        match outcome {
            None => Err(AppendRejection::NotLeader),
            Some(Err(rejection)) => Err(rejection),
            Some(Ok(AppendOutcome::New(new))) => Ok(self.store_new(id, new)),
            Some(Ok(AppendOutcome::Duplicate { base_offset, timestamp_ms, .. })) => {
                mark!(DedupHit);
                Ok(AppendedBatch { base_offset, log_append_time_ms: timestamp_ms, is_new: false })
            }
        }
    }

    /// Appends a marker in the open turn.
    pub(crate) fn append_marker(
        &mut self,
        id: PartitionId,
        marker: &TxnMarker,
    ) -> Result<AppendedBatch, AppendRejection> {
        let now_ms = self.now.wall_ms;
        let new = self.partitions.update(id, |partition| partition.append_marker(now_ms, marker));
        let new = new.ok_or(AppendRejection::NotLeader)?.map_err(AppendRejection::Partition)?;
        Ok(self.store_new(id, new))
    }

    #[inline(always)]
    fn store_new(&mut self, id: PartitionId, new: NewBatch) -> AppendedBatch {
        let NewBatch { batch, base_offset, last_offset, log_append_time_ms } = new;
        self.share_append(id, &batch);
        self.store.append(id, batch);
        self.turns.when_persisted(OnPersisted::HighWatermark { partition: id, last_offset });
        AppendedBatch { base_offset, log_append_time_ms, is_new: true }
    }

    /// Closes the open turn early if it is close to outgrowing a journal frame. Use only for work
    /// that need not be atomic, such as the partitions of one Produce request or the records of a
    /// coordinator.
    pub(crate) fn split_large_turn(&mut self) {
        if self.store.turn_bytes() > self.store.max_turn_bytes() / 2 {
            mark!(LargeTurnSplit);
            self.close_turn();
        }
    }

    /// Returns whether a marker in the offsets topic has been appended but not applied yet.
    pub(crate) fn is_settling_offsets(&self) -> bool {
        let unconfirmed = self.cluster.uncommitted.unconfirmed_actions();
        self.turns.closed_actions().chain(unconfirmed).any(|action| match action {
            OnPersisted::Marker { partition, .. } => self.offsets_partition(*partition).is_some(),
            _ => false,
        })
    }

    /// Closes the open turn, whose appends become one journal frame. Returns `false` if there was
    /// nothing to close.
    ///
    /// A turn can have actions but no appends, for example for a duplicate of a batch that is not
    /// yet persisted. Its actions wait for the newest pending turn, or run immediately if there is
    /// none.
    pub(super) fn close_turn(&mut self) -> bool {
        // Requests that share a write to the disk also share a journal object. As one turn, they need
        // one frame and one confirmation, like the partitions of a single request.
        let is_mergeable = self.mode.is_in_bucket() && self.turns.has_only_batches();
        if is_mergeable
            && let Some(turn) = self.turns.newest_mergeable()
            && self.store.extend_turn(turn)
        {
            mark!(TurnsMerged);
            self.turns.merge_open();
            self.cluster.uncommitted.turn_closed(turn);
            return true;
        }
        if let Some(turn) = self.store.end_turn() {
            self.turns.close(turn, is_mergeable);
            if self.mode.is_clustered() {
                self.cluster.uncommitted.turn_closed(turn);
            }
            return true;
        }
        if !self.turns.has_open_actions() {
            return false;
        }
        let waiting = self.turns.take_open();
        if let Some(newest) = self.turns.newest_waiting() {
            newest.extend(waiting);
        } else if let Some(newest) = self.cluster.uncommitted.newest_unconfirmed() {
            newest.extend(waiting);
        } else {
            self.complete(waiting);
        }
        true
    }

    /// Returns whether the next journal write can wait for more Produce requests, because it is small and
    /// nothing but their commit depends on it.
    pub(crate) fn can_defer_write(&self) -> bool {
        self.turns.is_one_mergeable_turn()
            && self.store.next_write_bytes().is_some_and(|bytes| bytes < DEFERRED_WRITE_BYTES_MAX)
    }

    pub(super) fn turns_persisted(&mut self, through: TurnId) {
        while let Some(turn) = self.turns.pop_persisted(through) {
            if self.mode.is_clustered() {
                self.request_confirmation(turn.id, turn.waiting);
            } else {
                self.complete(turn.waiting);
            }
        }
    }

    pub(super) fn complete(&mut self, waiting: Vec<OnPersisted>) {
        for action in waiting {
            self.complete_one(action);
        }
    }

    fn complete_one(&mut self, action: OnPersisted) {
        match action {
            OnPersisted::HighWatermark { partition, last_offset } => {
                self.high_watermark_passed(partition, last_offset);
            }
            OnPersisted::Part { request, part, .. } => {
                self.events.push_back(BrokerEvent::PartCompleted { request, part, result: Ok(()) });
            }
            OnPersisted::TxnLog { append, key, .. } => {
                self.txn.appended(self.now, append, Ok(()));
                self.notify_transaction_changed(&key);
            }
            OnPersisted::GroupLog { append, base_offset, .. } => {
                self.group.appended(self.now, append, Ok(base_offset));
            }
            OnPersisted::ShareLog { key, base_offset, partition } => {
                self.share.appended(self.now.wall_ms, partition.partition, *key, Ok(base_offset));
            }
            OnPersisted::Metadata { records, base_offset, origin } => {
                self.metadata_persisted(&records, base_offset, &origin);
                self.snapshot.log_grew(
                    &records,
                    self.now,
                    self.mode,
                    &self.config,
                    &mut self.timers,
                );
            }
            OnPersisted::MetadataSnapshot { start, end, bytes } => {
                self.metadata_snapshot_persisted(start, end, bytes);
            }
            OnPersisted::MetadataSnapshotEnded => self.snapshot.end(),
            OnPersisted::Change => self.change_completed(),
            OnPersisted::Marker { partition, marker, reply } => {
                self.marker_persisted(partition, &marker);
                self.messages.send(Message::MarkerWritten { reply, result: Ok(()) });
            }
            OnPersisted::LogCreated { partition } => {
                self.partitions.set_segment_limits(partition, &self.config, &mut self.store);
            }
            OnPersisted::LogDeleted { .. } => {}
            OnPersisted::Import { partition, epoch } => {
                self.on_leader_load_persisted(partition, epoch);
            }
            OnPersisted::LogStart { partition, offset } => {
                if self.partitions.update(partition, |log| log.delete_records_to(offset)).is_some()
                {
                    self.events.push_back(BrokerEvent::PartitionChanged { partition });
                }
            }
        }
    }

    fn high_watermark_passed(&mut self, id: PartitionId, last_offset: Offset) {
        let Some(partition) = self.partitions.get_mut(&id) else { return };
        partition.persisted(last_offset);
        for aborted in partition.drain_new_aborted() {
            self.store.record_aborted(id, &aborted);
        }
        self.events.push_back(BrokerEvent::PartitionChanged { partition: id });
    }

    fn marker_persisted(&mut self, id: PartitionId, marker: &TxnMarker) {
        if let Some(partition) = self.offsets_partition(id) {
            self.group.marker(partition, marker.producer_id, marker.decision);
            self.events.push_back(BrokerEvent::OffsetsSettled);
        }
        if marker.decision == TxnDecision::Abort {
            mark!(AbortMarkerPersisted);
        }
    }

    /// Rolls back the appends that were not persisted and fails the actions that wait for them.
    ///
    /// The open turn follows the failed appends in memory, so it is rolled back too. If it were
    /// written, the next append would reuse its offsets.
    pub(super) fn turns_failed(&mut self, from: TurnId, error: StorageError) {
        let mut failed = Vec::new();
        self.store.discard_open_turn();
        let open = self.turns.take_open();
        if !open.is_empty() {
            mark!(OpenTurnDiscarded);
            failed.push(open);
        }
        while let Some(turn) = self.turns.pop_failed(from) {
            failed.push(turn.waiting);
        }
        for (id, offset) in first_offsets(&failed) {
            let own = id == PartitionId::METADATA || self.mode.is_standalone();
            if error == StorageError::Faulted && !own {
                self.resign_leadership(id);
            } else {
                self.partitions.update(id, |partition| partition.roll_back(offset));
            }
        }
        if self.mode.is_clustered() {
            self.cluster.uncommitted.turns_failed(from);
        }
        mark!(TurnsFailed);
        tracing::warn!(%error, "failed to persist appends; rolling them back");
        for action in failed.into_iter().rev().flatten() {
            self.fail_one(action, PersistFailure::Storage);
        }
    }

    pub(super) fn fail_one(&mut self, action: OnPersisted, failure: PersistFailure) {
        let code = match failure {
            PersistFailure::Storage => ErrorCode::KafkaStorageError,
            PersistFailure::LeadershipLost => ErrorCode::NotLeaderOrFollower,
        };
        let log_error = match failure {
            PersistFailure::Storage => LogAppendError::Storage,
            PersistFailure::LeadershipLost => LogAppendError::NotLeader,
        };
        match action {
            // The next retention pass retries the log start offset change.
            OnPersisted::HighWatermark { .. } | OnPersisted::LogStart { .. } => {}
            OnPersisted::Part { request, part, .. } => {
                self.events.push_back(BrokerEvent::PartCompleted {
                    request,
                    part,
                    result: Err(code),
                });
            }
            OnPersisted::TxnLog { append, .. } => {
                self.txn.appended(self.now, append, Err(log_error));
            }
            OnPersisted::GroupLog { append, .. } => {
                self.group.appended(self.now, append, Err(code));
            }
            OnPersisted::ShareLog { key, partition, .. } => {
                self.share.appended(self.now.wall_ms, partition.partition, *key, Err(code));
            }
            OnPersisted::Metadata { records, .. } => self.metadata_failed(&records),
            OnPersisted::MetadataSnapshot { .. } | OnPersisted::MetadataSnapshotEnded => {
                self.snapshot.fail(&"a write failed");
            }
            OnPersisted::Change => self.change_completed(),
            OnPersisted::Marker { reply, .. } => self.marker_failed(reply, code),
            OnPersisted::LogCreated { partition } => self.log_not_created(partition),
            OnPersisted::LogDeleted { partition } => {
                self.retry_log_deletion(partition);
            }
            OnPersisted::Import { partition, epoch } => {
                self.cluster.leader_loads.on_failed(partition, epoch, self.now, &mut self.timers);
            }
        }
    }
}
