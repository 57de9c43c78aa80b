//! The random workload on the logs: turns and compactions.

use std::rc::Rc;

use verdict_core::batch::{BatchBuilder, CheckedBatch, control_batch};
use verdict_core::clean::CleanPlan;
use verdict_core::types::{Decision, Marker, PartitionId, TopicId, TopicPartition};

use super::bench::Bench;
use super::book::{COMPACTED, Log};
use crate::world::exams::Graded;
use crate::world::exams::desk::same;
use crate::world::exams::files::Batch;

/// Batch sizes and limits are multiples of this, so that limits are reached exactly.
pub(super) const UNIT: u32 = 100;

/// The overhead of a journal entry for one batch, in bytes.
pub(super) const AROUND_A_BATCH: u64 = 33;

impl Bench<'_> {
    /// Returns a random existing log.
    pub(super) fn any_log(&mut self) -> Option<(PartitionId, Rc<Log>)> {
        let at = self.pick(self.book.newest.len().max(1) as u32) as usize;
        self.book.newest.iter().nth(at).map(|(id, log)| (*id, Rc::clone(log)))
    }

    /// Creates a log, replacing any log with the same name.
    pub(super) fn create(&mut self, name: &str) -> PartitionId {
        self.made += 1;
        // Use all bits of the id, since all must be recoverable from the log directory.
        let id = u128::from(self.made).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
        let id = PartitionId { topic_id: TopicId(id), partition: 0 };
        let topic = TopicPartition::new(name, 0);
        self.say(|| format!("creates {topic}"));
        self.store.create_log(id, &topic, self.segment_bytes);
        self.book.newest.retain(|_, log| log.topic != topic);
        self.book.newest.insert(id, Rc::new(Log { topic, start: 0, batches: Vec::new() }));
        id
    }

    /// Builds a batch of exactly `bytes` bytes with the given timestamp.
    pub(super) fn batch(&mut self, bytes: u32, at_ms: i64) -> CheckedBatch {
        self.made += 1;
        let count = 1 + self.pick(3) as u8;
        let mut builder = BatchBuilder::new(at_ms);
        (1..count).for_each(|key| builder.push(Some(&[count, key]), Some(&[]), &[]));
        // The record overhead is nine bytes, plus two if its length fields need two bytes each.
        let left = bytes as usize - builder.size() - 9;
        let value = vec![self.made as u8; if left < 64 { left } else { left - 2 }];
        builder.push(Some(&[count, 0]), Some(&value), &[]);
        builder.build()
    }

    pub(super) fn append(&mut self, id: PartitionId, batch: CheckedBatch) -> Graded {
        let Some(log) = self.book.newest.get_mut(&id).map(Rc::make_mut) else { return Ok(()) };
        let stored = batch.store_at(log.end(), (log.batches.len() / 4) as i32, None);
        let (base, size, topic) = (log.end(), stored.size() as u64, log.topic.clone());
        log.batches.push(Rc::new(Batch { header: *stored.header(), bytes: stored.to_bytes() }));
        self.say(|| format!("appends {size} bytes to {topic} at {base}"));
        let before = self.store.turn_bytes();
        self.store.append(id, stored);
        same("turn size after an append", self.store.turn_bytes(), before + size + AROUND_A_BATCH)
    }

    pub(super) fn end_turn(&mut self) -> Graded {
        if let Some(turn) = self.store.end_turn() {
            self.say(|| format!("ends {turn:?}"));
            self.book.end_turn(turn);
        }
        self.poll()
    }

    pub(super) fn move_start(&mut self, id: PartitionId, offset: i64) {
        if let Some(log) = self.book.newest.get_mut(&id).map(Rc::make_mut) {
            log.start = offset;
            let topic = log.topic.clone();
            self.say(|| format!("moves the log start offset of {topic} to {offset}"));
            self.store.move_log_start(id, offset);
        }
    }

    /// Runs a turn with a few random changes.
    pub(super) fn turn(&mut self) -> Graded {
        for _ in 0..=self.pick(3) {
            let Some((id, log)) = self.any_log() else {
                self.create(COMPACTED);
                continue;
            };
            // Timestamps are mostly increasing. Some batches have no timestamp.
            let at_ms = (log.batches.len() as i64 - i64::from(self.pick(3))).max(-1);
            match self.pick(40) {
                39 => {
                    self.say(|| format!("deletes {}", log.topic));
                    self.store.delete_log(id);
                    self.book.newest.remove(&id);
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
                    let batch = self.batch(UNIT * [1, 1, 2, 3][drawn as usize % 4], at_ms);
                    self.append(id, batch)?;
                }
            }
        }
        self.end_turn()
    }

    /// Starts to compact the compacted log if it has dirty data. Returns its id and the end offset
    /// of the compaction.
    pub(super) fn begin_cleaning(&mut self) -> Option<(PartitionId, i64)> {
        let (&id, log) = self.book.persisted.iter().find(|(_, log)| log.is_compacted())?;
        let found = self.store.cleanable(id, log.end(), i64::MAX)?;
        if self.store.is_cleaning() || found.dirty_bytes == 0 {
            return None;
        }
        self.say(|| format!("compacts {found:?}"));
        let plan = CleanPlan {
            first_dirty: found.first_dirty,
            start: found.start,
            end: found.end,
            holes_end: found.holes_end,
            map_bytes_max: 1 << 12,
            ..CleanPlan::default()
        };
        let cleaned = self.cleaned.entry(id).or_default();
        cleaned.maybe = cleaned.maybe.max(found.end);
        self.life.cleaned = None;
        self.store.begin_cleaning(id, plan);
        Some((id, found.end))
    }
}

const ABORT: Marker = Marker {
    producer_id: 7,
    producer_epoch: 0,
    decision: Decision::Abort,
    coordinator_epoch: 0,
    transaction_version: 2,
};
