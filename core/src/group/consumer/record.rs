//! The consumer group records of `__consumer_offsets`, byte-compatible with version 0 of Kafka's
//! record types 3 to 8 and 16.
//!
//! These formats are persisted: never renumber. Kafka has not written
//! `ConsumerGroupPartitionMetadata` (type 4) since 4.1. Only its presence is tracked, so that it
//! can be deleted.

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::{BufMut, Bytes, BytesMut};
use verdict_collections::{ChunkMap, ChunkSet};

use super::assignment_key::{AssignmentKey, PartitionsByKey};
use super::member::{
    AssignmentEpochs, ClassicMemberMetadata, ConsumerMemberMetadata, CurrentAssignment, MemberState,
};
use crate::codec::{
    RecordDecodeError, RecordReader, put_compact_length, put_compact_nullable_string,
    put_compact_string, put_uvarint,
};
use crate::group::{JoinProtocol, MemberId};
use crate::types::{TopicId, TopicName};

/// The key of a consumer group record, without the group id.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ConsumerKey {
    /// The group's epoch (type 3).
    Group,
    /// The partition metadata that Kafka wrote before 4.1 (type 4), that of a share group, or the
    /// topology of a streams group.
    Topics,
    /// A member's subscription (type 5).
    Member(MemberId),
    /// The epoch of the target assignment (type 6).
    TargetEpoch,
    /// A member's target assignment (type 7).
    Target(MemberId),
    /// A member's epoch and partitions (type 8).
    Current(MemberId),
    /// The topics that a regular expression matched (type 16).
    Regex(Arc<str>),
}

impl ConsumerKey {
    pub(in crate::group) const fn kind(&self) -> i16 {
        match self {
            Self::Group => 3,
            Self::Topics => 4,
            Self::Member(_) => 5,
            Self::TargetEpoch => 6,
            Self::Target(_) => 7,
            Self::Current(_) => 8,
            Self::Regex(_) => 16,
        }
    }

    pub(in crate::group) const fn text(&self) -> Option<&Arc<str>> {
        match self {
            Self::Group | Self::Topics | Self::TargetEpoch => None,
            Self::Member(text) | Self::Target(text) | Self::Current(text) | Self::Regex(text) => {
                Some(text)
            }
        }
    }

    /// Returns whether this key type belongs to consumer groups.
    pub(in crate::group) const fn is_kind(kind: i16) -> bool {
        matches!(kind, 3..=8 | 16)
    }

    /// Reads the key fields that follow the group id. `kind` must be a consumer group key type.
    pub(in crate::group) fn read(
        kind: i16,
        reader: &mut RecordReader<'_>,
    ) -> Result<Self, RecordDecodeError> {
        let constructor = match kind {
            3 => return Ok(Self::Group),
            4 => return Ok(Self::Topics),
            6 => return Ok(Self::TargetEpoch),
            5 => Self::Member,
            7 => Self::Target,
            8 => Self::Current,
            16 => Self::Regex,
            other => return Err(RecordDecodeError::UnknownVersion(i32::from(other))),
        };
        Ok(constructor(Arc::from(reader.string()?)))
    }
}

/// The topics a regular expression matched.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(in crate::group) struct ResolvedRegex {
    pub(in crate::group) topics: ChunkSet<TopicName>,
    /// The topic metadata version at resolution. Only meaningful within one run of the coordinator.
    pub(in crate::group) version: i64,
    /// Wall-clock time of the resolution, in ms.
    pub(in crate::group) at_ms: i64,
}

/// The value of a consumer group record.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(in crate::group) enum ConsumerRecord {
    Group { epoch: i32, topics_hash: i64 },
    Topics,
    Member(Arc<ConsumerMemberMetadata>),
    TargetEpoch { epoch: i32, at_ms: i64 },
    Target(Arc<PartitionsByKey>),
    Current(Arc<CurrentAssignment>),
    Regex(Arc<ResolvedRegex>),
    SharePartitions(Arc<super::share::SharePartitions>),
    StreamsGroup { epoch: i32, topics_hash: i64, inputs: super::streams::AssignmentInputs },
    Topology(Arc<crate::wire::streams::Topology>),
}

