//! Failure detection: monitors the journal of another incarnation and seals it if nothing is
//! written for a lease.
//!
//! Clocks only decide when to attempt a seal. The outcome is decided by which side creates the next
//! journal object. If the monitored broker wins, it is alive. If the detector wins, nothing that
//! the broker writes afterwards is committed.
//!
//! Objects covered by a checkpoint are deleted, so a detector that was paused may write its seal at
//! such a number. It therefore checks for a newer checkpoint before it treats a seal as valid.

use alloc::vec::Vec;

use crate::cluster::bucket::{BucketOp, BucketOutcome, BucketResult};
use crate::cluster::chain::creation::{Creation, Next};
use crate::cluster::chain::object::{Kind, is_seal};
use crate::cluster::keys::{self, Found};
use crate::cluster::{Life, Pause};
use crate::mark;
use crate::time::Timestamp;

/// The next step of a failure detector.
#[derive(Clone, Debug)]
enum Step {
    /// Check whether the next object exists, which costs a twelfth of a LIST. The value counts the
    /// consecutive objects that were just found.
    Probing(u8),
    /// List the incarnation's objects.
    Looking,
    /// Check whether the last object is already a seal. Its writer may have crashed before
    /// recording it in the metadata, and an incarnation should have only one.
    Peeking,
    /// Try to create the next object as a seal.
    Sealing(Creation),
    /// Check whether a newer checkpoint covers the seal's number, which makes the seal invalid.
    Judging,
    /// The seal is invalid, so delete it.
    Voiding,
    /// The seal is valid and the incarnation has ended.
    Over,
}

/// The failure detector for one incarnation.
#[derive(Clone, Debug)]
pub(crate) struct Watch {
    life: Life,
    /// The time for which the journal may go without a write; 0 if the process is known to be dead.
    patience_ms: u64,
    /// The polling interval. The last write may be up to this much older than observed.
    pub(crate) look_ms: u64,
    /// The time at which the next object was last found missing, and (next field) a time after
    /// which the broker is known to have written.
    missed_at: Timestamp,
    alive_at: Timestamp,
    /// The first missing object number at the last check, and (next field) the time since which it
    /// has been missing.
    end: u64,
    since: Option<Timestamp>,
    /// No seal is attempted before this time. A bucket that failed for this broker may also have
    /// failed for the monitored one, which needs time to retry.
    spared_until: Timestamp,
    step: Step,
    is_waiting: bool,
    next_at: Timestamp,
    pause: Pause,
}

impl Watch {
    /// Creates a detector for an incarnation. The timeout is a tenth longer than the lease to allow
    /// for clock drift.
    pub(crate) fn new(life: Life, lease_ms: u64) -> Self {
        Self {
            life,
            patience_ms: lease_ms + lease_ms / 10,
            look_ms: (lease_ms / 3).max(1),
            missed_at: Timestamp::default(),
            alive_at: Timestamp::default(),
            end: 0,
            since: None,
            spared_until: Timestamp::default(),
            step: Step::Looking,
            is_waiting: false,
            next_at: Timestamp::default(),
            pause: Pause::default(),
        }
    }

    /// Creates a detector that immediately seals an incarnation whose process is known to be dead.
    pub(crate) fn of_the_dead(life: Life) -> Self {
        Self { patience_ms: 0, ..Self::new(life, 0) }
    }

    pub(crate) const fn alive_at(&self) -> Timestamp {
        self.alive_at
    }

    pub(crate) fn next_timeout(&self) -> Option<Timestamp> {
        (!self.is_waiting && !matches!(self.step, Step::Over)).then_some(self.next_at)
    }

    /// Returns the next operation, if one is due.
    pub(crate) fn op(&mut self, now: Timestamp) -> Option<BucketOp> {
        if self.is_waiting || self.next_at > now {
            return None;
        }
        let op = match &self.step {
            Step::Looking | Step::Judging => BucketOp::List { folder: keys::life(self.life) },
            Step::Probing(_) => BucketOp::look_for(keys::journal(self.life, self.end)),
            Step::Peeking => BucketOp::Get { key: keys::journal(self.life, self.end - 1) },
            Step::Sealing(seal) => seal.op(),
            Step::Voiding => BucketOp::Delete { key: keys::journal(self.life, self.end) },
            Step::Over => return None,
        };
        self.is_waiting = true;
        Some(op)
    }

