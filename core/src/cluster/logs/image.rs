//! The in-memory image of each log that a broker leads: its remote segments, and the batches that
//! are only in a journal.
//!
//! After a leader change, the image is kept until the new leader's checkpoint covers the log.

use alloc::string::String;
use alloc::vec::Vec;

use verdict_collections::{ChunkMap, ChunkSet};

use super::log_state::LogStateSnapshot;
use super::remote_segment::RemoteSegment;
use crate::batch::{StoredBatch, is_stored_shared};
use crate::cluster::keys::SharedObjectId;
use crate::cluster::{Leadership, LogChange};
use crate::types::{Offset, PartitionId};

/// The logs of an incarnation.
pub(crate) type BucketLogImages = ChunkMap<Leadership, BucketLogImage>;

/// The location of a [`LogStateSnapshot`] that is too large to be stored inline in every checkpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LogStateRef {
    pub(crate) key: String,
    pub(crate) position: u64,
    pub(crate) length: u32,
}

impl LogStateRef {
    /// Returns the id of the object, if it is shared.
    pub(crate) fn shared_object(&self) -> Option<SharedObjectId> {
        SharedObjectId::parse(&self.key)
    }
}

/// The part of a log that has been flushed from the journal to remote segments.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct FlushedPrefix {
    /// The segments, in offset order and without gaps. Those below the log start offset have been
    /// dropped.
    pub(crate) segments: Vec<RemoteSegment>,
    /// The offset after the last segment ever flushed.
    pub(crate) end: Offset,
    /// The log state as of `end`.
    pub(crate) log_state: LogStateSnapshot,
    pub(crate) log_state_ref: Option<LogStateRef>,
    /// The offset below which compaction has processed all keys.
    pub(crate) clean_end: Offset,
    /// The offset below which compaction may have left gaps.
    pub(crate) holes_end: Offset,
}

/// The image of one log in the bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct BucketLogImage {
    pub(crate) log_start: Offset,
    pub(crate) prefix: FlushedPrefix,
    /// The batches after the flushed prefix.
    pub(crate) tail: Vec<StoredBatch>,
    /// The offset below which the batches of the tail no longer keep their requests in memory.
    pub(crate) unshared_end: Offset,
    /// The total bytes that checkpoints have spent on storing the tail inline.
    pub(crate) inlined_bytes: u64,
    /// Whether the next checkpoint must remove the producers that have expired on the leader.
    pub(crate) has_outdated_producers: bool,
    /// Objects of this log that the next checkpoint will not reference.
    pub(crate) unneeded: Vec<String>,
    /// Shared objects in which the log has dropped a reference. A new leader can still find that
    /// reference in a checkpoint.
    pub(crate) released: ChunkSet<SharedObjectId>,
    /// The last object number that this leader assigned.
    pub(crate) last_number: u64,
}

impl BucketLogImage {
    /// Returns the offset after the last batch.
    pub(crate) fn end(&self) -> Offset {
        self.tail.last().map_or(self.prefix.end, |batch| batch.last_offset() + 1)
    }

    pub(crate) fn tail_bytes(&self) -> u64 {
        self.tail.iter().map(|batch| batch.size() as u64).sum()
    }

    /// Estimates the memory that a broker needs to lead the log, apart from its tail.
    pub(crate) const fn memory_bytes(&self) -> u64 {
        const PER_LOG: u64 = 8 << 10;
        const PER_SEGMENT: u64 = 340;
        const PER_STATE_BYTE: u64 = 6;
        PER_LOG
            + PER_SEGMENT * self.prefix.segments.len() as u64
            + PER_STATE_BYTE * self.prefix.log_state.bytes()
    }

    /// Applies a change.
    pub(crate) fn apply(&mut self, change: &LogChange) {
        match change {
            LogChange::Append(batch) => self.tail.push(batch.clone()),
            LogChange::LogStart(offset) => self.log_start = self.log_start.max(*offset),
        }
    }

    /// Copies the new batches of a tail that outlasts the other batches of their requests.
    pub(crate) fn unshare_tail(&mut self) {
        let copied = self.tail.partition_point(|batch| batch.base_offset() < self.unshared_end);
        let shared = self.tail[copied..].iter_mut().filter(|batch| is_stored_shared(batch.size()));
        shared.for_each(StoredBatch::unshare);
        self.unshared_end = self.end();
    }

    pub(crate) const fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    /// Returns the keys of the log's own objects that it references.
    pub(crate) fn object_keys(&self, id: PartitionId) -> impl Iterator<Item = String> {
        let segments = self.prefix.segments.iter().filter(|segment| segment.shared.is_none());
        let state = self.prefix.log_state_ref.iter().filter(|it| it.shared_object().is_none());
        segments.map(move |segment| segment.key(id)).chain(state.map(|it| it.key.clone()))
    }

    /// Returns each reference to a shared object, with the number of bytes that it covers.
    pub(crate) fn shared_ranges(&self) -> impl Iterator<Item = (SharedObjectId, u64)> {
        let segments = self.prefix.segments.iter();
        let state = self.prefix.log_state_ref.iter();
        segments
            .filter_map(|segment| Some((segment.shared?.object, segment.stored_bytes())))
            .chain(state.filter_map(|it| Some((it.shared_object()?, it.length.into()))))
    }

    fn release(&mut self, id: PartitionId, segments: Vec<RemoteSegment>) {
        for segment in segments {
            match segment.shared {
                Some(location) => {
                    self.released.insert(location.object);
                }
                None => self.unneeded.push(segment.key(id)),
            }
        }
    }

    /// Returns the number of batches in the tail that are below the log start offset.
    pub(crate) fn deleted_tail_batches(&self) -> usize {
        self.tail.partition_point(|batch| batch.last_offset() < self.log_start)
    }

    /// Drops the segments that are entirely below the log start offset.
    pub(crate) fn drop_deleted_segments(&mut self, id: PartitionId) {
        let below = self.prefix.segments.partition_point(|segment| segment.end <= self.log_start);
        let deleted = self.prefix.segments.drain(..below).collect();
        self.release(id, deleted);
    }

    /// Drops the reference to the log state object, which is stale once the state has changed.
    pub(crate) fn drop_log_state_ref(&mut self) {
        let Some(log_state_ref) = self.prefix.log_state_ref.take() else { return };
        match log_state_ref.shared_object() {
            Some(object) => {
                self.released.insert(object);
            }
            None => self.unneeded.push(log_state_ref.key),
        }
    }

    /// Drops the reference to the log state if it is in a shared object that matches. The next
    /// checkpoint writes the state again.
    pub(crate) fn drop_shared_log_state(&mut self, matches: impl Fn(SharedObjectId) -> bool) {
        if self
            .prefix
            .log_state_ref
            .as_ref()
            .and_then(LogStateRef::shared_object)
            .is_some_and(matches)
        {
            self.drop_log_state_ref();
        }
    }

    /// Returns the offset below which the segments may lack offsets.
    pub(crate) fn holes_end(&self) -> Offset {
        self.prefix.holes_end.max(self.log_start)
    }

    /// Replaces the segments that cover the same offsets as `new`.
    pub(crate) fn replace(&mut self, id: PartitionId, new: &[RemoteSegment]) {
        let Some(first) = new.first() else { return };
        let Some(last) = new.last() else { return };
        let segments = &mut self.prefix.segments;
        let from = segments.partition_point(|segment| segment.end <= first.base);
        let to = segments.partition_point(|segment| segment.end <= last.end);
        let old = segments.splice(from..to, new.iter().copied()).collect();
        self.release(id, old);
        self.drop_deleted_segments(id);
    }
}
