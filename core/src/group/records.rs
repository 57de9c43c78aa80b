//! The offset records of `__consumer_offsets`, byte-compatible with Kafka's `OffsetCommitKey`
//! (types 0 and 1), `OffsetCommitValue` (versions 0 to 4) and `GroupMetadataKey` (type 2). See
//! `docs/protocol.md` §9.3. Consumer group records are in [`super::consumer`].
//!
//! These formats are persisted: never renumber. Unknown key types are decoded as [`GroupKey::Other`] and ignored.

use alloc::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};

use super::GroupId;
use super::consumer::{ConsumerKey, GroupKind};
use crate::codec::{RecordDecodeError, RecordReader, put_compact_string, put_string, put_uvarint};
use crate::types::{Offset, TopicId, TopicPartition};

/// Legacy key type of an offset commit, with the same fields as type 1.
const OFFSET_COMMIT_LEGACY: i16 = 0;
/// Key type of an offset commit.
const OFFSET_COMMIT: i16 = 1;
/// Key type of a classic group's metadata.
const GROUP_METADATA: i16 = 2;
/// The version that is written, unless the commit specifies a retention time.
const VALUE_VERSION: i16 = 4;
/// The only version with an expire timestamp. It has no leader epoch or topic id.
const VALUE_VERSION_RETENTION: i16 = 1;

/// The key of a record in `__consumer_offsets`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum GroupKey {
    /// A group's offset for a partition.
    Offset {
        /// The group.
        group: GroupId,
        /// The partition.
        tp: TopicPartition,
    },
    /// The metadata of a classic group. A null value deletes the group.
    Classic(GroupId),
    /// A consumer group record.
    Consumer {
        /// The group.
        group: GroupId,
        /// The record type and the remaining key fields.
        what: ConsumerKey,
    },
    /// A key type that this release ignores.
    Other(i16),
    /// A share group record.
    Share {
        /// The group.
        group: GroupId,
        /// The key of the corresponding consumer group record.
        what: ConsumerKey,
    },
    /// A streams group record.
    Streams {
        /// The group.
        group: GroupId,
        /// The key of the corresponding consumer group record.
        what: ConsumerKey,
    },
}

/// The type of each consumer group record, and those of the share group and streams group records
/// with the same key.
const KINDS: [[i16; 3]; 6] =
    [[3, 11, 17], [4, 15, 23], [5, 10, 19], [6, 12, 20], [7, 13, 21], [8, 14, 22]];

impl GroupKey {
    pub(super) fn of(kind: GroupKind, group: &GroupId, what: ConsumerKey) -> Self {
        match kind {
            GroupKind::Consumer => Self::Consumer { group: group.clone(), what },
            GroupKind::Share => Self::Share { group: group.clone(), what },
            GroupKind::Streams => Self::Streams { group: group.clone(), what },
        }
    }

    /// The inverse of [`Self::of`].
    pub(super) const fn parts(&self) -> Option<(GroupKind, &GroupId, &ConsumerKey)> {
        match self {
            Self::Consumer { group, what } => Some((GroupKind::Consumer, group, what)),
            Self::Share { group, what } => Some((GroupKind::Share, group, what)),
            Self::Streams { group, what } => Some((GroupKind::Streams, group, what)),
            _ => None,
        }
    }

    /// Encodes the key. Strings longer than 32767 bytes have already been rejected.
    ///
    /// [`GroupKey::Other`] is never written to the log; only its type is encoded.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        match self {
            Self::Offset { group, tp } => {
                out.put_i16(OFFSET_COMMIT);
                put_string(&mut out, group);
                put_string(&mut out, tp.topic.as_str());
                out.put_i32(tp.partition);
            }
            Self::Classic(group) => {
                out.put_i16(GROUP_METADATA);
                put_string(&mut out, group);
            }
            Self::Consumer { group, what }
            | Self::Share { group, what }
            | Self::Streams { group, what } => {
                let row = KINDS.iter().find(|row| row[0] == what.kind());
                out.put_i16(
                    row.zip(self.parts())
                        .map_or(what.kind(), |(row, (kind, ..))| row[kind as usize]),
                );
                put_string(&mut out, group);
                if let Some(text) = what.text() {
                    put_string(&mut out, text);
                }
            }
            Self::Other(kind) => out.put_i16(*kind),
        }
        out.freeze()
    }

    /// Decodes a key.
    ///
    /// # Errors
    /// Fails if the bytes are not a valid key of their type.
    pub fn decode(bytes: &[u8]) -> Result<Self, RecordDecodeError> {
        let mut reader = RecordReader::new(bytes);
        Ok(match reader.i16()? {
            OFFSET_COMMIT_LEGACY | OFFSET_COMMIT => Self::Offset {
                group: Arc::from(reader.string()?),
                tp: TopicPartition::new(reader.string()?, reader.i32()?),
            },
            GROUP_METADATA => Self::Classic(Arc::from(reader.string()?)),
            kind if ConsumerKey::is_kind(kind) => {
                let group = Arc::from(reader.string()?);
                Self::Consumer { group, what: ConsumerKey::read(kind, &mut reader)? }
            }
            other => match KINDS.iter().find(|row| row.contains(&other)) {
                Some([consumer, share, _]) => {
                    let kind = if other == *share { GroupKind::Share } else { GroupKind::Streams };
                    Self::of(
                        kind,
                        &Arc::from(reader.string()?),
                        ConsumerKey::read(*consumer, &mut reader)?,
                    )
                }
                None => Self::Other(other),
            },
        })
    }
}

