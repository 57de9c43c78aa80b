//! Names of objects.
//!
//! ```text
//! metadata/NUMBER                               the chain that all members write
//! volumes/NUMBER                                a run of that chain as one object
//! lives/LIFE/journal/NUMBER                     the chain of one life of a member
//! lives/LIFE/checkpoint/NUMBER                  what the journal says below that number
//! segments/TOPIC/PARTITION/BASE-EPOCH-NUMBER    batches of one log
//! segments/TOPIC/PARTITION/known-EPOCH-NUMBER   its producers and aborted transactions
//! ```
//!
//! A life begins with two digits that spread: stores share out load by the fronts of names.

use alloc::format;
use alloc::string::String;

use super::Life;
use crate::file::FilePath;
use crate::types::{Offset, PartitionId, TopicId};

/// The folder of a life's objects.
pub(super) fn life(life: Life) -> String {
    let spread = life.0.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 56;
    format!("lives/{spread:02x}-{}", life.0)
}

/// An object of a life's journal.
pub(super) fn journal(of: Life, number: u64) -> String {
    format!("{}/journal/{number:020}", life(of))
}

/// A checkpoint of a life, by the first number that it does not cover.
pub(super) fn checkpoint(of: Life, number: u64) -> String {
    format!("{}/checkpoint/{number:020}", life(of))
}

/// An object of the chain of metadata.
pub(super) fn metadata(number: u64) -> String {
    format!("metadata/{number:020}")
}

/// Batches of a log. `epoch` and `number` belong to whoever wrote them, so nobody else does.
pub(super) fn segment(id: PartitionId, base: Offset, epoch: i32, number: u64) -> String {
    format!("{}/{base:020}-{epoch}-{number}", log(id))
}

/// Before the names of objects where files are named.
const OBJECT: &str = "bucket://";

/// An object with so many bytes of batches, as readers of files name it.
pub(super) fn path(key: &str, bytes: u64) -> FilePath {
    FilePath::from(format!("{OBJECT}{key}#{bytes}"))
}

/// The object that a file's name stands for, and its bytes of batches.
pub(super) fn object(path: &FilePath) -> Option<(&str, u64)> {
    let (key, bytes) = path.as_str().strip_prefix(OBJECT)?.rsplit_once('#')?;
    Some((key, bytes.parse().ok()?))
}

/// What is known of a log, by the leader of this epoch.
pub(super) fn known(id: PartitionId, epoch: i32, number: u64) -> String {
    format!("{}/known-{epoch}-{number}", log(id))
}

/// The epoch of the leader that wrote an object of a log.
pub(super) fn epoch_of(key: &str) -> Option<i32> {
    key.rsplit('-').nth(1)?.parse().ok()
}

/// The folder of a log's objects.
pub(super) fn log(id: PartitionId) -> String {
    format!("{}/{}", topic(id.topic_id), id.partition)
}

/// The folder of a topic's logs.
pub(super) fn topic(id: TopicId) -> String {
    format!("segments/{:032x}", id.0)
}

/// A volume of the metadata.
pub(super) fn volume(number: u64) -> String {
    format!("volumes/{number:020}")
}

/// A name that nobody else uses, to try the bucket with.
pub(super) fn probe(nonce: u128) -> String {
    format!("probes/{nonce:032x}")
}

/// What the names in a life's folder say.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Found {
    /// The newest checkpoint.
    pub(super) checkpoint: Option<u64>,
    /// The first number of its journal that is missing, or was when the names were listed.
    pub(super) end: u64,
}

impl Found {
    /// Whether the life went on behind a number: a seal there is on deleted ground, and none.
    pub(super) fn has_passed(&self, number: u64) -> bool {
        self.checkpoint > Some(number)
    }

    /// Reads the names, ascending, of a life's folder.
    pub(super) fn read(of: Life, keys: &[String]) -> Self {
        let folder = life(of);
        let number = |key: &str, kind: &str| {
            let rest = key.strip_prefix(folder.as_str())?.strip_prefix(kind)?;
            rest.parse::<u64>().ok()
        };
        let checkpoint = keys.iter().filter_map(|key| number(key, "/checkpoint/")).max();
        // What a checkpoint covers was there, and may be deleted.
        let mut end = checkpoint.unwrap_or(0);
        for found in keys.iter().filter_map(|key| number(key, "/journal/")) {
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
    fn the_end_of_a_journal_is_its_first_missing_number_behind_the_checkpoint() {
        let of = Life(7);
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
            keys.push(journal(Life(8), end));
            assert_eq!(Found::read(of, &keys), Found { checkpoint, end }, "{keys:?}");
        }
    }
}
