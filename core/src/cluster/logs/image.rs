//! What a member knows of the logs that it leads, or led until somebody else's checkpoint has them:
//! where their batches are in the bucket, and those that are only in a journal.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::{BufMut, Bytes, BytesMut};

use crate::batch::StoredBatch;
use crate::cluster::chain::changes::{put_batch, take_batch};
use crate::cluster::{Change, Known, SharedChange, keys};
use crate::codec::{Reader, RecordFault, put_compact_length};
use crate::file::Elsewhere;
use crate::types::{Offset, PartitionId, TopicId};

/// Batches of a log in an object of their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Piece {
    pub(crate) base: Offset,
    /// The offset behind them.
    pub(crate) end: Offset,
    /// The epoch of the leader that wrote it, and the number of the checkpoint it wrote it for.
    pub(crate) epoch: i32,
    pub(crate) number: u64,
    pub(crate) bytes: u64,
    /// How many bytes behind them say what is [`Known`] of the log as of their end.
    pub(crate) known_bytes: u32,
    /// Largest record timestamp in ms, and the last offset of the first batch that has it.
    pub(crate) max_timestamp: (i64, Offset),
}

impl Piece {
    /// The object's name.
    pub(crate) fn key(&self, id: PartitionId) -> String {
        keys::segment(id, self.base, self.epoch, self.number)
    }

    /// Where readers find it.
    pub(crate) fn elsewhere(&self, id: PartitionId) -> Elsewhere {
        let (max_timestamp, max_timestamp_offset) = self.max_timestamp;
        Elsewhere {
            base: self.base,
            bytes: self.bytes,
            max_timestamp,
            max_timestamp_offset,
            path: keys::path(&self.key(id)),
        }
    }
}

/// A log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Image {
    pub(crate) log_start: Offset,
    pub(crate) pieces: Vec<Piece>,
    /// What is known as of their end.
    pub(crate) known: Known,
    /// Compaction went over everything below.
    pub(crate) clean_end: Offset,
    /// Below this the leader's node reads the pieces; it has the rest itself.
    pub(crate) read_below: Offset,
    /// What follows the pieces.
    pub(crate) tail: Vec<StoredBatch>,
}

impl Image {
    /// The offset behind the last batch.
    pub(crate) fn end(&self) -> Offset {
        let pieces = self.pieces.last().map(|piece| piece.end);
        let tail = self.tail.last().map(|batch| batch.last_offset() + 1);
        tail.or(pieces).unwrap_or(0).max(self.log_start)
    }

    /// Where readers find the pieces that have something above the log's start.
    pub(crate) fn elsewhere(&self, id: PartitionId) -> Vec<Elsewhere> {
        let needed = self.pieces.iter().filter(|piece| piece.end > self.log_start);
        needed.map(|piece| piece.elsewhere(id)).collect()
    }

    /// The offset behind its pieces.
    pub(crate) fn pieces_end(&self) -> Offset {
        self.pieces.last().map_or(0, |piece| piece.end)
    }

    /// Bytes behind the pieces.
    pub(crate) fn tail_bytes(&self) -> usize {
        self.tail.iter().map(StoredBatch::size).sum()
    }

    /// Takes a change.
    pub(crate) fn change(&mut self, what: &Change) {
        match what {
            Change::Append(batch) => self.tail.push(batch.clone()),
            Change::LogStart(offset) => self.log_start = self.log_start.max(*offset),
        }
    }

    /// Takes out the pieces that lie wholly below the log's start, but for the last one: behind it is
    /// what is known of all.
    pub(crate) fn take_dead_pieces(&mut self) -> Vec<Piece> {
        let start = self.log_start;
        let below = self.pieces.iter().take_while(|piece| piece.end <= start).count();
        let below = below.min(self.pieces.len().saturating_sub(1));
        self.pieces.drain(..below).collect()
    }
}

/// The logs of a life, by partition and epoch of the leadership.
pub(crate) type Logs = BTreeMap<(PartitionId, i32), Image>;

