//! What the chain of metadata is made of. Persisted: never renumber.
//!
//! An entry is its kind, its length, and its fields. What a later release adds behind the fields is
//! passed over.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::{BufMut, Bytes, BytesMut};

use crate::cluster::{Contact, Life, NodeId};
use crate::codec::{Reader, RecordFault, put_compact_length, put_compact_string, put_uvarint};
use crate::types::{PartitionId, TopicId};

/// The format of a new bucket. One that began in an older format goes on in this one.
pub(crate) const FORMAT: i16 = 2;

/// An entry. Whoever wrote the object asks for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Entry {
    /// The cluster begins; first of all.
    Found { format: i16 },
    /// A member's new life begins. It is called by the number of this object.
    Join { member: Contact },
    /// Another life was sealed: numbers of its journal from `end` on never were.
    End { life: Life, end: u64 },
    /// The writer leads these no more: what it says of them lies below `end` of its journal.
    Move { to: Vec<(PartitionId, NodeId)>, end: u64 },
    /// A checkpoint of the writer describes every partition that it was given below this number of
    /// the metadata: nobody needs older journals for them.
    Rooted { through: u64 },
    /// Records of the metadata that Kafka's requests change.
    Records { proposal: u64, records: Vec<Bytes> },
    /// Nobody needs what this life wrote, and but for its seal it is deleted.
    Swept { life: Life },
    /// The objects of a topic that was deleted are gone.
    TopicSwept { id: TopicId },
    /// The writer does not reach the other members, and is to lead nothing; or it does again.
    Aside { is_so: bool },
    /// A member's load is so many bytes a second more.
    Load { node: NodeId, change: i64 },
    /// All partitions come with logs, which the checkpoint of this life has at this epoch. Only at the
    /// beginning.
    Brought { life: Life, epoch: i32 },
    /// The writer gets so many producer ids.
    ProducerIds { count: i64 },
}

impl Entry {
    /// Whether clients or other members wait for all to have it.
    pub(crate) const fn is_urgent(&self) -> bool {
        use Entry::{Aside, End, Join, Move, Records};
        matches!(self, Join { .. } | End { .. } | Move { .. } | Records { .. } | Aside { .. })
    }

    const fn kind(&self) -> u32 {
        match self {
            Self::Found { .. } => 1,
            Self::Join { .. } => 2,
            Self::End { .. } => 3,
            Self::Move { .. } => 4,
            Self::Rooted { .. } => 5,
            Self::Records { .. } => 6,
            Self::ProducerIds { .. } => 7,
            Self::Swept { .. } => 8,
            Self::TopicSwept { .. } => 9,
            Self::Aside { .. } => 10,
            Self::Load { .. } => 11,
            Self::Brought { .. } => 12,
        }
    }

    fn put(&self, out: &mut BytesMut) {
        match self {
            Self::Found { format } => out.put_i16(*format),
            Self::Join { member } => {
                out.put_i32(member.id);
                put_compact_string(out, &member.host);
                out.put_i32(member.port);
                put_compact_string(out, &member.listeners);
            }
            Self::End { life, end } => {
                out.put_u64(life.0);
                out.put_u64(*end);
            }
            Self::Move { to, end } => {
                out.put_u64(*end);
                put_compact_length(out, to.len());
                for (id, node) in to {
                    out.put_u128(id.topic_id.0);
                    out.put_i32(id.partition);
                    out.put_i32(*node);
                }
            }
            Self::Rooted { through } => out.put_u64(*through),
            Self::Records { proposal, records } => {
                out.put_u64(*proposal);
                put_compact_length(out, records.len());
                for record in records {
                    put_compact_length(out, record.len());
                    out.put_slice(record);
                }
            }
            Self::ProducerIds { count } => out.put_i64(*count),
            Self::Swept { life } => out.put_u64(life.0),
            Self::Brought { life, epoch } => {
                out.put_u64(life.0);
                out.put_i32(*epoch);
            }
            Self::Aside { is_so } => out.put_u8((*is_so).into()),
            Self::Load { node, change } => {
                out.put_i32(*node);
                out.put_i64(*change);
            }
            Self::TopicSwept { id } => out.put_u128(id.0),
        }
    }

