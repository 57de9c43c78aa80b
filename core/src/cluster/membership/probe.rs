//! Tests at startup whether the bucket enforces conditional PUTs, and deletes the test objects.
//!
//! A store that checks for the key and then writes in a separate step fails only if PUTs overlap.
//! Each round therefore sends several PUTs of one new key at once. Finally, one PUT is sent to a key
//! that is known to exist. Two successful PUTs of one key prove that the bucket is unusable.
//!
//! Other results prove little. `Exists` is also returned if PUTs conflict and none succeeds (S3's
//! 409), or if the driver has sent a PUT twice. Google Cloud Storage allows one write per second
//! and key, so a failed PUT is repeated with the same key, and eventually after more than a second.

use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet};

use crate::cluster::{BucketOp, BucketOutcome, BucketResult, keys};
use crate::time::{Now, Timestamp};

/// The number of rounds. The PUTs of the first may overlap poorly, because each opens a connection.
const ROUNDS: usize = 3;
const PUTS_PER_ROUND: usize = 6;
/// The time after which a listed probe object counts as abandoned and is deleted.
const ABANDONED_AFTER_MS: u64 = 30_000;
/// The age of a key up to which no other broker can have deleted its object, allowing for clock
/// drift.
const CONCLUSIVE_MS_MAX: u64 = 20_000;
const DELETES_IN_FLIGHT_MAX: usize = 8;
/// The number of attempts after which an object is left to the next startup.
const DELETE_ATTEMPTS_MAX: u32 = 7;

/// Returns the time of the next write to a key after this many earlier failures.
fn retry_at(now: Timestamp, failures: u32) -> Timestamp {
    now.after_ms(70 << failures.min(4))
}

/// The result of a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProbeResult {
    /// The bucket has enforced the condition.
    Passed,
    /// Two PUTs of one key have succeeded.
    Failed,
    /// Two PUTs of one key have succeeded, but so far apart that the object may have been deleted
    /// in between.
    Inconclusive,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ProbeStep {
    Overlapping,
    /// Check whether the object exists, because no PUT has reported success.
    Reading,
    Overwriting,
}

/// A test of whether a bucket enforces conditional PUTs.
#[derive(Clone, Debug)]
pub struct ConditionalPutProbe {
    nonce: u128,
    round: usize,
    step: ProbeStep,
    /// The time of the first PUT of the current key.
    started: Option<Now>,
    /// The number of successful PUTs of the current key.
    successes: usize,
    in_flight: usize,
    /// Whether the bucket has responded to an operation of the current step.
    has_response: bool,
    /// Whether a PUT had an unknown outcome, so that it may still create its object.
    has_unknown_outcome: bool,
    puts: u64,
    failures: u32,
    next_at: Timestamp,
}

impl ConditionalPutProbe {
    /// Creates a probe whose keys are derived from a random value.
    #[must_use]
    pub fn new(nonce: u128) -> Self {
        Self {
            nonce,
            round: 0,
            step: ProbeStep::Overlapping,
            started: None,
            successes: 0,
            in_flight: 0,
            has_response: false,
            has_unknown_outcome: false,
            puts: 0,
            failures: 0,
            next_at: Timestamp::default(),
        }
    }

    fn key(&self, round: usize) -> String {
        keys::probe(self.nonce ^ round as u128)
    }

    /// Returns the keys that the probe has used, which the caller must delete.
    pub fn keys(&self) -> impl Iterator<Item = String> {
        (0..=self.round).map(|round| self.key(round))
    }

