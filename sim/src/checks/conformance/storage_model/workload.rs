//! The random workload on the logs: turns and compactions.

use std::rc::Rc;

use verdict_core::batch::{BatchBuilder, CheckedBatch, control_batch};
use verdict_core::clean::CleanPlan;
use verdict_core::types::{PartitionId, TopicId, TopicPartition, TxnDecision, TxnMarker};

use super::harness::StoreHarness;
use super::model::{COMPACTED, ModelLog};
use crate::checks::conformance::CheckResult;
use crate::checks::conformance::files::ParsedBatch;
use crate::checks::conformance::harness::check_eq;

/// Batch sizes and limits are multiples of this, so that limits are reached exactly.
pub(super) const UNIT: u32 = 100;

/// The overhead of a journal entry for one batch, in bytes.
pub(super) const JOURNAL_ENTRY_OVERHEAD: u64 = 33;

impl StoreHarness<'_> {
    /// Returns a random existing log.
    pub(super) fn any_log(&mut self) -> Option<(PartitionId, Rc<ModelLog>)> {
        let at = self.pick(self.model.newest.len().max(1) as u32) as usize;
        self.model.newest.iter().nth(at).map(|(id, log)| (*id, Rc::clone(log)))
    }

    /// Creates a log, replacing any log with the same name.
    pub(super) fn create(&mut self, name: &str) -> PartitionId {
        self.counter += 1;
        // Use all bits of the id, since all must be recoverable from the log directory.
        let id = u128::from(self.counter).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
        let id = PartitionId { topic_id: TopicId(id), partition: 0 };
        let topic = TopicPartition::new(name, 0);
        self.trace_line(|| format!("creates {topic}"));
        self.store.create_log(id, &topic, self.segment_bytes);
        self.model.newest.retain(|_, log| log.topic != topic);
        self.model.newest.insert(id, Rc::new(ModelLog { topic, start: 0, batches: Vec::new() }));
        id
    }

    /// Builds a batch of exactly `bytes` bytes with the given timestamp.
    pub(super) fn batch(&mut self, bytes: u32, at_ms: i64) -> CheckedBatch {
        self.counter += 1;
        let count = 1 + self.pick(3) as u8;
        let mut builder = BatchBuilder::new(at_ms);
        (1..count).for_each(|key| builder.push(Some(&[count, key]), Some(&[]), &[]));
        // The record overhead is nine bytes, plus two if its length fields need two bytes each.
        let left = bytes as usize - builder.size() - 9;
        let value = vec![self.counter as u8; if left < 64 { left } else { left - 2 }];
        builder.push(Some(&[count, 0]), Some(&value), &[]);
        builder.build()
    }

    pub(super) fn append(&mut self, id: PartitionId, batch: CheckedBatch) -> CheckResult {
        let Some(log) = self.model.newest.get_mut(&id).map(Rc::make_mut) else { return Ok(()) };
        let stored = batch.store_at(log.end(), (log.batches.len() / 4) as i32, None);
        let base = log.end();
        let size = stored.size() as u64;
        let topic = log.topic.clone();
        log.batches
            .push(Rc::new(ParsedBatch { header: *stored.header(), bytes: stored.to_bytes() }));
        self.trace_line(|| format!("appends {size} bytes to {topic} at {base}"));
        let before = self.store.turn_bytes();
        self.store.append(id, stored);
        check_eq(
            "turn size after an append",
            self.store.turn_bytes(),
            before + size + JOURNAL_ENTRY_OVERHEAD,
        )
    }

    pub(super) fn end_turn(&mut self) -> CheckResult {
        if let Some(turn) = self.store.end_turn() {
            self.trace_line(|| format!("ends {turn:?}"));
            self.model.end_turn(turn);
        }
        self.poll()
    }

    pub(super) fn move_start(&mut self, id: PartitionId, offset: i64) {
        if let Some(log) = self.model.newest.get_mut(&id).map(Rc::make_mut) {
            log.start = offset;
            let topic = log.topic.clone();
            self.trace_line(|| format!("moves the log start offset of {topic} to {offset}"));
            self.store.move_log_start(id, offset);
        }
    }

    /// Runs a turn with a few random changes.
    pub(super) fn turn(&mut self) -> CheckResult {
        for _ in 0..=self.pick(3) {
            let Some((id, log)) = self.any_log() else {
                self.create(COMPACTED);
                continue;
            };
            // Timestamps are mostly increasing. Some batches have no timestamp.
            let at_ms = (log.batches.len() as i64 - i64::from(self.pick(3))).max(-1);
            match self.pick(40) {
                39 => {
                    self.trace_line(|| format!("deletes {}", log.topic));
                    self.store.delete_log(id);
                    self.model.newest.remove(&id);
                    if self.pick(4) > 0 {
                        self.create(log.topic.topic.as_str());
                    }
                }
                38 => self.move_start(id, log.end()),
                35..38 => {
                    let offset = log.start + i64::from(self.pick(10));
                    self.move_start(id, offset.min(log.end()));
                }
                29..35 if !log.is_compacted() => self.append(id, control_batch(&ABORT, at_ms))?,
                drawn => {
                    // The largest batch exceeds the smallest segments.
                    let batch =
                        self.batch(UNIT * [1, 1, 2, 3, 1, 1, 2, 5][drawn as usize % 8], at_ms);
                    self.append(id, batch)?;
                }
            }
        }
        self.end_turn()
    }

    /// Starts to compact the compacted log if it has dirty data. Returns its id and the end offset
    /// of the compaction.
    pub(super) fn begin_cleaning(&mut self) -> Option<(PartitionId, i64)> {
        let (&id, log) = self.model.persisted.iter().find(|(_, log)| log.is_compacted())?;
        let found = self.store.cleanable(id, log.end(), i64::MAX)?;
        if self.store.is_cleaning() || found.dirty_bytes == 0 {
            return None;
        }
        self.trace_line(|| format!("compacts {found:?}"));
        let plan = CleanPlan {
            first_dirty: found.first_dirty,
            start: found.start,
            end: found.end,
            holes_end: found.holes_end,
            map_bytes_max: 1 << 12,
            ..CleanPlan::default()
        };
        let cleaned = self.cleaned.entry(id).or_default();
        cleaned.at_most = cleaned.at_most.max(found.end);
        self.incarnation.cleaned = None;
        self.store.begin_cleaning(id, plan);
        Some((id, found.end))
    }
}

const ABORT: TxnMarker = TxnMarker {
    producer_id: 7,
    producer_epoch: 0,
    decision: TxnDecision::Abort,
    coordinator_epoch: 0,
    transaction_version: 2,
};
