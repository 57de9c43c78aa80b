//! Evidence about a chain that is stored in the nonce of its objects. It distinguishes the end of a
//! journal from a lost object, and an object from one that was stored under the wrong key.
//!
//! ```text
//! all objects:      low 32 bits of the object number, tag (24 bits)
//! journal objects:  number of earlier uncommitted objects u8, partitions of the previous one u64
//! seals by others:  255, 64 random bits
//! metadata objects: 72 random bits
//! ```
//!
//! Earlier releases write a version 4 UUID as the nonce, which never has the tag, and do not
//! interpret the nonce of another writer.

use bytes::Bytes;

use super::envelope::{self, BucketObjectKind, ObjectError, ObjectHeader};
use crate::types::PartitionId;

/// The maximum number of uncommitted journal objects, which also bounds the number of objects after
/// a seal.
pub(crate) const UNCOMMITTED_MAX: usize = 16;

/// The high nibble of the last byte is where a UUID has its version.
const TAG: u128 = 0x56_44_e1;
const TAG_SHIFT: u32 = 72;
/// The value in place of the number of uncommitted objects if the writer does not know it.
const NO_EVIDENCE: u8 = u8::MAX;

/// A Bloom filter of the partitions that a journal object changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PartitionFilter(u64);

impl PartitionFilter {
    pub(crate) fn of(partitions: impl IntoIterator<Item = PartitionId>) -> Self {
        Self(partitions.into_iter().fold(0, |filter, id| filter | Self::bits(id)))
    }

    /// Returns `false` only if the partition is certainly not in the filter.
    pub(crate) fn may_contain(self, id: PartitionId) -> bool {
        self.0 & Self::bits(id) == Self::bits(id)
    }

    /// Returns one bit in each half. The hash is part of the format. Up to 32 consecutive
    /// partitions of a topic get distinct bits.
    fn bits(id: PartitionId) -> u64 {
        let topic = crc32c::crc32c(&id.topic_id.0.to_be_bytes());
        let partition = id.partition.cast_unsigned();
        let low = topic.wrapping_add(partition) % 32;
        let high = (topic >> 8).wrapping_add(partition).wrapping_add(partition / 32) % 32;
        1 << low | 1 << (32 + high)
    }
}

/// What the writer of a journal object knew about the objects before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct JournalEvidence {
    /// All objects below this number were committed.
    pub(crate) committed: u64,
    /// The partitions that the previous object changes.
    pub(crate) previous: PartitionFilter,
}

impl JournalEvidence {
    /// Returns the nonce of the journal object with this number. It need not be random, because
    /// other brokers write only seals to a journal.
    pub(crate) fn nonce(self, number: u64) -> u128 {
        let lag = u8::try_from(number - self.committed).expect("few objects are uncommitted");
        with_number(u128::from(lag) << 64 | u128::from(self.previous.0), number)
    }

    /// Decodes the nonce of a journal object. Returns `None` if it has no evidence.
    pub(crate) fn decode(nonce: u128, number: u64) -> Option<Self> {
        let lag = Some(nonce.to_be_bytes()[7]).filter(|lag| *lag != NO_EVIDENCE)?;
        let previous = PartitionFilter(u64::try_from(nonce & u128::from(u64::MAX)).ok()?);
        let committed = number.checked_sub(lag.into())?;
        (with_number(nonce, number) == nonce).then_some(Self { committed, previous })
    }
}

/// Replaces the high bits of a nonce with an object number and the tag.
pub(crate) fn with_number(nonce: u128, number: u64) -> u128 {
    (u128::from(number) << 24 | TAG) << TAG_SHIFT | nonce & ((1 << TAG_SHIFT) - 1)
}

/// Returns the nonce of a seal that another broker writes under `number`.
pub(crate) fn seal_nonce(random: u128, number: u64) -> u128 {
    with_number(random | u128::from(NO_EVIDENCE) << 64, number)
}

/// Verifies that `bytes` is an object of one of the given kinds that was written under `number`,
/// and splits it into its header and content.
pub(crate) fn unpack_at(
    bytes: &Bytes,
    number: u64,
    kinds: &[BucketObjectKind],
) -> Result<(ObjectHeader, Bytes), ObjectError> {
    let (header, content) = envelope::unpack(bytes)?;
    let has_number = header.nonce >> TAG_SHIFT & 0xff_ffff == TAG;
    let is_misplaced = has_number && with_number(header.nonce, number) != header.nonce;
    if is_misplaced || !kinds.contains(&header.kind) {
        return Err(ObjectError::Misplaced);
    }
    Ok((header, content))
}

/// Verifies the journal object or seal with this number.
pub(crate) fn unpack_journal(
    bytes: &Bytes,
    number: u64,
) -> Result<(ObjectHeader, Bytes), ObjectError> {
    unpack_at(bytes, number, &[BucketObjectKind::Journal, BucketObjectKind::Seal])
}

/// Returns the number below which all objects of a journal have existed, given that the object
/// `number` exists. `header` is `None` if that object is unreadable.
pub(crate) fn written_below(number: u64, header: Option<ObjectHeader>) -> u64 {
    match header {
        Some(header) if header.kind == BucketObjectKind::Seal => number,
        _ => header
            .and_then(|header| JournalEvidence::decode(header.nonce, number))
            .map_or((number + 1).saturating_sub(UNCOMMITTED_MAX as u64), |it| it.committed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id_generator::IdGenerator;
    use crate::types::TopicId;

    fn partition(partition: i32) -> PartitionId {
        PartitionId { topic_id: TopicId(7), partition }
    }

    #[test]
    fn evidence_round_trips_only_at_its_own_number() {
        let previous = PartitionFilter::of([partition(1)]);
        let evidence = JournalEvidence { committed: (1 << 40) - 15, previous };
        let nonce = evidence.nonce(1 << 40);
        assert_eq!(JournalEvidence::decode(nonce, 1 << 40), Some(evidence));
        assert_eq!(JournalEvidence::decode(nonce, (1 << 40) + 1), None);
    }

    #[test]
    fn nonce_of_an_earlier_release_never_has_the_tag() {
        let version = |nonce: u128| nonce >> 76 & 0xf;
        assert_ne!(version(IdGenerator::new(1).next_id().0), version(with_number(0, 0)));
    }

    #[test]
    fn filter_distinguishes_the_partitions_of_a_topic() {
        let filter = PartitionFilter::of([partition(3)]);
        assert!((0..1_024).filter(|at| filter.may_contain(partition(*at))).eq([3]));
    }
}
