//! The record that stores a classic group and its members: Kafka's `GroupMetadataValue`, versions 0
//! to 4.
//!
//! This format is persisted: never renumber. Version 3 is written, as in Apache Kafka 4.4.0.
//! Version 4, the first flexible version, is only read.

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::{BufMut, Bytes, BytesMut};

use crate::codec::{RecordDecodeError, RecordReader, put_string};

const VERSION_WRITTEN: i16 = 3;
const VERSION_FLEXIBLE: i16 = 4;

/// The persisted form of a classic group. Written when the group is created, at each assignment,
/// and when its last member is removed.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct GroupMetadata {
    /// The protocol type, such as `consumer` or `connect`; "" if the group never had a member.
    pub(super) protocol_type: Arc<str>,
    /// The generation.
    pub(super) generation: i32,
    /// The selected protocol; `None` if there are no members.
    pub(super) protocol: Option<Arc<str>>,
    /// The member that computes the assignment.
    pub(super) leader: Option<Arc<str>>,
    /// Wall-clock time of the last state change, in ms; -1 if unknown.
    pub(super) state_timestamp_ms: i64,
    /// The members.
    pub(super) members: Vec<MemberMetadata>,
}

/// The persisted form of a member.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct MemberMetadata {
    /// The member's id.
    pub(super) id: Arc<str>,
    /// The instance id of a static member.
    pub(super) instance: Option<Arc<str>>,
    /// The client id.
    pub(super) client_id: Arc<str>,
    /// The client address, in Kafka's format: `/127.0.0.1`.
    pub(super) client_host: Arc<str>,
    /// The rebalance timeout, in ms.
    pub(super) rebalance_timeout_ms: i32,
    /// The session timeout, in ms.
    pub(super) session_timeout_ms: i32,
    /// The member's JoinGroup metadata for the selected protocol.
    pub(super) subscription: Bytes,
    /// The assignment from the leader.
    pub(super) assignment: Bytes,
}

impl GroupMetadata {
    /// Returns the total size of subscriptions and assignments, which approximates the record size
    /// without strings.
    #[must_use]
    pub(super) fn payload_bytes(&self) -> usize {
        let sizes = self.members.iter().map(|one| one.subscription.len() + one.assignment.len());
        sizes.fold(0, usize::saturating_add)
    }

    /// Encodes the value. Strings longer than 32767 bytes have already been rejected.
    #[must_use]
    pub(super) fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_i16(VERSION_WRITTEN);
        put_string(&mut out, &self.protocol_type);
        out.put_i32(self.generation);
        put_nullable_string(&mut out, self.protocol.as_deref());
        put_nullable_string(&mut out, self.leader.as_deref());
        out.put_i64(self.state_timestamp_ms);
        put_length(&mut out, self.members.len());
        for member in &self.members {
            put_string(&mut out, &member.id);
            put_nullable_string(&mut out, member.instance.as_deref());
            put_string(&mut out, &member.client_id);
            put_string(&mut out, &member.client_host);
            out.put_i32(member.rebalance_timeout_ms);
            out.put_i32(member.session_timeout_ms);
            put_bytes(&mut out, &member.subscription);
            put_bytes(&mut out, &member.assignment);
        }
        out.freeze()
    }

    /// Decodes a value of version 0 to 4.
    ///
    /// # Errors
    /// Fails if the version is unknown or the bytes are malformed.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordDecodeError> {
        let mut reader = RecordReader::new(bytes);
        let version = reader.i16()?;
        if !(0..=VERSION_FLEXIBLE).contains(&version) {
            return Err(RecordDecodeError::UnknownVersion(i32::from(version)));
        }
        let flexible = version >= VERSION_FLEXIBLE;
        let protocol_type = text(&mut reader, flexible)?;
        let generation = reader.i32()?;
        let protocol = nullable_text(&mut reader, flexible)?;
        let leader = nullable_text(&mut reader, flexible)?;
        let state_timestamp_ms = if version >= 2 { reader.i64()? } else { -1 };
        let members = if flexible {
            reader.compact_array(|reader| MemberMetadata::read(reader, version))?
        } else {
            let count = reader.i32()?;
            // The count is untrusted, so do not preallocate.
            let mut members = Vec::new();
            for _ in 0..count {
                members.push(MemberMetadata::read(&mut reader, version)?);
            }
            members
        };
        Ok(Self { protocol_type, generation, protocol, leader, state_timestamp_ms, members })
    }
}

impl MemberMetadata {
    fn read(reader: &mut RecordReader<'_>, version: i16) -> Result<Self, RecordDecodeError> {
        let flexible = version >= VERSION_FLEXIBLE;
        let id = text(reader, flexible)?;
        let instance = if version >= 3 { nullable_text(reader, flexible)? } else { None };
        let client_id = text(reader, flexible)?;
        let client_host = text(reader, flexible)?;
        let rebalance_timeout_ms = if version >= 1 { reader.i32()? } else { -1 };
        let session_timeout_ms = reader.i32()?;
        let member = Self {
            id,
            instance,
            client_id,
            client_host,
            // As in Kafka, records without a rebalance timeout use the session timeout.
            rebalance_timeout_ms: match rebalance_timeout_ms {
                -1 => session_timeout_ms,
                known => known,
            },
            session_timeout_ms,
            subscription: blob(reader, flexible)?,
            assignment: blob(reader, flexible)?,
        };
        if flexible {
            reader.tagged_fields(|_, _| Ok(()))?;
        }
        Ok(member)
    }
}

