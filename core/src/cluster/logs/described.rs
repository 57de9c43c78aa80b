//! The persisted format of each log's entry in a checkpoint.
//!
//! ```text
//! topic id u128, partition i32, leader epoch i32, log start i64, clean end i64
//! segments [base i64, end i64, epoch i32, number u64, bytes u64,
//!           first timestamp i64, max timestamp i64, offset of max timestamp i64]
//! holes end i64, end of the segments i64
//! key of the log state object or null, log state length u32, log state (if the key is null)
//! tail [length i32, batch]
//! ```
//!
//! Format 1 lacks the two lines between the segments and the tail. It stores the log state after
//! the batches of each segment, and its length (u32) in place of the first timestamp.

use alloc::vec::Vec;

use bytes::{BufMut, Bytes, BytesMut};

use super::image::{Apart, Front, Image, Led, Logs};
use super::known::Known;
use super::piece::Piece;
use crate::batch::StoredBatch;
use crate::cluster::chain::changes::{put_batch, take_batch};
use crate::cluster::chain::object::Kind;
use crate::codec::{Reader, RecordFault, put_compact_length, put_compact_nullable_string};
use crate::types::{Offset, PartitionId, TopicId};

/// An encoder for the content of a checkpoint.
#[derive(Debug, Default)]
pub(crate) struct Described {
    parts: Vec<Bytes>,
    open: BytesMut,
}

impl Described {
    pub(crate) fn put(
        &mut self,
        (id, epoch): Led,
        log_start: Offset,
        front: &Front,
        tail: &[StoredBatch],
    ) {
        let open = &mut self.open;
        open.put_u128(id.topic_id.0);
        open.put_i32(id.partition);
        open.put_i32(epoch);
        open.put_i64(log_start);
        open.put_i64(front.clean_end);
        put_compact_length(open, front.pieces.len());
        for piece in &front.pieces {
            open.put_i64(piece.base);
            open.put_i64(piece.end);
            open.put_i32(piece.epoch);
            open.put_u64(piece.number);
            open.put_u64(piece.bytes);
            open.put_i64(piece.first_timestamp);
            open.put_i64(piece.max_timestamp.0);
            open.put_i64(piece.max_timestamp.1);
        }
        open.put_i64(front.holes_end);
        open.put_i64(front.end);
        put_compact_nullable_string(open, front.apart.as_ref().map(|apart| apart.key.as_str()));
        if let Some(apart) = &front.apart {
            open.put_u32(apart.length);
        } else {
            let known = front.known.encode();
            open.put_u32(
                u32::try_from(known.len())
                    .expect("a large log state is stored in a separate object"),
            );
            open.put_slice(&known);
        }
        put_compact_length(open, tail.len());
        for batch in tail {
            put_batch(&mut self.parts, open, batch);
        }
    }

    pub(crate) fn finish(mut self) -> Vec<Bytes> {
        self.parts.push(self.open.freeze());
        self.parts
    }
}

/// Decodes the content of a checkpoint.
pub(crate) fn decode(kind: Kind, bytes: &Bytes) -> Result<Logs, RecordFault> {
    let mut reader = Reader::new(bytes);
    let mut logs = Logs::new();
    while !reader.is_empty() {
        let topic_id = TopicId(reader.uuid()?);
        let id = PartitionId { topic_id, partition: reader.i32()? };
        let (epoch, log_start) = (reader.i32()?, reader.i64()?);
        let front = take_front(&mut reader, id, kind == Kind::FirstCheckpoint)?;
        let tail = reader.compact_array(|reader| take_batch(bytes, reader))?;
        logs.insert((id, epoch), Image { log_start, front, tail, ..Image::default() });
    }
    Ok(logs)
}

fn take_front(
    reader: &mut Reader<'_>,
    id: PartitionId,
    is_format_1: bool,
) -> Result<Front, RecordFault> {
    let clean_end = reader.i64()?;
    let mut known_bytes = 0;
    let pieces = reader.compact_array(|reader| {
        let (base, end, epoch) = (reader.i64()?, reader.i64()?, reader.i32()?);
        let (number, bytes) = (reader.i64()?.cast_unsigned(), reader.i64()?.cast_unsigned());
        let first = if is_format_1 {
            known_bytes = reader.i32()?.cast_unsigned();
            None
        } else {
            Some(reader.i64()?)
        };
        let max_timestamp = (reader.i64()?, reader.i64()?);
        let first_timestamp = first.unwrap_or(max_timestamp.0);
        Ok(Piece { base, end, epoch, number, bytes, first_timestamp, max_timestamp })
    })?;
    let mut front = Front { pieces, clean_end, holes_end: clean_end, ..Front::default() };
    if is_format_1 {
        if let Some(last) = front.pieces.last() {
            front.end = last.end;
            front.apart =
                Some(Apart { key: last.key(id), position: last.bytes, length: known_bytes });
        }
        return Ok(front);
    }
    (front.holes_end, front.end) = (reader.i64()?, reader.i64()?);
    let (key, length) = (reader.compact_nullable_string()?, reader.i32()?.cast_unsigned());
    match key {
        Some(key) => front.apart = Some(Apart { key: key.into(), position: 0, length }),
        None => front.known = Known::decode(reader.take(length as usize)?)?,
    }
    Ok(front)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::join;
    use crate::cluster::chain::changes::tests::batch;

    #[test]
    fn checkpoint_round_trips_and_truncated_input_is_rejected() {
        let led = (PartitionId { topic_id: TopicId(5), partition: 2 }, 4);
        let (first_timestamp, max_timestamp) = (4, (5, 6));
        let piece = Piece {
            base: 3,
            end: 9,
            epoch: 1,
            number: 2,
            bytes: 7,
            first_timestamp,
            max_timestamp,
        };
        let known = Known { leader_epochs: alloc::vec![(1, 3)], ..Known::default() };
        let apart = Apart { key: "a".into(), position: 0, length: 8 };
        for (known, apart) in [(known, None), (Known::default(), Some(apart))] {
            let pieces = alloc::vec![piece];
            let front = Front { pieces, end: 9, known, apart, clean_end: 5, holes_end: 7 };
            let mut described = Described::default();
            described.put(led, 4, &front, &[batch(9, b"x"), batch(10, &[1; 5_000])]);
            let bytes = join(&described.finish());
            let read = &decode(Kind::Checkpoint, &bytes).unwrap()[&led];
            assert_eq!((read.log_start, read.end(), &read.front), (4, 11, &front));
            for end in 1..300 {
                assert!(decode(Kind::Checkpoint, &bytes.slice(..end)).is_err(), "{end}");
            }
        }
    }
}