impl ConsumerRecord {
    /// Returns the size of the client-supplied topic names and protocols in the record.
    pub(in crate::group) fn payload_bytes(&self) -> usize {
        let Self::Member(member_metadata) = self else { return 0 };
        let topics = member_metadata.topics.iter().map(|name| name.as_str().len() + 4);
        let classic = member_metadata.classic.iter().flat_map(|one| &one.protocols);
        let protocols = classic.map(|one| one.name.len() + one.metadata.len() + 8);
        topics.chain(protocols).fold(0, usize::saturating_add)
    }

    pub(in crate::group) fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_i16(0);
        match self {
            Self::Group { epoch, topics_hash } | Self::StreamsGroup { epoch, topics_hash, .. } => {
                out.put_i32(*epoch);
                put_tagged_i64(&mut out, *topics_hash);
            }
            // Never written to the log. Encoded as an empty list.
            Self::Topics | Self::SharePartitions(_) | Self::Topology(_) => out.put_slice(&[1, 0]),
            Self::Member(member_metadata) => put_member_metadata(&mut out, member_metadata),
            Self::TargetEpoch { epoch, at_ms } => {
                out.put_i32(*epoch);
                put_tagged_i64(&mut out, *at_ms);
            }
            Self::Target(partitions) => {
                put_partitions(&mut out, partitions);
                put_uvarint(&mut out, 0);
            }
            Self::Current(current) => put_current_assignment(&mut out, current),
            Self::Regex(resolved) => {
                put_names(&mut out, &resolved.topics);
                out.put_i64(resolved.version);
                out.put_i64(resolved.at_ms);
                put_uvarint(&mut out, 0);
            }
        }
        out.freeze()
    }

    /// Decodes the value of a record with this key.
    pub(in crate::group) fn decode(
        key: &ConsumerKey,
        bytes: &[u8],
    ) -> Result<Self, RecordDecodeError> {
        let mut reader = RecordReader::new(bytes);
        let version = reader.i16()?;
        if version != 0 {
            return Err(RecordDecodeError::UnknownVersion(i32::from(version)));
        }
        Ok(match key {
            ConsumerKey::Group => {
                let epoch = reader.i32()?;
                Self::Group { epoch, topics_hash: tagged_i64(&mut reader)? }
            }
            ConsumerKey::Topics => Self::Topics,
            ConsumerKey::Member(_) => Self::Member(Arc::new(read_member_metadata(&mut reader)?)),
            ConsumerKey::TargetEpoch => {
                let epoch = reader.i32()?;
                Self::TargetEpoch { epoch, at_ms: tagged_i64(&mut reader)? }
            }
            ConsumerKey::Target(_) => Self::Target(Arc::new(read_partitions(&mut reader)?)),
            ConsumerKey::Current(_) => {
                Self::Current(Arc::new(read_current_assignment(&mut reader)?))
            }
            ConsumerKey::Regex(_) => Self::Regex(Arc::new(ResolvedRegex {
                topics: names(&mut reader)?,
                version: reader.i64()?,
                at_ms: reader.i64()?,
            })),
        })
    }
}

/// Writes a tagged-field section with `value` as tag 0, or an empty section if `value` is 0.
fn put_tagged_i64(out: &mut BytesMut, value: i64) {
    if value == 0 {
        return put_uvarint(out, 0);
    }
    out.put_slice(&[1, 0, 8]);
    out.put_i64(value);
}

fn tagged_i64(reader: &mut RecordReader<'_>) -> Result<i64, RecordDecodeError> {
    let mut value = 0;
    reader.tagged_fields(|tag, mut field| {
        if tag == 0 {
            value = field.i64()?;
        }
        Ok(())
    })?;
    Ok(value)
}

pub(super) fn put_names(out: &mut BytesMut, names: &ChunkSet<TopicName>) {
    put_compact_length(out, names.len());
    for name in names {
        put_compact_string(out, name.as_str());
    }
}

pub(super) fn names(
    reader: &mut RecordReader<'_>,
) -> Result<ChunkSet<TopicName>, RecordDecodeError> {
    let names = reader.compact_array(|reader| reader.compact_string().map(TopicName::from))?;
    Ok(names.into_iter().collect())
}

pub(super) fn put_numbers<'a>(out: &mut BytesMut, numbers: impl ExactSizeIterator<Item = &'a i32>) {
    put_compact_length(out, numbers.len());
    for number in numbers {
        out.put_i32(*number);
    }
}

