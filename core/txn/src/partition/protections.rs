//! Rules that Apache Kafka lacks, without which a correct client can lose or repeat records.
//!
//! **Reused sequences.** A classic producer keeps its epoch after an abort. If it aborts with an
//! unacknowledged batch, librdkafka and KafkaJS give that batch's sequence to the next one.
//!
//! * If the aborted batch was stored, the new one looks like its retry. It is stored instead, because
//!   no retry outlives its transaction.
//! * If the aborted batch is still in the network, it can arrive first and join the next transaction.
//!   Only the records tell the two apart, so the partition remembers the first batch after an abort.
//!   Another batch with its sequence fails that transaction.
//!
//! **Old timestamps.** A producer expires by the timestamp of its last record, so one that loads
//! historical data would expire between a batch and its retry. The time of the append counts instead.

use alloc::vec::Vec;

use verdict_collections::ChunkMap;

use super::producers::{ProducerStateEntry, RETAINED_BATCHES_MAX, is_sequence_after};
use super::recompression::RecompressedBatch;
use super::{BatchSummary, Partition, TimestampType};
use crate::batch::{BatchHeader, CheckedBatch};
use crate::mark;
use crate::types::{ProducerId, TxnDecision};

/// A transaction holds a batch of an aborted one, and must be aborted too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[error(
    "a late batch of an aborted transaction has arrived before sequence {sequence} of producer \
     {producer_id}; abort this transaction"
)]
#[non_exhaustive]
pub struct SequenceConflict {
    /// The producer id.
    pub producer_id: ProducerId,
    /// The first sequence of the rejected batch.
    pub sequence: i32,
}

/// The state of the protections in one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Protections {
    /// The producers whose last marker was an abort, each with the header of the batch that has opened
    /// its next transaction. The header is outdated if that append was rolled back.
    after_abort: ChunkMap<ProducerId, Option<BatchHeader>>,
    /// The latest transactional batches of each producer that were stored with LogAppendTime, oldest first.
    create_times: ChunkMap<ProducerId, Vec<CreateTime>>,
}

/// The producer's timestamp of a batch for which the producer state has only the broker's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct CreateTime {
    last_offset: i64,
    timestamp_ms: i64,
}

impl Protections {
    pub(super) fn on_marker(&mut self, producer_id: ProducerId, decision: TxnDecision) {
        if decision == TxnDecision::Abort {
            self.after_abort.entry(producer_id).or_default();
        } else {
            self.after_abort.remove(&producer_id);
        }
    }

    pub(super) fn on_transaction_opened(&mut self, stored: &BatchHeader) {
        if let Some(first) = self.after_abort.get_mut(&stored.producer_id) {
            *first = Some(*stored);
        }
    }

    pub(super) fn on_batch(&mut self, stored: &BatchHeader) {
        if !stored.is_transactional() || stored.timestamp_type() != TimestampType::LogAppendTime {
            return;
        }
        let times = self.create_times.entry(stored.producer_id).or_default();
        // An append that was rolled back has had the same offsets.
        times.retain(|time| time.last_offset < stored.base_offset);
        if times.len() == RETAINED_BATCHES_MAX {
            times.remove(0);
        }
        times.push(CreateTime {
            last_offset: stored.last_offset(),
            timestamp_ms: stored.base_timestamp,
        });
    }

    fn create_time_ms(&self, producer_id: ProducerId, last_offset: i64) -> Option<i64> {
        let mut times = self.create_times.get(&producer_id)?.iter();
        Some(times.find(|time| time.last_offset == last_offset)?.timestamp_ms)
    }

    pub(super) fn forget(&mut self, producer_id: ProducerId) {
        self.create_times.remove(&producer_id);
        self.after_abort.remove(&producer_id);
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
    /// Stores a batch that reuses the sequence of an ended transaction, and keeps producers whose records
    /// have old timestamps. It also enables [`Self::check_reused_sequence`].
    ///
    /// Call this on a new partition, and after [`Self::recover`] with the tail of its log. The caller
    /// must then reject [stale requests](crate::stale), or a late retry could be stored again.
    pub fn enable_protections(&mut self, now_ms: i64, tail: &[BatchSummary]) {
        let mut protections = Protections::default();
        for BatchSummary { header, marker } in tail {
            let Some(entry) = self.producers.get_mut(&header.producer_id) else { continue };
            if let Some((decision, _)) = marker {
                protections.on_marker(header.producer_id, *decision);
            } else {
                protections.on_batch(header);
                if entry.current_txn_first_offset == Some(header.base_offset) {
                    protections.on_transaction_opened(header);
                }
            }
            // The log does not say when a batch was appended, but a tail is recent.
            if entry.window.last().is_some_and(|last| last.last_offset == header.last_offset()) {
                entry.postpone_expiry(now_ms, self.config.producer_id_expiration_ms);
            }
        }
        self.protections = Some(protections.into());
    }

    /// Checks a batch of a classic transaction before its append.
    ///
    /// # Errors
    ///
    /// Fails if the transaction follows an abort, and began with a later sequence, or with other records
    /// of the same sequence.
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
        let producer_id = header.producer_id;
        let first = self.protections.as_ref().and_then(|it| it.after_abort.get(&producer_id));
        let Some(Some(first)) = first else { return Ok(()) };
        let opened_at = self.producers.get(&producer_id).and_then(|it| it.current_txn_first_offset);
        if opened_at != Some(first.base_offset) || first.producer_epoch != header.producer_epoch {
            return Ok(());
        }
        // The late batch may have been the second of those that the client gave up.
        let is_earlier = is_sequence_after(first.base_sequence, header.base_sequence);
        let is_same = first.base_sequence == header.base_sequence;
        if !is_earlier && (!is_same || self.has_records_of(batch, recompressed, first)) {
            return Ok(());
        }
        mark!(SequenceConflict);
        Err(SequenceConflict { producer_id, sequence: header.base_sequence })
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

    /// Returns whether a batch begins a transaction with a sequence that an ended one has used.
    pub(super) fn reuses_sequence(&self, header: &BatchHeader, entry: &ProducerStateEntry) -> bool {
        if self.protections.is_none()
            || !header.is_transactional()
            || entry.current_txn_first_offset.is_some()
            || entry.producer_epoch != header.producer_epoch
            || entry.is_incomplete()
        {
            return false;
        }
        let Some(oldest) = entry.window.batches().first() else { return false };
        if is_sequence_after(oldest.first_sequence(), header.base_sequence)
            || !is_sequence_after(entry.next_sequence(), header.base_sequence)
        {
            return false;
        }
        // An exact copy of a committed batch is a duplicate, as in Kafka. So is one whose original has
        // been deleted, unless the last marker is known to be an abort.
        let Some(same) = entry.duplicate_of(header) else { return true };
        let create_time_ms = self.protections.as_ref().and_then(|protections| {
            protections.create_time_ms(header.producer_id, same.last_offset)
        });
        let has_other_records = match create_time_ms {
            Some(timestamp_ms) => header.base_timestamp != timestamp_ms,
            None => header.max_timestamp != same.timestamp_ms,
        };
        has_other_records
            || self.aborted.contains(header.producer_id, same.last_offset)
            || (same.last_offset < self.log_start && self.has_just_aborted(header.producer_id))
    }

    fn has_just_aborted(&self, producer_id: ProducerId) -> bool {
        self.protections.as_ref().is_some_and(|it| it.after_abort.contains_key(&producer_id))
    }
}
