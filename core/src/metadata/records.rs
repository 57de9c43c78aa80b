//! Metadata log records, byte-compatible with Kafka's KRaft schemas. Each is a frame of three
//! unsigned varints (frame version 1, API key, version) followed by a flexible message.
//!
//! The API keys are persisted and must never change. Records with other API keys decode as
//! [`MetadataRecord::Other`].

use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;

use bytes::{BufMut, Bytes, BytesMut};

use crate::access::{self, AccessRecord};
use crate::codec::{
    RecordDecodeError, RecordReader, put_compact_length, put_compact_nullable_string,
    put_compact_string, put_uvarint,
};
use crate::quota::{QUOTA, QuotaRecord};
use crate::types::{ProducerId, TopicId, TopicName};

/// The leader id of a partition that has not been assigned a leader yet.
pub(super) const NO_LEADER: i32 = -1;

const FRAME_VERSION: u32 = 1;
const REGISTER_BROKER: u32 = 0;
const TOPIC: u32 = 2;
const PARTITION: u32 = 3;
const CONFIG: u32 = 4;
const REMOVE_TOPIC: u32 = 9;
const FEATURE_LEVEL: u32 = 12;
const PRODUCER_IDS: u32 = 15;

/// One record of the metadata log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum MetadataRecord {
    /// A broker starts (version 4).
    RegisterBroker(RegisterBrokerRecord),
    /// A topic is created (version 0).
    Topic {
        /// The topic name.
        name: TopicName,
        /// The topic id.
        id: TopicId,
    },
    /// A partition is created (version 2).
    Partition(PartitionRecord),
    /// A config changes (version 0).
    Config {
        /// Kafka's `ConfigResource.Type`: 2 topic, 4 broker, 16 client metrics, 32 group.
        resource_type: i8,
        /// The resource name, or "" for the cluster-wide broker default.
        resource: Arc<str>,
        /// The config name.
        name: Arc<str>,
        /// The new value. `None` restores the default.
        value: Option<Arc<str>>,
    },
    /// A topic and its partitions are deleted (version 0).
    RemoveTopic {
        /// The topic id.
        id: TopicId,
    },
    /// A feature is finalized at a level (version 0).
    FeatureLevel {
        /// The feature name.
        name: Arc<str>,
        /// The level, or 0 to disable the feature.
        level: i16,
    },
    /// A producer id block is allocated (version 0).
    ProducerIds {
        /// The broker that receives the block.
        broker_id: i32,
        /// That broker's epoch.
        broker_epoch: i64,
        /// The first id that has not been allocated yet.
        next: ProducerId,
    },
    /// An ACL or SCRAM credential changes.
    Access(AccessRecord),
    /// A client quota changes.
    Quota(QuotaRecord),
    /// The API key of a record that this release does not use.
    Other(u32),
}

/// Kafka's `RegisterBrokerRecord`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct RegisterBrokerRecord {
    /// The node id.
    pub broker_id: i32,
    /// The unique id of the broker process.
    pub incarnation: u128,
    /// The broker epoch. In Verdict it counts the broker's starts from 1.
    pub broker_epoch: i64,
    /// The client endpoints: name, host, port and security protocol.
    pub endpoints: Vec<(Arc<str>, Arc<str>, u16, i16)>,
    /// The supported features: name, minimum level and maximum level.
    pub features: Vec<(Arc<str>, i16, i16)>,
    /// Whether the broker is fenced and so cannot lead. False, except in the registration that an
    /// import writes.
    pub fenced: bool,
    /// The ids of the broker's log directories.
    pub log_dirs: Vec<u128>,
}

/// The fields of Kafka's `PartitionRecord` that a partition with one replica needs.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PartitionRecord {
    /// The topic id.
    pub topic_id: TopicId,
    /// The partition index.
    pub partition: i32,
    /// The replicas, which are also the ISR.
    pub replicas: Vec<i32>,
    /// The id of the leader.
    pub leader: i32,
    /// The leader epoch at creation.
    pub leader_epoch: i32,
    /// The log directory id of each replica.
    pub directories: Vec<u128>,
}

