//! Rules that Apache Kafka lacks, without which a correct client can lose or repeat records.
//!
//! **Reused sequences.** A classic producer keeps its epoch after an abort. If it aborts with an
//! unacknowledged batch, librdkafka and KafkaJS give that batch's sequence to the next one.
//!
//! Kafka takes the new batch for a retry, and acknowledges it without storing it. It cannot be stored
//! either, because a late copy of the aborted batch would look the same. So it is rejected:
//!
//! * If the aborted batch was stored, its sequence belongs to an aborted transaction.
//! * If the aborted batch is still in the network, it can arrive first and join a later transaction.
//!   Only the records tell the new batch from a retry of that one.
//!
//! **Old timestamps.** A producer expires by the timestamp of its last record, so one that loads
//! historical data would expire between a batch and its retry. The time of the append counts instead.

use verdict_collections::ChunkMap;

use super::abort_streak::AbortStreak;
use super::append_times::AppendTimes;
use super::producers::{BatchMeta, ProducerStateEntry};
use super::recompression::RecompressedBatch;
use super::{BatchSummary, Partition};
use crate::batch::{BatchHeader, CheckedBatch, Record, records};
use crate::mark;
use crate::types::{Offset, ProducerEpoch, ProducerId, TxnDecision};

/// A batch has the sequence of one that its producer has aborted. Its transaction must be aborted too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[error(
    "a batch of an aborted transaction has already used sequence {sequence} of producer \
     {producer_id}; abort this transaction and take a new epoch"
)]
#[non_exhaustive]
pub struct SequenceConflict {
    /// The producer id.
    pub producer_id: ProducerId,
    /// The first sequence of the rejected batch.
    pub sequence: i32,
}

impl SequenceConflict {
    const fn of(header: &BatchHeader) -> Self {
        Self { producer_id: header.producer_id, sequence: header.base_sequence }
    }
}

/// The state of the protections in one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Protections {
    aborts: ChunkMap<ProducerId, LastAbort>,
    /// A snapshot does not say which producers have aborted, so any with an id up to this one may have.
    highest_recovered_id: Option<ProducerId>,
    pub(super) append_times: AppendTimes,
}

/// The latest abort marker of a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct LastAbort {
    producer_epoch: ProducerEpoch,
    /// The batch that has opened the producer's latest transaction since. It is outdated if that append
    /// was rolled back.
    first_batch: Option<BatchHeader>,
    streak: AbortStreak,
}

impl Protections {
    pub(super) fn on_marker(&mut self, marker: &BatchHeader, decision: TxnDecision) {
        if decision == TxnDecision::Abort {
            let producer_epoch = marker.producer_epoch;
            let abort =
                LastAbort { producer_epoch, first_batch: None, streak: AbortStreak::default() };
            self.aborts.entry(marker.producer_id).or_insert(abort).producer_epoch = producer_epoch;
        }
    }

    /// Counts a transaction that had records here, after its marker.
    pub(super) fn on_transaction_ended(
        &mut self,
        id: ProducerId,
        decision: TxnDecision,
        now_ms: i64,
    ) {
        if let Some(abort) = self.aborts.get_mut(&id) {
            abort.streak.add(decision, now_ms);
        }
    }

    pub(super) fn on_transaction_opened(&mut self, stored: &BatchHeader) {
        if let Some(abort) = self.aborts.get_mut(&stored.producer_id) {
            abort.first_batch = Some(*stored);
        }
    }

    pub(super) fn forget(&mut self, producer_id: ProducerId) {
        self.aborts.remove(&producer_id);
    }

    /// Returns whether the producer of a batch may have aborted a transaction with the same epoch.
    fn may_have_aborted(&self, header: &BatchHeader) -> bool {
        let abort = self.aborts.get(&header.producer_id);
        Some(header.producer_id) <= self.highest_recovered_id
            || abort.is_some_and(|abort| abort.producer_epoch >= header.producer_epoch)
    }
}

