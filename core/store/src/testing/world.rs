//! The test harness: a store driven like a node's, a disk that can fail, and a model of the
//! expected contents.

use alloc::collections::VecDeque;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use bytes::{Buf, Bytes};
use verdict_collections::ChunkMap;

use super::power_loss::PowerLossModel;
use crate::clean::CleanPlan;
use crate::io::{FileError, FileOp, FileOutcome, FileResult, IoQueue, Ticket};
use crate::log::block::LogBatch;
use crate::testing::FakeDisk;
use crate::time::{Now, Timestamp};
use crate::types::{Offset, PartitionId, TopicId, TopicPartition};
use crate::{
    Durability, LogSnapshot, ReadBatches, ReadId, ReadOutcome, ReadRequest, RecoveredLog,
    StorageError, Store, StoreConfig, StoreEvent, files,
};

pub const CONFIG: StoreConfig = StoreConfig {
    durability: Durability::Fsync,
    journal_bytes: 8192,
    journal_write_bytes: 4096,
    index_interval_bytes: 256,
    cache_bytes: 3000,
    checkpoint_interval_ms: 1000,
    retry_ms: 100,
    scan_chunk_bytes: 700,
    write_behind_bytes: 400,
    sync_files_max: 4,
    direct_write_bytes_min: u64::MAX,
    unread_bytes_min: 1,
};

pub const SEGMENT_BYTES: u32 = 2048;

/// One read in which a bit is flipped. The file stays intact.
#[derive(Clone, Copy, Debug)]
pub struct BadRead {
    /// The number of reads that come first.
    pub after: usize,
    /// The byte to change, or the last one of a shorter read.
    pub position: usize,
}

/// One change in the model.
#[derive(Clone, Debug)]
pub enum ModelChange {
    Create(PartitionId, TopicPartition),
    Append(PartitionId, LogBatch),
    Delete(PartitionId),
    MoveStart(PartitionId, Offset),
}

/// The contents of a log in the model.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogContents {
    pub topic: String,
    pub start: Offset,
    pub end: Offset,
    /// Batches at or above the log start offset.
    pub batches: Vec<(Offset, Vec<u8>)>,
}

pub type ModelState = ChunkMap<PartitionId, LogContents>;

/// Returns the part of a batch that must never change: all its bytes, or for a marker only its
/// decision and epoch, because cleaning adds a delete horizon to markers.
pub(crate) fn comparable_bytes(block: &LogBatch) -> Vec<u8> {
    if block.header.is_control() {
        return alloc::format!("marker {:?}", block.marker()).into_bytes();
    }
    block.bytes().flat_map(|part| part.to_vec()).collect()
}

/// Returns the end offset and comparable contents of each batch in a read result.
pub(crate) fn comparable_batches(parts: &[Bytes]) -> Vec<(Offset, Vec<u8>)> {
    let mut bytes = Bytes::from(parts.concat());
    let mut batches = Vec::new();
    while bytes.has_remaining() {
        let block = LogBatch::split_from(&mut bytes).unwrap();
        batches.push((block.header.last_offset() + 1, comparable_bytes(&block)));
    }
    batches
}

/// Applies a turn to a model state.
pub fn apply(state: &mut ModelState, turn: &[ModelChange]) {
    for change in turn {
        match change {
            ModelChange::Create(id, topic) => {
                let topic = topic.to_string();
                state.insert(*id, LogContents { topic, start: 0, end: 0, batches: Vec::new() });
            }
            ModelChange::Append(id, block) => {
                let log = state.get_mut(id).unwrap();
                log.batches.push((block.header.last_offset() + 1, comparable_bytes(block)));
                log.end = block.header.last_offset() + 1;
            }
            ModelChange::Delete(id) => {
                state.remove(id);
            }
            ModelChange::MoveStart(id, offset) => {
                let log = state.get_mut(id).unwrap();
                log.start = log.start.max(*offset);
                log.batches.retain(|(end, _)| *end > log.start);
            }
        }
    }
}

