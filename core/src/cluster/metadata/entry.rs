//! The entries of the metadata chain. The kind numbers are persisted and must never change.
//!
//! An entry is encoded as its kind, its length and its fields. Trailing fields added by a later
//! release are skipped.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::{BufMut, Bytes, BytesMut};

use crate::cluster::metadata::health_reports::HealthReport;
use crate::cluster::peer_protocol::{ANSWER_NODE, CHALLENGE_NODE, HEALTH_NODE, PAUSE_NODE};
use crate::cluster::{BrokerRegistration, Incarnation, NodeId};
use crate::codec::{
    RecordDecodeError, RecordReader, put_compact_length, put_compact_nullable_string,
    put_compact_string, put_uvarint,
};
use crate::types::{PartitionId, TopicId};

/// The only bucket format that is written.
pub(crate) const FORMAT: i16 = 4;
/// The oldest bucket format that is read, which release 0.1.1 wrote.
pub(crate) const FORMAT_2: i16 = 2;

/// What a broker publishes in its `Join` entry besides its endpoints. The entries of release 0.1.1
/// lack these fields, and get the default.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BrokerProperties {
    /// The newest bucket format that the broker supports.
    pub(crate) format_max: i16,
    /// The broker's `verdict.lease.ms`.
    pub(crate) lease_ms: Option<u64>,
    /// The broker's `broker.rack`.
    pub(crate) rack: Option<String>,
}

impl Default for BrokerProperties {
    fn default() -> Self {
        Self { format_max: FORMAT_2, lease_ms: None, rack: None }
    }
}

impl BrokerProperties {
    pub(crate) fn encode(&self, out: &mut BytesMut) {
        out.put_i16(self.format_max);
        out.put_u64(self.lease_ms.unwrap_or(0));
        put_compact_nullable_string(out, self.rack.as_deref());
    }

    pub(crate) fn decode(reader: &mut RecordReader<'_>) -> Result<Self, RecordDecodeError> {
        Ok(Self {
            format_max: reader.i16()?,
            lease_ms: u32::try_from(reader.i64()?).ok().filter(|&ms| ms > 0).map(u64::from),
            rack: reader.compact_nullable_string()?.map(String::from),
        })
    }
}

/// What a `Join` entry says about the process that wrote it. It is not part of the cluster's state,
/// and releases up to a7595ec9 neither write nor read it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct JoiningProcess {
    /// The names of locks that the process holds for as long as it runs.
    pub(crate) locks: Vec<String>,
    /// The live incarnation with the same node id that is asked to leave. The entry then has no
    /// other effect.
    pub(crate) replaces: Option<Incarnation>,
    /// The first incarnation of the process, if it has joined before.
    pub(crate) first: Option<Incarnation>,
    /// The process's [`REVISION`](crate::cluster::peer_protocol::REVISION).
    pub(crate) revision: u32,
    /// The incarnation's short lease, if it is shorter than [`BrokerProperties::lease_ms`].
    pub(crate) short_lease_ms: Option<u32>,
}

impl JoiningProcess {
    fn encode(&self, out: &mut BytesMut) {
        put_compact_length(out, self.locks.len());
        for lock in &self.locks {
            put_compact_string(out, lock);
        }
        for incarnation in [self.replaces, self.first] {
            put_incarnation(out, incarnation);
        }
        put_uvarint(out, self.revision);
        put_uvarint(out, self.short_lease_ms.unwrap_or(0));
    }

    fn decode(reader: &mut RecordReader<'_>) -> Result<Self, RecordDecodeError> {
        Ok(Self {
            locks: reader.compact_array(|reader| reader.compact_string().map(String::from))?,
            replaces: read_incarnation(reader)?,
            first: read_incarnation(reader)?,
            revision: if reader.is_empty() { 0 } else { reader.uvarint()? },
            short_lease_ms: Some(if reader.is_empty() { 0 } else { reader.uvarint()? })
                .filter(|&ms| ms > 0),
        })
    }
}

fn put_incarnation(out: &mut BytesMut, incarnation: Option<Incarnation>) {
    out.put_u64(incarnation.map_or(u64::MAX, |it| it.0));
}