impl BatchMeta {
    const fn has_sequence(&self, sequence: i32) -> bool {
        self.last_sequence.wrapping_sub(sequence) & i32::MAX <= self.offset_delta
    }
}

impl ProducerStateEntry {
    /// Keeps the entry for at least half of the expiration time. A timestamp that does so stays, because
    /// DescribeProducers reports it.
    pub(super) const fn postpone_expiry(&mut self, now_ms: i64, expiration_ms: i64) {
        if now_ms.saturating_sub(self.last_timestamp_ms) > expiration_ms / 2 {
            self.last_timestamp_ms = now_ms;
        }
    }
}

impl Partition {
    /// Keeps producers whose records have old timestamps, and enables [`Self::check_reused_sequence`].
    ///
    /// Call this on a new partition, and after [`Self::recover`] with the tail of its log.
    pub fn enable_protections(&mut self, now_ms: i64, tail: &[BatchSummary]) {
        let mut protections = Protections {
            highest_recovered_id: self.highest_producer_id(),
            ..Protections::default()
        };
        if !self.producers.is_empty() {
            protections.append_times.record(now_ms, 0, self.log_end);
        }
        for BatchSummary { header, marker } in tail {
            let Some(entry) = self.producers.get_mut(&header.producer_id) else { continue };
            if let Some((decision, _)) = marker {
                protections.on_marker(header, *decision);
            } else if entry.current_txn_first_offset == Some(header.base_offset) {
                protections.on_transaction_opened(header);
            }
            // The log does not say when a batch was appended, but a tail is recent.
            if entry.window.last().is_some_and(|last| last.last_offset == header.last_offset()) {
                entry.postpone_expiry(now_ms, self.config.producer_id_expiration_ms);
            }
        }
        self.protections = Some(protections.into());
    }

    /// Returns whether a producer has aborted so often in a row that its next transaction here should wait.
    #[doc(hidden)]
    #[must_use]
    pub fn is_in_abort_backoff(&self, id: ProducerId, now_ms: i64) -> bool {
        let abort = self.protections.as_ref().and_then(|it| it.aborts.get(&id));
        abort.is_some_and(|abort| abort.streak.is_in_backoff(now_ms))
    }

    /// Checks a batch of a classic transaction before its append.
    ///
    /// # Errors
    ///
    /// Fails if the batch begins with a sequence of an aborted transaction. It also fails if it has the
    /// sequence of the batch that opened its transaction after an abort, but other records.
    /// Respond with UNKNOWN_PRODUCER_ID, after which clients abort and take a new epoch.
    pub fn check_reused_sequence(&self, batch: &CheckedBatch) -> Result<(), SequenceConflict> {
        self.check_reused_sequence_with(batch, None)
    }

    /// Like [`Self::check_reused_sequence`], for a caller that has recompressed the batch in advance.
    #[doc(hidden)]
    pub fn check_reused_sequence_with(
        &self,
        batch: &CheckedBatch,
        recompressed: Option<&RecompressedBatch>,
    ) -> Result<(), SequenceConflict> {
        let header = batch.header();
        self.check_aborted_sequence(header)?;
        if let Some(first) = self.first_batch_with_sequence_of(header)
            && !self.has_records_of(batch, recompressed, first)
        {
            mark!(SequenceConflict);
            return Err(SequenceConflict::of(header));
        }
        Ok(())
    }