pub struct World {
    pub disk: FakeDisk,
    pub store: Store,
    pub config: StoreConfig,
    /// Creates the store at each start.
    pub new_store: fn(StoreConfig) -> Store,
    pub now: Now,
    lanes: [VecDeque<(Ticket, FileOp)>; 3],
    /// The persisted state.
    pub confirmed: ModelState,
    /// The node's in-memory state: persisted and pending turns.
    pub memory: ModelState,
    pending: VecDeque<(u64, Vec<ModelChange>)>,
    /// Groups of turns that failed since the last persisted turn. A prefix of one group may be on
    /// disk.
    uncertain: Vec<Vec<Vec<ModelChange>>>,
    power: PowerLossModel,
    pub recovered: Vec<RecoveredLog>,
    pub ready: bool,
    pub faults: Vec<String>,
    pub failures: Vec<StorageError>,
    pub stopped: bool,
    /// The error with which the next write of the journal state fails.
    pub state_write_error: Option<FileError>,
    /// Unset once it has happened.
    pub bad_read: Option<BadRead>,
    pub checkpoints: u32,
    /// The largest number of operations emitted in one poll.
    pub ops_at_once: usize,
    /// The sync operations other than journal writes.
    pub synced: Vec<FileOp>,
    /// Number of cleaning runs whose segments were installed, and number that completed.
    pub cleanings: (u32, u32),
    reads: ChunkMap<ReadId, Result<ReadBatches, StorageError>>,
}

/// Creates a store that also writes directly with `fsync`, if the configuration asks for it. Releases
/// up to 0.3.0 did, and recovery must still read what they wrote.
fn store_like_release_0_3(config: StoreConfig) -> Store {
    Store::with_direct_writes(config, config.direct_write_bytes_min)
}

impl World {
    pub fn new(config: StoreConfig) -> Self {
        let mut world = Self {
            disk: FakeDisk::default(),
            store: store_like_release_0_3(config),
            config,
            new_store: store_like_release_0_3,
            now: Now { at: Timestamp(0), wall_ms: 0 },
            lanes: Default::default(),
            confirmed: ModelState::new(),
            memory: ModelState::new(),
            pending: VecDeque::new(),
            uncertain: Vec::new(),
            power: PowerLossModel::default(),
            recovered: Vec::new(),
            ready: false,
            faults: Vec::new(),
            failures: Vec::new(),
            stopped: false,
            state_write_error: None,
            bad_read: None,
            checkpoints: 0,
            ops_at_once: 0,
            synced: Vec::new(),
            cleanings: (0, 0),
            reads: ChunkMap::new(),
        };
        world.store.start();
        world.settle();
        world
    }

    pub fn id(number: u64) -> PartitionId {
        PartitionId { topic_id: TopicId(u128::from(number) + 100), partition: 0 }
    }

    /// Runs one turn.
    pub fn turn(&mut self, changes: Vec<ModelChange>) {
        for change in &changes {
            match change {
                ModelChange::Create(id, topic) => self.store.create_log(*id, topic, SEGMENT_BYTES),
                ModelChange::Append(id, block) => self.store.append_block(*id, block.clone()),
                ModelChange::Delete(id) => self.store.delete_log(*id),
                ModelChange::MoveStart(id, offset) => self.store.move_log_start(*id, *offset),
            }
        }
        let turn = self.store.end_turn().unwrap();
        apply(&mut self.memory, &changes);
        self.pending.push_back((turn.0, changes));
        self.poll();
    }

    /// Creates a log in a turn of its own.
    pub fn create(&mut self, number: u64, name: &str) -> PartitionId {
        let id = Self::id(number);
        self.turn(alloc::vec![ModelChange::Create(id, TopicPartition::new(name, 0))]);
        id
    }

    /// Appends one batch of `records` records in a turn of its own.
    pub fn append(&mut self, id: PartitionId, records: i32, value: &[u8]) {
        let end = self.memory[&id].end;
        let block = crate::testing::batch_at(end, records, value, 1000 + end);
        self.turn(alloc::vec![ModelChange::Append(id, block)]);
    }

    /// Begins cleaning a log. Every record has a unique key, so all are retained, and up to four
    /// segments are merged into one.
    pub fn clean(&mut self, id: PartitionId) {
        self.store.set_segment_limits(id, 4 * SEGMENT_BYTES, i64::MAX);
        self.begin_to_clean(id);
        self.store.set_segment_limits(id, SEGMENT_BYTES, i64::MAX);
        self.poll();
    }

