//! The store's mutating API. All changes in a turn are written to the journal as one frame, and are
//! applied in memory once the frame is persisted.

use super::journal::frame::JournalEntry;
use super::log::Log;
use super::log::block::LogBatch;
use super::writing::removals::FileRemoval;
use super::{FileOpPurpose, Store, StoreEvent, TurnId, files};
use crate::batch::StoredBatch;
use crate::damage::Impact;
use crate::io::FileResult;
use crate::mark;
use crate::partition::AbortedTxn;
use crate::types::{Offset, PartitionId, TopicPartition};

impl Store {
    /// Creates an empty log in the open turn.
    pub fn create_log(&mut self, id: PartitionId, topic: &TopicPartition, segment_bytes: u32) {
        self.journal.push(JournalEntry::Create { id, topic: topic.topic.clone(), segment_bytes });
    }

    /// Deletes a log in the open turn. Its files are removed after the turn is persisted.
    pub fn delete_log(&mut self, id: PartitionId) {
        self.journal.push(JournalEntry::Delete { id });
    }

    /// Returns whether a log exists that [`Store::delete_log`] can delete.
    #[doc(hidden)]
    pub fn can_delete(&self, id: PartitionId) -> bool {
        !self.status.faulted && self.logs.by_id.contains_key(&id)
    }

    /// Advances the log start offset in the open turn (DeleteRecords, retention). Segments entirely
    /// below it are removed after the turn is persisted.
    pub fn move_log_start(&mut self, id: PartitionId, offset: Offset) {
        self.journal.push(JournalEntry::LogStart { id, offset });
    }

    /// Sets the size and the time span (ms) at which a log's segments roll. Applies to later
    /// appends.
    pub fn set_segment_limits(&mut self, id: PartitionId, segment_bytes: u32, segment_ms: i64) {
        let Some(log) = self.logs.by_id.get_mut(&id) else { return };
        log.limits.segment_ms = segment_ms;
        if log.limits.segment_bytes != segment_bytes {
            log.limits.segment_bytes = segment_bytes;
            self.logs.dirty.insert(id);
        }
    }

    /// Asserts that a log, if it exists, rolls at this size and time span.
    #[doc(hidden)]
    pub fn check_segment_limits(&self, id: PartitionId, bytes: u32, ms: i64) {
        if let Some(log) = self.logs.by_id.get(&id) {
            assert_eq!(log.limits.segment_bytes, bytes, "segment.bytes of {id:?}");
            assert_eq!(log.limits.segment_ms, ms, "segment.ms of {id:?}");
        }
    }

    /// Starts a new segment with the next batch that is persisted.
    #[doc(hidden)]
    pub fn roll_at_next_append(&mut self, id: PartitionId) {
        if let Some(log) = self.logs.by_id.get_mut(&id) {
            log.limits.roll_next = true;
        }
    }

    /// Returns the log start offset that `retention.ms` and `retention.bytes` allow (-1 means
    /// unlimited), or `None` if there is nothing to delete. Pass it to [`Store::move_log_start`].
    pub fn retained_from(
        &mut self,
        id: PartitionId,
        now_ms: i64,
        retention_ms: i64,
        retention_bytes: i64,
        high_watermark: Offset,
    ) -> Option<Offset> {
        let log = self.logs.by_id.get_mut(&id).filter(|log| !log.offline)?;
        if log.age_segments_without_timestamps(now_ms) {
            self.logs.dirty.insert(id);
        }
        log.retained_from(now_ms, retention_ms, retention_bytes, high_watermark)
    }

    /// Appends a batch to a log in the open turn. The caller assigns increasing offsets.
    pub fn append(&mut self, id: PartitionId, batch: StoredBatch) {
        self.append_block(id, batch.into());
    }

    pub(super) fn append_block(&mut self, id: PartitionId, block: LogBatch) {
        self.journal.push(JournalEntry::Append { id, block });
    }

    /// Reserves memory for appends to the open turn.
    #[doc(hidden)]
    pub fn reserve_appends(&mut self, count: usize) {
        self.journal.reserve(count);
    }

    /// Copies the batches of the open turn, so that the cache does not keep their request in memory.
    #[doc(hidden)]
    pub fn unshare_open_turn(&mut self) {
        self.journal.unshare_open_turn();
    }