    /// The part of [`Self::check_reused_sequence`] that does not look at the records.
    #[doc(hidden)]
    pub fn check_aborted_sequence(&self, header: &BatchHeader) -> Result<(), SequenceConflict> {
        let Some(protections) = &self.protections else { return Ok(()) };
        let Some(entry) = self.producers.get(&header.producer_id) else { return Ok(()) };
        if entry.producer_epoch != header.producer_epoch
            || entry.next_sequence() == header.base_sequence
        {
            return Ok(());
        }
        let mut retained = entry.window.batches().iter();
        let Some(stored) = retained.rfind(|it| it.has_sequence(header.base_sequence)) else {
            return Ok(());
        };
        if entry.current_txn_first_offset.is_some_and(|first| first <= stored.last_offset) {
            // A retry would have the same number of records as the stored batch.
            if entry.duplicate_of(header).is_none() && protections.may_have_aborted(header) {
                mark!(SequenceConflict);
                return Err(SequenceConflict::of(header));
            }
            return Ok(());
        }
        // The outcome of a transaction is deleted with its records. If it has committed, no client
        // awaits this response, so a rejection does no harm.
        let is_outcome_unknown = stored.last_offset < self.log_start
            && !entry.is_incomplete()
            && protections.may_have_aborted(header);
        if is_outcome_unknown || self.aborted.contains(header.producer_id, stored.last_offset) {
            mark!(SequenceReused);
            return Err(SequenceConflict::of(header));
        }
        Ok(())
    }

    /// Returns whether an apparent duplicate could be a new batch with a reused sequence. A caller that can read
    /// the log then calls [`Self::check_duplicate`].
    #[doc(hidden)]
    #[must_use]
    pub fn may_reuse_sequence(&self, header: &BatchHeader) -> bool {
        self.protections.as_ref().is_some_and(|it| it.may_have_aborted(header))
    }

    /// Checks a duplicate against the batch that the log has at its offset, if any.
    ///
    /// Only keys, values and headers count, because KafkaJS gives each retry new timestamps, and the topic may
    /// have another codec.
    #[doc(hidden)]
    pub fn check_duplicate(
        &self,
        batch: &CheckedBatch,
        offset: Offset,
        stored: Option<&CheckedBatch>,
    ) -> Result<(), SequenceConflict> {
        let producer_id = batch.header().producer_id;
        let opened_at = self.producers.get(&producer_id).and_then(|it| it.current_txn_first_offset);
        let has_ended = opened_at.is_none_or(|first| offset < first);
        let content = |batch| {
            records(batch).map(|record| record.ok().map(|it| Record { timestamp: 0, ..it }))
        };
        // A repair replaces the batches that it removes with one that has no producer.
        if let Some(stored) = stored.filter(|it| it.header().producer_id == producer_id)
            && (has_ended
                || batch.payload() == stored.payload()
                || content(batch).eq(content(stored)))
        {
            return Ok(());
        }
        mark!(SequenceConflict);
        Err(SequenceConflict::of(batch.header()))
    }

    /// Returns the batch that has opened the producer's transaction after an abort, if it begins with the
    /// same sequence.
    fn first_batch_with_sequence_of(&self, header: &BatchHeader) -> Option<&BatchHeader> {
        let abort = self.protections.as_ref()?.aborts.get(&header.producer_id)?;
        let first = abort.first_batch.as_ref()?;
        let opened_at = self.producers.get(&header.producer_id)?.current_txn_first_offset?;
        let is_same = opened_at == first.base_offset
            && first.producer_epoch == header.producer_epoch
            && first.base_sequence == header.base_sequence;
        is_same.then_some(first)
    }

    /// Returns whether a batch has the records of a stored one. The headers may differ, because KafkaJS
    /// gives each retry new timestamps.
    fn has_records_of(
        &self,
        batch: &CheckedBatch,
        recompressed: Option<&RecompressedBatch>,
        stored: &BatchHeader,
    ) -> bool {
        let header_crc = crc32c::crc32c(&stored.bytes()[BatchHeader::CRC_START..]);
        let matches =
            |it: &CheckedBatch| crc32c::crc32c_append(header_crc, &it.payload()) == stored.crc;
        matches(batch)
            || matches!(self.maybe_recompress(batch, recompressed), Ok(Some(it)) if matches(&it))
    }
}
