//! Snapshots: the state after a prefix of the metadata chain, so that startup does not read that
//! prefix.
//!
//! A snapshot depends only on its number, so any broker may write it at any time. It does not
//! replace the objects that it covers: they keep a stalled broker from writing their numbers again,
//! and they are read if the snapshot is damaged. Release 1a65ad1 ignores snapshots. The leader
//! epochs that a restore skips are only in snapshots.
//!
//! ```text
//! format i16, next offset i64, next producer id i64
//! brokers:      id i32, host, port i32, listeners, properties, incarnation u64, load u64, isolated u8
//! ended:        incarnation u64, seal u64
//! ended leases: incarnation u64, ms u64
//! topics:       id u128, name, partitions i32
//! removed:      id u128
//! partitions:   topic u128, index i32, leader i32, epoch i32, since u64, spans, assigned brokers
//! records:      offset i64, bytes
//! ```

use alloc::vec;

use bytes::{BufMut, Bytes, BytesMut};
use verdict_collections::ChunkSet;

use super::brokers_and_leaders::{
    ClusterMetadata, JournalSpan, LOAD_MAX, LiveBroker, PartitionPlacement,
};
use super::entry::{BrokerProperties, FORMAT};
use crate::batch::join;
use crate::cluster::chain::envelope::{self, BucketObjectKind, ObjectError, ObjectHeader};
use crate::cluster::chain::evidence;
use crate::cluster::{BrokerRegistration, BucketOp, BucketOutcome, Incarnation, NodeId, keys};
use crate::codec::{RecordDecodeError, RecordReader, put_compact_length, put_compact_string};
use crate::metadata::CompactedLog;
use crate::types::{Offset, PartitionId, TopicId};

/// The number of objects between two snapshots of a small cluster.
pub(crate) const INTERVAL: u64 = 128;
/// The interval grows so that a snapshot holds at most this many partitions per object.
const PARTITIONS_PER_OBJECT: usize = 512;
const NO_LEADER: NodeId = -1;
/// An upper bound on the offsets, so that adding to them cannot overflow.
const OFFSET_MAX: Offset = 1 << 62;

/// Returns the number of objects between two snapshots of this state, which is a multiple of
/// `shortest`.
pub(crate) fn interval(state: &ClusterMetadata, shortest: u64) -> u64 {
    let objects = (state.partitions.len() / PARTITIONS_PER_OBJECT) as u64;
    shortest * objects.div_ceil(shortest).next_power_of_two()
}

/// Returns the numbers of the snapshots in the outcome of a LIST.
pub(crate) fn listed(outcome: BucketOutcome) -> ChunkSet<u64> {
    let mut numbers = keys::numbers(keys::SNAPSHOTS, &outcome.into_keys());
    numbers.retain(|number| (1..Incarnation::SYNTHETIC).contains(number));
    numbers
}

pub(crate) fn list() -> BucketOp {
    BucketOp::List { folder: keys::SNAPSHOTS.into() }
}

fn put_all<I: ExactSizeIterator>(
    out: &mut BytesMut,
    items: I,
    mut put: impl FnMut(&mut BytesMut, I::Item),
) {
    put_compact_length(out, items.len());
    for item in items {
        put(out, item);
    }
}

/// Encodes the snapshot whose number is that of the state's next object.
pub(crate) fn encode(state: &ClusterMetadata) -> Bytes {
    // Without `..`, a new field cannot be left out by mistake.
    let ClusterMetadata {
        next,
        format,
        offset,
        members,
        ended,
        ended_leases,
        topics,
        removed,
        partitions,
        inherited: _,
        next_producer_id,
        log,
    } = state;
    let mut content = BytesMut::new();
    let out = &mut content;
    out.put_i16(*format);
    out.put_i64(*offset);
    out.put_i64(*next_producer_id);
    put_all(out, members.values(), encode_broker);
    for by_incarnation in [ended, ended_leases] {
        put_all(out, by_incarnation.iter(), |out, (incarnation, value)| {
            out.put_u64(incarnation.0);
            out.put_u64(*value);
        });
    }
    put_all(out, topics.iter(), |out, (id, (name, partitions))| {
        out.put_u128(id.0);
        put_compact_string(out, name.as_str());
        out.put_i32(*partitions);
    });
    put_all(out, removed.iter(), |out, id| out.put_u128(id.0));
    put_all(out, partitions.iter(), |out, (id, placement)| encode_partition(out, *id, placement));
    put_all(out, log.records().into_iter(), |out, (offset, record)| {
        out.put_i64(offset);
        put_compact_length(out, record.len());
        out.put_slice(&record);
    });
    let kind = BucketObjectKind::MetadataSnapshot;
    let nonce = evidence::with_number(0, *next);
    let header = ObjectHeader { kind, writer: Incarnation(0), nonce };
    join(&envelope::pack(header, vec![content.freeze()]))
}

