//! What a member knows of the logs that it leads, or led until somebody else's checkpoint has them:
//! where their batches are in the bucket, and those that are only in a journal.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use super::known::Known;
use super::piece::Piece;
use crate::batch::StoredBatch;
use crate::cluster::Change;
use crate::types::{Offset, PartitionId};

/// A leadership of a partition, by its epoch.
pub(crate) type Led = (PartitionId, i32);

/// The logs of a life.
pub(crate) type Logs = BTreeMap<Led, Image>;

/// Where that which is [`Known`] of a log stands, when it is too much to stand in each checkpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Apart {
    pub(crate) key: String,
    pub(crate) position: u64,
    pub(crate) length: u32,
}

/// What of a log has left the journal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Front {
    /// Ascending, without gaps, but for those that lay below the log's start.
    pub(crate) pieces: Vec<Piece>,
    /// The offset behind all that ever were.
    pub(crate) end: Offset,
    /// What is known as of there.
    pub(crate) known: Known,
    pub(crate) apart: Option<Apart>,
    /// Compaction has seen the keys of everything below.
    pub(crate) clean_end: Offset,
    /// It may have left holes below.
    pub(crate) holes_end: Offset,
}

/// A log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Image {
    pub(crate) log_start: Offset,
    pub(crate) front: Front,
    /// What follows the front.
    pub(crate) tail: Vec<StoredBatch>,
    /// Bytes that checkpoints have spent on the tail.
    pub(crate) carried_bytes: u64,
    /// Objects of it that the next checkpoint will not name.
    pub(crate) unneeded: Vec<String>,
    /// The last number that this leader gave to objects.
    pub(crate) last_number: u64,
}

impl Image {
    /// The offset behind the last batch.
    pub(crate) fn end(&self) -> Offset {
        self.tail.last().map_or(self.front.end, |batch| batch.last_offset() + 1)
    }

    pub(crate) fn tail_bytes(&self) -> u64 {
        self.tail.iter().map(|batch| batch.size() as u64).sum()
    }

    /// Takes a change.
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

    /// The objects that it needs.
    pub(crate) fn names(&self, id: PartitionId) -> impl Iterator<Item = String> {
        let pieces = self.front.pieces.iter().map(move |piece| piece.key(id));
        pieces.chain(self.front.apart.iter().map(|apart| apart.key.clone()))
    }

    /// Whether all of its tail was deleted.
    pub(crate) fn has_dead_tail(&self) -> bool {
        !self.tail.is_empty() && self.end() <= self.log_start
    }

    /// Lets go of the pieces that lie wholly below the log's start.
    pub(crate) fn drop_dead_pieces(&mut self, id: PartitionId) {
        let below = self.front.pieces.partition_point(|piece| piece.end <= self.log_start);
        self.unneeded.extend(self.front.pieces.drain(..below).map(|piece| piece.key(id)));
    }

    /// What is known is another now, so its object is of no use.
    pub(crate) fn drop_apart(&mut self) {
        self.unneeded.extend(self.front.apart.take().map(|apart| apart.key));
    }

    /// These pieces take the place of those that have the same offsets.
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