    /// Returns when the next operations are due, or `None` while some are in flight.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Timestamp> {
        (self.in_flight == 0).then_some(self.next_at)
    }

    /// Returns the operations that are due. They must be started together.
    pub fn poll_ops(&mut self, now: Now) -> Vec<BucketOp> {
        if self.next_timeout().is_none_or(|at| at > now.at) {
            return Vec::new();
        }
        self.started.get_or_insert(now);
        let ops = match self.step {
            ProbeStep::Overlapping => (0..PUTS_PER_ROUND).map(|_| self.put()).collect(),
            ProbeStep::Reading => vec![BucketOp::Get { key: self.key(self.round) }],
            ProbeStep::Overwriting => vec![self.put()],
        };
        (self.in_flight, self.has_response) = (ops.len(), false);
        ops
    }

    /// The contents differ, so that no layer can take one PUT for a retry of another.
    fn put(&mut self) -> BucketOp {
        self.puts += 1;
        let data = vec![Bytes::copy_from_slice(&self.puts.to_be_bytes())];
        BucketOp::Create { key: self.key(self.round), data }
    }

    /// Handles the result of an operation. Returns the result of the probe once it is complete.
    pub fn on_result(&mut self, now: Now, result: &BucketResult) -> Option<ProbeResult> {
        self.in_flight -= 1;
        self.has_response |= result.is_ok();
        self.has_unknown_outcome |= result.is_err();
        self.successes += usize::from(*result == Ok(BucketOutcome::Done));
        if self.in_flight > 0 {
            return None;
        }
        if self.successes > 1 {
            let is_conclusive = self.age_ms(now) <= CONCLUSIVE_MS_MAX;
            return Some(if is_conclusive {
                ProbeResult::Failed
            } else {
                ProbeResult::Inconclusive
            });
        }
        match (self.step, result) {
            _ if !self.has_response => self.back_off(now.at),
            (ProbeStep::Overlapping, _) if self.successes == 0 => self.step = ProbeStep::Reading,
            (ProbeStep::Reading, Ok(BucketOutcome::Absent)) => {
                self.step = ProbeStep::Overlapping;
                self.back_off(now.at);
            }
            (ProbeStep::Overwriting, Ok(BucketOutcome::Exists)) => {
                return Some(ProbeResult::Passed);
            }
            // The object was created by a PUT whose result is unknown, so this one overwrote it.
            (ProbeStep::Overwriting, _) => {}
            _ if self.round + 1 == ROUNDS => self.step = ProbeStep::Overwriting,
            _ => {
                (self.round, self.step) = (self.round + 1, ProbeStep::Overlapping);
                (self.started, self.successes, self.failures) = (None, 0, 0);
            }
        }
        None
    }

    fn back_off(&mut self, now: Timestamp) {
        self.next_at = retry_at(now, self.failures);
        self.failures = self.failures.saturating_add(1);
    }

    /// Uses both clocks, because the monotonic clock stops while the machine is suspended.
    fn age_ms(&self, now: Now) -> u64 {
        let started = self.started.unwrap_or(now);
        now.at.ms_since(started.at).max(now.wall_ms.abs_diff(started.wall_ms))
    }
}

/// Deletes the objects of this broker's probe, and those that other probes have abandoned.
#[derive(Clone, Debug, Default)]
pub(super) struct ProbeCleanup {
    /// The keys to delete, with the time of the next attempt and the number of failed ones.
    waiting: ChunkSet<(Timestamp, String, u32)>,
    in_flight: ChunkMap<String, u32>,
    own: Vec<String>,
}

impl ProbeCleanup {
    /// Schedules the deletion of the objects of a probe that has ended.
    pub(super) fn add_own(&mut self, now: Timestamp, probe: &ConditionalPutProbe) {
        for key in probe.keys() {
            if probe.has_unknown_outcome {
                self.waiting.insert((now.after_ms(ABANDONED_AFTER_MS), key.clone(), 0));
            }
            self.waiting.insert((now, key.clone(), 0));
            self.own.push(key);
        }
    }

    /// Schedules the deletion of objects that another broker may still create.
    pub(super) fn add_shared(&mut self, now: Timestamp, keys: [String; 2]) {
        for key in keys {
            self.waiting.insert((now.after_ms(ABANDONED_AFTER_MS), key.clone(), 0));
            self.waiting.insert((now, key, 0));
        }
    }

    /// Schedules the deletion of listed objects. It is delayed, because a broker that is probing
    /// now would reject the bucket if its object disappeared.
    pub(super) fn add_listed(&mut self, now: Timestamp, listed: Vec<String>) {
        let own = core::mem::take(&mut self.own);
        let others = listed.into_iter().filter(|key| !own.contains(key));
        self.waiting.extend(others.map(|key| (now.after_ms(ABANDONED_AFTER_MS), key, 0)));
    }

    /// Returns whether a deletion is due, in flight or about to be retried.
    pub(super) fn is_deleting(&self, now: Timestamp) -> bool {
        !self.in_flight.is_empty()
            || self.waiting.iter().any(|(at, _, failures)| *at <= now || *failures > 0)
    }

    pub(super) fn next_timeout(&self) -> Option<Timestamp> {
        let (at, ..) = self.waiting.first()?;
        (self.in_flight.len() < DELETES_IN_FLIGHT_MAX).then_some(*at)
    }

    /// Returns the next key to delete.
    pub(super) fn poll(&mut self, now: Timestamp) -> Option<String> {
        self.next_timeout().filter(|at| *at <= now)?;
        let (_, key, failures) = self.waiting.pop_first()?;
        self.in_flight.insert(key.clone(), failures);
        Some(key)
    }