    /// Ends the open turn, and returns its id if it changed anything. The outcome is reported as
    /// [`StoreEvent::TurnsPersisted`] or [`StoreEvent::TurnsFailed`].
    pub fn end_turn(&mut self) -> Option<TurnId> {
        let turn = self.journal.end_turn();
        self.report_failed_turns();
        turn
    }

    /// Makes the changes of the open turn a part of `turn`. Returns `false` if that is no longer possible.
    #[doc(hidden)]
    pub fn extend_turn(&mut self, turn: TurnId) -> bool {
        self.journal.extend_turn(turn)
    }

    /// Returns the maximum size of a turn in the journal. A larger turn fails entirely, unless the
    /// journal may grow for it.
    #[must_use]
    pub fn max_turn_bytes(&self) -> u64 {
        self.journal.max_turn_bytes()
    }

    /// Returns the current size of the open turn in the journal. A batch adds its size plus 33
    /// bytes.
    #[must_use]
    pub fn turn_bytes(&self) -> u64 {
        self.journal.turn_bytes()
    }

    /// Returns whether the log exists, even if it is too corrupt to serve. A corrupt log must never
    /// be treated as missing and recreated.
    #[must_use]
    pub fn holds(&self, id: PartitionId) -> bool {
        self.logs.by_id.contains_key(&id) || self.logs.corrupt.contains(&id)
    }

    /// Returns whether a log with this id and name can be created: it does not exist, and no
    /// pending operation touches its files.
    #[must_use]
    pub fn is_free(&self, id: PartitionId, topic: &TopicPartition) -> bool {
        let dir = files::dir_name(topic);
        !self.holds(id)
            && self.checkpoints.current.is_none()
            && !self.out.in_flight.values().any(|purpose| *purpose == FileOpPurpose::Writeback(id))
            && !self.writing.deferred.as_ref().is_some_and(|held| held.is_of(id))
            && !self.removals.dirs.contains_key(&dir)
            && !self.reads.pending.values().any(|read| read.is_of(id))
    }

    /// Returns the persisted log start offset and log end offset.
    #[must_use]
    pub fn log_range(&self, id: PartitionId) -> Option<(Offset, Offset)> {
        self.logs.by_id.get(&id).map(|log| (log.log_start, log.log_end))
    }

    /// Returns the total size of a log's segments (DescribeLogDirs).
    #[must_use]
    pub fn log_bytes(&self, id: PartitionId) -> u64 {
        let Some(log) = self.logs.by_id.get(&id) else { return 0 };
        let local_bytes: u64 = log.segments.iter().map(|segment| segment.size).sum();
        let Some(remote) = &log.remote else { return local_bytes };
        // Local segments are a cache, and may still hold what compaction has removed in the bucket.
        let from = remote.holes_end.max(log.segments[0].base);
        let replaced = if from > log.segments[0].base { log.local_bytes_below(from) } else { 0 };
        remote.bytes_below(from) + local_bytes - replaced
    }

    /// Returns the memory that the indexes of a log take.
    #[doc(hidden)]
    pub fn index_bytes(&self, id: PartitionId) -> u64 {
        let segments = self.logs.by_id.get(&id).into_iter().flat_map(|log| &log.segments);
        // The partition has its own copy of the aborted transactions.
        segments.map(|it| (it.index.bytes() + it.time.bytes() + 2 * it.txn.bytes()) as u64).sum()
    }

    /// Adds an entry to a log's transaction index, skipping duplicates. Call this once the marker
    /// is persisted, before the next [`Store::snapshot_taken`].
    pub fn record_aborted(&mut self, id: PartitionId, aborted: &AbortedTxn) {
        if self.logs.by_id.get_mut(&id).is_some_and(|log| log.record_aborted(aborted)) {
            self.logs.dirty.insert(id);
        }
    }

    pub(super) fn journal_done(&mut self, result: &FileResult) {
        match *result {
            Ok(_) => {
                let turns = self.journal.write_done();
                let through = TurnId(self.journal.persisted());
                self.out.events.push_back(StoreEvent::TurnsPersisted { through });
                self.logs.cache.resize_for(
                    self.checkpoints.written_logs(&self.logs),
                    self.growth.limits.cache_bytes,
                );
                for turn in turns {
                    for entry in turn.entries {
                        self.apply(entry);
                    }
                }
            }
            Err(error) => self.journal_write_failed(error),
        }
        self.report_failed_turns();
    }