impl MetadataRecord {
    /// Encodes the record with its frame, in the latest version. [`MetadataRecord::Other`] is never
    /// persisted, and encodes to a frame with an empty message.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        self.encode_at(i16::MAX)
    }

    /// Encodes the record in the version that Apache Kafka uses at the given `metadata.version`. An
    /// older Kafka fails to start on a record version that it does not know.
    #[must_use]
    pub(crate) fn encode_at(&self, metadata_version: i16) -> Bytes {
        match self {
            Self::Access(record) => return record.encode(),
            Self::Quota(record) => return record.encode(),
            _ => {}
        }
        let mut out = BytesMut::with_capacity(128);
        let (api_key, version) = self.frame(metadata_version);
        put_uvarint(&mut out, FRAME_VERSION);
        put_uvarint(&mut out, api_key);
        put_uvarint(&mut out, version);
        match self {
            // This record writes its own tagged fields.
            Self::RegisterBroker(record) => {
                record.encode(&mut out, version);
                return out.freeze();
            }
            Self::Topic { name, id } => {
                put_compact_string(&mut out, name.as_str());
                out.put_u128(id.0);
            }
            Self::Partition(record) => record.encode(&mut out, version),
            Self::Config { resource_type, resource, name, value } => {
                out.put_i8(*resource_type);
                put_compact_string(&mut out, resource);
                put_compact_string(&mut out, name);
                put_compact_nullable_string(&mut out, value.as_deref());
            }
            Self::RemoveTopic { id } => out.put_u128(id.0),
            Self::FeatureLevel { name, level } => {
                put_compact_string(&mut out, name);
                out.put_i16(*level);
            }
            Self::ProducerIds { broker_id, broker_epoch, next } => {
                out.put_i32(*broker_id);
                out.put_i64(*broker_epoch);
                out.put_i64(*next);
            }
            Self::Access(_) | Self::Quota(_) | Self::Other(_) => {}
        }
        put_uvarint(&mut out, 0);
        out.freeze()
    }

    /// Returns the API key and the record version, as Kafka's `MetadataVersion` selects it.
    fn frame(&self, metadata_version: i16) -> (u32, u32) {
        match self {
            Self::RegisterBroker(_) => match metadata_version {
                ..=7 => (REGISTER_BROKER, 1),
                8..=16 => (REGISTER_BROKER, 2),
                17..=29 => (REGISTER_BROKER, 3),
                _ => (REGISTER_BROKER, 4),
            },
            Self::Topic { .. } => (TOPIC, 0),
            Self::Partition(_) => match metadata_version {
                ..=16 => (PARTITION, 0),
                17..=22 => (PARTITION, 1),
                _ => (PARTITION, 2),
            },
            Self::Config { .. } => (CONFIG, 0),
            Self::RemoveTopic { .. } => (REMOVE_TOPIC, 0),
            Self::FeatureLevel { .. } => (FEATURE_LEVEL, 0),
            Self::ProducerIds { .. } => (PRODUCER_IDS, 0),
            Self::Other(api_key) => (*api_key, 0),
            Self::Access(_) | Self::Quota(_) => {
                unreachable!("access and quota records encode their own frame")
            }
        }
    }

    /// Decodes a record with its frame.
    ///
    /// # Errors
    /// Fails if the frame version or record version is unknown, or the record is malformed.
    pub fn decode(bytes: &[u8]) -> Result<Self, RecordDecodeError> {
        let mut reader = RecordReader::new(bytes);
        let frame = reader.uvarint()?;
        let api_key = reader.uvarint()?;
        let version = reader.uvarint()?;
        if access::handles(api_key) {
            return AccessRecord::decode(bytes).map(Self::Access);
        }
        if api_key == QUOTA {
            return QuotaRecord::decode(bytes).map(Self::Quota);
        }
        let known = match api_key {
            REGISTER_BROKER => version <= 4,
            PARTITION => version <= 2,
            TOPIC | CONFIG | REMOVE_TOPIC | FEATURE_LEVEL | PRODUCER_IDS => version == 0,
            _ => return Ok(Self::Other(api_key)),
        };
        if frame != FRAME_VERSION || !known {
            return Err(RecordDecodeError::UnknownVersion(version.cast_signed()));
        }
        let record = match api_key {
            REGISTER_BROKER => {
                return RegisterBrokerRecord::decode(&mut reader, version)
                    .map(Self::RegisterBroker);
            }
            TOPIC => Self::Topic {
                name: TopicName::from(reader.compact_string()?),
                id: TopicId(reader.uuid()?),
            },
            PARTITION => Self::Partition(PartitionRecord::decode(&mut reader, version)?),
            CONFIG => Self::Config {
                resource_type: reader.i8()?,
                resource: Arc::from(reader.compact_string()?),
                name: Arc::from(reader.compact_string()?),
                value: reader.compact_nullable_string()?.map(Arc::from),
            },
            REMOVE_TOPIC => Self::RemoveTopic { id: TopicId(reader.uuid()?) },
            FEATURE_LEVEL => Self::FeatureLevel {
                name: Arc::from(reader.compact_string()?),
                level: reader.i16()?,
            },
            _ => Self::ProducerIds {
                broker_id: reader.i32()?,
                broker_epoch: reader.i64()?,
                next: reader.i64()?,
            },
        };
        reader.tagged_fields(|_, _| Ok(()))?;
        Ok(record)
    }
}

