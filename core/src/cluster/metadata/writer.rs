//! Reads and appends to the metadata chain, which all brokers write.
//!
//! A broker that loses the race for an object number reads the winning object, applies it and tries
//! the next number. No controller election is needed.
//!
//! Before each PUT the broker reads the copy of that object. If the object was written and then
//! lost, the PUT would succeed and create a second history.
//!
//! The loser of a race starts the next one later than its winner, so a busy broker would win them all.
//! Such a broker therefore delays its admin changes at every [`ROUND_OBJECTS`]th number, until another
//! broker has had the time to take it. At every second of these numbers, all brokers delay their admin changes,
//! or several busy ones could take turns. This also serves a broker that has not joined yet.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::cluster::bad_reads::{Agreement, BadReads, ReadDigest};
use crate::cluster::bucket::{BucketOp, BucketOutcome, BucketResult};
use crate::cluster::chain::conditional_put::{ConditionalPut, PutStep};
use crate::cluster::chain::envelope::BucketObjectKind;
use crate::cluster::chain::envelope::{MISSING, ObjectHeader};
use crate::cluster::chain::evidence;
use crate::cluster::metadata::entry::{self, MetadataEntry};
use crate::cluster::metadata::lookup::{self, LookupResult, LookupStep, VerifiedObject};
use crate::cluster::{Backoff, Incarnation, keys};
use crate::damage::Damage;
use crate::time::Timestamp;

/// The maximum number of entries in one object.
const ENTRIES_MAX: usize = 1_000;
const ROUND_OBJECTS: u64 = 8;
/// A broker is busy if it has written this many objects with admin changes in one round.
const BUSY_OBJECTS: u32 = 2;
/// The delay, as a multiple of the duration of a write. Another broker may have to lose a race, and to
/// read two objects, before its own write.
const YIELD_WRITES: u64 = 4;
const YIELD_MS_MAX: u64 = 2_000;

/// A broker's reader and writer of the metadata chain.
#[derive(Clone, Debug, Default)]
pub(crate) struct MetadataChain {
    /// The entries to write. An entry tagged with an incarnation is dropped unless that incarnation
    /// is the writer.
    pending: VecDeque<(Option<Incarnation>, MetadataEntry)>,
    writing: Option<MetadataPut>,
    reading: Option<MetadataRead>,
    /// Whether the next object was just found to have no copy, so that it may be written.
    may_write: bool,
    /// The objects below this number are known to have existed.
    expected_end: u64,
    /// A time at which the chain had no objects other than those that have been read.
    read_to_end_at: Timestamp,
    /// Whether an operation is in flight.
    is_busy: bool,
    /// The time of the next poll or retry.
    next_at: Timestamp,
    /// Whether the chain has been read to its end at least once.
    is_current: bool,
    /// Whether a ping has announced a new object since the last poll started.
    is_announced: bool,
    backoff: Backoff,
    round: WriteRound,
    written_at: Option<Timestamp>,
}

/// This broker's admin changes in the current round of [`ROUND_OBJECTS`] objects.
#[derive(Clone, Copy, Debug, Default)]
struct WriteRound {
    objects: u32,
    /// The start of the read that precedes the latest PUT.
    write_started_at: Timestamp,
    write_ms: u64,
    /// The time before which the next object is left to other brokers.
    yield_until: Timestamp,
}

impl WriteRound {
    fn on_object(&mut self, now: Timestamp, number: u64, object: &MetadataObject) {
        if let MetadataObject::Own(_, _, entries) = object
            && entries.iter().any(is_admin_change)
        {
            self.objects += 1;
        }
        self.yield_until = Timestamp::default();
        let next = number + 1;
        if !next.is_multiple_of(ROUND_OBJECTS) {
            return;
        }
        if core::mem::take(&mut self.objects) >= BUSY_OBJECTS
            || next.is_multiple_of(2 * ROUND_OBJECTS)
        {
            self.yield_until = now.after_ms((YIELD_WRITES * self.write_ms).min(YIELD_MS_MAX));
        }
    }
}

const fn is_admin_change(entry: &MetadataEntry) -> bool {
    matches!(entry, MetadataEntry::Records { .. })
}

#[derive(Clone, Debug)]
struct MetadataPut {
    put: ConditionalPut,
    writer: Incarnation,
    entries: usize,
}

