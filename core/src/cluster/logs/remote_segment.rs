//! Remote segments: consecutive batches of one log, in the format of an Apache Kafka segment. In
//! bucket format 3 an index follows them. A segment is an object, or a range of a
//! [shared object](super::shared_object).

use alloc::string::String;
use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};

use super::segment_download::VerifiedSegment;
use crate::batch::{BatchHeader, ContinuityCheck, StoredBatch, batches};
use crate::cluster::keys::SharedObjectId;
use crate::cluster::{BucketOp, Leadership, keys};
use crate::store::{RemoteIndex, RemoteIndexEntry};
use crate::time::retention_time;
use crate::types::{Offset, PartitionId};
use verdict_io::{FilePath, ObjectRange, RemoteFile};

/// The distance between two index entries for writers that have no broker configuration.
pub(crate) const DEFAULT_INDEX_INTERVAL_BYTES: u64 = 256 << 10;

/// A position in a shared object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SharedLocation {
    pub(crate) object: SharedObjectId,
    pub(crate) position: u64,
}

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
    /// The size of the batches, and (next field) of the index after them.
    pub(crate) bytes: u64,
    pub(crate) index_bytes: u32,
    /// The location of the segment, unless it has an object of its own.
    pub(crate) shared: Option<SharedLocation>,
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

    /// Sets the modification time to the latest time of the segments from which this one was
    /// copied, so that a copy does not delay retention.
    pub(crate) fn inherit_retention_time(&mut self, old: &[Self]) {
        let mut sources = old.iter().filter(|it| it.base < self.end && self.base < it.end);
        if let Some(ms) = sources.try_fold(0, |ms, it| Some(it.retention_time()?.max(ms))) {
            self.ensure_retention_time(ms);
        }
    }

    /// Returns the key of the object that holds the segment.
    pub(crate) fn key(&self, id: PartitionId) -> String {
        match self.shared {
            Some(location) => location.object.key(),
            None => keys::segment(id, self.base, self.epoch, self.number),
        }
    }

    /// Returns the position of the segment in its object.
    pub(crate) fn position(&self) -> u64 {
        self.shared.map_or(0, |location| location.position)
    }

    /// Returns the size of the batches and the index.
    pub(crate) fn stored_bytes(&self) -> u64 {
        self.bytes.saturating_add(self.index_bytes.into())
    }

    /// Returns the operation that reads all batches.
    pub(crate) fn read(&self, id: PartitionId) -> BucketOp {
        let length = u32::try_from(self.bytes).unwrap_or(u32::MAX);
        BucketOp::Read { key: self.key(id), position: self.position(), length }
    }

    /// Returns the PUT of a segment that has an object of its own.
    pub(crate) fn put(&self, id: PartitionId, data: Vec<Bytes>) -> BucketOp {
        BucketOp::Create { key: self.key(id), data }
    }

    /// Returns the path through which the segment is read.
    pub(crate) fn path(&self, id: PartitionId) -> FilePath {
        let Self { bytes, index_bytes, .. } = *self;
        ObjectRange { key: &self.key(id), position: self.position(), bytes, index_bytes }.path()
    }

    /// Returns the descriptor with which the store reads the segment.
    pub(crate) fn remote_file(&self, id: PartitionId) -> RemoteFile {
        let Self { base, end, bytes, modified_ms, .. } = *self;
        let (max_timestamp, max_timestamp_offset) = self.max_timestamp;
        let path = self.path(id);
        RemoteFile { base, end, bytes, max_timestamp, max_timestamp_offset, modified_ms, path }
    }

    /// Returns the batch headers if `bytes` are the intact batches of this segment. Offsets may be
    /// missing below `holes_end`.
    pub(crate) fn verify(&self, bytes: &Bytes, holes_end: Offset) -> Option<Vec<BatchHeader>> {
        let mut order = ContinuityCheck::new(self.base, true, holes_end, self.end);
        let headers = batches(bytes.clone())
            .map(|batch| batch.ok().map(|it| *it.header()).filter(|it| order.accepts(it)))
            .collect::<Option<Vec<_>>>()?;
        let size: u64 = headers.iter().map(|header| header.size() as u64).sum();
        (size == self.bytes && headers.last()?.last_offset() + 1 == self.end).then_some(headers)
    }

    /// Returns whether the segment has no index or an intact one. `stored` begins with the batches.
    pub(crate) fn is_index_valid(&self, stored: &[u8]) -> bool {
        let from = usize::try_from(self.bytes).unwrap_or(usize::MAX);
        let to = usize::try_from(self.stored_bytes()).unwrap_or(usize::MAX);
        let decode = |index| RemoteIndex::decode(index, &(self.base..self.end), self.bytes);
        self.index_bytes == 0 || stored.get(from..to).and_then(decode).is_some()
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
    /// The distance between two index entries; `None` if the segments get no index.
    index_interval_bytes: Option<u64>,
    /// The index of the current segment.
    index: RemoteIndex,
}

