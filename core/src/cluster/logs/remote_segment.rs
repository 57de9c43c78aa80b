//! Remote segments: objects that hold the batches of one log, in the format of an Apache Kafka
//! segment.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};

use crate::batch::StoredBatch;
use crate::cluster::{BucketOp, Leadership, keys};
use crate::paths_and_regions::RemoteFile;
use crate::time::retention_time;
use crate::types::{Offset, PartitionId};

/// The metadata of a remote segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RemoteSegment {
    /// The end offset of the previous segment.
    pub(crate) base: Offset,
    /// The offset after the last batch.
    pub(crate) end: Offset,
    /// The epoch of the leader that wrote the segment, and (next field) a number that is unique for
    /// that leader and base offset.
    pub(crate) epoch: i32,
    pub(crate) number: u64,
    pub(crate) bytes: u64,
    /// The maximum timestamp of the first batch, in ms. The segment's age is measured from it.
    pub(crate) first_timestamp: i64,
    /// The maximum record timestamp in ms, and the last offset of the first batch that has it.
    pub(crate) max_timestamp: (i64, Offset),
    /// For a segment without timestamps: the time at which its records were flushed, in ms.
    pub(crate) modified_ms: Option<i64>,
}

impl RemoteSegment {
    /// Returns the time from which retention measures the segment's age, if it is known.
    pub(crate) const fn retention_time(&self) -> Option<i64> {
        retention_time(self.max_timestamp.0, self.modified_ms)
    }

    /// Sets the modification time if the segment has no retention time. Returns whether it did.
    pub(crate) const fn ensure_retention_time(&mut self, modified_ms: i64) -> bool {
        let is_missing = self.retention_time().is_none();
        if is_missing {
            self.modified_ms = Some(modified_ms);
        }
        is_missing
    }

    /// Returns the object key.
    pub(crate) fn key(&self, id: PartitionId) -> String {
        keys::segment(id, self.base, self.epoch, self.number)
    }

    /// Returns the operation that reads the whole segment.
    pub(crate) fn read(&self, id: PartitionId) -> BucketOp {
        let length = u32::try_from(self.bytes).unwrap_or(u32::MAX);
        BucketOp::Read { key: self.key(id), position: 0, length }
    }

    /// Returns the descriptor with which the store reads the segment.
    pub(crate) fn remote_file(&self, id: PartitionId) -> RemoteFile {
        let Self { base, end, bytes, modified_ms, .. } = *self;
        let (max_timestamp, max_timestamp_offset) = self.max_timestamp;
        let path = keys::path(&self.key(id), bytes);
        RemoteFile { base, end, bytes, max_timestamp, max_timestamp_offset, modified_ms, path }
    }
}

/// Buffers of at least this size are shared instead of copied.
const SHARED_BYTES_MIN: usize = 4096;

/// A builder of consecutive remote segments.
#[derive(Clone, Debug)]
pub(crate) struct RemoteSegmentBuilder {
    id: PartitionId,
    segment: RemoteSegment,
    parts: Vec<Bytes>,
    open: BytesMut,
}

impl RemoteSegmentBuilder {
    pub(crate) fn new(leadership: Leadership, number: u64, base: Offset) -> Self {
        let Leadership { partition: id, epoch } = leadership;
        let (first_timestamp, max_timestamp) = (-1, (-1, -1));
        let segment = RemoteSegment {
            base,
            end: base,
            epoch,
            number,
            bytes: 0,
            first_timestamp,
            max_timestamp,
            modified_ms: None,
        };
        Self { id, segment, parts: Vec::new(), open: BytesMut::new() }
    }

    pub(crate) const fn bytes(&self) -> u64 {
        self.segment.bytes
    }

    /// Adds a batch that stays in memory anyway, sharing its large buffers.
    pub(crate) fn add(&mut self, batch: &StoredBatch) {
        self.add_batch(batch, SHARED_BYTES_MIN);
    }

    /// Adds a copy of a batch, so that the buffer it was sliced from can be freed.
    pub(crate) fn add_copy(&mut self, batch: &StoredBatch) {
        self.add_batch(batch, usize::MAX);
    }

    fn add_batch(&mut self, batch: &StoredBatch, shared_bytes_min: usize) {
        let (timestamp, last) = (batch.header().max_timestamp, batch.last_offset());
        self.grow(last + 1, batch.size() as u64, timestamp, (timestamp, last));
        for part in batch.parts() {
            if part.len() < shared_bytes_min {
                self.open.extend_from_slice(&part);
            } else {
                self.parts.extend([self.open.split().freeze(), part]);
            }
        }
    }

    /// Adds the whole content of another segment.
    pub(crate) fn add_segment(&mut self, segment: &RemoteSegment, bytes: Bytes) {
        self.grow(segment.end, segment.bytes, segment.first_timestamp, segment.max_timestamp);
        self.parts.extend([self.open.split().freeze(), bytes]);
    }

    fn grow(&mut self, end: Offset, bytes: u64, first_timestamp: i64, max: (i64, Offset)) {
        let segment = &mut self.segment;
        if segment.bytes == 0 {
            segment.first_timestamp = first_timestamp;
        }
        if max.0 > segment.max_timestamp.0 {
            segment.max_timestamp = max;
        }
        (segment.end, segment.bytes) = (end, segment.bytes + bytes);
    }

    /// Finishes the current segment and returns it with its PUT, or `None` if it is empty. The next
    /// segment starts at its end.
    pub(crate) fn roll(&mut self) -> Option<(RemoteSegment, BucketOp)> {
        let segment = Some(self.segment).filter(|segment| segment.bytes > 0)?;
        let next = Self::new(Leadership::new(self.id, segment.epoch), segment.number, segment.end);
        let Self { id, parts: mut data, open, .. } = core::mem::replace(self, next);
        data.push(open.freeze());
        data.retain(|part| !part.is_empty());
        Some((segment, BucketOp::Create { key: segment.key(id), data }))
    }
}
