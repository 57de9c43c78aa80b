//! Failure detection: monitors the journal of another incarnation and seals it if nothing is
//! written for a lease.
//!
//! Clocks only decide when to attempt a seal. The outcome is decided by which side creates the next
//! journal object. If the monitored broker wins, it is alive. If the detector wins, nothing that
//! the broker writes afterwards is committed.
//!
//! Objects covered by a checkpoint are deleted, so a detector that was paused may write its seal at
//! such a number. It therefore checks for a newer checkpoint before it treats a seal as valid,
//! and confirms that the LIST [cannot have missed one](JournalListing).
//!
//! A missing object is the end of the journal only if no later object shows that it was committed.
//! Otherwise it is lost, and the seal goes after it.

use alloc::string::String;
use alloc::vec::Vec;

use crate::cluster::bad_reads::{Agreement, BadReads, ReadDigest};
use crate::cluster::bucket::{BucketOp, BucketOutcome, BucketResult};
use crate::cluster::chain::conditional_put::{ConditionalPut, PutStep};
use crate::cluster::chain::envelope::BucketObjectKind;
use crate::cluster::chain::envelope::ObjectHeader;
use crate::cluster::chain::envelope::{self, is_seal};
use crate::cluster::chain::evidence;
use crate::cluster::keys::{self, JournalListing};
use crate::cluster::{Backoff, Incarnation};
use crate::mark;
use crate::time::Timestamp;

/// The values that identify the writer in the header of a seal.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SealWriter {
    /// The incarnation that writes the seal.
    pub(crate) incarnation: Incarnation,
    /// A value that is unique among the objects of the chain.
    pub(crate) nonce: u128,
}

/// A period in which a broker has refused every new connection. A firewall or a proxy also refuses for a
/// live broker, so this only selects which of its published leases a seal waits for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RefusalPeriod {
    pub(crate) first_at: Timestamp,
    pub(crate) last_at: Timestamp,
    pub(crate) short_lease_ms: u64,
}

/// Returns the time to wait for a lease, which is a tenth longer to allow for clock drift.
const fn timeout_for(lease_ms: u64) -> u64 {
    lease_ms + lease_ms / 10
}

/// The next step of a failure detector.
#[derive(Clone, Debug)]
enum DetectorStep {
    /// Check whether the next object exists, which costs a twelfth of a LIST. The value counts the
    /// consecutive objects that were just found.
    Probing(u8),
    /// List the incarnation's objects.
    Listing,
    /// Read the highest object after the first missing one, which shows whether that one is lost.
    LookingPastGap(u64),
    /// Check whether the last object is already a seal. Its writer may have crashed before
    /// recording it in the metadata, and an incarnation should have only one.
    CheckingLastObject,
    /// Try to create the next object as a seal.
    Sealing(ConditionalPut),
    /// Check whether a newer checkpoint covers the seal's number, which makes the seal invalid.
    ValidatingSeal,
    /// Check that the object with this key has outlasted the LIST that found no newer checkpoint.
    ConfirmingListing(String),
    /// The seal is invalid, so delete it.
    DeletingSeal,
    /// The seal is valid and the incarnation has ended.
    Sealed,
}

/// The failure detector for one incarnation.
#[derive(Clone, Debug)]
pub(crate) struct FailureDetector {
    incarnation: Incarnation,
    /// The time for which the journal may go without a write; 0 if the process is known to be dead.
    timeout_ms: u64,
    refusals: Option<RefusalPeriod>,
    /// The polling interval. The last write may be up to this much older than observed.
    pub(crate) poll_interval_ms: u64,
    /// The time at which the next object was last found missing, and (next field) a time after
    /// which the broker is known to have written.
    missed_at: Timestamp,
    alive_at: Timestamp,
    /// The first missing object number at the last check, and (next field) the time since which it
    /// has been missing.
    end: u64,
    since: Option<Timestamp>,
    /// The number after the highest object of the first LIST, which may lie past a gap.
    first_listed_end: Option<u64>,
    /// All objects below this number have existed, even if they are missing now.
    written_below: u64,
    /// The listed objects after `end` that have not been read, in ascending order.
    past_gap: Vec<u64>,
    /// No seal is attempted before this time. A bucket that failed for this broker may also have
    /// failed for the monitored one, which needs time to retry.
    grace_until: Timestamp,
    step: DetectorStep,
    is_waiting: bool,
    /// The reads of the current step that had a wrong checksum.
    bad_reads: BadReads,
    /// The start time of the last operation, unless the monotonic clock may have stopped since.
    sent_at: Option<Timestamp>,
    next_at: Timestamp,
    backoff: Backoff,
}