impl RemoteSegmentBuilder {
    pub(crate) fn new(
        leadership: Leadership,
        number: u64,
        base: Offset,
        index_interval_bytes: Option<u64>,
    ) -> Self {
        let Leadership { partition: id, epoch } = leadership;
        let first_timestamp = -1;
        let max_timestamp = (-1, -1);
        let segment = RemoteSegment {
            base,
            end: base,
            epoch,
            number,
            bytes: 0,
            index_bytes: 0,
            shared: None,
            first_timestamp,
            max_timestamp,
            modified_ms: None,
        };
        let parts = Vec::new();
        let open = BytesMut::new();
        let index = RemoteIndex::default();
        Self { id, segment, parts, open, index_interval_bytes, index }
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
        self.add_header(batch.header());
        for part in batch.parts() {
            if part.len() < shared_bytes_min {
                self.open.extend_from_slice(&part);
            } else {
                self.parts.extend([self.open.split().freeze(), part]);
            }
        }
    }

    /// Adds the batches of another segment.
    pub(crate) fn add_segment(&mut self, VerifiedSegment { bytes, headers }: VerifiedSegment) {
        for header in &headers {
            self.add_header(header);
        }
        self.parts.extend([self.open.split().freeze(), bytes]);
    }

    fn add_header(&mut self, header: &BatchHeader) {
        if let Some(interval) = self.index_interval_bytes {
            let offset = self.segment.end;
            let position = self.segment.bytes;
            let (max_timestamp, _) = self.segment.max_timestamp;
            self.index.add(RemoteIndexEntry { offset, position, max_timestamp }, interval);
        }
        let segment = &mut self.segment;
        if segment.bytes == 0 {
            segment.first_timestamp = header.max_timestamp;
        }
        if header.max_timestamp > segment.max_timestamp.0 {
            segment.max_timestamp = (header.max_timestamp, header.last_offset());
        }
        segment.end = header.last_offset() + 1;
        segment.bytes += header.size() as u64;
    }

    /// Finishes the current segment and returns it with its content, or `None` if it is empty. The
    /// next segment starts at its end.
    pub(crate) fn finish(&mut self) -> Option<(RemoteSegment, Vec<Bytes>)> {
        let mut segment = Some(self.segment).filter(|segment| segment.bytes > 0)?;
        let leadership = Leadership::new(self.id, segment.epoch);
        let next = Self::new(leadership, segment.number, segment.end, self.index_interval_bytes);
        let Self { parts: mut data, open, index, .. } = core::mem::replace(self, next);
        let index = index.encode(&(segment.base..segment.end), segment.bytes);
        segment.index_bytes = u32::try_from(index.len()).expect("an index is sparse");
        data.extend([open.freeze(), index]);
        data.retain(|part| !part.is_empty());
        Some((segment, data))
    }

    /// Like [`RemoteSegmentBuilder::finish`], but returns the PUT of an object for the segment.
    pub(crate) fn roll(&mut self) -> Option<(RemoteSegment, BucketOp)> {
        self.finish().map(|(segment, data)| (segment, segment.put(self.id, data)))
    }
}