/// The value of an offset commit record.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct OffsetValue {
    /// The next offset that the group consumes.
    pub offset: Offset,
    /// Leader epoch of the last consumed record, or -1.
    pub leader_epoch: i32,
    /// The client metadata; "" if the client sent none.
    pub metadata: Arc<str>,
    /// Wall-clock time of the commit, in ms.
    pub commit_timestamp_ms: i64,
    /// Wall-clock expiry time, in ms. Set only if the commit specified a retention time.
    pub expire_timestamp_ms: Option<i64>,
    /// The topic id at commit time, zero if unknown.
    pub topic_id: TopicId,
}

impl OffsetValue {
    /// Returns the value as it reads back from the log. An expire timestamp requires version 1,
    /// which has no leader epoch or topic id.
    #[must_use]
    pub fn as_written(mut self) -> Self {
        if self.expire_timestamp_ms.is_some() {
            self.leader_epoch = -1;
            self.topic_id = TopicId::default();
        }
        self
    }

    /// Encodes the value as version 4, or as version 1 if it has an expire timestamp.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let version = match self.expire_timestamp_ms {
            Some(_) => VALUE_VERSION_RETENTION,
            None => VALUE_VERSION,
        };
        self.encode_version(version)
    }

    fn encode_version(&self, version: i16) -> Bytes {
        let flexible = version >= 4;
        let mut out = BytesMut::new();
        out.put_i16(version);
        out.put_i64(self.offset);
        if version >= 3 {
            out.put_i32(self.leader_epoch);
        }
        if flexible {
            put_compact_string(&mut out, &self.metadata);
        } else {
            put_string(&mut out, &self.metadata);
        }
        out.put_i64(self.commit_timestamp_ms);
        if version == VALUE_VERSION_RETENTION {
            out.put_i64(self.expire_timestamp_ms.unwrap_or(-1));
        }
        if flexible {
            if self.topic_id.is_zero() {
                put_uvarint(&mut out, 0);
            } else {
                put_uvarint(&mut out, 1);
                put_uvarint(&mut out, 0);
                put_uvarint(&mut out, 16);
                out.put_u128(self.topic_id.0);
            }
        }
        out.freeze()
    }

    /// Decodes a value of version 0 to 4.
    ///
    /// # Errors
    /// Fails if the version is unknown or the bytes are malformed.
    pub fn decode(bytes: &[u8]) -> Result<Self, RecordDecodeError> {
        let mut reader = RecordReader::new(bytes);
        let version = reader.i16()?;
        if !(0..=VALUE_VERSION).contains(&version) {
            return Err(RecordDecodeError::UnknownVersion(i32::from(version)));
        }
        let offset = reader.i64()?;
        let leader_epoch = if version >= 3 { reader.i32()? } else { -1 };
        let metadata = if version >= 4 { reader.compact_string()? } else { reader.string()? };
        let commit_timestamp_ms = reader.i64()?;
        let expire_timestamp_ms = match version {
            VALUE_VERSION_RETENTION => Some(reader.i64()?).filter(|at| *at != -1),
            _ => None,
        };
        let mut topic_id = TopicId::default();
        if version >= 4 {
            reader.tagged_fields(|tag, mut field| {
                if tag == 0 {
                    topic_id = TopicId(field.uuid()?);
                }
                Ok(())
            })?;
        }
        let metadata = Arc::from(metadata);
        Ok(Self {
            offset,
            leader_epoch,
            metadata,
            commit_timestamp_ms,
            expire_timestamp_ms,
            topic_id,
        })
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use proptest::prelude::*;

    use super::*;

    fn value() -> OffsetValue {
        OffsetValue {
            offset: 10,
            leader_epoch: 3,
            metadata: Arc::from("md"),
            commit_timestamp_ms: 0x0102_0304,
            expire_timestamp_ms: None,
            topic_id: TopicId(0x0f),
        }
    }

    #[test]
    fn offset_key_encoding_matches_kafka() {
        let key = GroupKey::Offset { group: Arc::from("g"), tp: TopicPartition::new("in", 7) };
        let golden = b"\x00\x01\x00\x01g\x00\x02in\x00\x00\x00\x07";
        assert_eq!(&key.encode()[..], golden);
        assert_eq!(GroupKey::decode(golden), Ok(key.clone()));
        let legacy = b"\x00\x00\x00\x01g\x00\x02in\x00\x00\x00\x07";
        assert_eq!(GroupKey::decode(legacy), Ok(key));
    }

    #[test]
    fn classic_group_key_is_distinguished_from_other_types() {
        let key = GroupKey::Classic(Arc::from("g"));
        assert_eq!(&key.encode()[..], b"\x00\x02\x00\x01g");
        assert_eq!(GroupKey::decode(b"\x00\x02\x00\x01g"), Ok(key));
        assert_eq!(GroupKey::decode(b"\x00\x09whatever"), Ok(GroupKey::Other(9)));
    }

    #[test]
    fn offset_value_encoding_matches_kafka_in_every_version() {
        const OFFSET: &[u8] = &[0, 0, 0, 0, 0, 0, 0, 10];
        const TIME: &[u8] = &[0, 0, 0, 0, 1, 2, 3, 4];
        const EXPIRE: &[u8] = &[0, 0, 0, 0, 0, 0, 0, 99];
        const EPOCH: &[u8] = &[0, 0, 0, 3];
        const ID: &[u8] = &[1, 0, 16, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 15];
        let plain = OffsetValue { leader_epoch: -1, topic_id: TopicId(0), ..value() };
        let expiring = OffsetValue { expire_timestamp_ms: Some(99), ..plain.clone() };
        let epoch = OffsetValue { topic_id: TopicId(0), ..value() };
        let table: [(i16, &OffsetValue, &[&[u8]]); 6] = [
            (0, &plain, &[&[0, 0], OFFSET, &[0, 2], b"md", TIME]),
            (1, &expiring, &[&[0, 1], OFFSET, &[0, 2], b"md", TIME, EXPIRE]),
            (2, &plain, &[&[0, 2], OFFSET, &[0, 2], b"md", TIME]),
            (3, &epoch, &[&[0, 3], OFFSET, EPOCH, &[0, 2], b"md", TIME]),
            (4, &epoch, &[&[0, 4], OFFSET, EPOCH, &[3], b"md", TIME, &[0]]),
            (4, &value(), &[&[0, 4], OFFSET, EPOCH, &[3], b"md", TIME, ID]),
        ];
        for (version, value, golden) in table {
            let golden: Vec<u8> = golden.concat();
            assert_eq!(&value.encode_version(version)[..], &golden[..], "version {version}");
            assert_eq!(OffsetValue::decode(&golden).as_ref(), Ok(value), "version {version}");
        }
    }

    #[test]
    fn version_4_is_written_unless_retention_requires_version_1() {
        assert_eq!(value().encode()[..2], [0, 4]);
        let expiring = OffsetValue { expire_timestamp_ms: Some(5), ..value() };
        assert_eq!(expiring.encode()[..2], [0, 1]);
        assert_eq!(OffsetValue::decode(&expiring.encode()), Ok(expiring.as_written()));
    }

    #[test]
    fn unknown_value_version_is_rejected() {
        assert_eq!(OffsetValue::decode(&[0, 5, 0]), Err(RecordDecodeError::UnknownVersion(5)));
    }

    proptest! {
        #[test]
        fn offset_value_round_trips(
            offset: i64, leader_epoch: i32, metadata in ".{0,40}", commit_timestamp_ms: i64,
            expire_timestamp_ms in proptest::option::of(0_i64..), id: u128,
        ) {
            let value = OffsetValue {
                offset, leader_epoch, metadata: Arc::from(metadata), commit_timestamp_ms,
                expire_timestamp_ms, topic_id: TopicId(id),
            };
            prop_assert_eq!(OffsetValue::decode(&value.encode()), Ok(value.as_written()));
        }

        #[test]
        fn decode_does_not_panic_on_arbitrary_bytes(bytes in proptest::collection::vec(any::<u8>(), 0..80)) {
            let _ = GroupKey::decode(&bytes);
            let _ = OffsetValue::decode(&bytes);
        }
    }
}
