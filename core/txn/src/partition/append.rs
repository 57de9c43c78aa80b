//! Appends data batches and markers. The checks run in Kafka's order before any state changes
//! (`docs/protocol.md` §2.1 rows 12 and 19 to 25, §2.2, §2.3, §2.5, §6.4; `UnifiedLog.append`).

use verdict_collections::Entry;

use super::deleted_records::BatchContent;
use super::error::AppendError;
use super::last_stable_offset::UnstableTransactions;
use super::producers::ProducerStateEntry;
use super::recompression::{RecompressedBatch, RecompressionTarget};
use super::rollback::{AppendUndo, ProducerUndo, TxnChange};
use super::verification::{VerificationGuard, VerificationRequirement};
use super::{AbortedTxn, Partition, TimestampType, log_validator, markers};
use crate::batch::{BatchHeader, CheckedBatch, CopyBuffer, StoredBatch, control_batch};
use crate::mark;
use crate::types::{Offset, ProducerEpoch, ProducerId, TxnDecision, TxnMarker};

/// The source of an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum AppendOrigin {
    /// A client's Produce request.
    Client,
    /// A coordinator on this node. Sequence and duplicate checks are skipped.
    Coordinator,
}

/// A batch that has been assigned offsets and must now be written.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct NewBatch {
    /// The batch to write.
    pub batch: StoredBatch,
    /// Offset of its first record.
    pub base_offset: Offset,
    /// Offset of its last record.
    pub last_offset: Offset,
    /// The log append time in ms, or -1 with CreateTime.
    pub log_append_time_ms: i64,
}

/// The outcome of appending a data batch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum AppendOutcome {
    /// The batch is new.
    New(NewBatch),
    /// The batch is already in the log, though possibly not yet persisted. The response waits for
    /// `last_offset`, like that of the original request.
    Duplicate {
        /// Offset of its first record.
        base_offset: Offset,
        /// Offset of its last record.
        last_offset: Offset,
        /// Its max timestamp in ms. Kafka returns this as the log append time, even on CreateTime
        /// topics.
        timestamp_ms: i64,
    },
}

impl AppendOutcome {
    /// Returns the offset of the batch's first record.
    #[must_use]
    pub const fn base_offset(&self) -> Offset {
        match self {
            Self::New(new) => new.base_offset,
            Self::Duplicate { base_offset, .. } => *base_offset,
        }
    }
}

impl Partition {
    /// Validates a data batch and assigns it offsets at the end of the log.
    ///
    /// `now_ms` is the wall-clock time. `guard` comes from [`Self::begin_verification`], and is
    /// `None` if no verification is needed.
    ///
    /// # Errors
    ///
    /// Returns an [`AppendError`] if the batch is rejected. The log is unchanged in that case.
    pub fn append(
        &mut self,
        now_ms: i64,
        batch: &CheckedBatch,
        origin: AppendOrigin,
        guard: Option<VerificationGuard>,
    ) -> Result<AppendOutcome, AppendError> {
        self.append_produced(now_ms, batch, origin, guard, None, &mut CopyBuffer::default())
    }

    /// Like [`Self::append`], for a batch of a Produce request. It may have been recompressed in
    /// advance, and shares `copies` with the other batches.
    #[doc(hidden)]
    pub fn append_produced(
        &mut self,
        now_ms: i64,
        batch: &CheckedBatch,
        origin: AppendOrigin,
        guard: Option<VerificationGuard>,
        recompressed: Option<&RecompressedBatch>,
        copies: &mut CopyBuffer,
    ) -> Result<AppendOutcome, AppendError> {
        let appended = self.validate_and_append(now_ms, batch, origin, guard, recompressed, copies);
        if let Err(error) = &appended
            && origin == AppendOrigin::Client
        {
            self.on_batch_rejected(now_ms, batch.header(), error);
        }
        appended
    }