impl FailureDetector {
    /// Creates a detector for an incarnation with the given long lease.
    pub(crate) fn new(incarnation: Incarnation, lease_ms: u64) -> Self {
        Self {
            incarnation,
            timeout_ms: timeout_for(lease_ms),
            refusals: None,
            poll_interval_ms: (lease_ms / 3).max(1),
            missed_at: Timestamp::default(),
            alive_at: Timestamp::default(),
            end: 0,
            since: None,
            first_listed_end: None,
            written_below: 0,
            past_gap: Vec::new(),
            grace_until: Timestamp::default(),
            step: DetectorStep::Listing,
            is_waiting: false,
            bad_reads: BadReads::default(),
            sent_at: None,
            next_at: Timestamp::default(),
            backoff: Backoff::default(),
        }
    }

    /// Creates a detector that immediately seals an incarnation whose process is known to be dead.
    pub(crate) fn for_dead_process(incarnation: Incarnation) -> Self {
        Self { timeout_ms: 0, ..Self::new(incarnation, 0) }
    }

    pub(crate) const fn waits_for_lease(&self) -> bool {
        self.timeout_ms > 0
    }

    /// Sets the current period of refusals. A new one makes the detector check the journal at once.
    pub(crate) fn set_refusals(&mut self, now: Timestamp, refusals: Option<RefusalPeriod>) {
        let is_polling = matches!(self.step, DetectorStep::Probing(_) | DetectorStep::Listing);
        if is_polling && self.refusals.is_none() && refusals.is_some() {
            self.next_at = self.next_at.min(now);
        }
        self.refusals = refusals;
    }

    /// Returns the earliest time of a seal, if the journal has not grown after `since`.
    fn deadline(&self, now: Timestamp, since: Timestamp) -> Timestamp {
        let long = since.after_ms(self.timeout_ms);
        // A connection that gets no response is reported only after its timeout, so refusals expire.
        let recent = self.refusals.filter(|it| now.ms_since(it.last_at) <= it.short_lease_ms / 2);
        let short =
            recent.map(|it| since.max(it.first_at).after_ms(timeout_for(it.short_lease_ms)));
        short.map_or(long, |short| short.min(long)).max(self.grace_until)
    }

    fn next_poll_at(&self, now: Timestamp) -> Timestamp {
        let while_refused_ms = self.refusals.map_or(u64::MAX, |it| (it.short_lease_ms / 6).max(1));
        now.after_ms(self.poll_interval_ms.min(while_refused_ms))
    }

    pub(crate) const fn alive_at(&self) -> Timestamp {
        self.alive_at
    }

    /// Returns whether the broker has written to this bucket since the detector started. A single new
    /// object does not prove that, because it may be another detector's seal.
    pub(crate) fn has_seen_write(&self) -> bool {
        self.first_listed_end.is_some_and(|first| self.end.saturating_sub(first) >= 2)
    }

    pub(crate) fn next_timeout(&self) -> Option<Timestamp> {
        (!self.is_waiting && !matches!(self.step, DetectorStep::Sealed)).then_some(self.next_at)
    }

    /// Returns the next operation, if one is due.
    pub(crate) fn poll_op(&mut self, now: Timestamp) -> Option<BucketOp> {
        if self.is_waiting || self.next_at > now {
            return None;
        }
        let op = match &self.step {
            DetectorStep::Listing | DetectorStep::ValidatingSeal => {
                BucketOp::List { folder: keys::incarnation(self.incarnation) }
            }
            DetectorStep::Probing(_) => {
                BucketOp::look_for(keys::journal(self.incarnation, self.end))
            }
            DetectorStep::LookingPastGap(number) => {
                BucketOp::Get { key: keys::journal(self.incarnation, *number) }
            }
            DetectorStep::CheckingLastObject => {
                BucketOp::Get { key: keys::journal(self.incarnation, self.end - 1) }
            }
            DetectorStep::Sealing(seal) => seal.op(),
            DetectorStep::ConfirmingListing(key) => BucketOp::look_for(key.clone()),
            DetectorStep::DeletingSeal => {
                BucketOp::Delete { key: keys::journal(self.incarnation, self.end) }
            }
            DetectorStep::Sealed => return None,
        };
        self.is_waiting = true;
        self.sent_at = Some(now);
        Some(op)
    }

