//! Reads back the objects from which another broker would load this broker's logs, so that damage is
//! found while the logs are still in memory.
//!
//! Layers and log states can outlast any number of checkpoints, so each checkpoint verifies a few
//! ranges of them, in round-robin order. The next checkpoint replaces the checkpoint object and the
//! journal, so those are verified only before a shutdown.
//!
//! A bad read is repeated after a later journal object has been committed. That shows that the broker
//! was not sealed, so garbage collection cannot have deleted the object.

use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet};

use super::size_policy::SizePolicy;
use crate::cluster::bad_reads::{Agreement, BadReads, ReadDigest};
use crate::cluster::chain::envelope::{BucketObjectKind, MISSING, ObjectError};
use crate::cluster::chain::evidence;
use crate::cluster::{BucketOp, Incarnation, keys};
use crate::damage::{Damage, Impact};

/// The number of ranges that each checkpoint verifies.
const RANGES_PER_CHECKPOINT: usize = 8;
/// The maximum number of reads in flight.
const IN_FLIGHT_MAX: usize = 32;

/// One read, and what it must return.
#[derive(Clone, Debug)]
struct Check {
    key: String,
    expected: Expected,
}

#[derive(Clone, Copy, Debug)]
enum Expected {
    /// A range with the checksum of the bytes that were written.
    Range { position: u64, length: u32, crc: u32 },
    /// A journal object. Its own checksum is used, so that a commit does not compute a second one.
    JournalObject { writer: Incarnation, number: u64 },
}

impl Check {
    /// Divides the object of a PUT into ranges.
    fn ranges_of(put: &BucketOp, length: u32) -> Vec<Self> {
        let BucketOp::Create { key, data } = put else { unreachable!("the operation is a PUT") };
        let range = |position, length, crc| Self {
            key: key.clone(),
            expected: Expected::Range { position, length, crc },
        };
        let mut ranges = Vec::new();
        let mut position = 0;
        let mut filled = 0;
        let mut crc = 0;
        for part in data {
            let mut rest = &part[..];
            while !rest.is_empty() {
                if filled == length as usize {
                    ranges.push(range(position, length, crc));
                    position += u64::from(length);
                    filled = 0;
                    crc = 0;
                }
                let (taken, later) = rest.split_at(rest.len().min(length as usize - filled));
                rest = later;
                crc = crc32c::crc32c_append(crc, taken);
                filled += taken.len();
            }
        }
        // The last read is longer than its range, so that it finds bytes after the end of the object.
        ranges.push(range(position, length + 1, crc));
        ranges
    }

    const fn is_written(&self, committed: u64) -> bool {
        match self.expected {
            Expected::Range { .. } => true,
            Expected::JournalObject { number, .. } => number < committed,
        }
    }

    fn op(&self) -> BucketOp {
        let key = self.key.clone();
        match self.expected {
            Expected::Range { position, length, .. } => BucketOp::Read { key, position, length },
            Expected::JournalObject { .. } => BucketOp::Get { key },
        }
    }

    fn verify(&self, bytes: &Bytes) -> Result<(), ObjectError> {
        match self.expected {
            Expected::Range { crc, .. } => {
                if crc32c::crc32c(bytes) != crc {
                    return Err(ObjectError::Corrupt);
                }
            }
            Expected::JournalObject { writer, number } => {
                let (header, _) = evidence::unpack_at(bytes, number, &[BucketObjectKind::Journal])?;
                if header.writer != writer {
                    return Err(ObjectError::Misplaced);
                }
            }
        }
        Ok(())
    }
}

/// The objects that a checkpoint consists of, apart from segments.
#[derive(Clone, Debug, Default)]
pub(crate) struct CheckpointObjects {
    /// The keys of the layers and log states that stay in use, if an earlier checkpoint wrote them.
    kept: ChunkSet<String>,
    /// The ranges of the new layer and log states.
    written: Vec<Check>,
    /// The ranges of the checkpoint object.
    checkpoint: Vec<Check>,
}

impl CheckpointObjects {
    pub(super) fn keep(&mut self, key: &str) {
        if !self.kept.contains(key) {
            self.kept.insert(key.into());
        }
    }

    pub(super) fn add_written(&mut self, put: &BucketOp, policy: &SizePolicy) {
        self.written.extend(Check::ranges_of(put, policy.verified_range_bytes()));
    }

    pub(super) fn set_checkpoint(&mut self, put: &BucketOp, policy: &SizePolicy) {
        self.checkpoint = Check::ranges_of(put, policy.verified_range_bytes());
    }
}

#[derive(Clone, Debug)]
struct Read {
    check: Check,
    /// The earlier reads, if they were bad.
    bad_reads: Option<BadReads>,
}

/// A check whose last read was bad.
#[derive(Clone, Debug)]
struct Suspect {
    check: Check,
    bad_reads: BadReads,
    /// The journal object that must be committed before the next read.
    after_commit: u64,
}

/// Verifies the objects of an incarnation's newest complete checkpoint.
#[derive(Clone, Debug, Default)]
pub(crate) struct Verifier {
    /// The checks in the order of their next read.
    queue: VecDeque<Check>,
    /// The number of checks at the front of the queue that are due.
    due: usize,
    /// The reads in flight, by their ids.
    reads: ChunkMap<u64, Read>,
    last_read: u64,
    suspects: VecDeque<Suspect>,
    /// The ranges of the checkpoint object.
    checkpoint: Vec<Check>,
    /// Whether the broker is shutting down, so that every check is due, but only once.
    is_final_pass: bool,
}