fn text(reader: &mut RecordReader<'_>, flexible: bool) -> Result<Arc<str>, RecordDecodeError> {
    nullable_text(reader, flexible)?.ok_or(RecordDecodeError::UnexpectedNull)
}

fn nullable_text(
    reader: &mut RecordReader<'_>,
    flexible: bool,
) -> Result<Option<Arc<str>>, RecordDecodeError> {
    let text = if flexible { reader.compact_nullable_string() } else { reader.nullable_string() }?;
    Ok(text.map(Arc::from))
}

fn blob(reader: &mut RecordReader<'_>, flexible: bool) -> Result<Bytes, RecordDecodeError> {
    let length = if flexible {
        reader.uvarint()?.checked_sub(1).ok_or(RecordDecodeError::UnexpectedNull)?
    } else {
        u32::try_from(reader.i32()?).map_err(|_| RecordDecodeError::BadLength)?
    };
    reader.take(length as usize).map(Bytes::copy_from_slice)
}

fn put_nullable_string(out: &mut BytesMut, text: Option<&str>) {
    match text {
        Some(text) => put_string(out, text),
        None => out.put_i16(-1),
    }
}

fn put_length(out: &mut BytesMut, length: usize) {
    out.put_i32(i32::try_from(length).expect("group records are smaller than 2 GiB"));
}

fn put_bytes(out: &mut BytesMut, bytes: &Bytes) {
    put_length(out, bytes.len());
    out.put_slice(bytes);
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use proptest::prelude::*;

    use super::*;

    fn group() -> GroupMetadata {
        GroupMetadata {
            protocol_type: Arc::from("consumer"),
            generation: 3,
            protocol: Some(Arc::from("range")),
            leader: Some(Arc::from("m")),
            state_timestamp_ms: 9,
            members: vec![MemberMetadata {
                id: Arc::from("m"),
                instance: Some(Arc::from("i")),
                client_id: Arc::from("c"),
                client_host: Arc::from("/h"),
                rebalance_timeout_ms: 7,
                session_timeout_ms: 6,
                subscription: Bytes::from_static(b"su"),
                assignment: Bytes::from_static(b"a"),
            }],
        }
    }

    #[test]
    fn group_metadata_encoding_matches_kafka() {
        let golden = b"\x00\x03\x00\x08consumer\x00\x00\x00\x03\x00\x05range\x00\x01m\
            \x00\x00\x00\x00\x00\x00\x00\x09\x00\x00\x00\x01\
            \x00\x01m\x00\x01i\x00\x01c\x00\x02/h\x00\x00\x00\x07\x00\x00\x00\x06\
            \x00\x00\x00\x02su\x00\x00\x00\x01a";
        assert_eq!(&group().encode()[..], &golden[..]);
        assert_eq!(GroupMetadata::decode(golden), Ok(group()));
    }

    #[test]
    fn empty_group_has_null_protocol_and_leader() {
        let empty = GroupMetadata { protocol: None, leader: None, members: vec![], ..group() };
        let golden = b"\x00\x03\x00\x08consumer\x00\x00\x00\x03\xff\xff\xff\xff\
            \x00\x00\x00\x00\x00\x00\x00\x09\x00\x00\x00\x00";
        assert_eq!(&empty.encode()[..], &golden[..]);
        assert_eq!(GroupMetadata::decode(golden), Ok(empty));
    }

    #[test]
    fn versions_0_and_4_are_decoded() {
        let mut old = group();
        old.state_timestamp_ms = -1;
        old.members[0].instance = None;
        old.members[0].rebalance_timeout_ms = 6;
        let v0 = b"\x00\x00\x00\x08consumer\x00\x00\x00\x03\x00\x05range\x00\x01m\x00\x00\x00\x01\
            \x00\x01m\x00\x01c\x00\x02/h\x00\x00\x00\x06\x00\x00\x00\x02su\x00\x00\x00\x01a";
        assert_eq!(GroupMetadata::decode(v0), Ok(old));
        let v4 = b"\x00\x04\x09consumer\x00\x00\x00\x03\x06range\x02m\
            \x00\x00\x00\x00\x00\x00\x00\x09\x02\
            \x02m\x02i\x02c\x03/h\x00\x00\x00\x07\x00\x00\x00\x06\x03su\x02a\x00\x00";
        assert_eq!(GroupMetadata::decode(v4), Ok(group()));
        assert_eq!(GroupMetadata::decode(b"\x00\x05"), Err(RecordDecodeError::UnknownVersion(5)));
    }

    proptest! {
        #[test]
        fn decode_does_not_panic_on_arbitrary_bytes(bytes in proptest::collection::vec(any::<u8>(), 0..120)) {
            let _ = GroupMetadata::decode(&bytes);
        }
    }
}
