//! Log compaction: decides which records of a compacted partition are retained (Kafka's `Cleaner`
//! and `CleanedTransactionMetadata`; `docs/protocol.md` §8.9, KIP-534).
//!
//! Cleaning makes two passes over a range of whole segments. [`Cleaner::collect`] builds the offset
//! map, the latest offset of every key in the dirty section. [`Cleaner::filter`] returns the
//! batches to retain. Both passes read in chunks, so memory is bounded by the chunk size and by
//! [`CleanPlan::map_bytes_max`].
//!
//! Each chunk is a [`CleanerJob`]: a pure function of its bytes and the cleaner's state. Jobs do not run
//! on the core's thread. The server runs them on a worker, and the simulator runs them inline.
//!
//! Rules:
//! * The latest record of every key is retained, unless it is an expired tombstone. Records of
//!   aborted transactions do not count as a value of their key.
//! * A tombstone gets its delete horizon in the run that removes the older values of its key.
//! * A marker is retained while any record of its transaction remains, and then until its delete
//!   horizon has passed. Control records are not added to the offset map.
//! * Every batch that the producer state refers to is retained, as an empty batch if necessary, so
//!   that sequences can be rebuilt from the log. Kafka retains only the last of the five, so a
//!   Fetch omits empty batches.
//! * The last batch of the range is retained, as an empty batch if necessary, so that every offset
//!   below the end of the range is at or before the last offset of some batch.

mod job;
mod offset_map;
#[cfg(test)]
mod tests;
mod transactions;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use bytes::Bytes;

pub use self::job::{CleanedChunk, CleanerJob, CleanerJobResult};
use self::offset_map::OffsetMap;
use self::transactions::CleanedTransactionMetadata;
use crate::batch::{self, BatchHeader, CheckedBatch, ContinuityCheck, Record};
use crate::mark;
use crate::partition::AbortedTxn;
use crate::types::{Offset, ProducerEpoch, ProducerId};

/// Parameters of one cleaning run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct CleanPlan {
    /// Wall-clock time in ms.
    pub now_ms: i64,
    /// How long tombstones and markers are retained once they become removable, in ms
    /// (`delete.retention.ms`).
    pub delete_retention_ms: i64,
    /// First dirty offset. Everything below it has already been cleaned.
    pub first_dirty: Offset,
    /// Start of the range; the base offset of the first segment.
    pub start: Offset,
    /// End of the range; the base offset of a segment.
    pub end: Offset,
    /// Upper bound of the offset gaps left by earlier cleaning runs.
    pub holes_end: Offset,
    /// The partition's aborted transactions that overlap the range.
    pub aborted: Vec<AbortedTxn>,
    /// Last offsets of the batches that the producer state refers to.
    pub remembered: BTreeSet<Offset>,
    /// Producers that have no such batch, with the epoch set by their last marker.
    pub fenced: BTreeMap<ProducerId, ProducerEpoch>,
    /// Maximum size of the offset map in bytes.
    pub map_bytes_max: usize,
}

/// The bytes are not valid batches of this log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[error("failed to decode a record batch")]
pub struct UnreadableBatch;

/// State of one cleaning run.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Cleaner {
    plan: CleanPlan,
    offset_map: OffsetMap,
    transactions: CleanedTransactionMetadata,
    continuity: ContinuityCheck,
}

impl Cleaner {
    /// Creates a cleaner that has not read any batch.
    #[must_use]
    pub fn new(plan: CleanPlan) -> Self {
        Self {
            offset_map: OffsetMap::new(plan.map_bytes_max, plan.first_dirty..plan.end),
            transactions: CleanedTransactionMetadata::new(&plan.aborted, plan.first_dirty),
            continuity: ContinuityCheck::new(plan.start, false, plan.holes_end, plan.end),
            plan,
        }
    }

    /// Begins the second pass at the start of the range.
    ///
    /// Aborted transactions whose marker is below the range are ignored. No marker in the range
    /// would end them, so the producer's later records would be dropped as aborted.
    pub fn begin_filter(&mut self) {
        let plan = &self.plan;
        self.transactions = CleanedTransactionMetadata::new(&plan.aborted, plan.start);
        self.continuity = ContinuityCheck::new(plan.start, true, plan.holes_end, plan.end);
    }

    /// Leaves the segments from `end` on to a later run. Returns the new bound of the offset gaps.
    pub(crate) fn shorten(&mut self, end: Offset) -> Offset {
        self.plan.end = end;
        self.plan.holes_end.max(end)
    }

    /// Returns whether the offset map is full. The remaining records are left for the next run.
    #[must_use]
    pub const fn is_full(&self) -> bool {
        self.offset_map.is_full()
    }

    /// Returns the offset below which the log is clean once this run completes.
    #[must_use]
    pub fn clean_end(&self) -> Offset {
        if self.offset_map.is_full() {
            self.offset_map.latest().saturating_add(1).max(self.plan.first_dirty)
        } else {
            self.plan.end
        }
    }

