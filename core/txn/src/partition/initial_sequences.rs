//! Tracks the sequences that producers may start at in a log that has never held a record.
//!
//! Sequence 0 is always accepted. A higher sequence means that the batch overtook an earlier one
//! (KAFKA-15591), unless the earlier batches are accounted for: they went to a deleted log of the
//! same name, or this log rejected them permanently. A producer can therefore continue its
//! sequence, while the second of two in-flight batches still cannot overtake the first.
//!
//! The producer state of a deleted log does not survive a restart. After that, any sequence is
//! accepted, as Apache Kafka always does.

use verdict_collections::ChunkMap;

use super::producers::ProducerStateEntry;
use super::{AppendError, Partition};
use crate::batch::BatchHeader;
use crate::mark;
use crate::types::{ProducerEpoch, ProducerId};

/// What a log knows about the earlier batches of a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ProducerHistory {
    /// The log has the producer's state, and checks its sequences.
    Known,
    /// The log has no state, but the producer may have expired.
    MayHaveExpired,
    /// The log has no evidence that it ever had the producer. Logs of Kafka and of earlier releases
    /// do not record expired producers.
    Absent,
}

/// The range of sequences that one producer may start at.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct InitialSequenceRange {
    producer_epoch: ProducerEpoch,
    /// The lowest sequence that may be retried. The deleted log accepted it, but the response may
    /// have been lost when the topic was deleted.
    first: i32,
    /// The next expected sequence.
    next: i32,
    timestamp_ms: i64,
}

/// The sequences that the producers of one log may start at.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct InitialSequences {
    known: ChunkMap<ProducerId, InitialSequenceRange>,
    /// Whether any sequence is accepted, because an earlier log had this name and its producer
    /// state is lost.
    accepts_any: bool,
}

impl InitialSequences {
    /// The value for a log whose name was not used before.
    pub const NONE: Self = Self { known: ChunkMap::new(), accepts_any: false };
    /// The value for the successor of a log whose producer state is lost.
    pub const ANYWHERE: Self = Self { known: ChunkMap::new(), accepts_any: true };

    /// Returns the number of tracked producers.
    #[must_use]
    pub fn producers(&self) -> usize {
        self.known.len()
    }

    /// Returns whether a producer unknown to this log may start with this batch.
    pub(super) fn accept(&self, batch: &BatchHeader) -> bool {
        if batch.base_sequence == 0 || self.accepts_any {
            return true;
        }
        let known = self.known.get(&batch.producer_id);
        known.filter(|known| known.producer_epoch == batch.producer_epoch).is_some_and(|known| {
            let behind = |from: i32, to: i32| to.wrapping_sub(from) & i32::MAX;
            let sequence = batch.base_sequence;
            behind(known.first, sequence) <= behind(known.first, known.next)
        })
    }

    /// Records that a batch was permanently rejected, so that the next sequence is accepted.
    fn record_rejection(&mut self, now_ms: i64, batch: &BatchHeader) {
        if !self.accept(batch) || self.accepts_any {
            return;
        }
        self.expect(now_ms, batch, batch.last_sequence().wrapping_add(1) & i32::MAX);
    }

    /// Lets the producer of `batch` start at `next`.
    fn expect(&mut self, now_ms: i64, batch: &BatchHeader, next: i32) {
        let range = InitialSequenceRange {
            producer_epoch: batch.producer_epoch,
            first: next,
            next,
            timestamp_ms: now_ms,
        };
        self.known.insert(batch.producer_id, range);
    }

    fn expire(&mut self, now_ms: i64, expiration_ms: i64) {
        self.known.retain(|_, range| now_ms.saturating_sub(range.timestamp_ms) < expiration_ms);
    }
}

impl InitialSequenceRange {
    fn from_entry(entry: &ProducerStateEntry) -> Option<Self> {
        let first = entry.window.batches().first()?.first_sequence();
        let next = entry.next_sequence();
        let timestamp_ms = entry.last_timestamp_ms;
        (first >= 0).then_some(Self {
            producer_epoch: entry.producer_epoch,
            first,
            next,
            timestamp_ms,
        })
    }
}

impl Partition {
    /// Returns the sequences that this partition's producers may start at in the next log of the
    /// same name.
    #[must_use]
    pub fn into_initial_sequences(mut self) -> InitialSequences {
        let behind = |(id, entry): (&ProducerId, &ProducerStateEntry)| {
            InitialSequenceRange::from_entry(entry).map(|range| (*id, range))
        };
        self.initial_sequences.known.extend(self.producers.iter().filter_map(behind));
        self.initial_sequences
    }

    /// Sets the sequences that producers may start at, if the log has never held a record.
    pub fn set_initial_sequences(&mut self, initial_sequences: InitialSequences) {
        if self.log_end == 0 {
            self.initial_sequences = initial_sequences;
        }
    }

    /// Returns what the log knows about the earlier batches of a producer.
    #[must_use]
    pub fn producer_history(&self, id: ProducerId) -> ProducerHistory {
        if self.producers.contains_key(&id) {
            ProducerHistory::Known
        } else if Some(id) <= self.highest_expired_id {
            ProducerHistory::MayHaveExpired
        } else {
            ProducerHistory::Absent
        }
    }

    /// Returns whether a producer that the log does not know may start with this batch.
    #[doc(hidden)]
    #[must_use]
    pub fn accepts_first_batch(&self, batch: &BatchHeader) -> bool {
        self.log_end > 0 || self.initial_sequences.accept(batch)
    }

    /// Lets a producer start with this batch, even in a log that has never held a record. The
    /// caller has established that the producer will not send an earlier one.
    pub fn allow_first_batch(&mut self, now_ms: i64, batch: &BatchHeader) {
        if !self.accepts_first_batch(batch) {
            self.initial_sequences.expect(now_ms, batch, batch.base_sequence);
        }
    }

    /// Records a rejected batch if the producer will not retry it. An oversized batch is split and
    /// retried, unless it has a single record.
    pub(super) fn on_batch_rejected(
        &mut self,
        now_ms: i64,
        batch: &BatchHeader,
        error: &AppendError,
    ) {
        let is_final = match error {
            AppendError::InvalidRecords { .. } => true,
            AppendError::MessageTooLarge { .. } | AppendError::RecordListTooLarge { .. } => {
                batch.record_count == 1
            }
            _ => false,
        };
        if is_final && self.log_end == 0 && batch.has_producer() {
            mark!(FirstBatchRefused);
            self.initial_sequences.record_rejection(now_ms, batch);
        }
    }

    /// Removes entries older than `producer.id.expiration.ms`, or all entries once the log has a
    /// persisted record.
    pub(super) fn expire_initial_sequences(&mut self, now_ms: i64) {
        if self.high_watermark > 0 {
            self.initial_sequences = InitialSequences::NONE;
        }
        self.initial_sequences.expire(now_ms, self.config.producer_id_expiration_ms);
    }
}
