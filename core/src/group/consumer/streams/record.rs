//! The streams group records of `__consumer_offsets`, byte-compatible with version 0 of Kafka's record
//! types 17 and 19 to 23.

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::{BufMut, Bytes, BytesMut};
use verdict_collections::IndirectSort;

use super::state::AssignmentInputs;
use super::tasks;
use crate::codec::{
    RecordDecodeError, RecordReader, put_compact_length, put_compact_string, put_uvarint,
};
use crate::group::consumer::assignment_key::Role;
use crate::group::consumer::member::{
    AssignmentEpochs, ConsumerMemberMetadata, CurrentAssignment, MemberState, StreamsMemberMetadata,
};
use crate::group::consumer::record::{put_assigned, put_numbers, read_assigned};
use crate::group::consumer::{ConsumerKey, ConsumerRecord};
use crate::wire::Field;
use crate::wire::streams::{Assignment, Topology};

/// Returns the code of a member state, which differs from that in a consumer group.
const fn state_code(state: MemberState) -> i8 {
    match state {
        MemberState::Stable => 1,
        MemberState::Unrevoked => 2,
        MemberState::Unreleased => 3,
        MemberState::Unknown => 127,
    }
}

const fn state_from_code(code: i8) -> MemberState {
    match code {
        1 => MemberState::Stable,
        2 => MemberState::Unrevoked,
        3 => MemberState::Unreleased,
        _ => MemberState::Unknown,
    }
}

fn get<T: Field>(reader: &mut RecordReader<'_>) -> Result<T, RecordDecodeError> {
    T::read(reader, 0)
}

impl ConsumerRecord {
    /// Encodes a record of a streams group. The topology has the ids of the subtopologies.
    pub(in crate::group) fn encode_streams(&self, topology: &Topology) -> Bytes {
        let mut bytes = BytesMut::new();
        let out = &mut bytes;
        out.put_i16(0);
        match self {
            Self::StreamsGroup { epoch, topics_hash, inputs } => {
                out.put_i32(*epoch);
                out.put_i64(*topics_hash);
                // Two tagged fields: tag 0 with 4 bytes, and tag 1 with the configs.
                out.put_slice(&[2, 0, 4]);
                out.put_i32(inputs.validated_topology_epoch);
                let mut configs = BytesMut::new();
                inputs.configs.write(&mut configs, 0);
                out.put_u8(1);
                put_uvarint(
                    out,
                    u32::try_from(configs.len()).expect("group configs are smaller than 4 GiB"),
                );
                out.put_slice(&configs);
            }
            Self::Member(member) => put_member(out, member),
            Self::Topology(topology) => topology.write(out, 0),
            Self::Target(target) => tasks::to_lists(topology, target).write(out, 0),
            Self::Current(current) => {
                out.put_i32(current.epoch);
                out.put_i32(current.previous_epoch);
                out.put_i8(state_code(current.state));
                put_tasks(out, topology, &current.assigned);
                put_tasks(out, topology, &current.revoking);
                out.put_u8(0);
            }
            same => return same.encode(),
        }
        bytes.freeze()
    }

    pub(in crate::group) fn decode_streams(
        key: &ConsumerKey,
        bytes: &[u8],
    ) -> Result<Self, RecordDecodeError> {
        let reader = &mut RecordReader::new(bytes);
        let version = reader.i16()?;
        if version != 0 {
            return Err(RecordDecodeError::UnknownVersion(version.into()));
        }
        Ok(match key {
            ConsumerKey::Group => {
                let epoch = reader.i32()?;
                let topics_hash = reader.i64()?;
                let mut inputs = AssignmentInputs::default();
                reader.tagged_fields(|tag, mut field| {
                    match tag {
                        0 => inputs.validated_topology_epoch = field.i32()?,
                        1 => {
                            inputs.configs = get::<Option<Vec<_>>>(&mut field)?.unwrap_or_default();
                        }
                        _ => {}
                    }
                    Ok(())
                })?;
                Self::StreamsGroup { epoch, topics_hash, inputs }
            }
            ConsumerKey::Member(_) => Self::Member(Arc::new(read_member(reader)?)),
            ConsumerKey::Topics => {
                let mut topology: Topology = get(reader)?;
                topology.subtopologies.order_by(Ord::cmp);
                Self::Topology(Arc::new(topology))
            }
            ConsumerKey::Target(_) => {
                let lists: Assignment = get(reader)?;
                Self::Target(Arc::new(tasks::from_lists([
                    &lists.active_tasks,
                    &lists.standby_tasks,
                    &lists.warmup_tasks,
                ])))
            }
            ConsumerKey::Current(_) => {
                let epoch = reader.i32()?;
                let previous_epoch = reader.i32()?;
                let state = state_from_code(reader.i8()?);
                let assigned = read_tasks(reader, epoch.max(0))?;
                let revoking = read_tasks(reader, epoch.max(0))?;
                Self::Current(Arc::new(CurrentAssignment {
                    epoch,
                    previous_epoch,
                    state,
                    assigned,
                    revoking,
                }))
            }
            same => Self::decode(same, bytes)?,
        })
    }
}

fn put_member(out: &mut BytesMut, member: &ConsumerMemberMetadata) {
    let own = member.streams();
    member.instance.write(out, 0);
    member.rack.write(out, 0);
    member.client_id.write(out, 0);
    member.client_host.write(out, 0);
    out.put_i32(member.rebalance_timeout_ms);
    out.put_i32(own.topology_epoch);
    own.process.write(out, 0);
    own.endpoint.write(out, 0);
    own.tags.write(out, 0);
    out.put_u8(0);
}

fn read_member(reader: &mut RecordReader<'_>) -> Result<ConsumerMemberMetadata, RecordDecodeError> {
    Ok(ConsumerMemberMetadata {
        instance: get(reader)?,
        rack: get(reader)?,
        client_id: get(reader)?,
        client_host: get(reader)?,
        rebalance_timeout_ms: get(reader)?,
        streams: Some(Arc::new(StreamsMemberMetadata {
            topology_epoch: get(reader)?,
            process: get(reader)?,
            endpoint: get(reader)?,
            tags: get(reader)?,
        })),
        ..ConsumerMemberMetadata::default()
    })
}

/// Writes one list for each role. Only active tasks have assignment epochs, because only they commit offsets.
fn put_tasks(out: &mut BytesMut, topology: &Topology, all: &AssignmentEpochs) {
    for role in Role::ALL {
        let list: Vec<_> = tasks::keys(topology, role)
            .filter_map(|(id, key)| Some((id, all.get(&key)?)))
            .collect();
        put_compact_length(out, list.len());
        for (id, partitions) in list {
            put_compact_string(out, id);
            if role == Role::Active {
                put_assigned(out, partitions);
            } else {
                put_numbers(out, partitions.keys());
                out.put_u8(0);
            }
        }
    }
}

fn read_tasks(
    reader: &mut RecordReader<'_>,
    default_epoch: i32,
) -> Result<AssignmentEpochs, RecordDecodeError> {
    let mut all = AssignmentEpochs::new();
    for role in Role::ALL {
        all.extend(reader.compact_array(|reader| {
            Ok((role.key(reader.compact_string()?), read_assigned(reader, default_epoch)?))
        })?);
    }
    all.retain(|_, partitions| !partitions.is_empty());
    Ok(all)
}