fn encode_broker(out: &mut BytesMut, broker: &LiveBroker) {
    let LiveBroker { registration, properties, incarnation, leader_count: _, load, is_isolated } =
        broker;
    out.put_i32(registration.id);
    put_compact_string(out, &registration.host);
    out.put_i32(registration.port);
    put_compact_string(out, &registration.listeners);
    properties.encode(out);
    out.put_u64(incarnation.0);
    out.put_u64(*load);
    out.put_u8((*is_isolated).into());
}

fn encode_partition(out: &mut BytesMut, id: PartitionId, placement: &PartitionPlacement) {
    let PartitionPlacement { leader, epoch, since, previous_spans, assigned } = placement;
    out.put_u128(id.topic_id.0);
    out.put_i32(id.partition);
    out.put_i32(leader.unwrap_or(NO_LEADER));
    out.put_i32(*epoch);
    out.put_u64(*since);
    put_all(out, previous_spans.iter(), |out, span| {
        out.put_u64(span.incarnation.0);
        out.put_i32(span.epoch);
        out.put_u64(span.end);
    });
    put_all(out, assigned.iter(), |out, node| out.put_i32(*node));
}

/// Verifies and decodes the snapshot with this number.
pub(crate) fn decode(bytes: &Bytes, number: u64) -> Result<ClusterMetadata, ObjectError> {
    let (_, content) = evidence::unpack_at(bytes, number, &[BucketObjectKind::MetadataSnapshot])?;
    let reader = &mut RecordReader::new(&content);
    let format = reader.i16()?;
    if format > FORMAT {
        return Err(ObjectError::Unknown);
    }
    let by_incarnation =
        |reader: &mut RecordReader<'_>| Ok((Incarnation(unsigned(reader)?), unsigned(reader)?));
    let topic = |reader: &mut RecordReader<'_>| {
        Ok((TopicId(reader.uuid()?), (reader.compact_string()?.into(), reader.i32()?)))
    };
    let mut state = ClusterMetadata {
        next: number,
        format,
        offset: reader.i64()?,
        next_producer_id: reader.i64()?,
        members: reader.compact_array(decode_broker)?.into_iter().collect(),
        ended: reader.compact_array(by_incarnation)?.into_iter().collect(),
        ended_leases: reader.compact_array(by_incarnation)?.into_iter().collect(),
        topics: reader.compact_array(topic)?.into_iter().collect(),
        removed: reader.compact_array(RecordReader::uuid)?.into_iter().map(TopicId).collect(),
        partitions: reader.compact_array(decode_partition)?.into_iter().collect(),
        inherited: ChunkSet::new(),
        log: CompactedLog::default(),
    };
    let mut end = 0;
    for _ in 1..reader.uvarint()? {
        let offset = reader.i64()?;
        let length = reader.uvarint()?.saturating_sub(1);
        if !(end..OFFSET_MAX).contains(&offset) {
            return Err(ObjectError::Unknown);
        }
        state.log.apply(offset, reader.take(length as usize)?);
        end = offset + 1;
    }
    let is_valid = reader.is_empty()
        && end == state.offset
        && state.ended_leases.values().all(|ms| u32::try_from(*ms).is_ok())
        && count_leaders(&mut state).is_some();
    is_valid.then_some(state).ok_or(ObjectError::Unknown)
}

/// Counts and indexes the partitions of each broker. Fails if a partition has an unknown topic or
/// leader.
fn count_leaders(state: &mut ClusterMetadata) -> Option<()> {
    for (id, placement) in &state.partitions {
        state.topics.get(&id.topic_id).filter(|(_, count)| id.partition < *count)?;
        if let Some(leader) = placement.leader {
            state.members.get_mut(&leader)?.leader_count += 1;
            if !placement.previous_spans.is_empty() {
                state.inherited.insert((leader, *id));
            }
        }
    }
    Some(())
}

