//! Object keys.
//!
//! ```text
//! metadata/NUMBER                               the metadata chain, written by all brokers
//! metadata/NUMBER.copy                          a second copy of a metadata object
//! snapshots/NUMBER                              the state after the metadata objects below NUMBER
//! volumes/NUMBER                                a bundle of consecutive metadata objects
//! lives/INCARNATION/journal/NUMBER              the journal of one broker incarnation
//! lives/INCARNATION/checkpoint/NUMBER           a checkpoint of that journal below NUMBER
//! segments/TOPIC/PARTITION/BASE-EPOCH-NUMBER    a remote segment
//! segments/TOPIC/PARTITION/known-EPOCH-NUMBER   a log's producers and aborted transactions
//! segments/shared/INCARNATION/NUMBER            segments, states or entries of several logs
//! probes/NONCE                                  a temporary object that tests conditional PUTs
//! quarantine/KEY.CRC                            an object that a repair has replaced
//! ```
//!
//! `INCARNATION` starts with two hex digits of a hash, because object stores partition load by key
//! prefix.

use alloc::format;
use alloc::string::String;

use verdict_collections::ChunkSet;

use super::Incarnation;
use crate::types::{Offset, PartitionId, TopicId};

/// The digits of a `NUMBER`, so that keys sort like their numbers.
const NUMBER_WIDTH: usize = 20;

/// The key prefix of all incarnations.
pub(crate) const INCARNATIONS: &str = "lives";
/// The key prefix of all shared objects.
pub(crate) const SHARED: &str = "segments/shared";
/// The key prefix of the metadata chain.
pub(crate) const METADATA: &str = "metadata";
/// The key prefix of the metadata snapshots.
pub(crate) const SNAPSHOTS: &str = "snapshots";
/// The key prefix of the metadata bundles.
pub(super) const BUNDLES: &str = "volumes";
/// The key prefix of the objects with which starting brokers test conditional PUTs.
pub const PROBES: &str = "probes";
/// The start of the keys with which a joining broker tests the journal bucket. They are stored there.
pub(super) const JOURNAL_PROBES: &str = "probes/journal-";
/// The key of the object that `verdict retire` creates.
pub const RETIRED_KEY: &str = "verdict-retired";
/// The key prefix of the objects that a repair has replaced. Brokers do not access them.
pub(super) const QUARANTINE: &str = "quarantine";

/// Returns the key prefix of an incarnation's objects.
pub(crate) fn incarnation(life: Incarnation) -> String {
    hashed(INCARNATIONS, life)
}

/// Returns `prefix/INCARNATION`.
fn hashed(prefix: &str, Incarnation(number): Incarnation) -> String {
    let hash = (number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 56) as usize;
    let mut key = String::with_capacity(64) + prefix + "/";
    key.extend([hash >> 4, hash & 15].map(|digit| char::from(b"0123456789abcdef"[digit])));
    key.push('-');
    push_number(&mut key, number, 1);
    key
}

/// Appends a number with at least `width` digits. Brokers write and poll keys all the time, and `format!` is slow.
fn push_number(key: &mut String, mut number: u64, width: usize) {
    let mut digits = [b'0'; NUMBER_WIDTH];
    let mut start = NUMBER_WIDTH;
    while number > 0 {
        start -= 1;
        digits[start] += (number % 10) as u8;
        number /= 10;
    }
    key.push_str(
        core::str::from_utf8(&digits[start.min(NUMBER_WIDTH - width)..]).expect("digits are ASCII"),
    );
}

/// Returns `prefix/NUMBER`.
fn numbered(prefix: impl Into<String>, number: u64) -> String {
    let mut key = prefix.into();
    key.reserve(1 + NUMBER_WIDTH);
    key.push('/');
    push_number(&mut key, number, NUMBER_WIDTH);
    key
}

/// Returns the incarnation that an object belongs to.
pub(crate) fn incarnation_of(key: &str) -> Option<Incarnation> {
    let (_, number) = key.strip_prefix(INCARNATIONS)?.split('/').nth(1)?.split_once('-')?;
    number.parse().ok().map(Incarnation)
}

/// Returns the numbers of the journal objects among the keys of an incarnation.
pub(super) fn journal_numbers(of: Incarnation, keys: &[String]) -> ChunkSet<u64> {
    numbers(&format!("{}/journal", incarnation(of)), keys)
}

/// Returns the numbers of the checkpoints among the keys of an incarnation.
pub(super) fn checkpoint_numbers(of: Incarnation, keys: &[String]) -> ChunkSet<u64> {
    numbers(&format!("{}/checkpoint", incarnation(of)), keys)
}

/// Returns the numbers of the keys that have the form `prefix/NUMBER`.
pub(crate) fn numbers(prefix: &str, keys: &[String]) -> ChunkSet<u64> {
    keys.iter()
        .filter_map(|key| key.strip_prefix(prefix)?.strip_prefix('/')?.parse().ok())
        .collect()
}

/// Returns the key of a journal object.
pub(crate) fn journal(of: Incarnation, number: u64) -> String {
    numbered(incarnation(of) + "/journal", number)
}

/// Returns the key of a checkpoint, which is named after the first journal object that it does not
/// cover.
pub(crate) fn checkpoint(of: Incarnation, number: u64) -> String {
    numbered(incarnation(of) + "/checkpoint", number)
}

/// Returns the key of a checkpoint, or that of the first journal object if there is none.
pub(crate) fn base(of: Incarnation, newest_checkpoint: Option<u64>) -> String {
    newest_checkpoint.map_or_else(|| journal(of, 0), |number| checkpoint(of, number))
}

/// Returns the key of a metadata object.
pub(crate) fn metadata(number: u64) -> String {
    numbered(METADATA, number)
}

