//! Basic types shared by all state machines: topics, partitions, producers and markers.

use alloc::sync::Arc;
use core::borrow::Borrow;
use core::fmt;

#[cfg(feature = "protocol")]
use kacrab_protocol::{KafkaString, KafkaUuid};

/// The top 16 bits of the ids of internal requests and their connection. A driver does not reach
/// them, whether it counts up from 0 or down from the maximum.
#[doc(hidden)]
pub const RESERVED_PREFIX: u64 = 0xa000;

/// The id of a request, assigned by the driver and unique within one run of a node. Ids whose top 16
/// bits are `0xa000` are reserved, and the node rejects a request that has one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

impl RequestId {
    /// Returns the id of a request that a node sends to itself.
    #[doc(hidden)]
    pub const fn internal(number: u64) -> Self {
        Self((RESERVED_PREFIX << 48) + number)
    }

    #[doc(hidden)]
    pub const fn is_internal(self) -> bool {
        self.0 >> 48 == RESERVED_PREFIX
    }
}

/// A producer id (pid), or [`NO_PRODUCER_ID`].
pub type ProducerId = i64;
/// A producer epoch, or [`NO_PRODUCER_EPOCH`].
pub type ProducerEpoch = i16;
/// A record offset in a partition.
pub type Offset = i64;

/// The sentinel for a missing producer id, on the wire and in the log.
pub const NO_PRODUCER_ID: ProducerId = -1;
/// The sentinel for a missing producer epoch, on the wire and in the log.
pub const NO_PRODUCER_EPOCH: ProducerEpoch = -1;
/// The sentinel for a missing sequence, on the wire and in the log.
pub const NO_SEQUENCE: i32 = -1;

/// The internal topic that stores transaction state, using Kafka's record schemas.
pub const TRANSACTION_STATE_TOPIC: &str = "__transaction_state";
/// The internal topic that stores committed offsets and groups, using Kafka's record schemas.
pub const CONSUMER_OFFSETS_TOPIC: &str = "__consumer_offsets";
/// The internal topic that stores the delivery state of share groups, using Kafka's record schemas.
pub const SHARE_GROUP_STATE_TOPIC: &str = "__share_group_state";
/// The cluster metadata log. It is not visible to clients as a topic.
pub const METADATA_TOPIC: &str = "__cluster_metadata";

/// A topic's name: cheap to clone, ordered by its bytes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicName(Arc<str>);

impl TopicName {
    /// Returns the name as a string.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns whether this is an internal topic, which only `__admin_client` may write to.
    #[must_use]
    pub fn is_internal(&self) -> bool {
        matches!(
            &*self.0,
            TRANSACTION_STATE_TOPIC | CONSUMER_OFFSETS_TOPIC | SHARE_GROUP_STATE_TOPIC
        )
    }

    /// Converts the name to a wire protocol string.
    #[must_use]
    #[cfg(feature = "protocol")]
    pub fn to_kafka(&self) -> KafkaString {
        KafkaString::from(alloc::string::String::from(&*self.0))
    }
}

impl From<&str> for TopicName {
    fn from(name: &str) -> Self {
        Self(Arc::from(name))
    }
}

impl Borrow<str> for TopicName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for TopicName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for TopicName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A topic id. A recreated topic has the same name but a different id (KIP-516).
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicId(pub u128);

impl TopicId {
    /// The id that Kafka reserves for [`METADATA_TOPIC`].
    pub const METADATA: Self = Self(1);

    /// Converts the id to a wire protocol UUID.
    #[must_use]
    #[cfg(feature = "protocol")]
    pub fn to_kafka(self) -> KafkaUuid {
        KafkaUuid::from_parts((self.0 >> 64) as u64, self.0 as u64)
    }

    /// Returns whether this is the all-zero id, which means "no id".
    #[must_use]
    pub const fn is_zero(self) -> bool {
        self.0 == 0
    }
}

#[cfg(feature = "protocol")]
impl From<KafkaUuid> for TopicId {
    fn from(id: KafkaUuid) -> Self {
        Self(u128::from_be_bytes(id.to_bytes()))
    }
}

impl fmt::Debug for TopicId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

/// A partition identified by topic name, as used by clients and coordinators.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicPartition {
    /// The topic's name.
    pub topic: TopicName,
    /// The partition's index in the topic.
    pub partition: i32,
}