    fn take(kind: u32, whole: &Bytes, reader: &mut Reader<'_>) -> Result<Self, RecordFault> {
        let u64 = |reader: &mut Reader<'_>| reader.i64().map(i64::cast_unsigned);
        Ok(match kind {
            1 => Self::Found { format: reader.i16()? },
            2 => Self::Join {
                member: Contact {
                    id: reader.i32()?,
                    host: String::from(reader.compact_string()?),
                    port: reader.i32()?,
                    listeners: String::from(reader.compact_string()?),
                },
            },
            3 => Self::End { life: Life(u64(reader)?), end: u64(reader)? },
            4 => Self::Move {
                end: u64(reader)?,
                to: reader.compact_array(|reader| {
                    let topic_id = TopicId(reader.uuid()?);
                    let id = PartitionId { topic_id, partition: reader.i32()? };
                    Ok((id, reader.i32()?))
                })?,
            },
            5 => Self::Rooted { through: u64(reader)? },
            6 => Self::Records {
                proposal: u64(reader)?,
                records: reader.compact_array(|reader| {
                    let length = reader.uvarint()?.checked_sub(1);
                    let length = length.ok_or(RecordFault::UnexpectedNull)? as usize;
                    Ok(whole.slice_ref(reader.take(length)?))
                })?,
            },
            7 => Self::ProducerIds { count: reader.i64()? },
            8 => Self::Swept { life: Life(u64(reader)?) },
            9 => Self::TopicSwept { id: TopicId(reader.uuid()?) },
            10 => Self::Aside { is_so: reader.bool()? },
            11 => Self::Load { node: reader.i32()?, change: reader.i64()? },
            12 => Self::Brought { life: Life(u64(reader)?), epoch: reader.i32()? },
            kind => return Err(RecordFault::UnknownVersion(kind.cast_signed())),
        })
    }
}

/// Writes entries.
pub(crate) fn encode<'a>(entries: impl IntoIterator<Item = &'a Entry>) -> Bytes {
    let mut out = BytesMut::new();
    let mut fields = BytesMut::new();
    for entry in entries {
        entry.put(&mut fields);
        put_uvarint(&mut out, entry.kind());
        put_compact_length(&mut out, fields.len());
        out.put_slice(&fields.split());
    }
    out.freeze()
}

/// Reads entries.
pub(crate) fn decode(bytes: &Bytes) -> Result<Vec<Entry>, RecordFault> {
    let mut reader = Reader::new(bytes);
    let mut entries = Vec::new();
    while !reader.is_empty() {
        let kind = reader.uvarint()?;
        let length = reader.uvarint()?.checked_sub(1).ok_or(RecordFault::UnexpectedNull)?;
        let mut fields = Reader::new(reader.take(length as usize)?);
        entries.push(Entry::take(kind, bytes, &mut fields)?);
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_survive_a_round_trip_and_cut_ones_are_refused() {
        let id = PartitionId { topic_id: TopicId(9), partition: 3 };
        let entries = [
            Entry::Found { format: FORMAT },
            Entry::Join {
                member: Contact {
                    id: 2,
                    host: "b".into(),
                    port: 9092,
                    listeners: "A://b:9092".into(),
                },
            },
            Entry::End { life: Life(4), end: 17 },
            Entry::Move { to: alloc::vec![(id, 1), (id, 2)], end: 5 },
            Entry::Rooted { through: 12 },
            Entry::Records {
                proposal: 8,
                records: alloc::vec![Bytes::from_static(b"abc"), Bytes::new()],
            },
            Entry::ProducerIds { count: 1_000 },
            Entry::Swept { life: Life(4) },
            Entry::Brought { life: Life(4), epoch: 3 },
            Entry::Aside { is_so: true },
            Entry::Load { node: 2, change: -5 },
            Entry::TopicSwept { id: TopicId(9) },
        ];
        let bytes = encode(&entries);
        assert_eq!(decode(&bytes).as_deref(), Ok(&entries[..]));
        for end in 0..bytes.len() {
            let cut = decode(&bytes.slice(..end));
            assert!(cut.is_err() || cut.unwrap().len() < entries.len(), "{end}");
        }
    }
}
