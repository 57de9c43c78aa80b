//! The chain that all members write: reads what others wrote, and adds what this one wishes.
//!
//! Whoever loses the race for a number reads what won, applies it, and tries the next number. So
//! there is nobody to elect.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::cluster::bucket::{BucketOp, BucketOutcome, BucketResult};
use crate::cluster::chain::creation::{Creation, Next};
use crate::cluster::chain::object::Kind;
use crate::cluster::metadata::entry::{self, Entry};
use crate::cluster::{Life, Pause, keys};
use crate::time::Timestamp;

/// Entries in one object at most.
const ENTRIES_MAX: usize = 1_000;

/// A member's side of the chain.
#[derive(Clone, Debug, Default)]
pub(crate) struct Metadata {
    /// What is to be written, and the life it is about, if it is about the writer's own.
    wishes: VecDeque<(Option<Life>, Entry)>,
    writing: Option<Writing>,
    /// An operation is under way.
    is_busy: bool,
    /// When to look for what others wrote, or to try again.
    next_at: Timestamp,
    /// The chain was read to its end once.
    is_current: bool,
    /// Somebody has told of an object since the last look began.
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
    /// Ours.
    Own(Life, Vec<Entry>),
    /// Another's.
    Others(Bytes),
}

impl Metadata {
    /// Whether all that was there when the last operation ended was read.
    pub(crate) const fn is_current(&self) -> bool {
        self.is_current
    }

    /// Whether nothing is to be written.
    pub(crate) fn is_idle(&self) -> bool {
        self.wishes.is_empty()
    }

    /// Somebody says that there is more.
    pub(crate) fn look_at_once(&mut self) {
        self.is_told = true;
        if self.writing.is_none() {
            self.next_at = Timestamp::default();
        }
    }

    /// Adds an entry to what is to be written.
    pub(crate) fn wish(&mut self, entry: Entry) {
        self.wishes.push_back((None, entry));
    }

    /// The same, of an entry that only this life may write.
    pub(crate) fn wish_as(&mut self, life: Life, entry: Entry) {
        self.wishes.push_back((Some(life), entry));
    }

    /// Takes back what is not to be written any more. What is on its way stays: it may be there.
    pub(crate) fn keep(&mut self, mut keeps: impl FnMut(&Entry) -> bool) {
        let on_the_way = self.writing.as_ref().map_or(0, |writing| writing.entries);
        let mut at = 0;
        self.wishes.retain(|(_, entry)| {
            at += 1;
            at <= on_the_way || keeps(entry)
        });
    }

    /// The next operation, for the object of this number.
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

    /// Takes the answer to the last operation: what is to be done next, if it is at once, or the next
    /// object.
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
    fn who_loses_the_race_for_a_number_reads_what_won_and_tries_the_next() {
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