    fn validate_and_append(
        &mut self,
        now_ms: i64,
        batch: &CheckedBatch,
        origin: AppendOrigin,
        guard: Option<VerificationGuard>,
        recompressed: Option<&RecompressedBatch>,
        copies: &mut CopyBuffer,
    ) -> Result<AppendOutcome, AppendError> {
        let header = batch.header();
        self.check_max_message_bytes(batch.size())?;
        if header.is_control() {
            return Err(AppendError::ControlBatch);
        }
        if origin == AppendOrigin::Client {
            log_validator::validate_keys_and_timestamps(&self.config, &self.topic, now_ms, batch)?;
        }
        self.check_segment_bytes(batch.size())?;
        // Duplicates are detected before the sequence check, which a retry would fail. If sequences
        // 0-4 and 5-9 are in the log and the first response was lost, the retry starts at 0
        // although 10 is expected. It must get its original offsets instead of an error.
        let entry = self.producers.get(&header.producer_id).filter(|_| header.has_producer());
        if let Some(known) = entry.filter(|_| origin == AppendOrigin::Client)
            && let Some(same) = known.duplicate_of(header)
        {
            mark!(DedupHit);
            return Ok(AppendOutcome::Duplicate {
                base_offset: same.first_offset(),
                last_offset: same.last_offset,
                timestamp_ms: same.timestamp_ms,
            });
        }
        if header.has_producer() {
            let entry = entry.unwrap_or(&ProducerStateEntry::UNKNOWN);
            self.check_transaction(header, entry, guard)?;
            self.check_sequence(header, entry, origin)?;
        }
        let converted = self.maybe_recompress(batch, recompressed)?;
        let new = self.assign_offsets(now_ms, converted.as_ref().unwrap_or(batch), copies)?;
        self.update_producer_state(now_ms, new.batch.header());
        Ok(AppendOutcome::New(new))
    }

    /// Validates a marker (`docs/protocol.md` §6.4) and assigns its control batch the next offset.
    ///
    /// Report an error to the coordinator as `MarkerOutcome::from(&error)`.
    ///
    /// # Errors
    ///
    /// Returns an [`AppendError`], usually [`AppendError::InvalidProducerEpoch`] or
    /// [`AppendError::CoordinatorFenced`], if the marker is rejected. The partition is unchanged in
    /// that case.
    pub fn append_marker(
        &mut self,
        now_ms: i64,
        marker: &TxnMarker,
    ) -> Result<NewBatch, AppendError> {
        let known = self.producers.get(&marker.producer_id).copied();
        let mut entry = known.unwrap_or(ProducerStateEntry::UNKNOWN);
        markers::validate_marker(marker, &entry)?;
        let base_offset = self.log_end;
        let log_end = base_offset.checked_add(1).ok_or(AppendError::OffsetsExhausted)?;
        let batch = control_batch(marker, now_ms).store_at(
            base_offset,
            self.leader_epoch,
            self.append_time(now_ms),
        );
        let first = entry.add_marker(marker.producer_epoch, marker.coordinator_epoch, now_ms);
        let is_kept = self.protections.is_some()
            && self.verifications.keep_for_later_epoch(marker.producer_id, marker.producer_epoch);
        let verification = if is_kept {
            None
        } else {
            self.verifications.remove_for_marker(marker.producer_id, marker.producer_epoch)
        };
        self.log_end = log_end;
        self.complete_transaction(marker.producer_id, first, base_offset, marker.decision);
        self.producers.insert(marker.producer_id, entry);
        self.note_change(marker.producer_id, base_offset);
        if let Some(protections) = &mut self.protections {
            protections.on_marker(batch.header(), marker.decision);
            if first.is_some() {
                protections.on_transaction_ended(marker.producer_id, marker.decision, now_ms);
            }
        }
        let producer = Some(ProducerUndo {
            producer_id: marker.producer_id,
            entry: known,
            verification,
            transaction: first.map_or(TxnChange::None, TxnChange::Completed),
        });
        let content = BatchContent::Marker(marker.producer_id, marker.decision);
        self.undo.push_back(AppendUndo { last_offset: base_offset, content, producer });
        Ok(NewBatch { batch, base_offset, last_offset: base_offset, log_append_time_ms: -1 })
    }

    /// Returns whether a guard was taken before this partition was opened, in an earlier leader epoch.
    #[doc(hidden)]
    #[must_use]
    pub fn is_from_earlier_leader(&self, guard: VerificationGuard) -> bool {
        self.verifications.is_from_earlier_leader(guard)
    }

    /// Starts verifying a transaction before its first write to this partition (`docs/protocol.md`
    /// §7.2).
    ///
    /// `supports_epoch_bump` means that the client uses transaction version 2. The coordinator is
    /// then contacted even if verification is disabled, because that request also adds the
    /// partition to the transaction.
    ///
    /// # Errors
    ///
    /// Returns [`AppendError::InvalidProducerEpoch`] if the producer is fenced on this partition.
    pub fn begin_verification(
        &mut self,
        now_ms: i64,
        producer_id: ProducerId,
        producer_epoch: ProducerEpoch,
        base_sequence: i32,
        supports_epoch_bump: bool,
    ) -> Result<VerificationRequirement, AppendError> {
        if !self.config.verification_enabled && !supports_epoch_bump {
            return Ok(VerificationRequirement::NotNeeded);
        }
        if let Some(entry) = self.producers.get(&producer_id) {
            check_producer_epoch(producer_id, producer_epoch, entry)?;
            if entry.has_open_transaction(producer_epoch) {
                return Ok(VerificationRequirement::NotNeeded);
            }
        }
        Ok(VerificationRequirement::Needed(self.verifications.begin(
            now_ms,
            producer_id,
            producer_epoch,
            base_sequence,
            supports_epoch_bump,
        )))
    }

