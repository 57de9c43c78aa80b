//! The in-memory image of each log that a broker leads: its remote segments, and the batches that
//! are only in a journal.
//!
//! After a leader change, the image is kept until the new leader's checkpoint covers the log.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use super::log_state::LogStateSnapshot;
use super::remote_segment::RemoteSegment;
use crate::batch::StoredBatch;
use crate::cluster::{Leadership, LogChange};
use crate::types::{Offset, PartitionId};

/// The logs of an incarnation.
pub(crate) type BucketLogImages = BTreeMap<Leadership, BucketLogImage>;

/// The location of a [`LogStateSnapshot`] that is too large to be stored inline in every checkpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LogStateRef {
    pub(crate) key: String,
    pub(crate) position: u64,
    pub(crate) length: u32,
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
    /// The total bytes that checkpoints have spent on storing the tail inline.
    pub(crate) inlined_bytes: u64,
    /// Objects of this log that the next checkpoint will not reference.
    pub(crate) unneeded: Vec<String>,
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

    /// Applies a change.
    pub(crate) fn apply(&mut self, change: &LogChange) {
        match change {
            LogChange::Append(batch) => self.tail.push(batch.clone()),
            LogChange::LogStart(offset) => self.log_start = self.log_start.max(*offset),
        }
    }

    pub(crate) const fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    /// Returns the keys of the objects that the log references.
    pub(crate) fn object_keys(&self, id: PartitionId) -> impl Iterator<Item = String> {
        let segments = self.prefix.segments.iter().map(move |segment| segment.key(id));
        segments
            .chain(self.prefix.log_state_ref.iter().map(|log_state_ref| log_state_ref.key.clone()))
    }

    /// Returns whether the tail is non-empty and entirely below the log start offset.
    pub(crate) fn is_tail_deleted(&self) -> bool {
        !self.tail.is_empty() && self.end() <= self.log_start
    }

    /// Drops the segments that are entirely below the log start offset.
    pub(crate) fn drop_deleted_segments(&mut self, id: PartitionId) {
        let below = self.prefix.segments.partition_point(|segment| segment.end <= self.log_start);
        self.unneeded.extend(self.prefix.segments.drain(..below).map(|segment| segment.key(id)));
    }

    /// Drops the reference to the log state object, which is stale once the state has changed.
    pub(crate) fn drop_log_state_ref(&mut self) {
        self.unneeded
            .extend(self.prefix.log_state_ref.take().map(|log_state_ref| log_state_ref.key));
    }

    /// Replaces the segments that cover the same offsets as `new`.
    pub(crate) fn replace(&mut self, id: PartitionId, new: &[RemoteSegment]) {
        let (Some(first), Some(last)) = (new.first(), new.last()) else { return };
        let segments = &mut self.prefix.segments;
        let [from, to] = [first.base, last.end]
            .map(|end| segments.partition_point(|segment| segment.end <= end));
        let old = segments.splice(from..to, new.iter().copied());
        self.unneeded.extend(old.map(|segment| segment.key(id)));
        self.drop_deleted_segments(id);
    }
}