fn read_incarnation(
    reader: &mut RecordReader<'_>,
) -> Result<Option<Incarnation>, RecordDecodeError> {
    Ok(u64::try_from(reader.i64()?).ok().map(Incarnation))
}

/// An entry of the metadata chain. "The writer" is the incarnation that wrote the enclosing object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum MetadataEntry {
    /// Sets the format of the bucket. The first entry of the chain is always of this kind.
    Bootstrap { format: i16 },
    /// A broker joins as a new incarnation, which is identified by the number of this object.
    Join { member: BrokerRegistration, properties: BrokerProperties, process: JoiningProcess },
    /// An incarnation was sealed. Its journal objects from `end` on were never committed.
    End { incarnation: Incarnation, end: u64 },
    /// The writer hands over these partitions. Its changes to them are in journal objects below
    /// `end`.
    Move { to: Vec<(PartitionId, NodeId)>, end: u64 },
    /// A checkpoint of the writer covers every partition assigned to it below this metadata object
    /// number, so they no longer need older journals.
    Checkpointed { through: u64 },
    /// Kafka metadata records, such as topic and config changes.
    Records { proposal: u64, records: Vec<Bytes> },
    /// The objects of this incarnation are no longer needed and have been deleted, except for its
    /// seal.
    IncarnationCollected { incarnation: Incarnation },
    /// The objects of a deleted topic have been deleted.
    TopicCollected { id: TopicId },
    /// Sets whether the writer is isolated. An isolated broker should lead no partitions.
    Isolated { is_isolated: bool },
    /// A broker's load changed by `change` bytes per second.
    Load { node: NodeId, change: i64 },
    /// All partitions have imported logs, which are in this incarnation's checkpoint at this epoch.
    /// Written only in the first object.
    Imported { incarnation: Incarnation, epoch: i32 },
    /// Allocates `count` producer ids to the writer.
    ProducerIds { count: i64 },
    /// A backup asks all brokers to delay their journal objects for this time. It is encoded as a
    /// `Load` entry of [`PAUSE_NODE`], which earlier releases ignore.
    PauseJournals { ms: u32 },
    /// The writer's faults. It is encoded as a `Load` entry of [`HEALTH_NODE`] with trailing fields.
    Health(HealthReport),
    /// A process that wants to join asks the live brokers to look for its token in the journal bucket. It
    /// has proof that the process of the incarnation `dead` has ended.
    Challenge { token: u128, dead: Option<Incarnation> },
    /// A live broker has looked for the token, and has written its reply if it found it.
    Response { token: u128, from: Incarnation },
}

impl MetadataEntry {
    /// Returns whether clients or other brokers wait for the entry to reach all brokers.
    pub(crate) const fn is_urgent(&self) -> bool {
        use MetadataEntry::{End, Health, Isolated, Join, Move, Records};
        matches!(
            self,
            Join { .. } | End { .. } | Move { .. } | Records { .. } | Isolated { .. } | Health(_)
        )
    }

    const fn kind(&self) -> u32 {
        match self {
            Self::Bootstrap { .. } => 1,
            Self::Join { .. } => 2,
            Self::End { .. } => 3,
            Self::Move { .. } => 4,
            Self::Checkpointed { .. } => 5,
            Self::Records { .. } => 6,
            Self::ProducerIds { .. } => 7,
            Self::IncarnationCollected { .. } => 8,
            Self::TopicCollected { .. } => 9,
            Self::Isolated { .. } => 10,
            Self::Load { .. }
            | Self::PauseJournals { .. }
            | Self::Health(_)
            | Self::Challenge { .. }
            | Self::Response { .. } => 11,
            Self::Imported { .. } => 12,
        }
    }