pub(super) fn numbers(reader: &mut RecordReader<'_>) -> Result<Vec<i32>, RecordDecodeError> {
    reader.compact_array(RecordReader::i32)
}

pub(super) fn put_partitions(out: &mut BytesMut, partitions: &PartitionsByKey) {
    put_compact_length(out, partitions.len());
    for (key, partitions) in partitions {
        out.put_u128(key.topic_id().0);
        put_numbers(out, partitions.iter());
        put_uvarint(out, 0);
    }
}

pub(super) fn read_partitions(
    reader: &mut RecordReader<'_>,
) -> Result<PartitionsByKey, RecordDecodeError> {
    let topics = reader.compact_array(|reader| {
        let topic = (read_topic_key(reader)?, numbers(reader)?.into_iter().collect());
        reader.tagged_fields(|_, _| Ok(()))?;
        Ok(topic)
    })?;
    Ok(topics.into_iter().collect())
}

fn read_topic_key(reader: &mut RecordReader<'_>) -> Result<AssignmentKey, RecordDecodeError> {
    Ok(AssignmentKey::Topic(TopicId(reader.uuid()?)))
}

fn put_blob(out: &mut BytesMut, bytes: &[u8]) {
    put_compact_length(out, bytes.len());
    out.put_slice(bytes);
}

fn put_member_metadata(out: &mut BytesMut, member_metadata: &ConsumerMemberMetadata) {
    put_compact_nullable_string(out, member_metadata.instance.as_deref());
    put_compact_nullable_string(out, member_metadata.rack.as_deref());
    put_compact_string(out, &member_metadata.client_id);
    put_compact_string(out, &member_metadata.client_host);
    put_names(out, &member_metadata.topics);
    put_compact_nullable_string(out, member_metadata.regex.as_deref());
    out.put_i32(member_metadata.rebalance_timeout_ms);
    put_compact_nullable_string(out, member_metadata.assignor.as_deref());
    let mut field = BytesMut::new();
    let Some(classic) = &member_metadata.classic else {
        // Write an explicit null. Without the field, Apache Kafka treats the member as a
        // classic-protocol member.
        field.put_i8(0);
        return put_tagged(out, &field);
    };
    // Presence marker of a nullable struct.
    field.put_i8(1);
    field.put_i32(classic.session_timeout_ms);
    put_compact_length(&mut field, classic.protocols.len());
    for protocol in &classic.protocols {
        put_compact_string(&mut field, &protocol.name);
        put_blob(&mut field, &protocol.metadata);
        put_uvarint(&mut field, 0);
    }
    put_uvarint(&mut field, 0);
    put_tagged(out, &field);
}

fn put_tagged(out: &mut BytesMut, field: &[u8]) {
    out.put_slice(&[1, 0]);
    put_uvarint(out, u32::try_from(field.len()).expect("tagged fields are smaller than 4 GiB"));
    out.put_slice(field);
}

fn read_member_metadata(
    reader: &mut RecordReader<'_>,
) -> Result<ConsumerMemberMetadata, RecordDecodeError> {
    let text = |reader: &mut RecordReader<'_>| Ok(reader.compact_nullable_string()?.map(Arc::from));
    let mut member_metadata = ConsumerMemberMetadata {
        instance: text(reader)?,
        rack: text(reader)?,
        client_id: Arc::from(reader.compact_string()?),
        client_host: Arc::from(reader.compact_string()?),
        topics: names(reader)?,
        regex: text(reader)?,
        rebalance_timeout_ms: reader.i32()?,
        assignor: text(reader)?,
        classic: None,
        streams: None,
    };
    reader.tagged_fields(|tag, mut field| {
        // A nullable struct starts with 1 if present and 0 if null.
        if tag == 0 && field.i8()? > 0 {
            member_metadata.classic = Some(ClassicMemberMetadata {
                session_timeout_ms: field.i32()?,
                protocols: field.compact_array(protocol)?,
            });
        }
        Ok(())
    })?;
    Ok(member_metadata)
}

fn protocol(reader: &mut RecordReader<'_>) -> Result<JoinProtocol, RecordDecodeError> {
    let name = Arc::from(reader.compact_string()?);
    let length = reader.uvarint()?.checked_sub(1).ok_or(RecordDecodeError::UnexpectedNull)?;
    let metadata = Bytes::copy_from_slice(reader.take(length as usize)?);
    reader.tagged_fields(|_, _| Ok(()))?;
    Ok(JoinProtocol { name, metadata })
}

