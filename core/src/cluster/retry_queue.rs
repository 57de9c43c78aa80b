//! Retries bucket operations until their outcome is known.
//!
//! A conditional PUT here targets a key that only ever gets one value, so an existing object means
//! success.

use verdict_collections::{ChunkMap, ChunkSet};

use super::Backoff;
use super::bad_reads::{Agreement, BadReads, ReadDigest};
use super::bucket::{BucketOp, BucketOutcome, BucketResult};
use super::metadata::lookup;
use crate::outstanding::OutstandingWork;
use crate::time::Timestamp;

/// The attempts after which a DELETE ends with [`BucketOutcome::Exists`]. An object that cannot be
/// deleted would otherwise keep its slot from all others.
const DELETE_ATTEMPTS_MAX: u32 = 4;

#[derive(Clone, Debug)]
struct RetryEntry<P> {
    attempts: u32,
    purpose: P,
    op: BucketOp,
    /// Whether the outcome of the PUT is unknown, so that the next attempt is a GET of the key.
    verify_by_get: bool,
    bad_reads: BadReads,
    backoff: Backoff,
}

/// Operations that are retried, each tagged with its purpose.
#[derive(Clone, Debug)]
pub(super) struct RetryQueue<P> {
    open: ChunkMap<u64, RetryEntry<P>>,
    due: ChunkSet<(Timestamp, u64)>,
    last: u64,
}

impl<P> RetryQueue<P> {
    pub(super) const fn new() -> Self {
        Self { open: ChunkMap::new(), due: ChunkSet::new(), last: 0 }
    }

    pub(super) fn push(&mut self, purpose: P, op: BucketOp) {
        self.last += 1;
        self.open.insert(
            self.last,
            RetryEntry {
                attempts: 0,
                purpose,
                op,
                verify_by_get: false,
                bad_reads: BadReads::default(),
                backoff: Backoff::default(),
            },
        );
        self.due.insert((Timestamp::default(), self.last));
    }

    /// Cancels the operations whose purpose matches. Their results are dropped.
    pub(super) fn cancel(&mut self, is_over: impl Fn(&P) -> bool) {
        self.open.retain(|_, entry| !is_over(&entry.purpose));
        self.due.retain(|(_, number)| self.open.contains_key(number));
    }

    pub(super) fn next_timeout(&self) -> Option<Timestamp> {
        self.due.first().map(|(at, _)| *at)
    }

    /// Returns the next operation that is due, with the id to pass back with its result.
    pub(super) fn poll_op(&mut self, now: Timestamp) -> Option<(u64, BucketOp)> {
        self.next_timeout().filter(|at| *at <= now)?;
        let (_, number) = self.due.pop_first()?;
        let RetryEntry { op, verify_by_get: looks, .. } = self.open.get(&number)?;
        Some((number, if *looks { BucketOp::look_for(op.key().into()) } else { op.clone() }))
    }

    /// Handles the result of an attempt. Returns the purpose and outcome if the operation is
    /// complete.
    pub(super) fn on_result(
        &mut self,
        now: Timestamp,
        number: u64,
        result: BucketResult,
    ) -> Option<(P, BucketOutcome)> {
        let entry = self.open.get_mut(&number)?;
        let is_put = matches!(entry.op, BucketOp::Create { .. });
        entry.attempts = entry.attempts.saturating_add(1);
        let outcome = match result {
            Err(_)
                if matches!(entry.op, BucketOp::Delete { .. })
                    && entry.attempts == DELETE_ATTEMPTS_MAX =>
            {
                BucketOutcome::Exists
            }
            Ok(BucketOutcome::Bytes(bytes)) if lookup::is_bad_read(&entry.op, &bytes) => {
                let at = match entry.bad_reads.add(ReadDigest::of(Some(&bytes))) {
                    Agreement::Confirmed => None,
                    Agreement::ReadAgain => Some(now),
                    Agreement::Unstable => Some(entry.backoff.next(now)),
                };
                if let Some(at) = at {
                    self.due.insert((at, number));
                    return None;
                }
                BucketOutcome::Bytes(bytes)
            }
            Ok(outcome) if !is_put => outcome,
            Ok(BucketOutcome::Done | BucketOutcome::Bytes(_)) => BucketOutcome::Done,
            // `Exists` is also returned when two PUTs of one key conflict and neither succeeds.
            uncertain => {
                entry.verify_by_get = is_put && uncertain != Ok(BucketOutcome::Absent);
                self.due.insert((entry.backoff.next(now), number));
                return None;
            }
        };
        self.open.remove(&number).map(|entry| (entry.purpose, outcome))
    }

    pub(super) fn count_outstanding(&self, work: &mut OutstandingWork) {
        work.add("bucket operations being retried", self.open.len());
    }

    /// Returns the number of operations with a matching purpose.
    pub(super) fn count(&self, matches: fn(&P) -> bool) -> usize {
        self.open.values().filter(|entry| matches(&entry.purpose)).count()
    }

    pub(super) fn check_invariants(&self, is_in_flight: impl Fn(u64) -> bool) {
        for number in self.open.keys() {
            let is_scheduled = self.due.iter().any(|(_, due)| due == number);
            assert_ne!(
                is_scheduled,
                is_in_flight(*number),
                "an operation needs exactly one attempt"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::UnknownOutcome;

    const LATER: Timestamp = Timestamp(1 << 40);

    #[test]
    fn put_completes_only_after_its_object_is_read_back() {
        let mut queue = RetryQueue::new();
        queue.push((), BucketOp::Create { key: "a".into(), data: alloc::vec![] });
        for (name, result, is_over) in [
            ("create", Ok(BucketOutcome::Exists), false),
            ("read", Ok(BucketOutcome::Absent), false),
            ("create", Err(UnknownOutcome), false),
            ("read", Err(UnknownOutcome), false),
            ("read", Ok(BucketOutcome::Bytes("x".into())), true),
        ] {
            let (number, op) = queue.poll_op(LATER).unwrap();
            assert_eq!(op.name(), name);
            assert_eq!(queue.on_result(Timestamp(0), number, result).is_some(), is_over);
            assert_eq!(queue.poll_op(Timestamp(0)), None, "a retry must wait for the backoff");
        }
    }
}