    /// Restarts the timeout because the journal has grown.
    fn grew(&mut self, now: Timestamp, end: u64) {
        let is_busy = self.patience_ms == 0 || end != self.end + 1;
        self.step = if is_busy { Step::Looking } else { Step::Probing(0) };
        (self.end, self.since, self.alive_at) = (end, Some(now), self.missed_at);
        self.next_at = now.after_ms(self.look_ms);
    }

    /// Schedules the next check after finding no new object. The last check before the timeout is a
    /// LIST.
    fn wait(&mut self, now: Timestamp) {
        let over = self.since.unwrap_or(now).after_ms(self.patience_ms).max(self.spared_until);
        (self.missed_at, self.next_at) = (now, now.after_ms(self.look_ms).min(over));
        self.step = if self.next_at < over { Step::Probing(0) } else { Step::Looking };
    }

    /// Handles the result of the last operation. Returns the number of the seal once the
    /// incarnation is sealed. `writer` and `nonce` are used if a seal is to be written next.
    pub(crate) fn answered(
        &mut self,
        now: Timestamp,
        (writer, nonce): (Life, u128),
        result: BucketResult,
    ) -> Option<u64> {
        self.is_waiting = false;
        if let Step::Sealing(seal) = &mut self.step {
            match seal.answered(now, result) {
                Next::Op(_) => self.next_at = now,
                Next::Later(at) => self.next_at = at,
                Next::Own => self.step = Step::Judging,
                Next::Others(bytes) => {
                    if is_seal(&bytes) {
                        self.step = Step::Judging;
                    } else {
                        mark!(SilentMemberLives);
                        self.grew(now, self.end + 1);
                    }
                }
            }
            return None;
        }
        let Ok(outcome) = result else {
            self.next_at = self.pause.next(now);
            self.spared_until = self.next_at.after_ms(2 * self.next_at.ms_since(now));
            return None;
        };
        self.pause = Pause::default();
        match (&self.step, outcome) {
            (Step::Probing(_), BucketOutcome::Absent) => self.wait(now),
            // An idle broker may write just after one check and again just before the next.
            (&Step::Probing(found @ (0 | 1)), _) => {
                self.grew(now, self.end + 1);
                (self.step, self.next_at) = (Step::Probing(found + 1), now);
            }
            (Step::Probing(_), _) => self.step = Step::Looking,
            (Step::Looking, BucketOutcome::Keys(names)) => {
                self.looked(now, Found::read(self.life, &names).end, (writer, nonce));
                self.missed_at = now;
            }
            (Step::Peeking, BucketOutcome::Bytes(bytes)) if is_seal(&bytes) => {
                self.end -= 1;
                self.step = Step::Judging;
            }
            (Step::Peeking, _) => self.seal((writer, nonce)),
            (Step::Judging, BucketOutcome::Keys(names)) => {
                let found = Found::read(self.life, &names);
                if !found.has_passed(self.end) {
                    self.step = Step::Over;
                    return Some(self.end);
                }
                mark!(SealOnDeletedGround);
                self.step = Step::Voiding;
            }
            _ => (self.since, self.step) = (None, Step::Looking),
        }
        None
    }

    fn looked(&mut self, now: Timestamp, end: u64, (writer, nonce): (Life, u128)) {
        if self.patience_ms > 0 {
            let Some(since) = self.since.filter(|_| end == self.end) else {
                return self.grew(now, end);
            };
            if since.after_ms(self.patience_ms).max(self.spared_until) > now {
                return self.wait(now);
            }
        }
        self.end = end;
        if end > 0 {
            self.step = Step::Peeking;
        } else {
            self.seal((writer, nonce));
        }
    }