    /// Restarts the timeout because the journal has grown.
    fn on_journal_grew(&mut self, now: Timestamp, end: u64) {
        let is_busy = self.timeout_ms == 0 || end != self.end + 1;
        self.step = if is_busy { DetectorStep::Listing } else { DetectorStep::Probing(0) };
        self.end = end;
        self.since = Some(now);
        self.alive_at = self.missed_at;
        self.next_at = self.next_poll_at(now);
    }

    /// Schedules the next check after finding no new object. The last check before the timeout is a
    /// LIST.
    fn wait(&mut self, now: Timestamp) {
        let deadline = self.deadline(now, self.since.unwrap_or(now));
        self.missed_at = now;
        self.next_at = self.next_poll_at(now).min(deadline);
        self.step =
            if self.next_at < deadline { DetectorStep::Probing(0) } else { DetectorStep::Listing };
    }

    /// Handles the result of the last operation. Returns the number of the seal once the
    /// incarnation is sealed. `writer` is used if a seal is to be written next.
    pub(crate) fn on_result(
        &mut self,
        now: Timestamp,
        writer: SealWriter,
        result: BucketResult,
    ) -> Option<u64> {
        self.is_waiting = false;
        if let DetectorStep::Sealing(seal) = &mut self.step {
            match seal.on_result(now, result) {
                PutStep::Op(_) => self.next_at = now,
                PutStep::RetryAt(at) => self.next_at = at,
                PutStep::Won => self.step = DetectorStep::ValidatingSeal,
                PutStep::Lost(bytes) => {
                    if is_seal(&bytes) {
                        self.step = DetectorStep::ValidatingSeal;
                    } else {
                        mark!(SilentMemberLives);
                        self.on_journal_grew(now, self.end + 1);
                    }
                }
            }
            return None;
        }
        let Ok(outcome) = result else {
            self.back_off(now);
            return None;
        };
        if matches!(self.step, DetectorStep::LookingPastGap(_) | DetectorStep::CheckingLastObject)
            && let BucketOutcome::Bytes(bytes) = &outcome
            && envelope::unpack(bytes).is_err()
        {
            match self.bad_reads.add(ReadDigest::of(Some(bytes))) {
                Agreement::Confirmed => {}
                Agreement::ReadAgain => return None,
                Agreement::Unstable => {
                    self.back_off(now);
                    return None;
                }
            }
        }
        self.bad_reads = BadReads::default();
        self.backoff = Backoff::default();
        match (&self.step, outcome) {
            (DetectorStep::Probing(_), BucketOutcome::Absent) => self.wait(now),
            // An idle broker may write just after one check and again just before the next.
            (&DetectorStep::Probing(found @ (0 | 1)), _) => {
                self.on_journal_grew(now, self.end + 1);
                self.step = DetectorStep::Probing(found + 1);
                self.next_at = now;
            }
            (DetectorStep::Probing(_), _) => self.step = DetectorStep::Listing,
            (DetectorStep::Listing, BucketOutcome::Keys(listed)) => {
                self.on_listed(now, &listed, writer);
                self.missed_at = now;
            }
            (&DetectorStep::LookingPastGap(number), outcome) => {
                self.on_read_past_gap(number, outcome, writer);
            }
            (DetectorStep::CheckingLastObject, BucketOutcome::Bytes(bytes)) if is_seal(&bytes) => {
                self.end -= 1;
                self.step = DetectorStep::ValidatingSeal;
            }
            (DetectorStep::CheckingLastObject, _) => self.seal(writer),
            (DetectorStep::ValidatingSeal, BucketOutcome::Keys(listed)) => {
                self.validate_seal(now, &JournalListing::parse(self.incarnation, &listed));
            }
            (DetectorStep::ConfirmingListing(_), BucketOutcome::Absent) => self.validate_later(now),
            (DetectorStep::ConfirmingListing(_), _) => self.step = DetectorStep::Sealed,
            _ => {
                self.since = None;
                self.step = DetectorStep::Listing;
            }
        }
        matches!(self.step, DetectorStep::Sealed).then_some(self.end)
    }

