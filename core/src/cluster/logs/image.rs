//! The in-memory image of each log that a broker leads: its remote segments, and the batches that
//! are only in a journal.
//!
//! After a leader change, the image is kept until the new leader's checkpoint covers the log.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use super::known::Known;
use super::piece::Piece;
use crate::batch::StoredBatch;
use crate::cluster::Change;
use crate::types::{Offset, PartitionId};

/// A partition and a leader epoch.
pub(crate) type Led = (PartitionId, i32);

/// The logs of an incarnation.
pub(crate) type Logs = BTreeMap<Led, Image>;

/// The location of a [`Known`] that is too large to be stored inline in every checkpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Apart {
    pub(crate) key: String,
    pub(crate) position: u64,
    pub(crate) length: u32,
}

/// The part of a log that has been flushed from the journal to remote segments.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Front {
    /// The segments, in offset order and without gaps. Those below the log start offset have been
    /// dropped.
    pub(crate) pieces: Vec<Piece>,
    /// The offset after the last segment ever flushed.
    pub(crate) end: Offset,
    /// The log state as of `end`.
    pub(crate) known: Known,
    pub(crate) apart: Option<Apart>,
    /// The offset below which compaction has processed all keys.
    pub(crate) clean_end: Offset,
    /// The offset below which compaction may have left gaps.
    pub(crate) holes_end: Offset,
}

/// The image of one log in the bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Image {
    pub(crate) log_start: Offset,
    pub(crate) front: Front,
    /// The batches after the flushed prefix.
    pub(crate) tail: Vec<StoredBatch>,
    /// The total bytes that checkpoints have spent on storing the tail inline.
    pub(crate) carried_bytes: u64,
    /// Objects of this log that the next checkpoint will not reference.
    pub(crate) unneeded: Vec<String>,
    /// The last object number that this leader assigned.
    pub(crate) last_number: u64,
}

impl Image {
    /// Returns the offset after the last batch.
    pub(crate) fn end(&self) -> Offset {
        self.tail.last().map_or(self.front.end, |batch| batch.last_offset() + 1)
    }

    pub(crate) fn tail_bytes(&self) -> u64 {
        self.tail.iter().map(|batch| batch.size() as u64).sum()
    }

    /// Applies a change.
    pub(crate) fn change(&mut self, what: &Change) {
        match what {
            Change::Append(batch) => self.tail.push(batch.clone()),
            Change::LogStart(offset) => self.log_start = self.log_start.max(*offset),
        }
    }

    pub(crate) const fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    /// Returns the keys of the objects that the log references.
    pub(crate) fn names(&self, id: PartitionId) -> impl Iterator<Item = String> {
        let pieces = self.front.pieces.iter().map(move |piece| piece.key(id));
        pieces.chain(self.front.apart.iter().map(|apart| apart.key.clone()))
    }

    /// Returns whether the tail is non-empty and entirely below the log start offset.
    pub(crate) fn has_dead_tail(&self) -> bool {
        !self.tail.is_empty() && self.end() <= self.log_start
    }

    /// Drops the segments that are entirely below the log start offset.
    pub(crate) fn drop_dead_pieces(&mut self, id: PartitionId) {
        let below = self.front.pieces.partition_point(|piece| piece.end <= self.log_start);
        self.unneeded.extend(self.front.pieces.drain(..below).map(|piece| piece.key(id)));
    }

    /// Drops the reference to the log state object, which is stale once the state has changed.
    pub(crate) fn drop_apart(&mut self) {
        self.unneeded.extend(self.front.apart.take().map(|apart| apart.key));
    }

    /// Replaces the segments that cover the same offsets as `new`.
    pub(crate) fn replace(&mut self, id: PartitionId, new: &[Piece]) {
        let (Some(first), Some(last)) = (new.first(), new.last()) else { return };
        let pieces = &mut self.front.pieces;
        let [from, to] =
            [first.base, last.end].map(|end| pieces.partition_point(|piece| piece.end <= end));
        let old = pieces.splice(from..to, new.iter().copied());
        self.unneeded.extend(old.map(|piece| piece.key(id)));
        self.drop_dead_pieces(id);
    }
}