/// A lookup of the next object.
#[derive(Clone, Debug)]
struct MetadataRead {
    step: LookupStep,
    started_at: Timestamp,
    /// Whether the object was known to have existed when the lookup started.
    is_expected: bool,
    /// Whether the lookup precedes a PUT.
    is_for_write: bool,
    bad_reads: BadReads,
}

/// The next object of the chain.
#[derive(Clone, Debug)]
pub(crate) enum MetadataObject {
    /// An object that this broker wrote, with its writer and entries.
    Own(Bytes, Incarnation, Vec<MetadataEntry>),
    /// An object that was read from the bucket. If the damage is set, its copy was read.
    Fetched(VerifiedObject, Option<Damage>),
    /// The object has existed but cannot be read.
    Lost(Damage),
}

impl MetadataChain {
    /// Returns whether the chain has been read to its end at least once.
    pub(crate) const fn is_current(&self) -> bool {
        self.is_current
    }

    /// Returns a time at which the chain had no objects other than those that have been read.
    pub(crate) const fn read_to_end_at(&self) -> Timestamp {
        self.read_to_end_at
    }

    /// Records that an object is known to have existed, and reads the chain to its end again.
    pub(crate) fn expect_object(&mut self, number: u64) {
        self.expected_end = self.expected_end.max(number + 1);
        self.is_current = false;
        self.poll_now();
    }

    /// Returns when this broker last wrote an object.
    pub(crate) const fn written_at(&self) -> Option<Timestamp> {
        self.written_at
    }

    /// Returns whether there are no entries to write.
    pub(crate) fn is_idle(&self) -> bool {
        self.pending.is_empty()
    }

    /// Polls without delay, because another broker has announced a new object.
    pub(crate) fn poll_now(&mut self) {
        self.is_announced = true;
        if self.writing.is_none() && self.reading.is_none() {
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
        let unfinished = match &self.writing {
            Some(writing) => Some(writing.put.op()),
            None => self.reading.as_ref().map(|reading| reading.step.op(number)),
        };
        if let Some(op) = unfinished {
            if self.next_at > now {
                return None;
            }
            self.is_busy = true;
            return Some(op);
        }
        self.pending
            .retain(|(incarnation, _)| incarnation.is_none_or(|incarnation| incarnation == writer));
        let is_for_write = self.write_at().is_some_and(|at| at <= now);
        // A conditional PUT also succeeds if the object was written and then lost. Its redundant copy
        // would show that, so a write must directly follow the read that found no copy.
        let may_write = core::mem::take(&mut self.may_write);
        if may_write && is_for_write {
            let entries = self.pending.len().min(ENTRIES_MAX);
            let content = entry::encode(self.pending.iter().take(entries).map(|(_, entry)| entry));
            let nonce = evidence::with_number(nonce(), number);
            let header = ObjectHeader { kind: BucketObjectKind::Metadata, writer, nonce };
            let put = ConditionalPut::new(keys::metadata(number), header, alloc::vec![content]);
            let op = put.op();
            self.writing = Some(MetadataPut { put, writer, entries });
            self.is_busy = true;
            return Some(op);
        }
        let step = if is_for_write {
            self.round.write_started_at = now;
            LookupStep::Copy(None)
        } else if self.next_at > now {
            return None;
        } else if self.is_current && !self.is_announced {
            LookupStep::Object
        } else {
            LookupStep::ObjectOrCopy
        };
        let op = step.op(number);
        let is_expected = number < self.expected_end;
        self.reading = Some(MetadataRead {
            step,
            started_at: now,
            is_expected,
            is_for_write,
            bad_reads: BadReads::default(),
        });
        if !is_for_write {
            self.is_announced = false;
        }
        self.is_busy = true;
        Some(op)
    }

    /// Returns the time from which the pending entries may be written, if there are any.
    fn write_at(&self) -> Option<Timestamp> {
        if !self.is_current || self.pending.is_empty() {
            return None;
        }
        let can_wait = self.pending.iter().all(|(_, entry)| is_admin_change(entry));
        Some(if can_wait { self.round.yield_until } else { Timestamp::default() })
    }

    pub(crate) fn next_timeout(&self) -> Option<Timestamp> {
        if self.is_busy {
            return None;
        }
        let is_retrying = self.writing.is_some() || self.reading.is_some();
        match self.write_at() {
            Some(at) if !is_retrying => Some(at.min(self.next_at)),
            _ => Some(self.next_at),
        }
    }

    /// Handles the result of the last operation. Returns either an operation to perform immediately
    /// or the next object of the chain, if any.
    pub(crate) fn on_result(
        &mut self,
        now: Timestamp,
        number: u64,
        poll_ms: u64,
        result: BucketResult,
    ) -> (Option<BucketOp>, Option<MetadataObject>) {
        let (op, object) = self.advance(now, number, poll_ms, result);
        if let Some(object) = &object {
            self.round.on_object(now, number, object);
        }
        (op, object)
    }

    fn advance(
        &mut self,
        now: Timestamp,
        number: u64,
        poll_ms: u64,
        result: BucketResult,
    ) -> (Option<BucketOp>, Option<MetadataObject>) {
        self.is_busy = false;
        let Some(writing) = &mut self.writing else {
            let Ok(outcome) = result else {
                self.next_at = self.backoff.next(now);
                return (None, None);
            };
            return (None, self.on_read(now, number, poll_ms, outcome));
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
                self.written_at = Some(now);
                let entries = self.pending.drain(..writing.entries).map(|(_, entry)| entry);
                Some(MetadataObject::Own(writing.put.bytes(), writing.writer, entries.collect()))
            }
            PutStep::Lost(bytes) => {
                let step = LookupStep::Object;
                let started_at = now;
                let bad_reads = BadReads::default();
                self.reading = Some(MetadataRead {
                    step,
                    started_at,
                    is_expected: true,
                    is_for_write: false,
                    bad_reads,
                });
                self.on_read(now, number, poll_ms, BucketOutcome::Bytes(bytes))
            }
        };
        self.round.write_ms = now.ms_since(self.round.write_started_at);
        self.writing = None;
        self.next_at = now;
        (None, object)
    }