    fn begin_to_clean(&mut self, id: PartitionId) {
        let Some(cleanable) = self.store.cleanable(id, Offset::MAX, i64::MAX) else { return };
        let plan = CleanPlan {
            first_dirty: cleanable.first_dirty,
            start: cleanable.start,
            end: cleanable.end,
            holes_end: cleanable.holes_end,
            map_bytes_max: 1000,
            ..CleanPlan::default()
        };
        self.store.begin_cleaning(id, plan);
    }

    pub fn flush(&mut self) {
        self.store.flush();
        self.poll();
    }

    /// Polls all operations and events.
    pub fn poll(&mut self) {
        let mut ops = 0;
        loop {
            if let Some(event) = self.store.poll_event() {
                self.event(event);
            } else if let Some((ticket, op)) = self.store.poll_op() {
                // Tests step through the journal queue one turn at a time.
                if op.lane() == IoQueue::Journal && op.path() == files::JOURNAL_STATE {
                    let result =
                        self.state_write_error.take().map_or_else(|| self.disk.perform(&op), Err);
                    self.store.done(self.now, ticket, result);
                    continue;
                }
                ops += 1;
                if op.lane() == IoQueue::Sync {
                    self.synced.push(op.clone());
                }
                let lane = match op.lane() {
                    IoQueue::Journal => 0,
                    IoQueue::Data => 1,
                    IoQueue::Sync => 2,
                };
                self.lanes[lane].push_back((ticket, op));
            } else if let Some((ticket, job)) = self.store.poll_job() {
                self.store.job_done(ticket, job.run());
            } else {
                self.ops_at_once = self.ops_at_once.max(ops);
                return;
            }
        }
    }

    fn event(&mut self, event: StoreEvent) {
        match event {
            StoreEvent::TurnsPersisted { through } => {
                while let Some((turn, _)) = self.pending.front()
                    && *turn <= through.0
                {
                    let (_, changes) = self.pending.pop_front().unwrap();
                    apply(&mut self.confirmed, &changes);
                    self.power.persisted(&self.confirmed);
                    self.uncertain.clear();
                }
            }
            StoreEvent::TurnsFailed { from, error } => {
                let (_, first) = (self.failures.push(error), self.pending.front());
                assert!(
                    first.is_none_or(|(turn, _)| *turn >= from.0),
                    "persisted turns are reported before failed ones"
                );
                let failed: Vec<_> = self.pending.drain(..).map(|(_, changes)| changes).collect();
                self.power.failed(&self.confirmed, &failed);
                self.uncertain.push(failed);
                self.memory = self.confirmed.clone();
            }
            StoreEvent::LogRecovered(log) => self.recovered.push(*log),
            StoreEvent::LogsUnjudged => self.store.resolve_log_ownership(|_| true),
            StoreEvent::Recovered => {
                self.store.resolve_unknown_dirs(|_| true);
                self.ready = true;
            }
            StoreEvent::ReadDone { id, result } => {
                self.reads.insert(id, result);
            }
            StoreEvent::CheckpointDue => {
                if self.store.checkpoints.current.is_none() {
                    self.power.checkpoint(&self.confirmed);
                }
                self.store.begin_checkpoint();
                self.checkpoints += 1;
            }
            StoreEvent::SnapshotWanted { id } => {
                let offset = self.store.log_range(id).unwrap().1;
                let bytes = Bytes::from(alloc::format!("snapshot at {offset}"));
                let snapshot = LogSnapshot { offset, bytes, leader_epochs: alloc::vec![(0, 0)] };
                self.store.snapshot_taken(id, Some(snapshot));
            }
            StoreEvent::LogCleaned { .. } => self.cleanings.0 += 1,
            StoreEvent::CleaningEnded { done, .. } => self.cleanings.1 += u32::from(done),
            StoreEvent::Stopped => self.stopped = true,
            StoreEvent::Fault(reason) => self.faults.push(reason),
        }
    }