    /// Applies a persisted entry to the in-memory state.
    pub(super) fn apply(&mut self, entry: JournalEntry) {
        match entry {
            JournalEntry::Append { id, block } => {
                // Ignore appends to a log that an earlier turn deleted.
                let Some(log) = self.logs.by_id.get_mut(&id) else { return };
                self.logs.cache.added(id, &block);
                let rolls = log.append(block, self.config.index_interval_bytes);
                log.record_boundary(self.config.unread_bytes_min);
                if !log.is_marked_dirty {
                    log.is_marked_dirty = true;
                    self.logs.dirty.insert(id);
                }
                if rolls {
                    mark!(SegmentRolled);
                    // Cleaning and segment deletion wait until a closed segment is fully written.
                    self.writing.queue_now(id, &mut self.logs);
                } else {
                    self.writing.queue_log_if_due(log, &self.config, &self.checkpoints);
                }
                self.writing.evict(&mut self.logs);
            }
            JournalEntry::Refer { id, at, block } => {
                // `block` is `None` if recovery found the batch in its segment.
                if let Some(block) = block {
                    self.writing.apply_direct(id, at.location, block, &self.config, &mut self.logs);
                }
            }
            JournalEntry::Create { id, topic, segment_bytes } => {
                let topic = TopicPartition::new(topic, id.partition);
                self.delete_log_with_same_name(id, &topic);
                if !self.logs.by_id.contains_key(&id) {
                    self.logs.created += 1;
                    let new = Log::new(id, topic, segment_bytes);
                    let log = Log { number: self.logs.created, ..new };
                    self.logs.by_dir.insert(log.dir.name.clone(), id);
                    self.logs.by_id.insert(id, log);
                    self.logs.dirty.insert(id);
                    self.writing.queue_if_due(id, &self.config, &self.checkpoints, &mut self.logs);
                }
            }
            JournalEntry::Delete { id } => self.drop_log(id),
            JournalEntry::LogStart { id, offset } => {
                let Some(log) = self.logs.by_id.get_mut(&id) else { return };
                self.erasure.note_deletion();
                let waits = self.removals.trim(log, offset);
                self.logs.damage.log.resolve(&log.topic, |damage| {
                    let is_deleted = damage.offsets.as_ref().is_some_and(|it| it.end <= offset);
                    damage.impact == Impact::Unreadable && is_deleted
                });
                if waits {
                    self.writing.queue_now(id, &mut self.logs);
                    self.discard_deleted_batches(id);
                }
                if id == PartitionId::METADATA {
                    self.removals.remove_obsolete_metadata_copies(&self.logs);
                }
                self.logs.dirty.insert(id);
            }
        }
    }

    /// Deletes an older log that uses the same directory. A directory belongs to the newest log
    /// with its name, even if the turn that deleted the older log failed. (Found by verdict-sim:
    /// removing the older log on the next startup also removed the new log's files.)
    fn delete_log_with_same_name(&mut self, id: PartitionId, topic: &TopicPartition) {
        if let Some(&other) = self.logs.by_dir.get(&files::dir_name(topic))
            && other != id
        {
            mark!(NamesakeDeleted);
            self.drop_log(other);
        }
    }

    fn drop_log(&mut self, id: PartitionId) {
        let Some(log) = self.logs.remove(id) else { return };
        // A cached log is dropped whenever its leader changes, which repairs nothing in the bucket.
        let is_deleted = !self.logs.damage.is_cache;
        self.logs.damage.log.resolve(&log.topic, |damage| {
            damage.impact == Impact::Unreadable || (is_deleted && damage.impact == Impact::Offline)
        });
        self.cleanings.cancel(id, &mut self.out);
        self.erasure.note_deletion();
        self.logs.dirty.remove(&id);
        if let Some(checkpoint) = &mut self.checkpoints.current {
            checkpoint.forget(id);
        }
        self.checkpoints.root_dirty = true;
        self.removals.push_dir(FileRemoval::dir(id.topic_id, log.dir.name));
    }

    pub(super) fn report_failed_turns(&mut self) {
        if let Some((from, error)) = self.journal.take_failed() {
            self.out.events.push_back(StoreEvent::TurnsFailed { from, error });
            self.erasure.on_turn_failed();
        }
    }
}