    /// Returns whether the producer has an open transaction with exactly this epoch.
    #[must_use]
    pub fn has_open_transaction(&self, producer_id: ProducerId, epoch: ProducerEpoch) -> bool {
        self.producers.get(&producer_id).is_some_and(|entry| entry.has_open_transaction(epoch))
    }

    /// Returns the batch with the topic's codec, if it has another. A result that was computed in
    /// advance is used unless the topic's configuration has changed since.
    pub(super) fn maybe_recompress(
        &self,
        batch: &CheckedBatch,
        recompressed: Option<&RecompressedBatch>,
    ) -> Result<Option<CheckedBatch>, AppendError> {
        let Some(target) = RecompressionTarget::of(&self.config, batch) else {
            return Ok(None);
        };
        mark!(BatchRecompressed);
        let recompressed = recompressed.filter(|it| it.target == target);
        recompressed.map_or_else(|| target.apply(batch), |it| it.result.clone()).map(Some)
    }

    fn check_max_message_bytes(&self, size: usize) -> Result<(), AppendError> {
        let max = self.config.max_message_bytes;
        if size > usize::try_from(max).unwrap_or(0) {
            return Err(AppendError::MessageTooLarge { size, max });
        }
        Ok(())
    }

    fn check_segment_bytes(&self, size: usize) -> Result<(), AppendError> {
        let segment_bytes = self.config.segment_bytes;
        if size > segment_bytes as usize {
            return Err(AppendError::RecordListTooLarge { size, segment_bytes });
        }
        Ok(())
    }

    /// Checks that a transactional batch was verified, unless a transaction with its epoch is
    /// already open (`docs/protocol.md` §2.1, row 24).
    fn check_transaction(
        &self,
        header: &BatchHeader,
        entry: &ProducerStateEntry,
        guard: Option<VerificationGuard>,
    ) -> Result<(), AppendError> {
        // Only the first batch needs verification. While the transaction is open here, its marker
        // is still to come, and will cover this batch too.
        if !header.is_transactional() || entry.has_open_transaction(header.producer_epoch) {
            return Ok(());
        }
        // The epoch comes first, so that a fenced producer gets INVALID_PRODUCER_EPOCH instead of
        // INVALID_TXN_STATE.
        check_producer_epoch(header.producer_id, header.producer_epoch, entry)?;
        // The coordinator's confirmation can be outdated when it arrives. For a classic producer:
        //
        // 1. Batch A gets guard 1, and the coordinator confirms its transaction.
        // 2. The producer aborts. The marker keeps the epoch, but removes guard 1.
        // 3. Batch B of the next transaction gets guard 2.
        // 4. The confirmation for A arrives.
        //
        // Appending A would put an aborted record into the next transaction or, without step 3,
        // open a transaction that no marker ends. So the guard must both exist and be the same.
        let state = self.verifications.get(header.producer_id);
        let state = state.filter(|state| state.ended_epoch < Some(header.producer_epoch));
        let verified = state.map(|state| state.guard);
        if self.config.verification_enabled && (guard.is_none() || guard != verified) {
            mark!(GuardRefused);
            return Err(AppendError::NotVerified { producer_id: header.producer_id });
        }
        Ok(())
    }

    /// Checks the producer epoch and sequence (`docs/protocol.md` §2.2).
    fn check_sequence(
        &self,
        header: &BatchHeader,
        entry: &ProducerStateEntry,
        origin: AppendOrigin,
    ) -> Result<(), AppendError> {
        let producer_id = header.producer_id;
        check_producer_epoch(producer_id, header.producer_epoch, entry)?;
        if origin == AppendOrigin::Client {
            let verification = self.verifications.get(producer_id);
            let initial_sequences = (self.log_end == 0).then_some(&self.initial_sequences);
            if !entry.accepts_sequence(header, verification, initial_sequences) {
                mark!(SequenceOutOfOrder);
                let same_epoch = entry.producer_epoch == header.producer_epoch;
                let expected = if same_epoch { entry.next_sequence() } else { 0 };
                let sequence = header.base_sequence;
                return Err(AppendError::OutOfOrderSequence { producer_id, sequence, expected });
            }
        }
        if entry.current_txn_first_offset.is_some() && !header.is_transactional() {
            mark!(PlainBatchInTransaction);
            return Err(AppendError::NotTransactional { producer_id });
        }
        Ok(())
    }

