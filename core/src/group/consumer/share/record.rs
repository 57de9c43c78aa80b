//! The share group records of `__consumer_offsets`, byte-compatible with version 0 of Kafka's record
//! types 10 to 15. They hold a subset of the fields of the consumer group records.

use alloc::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};

use super::SharePartitions;
use crate::codec::{
    RecordDecodeError, RecordReader, put_compact_length, put_compact_nullable_string,
    put_compact_string,
};
use crate::group::consumer::member::{
    ConsumerMemberMetadata, CurrentAssignment, with_epoch, without_epochs,
};
use crate::group::consumer::record::{
    names, numbers, put_names, put_numbers, put_partitions, read_partitions,
};
use crate::group::consumer::{ConsumerKey, ConsumerRecord};
use crate::types::TopicId;

impl ConsumerRecord {
    pub(in crate::group) fn encode_share(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_i16(0);
        match self {
            Self::Group { epoch, topics_hash } => {
                out.put_i32(*epoch);
                out.put_i64(*topics_hash);
            }
            Self::Member(member) => {
                put_compact_nullable_string(&mut out, member.rack.as_deref());
                put_compact_string(&mut out, &member.client_id);
                put_compact_string(&mut out, &member.client_host);
                put_names(&mut out, &member.topics);
            }
            Self::Current(current) => {
                out.put_i32(current.epoch);
                out.put_i32(current.previous_epoch);
                out.put_i8(current.state.code());
                put_partitions(&mut out, &without_epochs(&current.assigned));
            }
            Self::SharePartitions(partitions) => partitions.encode(&mut out),
            same => return same.encode(),
        }
        out.put_u8(0);
        out.freeze()
    }

    pub(in crate::group) fn decode_share(
        key: &ConsumerKey,
        bytes: &[u8],
    ) -> Result<Self, RecordDecodeError> {
        let mut reader = RecordReader::new(bytes);
        let version = reader.i16()?;
        if version != 0 {
            return Err(RecordDecodeError::UnknownVersion(version.into()));
        }
        Ok(match key {
            ConsumerKey::Group => Self::Group { epoch: reader.i32()?, topics_hash: reader.i64()? },
            ConsumerKey::Member(_) => Self::Member(Arc::new(ConsumerMemberMetadata {
                rack: reader.compact_nullable_string()?.map(Arc::from),
                client_id: reader.compact_string()?.into(),
                client_host: reader.compact_string()?.into(),
                topics: names(&mut reader)?,
                ..ConsumerMemberMetadata::default()
            })),
            ConsumerKey::Current(_) => {
                let epoch = reader.i32()?;
                let previous_epoch = reader.i32()?;
                // Skip the member state, which is always Stable.
                reader.i8()?;
                let assigned = with_epoch(&read_partitions(&mut reader)?, epoch);
                Self::Current(Arc::new(CurrentAssignment {
                    epoch,
                    previous_epoch,
                    assigned,
                    ..CurrentAssignment::default()
                }))
            }
            ConsumerKey::Topics => {
                Self::SharePartitions(Arc::new(SharePartitions::decode(&mut reader)?))
            }
            same => Self::decode(same, bytes)?,
        })
    }
}

impl SharePartitions {
    fn encode(&self, out: &mut BytesMut) {
        let put_topic = |out: &mut BytesMut, topic: &TopicId| {
            out.put_u128(topic.0);
            put_compact_string(out, self.names.get(topic).map_or("", |name| name.as_str()));
        };
        for list in [&self.initializing, &self.initialized] {
            put_compact_length(out, list.len());
            for (topic, partitions) in list {
                put_topic(out, topic);
                put_numbers(out, partitions.iter());
                out.put_u8(0);
            }
        }
        put_compact_length(out, self.deleting.len());
        for topic in &self.deleting {
            put_topic(out, topic);
            out.put_u8(0);
        }
    }

    fn decode(reader: &mut RecordReader<'_>) -> Result<Self, RecordDecodeError> {
        let mut all = Self::default();
        let mut read_topic = |reader: &mut RecordReader<'_>| -> Result<_, RecordDecodeError> {
            let topic = TopicId(reader.uuid()?);
            all.names.insert(topic, reader.compact_string()?.into());
            Ok(topic)
        };
        for list in [&mut all.initializing, &mut all.initialized] {
            reader.compact_array(|reader| {
                let topic = read_topic(reader)?;
                list.entry(topic).or_default().extend(numbers(reader)?);
                reader.tagged_fields(|_, _| Ok(()))
            })?;
        }
        reader.compact_array(|reader| {
            all.deleting.insert(read_topic(reader)?);
            reader.tagged_fields(|_, _| Ok(()))
        })?;
        Ok(all)
    }
}