    fn encode_fields(&self, out: &mut BytesMut) {
        match self {
            Self::Bootstrap { format } => out.put_i16(*format),
            Self::Join { member, properties, process } => {
                out.put_i32(member.id);
                put_compact_string(out, &member.host);
                out.put_i32(member.port);
                put_compact_string(out, &member.listeners);
                properties.encode(out);
                process.encode(out);
            }
            Self::End { incarnation, end } => {
                out.put_u64(incarnation.0);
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
            Self::Checkpointed { through } => out.put_u64(*through),
            Self::Records { proposal, records } => {
                out.put_u64(*proposal);
                put_compact_length(out, records.len());
                for record in records {
                    put_compact_length(out, record.len());
                    out.put_slice(record);
                }
            }
            Self::ProducerIds { count } => out.put_i64(*count),
            Self::IncarnationCollected { incarnation } => out.put_u64(incarnation.0),
            Self::Imported { incarnation, epoch } => {
                out.put_u64(incarnation.0);
                out.put_i32(*epoch);
            }
            Self::Isolated { is_isolated } => out.put_u8((*is_isolated).into()),
            Self::Load { node, change } => {
                out.put_i32(*node);
                out.put_i64(*change);
            }
            Self::PauseJournals { ms } => {
                out.put_i32(PAUSE_NODE);
                out.put_i64((*ms).into());
            }
            Self::Health(report) => {
                out.put_i32(HEALTH_NODE);
                out.put_i64(0);
                encode_health(report, out);
            }
            Self::Challenge { token, dead } => {
                out.put_i32(CHALLENGE_NODE);
                out.put_i64(0);
                out.put_u128(*token);
                put_incarnation(out, *dead);
            }
            Self::Response { token, from } => {
                out.put_i32(ANSWER_NODE);
                out.put_i64(0);
                out.put_u128(*token);
                out.put_u64(from.0);
            }
            Self::TopicCollected { id } => out.put_u128(id.0),
        }
    }

    fn decode_fields(
        kind: u32,
        whole: &Bytes,
        reader: &mut RecordReader<'_>,
    ) -> Result<Self, RecordDecodeError> {
        let u64 = |reader: &mut RecordReader<'_>| reader.i64().map(i64::cast_unsigned);
        Ok(match kind {
            1 => Self::Bootstrap { format: reader.i16()? },
            2 => Self::Join {
                member: BrokerRegistration {
                    id: reader.i32()?,
                    host: String::from(reader.compact_string()?),
                    port: reader.i32()?,
                    listeners: String::from(reader.compact_string()?),
                },
                properties: if reader.is_empty() {
                    BrokerProperties::default()
                } else {
                    BrokerProperties::decode(reader)?
                },
                process: if reader.is_empty() {
                    JoiningProcess::default()
                } else {
                    JoiningProcess::decode(reader)?
                },
            },
            3 => Self::End { incarnation: Incarnation(u64(reader)?), end: u64(reader)? },
            4 => Self::Move {
                end: u64(reader)?,
                to: reader.compact_array(|reader| {
                    let topic_id = TopicId(reader.uuid()?);
                    let id = PartitionId { topic_id, partition: reader.i32()? };
                    Ok((id, reader.i32()?))
                })?,
            },
            5 => Self::Checkpointed { through: u64(reader)? },
            6 => Self::Records {
                proposal: u64(reader)?,
                records: reader.compact_array(|reader| {
                    let length = reader.uvarint()?.checked_sub(1);
                    let length = length.ok_or(RecordDecodeError::UnexpectedNull)? as usize;
                    Ok(whole.slice_ref(reader.take(length)?))
                })?,
            },
            7 => Self::ProducerIds { count: reader.i64()? },
            8 => Self::IncarnationCollected { incarnation: Incarnation(u64(reader)?) },
            9 => Self::TopicCollected { id: TopicId(reader.uuid()?) },
            10 => Self::Isolated { is_isolated: reader.bool()? },
            11 => match (reader.i32()?, reader.i64()?) {
                (PAUSE_NODE, ms) => Self::PauseJournals { ms: u32::try_from(ms).unwrap_or(0) },
                (HEALTH_NODE, _) => Self::Health(decode_health(reader)?),
                (CHALLENGE_NODE, _) => {
                    Self::Challenge { token: reader.uuid()?, dead: read_incarnation(reader)? }
                }
                (ANSWER_NODE, _) => {
                    Self::Response { token: reader.uuid()?, from: Incarnation(u64(reader)?) }
                }
                (node, change) => Self::Load { node, change },
            },
            12 => Self::Imported { incarnation: Incarnation(u64(reader)?), epoch: reader.i32()? },
            kind => return Err(RecordDecodeError::UnknownVersion(kind.cast_signed())),
        })
    }
}

fn encode_health(report: &HealthReport, out: &mut BytesMut) {
    put_compact_length(out, report.cannot_reach.len());
    for incarnation in &report.cannot_reach {
        out.put_u64(incarnation.0);
    }
    out.put_u8(report.is_unreached.into());
    out.put_u8(report.has_failing_disk.into());
}

fn decode_health(reader: &mut RecordReader<'_>) -> Result<HealthReport, RecordDecodeError> {
    Ok(HealthReport {
        cannot_reach: reader.compact_array(|it| Ok(Incarnation(it.i64()?.cast_unsigned())))?,
        is_unreached: reader.bool()?,
        has_failing_disk: reader.bool()?,
    })
}

/// Encodes entries.
pub(crate) fn encode<'a>(entries: impl IntoIterator<Item = &'a MetadataEntry>) -> Bytes {
    let mut out = BytesMut::new();
    let mut fields = BytesMut::new();
    for entry in entries {
        entry.encode_fields(&mut fields);
        put_uvarint(&mut out, entry.kind());
        put_compact_length(&mut out, fields.len());
        out.put_slice(&fields.split());
    }
    out.freeze()
}