/// Returns the key of the second copy of a metadata object.
pub(crate) fn metadata_copy(number: u64) -> String {
    metadata(number) + ".copy"
}

/// Returns the key of a remote segment. `epoch` and `number` are specific to the writer, so no
/// other broker writes this key.
pub(crate) fn segment(id: PartitionId, base: Offset, epoch: i32, number: u64) -> String {
    format!("{}/{base:020}-{epoch}-{number}", log(id))
}

/// The parts of a remote segment's key that follow the prefix of its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentName {
    pub(crate) base: Offset,
    pub(crate) epoch: i32,
    pub(crate) number: u64,
}

impl SegmentName {
    /// Parses a key. Returns `None` if it is not that of a remote segment.
    pub(crate) fn parse(key: &str) -> Option<Self> {
        let (base, rest) = key.rsplit('/').next()?.split_once('-')?;
        let (epoch, number) = rest.split_once('-')?;
        Some(Self {
            base: base.parse().ok()?,
            epoch: epoch.parse().ok()?,
            number: number.parse().ok()?,
        })
    }
}

/// Returns the key under which a repair keeps this content of an object.
pub(super) fn quarantined(key: &str, content: &[u8]) -> String {
    format!("{QUARANTINE}/{key}.{:08x}", crc32c::crc32c(content))
}

/// Identifies an object that holds data of several logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SharedObjectId {
    /// The incarnation that wrote the object.
    pub(crate) owner: Incarnation,
    /// A number that is unique for that incarnation, starting at 1.
    pub(crate) number: u64,
}

impl SharedObjectId {
    pub(crate) fn key(self) -> String {
        numbered(hashed(SHARED, self.owner), self.number)
    }

    /// Parses a key. Returns `None` if it is not that of a shared object.
    pub(crate) fn parse(key: &str) -> Option<Self> {
        let (owner, number) = key.strip_prefix(SHARED)?.strip_prefix('/')?.split_once('/')?;
        let owner = Incarnation(owner.split_once('-')?.1.parse().ok()?);
        Some(Self { owner, number: number.parse().ok()? })
    }
}

/// Returns the epoch of the leader that wrote an object of a log.
pub(super) fn epoch_of(key: &str) -> Option<i32> {
    key.rsplit('-').nth(1)?.parse().ok()
}

/// Returns the key prefix of a log's objects.
pub(crate) fn log(id: PartitionId) -> String {
    format!("{}/{}", topic(id.topic_id), id.partition)
}

/// Returns the key prefix of a topic's logs.
pub(super) fn topic(id: TopicId) -> String {
    format!("segments/{:032x}", id.0)
}

/// Returns the key of a metadata snapshot, which is named after the first object that it does not
/// cover.
pub(crate) fn snapshot(number: u64) -> String {
    numbered(SNAPSHOTS, number)
}

/// Returns the key of a metadata bundle.
pub(crate) fn bundle(number: u64) -> String {
    numbered(BUNDLES, number)
}

/// Returns a unique key for probing the bucket.
pub(crate) fn probe(nonce: u128) -> String {
    format!("{PROBES}/{nonce:032x}")
}

/// The state of an incarnation's journal, derived from a LIST of its prefix.
///
/// A LIST returns only the keys that exist from its start to its end for certain, so it can miss
/// every checkpoint of a running broker. It has not if [`JournalListing::base_key`] still exists
/// after the LIST, because a broker deletes its first object and its checkpoints in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct JournalListing {
    /// The newest checkpoint.
    pub(crate) checkpoint: Option<u64>,
    /// The first journal object number that was missing at the time of the LIST.
    pub(crate) end: u64,
}

impl JournalListing {
    /// Returns whether a checkpoint covers `number`. If so, the original object was deleted, and a
    /// seal at that number is invalid.
    pub(crate) fn is_checkpointed(&self, number: u64) -> bool {
        self.checkpoint > Some(number)
    }

    /// Returns the key of the object from which the listed journal is read.
    pub(crate) fn base_key(&self, of: Incarnation) -> String {
        base(of, self.checkpoint)
    }

    /// Parses the keys under an incarnation's prefix.
    pub(crate) fn parse(of: Incarnation, keys: &[String]) -> Self {
        let checkpoint = checkpoint_numbers(of, keys).last().copied();
        // The objects that a checkpoint covers existed, but may have been deleted.
        let mut end = checkpoint.unwrap_or(0);
        for found in journal_numbers(of, keys) {
            if found == end {
                end += 1;
            }
        }
        Self { checkpoint, end }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    #[test]
    fn journal_ends_at_first_missing_object_after_checkpoint() {
        let of = Incarnation(7);
        for (checkpoints, numbers, checkpoint, end) in [
            (&[][..], &[][..], None, 0),
            (&[], &[0, 1, 2], None, 3),
            (&[], &[0, 2, 3], None, 1),
            (&[], &[1, 2], None, 0),
            (&[4], &[1, 2, 4, 5, 7], Some(4), 6),
            (&[2, 9], &[3, 4], Some(9), 9),
        ] {
            let mut keys: Vec<_> =
                checkpoints.iter().map(|at| super::checkpoint(of, *at)).collect();
            keys.extend(numbers.iter().map(|at| journal(of, *at)));
            keys.push(journal(Incarnation(8), end));
            assert_eq!(
                JournalListing::parse(of, &keys),
                JournalListing { checkpoint, end },
                "{keys:?}"
            );
        }
    }

    #[test]
    fn numbers_of_every_length_have_20_digits() {
        let powers = (0..20).map(|exponent| 10_u64.pow(exponent));
        for number in powers.flat_map(|power| [power - 1, power]).chain([u64::MAX]) {
            assert_eq!(metadata(number), format!("metadata/{number:020}"));
        }
    }
}
