//! Reads and appends to the metadata chain, which all brokers write.
//!
//! A broker that loses the race for an object number reads the winning object, applies it and tries
//! the next number. No controller election is needed.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::cluster::bucket::{BucketOp, BucketOutcome, BucketResult};
use crate::cluster::chain::conditional_put::{ConditionalPut, PutStep};
use crate::cluster::chain::envelope::BucketObjectKind;
use crate::cluster::chain::envelope::ObjectHeader;
use crate::cluster::metadata::entry::{self, MetadataEntry};
use crate::cluster::{Backoff, Incarnation, keys};
use crate::time::Timestamp;

/// The maximum number of entries in one object.
const ENTRIES_MAX: usize = 1_000;

/// A broker's reader and writer of the metadata chain.
#[derive(Clone, Debug, Default)]
pub(crate) struct MetadataChain {
    /// The entries to write. An entry tagged with an incarnation is dropped unless that incarnation
    /// is the writer.
    pending: VecDeque<(Option<Incarnation>, MetadataEntry)>,
    writing: Option<MetadataPut>,
    /// Whether an operation is in flight.
    is_busy: bool,
    /// The time of the next poll or retry.
    next_at: Timestamp,
    /// Whether the chain has been read to its end at least once.
    is_current: bool,
    /// Whether a ping has announced a new object since the last poll started.
    is_announced: bool,
    backoff: Backoff,
}

#[derive(Clone, Debug)]
struct MetadataPut {
    put: ConditionalPut,
    writer: Incarnation,
    entries: usize,
}

/// The next object of the chain.
#[derive(Clone, Debug)]
pub(crate) enum MetadataObject {
    /// An object that this broker wrote.
    Own(Incarnation, Vec<MetadataEntry>),
    /// An object that was read from the bucket.
    Fetched(Bytes),
}

impl MetadataChain {
    /// Returns whether the chain has been read to its end at least once.
    pub(crate) const fn is_current(&self) -> bool {
        self.is_current
    }

    /// Returns whether there are no entries to write.
    pub(crate) fn is_idle(&self) -> bool {
        self.pending.is_empty()
    }

    /// Polls without delay, because another broker has announced a new object.
    pub(crate) fn poll_now(&mut self) {
        self.is_announced = true;
        if self.writing.is_none() {
            self.next_at = Timestamp::default();
        }
    }

    /// Queues an entry for writing.
    pub(crate) fn submit(&mut self, entry: MetadataEntry) {
        self.pending.push_back((None, entry));
    }

    /// Queues an entry that only the given incarnation may write.
    pub(crate) fn submit_as(&mut self, incarnation: Incarnation, entry: MetadataEntry) {
        self.pending.push_back((Some(incarnation), entry));
    }

    /// Retains only the queued entries that match the predicate. Entries in flight are always kept,
    /// because they may already be written.
    pub(crate) fn retain(&mut self, mut keeps: impl FnMut(&MetadataEntry) -> bool) {
        let in_flight = self.writing.as_ref().map_or(0, |writing| writing.entries);
        let mut at = 0;
        self.pending.retain(|(_, entry)| {
            at += 1;
            at <= in_flight || keeps(entry)
        });
    }

    /// Returns the next operation for the object with this number, if one is due.
    pub(crate) fn poll_op(
        &mut self,
        now: Timestamp,
        number: u64,
        writer: Incarnation,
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
            return Some(writing.put.op());
        }
        self.pending
            .retain(|(incarnation, _)| incarnation.is_none_or(|incarnation| incarnation == writer));
        if self.is_current && !self.pending.is_empty() {
            let entries = self.pending.len().min(ENTRIES_MAX);
            let content = entry::encode(self.pending.iter().take(entries).map(|(_, entry)| entry));
            let header = ObjectHeader { kind: BucketObjectKind::Metadata, writer, nonce: nonce() };
            let put = ConditionalPut::new(keys::metadata(number), header, alloc::vec![content]);
            let op = put.op();
            self.writing = Some(MetadataPut { put, writer, entries });
            self.is_busy = true;
            return Some(op);
        }
        if self.next_at > now {
            return None;
        }
        (self.is_busy, self.is_announced) = (true, false);
        Some(BucketOp::Get { key: keys::metadata(number) })
    }

    pub(crate) fn next_timeout(&self) -> Option<Timestamp> {
        let waits = self.writing.is_none() && self.is_current && !self.pending.is_empty();
        (!self.is_busy).then(|| if waits { Timestamp::default() } else { self.next_at })
    }

    /// Handles the result of the last operation. Returns either an operation to perform immediately
    /// or the next object of the chain, if any.
    pub(crate) fn on_result(
        &mut self,
        now: Timestamp,
        poll_ms: u64,
        result: BucketResult,
    ) -> (Option<BucketOp>, Option<MetadataObject>) {
        self.is_busy = false;
        let Some(writing) = &mut self.writing else {
            return (None, self.on_poll_result(now, poll_ms, result));
        };
        let object = match writing.put.on_result(now, result) {
            PutStep::Op(op) => {
                self.is_busy = true;
                return (Some(op), None);
            }
            PutStep::RetryAt(at) => {
                self.next_at = at;
                return (None, None);
            }
            PutStep::Won => {
                let entries = self.pending.drain(..writing.entries).map(|(_, entry)| entry);
                MetadataObject::Own(writing.writer, entries.collect())
            }
            PutStep::Lost(bytes) => MetadataObject::Fetched(bytes),
        };
        self.writing = None;
        self.next_at = now;
        (None, Some(object))
    }

    fn on_poll_result(
        &mut self,
        now: Timestamp,
        poll_ms: u64,
        result: BucketResult,
    ) -> Option<MetadataObject> {
        match result {
            Ok(BucketOutcome::Bytes(bytes)) => {
                self.next_at = now;
                self.backoff = Backoff::default();
                Some(MetadataObject::Fetched(bytes))
            }
            Ok(_) => {
                self.is_current = true;
                self.next_at = if self.is_announced { now } else { now.after_ms(poll_ms) };
                self.backoff = Backoff::default();
                None
            }
            Err(_) => {
                self.next_at = self.backoff.next(now);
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
        let mut chain = MetadataChain::default();
        let at = Timestamp(1);
        let op = |chain: &mut MetadataChain, number| {
            chain.poll_op(at, number, Incarnation(2), || 7).unwrap()
        };
        assert_eq!(op(&mut chain, 0), BucketOp::Get { key: keys::metadata(0) });
        chain.on_result(at, POLL_MS, Ok(BucketOutcome::Absent));
        chain.submit(MetadataEntry::ProducerIds { count: 5 });
        assert_eq!(op(&mut chain, 0).key(), keys::metadata(0));
        let (get, _) = chain.on_result(at, POLL_MS, Ok(BucketOutcome::Exists));
        assert_eq!(get, Some(BucketOp::Get { key: keys::metadata(0) }));
        let others = Bytes::from_static(b"another's");
        let (_, object) = chain.on_result(at, POLL_MS, Ok(BucketOutcome::Bytes(others)));
        assert!(matches!(object, Some(MetadataObject::Fetched(_))));
        assert_eq!(op(&mut chain, 1).key(), keys::metadata(1));
        let (_, object) = chain.on_result(at, POLL_MS, Ok(BucketOutcome::Done));
        let Some(MetadataObject::Own(Incarnation(2), entries)) = object else {
            panic!("{object:?}")
        };
        assert_eq!(entries, [MetadataEntry::ProducerIds { count: 5 }]);
        assert!(chain.is_idle());
    }
}