    /// Performs the next operation of an I/O queue. With a fault, a write is only half performed.
    pub fn step(&mut self, lane: usize, fault: Option<FileError>) -> bool {
        let Some((ticket, op)) = self.lanes[lane].pop_front() else { return false };
        let mut result = match fault {
            None => self.disk.perform(&op),
            Some(error) => self.fail_halfway(&op, error),
        };
        if result.is_ok() && self.config.durability == Durability::Fsync {
            self.sync_direct_write(&op);
        }
        if let (Some(bad), Ok(FileOutcome::Bytes(bytes))) = (self.bad_read, &mut result)
            && !bytes.is_empty()
        {
            self.bad_read = bad.after.checked_sub(1).map(|after| BadRead { after, ..bad });
            if bad.after == 0 {
                let mut changed = bytes.to_vec();
                changed[bad.position.min(bytes.len() - 1)] ^= 1;
                *bytes = changed.into();
            }
        }
        self.power.done(&op, &result);
        self.store.done(self.now, ticket, result);
        self.poll();
        self.flush();
        true
    }

    /// Syncs a direct write of [`store_like_release_0_3`], with its directories.
    fn sync_direct_write(&mut self, op: &FileOp) {
        let FileOp::Write { path, position, lane: lane @ IoQueue::Journal, .. } = op else {
            return;
        };
        if path.parent().is_empty() {
            return;
        }
        let file = FileOp::Write {
            path: path.clone(),
            position: *position,
            data: Vec::new(),
            sync: true,
            lane: *lane,
        };
        let dirs = [path.parent(), ""].map(|dir| FileOp::SyncFolder { folder: dir.into() });
        for sync in core::iter::once(file).chain(dirs) {
            self.disk.perform(&sync).expect("the file was just written");
        }
    }

    fn fail_halfway(&mut self, op: &FileOp, error: FileError) -> FileResult {
        if let FileOp::Write { path, position, data, lane, .. } = op {
            let mut data = Bytes::from(data.concat());
            data.truncate(data.len() / 2);
            let _ = self.disk.perform(&FileOp::Write {
                path: path.clone(),
                position: *position,
                data: alloc::vec![data],
                sync: false,
                lane: *lane,
            });
        }
        Err(error)
    }

    /// Returns the next operation of an I/O queue.
    pub fn next_op(&self, lane: usize) -> Option<&FileOp> {
        self.lanes[lane].front().map(|(_, op)| op)
    }

    /// Performs all operations without advancing time.
    pub fn settle(&mut self) {
        self.poll();
        self.flush();
        while (0..3).any(|lane| self.step(lane, None)) {}
        self.store.check_invariants();
    }

    pub fn advance_time(&mut self, ms: u64) {
        self.now.at = self.now.at.after_ms(ms);
        self.store.tick(self.now);
        self.poll();
        self.flush();
    }

    /// Simulates a power loss and restarts the store. Recovery has begun but not completed.
    pub fn crash(&mut self, mut random: u64) {
        self.disk.crash(|| {
            random = random
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            random >> 63 == 1
        });
        self.power.crashed(true);
        self.restart();
    }

    /// Flips a bit in the checkpoint file and in its copy.
    pub fn lose_checkpoints(&mut self) {
        for name in files::CHECKPOINTS {
            if self.disk.file(name).is_some() {
                self.disk.corrupt(name, |bytes| bytes[20] ^= 1);
            }
        }
    }

    /// Empties both journal files and the journal state.
    #[cfg(test)]
    pub(crate) fn lose_journal(&mut self) {
        for name in files::JOURNAL.into_iter().chain([files::JOURNAL_STATE]) {
            self.disk.corrupt(name, Vec::clear);
        }
    }

    /// Simulates a process crash, which preserves the page cache, and restarts the store.
    pub fn restart(&mut self) {
        self.power.crashed(false);
        self.lanes = Default::default();
        let pending: Vec<_> = self.pending.drain(..).map(|(_, changes)| changes).collect();
        self.uncertain.push(pending);
        self.recovered.clear();
        self.reads.clear();
        (self.ready, self.stopped) = (false, false);
        self.faults.clear();
        self.store = (self.new_store)(self.config);
        self.store.start();
        self.poll();
    }

