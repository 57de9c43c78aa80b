//! Turns: what a node changes in one goes into the journal as one frame, and into memory when that
//! is persisted.

use alloc::collections::btree_map;

use super::journal::frame::Entry;
use super::log::Log;
use super::log::block::Block;
use super::writing::removals::Removal;
use super::{Purpose, Store, StoreEvent, TurnId, files};
use crate::batch::StoredBatch;
use crate::io::FileResult;
use crate::mark;
use crate::partition::AbortedTxn;
use crate::types::{Offset, PartitionId, TopicPartition};

impl Store {
    /// Creates an empty log with the open turn.
    pub fn create_log(&mut self, id: PartitionId, topic: &TopicPartition, segment_bytes: u32) {
        self.journal.push(Entry::Create { id, topic: topic.topic.clone(), segment_bytes });
    }

    /// Deletes a log with the open turn; its files go after the turn is persisted.
    pub fn delete_log(&mut self, id: PartitionId) {
        self.journal.push(Entry::Delete { id });
    }

    /// Moves a log's first readable offset up with the open turn (DeleteRecords, retention);
    /// segments wholly below it are removed after the turn is persisted.
    pub fn move_log_start(&mut self, id: PartitionId, offset: Offset) {
        self.journal.push(Entry::LogStart { id, offset });
    }

    /// Says at which size, and at which distance in time (ms), a log's segments are closed, for
    /// appends from here on.
    pub fn set_segment_limits(&mut self, id: PartitionId, segment_bytes: u32, segment_ms: i64) {
        let Some(log) = self.logs.by_id.get_mut(&id) else { return };
        log.limits.segment_ms = segment_ms;
        if log.limits.segment_bytes != segment_bytes {
            log.limits.segment_bytes = segment_bytes;
            self.checkpoints.dirty.insert(id);
        }
    }

    /// Where a log may begin when what `retention.ms` and `retention.bytes` do not keep goes
    /// (-1: keep all); `None` when nothing is to be done. [`Store::move_log_start`] does it.
    pub fn retained_from(
        &mut self,
        id: PartitionId,
        now_ms: i64,
        retention_ms: i64,
        retention_bytes: i64,
        high_watermark: Offset,
    ) -> Option<Offset> {
        let log = self.logs.by_id.get_mut(&id).filter(|log| !log.offline)?;
        log.retained_from(now_ms, retention_ms, retention_bytes, high_watermark)
    }

    /// Appends a batch to a log with the open turn. Offsets rise; the caller assigned them.
    pub fn append(&mut self, id: PartitionId, batch: StoredBatch) {
        self.append_block(id, batch.into());
    }

    pub(super) fn append_block(&mut self, id: PartitionId, block: Block) {
        self.journal.push(Entry::Append { id, block });
    }

    /// Ends the open turn; `Some` when it changed anything. Its end comes as
    /// [`StoreEvent::TurnsPersisted`] or [`StoreEvent::TurnsFailed`].
    pub fn end_turn(&mut self) -> Option<TurnId> {
        let turn = self.journal.end_turn();
        self.report_failed_turns();
        turn
    }

    /// Bytes a turn may take in the journal; a larger one fails whole.
    #[must_use]
    pub fn max_turn_bytes(&self) -> u64 {
        self.journal.max_turn_bytes()
    }

    /// Bytes the open turn takes in the journal so far. A batch adds its size and 33.
    #[must_use]
    pub fn turn_bytes(&self) -> u64 {
        self.journal.turn_bytes()
    }

    /// Whether there is such a log, served or too damaged to be. What is damaged must never be
    /// taken for missing, and made anew.
    #[must_use]
    pub fn holds(&self, id: PartitionId) -> bool {
        self.logs.by_id.contains_key(&id) || self.logs.damaged.contains(&id)
    }

    /// Whether nothing is on its way to the files that a new log of this id and name would have.
    #[must_use]
    pub fn is_free(&self, id: PartitionId, topic: &TopicPartition) -> bool {
        let folder = files::folder(topic);
        !self.holds(id)
            && self.checkpoints.current.is_none()
            && !self.out.in_flight.values().any(|purpose| *purpose == Purpose::Writeback(id))
            && !self.writing.held.as_ref().is_some_and(|held| held.is_of(id))
            && !self.removals.folders.contains_key(&folder)
            && !self.reads.pending.values().any(|read| read.is_of(id))
    }

    /// First readable offset and offset of the next record, as persisted.
    #[must_use]
    pub fn log_range(&self, id: PartitionId) -> Option<(Offset, Offset)> {
        self.logs.by_id.get(&id).map(|log| (log.log_start, log.log_end))
    }