    fn back_off(&mut self, now: Timestamp) {
        self.next_at = self.backoff.next(now);
        self.grace_until = self.next_at.after_ms(2 * self.next_at.ms_since(now));
    }

    /// Notes that the operation in flight may have taken longer than the monotonic clock shows.
    pub(crate) const fn on_clock_stopped(&mut self) {
        self.sent_at = None;
    }

    fn validate_seal(&mut self, now: Timestamp, found: &JournalListing) {
        let has_base = found.checkpoint.is_some() || self.end > 0;
        if found.is_checkpointed(self.end) {
            mark!(SealOnDeletedGround);
            self.step = DetectorStep::DeletingSeal;
        } else if self.timeout_ms == 0 {
            // A dead process has not replaced its checkpoint during the LIST.
            self.step = DetectorStep::Sealed;
        } else if has_base && found.end > self.end {
            self.step = DetectorStep::ConfirmingListing(found.base_key(self.incarnation));
        } else if self.sent_at.is_some_and(|at| now.ms_since(at) < self.timeout_ms / 3) {
            // A broker keeps a replaced checkpoint for half a lease, which is longer than this LIST
            // took. The journal is therefore empty or damaged, and no object can confirm the LIST.
            self.step = DetectorStep::Sealed;
        } else {
            self.validate_later(now);
        }
    }

    /// Repeats the validation. The seal stays, because it may be valid.
    fn validate_later(&mut self, now: Timestamp) {
        mark!(SealUnconfirmed);
        tracing::warn!(
            seal = keys::journal(self.incarnation, self.end),
            "cannot confirm a seal, because the LIST may have missed a checkpoint; listing again"
        );
        self.step = DetectorStep::ValidatingSeal;
        self.next_at = now.after_ms(self.poll_interval_ms);
    }

    fn on_listed(&mut self, now: Timestamp, listed: &[String], writer: SealWriter) {
        let numbers = keys::journal_numbers(self.incarnation, listed);
        let mut end = JournalListing::parse(self.incarnation, listed).end.max(self.written_below);
        while numbers.contains(&end) {
            end += 1;
        }
        let listed_end = numbers.last().map_or(0, |last| last.saturating_add(1));
        self.first_listed_end.get_or_insert(end.max(listed_end));
        if self.timeout_ms > 0 {
            let since = match self.since {
                Some(since) if end == self.end => since,
                _ => return self.on_journal_grew(now, end),
            };
            if self.deadline(now, since) > now {
                return self.wait(now);
            }
            if since.after_ms(self.timeout_ms) > now {
                mark!(ShortLeaseExpired);
            }
        }
        self.end = end;
        self.past_gap = numbers.range(end..).copied().collect();
        self.prepare_seal(writer);
    }

    fn on_read_past_gap(&mut self, number: u64, outcome: BucketOutcome, writer: SealWriter) {
        let object = outcome.into_bytes().and_then(|it| evidence::unpack_journal(&it, number).ok());
        let header = object.map(|(header, _)| header);
        self.written_below = self.written_below.max(evidence::written_below(number, header));
        if self.written_below > self.end {
            self.step = DetectorStep::Listing;
            return;
        }
        if header.is_some() || self.past_gap.is_empty() {
            self.past_gap.clear();
            tracing::warn!(
                missing = keys::journal(self.incarnation, self.end),
                "sealing a journal at a missing object; discarding the later objects, which were \
                 in flight with it"
            );
        }
        self.prepare_seal(writer);
    }

    fn prepare_seal(&mut self, writer: SealWriter) {
        if let Some(number) = self.past_gap.pop() {
            self.step = DetectorStep::LookingPastGap(number);
        } else if self.end > 0 {
            self.step = DetectorStep::CheckingLastObject;
        } else {
            self.seal(writer);
        }
    }

