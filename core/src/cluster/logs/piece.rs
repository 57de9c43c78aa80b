//! Batches of one log in an object of their own, as Apache Kafka has them in a segment.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};

use crate::batch::StoredBatch;
use crate::cluster::{BucketOp, keys};
use crate::file::Elsewhere;
use crate::types::{Offset, PartitionId};

/// Such an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Piece {
    /// Where the piece before it ends.
    pub(crate) base: Offset,
    /// The offset behind its batches.
    pub(crate) end: Offset,
    /// The epoch of the leader that wrote it, and a number that this leader gave no other of this base.
    pub(crate) epoch: i32,
    pub(crate) number: u64,
    pub(crate) bytes: u64,
    /// Largest timestamp of its first batch in ms: what its age counts from.
    pub(crate) first_timestamp: i64,
    /// Largest record timestamp in ms, and the last offset of the first batch that has it.
    pub(crate) max_timestamp: (i64, Offset),
}

impl Piece {
    /// The object's name.
    pub(crate) fn key(&self, id: PartitionId) -> String {
        keys::segment(id, self.base, self.epoch, self.number)
    }

    /// What brings all of its batches.
    pub(crate) fn read(&self, id: PartitionId) -> BucketOp {
        let length = u32::try_from(self.bytes).unwrap_or(u32::MAX);
        BucketOp::Read { key: self.key(id), position: 0, length }
    }

    /// Where readers find it.
    pub(crate) fn elsewhere(&self, id: PartitionId) -> Elsewhere {
        let Self { base, end, bytes, .. } = *self;
        let (max_timestamp, max_timestamp_offset) = self.max_timestamp;
        let path = keys::path(&self.key(id), bytes);
        Elsewhere { base, end, bytes, max_timestamp, max_timestamp_offset, path }
    }
}

/// Parts from this size on are shared, not copied.
const SHARED_BYTES_MIN: usize = 4096;

/// Pieces that are put together, one after the other.
#[derive(Clone, Debug)]
pub(crate) struct Filling {
    id: PartitionId,
    piece: Piece,
    parts: Vec<Bytes>,
    open: BytesMut,
}

impl Filling {
    pub(crate) fn new((id, epoch): (PartitionId, i32), number: u64, base: Offset) -> Self {
        let (first_timestamp, max_timestamp) = (-1, (-1, -1));
        let piece =
            Piece { base, end: base, epoch, number, bytes: 0, first_timestamp, max_timestamp };
        Self { id, piece, parts: Vec::new(), open: BytesMut::new() }
    }

    pub(crate) const fn bytes(&self) -> u64 {
        self.piece.bytes
    }

    /// Adds a batch that stays in memory anyway.
    pub(crate) fn add(&mut self, batch: &StoredBatch) {
        self.add_batch(batch, SHARED_BYTES_MIN);
    }

    /// Adds a batch without keeping alive what it was cut from.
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

    /// Adds all of another piece.
    pub(crate) fn add_piece(&mut self, piece: &Piece, bytes: Bytes) {
        self.grow(piece.end, piece.bytes, piece.first_timestamp, piece.max_timestamp);
        self.parts.extend([self.open.split().freeze(), bytes]);
    }

    fn grow(&mut self, end: Offset, bytes: u64, first_timestamp: i64, max: (i64, Offset)) {
        let piece = &mut self.piece;
        if piece.bytes == 0 {
            piece.first_timestamp = first_timestamp;
        }
        if max.0 > piece.max_timestamp.0 {
            piece.max_timestamp = max;
        }
        (piece.end, piece.bytes) = (end, piece.bytes + bytes);
    }

    /// Ends the piece, unless it is empty: it, and what creates it. The next one begins behind it.
    pub(crate) fn cut(&mut self) -> Option<(Piece, BucketOp)> {
        let piece = Some(self.piece).filter(|piece| piece.bytes > 0)?;
        let next = Self::new((self.id, piece.epoch), piece.number, piece.end);
        let Self { id, parts: mut data, open, .. } = core::mem::replace(self, next);
        data.push(open.freeze());
        data.retain(|part| !part.is_empty());
        Some((piece, BucketOp::Create { key: piece.key(id), data }))
    }
}