/// Decodes entries.
pub(crate) fn decode(bytes: &Bytes) -> Result<Vec<MetadataEntry>, RecordDecodeError> {
    let mut reader = RecordReader::new(bytes);
    let mut entries = Vec::new();
    while !reader.is_empty() {
        let kind = reader.uvarint()?;
        let length = reader.uvarint()?.checked_sub(1).ok_or(RecordDecodeError::UnexpectedNull)?;
        let mut fields = RecordReader::new(reader.take(length as usize)?);
        entries.push(MetadataEntry::decode_fields(kind, bytes, &mut fields)?);
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_round_trip_and_truncated_input_is_rejected() {
        let id = PartitionId { topic_id: TopicId(9), partition: 3 };
        let entries = [
            MetadataEntry::Bootstrap { format: FORMAT },
            MetadataEntry::Join {
                member: BrokerRegistration {
                    id: 2,
                    host: "b".into(),
                    port: 9092,
                    listeners: "A://b:9092".into(),
                },
                properties: BrokerProperties {
                    format_max: FORMAT,
                    lease_ms: Some(900),
                    rack: Some("a".into()),
                },
                process: JoiningProcess {
                    locks: alloc::vec!["l".into()],
                    replaces: Some(Incarnation(3)),
                    first: None,
                    revision: 1,
                    short_lease_ms: Some(300),
                },
            },
            MetadataEntry::End { incarnation: Incarnation(4), end: 17 },
            MetadataEntry::Move { to: alloc::vec![(id, 1), (id, 2)], end: 5 },
            MetadataEntry::Checkpointed { through: 12 },
            MetadataEntry::Records {
                proposal: 8,
                records: alloc::vec![Bytes::from_static(b"abc"), Bytes::new()],
            },
            MetadataEntry::ProducerIds { count: 1_000 },
            MetadataEntry::IncarnationCollected { incarnation: Incarnation(4) },
            MetadataEntry::Imported { incarnation: Incarnation(4), epoch: 3 },
            MetadataEntry::Isolated { is_isolated: true },
            MetadataEntry::Load { node: 2, change: -5 },
            MetadataEntry::Health(HealthReport {
                cannot_reach: alloc::vec![Incarnation(4)],
                is_unreached: false,
                has_failing_disk: true,
            }),
            MetadataEntry::Challenge { token: 5, dead: Some(Incarnation(4)) },
            MetadataEntry::Response { token: 5, from: Incarnation(4) },
            MetadataEntry::TopicCollected { id: TopicId(9) },
        ];
        let bytes = encode(&entries);
        assert_eq!(decode(&bytes).as_deref(), Ok(&entries[..]));
        for end in 0..bytes.len() {
            let cut = decode(&bytes.slice(..end));
            assert!(cut.is_err() || cut.unwrap().len() < entries.len(), "{end}");
        }
    }
}