/// Takes a change of a log that is led.
pub(crate) fn note(logs: &mut Logs, change: &SharedChange) {
    if let Some(image) = logs.get_mut(&(change.partition, change.epoch)) {
        image.change(&change.what);
    }
}

/// Writes what a checkpoint says of a log. What is known of its pieces is behind the last of them.
pub(crate) fn put_image(
    (parts, open): (&mut Vec<Bytes>, &mut BytesMut),
    (id, epoch): (PartitionId, i32),
    image: &Image,
) {
    open.put_u128(id.topic_id.0);
    open.put_i32(id.partition);
    open.put_i32(epoch);
    open.put_i64(image.log_start);
    open.put_i64(image.clean_end);
    put_compact_length(open, image.pieces.len());
    for piece in &image.pieces {
        open.put_i64(piece.base);
        open.put_i64(piece.end);
        open.put_i32(piece.epoch);
        open.put_u64(piece.number);
        open.put_u64(piece.bytes);
        open.put_u32(piece.known_bytes);
        open.put_i64(piece.max_timestamp.0);
        open.put_i64(piece.max_timestamp.1);
    }
    put_compact_length(open, image.tail.len());
    for batch in &image.tail {
        put_batch(parts, open, batch);
    }
}

/// Reads all that a checkpoint says.
pub(crate) fn decode(bytes: &Bytes) -> Result<Logs, RecordFault> {
    let mut reader = Reader::new(bytes);
    let mut logs = Logs::new();
    while !reader.is_empty() {
        let topic_id = TopicId(reader.uuid()?);
        let id = PartitionId { topic_id, partition: reader.i32()? };
        let epoch = reader.i32()?;
        let (log_start, clean_end) = (reader.i64()?, reader.i64()?);
        let pieces = reader.compact_array(|reader| {
            Ok(Piece {
                base: reader.i64()?,
                end: reader.i64()?,
                epoch: reader.i32()?,
                number: reader.i64()?.cast_unsigned(),
                bytes: reader.i64()?.cast_unsigned(),
                known_bytes: reader.i32()?.cast_unsigned(),
                max_timestamp: (reader.i64()?, reader.i64()?),
            })
        })?;
        let tail = reader.compact_array(|reader| take_batch(bytes, reader))?;
        let image = Image { log_start, clean_end, pieces, tail, ..Image::default() };
        logs.insert((id, epoch), image);
    }
    Ok(logs)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::join;
    use crate::cluster::chain::changes::tests::batch;

    fn piece(base: Offset, end: Offset) -> Piece {
        Piece { base, end, epoch: 1, number: 2, bytes: 3, known_bytes: 4, max_timestamp: (5, base) }
    }

    #[test]
    fn images_survive_a_round_trip() {
        let id = |partition| PartitionId { topic_id: TopicId(5), partition };
        let image = Image {
            log_start: 4,
            pieces: alloc::vec![piece(0, 6), piece(6, 9)],
            tail: alloc::vec![batch(9, b"x"), batch(10, &[1; 5_000])],
            ..Image::default()
        };
        let logs = Logs::from([((id(0), 1), image), ((id(0), 4), Image::default())]);
        let (mut parts, mut open) = (Vec::new(), BytesMut::new());
        for (key, image) in &logs {
            put_image((&mut parts, &mut open), *key, image);
        }
        parts.push(open.freeze());
        let read = decode(&join(&parts)).unwrap();
        assert_eq!(read.keys().collect::<Vec<_>>(), logs.keys().collect::<Vec<_>>());
        let first = &read[&(id(0), 1)];
        assert_eq!((first.log_start, first.end(), first.pieces.len()), (4, 11, 2));
    }

    #[test]
    fn pieces_below_the_start_are_of_no_use() {
        let mut image = Image { pieces: alloc::vec![piece(0, 6), piece(6, 9)], ..Image::default() };
        for (start, dead) in [(6, alloc::vec![piece(0, 6)]), (9, Vec::new())] {
            image.change(&Change::LogStart(start));
            assert_eq!(image.take_dead_pieces(), dead);
            assert_eq!(image.pieces, [piece(6, 9)], "behind it is what is known of the log");
        }
    }
}
