//! Writes persisted batches to segment files.
//!
//! Each log has at most one write in flight, and batches that arrive meanwhile are written
//! together. A failed write is retried at the same position, so a segment file never has a hole.
//!
//! A log buffers `write_behind_bytes` before it is written. The journal has already made the
//! batches durable, and one write of many small batches costs as much as one small write.

pub(crate) mod direct_write;
pub(crate) mod removals;

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::Bytes;

use self::direct_write::DeferredJournalWrite;
use super::{FileOpPurpose, Store};
use crate::checkpoint::CheckpointState;
use crate::config::StoreConfig;
use crate::files::{self, LogFileKind};
use crate::io::{FileOp, FilePath, FileResult, IoQueue};
use crate::log::registry::LogRegistry;
use crate::log::{Log, LogDirState};
use crate::mark;
use crate::outbox::StoreOutbox;
use crate::time::Timestamp;
use crate::types::PartitionId;
use crate::writing::removals::RemovalQueue;
use verdict_txn::invariants::impossible;

/// Maximum number of logs with a write in flight.
const WRITES_IN_FLIGHT_MAX: u32 = 64;
/// Maximum size of one segment write, unless a single batch is larger.
const WRITE_BYTES_MAX: u64 = 1 << 20;

/// The write queue and the writes in flight.
#[derive(Clone, Debug, Default)]
pub(crate) struct WritebackState {
    /// Logs with batches to write or a directory to create, in FIFO order.
    pub(crate) queue: VecDeque<PartitionId>,
    pub(crate) in_flight: u32,
    /// The error of the last write to the copy of the metadata log. Both writes are then retried.
    pub(crate) copy_error: Option<crate::io::FileError>,
    /// A journal write that is waiting for its direct segment writes.
    pub(crate) deferred: Option<Box<DeferredJournalWrite>>,
    /// The minimum size of a batch that starts a log's direct writes.
    pub(crate) direct_bytes_min: u64,
    /// Bytes written directly to segments since the last checkpoint began.
    pub(crate) direct_write_bytes: u64,
}

impl Store {
    /// Handles the result of a segment write or of a step in creating a directory.
    pub(crate) fn write_done(&mut self, now: Timestamp, id: PartitionId, result: &FileResult) {
        self.writing.in_flight = self.writing.in_flight.saturating_sub(1);
        let Some(log) = self.logs.by_id.get_mut(&id) else { return };
        log.recent.busy = false;
        let copy_error = self.writing.copy_error.take_if(|_| id == PartitionId::METADATA);
        match result.as_ref().err().copied().or(copy_error) {
            None => {
                advance(log);
                // Remove segments below the log start offset that were waiting for this write.
                self.removals.trim(log, log.log_start);
            }
            Some(error) => {
                mark!(SegmentWriteRetried);
                log.recent.in_flight = 0;
                self.retry_later(now, error);
                self.discard_deleted_batches(id);
            }
        }
        self.checkpoints.on_segment_written(id, &self.logs, &mut self.out);
        self.writing.queue_if_due(id, &self.config, &self.checkpoints, &mut self.logs);
        self.writing.evict(&mut self.logs);
    }
}

impl WritebackState {
    /// Queues a log for writing if it has enough unwritten data.
    pub(crate) fn queue_if_due(
        &mut self,
        id: PartitionId,
        config: &StoreConfig,
        checkpoints: &CheckpointState,
        logs: &mut LogRegistry,
    ) {
        if let Some(log) = logs.by_id.get_mut(&id) {
            self.queue_log_if_due(log, config, checkpoints);
        }
    }

    /// Like [`Self::queue_if_due`], for a log that the caller has already looked up.
    pub(crate) fn queue_log_if_due(
        &mut self,
        log: &mut Log,
        config: &StoreConfig,
        checkpoints: &CheckpointState,
    ) {
        let id = log.id;
        if log.recent.queued || log.recent.busy {
            // The log is checked again when the queued or in-flight write completes.
            return;
        }
        let dir_exists = matches!(log.dir.state, LogDirState::Present { .. });
        // The metadata log is written at once, so that the journal never has its only copy.
        let is_urgent = (id == PartitionId::METADATA && log.recent.unwritten > 0)
            || checkpoints.current.as_ref().is_some_and(|checkpoint| checkpoint.waits_for(id));
        if dir_exists && !is_urgent && log.recent.unwritten_bytes < config.write_behind_bytes {
            return;
        }
        log.recent.queued = true;
        self.queue.push_back(id);
    }

    /// Queues a log for writing, regardless of how much unwritten data it has.
    pub(crate) fn queue_now(&mut self, id: PartitionId, logs: &mut LogRegistry) {
        if let Some(log) = logs.by_id.get_mut(&id)
            && !log.recent.queued
        {
            log.recent.queued = true;
            self.queue.push_back(id);
        }
    }

