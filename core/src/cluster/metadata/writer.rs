//! Reads and appends to the metadata chain, which all brokers write.
//!
//! A broker that loses the race for an object number reads the winning object, applies it and tries
//! the next number. No controller election is needed.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::cluster::bucket::{BucketOp, BucketOutcome, BucketResult};
use crate::cluster::chain::creation::{Creation, Next};
use crate::cluster::chain::object::Kind;
use crate::cluster::metadata::entry::{self, Entry};
use crate::cluster::{Life, Pause, keys};
use crate::time::Timestamp;

/// The maximum number of entries in one object.
const ENTRIES_MAX: usize = 1_000;

/// A broker's reader and writer of the metadata chain.
#[derive(Clone, Debug, Default)]
pub(crate) struct Metadata {
    /// The entries to write. An entry tagged with an incarnation is dropped unless that incarnation
    /// is the writer.
    wishes: VecDeque<(Option<Life>, Entry)>,
    writing: Option<Writing>,
    /// Whether an operation is in flight.
    is_busy: bool,
    /// The time of the next poll or retry.
    next_at: Timestamp,
    /// Whether the chain has been read to its end at least once.
    is_current: bool,
    /// Whether a ping has announced a new object since the last poll started.
    is_told: bool,
    pause: Pause,
}

#[derive(Clone, Debug)]
struct Writing {
    creation: Creation,
    writer: Life,
    entries: usize,
}

/// The next object of the chain.
#[derive(Clone, Debug)]
pub(crate) enum Object {
    /// An object that this broker wrote.
    Own(Life, Vec<Entry>),
    /// An object that was read from the bucket.
    Others(Bytes),
}

impl Metadata {
    /// Returns whether the chain has been read to its end at least once.
    pub(crate) const fn is_current(&self) -> bool {
        self.is_current
    }

    /// Returns whether there are no entries to write.
    pub(crate) fn is_idle(&self) -> bool {
        self.wishes.is_empty()
    }

    /// Polls without delay, because another broker has announced a new object.
    pub(crate) fn look_at_once(&mut self) {
        self.is_told = true;
        if self.writing.is_none() {
            self.next_at = Timestamp::default();
        }
    }

    /// Queues an entry for writing.
    pub(crate) fn wish(&mut self, entry: Entry) {
        self.wishes.push_back((None, entry));
    }

    /// Queues an entry that only the given incarnation may write.
    pub(crate) fn wish_as(&mut self, life: Life, entry: Entry) {
        self.wishes.push_back((Some(life), entry));
    }

    /// Retains only the queued entries that match the predicate. Entries in flight are always kept,
    /// because they may already be written.
    pub(crate) fn keep(&mut self, mut keeps: impl FnMut(&Entry) -> bool) {
        let on_the_way = self.writing.as_ref().map_or(0, |writing| writing.entries);
        let mut at = 0;
        self.wishes.retain(|(_, entry)| {
            at += 1;
            at <= on_the_way || keeps(entry)
        });
    }

    /// Returns the next operation for the object with this number, if one is due.
    pub(crate) fn op(
        &mut self,
        now: Timestamp,
        number: u64,
        writer: Life,
        nonce: impl FnOnce() -> u128,
    ) -> Option<BucketOp> {
        if self.is_busy {
            return None;
        }
        if let Some(writing) = &self.writing {
            if self.next_at > now {
                return None;
            }
            self.is_busy = true;
            return Some(writing.creation.op());
        }
        self.wishes.retain(|(life, _)| life.is_none_or(|life| life == writer));
        if self.is_current && !self.wishes.is_empty() {
            let entries = self.wishes.len().min(ENTRIES_MAX);
            let content = entry::encode(self.wishes.iter().take(entries).map(|(_, entry)| entry));
            let stamp = (Kind::Metadata, writer, nonce());
            let creation = Creation::new(keys::metadata(number), stamp, alloc::vec![content]);
            let op = creation.op();
            self.writing = Some(Writing { creation, writer, entries });
            self.is_busy = true;
            return Some(op);
        }
        if self.next_at > now {
            return None;
        }
        (self.is_busy, self.is_told) = (true, false);
        Some(BucketOp::Get { key: keys::metadata(number) })
    }

    pub(crate) fn next_timeout(&self) -> Option<Timestamp> {
        let waits = self.writing.is_none() && self.is_current && !self.wishes.is_empty();
        (!self.is_busy).then(|| if waits { Timestamp::default() } else { self.next_at })
    }

    /// Handles the result of the last operation. Returns either an operation to perform immediately
    /// or the next object of the chain, if any.
    pub(crate) fn answered(
        &mut self,
        now: Timestamp,
        poll_ms: u64,
        result: BucketResult,
    ) -> (Option<BucketOp>, Option<Object>) {
        self.is_busy = false;
        let Some(writing) = &mut self.writing else {
            return (None, self.read(now, poll_ms, result));
        };
        let object = match writing.creation.answered(now, result) {
            Next::Op(op) => {
                self.is_busy = true;
                return (Some(op), None);
            }
            Next::Later(at) => {
                self.next_at = at;
                return (None, None);
            }
            Next::Own => {
                let entries = self.wishes.drain(..writing.entries).map(|(_, entry)| entry);
                Object::Own(writing.writer, entries.collect())
            }
            Next::Others(bytes) => Object::Others(bytes),
        };
        self.writing = None;
        self.next_at = now;
        (None, Some(object))
    }

    fn read(&mut self, now: Timestamp, poll_ms: u64, result: BucketResult) -> Option<Object> {
        match result {
            Ok(BucketOutcome::Bytes(bytes)) => {
                self.next_at = now;
                self.pause = Pause::default();
                Some(Object::Others(bytes))
            }
            Ok(_) => {
                self.is_current = true;
                self.next_at = if self.is_told { now } else { now.after_ms(poll_ms) };
                self.pause = Pause::default();
                None
            }
            Err(_) => {
                self.next_at = self.pause.next(now);
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLL_MS: u64 = 100;

    #[test]
    fn writer_that_loses_a_race_reads_the_winner_and_retries() {
        let mut chain = Metadata::default();
        let at = Timestamp(1);
        let op = |chain: &mut Metadata, number| chain.op(at, number, Life(2), || 7).unwrap();
        assert_eq!(op(&mut chain, 0), BucketOp::Get { key: keys::metadata(0) });
        chain.answered(at, POLL_MS, Ok(BucketOutcome::Absent));
        chain.wish(Entry::ProducerIds { count: 5 });
        assert_eq!(op(&mut chain, 0).key(), keys::metadata(0));
        let (get, _) = chain.answered(at, POLL_MS, Ok(BucketOutcome::Exists));
        assert_eq!(get, Some(BucketOp::Get { key: keys::metadata(0) }));
        let others = Bytes::from_static(b"another's");
        let (_, object) = chain.answered(at, POLL_MS, Ok(BucketOutcome::Bytes(others)));
        assert!(matches!(object, Some(Object::Others(_))));
        assert_eq!(op(&mut chain, 1).key(), keys::metadata(1));
        let (_, object) = chain.answered(at, POLL_MS, Ok(BucketOutcome::Done));
        let Some(Object::Own(Life(2), entries)) = object else { panic!("{object:?}") };
        assert_eq!(entries, [Entry::ProducerIds { count: 5 }]);
        assert!(chain.is_idle());
    }
}