    /// Returns the timestamp to assign if the topic uses LogAppendTime.
    fn append_time(&self, now_ms: i64) -> Option<i64> {
        (self.config.timestamp_type == TimestampType::LogAppendTime).then_some(now_ms)
    }

    fn assign_offsets(
        &mut self,
        now_ms: i64,
        batch: &CheckedBatch,
        copies: &mut CopyBuffer,
    ) -> Result<NewBatch, AppendError> {
        let base_offset = self.log_end;
        let last_offset = base_offset
            .checked_add(i64::from(batch.header().last_offset_delta))
            .ok_or(AppendError::OffsetsExhausted)?;
        let log_end = last_offset.checked_add(1).ok_or(AppendError::OffsetsExhausted)?;
        let append_time = self.append_time(now_ms);
        self.log_end = log_end;
        let batch = batch.to_stored(base_offset, self.leader_epoch, append_time, copies);
        Ok(NewBatch {
            batch,
            base_offset,
            last_offset,
            log_append_time_ms: append_time.unwrap_or(-1),
        })
    }

    fn update_producer_state(&mut self, now_ms: i64, stored: &BatchHeader) {
        let content = if stored.is_transactional() {
            BatchContent::TransactionalRecords(stored.producer_id)
        } else {
            BatchContent::Records
        };
        let last_offset = stored.last_offset();
        let undo = self.undo.push_back_mut(AppendUndo { last_offset, content, producer: None });
        if !stored.has_producer() {
            return;
        }
        let producer_id = stored.producer_id;
        // The entries are large, so they are updated in place.
        let undo = undo.producer.insert(ProducerUndo {
            producer_id,
            entry: None,
            verification: None,
            transaction: TxnChange::None,
        });
        let entry = match self.producers.entry(producer_id) {
            Entry::Occupied(known) => {
                undo.entry = Some(*known.get());
                known.into_mut()
            }
            Entry::Vacant(slot) => slot.insert(ProducerStateEntry::UNKNOWN),
        };
        undo.transaction = Self::add_data(&mut self.transactions, entry, stored);
        if let Some(protections) = &mut self.protections {
            entry.postpone_expiry(now_ms, self.config.producer_id_expiration_ms);
            protections.append_times.record(now_ms, stored.base_offset, stored.last_offset() + 1);
            if undo.transaction != TxnChange::None {
                protections.on_transaction_opened(stored);
            }
        }
        if stored.is_transactional() {
            undo.verification = self.verifications.remove(producer_id);
        }
        self.note_change(producer_id, stored.last_offset());
    }

    /// Adds a data batch to its producer's entry, and opens a transaction if the batch starts one.
    pub(super) fn add_data(
        transactions: &mut UnstableTransactions,
        entry: &mut ProducerStateEntry,
        stored: &BatchHeader,
    ) -> TxnChange {
        let was_open = entry.current_txn_first_offset.is_some();
        entry.add_batch(stored);
        match entry.current_txn_first_offset {
            Some(first_offset) if !was_open => {
                transactions.open(first_offset, stored.producer_id);
                TxnChange::Opened(first_offset)
            }
            _ => TxnChange::None,
        }
    }

    /// Completes the transaction starting at `first_offset`, if there is one, with the marker at
    /// `marker_offset`.
    pub(super) fn complete_transaction(
        &mut self,
        producer_id: ProducerId,
        first_offset: Option<Offset>,
        marker_offset: Offset,
        decision: TxnDecision,
    ) {
        // The marker may be a repeat, or the producer added the partition but never wrote to it.
        let Some(first_offset) = first_offset else {
            mark!(MarkerWithoutTransaction);
            return;
        };
        let last_stable_offset = self.transactions.complete(first_offset, marker_offset);
        if decision == TxnDecision::Abort {
            self.aborted.push(AbortedTxn {
                producer_id,
                first_offset,
                last_offset: marker_offset,
                last_stable_offset,
            });
        }
    }
}

fn check_producer_epoch(
    producer_id: ProducerId,
    producer_epoch: ProducerEpoch,
    entry: &ProducerStateEntry,
) -> Result<(), AppendError> {
    if producer_epoch < entry.producer_epoch {
        mark!(ProducerEpochBelow);
        let current = entry.producer_epoch;
        return Err(AppendError::InvalidProducerEpoch { producer_id, producer_epoch, current });
    }
    Ok(())
}