    fn seal(&mut self, (writer, nonce): (Life, u128)) {
        let key = keys::journal(self.life, self.end);
        self.step = Step::Sealing(Creation::new(key, (Kind::Seal, writer, nonce), Vec::new()));
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::String;

    use super::*;
    use crate::memory::Bucket;

    const LIFE: Life = Life(5);
    const LEASE_MS: u64 = 3_000;

    fn write(bucket: &mut Bucket, key: String) {
        bucket.objects.insert(key, "a member's".into());
    }

    /// Runs the detector from `from` to `to` ms. Returns the time and the object number of the
    /// seal, if any.
    fn watch(
        watch: &mut Watch,
        (from, to): (u64, u64),
        bucket: &mut Bucket,
        mut happens: impl FnMut(u64, &mut Bucket),
    ) -> Option<(u64, u64)> {
        for ms in from..to {
            happens(ms, bucket);
            let now = Timestamp(ms * 1_000);
            while let Some(op) = watch.op(now) {
                let result = Ok(bucket.perform(op));
                if let Some(end) = watch.answered(now, (Life(1), ms.into()), result) {
                    return Some((ms, end));
                }
            }
        }
        None
    }

    #[test]
    fn journal_is_sealed_only_after_a_lease_without_writes() {
        let (mut bucket, mut watched) = (Bucket::default(), Watch::new(LIFE, LEASE_MS));
        let sealed = watch(&mut watched, (0, 20_000), &mut bucket, |ms, bucket| {
            if ms % 1_000 == 0 && ms < 9_000 {
                for number in 0..10 {
                    write(bucket, keys::journal(LIFE, ms / 100 + number));
                }
            }
        });
        let (ms, end) = sealed.expect("the journal is sealed");
        assert_eq!(end, 90);
        assert!((8_000 + LEASE_MS..8_000 + LEASE_MS + 1_500).contains(&ms), "{ms}");
        assert!(
            bucket.objects.contains_key(&keys::journal(LIFE, 90)),
            "the seal must not be deleted"
        );
    }

    #[test]
    fn seal_below_a_newer_checkpoint_is_invalid() {
        let (mut bucket, mut watched) = (Bucket::default(), Watch::new(LIFE, LEASE_MS));
        write(&mut bucket, keys::journal(LIFE, 0));
        assert_eq!(watch(&mut watched, (0, 3_299), &mut bucket, |_, _| {}), None);
        // During the detector's last LIST, every object that it knows of is checkpointed and
        // deleted.
        let now = Timestamp(3_300_000);
        let look = watched.op(now).unwrap();
        let result = Ok(bucket.perform(look));
        assert_eq!(watched.answered(now, (Life(1), 1), result), None);
        bucket.objects.clear();
        write(&mut bucket, keys::checkpoint(LIFE, 9));
        write(&mut bucket, keys::journal(LIFE, 9));
        assert_eq!(watch(&mut watched, (3_300, 5_000), &mut bucket, |_, _| {}), None);
        assert_eq!(bucket.objects.len(), 2, "the invalid seal must be deleted");
    }

    #[test]
    fn existing_seal_is_reused_after_its_writer_crashes() {
        let (mut bucket, mut first) = (Bucket::default(), Watch::new(LIFE, LEASE_MS));
        write(&mut bucket, keys::journal(LIFE, 0));
        let sealed = watch(&mut first, (0, 9_000), &mut bucket, |_, _| {});
        assert_eq!(sealed.map(|(_, end)| end), Some(1));
        let mut second = Watch::new(LIFE, LEASE_MS);
        let again = watch(&mut second, (9_000, 20_000), &mut bucket, |_, _| {});
        assert_eq!((again.map(|(_, end)| end), bucket.objects.len()), (Some(1), 2));
    }

    #[test]
    fn bucket_outage_does_not_count_towards_the_lease() {
        let (mut bucket, mut watched) = (Bucket::default(), Watch::new(LIFE, LEASE_MS));
        assert_eq!(watch(&mut watched, (0, 1), &mut bucket, |_, _| {}), None);
        for now in (1..10_000).map(|ms| Timestamp(ms * 1_000)) {
            if watched.op(now).is_some() {
                watched.answered(now, (Life(1), 1), Err(crate::cluster::BucketSilent));
            }
        }
        assert_eq!(watch(&mut watched, (10_000, 11_200), &mut bucket, |_, _| {}), None);
        assert!(watch(&mut watched, (11_200, 12_000), &mut bucket, |_, _| {}).is_some());
    }

    #[test]
    fn dead_process_is_sealed_immediately() {
        let (mut bucket, mut watched) = (Bucket::default(), Watch::of_the_dead(LIFE));
        write(&mut bucket, keys::journal(LIFE, 0));
        assert_eq!(watch(&mut watched, (0, 1), &mut bucket, |_, _| {}), Some((0, 1)));
    }
}