    /// Finishes recovery and checks it against the model, which then continues from the recovered
    /// state.
    pub fn recover(&mut self) {
        self.settle();
        assert_eq!(self.faults, Vec::<String>::new());
        assert!(self.ready, "recovery completes");
        let found = self.read_all_logs();
        let mut candidates = alloc::vec![self.confirmed.clone()];
        for group in core::mem::take(&mut self.uncertain) {
            let mut state = self.confirmed.clone();
            for turn in group {
                apply(&mut state, &turn);
                candidates.push(state.clone());
            }
        }
        if self.config.durability == Durability::Os {
            candidates.extend_from_slice(self.power.possible_states());
        }
        if !candidates.contains(&found) {
            assert_eq!(
                found, self.confirmed,
                "the recovered state matches no allowed prefix of the turns"
            );
        }
        for log in &self.recovered {
            let from = log.snapshot.as_ref().map_or(0, |(offset, _)| *offset);
            // A recovery without a checkpoint can derive real producer state from deleted markers.
            if let Some((offset, bytes)) = &log.snapshot
                && crate::partition::snapshot::decode(bytes).is_err()
            {
                assert_eq!(bytes, &alloc::format!("snapshot at {offset}"));
            }
            let tail: Vec<Offset> = log.tail.iter().map(|b| b.header.last_offset() + 1).collect();
            let from = from.max(log.log_start);
            let want: Vec<Offset> =
                found[&log.id].batches.iter().map(|b| b.0).filter(|end| *end > from).collect();
            let tail: Vec<Offset> = tail.into_iter().filter(|end| *end > from).collect();
            assert_eq!(tail, want, "the tail must be the batches after the snapshot");
        }
        self.power.reset_to(&found);
        self.confirmed = found.clone();
        self.memory = found;
    }

    /// Reads all logs.
    pub fn read_all_logs(&mut self) -> ModelState {
        let logs: Vec<_> = self.recovered.iter().map(|log| (log.id, log.topic.clone())).collect();
        logs.into_iter()
            .map(|(id, topic)| {
                let (start, end) = self.store.log_range(id).unwrap();
                let batches = self.read_all(id).unwrap();
                (id, LogContents { topic: topic.to_string(), start, end, batches })
            })
            .collect()
    }

    /// Reads one log from its start offset.
    pub fn read_all(&mut self, id: PartitionId) -> Result<Vec<(Offset, Vec<u8>)>, StorageError> {
        let (start, end) = self.store.log_range(id).ok_or(StorageError::UnknownLog)?;
        let mut offset = start;
        let mut batches = Vec::new();
        while offset < end {
            let parts = self.read(id, offset, end, 1000)?;
            let found = comparable_batches(&parts);
            assert!(!found.is_empty(), "{id:?}: read returned nothing at offset {offset} of {end}");
            offset = found.last().unwrap().0;
            batches.extend(found);
        }
        Ok(batches)
    }

    /// Performs one read and waits for its result.
    pub fn read(
        &mut self,
        id: PartitionId,
        offset: Offset,
        bound: Offset,
        max_bytes: u32,
    ) -> Result<Vec<Bytes>, StorageError> {
        self.find(id, offset, bound, max_bytes).map(|found| found.parts)
    }

    /// Like `read`, but returns the full result. The bytes of a zero-copy region are read into
    /// `parts`.
    pub fn find(
        &mut self,
        id: PartitionId,
        offset: Offset,
        bound: Offset,
        max_bytes: u32,
    ) -> Result<ReadBatches, StorageError> {
        let all = ReadRequest::all(offset, bound, max_bytes);
        let mut found = match self.store.read(id, ReadRequest { may_be_unread: true, ..all }) {
            ReadOutcome::Ready(found) => Ok(found),
            ReadOutcome::Error(error) => Err(error),
            ReadOutcome::Pending(read) => {
                self.poll();
                while !self.reads.contains_key(&read) {
                    assert!(
                        self.step(1, None) || self.step(2, None),
                        "a read in flight has an operation in flight"
                    );
                }
                self.reads.remove(&read).unwrap()
            }
        }?;
        if let Some(range) = found.unread {
            let region =
                self.store.file_run(id, range).expect("the region was just returned by a read");
            let (from, length) = (region.position as usize, region.length as usize);
            let region_bytes =
                self.disk.file(region.path.as_str()).and_then(|it| it.get(from..from + length));
            found.parts.insert(
                0,
                Bytes::copy_from_slice(region_bytes.expect("the region is within the file")),
            );
        }
        Ok(found)
    }
}