    /// Adds the keys of a batch in the dirty section to the offset map.
    fn collect(&mut self, batch: &CheckedBatch) -> Result<(), UnreadableBatch> {
        let header = batch.header();
        self.check_continuity(header)?;
        if header.is_control() {
            self.transactions.on_control_batch_read(batch);
        } else if !self.transactions.on_batch_read(header) {
            for record in batch::records(batch) {
                let record = record.map_err(|_| UnreadableBatch)?;
                let offset = offset_of(header, &record);
                if let Some(key) = &record.key
                    && offset >= self.plan.first_dirty
                    && !self.offset_map.put(key, offset)
                {
                    return Ok(());
                }
            }
        }
        self.offset_map.update_latest_offset(header.last_offset());
        Ok(())
    }

    /// Returns the retained part of a batch, or `None` if the whole batch is dropped.
    fn filter(&mut self, batch: CheckedBatch) -> Result<Option<CheckedBatch>, UnreadableBatch> {
        let header = *batch.header();
        self.check_continuity(&header)?;
        let discardable = if header.is_control() {
            self.transactions.on_control_batch_read(&batch)
        } else {
            self.transactions.on_batch_read(&header)
        };
        let horizon_passed = header.delete_horizon_ms().is_some_and(|at| at <= self.plan.now_ms);
        let dropped = discardable && (!header.is_control() || horizon_passed);
        let mut retained: Vec<Record> = Vec::new();
        if !dropped {
            for record in batch::records(&batch) {
                let record = record.map_err(|_| UnreadableBatch)?;
                if header.is_control() || self.should_retain_record(&header, &record) {
                    retained.push(record);
                }
            }
        }
        if retained.is_empty() {
            return if self.must_retain_batch(&header) {
                if header.is_control() && header.record_count > 0 {
                    mark!(CleanedMarkerStays);
                }
                batch::emptied(&header).ok_or(UnreadableBatch).map(Some)
            } else {
                Ok(None)
            };
        }
        let needs_horizon = if header.is_control() {
            discardable && header.delete_horizon_ms().is_none()
        } else {
            // Beyond the offset map, this run leaves the values that a tombstone deletes.
            header.last_offset() <= self.offset_map.latest()
                && self.tombstone_horizon_ms(&header).is_none()
                && retained.iter().any(|record| record.value.is_none())
        };
        let horizon =
            needs_horizon.then(|| self.plan.now_ms.saturating_add(self.plan.delete_retention_ms));
        if horizon.is_none() && retained.len() == usize::try_from(header.record_count).unwrap_or(0)
        {
            return Ok(Some(batch));
        }
        batch::rewrite(&header, &retained, horizon).ok_or(UnreadableBatch).map(Some)
    }

    /// Returns whether a non-aborted data record is the latest for its key and is not an expired
    /// tombstone. Records without a key are dropped, as in Kafka.
    fn should_retain_record(&self, header: &BatchHeader, record: &Record) -> bool {
        let offset = offset_of(header, record);
        if offset > self.offset_map.latest() {
            return true;
        }
        let Some(key) = &record.key else { return false };
        let newest = self.offset_map.get(key).is_none_or(|last| offset >= last);
        let expired = self.tombstone_horizon_ms(header).is_some_and(|at| at <= self.plan.now_ms);
        newest && (record.value.is_some() || !expired)
    }

    /// Returns the time at which the tombstones of a batch expire. A horizon in the dirty section
    /// does not count: an earlier release set it before the deleted values were removed.
    fn tombstone_horizon_ms(&self, header: &BatchHeader) -> Option<i64> {
        header.delete_horizon_ms().filter(|_| header.last_offset() < self.plan.first_dirty)
    }

    /// Checks offset continuity. A misplaced batch would join or end the wrong transaction.
    fn check_continuity(&mut self, header: &BatchHeader) -> Result<(), UnreadableBatch> {
        if self.continuity.accepts(header) { Ok(()) } else { Err(UnreadableBatch) }
    }

    fn must_retain_batch(&self, header: &BatchHeader) -> bool {
        let fences = header.is_control()
            && self.plan.fenced.get(&header.producer_id) == Some(&header.producer_epoch);
        self.plan.remembered.contains(&header.last_offset())
            || fences
            || header.last_offset().saturating_add(1) == self.plan.end
    }

    /// Returns the aborted transactions that still have data and whose markers were read since the
    /// last call, in marker order.
    pub fn take_aborted(&mut self) -> Vec<AbortedTxn> {
        self.transactions.take_aborted()
    }
}

fn offset_of(header: &BatchHeader, record: &Record) -> Offset {
    header.base_offset.saturating_add(i64::from(record.offset_delta))
}

/// Splits the next batch off `bytes`. Returns `None` if it is incomplete.
fn next_batch(bytes: &mut Bytes) -> Result<Option<CheckedBatch>, UnreadableBatch> {
    let mut all = batch::batches(bytes.clone());
    match all.next() {
        Some(Ok(batch)) => {
            *bytes = all.rest().clone();
            Ok(Some(batch))
        }
        Some(Err(_)) => Err(UnreadableBatch),
        None => Ok(None),
    }
}