    /// Bytes of a log's segments (DescribeLogDirs).
    #[must_use]
    pub fn log_bytes(&self, id: PartitionId) -> u64 {
        let Some(log) = self.logs.by_id.get(&id) else { return 0 };
        let elsewhere = log.away.as_ref().map_or(0, |away| away.bytes_below(log.segments[0].base));
        elsewhere + log.segments.iter().map(|segment| segment.size).sum::<u64>()
    }

    /// Adds an entry to a log's transaction index. To be called when the marker is persisted,
    /// before the next [`Store::snapshot_taken`]; one that is there already is skipped.
    pub fn record_aborted(&mut self, id: PartitionId, aborted: &AbortedTxn) {
        if self.logs.by_id.get_mut(&id).is_some_and(|log| log.record_aborted(aborted)) {
            self.checkpoints.dirty.insert(id);
        }
    }

    pub(super) fn journal_done(&mut self, result: &FileResult) {
        match *result {
            Ok(_) => {
                let entries = self.journal.write_done();
                let through = TurnId(self.journal.persisted());
                self.out.events.push_back(StoreEvent::TurnsPersisted { through });
                for entry in entries {
                    self.apply(entry);
                }
            }
            Err(error) => self.journal_write_failed(error),
        }
        self.report_failed_turns();
    }

    /// Takes a persisted change into memory.
    pub(super) fn apply(&mut self, entry: Entry) {
        match entry {
            Entry::Append { id, block } => {
                // A log that an earlier turn deleted takes nothing any more.
                let Some(log) = self.logs.by_id.get_mut(&id) else { return };
                self.logs.cache.added(id, &block);
                let rolls = log.append(block, self.config.index_interval_bytes);
                log.keep_boundary(self.config.unread_bytes_min);
                if rolls {
                    mark!(SegmentRolled);
                    // A cleaning and the log's start wait for a closed segment's end.
                    self.write_now(id);
                }
                self.checkpoints.dirty.insert(id);
                self.want_write(id);
                self.evict();
            }
            Entry::Refer { id, at, block } => {
                // Without the batch it is one that the start found in its segment.
                if let Some(block) = block {
                    self.apply_referred(id, at.location, block);
                }
            }
            Entry::Create { id, topic, segment_bytes } => {
                let topic = TopicPartition::new(topic, id.partition);
                self.delete_namesake(id, &topic);
                if let btree_map::Entry::Vacant(slot) = self.logs.by_id.entry(id) {
                    self.logs.created += 1;
                    let new = Log::new(id, topic, segment_bytes);
                    let log = Log { number: self.logs.created, ..new };
                    self.logs.folders.insert(log.folder.name.clone(), id);
                    slot.insert(log);
                    self.checkpoints.dirty.insert(id);
                    self.want_write(id);
                }
            }
            Entry::Delete { id } => self.drop_log(id),
            Entry::LogStart { id, offset } => {
                let Some(log) = self.logs.by_id.get_mut(&id) else { return };
                let below = log.move_start(offset);
                for segment in below {
                    self.removals.queue.extend(Removal::segment(&log.folder.name, segment.base));
                }
                let waits = log.segments.get(1).is_some_and(|second| second.base <= log.log_start);
                if waits {
                    self.write_now(id);
                }
                self.checkpoints.dirty.insert(id);
            }
        }
    }

    /// A folder belongs to the newest log of its name: an older one is gone, also when the turn
    /// that was to delete it failed (found by verdict-sim: at the next start its removal took the
    /// new log's files along).
    fn delete_namesake(&mut self, id: PartitionId, topic: &TopicPartition) {
        if let Some(&other) = self.logs.folders.get(&files::folder(topic))
            && other != id
        {
            mark!(NamesakeDeleted);
            self.drop_log(other);
        }
    }

    fn drop_log(&mut self, id: PartitionId) {
        let Some(log) = self.logs.remove(id) else { return };
        self.cleaning_lost_log(id);
        self.checkpoints.dirty.remove(&id);
        if let Some(checkpoint) = &mut self.checkpoints.current {
            checkpoint.forget(id);
        }
        self.checkpoints.root_dirty = true;
        self.remove_folder(Removal::folder(id.topic_id, log.folder.name));
    }

    pub(super) fn report_failed_turns(&mut self) {
        if let Some((from, error)) = self.journal.take_failed() {
            self.out.events.push_back(StoreEvent::TurnsFailed { from, error });
        }
    }
}