    fn on_read(
        &mut self,
        now: Timestamp,
        number: u64,
        poll_ms: u64,
        outcome: BucketOutcome,
    ) -> Option<MetadataObject> {
        self.next_at = now;
        let bytes = outcome.into_bytes();
        if bytes.clone().is_some_and(|bytes| VerifiedObject::new(bytes, number).is_err()) {
            match self.reading.as_mut()?.bad_reads.add(ReadDigest::of(bytes.as_ref())) {
                Agreement::Confirmed => {}
                Agreement::ReadAgain => return None,
                Agreement::Unstable => {
                    self.next_at = self.backoff.next(now);
                    return None;
                }
            }
        }
        self.backoff = Backoff::default();
        let read = self.reading.take()?;
        match read.step.on_read(number, bytes) {
            LookupResult::Continue(step) => {
                self.reading = Some(MetadataRead { step, bad_reads: BadReads::default(), ..read });
            }
            LookupResult::Found(object, damage) => {
                return Some(MetadataObject::Fetched(object, damage));
            }
            LookupResult::Lost(damage) => return Some(MetadataObject::Lost(damage)),
            LookupResult::Absent if read.is_expected => {
                return Some(MetadataObject::Lost(lookup::lost(number, MISSING)));
            }
            LookupResult::Absent if number < self.expected_end => {}
            LookupResult::Absent if read.is_for_write => self.may_write = true,
            LookupResult::Absent => {
                self.is_current = true;
                self.read_to_end_at = read.started_at;
                self.next_at = if self.is_announced { now } else { now.after_ms(poll_ms) };
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::metadata::scan::repack;
    use crate::in_memory::InMemoryBucket;

    const POLL_MS: u64 = 100;
    const ENTRY: MetadataEntry = MetadataEntry::ProducerIds { count: 5 };

    /// Performs the operations that are due for one object. `rival` runs before each PUT.
    fn run(
        chain: &mut MetadataChain,
        bucket: &mut InMemoryBucket,
        number: u64,
        rival: impl Fn(&mut InMemoryBucket),
    ) -> Option<MetadataObject> {
        let (at, mut next) = (Timestamp(1), None);
        loop {
            let op = next.or_else(|| chain.poll_op(at, number, Incarnation(2), || 7))?;
            if matches!(op, BucketOp::Create { .. }) {
                rival(bucket);
            }
            match chain.on_result(at, number, POLL_MS, Ok(bucket.perform(op))) {
                (op, None) => next = op,
                (_, object) => return object,
            }
        }
    }

    fn chain_with_pending_entry(bucket: &mut InMemoryBucket) -> MetadataChain {
        let mut chain = MetadataChain::default();
        assert!(run(&mut chain, bucket, 0, |_| {}).is_none());
        chain.submit(ENTRY);
        chain
    }

    #[test]
    fn writer_that_loses_a_race_reads_the_winner_and_retries() {
        let mut bucket = InMemoryBucket::default();
        let mut chain = chain_with_pending_entry(&mut bucket);
        let object = run(&mut chain, &mut bucket, 0, |bucket| {
            bucket
                .objects
                .insert(keys::metadata(0), repack(0, Incarnation(1), &Bytes::new()).bytes);
        });
        assert!(matches!(object, Some(MetadataObject::Fetched(_, None))));
        let object = run(&mut chain, &mut bucket, 1, |_| {});
        let Some(MetadataObject::Own(_, Incarnation(2), entries)) = object else {
            panic!("{object:?}")
        };
        assert_eq!(entries, [ENTRY]);
        assert!(chain.is_idle());
    }

    /// A chain whose operations take time, and the number of its next object.
    #[derive(Default)]
    struct TimedWriter {
        chain: MetadataChain,
        number: u64,
        in_flight: Option<(u64, BucketOp)>,
    }

    impl TimedWriter {
        fn step(&mut self, ms: u64, id: u64, put_ms: u64, bucket: &mut InMemoryBucket) {
            let now = Timestamp(1).after_ms(ms);
            let mut next = None;
            if let Some((_, op)) = self.in_flight.take_if(|(at, _)| *at <= ms) {
                let (op, object) =
                    self.chain.on_result(now, self.number, POLL_MS, Ok(bucket.perform(op)));
                if let Some(MetadataObject::Own(bytes, ..)) = &object {
                    bucket.objects.insert(keys::metadata_copy(self.number), bytes.clone());
                }
                self.number += u64::from(object.is_some());
                next = op;
            }
            let nonce = || u128::from(id) << 64 | u128::from(id);
            if let Some(op) =
                next.or_else(|| self.chain.poll_op(now, self.number, Incarnation(id), nonce))
            {
                let latency_ms = if matches!(op, BucketOp::Create { .. }) { put_ms } else { 20 };
                self.in_flight = Some((ms + latency_ms, op));
            }
        }
    }

    #[test]
    fn entry_is_written_soon_while_other_brokers_write_admin_changes_without_pause() {
        for (busy_count, put_ms) in [(1, 20), (1, 40), (2, 40), (3, 300)] {
            let mut bucket = InMemoryBucket::default();
            let mut busy: Vec<_> = (0..busy_count).map(|_| TimedWriter::default()).collect();
            let mut other = TimedWriter::default();
            for ms in 0..1_000 + 4 * ROUND_OBJECTS * (put_ms + 20) {
                for (id, writer) in (2..).zip(&mut busy) {
                    if writer.chain.is_idle() {
                        writer
                            .chain
                            .submit(MetadataEntry::Records { proposal: ms, records: Vec::new() });
                    }
                    writer.step(ms, id, put_ms, &mut bucket);
                }
                if ms == 1_000 {
                    other.chain.submit(ENTRY);
                }
                other.step(ms, 1, put_ms + 5, &mut bucket);
            }
            assert!(other.chain.is_idle(), "{busy_count} busy brokers, PUTs of {put_ms} ms");
        }
    }

    #[test]
    fn writer_does_not_take_the_number_of_a_lost_object() {
        let mut bucket = InMemoryBucket::default();
        let mut chain = chain_with_pending_entry(&mut bucket);
        let copy = repack(0, Incarnation(1), &Bytes::new()).bytes;
        bucket.objects.insert(keys::metadata_copy(0), copy);
        let object = run(&mut chain, &mut bucket, 0, |_| panic!("the number is taken"));
        assert!(matches!(object, Some(MetadataObject::Fetched(_, Some(_)))));
    }
}