fn put_current_assignment(out: &mut BytesMut, current: &CurrentAssignment) {
    out.put_i32(current.epoch);
    out.put_i32(current.previous_epoch);
    out.put_i8(current.state.code());
    for epochs in [&current.assigned, &current.revoking] {
        put_compact_length(out, epochs.len());
        for (key, partitions) in epochs {
            out.put_u128(key.topic_id().0);
            put_assigned(out, partitions);
        }
    }
    put_uvarint(out, 0);
}

fn read_current_assignment(
    reader: &mut RecordReader<'_>,
) -> Result<CurrentAssignment, RecordDecodeError> {
    let epoch = reader.i32()?;
    Ok(CurrentAssignment {
        epoch,
        previous_epoch: reader.i32()?,
        state: MemberState::from_code(reader.i8()?),
        assigned: epochs(reader, epoch.max(0))?,
        revoking: epochs(reader, epoch.max(0))?,
    })
}

fn epochs(
    reader: &mut RecordReader<'_>,
    default: i32,
) -> Result<AssignmentEpochs, RecordDecodeError> {
    let topics = reader
        .compact_array(|reader| Ok((read_topic_key(reader)?, read_assigned(reader, default)?)))?;
    Ok(topics.into_iter().filter(|(_, by_partition)| !by_partition.is_empty()).collect())
}

/// Writes partitions with their assignment epochs, and ends the struct.
pub(super) fn put_assigned(out: &mut BytesMut, partitions: &ChunkMap<i32, i32>) {
    put_numbers(out, partitions.keys());
    let mut field = BytesMut::new();
    put_numbers(&mut field, partitions.values());
    put_tagged(out, &field);
}

/// Reads partitions with their assignment epochs. Records from before Kafka 4.4 have none and get
/// `default`.
pub(super) fn read_assigned(
    reader: &mut RecordReader<'_>,
    default: i32,
) -> Result<ChunkMap<i32, i32>, RecordDecodeError> {
    let partitions = numbers(reader)?;
    let mut stored_epochs = None;
    reader.tagged_fields(|tag, mut field| {
        if tag == 0 {
            stored_epochs = <Option<Vec<i32>> as crate::wire::Field>::read(&mut field, 0)?;
        }
        Ok(())
    })?;
    Ok(match stored_epochs.filter(|stored_epochs| stored_epochs.len() == partitions.len()) {
        Some(stored_epochs) => partitions.into_iter().zip(stored_epochs).collect(),
        None => partitions.into_iter().map(|partition| (partition, default)).collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Values that Apache Kafka 4.4.0 writes for a member.
    const CONSUMER_MEMBER_HEX: &str = "000001010263032f6802027401000000050001000100";
    const CLASSIC_MEMBER_HEX: &str =
        "000001010263032f680202740100000005000100110100000009020672616e67650301020000";

    fn bytes(hex: &str) -> Vec<u8> {
        let digits: Vec<u8> =
            hex.chars().filter_map(|digit| digit.to_digit(16)).map(|digit| digit as u8).collect();
        digits.chunks(2).map(|pair| pair[0] << 4 | pair[1]).collect()
    }

    #[test]
    fn member_encoding_matches_kafka_for_both_protocols() {
        let key = ConsumerKey::Member(Arc::from("m"));
        for (hex, is_classic) in [(CONSUMER_MEMBER_HEX, false), (CLASSIC_MEMBER_HEX, true)] {
            let golden = bytes(hex);
            let record = ConsumerRecord::decode(&key, &golden).expect("the record decodes");
            assert_eq!(record.encode()[..], golden[..]);
            let ConsumerRecord::Member(member_metadata) = record else {
                panic!("expected a member record")
            };
            assert_eq!(member_metadata.classic.is_some(), is_classic);
        }
    }

    #[test]
    fn member_without_classic_metadata_field_uses_consumer_protocol() {
        let key = ConsumerKey::Member(Arc::from("m"));
        let old = bytes("000001010263032f6802027401000000050000");
        let record = ConsumerRecord::decode(&key, &old).expect("the record decodes");
        assert!(matches!(record, ConsumerRecord::Member(about) if about.classic.is_none()));
    }
}
