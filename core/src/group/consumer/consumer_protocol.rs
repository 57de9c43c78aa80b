//! The consumer protocol embedded in JoinGroup and SyncGroup: Kafka's
//! `ConsumerProtocolSubscription` and `ConsumerProtocolAssignment`, versions 0 to 3. The
//! coordinator needs it for groups that mix both group protocols.

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::{BufMut, Bytes, BytesMut};

use crate::codec::{RecordDecodeError, RecordReader, put_string};
use crate::types::TopicName;

/// Partitions by topic name.
pub(in crate::group) type PartitionsByName = Vec<(TopicName, Vec<i32>)>;

/// A member's subscription and owned partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ConsumerProtocolSubscription {
    pub(super) topics: Vec<TopicName>,
    /// Since version 1.
    pub(super) owned: PartitionsByName,
    /// Since version 3.
    pub(super) rack: Option<Arc<str>>,
}

impl ConsumerProtocolSubscription {
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordDecodeError> {
        let mut reader = RecordReader::new(bytes);
        let version = version(&mut reader)?;
        let topics = array(&mut reader, |reader| reader.string().map(TopicName::from))?;
        nullable_blob(&mut reader)?;
        let owned = if version >= 1 { named(&mut reader)? } else { Vec::new() };
        if version >= 2 {
            // Skip the generation of the owned partitions.
            reader.i32()?;
        }
        let rack = if version >= 3 { reader.nullable_string()? } else { None };
        Ok(Self { topics, owned, rack: rack.filter(|rack| !rack.is_empty()).map(Arc::from) })
    }
}

/// A member's assignment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ConsumerProtocolAssignment {
    pub(super) partitions: PartitionsByName,
    /// Whether a custom assignor attached user data.
    pub(super) has_user_data: bool,
}

impl ConsumerProtocolAssignment {
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordDecodeError> {
        let mut reader = RecordReader::new(bytes);
        version(&mut reader)?;
        let partitions = named(&mut reader)?;
        let has_user_data = nullable_blob(&mut reader)?.is_some_and(|data| !data.is_empty());
        Ok(Self { partitions, has_user_data })
    }

    /// Encodes an assignment in the same version as the member's subscription.
    pub(super) fn encode(partitions: &PartitionsByName, subscription: &[u8]) -> Bytes {
        let version = version(&mut RecordReader::new(subscription)).unwrap_or(0);
        let mut out = BytesMut::new();
        out.put_i16(version);
        put_length(&mut out, partitions.len());
        for (topic, partitions) in partitions {
            put_string(&mut out, topic.as_str());
            put_length(&mut out, partitions.len());
            for partition in partitions {
                out.put_i32(*partition);
            }
        }
        // No user data.
        out.put_i32(-1);
        out.freeze()
    }
}

/// Returns the partitions of an assignment, or none if it cannot be decoded, for example because
/// the client is not a consumer.
pub(in crate::group) fn assigned_partitions(assignment: &[u8]) -> PartitionsByName {
    ConsumerProtocolAssignment::decode(assignment).map(|found| found.partitions).unwrap_or_default()
}

/// Reads the version, capped at 3, since later versions only append fields.
fn version(reader: &mut RecordReader<'_>) -> Result<i16, RecordDecodeError> {
    match reader.i16()? {
        negative @ ..0 => Err(RecordDecodeError::UnknownVersion(i32::from(negative))),
        version => Ok(version.min(3)),
    }
}

/// Reads an array without preallocating, because the length is untrusted.
fn array<T>(
    reader: &mut RecordReader<'_>,
    item: impl Fn(&mut RecordReader<'_>) -> Result<T, RecordDecodeError>,
) -> Result<Vec<T>, RecordDecodeError> {
    let length = reader.i32()?;
    let mut items = Vec::new();
    for _ in 0..length {
        items.push(item(reader)?);
    }
    Ok(items)
}

fn named(reader: &mut RecordReader<'_>) -> Result<PartitionsByName, RecordDecodeError> {
    array(reader, |reader| {
        let topic = TopicName::from(reader.string()?);
        let length = reader.i32()?;
        let partitions = (0..length).map(|_| reader.i32()).collect::<Result<_, _>>()?;
        Ok((topic, partitions))
    })
}

fn nullable_blob<'a>(reader: &mut RecordReader<'a>) -> Result<Option<&'a [u8]>, RecordDecodeError> {
    match usize::try_from(reader.i32()?) {
        Ok(length) => reader.take(length).map(Some),
        Err(_) => Ok(None),
    }
}

fn put_length(out: &mut BytesMut, length: usize) {
    out.put_i32(i32::try_from(length).expect("topic and partition counts fit in an i32"));
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;

    /// Encodes a subscription to topic "t" that owns partition 5.
    fn subscription(version: i16, suffix: &[u8]) -> Vec<u8> {
        let mut bytes = version.to_be_bytes().to_vec();
        bytes.extend([0, 0, 0, 1, 0, 1, b't', 0xff, 0xff, 0xff, 0xff]);
        if version >= 1 {
            bytes.extend([0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 1, 0, 0, 0, 5]);
        }
        bytes.extend(suffix);
        bytes
    }

    #[test]
    fn known_subscription_fields_are_decoded_in_every_version() {
        let (topic, owned) = (TopicName::from("t"), vec![(TopicName::from("t"), vec![5])]);
        let generation = [0, 0, 0, 9];
        let with_rack = |rack: &[u8]| [&generation[..], rack].concat();
        for (version, suffix, owned, rack) in [
            (0, vec![], vec![], None),
            (1, vec![], owned.clone(), None),
            (2, generation.to_vec(), owned.clone(), None),
            (3, with_rack(&[0, 1, b'r']), owned.clone(), Some(Arc::from("r"))),
            (3, with_rack(&[0, 0]), owned.clone(), None),
            (3, with_rack(&[0xff, 0xff]), owned.clone(), None),
            (4, with_rack(&[0, 1, b'r', 1, 2, 3]), owned, Some(Arc::from("r"))),
        ] {
            let read = ConsumerProtocolSubscription::decode(&subscription(version, &suffix));
            assert_eq!(
                read,
                Ok(ConsumerProtocolSubscription { topics: vec![topic.clone()], owned, rack })
            );
        }
        assert!(
            ConsumerProtocolSubscription::decode(&subscription(2, &[])).is_err(),
            "truncated subscription"
        );
        assert!(ConsumerProtocolSubscription::decode(&[0xff, 0xff, 0, 0, 0, 0]).is_err());
    }

    #[test]
    fn assignment_user_data_is_detected() {
        let partitions = vec![(TopicName::from("t"), vec![1, 2])];
        let ours = ConsumerProtocolAssignment::encode(&partitions, &subscription(1, &[]));
        let read =
            |bytes: &[u8]| ConsumerProtocolAssignment::decode(bytes).map(|one| one.has_user_data);
        assert_eq!(
            ConsumerProtocolAssignment::decode(&ours).map(|one| one.partitions),
            Ok(partitions)
        );
        assert_eq!(read(&ours), Ok(false));
        let without = &ours[..ours.len() - 4];
        assert_eq!(read(&[without, &[0, 0, 0, 0]].concat()), Ok(false), "empty user data");
        assert_eq!(read(&[without, &[0, 0, 0, 1, 7]].concat()), Ok(true));
    }
}