    fn seal(&mut self, writer: SealWriter) {
        let SealWriter { incarnation, nonce } = writer;
        let nonce = evidence::seal_nonce(nonce, self.end);
        let key = keys::journal(self.incarnation, self.end);
        self.step = DetectorStep::Sealing(ConditionalPut::new(
            key,
            ObjectHeader { kind: BucketObjectKind::Seal, writer: incarnation, nonce },
            Vec::new(),
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::in_memory::InMemoryBucket;

    const INCARNATION: Incarnation = Incarnation(5);
    const LEASE_MS: u64 = 3_000;

    fn write(bucket: &mut InMemoryBucket, key: String) {
        bucket.objects.insert(key, "a member's".into());
    }

    /// Runs the detector from `from` to `to` ms. Returns the time and the object number of the
    /// seal, if any.
    fn watch(
        watch: &mut FailureDetector,
        from: u64,
        to: u64,
        bucket: &mut InMemoryBucket,
        mut on_tick: impl FnMut(u64, &mut InMemoryBucket),
    ) -> Option<(u64, u64)> {
        for ms in from..to {
            on_tick(ms, bucket);
            let now = Timestamp(ms * 1_000);
            while let Some(op) = watch.poll_op(now) {
                let result = Ok(bucket.perform(op));
                if let Some(end) = watch.on_result(
                    now,
                    SealWriter { incarnation: Incarnation(1), nonce: ms.into() },
                    result,
                ) {
                    return Some((ms, end));
                }
            }
        }
        None
    }

    #[test]
    fn journal_is_sealed_only_after_a_lease_without_writes() {
        let (mut bucket, mut detector) =
            (InMemoryBucket::default(), FailureDetector::new(INCARNATION, LEASE_MS));
        let sealed = watch(&mut detector, 0, 20_000, &mut bucket, |ms, bucket| {
            if ms % 1_000 == 0 && ms < 9_000 {
                for number in 0..10 {
                    write(bucket, keys::journal(INCARNATION, ms / 100 + number));
                }
            }
        });
        let (ms, end) = sealed.expect("the journal is sealed");
        assert_eq!(end, 90);
        assert!((8_000 + LEASE_MS..8_000 + LEASE_MS + 1_500).contains(&ms), "{ms}");
        assert!(
            bucket.objects.contains_key(&keys::journal(INCARNATION, 90)),
            "the seal must not be deleted"
        );
    }

    #[test]
    fn seal_below_a_newer_checkpoint_is_invalid() {
        let (mut bucket, mut detector) =
            (InMemoryBucket::default(), FailureDetector::new(INCARNATION, LEASE_MS));
        write(&mut bucket, keys::journal(INCARNATION, 0));
        assert_eq!(watch(&mut detector, 0, 3_299, &mut bucket, |_, _| {}), None);
        // During the detector's last LIST, every object that it knows of is checkpointed and
        // deleted.
        let now = Timestamp(3_300_000);
        let list = detector.poll_op(now).unwrap();
        let result = Ok(bucket.perform(list));
        assert_eq!(
            detector.on_result(now, SealWriter { incarnation: Incarnation(1), nonce: 1 }, result),
            None
        );
        bucket.objects.clear();
        write(&mut bucket, keys::checkpoint(INCARNATION, 9));
        write(&mut bucket, keys::journal(INCARNATION, 9));
        assert_eq!(watch(&mut detector, 3_300, 5_000, &mut bucket, |_, _| {}), None);
        assert_eq!(bucket.objects.len(), 2, "the invalid seal must be deleted");
    }

    /// Seals a journal, which has meanwhile been checkpointed beyond the seal. The LIST that
    /// validates the seal takes a lease and returns only these keys.
    fn stale_seal_is_accepted(listed: &[String], is_suspended: bool) -> bool {
        let mut bucket = InMemoryBucket::default();
        let mut detector = FailureDetector::new(INCARNATION, LEASE_MS);
        let writer = SealWriter { incarnation: Incarnation(1), nonce: 1 };
        write(&mut bucket, keys::journal(INCARNATION, 0));
        let mut now = Timestamp(0);
        while !matches!(detector.step, DetectorStep::ValidatingSeal) {
            match detector.poll_op(now) {
                Some(op) => _ = detector.on_result(now, writer, Ok(bucket.perform(op))),
                None => now = now.after_ms(1),
            }
        }
        detector.poll_op(now).unwrap();
        bucket.objects.remove(&keys::journal(INCARNATION, 0));
        write(&mut bucket, keys::checkpoint(INCARNATION, 9));
        if is_suspended {
            detector.on_clock_stopped();
        } else {
            now = now.after_ms(LEASE_MS);
        }
        let from = now.0 / 1_000;
        detector.on_result(now, writer, Ok(BucketOutcome::Keys(listed.to_vec()))).is_some()
            || watch(&mut detector, from, from + 1_000, &mut bucket, |_, _| {}).is_some()
    }

    #[test]
    fn list_that_misses_every_checkpoint_does_not_validate_a_seal() {
        assert!(!stale_seal_is_accepted(&[keys::journal(INCARNATION, 1)], false));
    }

    #[test]
    fn list_during_which_the_clock_stopped_does_not_validate_a_seal() {
        assert!(!stale_seal_is_accepted(&[keys::journal(INCARNATION, 1)], true));
    }

    #[test]
    fn list_that_has_only_deleted_objects_does_not_validate_a_seal() {
        assert!(!stale_seal_is_accepted(&[0, 1].map(|it| keys::journal(INCARNATION, it)), false));
    }

    #[test]
    fn existing_seal_is_reused_after_its_writer_crashes() {
        let (mut bucket, mut first) =
            (InMemoryBucket::default(), FailureDetector::new(INCARNATION, LEASE_MS));
        write(&mut bucket, keys::journal(INCARNATION, 0));
        let sealed = watch(&mut first, 0, 9_000, &mut bucket, |_, _| {});
        assert_eq!(sealed.map(|(_, end)| end), Some(1));
        let mut second = FailureDetector::new(INCARNATION, LEASE_MS);
        let again = watch(&mut second, 9_000, 20_000, &mut bucket, |_, _| {});
        assert_eq!((again.map(|(_, end)| end), bucket.objects.len()), (Some(1), 2));
    }

    #[test]
    fn bucket_outage_does_not_count_towards_the_lease() {
        let (mut bucket, mut detector) =
            (InMemoryBucket::default(), FailureDetector::new(INCARNATION, LEASE_MS));
        assert_eq!(watch(&mut detector, 0, 1, &mut bucket, |_, _| {}), None);
        for now in (1..10_000).map(|ms| Timestamp(ms * 1_000)) {
            if detector.poll_op(now).is_some() {
                detector.on_result(
                    now,
                    SealWriter { incarnation: Incarnation(1), nonce: 1 },
                    Err(crate::cluster::UnknownOutcome),
                );
            }
        }
        assert_eq!(watch(&mut detector, 10_000, 11_200, &mut bucket, |_, _| {}), None);
        assert!(watch(&mut detector, 11_200, 12_000, &mut bucket, |_, _| {}).is_some());
    }

    #[test]
    fn bad_read_of_a_seal_does_not_cause_a_second_one() {
        let mut bucket = InMemoryBucket::default();
        let mut detector = FailureDetector::for_dead_process(INCARNATION);
        let seal = crate::cluster::testing::seal_by_another_broker(0);
        bucket.objects.insert(keys::journal(INCARNATION, 0), seal.clone());
        let writer = SealWriter { incarnation: Incarnation(9), nonce: 1 };
        let list = detector.poll_op(Timestamp(0)).unwrap();
        detector.on_result(Timestamp(0), writer, Ok(bucket.perform(list)));
        assert_eq!(detector.poll_op(Timestamp(0)).unwrap().name(), "get");
        detector.on_result(Timestamp(0), writer, Ok(BucketOutcome::Bytes(seal.slice(1..))));
        assert_eq!(watch(&mut detector, 0, 1, &mut bucket, |_, _| {}), Some((0, 0)));
    }

    #[test]
    fn dead_process_is_sealed_immediately() {
        let (mut bucket, mut detector) =
            (InMemoryBucket::default(), FailureDetector::for_dead_process(INCARNATION));
        write(&mut bucket, keys::journal(INCARNATION, 0));
        assert_eq!(watch(&mut detector, 0, 1, &mut bucket, |_, _| {}), Some((0, 1)));
    }
}
