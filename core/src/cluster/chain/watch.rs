//! Watching another life: whoever writes nothing for a lease is sealed.
//!
//! Clocks decide only when to try. That a life is over is decided by who creates the next number of
//! its journal: it, and then it lives, or its watcher, and then nothing that it does ever counts.
//!
//! Numbers that a checkpoint covers are deleted. A watcher that slept may create one of those and
//! take it for a seal: so it looks for a newer checkpoint before it believes itself.

use alloc::vec::Vec;

use crate::cluster::bucket::{BucketOp, BucketOutcome, BucketResult};
use crate::cluster::chain::creation::{Creation, Next};
use crate::cluster::chain::object::{Kind, is_seal};
use crate::cluster::keys::{self, Found};
use crate::cluster::{Life, Pause};
use crate::mark;
use crate::time::Timestamp;

/// What is found out next.
#[derive(Clone, Debug)]
enum Step {
    /// Is the next number there? That costs a twelfth of a list. So many before it just were.
    Probing(u8),
    /// Which numbers are there?
    Looking,
    /// Is the last one a seal? Its writer may not have lived to say so, and there is one for each life.
    Peeking,
    /// Who creates the next one?
    Sealing(Creation),
    /// Does a newer checkpoint say that the seal is on deleted ground?
    Judging,
    /// It does: the seal goes.
    Voiding,
    /// It does not: the life is over.
    Over,
}

/// A life that is watched.
#[derive(Clone, Debug)]
pub(crate) struct Watch {
    life: Life,
    /// How long it may be silent, 0 for one whose process is gone.
    patience_ms: u64,
    /// How often it is looked at. Its silence may be so much older than is known.
    pub(crate) look_ms: u64,
    /// When the next number was last missing, and a time after which it has written something.
    missed_at: Timestamp,
    alive_at: Timestamp,
    /// The first number that was missing when it was last looked at, and since when.
    end: u64,
    since: Option<Timestamp>,
    /// A bucket that did not answer here may not have there either: it gets the time to try again.
    spared_until: Timestamp,
    step: Step,
    is_waiting: bool,
    next_at: Timestamp,
    pause: Pause,
}

impl Watch {
    /// Watches a life. With a drift of clocks a lease is a tenth longer here than there.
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

    /// Ends a life whose process is known to be gone.
    pub(crate) fn of_the_dead(life: Life) -> Self {
        Self { patience_ms: 0, ..Self::new(life, 0) }
    }

    pub(crate) const fn alive_at(&self) -> Timestamp {
        self.alive_at
    }

    pub(crate) fn next_timeout(&self) -> Option<Timestamp> {
        (!self.is_waiting && !matches!(self.step, Step::Over)).then_some(self.next_at)
    }

    /// The next operation, if one is due.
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

    /// It has written something: all begins anew.
    fn grew(&mut self, now: Timestamp, end: u64) {
        let is_busy = self.patience_ms == 0 || end != self.end + 1;
        self.step = if is_busy { Step::Looking } else { Step::Probing(0) };
        (self.end, self.since, self.alive_at) = (end, Some(now), self.missed_at);
        self.next_at = now.after_ms(self.look_ms);
    }

    /// It has not: it is looked at again, and at last by a list.
    fn wait(&mut self, now: Timestamp) {
        let over = self.since.unwrap_or(now).after_ms(self.patience_ms).max(self.spared_until);
        (self.missed_at, self.next_at) = (now, now.after_ms(self.look_ms).min(over));
        self.step = if self.next_at < over { Step::Probing(0) } else { Step::Looking };
    }

    /// Takes the answer to the last operation; where the life was sealed, if it was. `writer` and
    /// `nonce` are for a seal, if one is to be written next.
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
            // An idle life may write just after one look and just before the next.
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

    /// Watches for so many ms; where it was sealed.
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
    fn who_writes_is_left_alone_and_who_is_silent_for_a_lease_is_sealed_behind_its_last_number() {
        let (mut bucket, mut watched) = (Bucket::default(), Watch::new(LIFE, LEASE_MS));
        let sealed = watch(&mut watched, (0, 20_000), &mut bucket, |ms, bucket| {
            if ms % 1_000 == 0 && ms < 9_000 {
                for number in 0..10 {
                    write(bucket, keys::journal(LIFE, ms / 100 + number));
                }
            }
        });
        let (ms, end) = sealed.expect("it is sealed");
        assert_eq!(end, 90);
        assert!((8_000 + LEASE_MS..8_000 + LEASE_MS + 1_500).contains(&ms), "{ms}");
        assert!(bucket.objects.contains_key(&keys::journal(LIFE, 90)), "the seal stays");
    }

    #[test]
    fn a_seal_on_deleted_ground_is_none() {
        let (mut bucket, mut watched) = (Bucket::default(), Watch::new(LIFE, LEASE_MS));
        write(&mut bucket, keys::journal(LIFE, 0));
        assert_eq!(watch(&mut watched, (0, 3_299), &mut bucket, |_, _| {}), None);
        // While the watcher looks for the last time, all it knows of is covered and deleted.
        let now = Timestamp(3_300_000);
        let look = watched.op(now).unwrap();
        let result = Ok(bucket.perform(look));
        assert_eq!(watched.answered(now, (Life(1), 1), result), None);
        bucket.objects.clear();
        write(&mut bucket, keys::checkpoint(LIFE, 9));
        write(&mut bucket, keys::journal(LIFE, 9));
        assert_eq!(watch(&mut watched, (3_300, 5_000), &mut bucket, |_, _| {}), None);
        assert_eq!(bucket.objects.len(), 2, "what it wrote is gone again");
    }

    #[test]
    fn a_life_has_one_seal_also_when_its_writer_did_not_live_to_say_so() {
        let (mut bucket, mut first) = (Bucket::default(), Watch::new(LIFE, LEASE_MS));
        write(&mut bucket, keys::journal(LIFE, 0));
        let sealed = watch(&mut first, (0, 9_000), &mut bucket, |_, _| {});
        assert_eq!(sealed.map(|(_, end)| end), Some(1));
        let mut second = Watch::new(LIFE, LEASE_MS);
        let again = watch(&mut second, (9_000, 20_000), &mut bucket, |_, _| {});
        assert_eq!((again.map(|(_, end)| end), bucket.objects.len()), (Some(1), 2));
    }

    #[test]
    fn nobody_is_sealed_for_the_time_in_which_the_bucket_was_away() {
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
    fn a_process_that_is_gone_is_sealed_at_once() {
        let (mut bucket, mut watched) = (Bucket::default(), Watch::of_the_dead(LIFE));
        write(&mut bucket, keys::journal(LIFE, 0));
        assert_eq!(watch(&mut watched, (0, 1), &mut bucket, |_, _| {}), Some((0, 1)));
    }
}