fn unsigned(reader: &mut RecordReader<'_>) -> Result<u64, RecordDecodeError> {
    reader.i64().map(i64::cast_unsigned)
}

fn decode_broker(reader: &mut RecordReader<'_>) -> Result<(NodeId, LiveBroker), RecordDecodeError> {
    let broker = LiveBroker {
        registration: BrokerRegistration {
            id: reader.i32()?,
            host: reader.compact_string()?.into(),
            port: reader.i32()?,
            listeners: reader.compact_string()?.into(),
        },
        properties: BrokerProperties::decode(reader)?,
        incarnation: Incarnation(unsigned(reader)?),
        leader_count: 0,
        load: unsigned(reader)?.min(LOAD_MAX),
        is_isolated: reader.bool()?,
    };
    Ok((broker.registration.id, broker))
}

fn decode_partition(
    reader: &mut RecordReader<'_>,
) -> Result<(PartitionId, PartitionPlacement), RecordDecodeError> {
    let id = PartitionId { topic_id: TopicId(reader.uuid()?), partition: reader.i32()? };
    let placement = PartitionPlacement {
        leader: Some(reader.i32()?).filter(|node| *node != NO_LEADER),
        epoch: reader.i32()?,
        since: unsigned(reader)?,
        previous_spans: reader.compact_array(|reader| {
            let incarnation = Incarnation(unsigned(reader)?);
            Ok(JournalSpan { incarnation, epoch: reader.i32()?, end: unsigned(reader)? })
        })?,
        assigned: reader.compact_array(RecordReader::i32)?,
    };
    Ok((id, placement))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::fuzz::read_any_object;
    use crate::cluster::metadata::entry::MetadataEntry;
    use crate::metadata::{assignment, topic_records};

    fn state(partitions: i32) -> ClusterMetadata {
        let join = |id| MetadataEntry::Join {
            process: Default::default(),
            member: BrokerRegistration { id, host: "b".into(), port: 1, listeners: "l".into() },
            properties: BrokerProperties {
                lease_ms: Some(900),
                rack: Some("a".into()),
                ..BrokerProperties::default()
            },
        };
        let mut records = topic_records(&"t".into(), TopicId(7), partitions, &[]);
        records.push(assignment::encode(PartitionId { topic_id: TopicId(7), partition: 0 }, &[2]));
        let mut state = ClusterMetadata::default();
        for entry in [
            MetadataEntry::Bootstrap { format: FORMAT },
            join(1),
            MetadataEntry::Records { proposal: 0, records },
            join(2),
            MetadataEntry::Load { node: 2, change: 5 },
            MetadataEntry::ProducerIds { count: 9 },
            MetadataEntry::End { incarnation: Incarnation(1), end: 4 },
        ] {
            state.apply(Incarnation(0), vec![entry]).unwrap();
        }
        state
    }

    #[test]
    fn snapshot_round_trips() {
        assert_eq!(decode(&encode(&state(2)), 7), Ok(state(2)));
    }

    #[test]
    fn snapshot_under_another_key_is_rejected() {
        assert_eq!(decode(&encode(&state(2)), 8), Err(ObjectError::Misplaced));
    }

    #[test]
    fn snapshot_of_a_later_format_is_rejected() {
        let later = ClusterMetadata { format: FORMAT + 1, ..state(2) };
        assert_eq!(decode(&encode(&later), 7), Err(ObjectError::Unknown));
    }

    #[test]
    fn altered_content_with_a_valid_checksum_causes_no_panic() {
        let (_, content) = envelope::unpack(&encode(&state(2))).unwrap();
        for (at, mask) in (0..content.len()).flat_map(|at| [(at, 1), (at, 0x80), (at, 0xff)]) {
            let mut altered = content.to_vec();
            altered[at] ^= mask;
            read_any_object(&altered);
        }
    }

    #[test]
    fn interval_grows_with_the_number_of_partitions() {
        assert_eq!([2, 2_048, 2_560].map(|count| interval(&state(count), 4)), [4, 4, 8]);
    }
}