impl Verifier {
    /// Switches to a checkpoint that has completed, and covers the journal below `covers`.
    pub(crate) fn on_checkpoint(&mut self, covers: u64, objects: CheckpointObjects) {
        self.retain(|check| match check.expected {
            Expected::Range { .. } => objects.kept.contains(&check.key),
            Expected::JournalObject { number, .. } => number >= covers,
        });
        self.queue.extend(objects.written);
        if self.is_final_pass {
            self.queue.extend(objects.checkpoint);
        } else {
            self.checkpoint = objects.checkpoint;
            self.due = self.queue.len().min(RANGES_PER_CHECKPOINT);
        }
    }

    /// Makes all checks due, and adds those of the checkpoint object and of these journal objects.
    pub(crate) fn begin_final_pass(&mut self, writer: Incarnation, journal: Range<u64>) {
        self.is_final_pass = true;
        // The bucket may have served these reads before the damage.
        self.queue.extend(core::mem::take(&mut self.reads).into_values().map(|read| read.check));
        self.queue.extend(core::mem::take(&mut self.checkpoint));
        // Time may run out, and the size of the journal is bounded, so it comes first.
        for number in journal.rev() {
            let expected = Expected::JournalObject { writer, number };
            self.queue.push_front(Check { key: keys::journal(writer, number), expected });
        }
    }

    /// Returns whether the final pass has completed.
    pub(crate) fn is_done(&self) -> bool {
        self.queue.is_empty() && self.pending_reads() == 0
    }

    /// Returns the number of reads that are in flight or must be repeated.
    pub(crate) fn pending_reads(&self) -> usize {
        self.reads.len() + self.suspects.len()
    }

    /// Returns whether the result of the read with this id is still needed.
    pub(crate) fn is_reading(&self, id: u64) -> bool {
        self.reads.contains_key(&id)
    }

    /// Returns whether a read waits for the journal object `end`, which has not been started.
    pub(crate) fn needs_journal_object(&self, end: u64) -> bool {
        self.suspects.back().is_some_and(|suspect| suspect.after_commit >= end)
    }

    /// Returns the next read with its id, given that the journal is committed below `committed`.
    pub(crate) fn poll_op(&mut self, committed: u64) -> Option<(u64, BucketOp)> {
        if self.reads.len() >= IN_FLIGHT_MAX {
            return None;
        }
        let suspect = self.suspects.pop_front_if(|suspect| suspect.after_commit < committed);
        let read = if let Some(Suspect { check, bad_reads, .. }) = suspect {
            Read { check, bad_reads: Some(bad_reads) }
        } else if self.due > 0 || self.is_final_pass {
            self.due = self.due.saturating_sub(1);
            let check = self.queue.pop_front_if(|check| check.is_written(committed))?;
            Read { check, bad_reads: None }
        } else {
            return None;
        };
        let op = read.check.op();
        self.last_read += 1;
        self.reads.insert(self.last_read, read);
        Some((self.last_read, op))
    }

    /// Handles the result of a read, which is `None` for a missing object. Returns the damage that it
    /// confirms; that object is not verified again. `journal_end` is the next journal object number.
    pub(crate) fn on_result(
        &mut self,
        id: u64,
        bytes: Option<Bytes>,
        journal_end: u64,
    ) -> Option<Damage> {
        let Read { check, bad_reads } = self.reads.remove(&id)?;
        let problem = match bytes.as_ref().map(|bytes| check.verify(bytes)) {
            Some(Ok(())) => {
                if bad_reads.is_some() {
                    tracing::warn!(
                        object = check.key,
                        "the bucket returned a bad response for an object that is intact"
                    );
                }
                if !self.is_final_pass {
                    self.queue.push_back(check);
                }
                return None;
            }
            Some(Err(error)) => error.problem(),
            None => MISSING.into(),
        };
        let mut bad_reads = bad_reads.unwrap_or_default();
        match bad_reads.add(ReadDigest::of(bytes.as_ref())) {
            Agreement::Confirmed => {
                self.retain(|other| other.key != check.key);
                return Some(Damage::new(check.key, problem, Impact::Recovered));
            }
            Agreement::ReadAgain => {
                self.suspects.push_back(Suspect { check, bad_reads, after_commit: journal_end });
            }
            // It is read again when its turn comes.
            Agreement::Unstable => self.queue.push_back(check),
        }
        None
    }

    fn retain(&mut self, keeps: impl Fn(&Check) -> bool) {
        self.queue.retain(&keeps);
        self.due = self.due.min(self.queue.len());
        self.reads.retain(|_, read| keeps(&read.check));
        self.suspects.retain(|suspect| keeps(&suspect.check));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::logs::shared_object::slice;

    #[test]
    fn ranges_detect_any_changed_byte_and_any_other_length() {
        for size in [7, 8, 9] {
            let object = Bytes::from_iter(1..=size);
            let data = Vec::from([object.slice(..1), Bytes::new(), object.slice(1..)]);
            let checks = Check::ranges_of(&BucketOp::Create { key: "k".into(), data }, 4);
            let passes = |stored: Vec<u8>| {
                let stored = Bytes::from(stored);
                checks.iter().all(|check| {
                    let BucketOp::Read { position, length, .. } = check.op() else { panic!() };
                    check.verify(&slice(&stored, position, length.into())).is_ok()
                })
            };
            assert!(passes(object.to_vec()));
            assert!(!passes([&object[..], &[0]].concat()));
            for at in 0..object.len() {
                let mut changed = object.to_vec();
                changed[at] ^= 1;
                assert!(!passes(changed) && !passes(object[..at].to_vec()), "byte {at}");
            }
        }
    }
}