impl RegisterBrokerRecord {
    /// Returns the id of the data directory. It is 0 if an import or an earlier release created it.
    pub(crate) fn directory_id(&self) -> u128 {
        self.log_dirs.first().copied().unwrap_or(0)
    }

    fn encode(&self, out: &mut BytesMut, version: u32) {
        out.put_i32(self.broker_id);
        if version >= 2 {
            out.put_u8(0); // not migrating from ZooKeeper
        }
        out.put_u128(self.incarnation);
        out.put_i64(self.broker_epoch);
        put_compact_length(out, self.endpoints.len());
        for (name, host, port, protocol) in &self.endpoints {
            put_compact_string(out, name);
            put_compact_string(out, host);
            out.put_u16(*port);
            out.put_i16(*protocol);
            put_uvarint(out, 0);
        }
        put_compact_length(out, self.features.len());
        for (name, min, max) in &self.features {
            put_compact_string(out, name);
            out.put_i16(*min);
            out.put_i16(*max);
            put_uvarint(out, 0);
        }
        put_compact_nullable_string(out, None); // no rack
        out.put_u8(u8::from(self.fenced));
        out.put_u8(0); // not shutting down
        if self.log_dirs.is_empty() || version < 3 {
            return put_uvarint(out, 0);
        }
        let mut field = BytesMut::new();
        put_uuids(&mut field, &self.log_dirs);
        put_uvarint(out, 1);
        put_uvarint(out, 0);
        put_uvarint(
            out,
            u32::try_from(field.len()).expect("a broker has only a few log directories"),
        );
        out.put_slice(&field);
    }

    fn decode(reader: &mut RecordReader<'_>, version: u32) -> Result<Self, RecordDecodeError> {
        let broker_id = reader.i32()?;
        if version >= 2 {
            reader.bool()?;
        }
        let incarnation = reader.uuid()?;
        let broker_epoch = reader.i64()?;
        let endpoints = reader.compact_array(|reader| {
            let name = Arc::from(reader.compact_string()?);
            let host = Arc::from(reader.compact_string()?);
            let endpoint = (name, host, reader.u16()?, reader.i16()?);
            reader.tagged_fields(|_, _| Ok(()))?;
            Ok(endpoint)
        })?;
        let features = reader.compact_array(|reader| {
            let feature = (Arc::from(reader.compact_string()?), reader.i16()?, reader.i16()?);
            reader.tagged_fields(|_, _| Ok(()))?;
            Ok(feature)
        })?;
        reader.compact_nullable_string()?;
        let fenced = reader.bool()?;
        if version >= 1 {
            reader.bool()?;
        }
        let mut log_dirs = vec![];
        reader.tagged_fields(|tag, mut field| {
            if tag == 0 {
                log_dirs = field.compact_array(RecordReader::uuid)?;
            }
            Ok(())
        })?;
        Ok(Self { broker_id, incarnation, broker_epoch, endpoints, features, fenced, log_dirs })
    }
}

impl PartitionRecord {
    fn encode(&self, out: &mut BytesMut, version: u32) {
        out.put_i32(self.partition);
        out.put_u128(self.topic_id.0);
        put_ints(out, &self.replicas);
        put_ints(out, &self.replicas); // ISR
        put_ints(out, &[]); // removing replicas
        put_ints(out, &[]); // adding replicas
        out.put_i32(self.leader);
        out.put_i32(self.leader_epoch);
        out.put_i32(0); // partition epoch
        if version >= 1 {
            put_uuids(out, &self.directories);
        }
    }

    fn decode(reader: &mut RecordReader<'_>, version: u32) -> Result<Self, RecordDecodeError> {
        let partition = reader.i32()?;
        let topic_id = TopicId(reader.uuid()?);
        let replicas = reader.compact_array(RecordReader::i32)?;
        for _isr_removing_adding in 0..3 {
            reader.compact_array(RecordReader::i32)?;
        }
        let leader = reader.i32()?;
        let leader_epoch = reader.i32()?;
        reader.i32()?;
        let directories =
            if version >= 1 { reader.compact_array(RecordReader::uuid)? } else { vec![] };
        Ok(Self { topic_id, partition, replicas, leader, leader_epoch, directories })
    }
}

fn put_ints(out: &mut BytesMut, items: &[i32]) {
    put_compact_length(out, items.len());
    for item in items {
        out.put_i32(*item);
    }
}