    /// Evicts the oldest cached batches until the cache fits. If an unwritten batch blocks
    /// eviction, queues its log for writing.
    pub(crate) fn evict(&mut self, logs: &mut LogRegistry) {
        if let Some(unwritten) = logs.cache.evict(&mut logs.by_id) {
            self.queue_now(unwritten, logs);
        }
    }

    /// Emits the writes that can start now.
    pub(crate) fn advance(
        &mut self,
        removals: &RemovalQueue,
        logs: &mut LogRegistry,
        out: &mut StoreOutbox,
    ) {
        for _ in 0..self.queue.len() {
            if self.in_flight >= WRITES_IN_FLIGHT_MAX {
                return;
            }
            let Some(id) = self.queue.pop_front() else {
                return impossible("the write queue is empty");
            };
            let Some(log) = logs.by_id.get_mut(&id) else { continue };
            log.recent.queued = false;
            let occupied = removals.dirs.contains_key(&log.dir.name);
            if log.dir.state == LogDirState::Absent && occupied {
                // A deleted log's directory with the same name must be removed first. Its removal
                // queues this log again.
                continue;
            }
            if log.recent.busy {
                // The completion of the in-flight write queues the log again.
                continue;
            }
            if let Some(op) = next_op(log) {
                log.recent.busy = true;
                self.in_flight += 1;
                if let Some(copy) = metadata_copy_op(log, &op) {
                    out.emit(FileOpPurpose::MetadataCopy, copy);
                }
                out.emit(FileOpPurpose::Writeback(id), op);
            }
        }
    }
}

/// Returns a log's next write operation, or `None` if there is nothing to write.
fn next_op(log: &mut Log) -> Option<FileOp> {
    match log.dir.state {
        LogDirState::Absent => {
            return Some(FileOp::CreateFolder { folder: FilePath::from(log.dir.name.as_str()) });
        }
        LogDirState::Bare => {
            let text = files::partition_metadata(log.id.topic_id);
            return Some(FileOp::Write {
                path: files::path_in_dir(&log.dir.name, files::PARTITION_METADATA),
                position: 0,
                data: alloc::vec![Bytes::from(text)],
                sync: false,
                lane: IoQueue::Data,
            });
        }
        LogDirState::Present { .. } => {}
    }
    let (segment, position) = {
        let first = log.first_unwritten()?;
        (first.segment, first.position)
    };
    let mut data: Vec<Bytes> = Vec::with_capacity(log.recent.unwritten);
    let mut bytes = 0;
    let mut count = 0;
    for batch in log.recent.batches.iter().skip(log.recent.batches.len() - log.recent.unwritten) {
        let size = batch.block.size();
        if batch.segment != segment || (count > 0 && bytes + size > WRITE_BYTES_MAX) {
            break;
        }
        batch.block.push_bytes(&mut data);
        bytes += size;
        count += 1;
    }
    log.recent.in_flight = count;
    let path = LogFileKind::Log.path(&log.dir.name, segment);
    Some(FileOp::Write { path, position, data, sync: false, lane: IoQueue::Data })
}

/// Returns the write to the copy of the metadata log that corresponds to a write from [`next_op`].
fn metadata_copy_op(log: &Log, op: &FileOp) -> Option<FileOp> {
    let FileOp::Write { data, .. } = op else { return None };
    if log.id != PartitionId::METADATA || log.recent.in_flight == 0 {
        return None;
    }
    let first = log.first_unwritten()?;
    let path = files::metadata_copy(first.segment);
    let position = first.position;
    let data = data.clone();
    Some(FileOp::Write { path, position, data, sync: false, lane: IoQueue::Data })
}

/// Records that the operation from [`next_op`] has succeeded.
pub(crate) fn advance(log: &mut Log) {
    match log.dir.state {
        LogDirState::Absent => log.dir.state = LogDirState::Bare,
        LogDirState::Bare => log.dir.state = LogDirState::Present { durable: false },
        LogDirState::Present { .. } => {
            let first = log.recent.batches.len() - log.recent.unwritten;
            let written = log.recent.batches.range(first..first + log.recent.in_flight);
            let bytes: u64 = written.map(|batch| batch.block.size()).sum();
            if let Some(base) = log.first_unwritten().map(|batch| batch.segment)
                && let Some(at) = log.segments.iter().position(|segment| segment.base == base)
            {
                log.segments[at].written += bytes;
            }
            log.recent.unwritten -= log.recent.in_flight;
            log.recent.unwritten_bytes = log.recent.unwritten_bytes.saturating_sub(bytes);
            log.recent.in_flight = 0;
        }
    }
}