    pub(super) fn on_result(&mut self, now: Timestamp, key: String, result: &BucketResult) {
        let Some(failures) = self.in_flight.remove(&key) else {
            return;
        };
        if result.is_ok() {
            return;
        }
        if failures + 1 < DELETE_ATTEMPTS_MAX {
            self.waiting.insert((retry_at(now, failures), key, failures + 1));
        } else {
            tracing::warn!(key, "failed to delete a probe object; the next startup tries again");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::UnknownOutcome;
    use crate::in_memory::InMemoryBucket;

    /// Runs a probe. `store` gets the time in ms and the operations that overlap. Returns the result
    /// and the duration in ms.
    fn run(mut store: impl FnMut(u64, Vec<BucketOp>) -> Vec<BucketResult>) -> (ProbeResult, u64) {
        let mut probe = ConditionalPutProbe::new(1 << 64);
        for ms in 1..60_000 {
            let now = Now { at: Timestamp(ms * 1_000), wall_ms: ms.cast_signed() };
            for result in store(ms, probe.poll_ops(now)) {
                if let Some(result) = probe.on_result(now, &result) {
                    return (result, ms);
                }
            }
        }
        panic!("the probe does not end: {probe:?}");
    }

    fn is_put(op: &BucketOp) -> bool {
        matches!(op, BucketOp::Create { .. })
    }

    /// Runs a probe against a store that rejects a PUT within a second after the previous attempt.
    fn run_rate_limited(mut perform: impl FnMut(BucketOp) -> BucketOutcome) -> (ProbeResult, u64) {
        let mut written = ChunkMap::new();
        run(|ms, ops| {
            let limited = |op: BucketOp| match written.insert(String::from(op.key()), ms) {
                Some(before) if ms - before < 1_000 => Err(UnknownOutcome),
                _ => Ok(perform(op)),
            };
            ops.into_iter().map(limited).collect()
        })
    }

    #[test]
    fn atomic_store_passes_in_four_round_trips() {
        let mut bucket = InMemoryBucket::default();
        let result = run(|_, ops| ops.into_iter().map(|op| Ok(bucket.perform(op))).collect());
        assert_eq!(result, (ProbeResult::Passed, 4));
    }

    #[test]
    fn store_that_races_in_any_one_round_fails() {
        for racing in 1..=ROUNDS as u64 {
            let mut bucket = InMemoryBucket::default();
            let (result, _) = run(|ms, ops| {
                let before = bucket.clone();
                let perform = |op| {
                    let (unsynchronized, atomic) = (before.peek(&op), bucket.perform(op));
                    Ok(if ms == racing { unsynchronized } else { atomic })
                };
                ops.into_iter().map(perform).collect()
            });
            assert_eq!(result, ProbeResult::Failed, "round {racing}");
        }
    }

    #[test]
    fn store_that_allows_one_write_per_second_passes_with_three_keys() {
        let mut bucket = InMemoryBucket::default();
        let (result, ms) = run_rate_limited(|op| bucket.perform(op));
        assert_eq!((result, bucket.objects.len()), (ProbeResult::Passed, 3));
        assert!(ms < 2_500, "{ms}");
    }

    #[test]
    fn rate_limit_does_not_hide_an_ignored_condition() {
        assert_eq!(run_rate_limited(|_| BucketOutcome::Done).0, ProbeResult::Failed);
    }

    #[test]
    fn round_in_which_all_puts_conflict_is_repeated() {
        let mut bucket = InMemoryBucket::default();
        let (result, _) = run(|ms, ops| {
            let perform = |op| Ok(if ms == 1 { BucketOutcome::Exists } else { bucket.perform(op) });
            ops.into_iter().map(perform).collect()
        });
        assert_eq!((result, bucket.objects.len()), (ProbeResult::Passed, 3));
    }

    #[test]
    fn conflicts_do_not_hide_an_ignored_condition() {
        let (result, _) = run(|_, ops| {
            let outcome = |at| if at == 0 { BucketOutcome::Done } else { BucketOutcome::Exists };
            (0..ops.len()).map(|at| Ok(outcome(at))).collect()
        });
        assert_eq!(result, ProbeResult::Failed);
    }

    #[test]
    fn store_passes_if_every_put_is_sent_twice() {
        let mut bucket = InMemoryBucket::default();
        let (result, _) = run(|_, ops| {
            let twice = |op: BucketOp| {
                bucket.perform(op.clone());
                Ok(bucket.perform(op))
            };
            ops.into_iter().map(twice).collect()
        });
        assert_eq!(result, ProbeResult::Passed);
    }

    #[test]
    fn stalled_probe_whose_object_was_deleted_is_inconclusive() {
        let mut bucket = InMemoryBucket::default();
        let (result, _) = run(|ms, ops| {
            if ms == ABANDONED_AFTER_MS {
                bucket.objects.clear();
            }
            let is_down = (4..=ABANDONED_AFTER_MS).contains(&ms);
            let perform = |op| {
                if is_down && is_put(&op) { Err(UnknownOutcome) } else { Ok(bucket.perform(op)) }
            };
            ops.into_iter().map(perform).collect()
        });
        assert_eq!(result, ProbeResult::Inconclusive);
    }

    #[test]
    fn failed_delete_is_retried_after_more_than_a_second() {
        let (mut cleanup, mut attempts) = (ProbeCleanup::default(), Vec::new());
        cleanup.add_own(Timestamp(0), &ConditionalPutProbe::new(0));
        while let Some(now) = cleanup.next_timeout() {
            let key = cleanup.poll(now).unwrap();
            cleanup.on_result(now, key, &Err(UnknownOutcome));
            attempts.push(now);
        }
        assert_eq!(attempts.len(), DELETE_ATTEMPTS_MAX as usize);
        assert!(attempts[6].ms_since(attempts[5]) > 1_000);
    }
}