fn put_uuids(out: &mut BytesMut, items: &[u128]) {
    put_compact_length(out, items.len());
    for item in items {
        out.put_u128(*item);
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::String;

    use proptest::prelude::*;

    use super::*;

    /// Records captured from an Apache Kafka 4.4.0 metadata log.
    #[rustfmt::skip]
    const GOLDEN: &[&str] = &[
        "01000400000001004c74ab9a92f14d7aa3aa8922db2b7b7e000000000000000c020a504c41494e544558540a\
         3132372e302e302e314a9400000008116d657461646174612e76657273696f6e00070021000e73686172652e\
         76657273696f6e00000002000e6b726166742e76657273696f6e00000001000e67726f75702e76657273696f\
         6e00000001001073747265616d732e76657273696f6e0000000100147472616e73616374696f6e2e76657273\
         696f6e000000020021656c696769626c652e6c65616465722e7265706c696361732e76657273696f6e000000\
         0100000100010011025ab6ffc0459584110913f87b37a55428",
        "01020019746f7069632d313865636230383035623430356264652d302fb408ce17cc421d80115b8094b6d95500",
        "010302000000012fb408ce17cc421d80115b8094b6d955020000000102000000010101000000010000000000\
         000000025ab6ffc0459584110913f87b37a5542800",
        "0104000401146d696e2e696e73796e632e7265706c69636173023100",
        "01040002135f5f636f6e73756d65725f6f6666736574730f636c65616e75702e706f6c69637908636f6d7061\
         637400",
        "010c00147472616e73616374696f6e2e76657273696f6e000200",
        "010f0000000001000000000000000c00000000000003e800",
    ];

    fn bytes(hex: &str) -> Vec<u8> {
        let digits: String = hex.chars().filter(|c| !c.is_whitespace()).collect();
        (0..digits.len() / 2)
            .map(|i| u8::from_str_radix(&digits[2 * i..2 * i + 2], 16).unwrap())
            .collect()
    }

    #[test]
    fn kafka_records_round_trip_byte_for_byte() {
        for hex in GOLDEN {
            let golden = bytes(hex);
            let record = MetadataRecord::decode(&golden).unwrap();
            assert_eq!(&record.encode()[..], &golden[..], "{record:?}");
        }
    }

    #[test]
    fn decoded_fields_match_kafka_records() {
        let table = [
            (
                GOLDEN[3],
                MetadataRecord::Config {
                    resource_type: 4,
                    resource: Arc::from(""),
                    name: Arc::from("min.insync.replicas"),
                    value: Some(Arc::from("1")),
                },
            ),
            (
                GOLDEN[5],
                MetadataRecord::FeatureLevel { name: Arc::from("transaction.version"), level: 2 },
            ),
            (GOLDEN[6], MetadataRecord::ProducerIds { broker_id: 1, broker_epoch: 12, next: 1000 }),
            (
                "0109000000000000000000000000000000000700",
                MetadataRecord::RemoveTopic { id: TopicId(7) },
            ),
            ("01140000", MetadataRecord::Other(20)),
        ];
        for (hex, record) in table {
            assert_eq!(MetadataRecord::decode(&bytes(hex)), Ok(record));
        }
    }

    #[test]
    fn record_version_follows_metadata_version() {
        let broker = MetadataRecord::decode(&bytes(GOLDEN[0])).unwrap();
        let partition = MetadataRecord::decode(&bytes(GOLDEN[2])).unwrap();
        for (level, broker_version, partition_version) in
            [(7, 1, 0), (8, 2, 0), (16, 2, 0), (17, 3, 1), (25, 3, 2), (30, 4, 2), (33, 4, 2)]
        {
            for (record, version) in [(&broker, broker_version), (&partition, partition_version)] {
                let written = record.encode_at(level);
                assert_eq!(written[2], version, "level {level}");
                let again = MetadataRecord::decode(&written).unwrap();
                assert_eq!(again.encode_at(level), written, "level {level}");
            }
        }
    }

    #[test]
    fn newer_record_or_frame_version_is_rejected() {
        for hex in ["010201", "020200", "010303", "010005"] {
            assert!(matches!(
                MetadataRecord::decode(&bytes(hex)),
                Err(RecordDecodeError::UnknownVersion(_))
            ));
        }
    }

    proptest! {
        #[test]
        fn decoding_arbitrary_bytes_does_not_panic(
            head in prop::sample::select(&[0_u8, 2, 3, 4, 9, 12, 15][..]),
            rest in prop::collection::vec(any::<u8>(), 0..120),
        ) {
            let mut bytes = vec![1, head, 0];
            bytes.extend(rest);
            let _ = MetadataRecord::decode(&bytes);
        }
    }
}
