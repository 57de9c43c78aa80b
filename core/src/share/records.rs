//! The records of `__share_group_state`, byte-compatible with Kafka's `ShareSnapshot` (type 0) and
//! `ShareUpdate` (type 1).

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::{BufMut, Bytes, BytesMut};
use kacrab_protocol::KafkaUuid;

use super::{ShareState, StateBatch, StateUpdate};
use crate::codec::{RecordDecodeError, RecordReader, put_compact_length, put_string};
use crate::group::GroupId;
use crate::types::{PartitionId, TopicId};

const SNAPSHOT: i16 = 0;
const UPDATE: i16 = 1;

/// Identifies a share partition: a partition as one group consumes it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ShareKey {
    pub(crate) group: GroupId,
    pub(crate) partition: PartitionId,
}

impl ShareKey {
    /// Returns the key for FindCoordinator, whose hash selects the coordinator.
    pub(crate) fn to_text(&self) -> String {
        format!(
            "{}:{}:{}",
            self.group,
            self.partition.topic_id.to_kafka(),
            self.partition.partition
        )
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut parts = text.rsplitn(3, ':');
        let partition = parts.next()?.parse().ok()?;
        let topic_id = KafkaUuid::from_base64(parts.next()?).ok()?.into();
        let group = parts.next().filter(|group| !group.trim().is_empty())?.into();
        Some(Self { group, partition: PartitionId { topic_id, partition } })
    }
}

/// The value of a record. An update belongs to the snapshot with the same `snapshot_epoch`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ShareRecord {
    Snapshot { snapshot_epoch: i32, state: ShareState },
    Update { snapshot_epoch: i32, update: StateUpdate },
    Tombstone,
}

/// Returns the leader epoch in a record of `__share_group_state`. The share coordinator fences a
/// leader with a lower epoch, so a migration must start the partitions above it.
#[must_use]
pub fn share_state_leader_epoch(key: &[u8], value: Option<&[u8]>) -> Option<i32> {
    match ShareRecord::decode(key, value).ok()?.1 {
        ShareRecord::Snapshot { state, .. } => Some(state.leader_epoch),
        ShareRecord::Update { update, .. } => Some(update.leader_epoch),
        ShareRecord::Tombstone => None,
    }
}

/// The type of a record of the share state topic. The simulator matches it exhaustively.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShareRecordType {
    /// The whole state of a share partition.
    Snapshot,
    /// A change since the last snapshot.
    Update,
    /// The deletion of the state.
    Tombstone,
}

impl ShareRecordType {
    /// Returns the type of a record, if it can be decoded.
    #[must_use]
    pub fn of(key: &[u8], value: Option<&[u8]>) -> Option<Self> {
        Some(match ShareRecord::decode(key, value).ok()?.1 {
            ShareRecord::Snapshot { .. } => Self::Snapshot,
            ShareRecord::Update { .. } => Self::Update,
            ShareRecord::Tombstone => Self::Tombstone,
        })
    }
}

impl ShareRecord {
    /// Returns the key and the value. The group id has at most 32767 bytes.
    pub(super) fn encode(&self, key: &ShareKey, now_ms: i64) -> (Bytes, Option<Bytes>) {
        let mut out = BytesMut::new();
        out.put_i16(if matches!(self, Self::Update { .. }) { UPDATE } else { SNAPSHOT });
        put_string(&mut out, &key.group);
        out.put_u128(key.partition.topic_id.0);
        out.put_i32(key.partition.partition);
        let key = out.split().freeze();
        out.put_i16(0);
        match self {
            Self::Tombstone => return (key, None),
            Self::Snapshot { snapshot_epoch, state } => {
                for number in [*snapshot_epoch, state.state_epoch, state.leader_epoch] {
                    out.put_i32(number);
                }
                for number in [state.start, state.created_ms, now_ms] {
                    out.put_i64(number);
                }
                put_batches(&mut out, &state.batches().collect::<Vec<_>>(), state.complete);
            }
            Self::Update { snapshot_epoch, update } => {
                out.put_i32(*snapshot_epoch);
                out.put_i32(update.leader_epoch);
                out.put_i64(update.start);
                put_batches(&mut out, &update.batches, update.complete);
            }
        }
        (key, Some(out.freeze()))
    }

    pub(super) fn decode(
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(ShareKey, Self), RecordDecodeError> {
        let mut reader = RecordReader::new(key);
        let kind = reader.i16()?;
        if ![SNAPSHOT, UPDATE].contains(&kind) {
            return Err(RecordDecodeError::UnknownVersion(kind.into()));
        }
        let group = reader.string()?.into();
        let partition = PartitionId { topic_id: TopicId(reader.uuid()?), partition: reader.i32()? };
        let key = ShareKey { group, partition };
        let Some(value) = value else { return Ok((key, Self::Tombstone)) };
        let mut reader = RecordReader::new(value);
        let version = reader.i16()?;
        if version != 0 {
            return Err(RecordDecodeError::UnknownVersion(version.into()));
        }
        let snapshot_epoch = reader.i32()?;
        let state_epoch = if kind == SNAPSHOT { reader.i32()? } else { -1 };
        let leader_epoch = reader.i32()?;
        let start = reader.i64()?;
        let mut created_ms = 0;
        if kind == SNAPSHOT {
            created_ms = reader.i64()?;
            // The time of the write.
            reader.take(8)?;
        }
        let mut update = StateUpdate {
            leader_epoch,
            start,
            complete: -1,
            batches: reader.compact_array(read_batch)?,
        };
        reader.tagged_fields(|tag, mut field| {
            if tag == 0 {
                update.complete = field.i32()?;
            }
            Ok(())
        })?;
        if kind == UPDATE {
            return Ok((key, Self::Update { snapshot_epoch, update }));
        }
        let mut state = ShareState::new(state_epoch, start);
        state.created_ms = created_ms;
        state.apply(&update);
        Ok((key, Self::Snapshot { snapshot_epoch, state }))
    }
}

fn put_batches(out: &mut BytesMut, batches: &[StateBatch], complete: i32) {
    put_compact_length(out, batches.len());
    for batch in batches {
        out.put_i64(batch.offsets.start);
        out.put_i64(batch.offsets.end - 1);
        out.put_i8(batch.state as i8);
        out.put_i16(batch.count);
        out.put_u8(0);
    }
    // One tagged field with tag 0 and 4 bytes.
    out.put_slice(&[1, 0, 4]);
    out.put_i32(complete);
}

fn read_batch(reader: &mut RecordReader<'_>) -> Result<StateBatch, RecordDecodeError> {
    let batch = StateBatch::from_fields(reader.i64()?, reader.i64()?, reader.i8()?, reader.i16()?);
    reader.tagged_fields(|_, _| Ok(()))?;
    batch.ok_or(RecordDecodeError::BadLength)
}

/// Decodes arbitrary bytes as a value of each type, and checks that what decodes round-trips.
pub(crate) fn fuzz_records(data: &[u8]) {
    for kind in [0, 1] {
        let key = [&[0, kind, 0, 1, b'g'][..], &[7; 20]].concat();
        if let Ok((key, record)) = ShareRecord::decode(&key, Some(data)) {
            let (encoded, value) = record.encode(&key, 0);
            assert_eq!(ShareRecord::decode(&encoded, value.as_deref()), Ok((key, record)));
        }
    }
    drop(ShareRecord::decode(data, None));
}