impl TopicPartition {
    /// Creates a topic partition.
    pub fn new(topic: impl Into<TopicName>, partition: i32) -> Self {
        Self { topic: topic.into(), partition }
    }
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

impl fmt::Debug for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

/// A partition identified by topic id, as used by logs, the journal and the node's tables.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct PartitionId {
    /// The topic's id.
    pub topic_id: TopicId,
    /// The partition's index in the topic.
    pub partition: i32,
}

impl PartitionId {
    /// The only partition of the metadata log.
    pub const METADATA: Self = Self { topic_id: TopicId::METADATA, partition: 0 };
}

/// The outcome of a transaction.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum TxnDecision {
    /// The transaction's records become visible.
    Commit,
    /// The transaction's records are never returned to a read_committed consumer.
    Abort,
}

/// A transaction marker, sent by the coordinator and validated by the partition leader (KIP-98,
/// KIP-1228).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct TxnMarker {
    /// The producer whose transaction ends.
    pub producer_id: ProducerId,
    /// The producer epoch. With transaction version 2, it is one higher than the epoch of the data.
    pub producer_epoch: ProducerEpoch,
    /// Commit or abort.
    pub decision: TxnDecision,
    /// The epoch of the coordinator that made the decision. It fences older coordinators.
    pub coordinator_epoch: i32,
    /// The transaction version: 2 selects the strict epoch validation of KIP-1228, 0 and 1 the
    /// legacy validation.
    pub transaction_version: i8,
}

/// The isolation level of a consumer.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum IsolationLevel {
    /// Everything below the high watermark.
    ReadUncommitted,
    /// Everything below the last stable offset, with the list of aborted transactions.
    ReadCommitted,
}

/// Computes Java's `String.hashCode`, which is defined over UTF-16 code units.
fn java_hash(key: &str) -> i32 {
    // Fast path: this is called often, nearly every id is ASCII, and ASCII bytes equal their code
    // units.
    let next = |h: i32, unit: u16| h.wrapping_mul(31).wrapping_add(i32::from(unit));
    if key.is_ascii() {
        let (fours, rest) = key.as_bytes().as_chunks::<4>();
        let next_four = |h: i32, &[a, b, c, d]: &[u8; 4]| {
            let four = |unit: u8, power: i32| i32::from(unit) * power;
            let sum = four(a, 29_791) + four(b, 961) + four(c, 31) + i32::from(d);
            h.wrapping_mul(923_521).wrapping_add(sum)
        };
        let hash = fours.iter().fold(0_i32, next_four);
        rest.iter().fold(hash, |h, &byte| next(h, byte.into()))
    } else {
        key.encode_utf16().fold(0_i32, next)
    }
}

/// Returns the internal topic partition for a group id or transactional id: the absolute value of
/// its hash modulo the partition count. As in Kafka's `Utils.abs`, `i32::MIN` maps to 0.
#[must_use]
pub fn partition_for(key: &str, partitions: i32) -> i32 {
    let hash = java_hash(key);
    let positive = if hash == i32::MIN { 0 } else { hash.abs() };
    positive % partitions.max(1)
}

/// Returns the bucket index of `name` in a Java `HashMap` with at most 12 entries.
#[doc(hidden)]
pub fn java_hash_map_index(name: &str) -> u32 {
    let hash = java_hash(name).cast_unsigned();
    (hash ^ (hash >> 16)) & 15
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ascii_fast_path_matches_bytewise_hash() {
        for length in 0..20 {
            let key: alloc::string::String = "a-transactional-id-z".chars().take(length).collect();
            let next = |h: i32, byte: u8| h.wrapping_mul(31).wrapping_add(i32::from(byte));
            let hash = key.bytes().fold(0, next);
            assert_eq!(partition_for(&key, i32::MAX), hash.abs() % i32::MAX, "{key}");
        }
    }

    #[test]
    fn known_transactional_id_maps_to_partition_23_of_50() {
        assert_eq!(partition_for("u12-txn", 50), 23);
    }

    #[test]
    fn names_sort_in_java_hash_map_order() {
        // The order returned by `new HashMap<>(Map.of(…)).keySet()`.
        let mut names = ["range", "roundrobin", "sticky", "cooperative-sticky"];
        names.sort_by_key(|name| java_hash_map_index(name));
        assert_eq!(names, ["sticky", "range", "roundrobin", "cooperative-sticky"]);
    }

    #[test]
    fn min_integer_hash_maps_to_partition_zero() {
        // "polygenelubricants" is the classic String whose Java hash is Integer.MIN_VALUE.
        assert_eq!(partition_for("polygenelubricants", 50), 0);
    }
}
