//! The journal of one broker incarnation, which writes turns to the bucket as numbered objects.
//!
//! * Turns that arrive while a PUT is in flight are batched into the next object, so many clients
//!   share one PUT. Several PUTs may be in flight, evenly spaced.
//! * An object, and with it its turns, is committed once it and all lower-numbered objects exist.
//! * An object from another writer is a seal. Nothing at or after its number is ever committed.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::cluster::bucket::{BucketOp, BucketResult};
use crate::cluster::chain::changes;
use crate::cluster::chain::creation::{Creation, Next};
use crate::cluster::chain::object::Kind;
use crate::cluster::{ConfirmId, Life, SharedChange, keys};
use crate::time::Timestamp;
use crate::types::PartitionId;

/// The maximum number of PUTs in flight.
const FLYING_MAX: usize = 4;
/// The maximum number of uncommitted objects, which also bounds the number of objects after a seal.
pub(crate) const UNCOMMITTED_MAX: usize = 16;
/// A turn waits for the PUT latency divided by this value, so that concurrent turns can share its
/// object.
const GATHERING_PART: u64 = 16;
/// The time to wait for turns that the broker is about to add, in ms.
const FOLLOWING_MS: u64 = 1;
/// The cap on a PUT latency sample, so that one slow PUT does not delay later ones for long.
const TAKES_MS_MAX: u64 = 200;
/// An object of at least this size is sent without waiting.
const OBJECT_BYTES: usize = 1 << 20;

/// A turn that is waiting to be committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Turn {
    pub(crate) id: ConfirmId,
    /// The partitions whose changes were rejected.
    pub(crate) fenced: Vec<PartitionId>,
    /// The partitions whose changes were accepted.
    pub(crate) changed: Vec<PartitionId>,
}

/// An object whose PUT has started but that is not yet committed.
#[derive(Clone, Debug)]
struct Flight {
    creation: Creation,
    begun: Timestamp,
    /// The time of the next retry.
    again_at: Option<Timestamp>,
    landed: bool,
    /// The size of the object's changes in bytes, and the time at which the oldest was added.
    waiting: (usize, Timestamp),
    turns: Vec<Turn>,
}

/// The turns collected for the next object.
#[derive(Clone, Debug, Default)]
struct Open {
    turns: Vec<Turn>,
    changes: Vec<SharedChange>,
    bytes: usize,
    since: Timestamp,
}

/// The journal of an incarnation in the bucket.
#[derive(Clone, Debug)]
pub(crate) struct Journal {
    life: Life,
    linger_ms: u64,
    open: Open,
    flying: BTreeMap<u64, Flight>,
    next: u64,
    /// The start time of the most recent PUT.
    last_begun: Timestamp,
    /// The start time of the PUT of the newest committed object. No broker seals the journal until
    /// a lease has passed since this time.
    proven_at: Option<Timestamp>,
    /// PUTs started before this time do not renew the lease.
    doubted_at: Timestamp,
    /// Whether to write the next object immediately, even without a turn, to renew the lease.
    wants_proof: bool,
    /// The time at which the last object was committed, or the incarnation began.
    grown_at: Timestamp,
    /// The moving average of the PUT latency, in microseconds.
    takes_us: u64,
    /// Whether the broker has closed turns that it has yet to add.
    pub(crate) expects_more: bool,
    sealed_at: Option<u64>,
}

impl Journal {
    pub(crate) fn new(now: Timestamp, life: Life, linger_ms: u64) -> Self {
        Self {
            life,
            linger_ms,
            open: Open::default(),
            flying: BTreeMap::new(),
            next: 0,
            last_begun: Timestamp::default(),
            proven_at: None,
            doubted_at: now,
            wants_proof: true,
            grown_at: now,
            takes_us: 0,
            expects_more: false,
            sealed_at: None,
        }
    }

    pub(crate) const fn life(&self) -> Life {
        self.life
    }

    /// Returns the number at which the journal was sealed or closed.
    pub(crate) const fn sealed_at(&self) -> Option<u64> {
        self.sealed_at
    }

    pub(crate) fn proven_at(&self) -> Option<Timestamp> {
        self.proven_at.filter(|at| *at >= self.doubted_at)
    }

    /// Invalidates the lease, because more time may have passed than the monotonic clock shows.
    pub(crate) const fn doubt(&mut self, now: Timestamp) {
        (self.doubted_at, self.wants_proof) = (now, true);
    }

    pub(crate) const fn grown_at(&self) -> Timestamp {
        self.grown_at
    }

    /// Returns the number of uncommitted bytes, and the time since which the oldest change or
    /// heartbeat has been waiting.
    pub(crate) fn waiting(&self) -> Option<(u64, Timestamp)> {
        let open = (!self.is_cut()).then_some((self.open.bytes, self.open.since));
        let all = self.flying.values().map(|flight| flight.waiting).chain(open);
        let (bytes, since) = all.reduce(|(sum, since), (bytes, _)| (sum + bytes, since))?;
        Some((bytes as u64, since))
    }

    /// Returns the number of the first uncommitted object.
    pub(crate) fn committed(&self) -> u64 {
        self.flying.keys().next().copied().unwrap_or(self.next)
    }

    /// Returns the first object number that will hold none of the turns added so far.
    pub(crate) const fn end(&self) -> u64 {
        if self.open.turns.is_empty() { self.next } else { self.next + 1 }
    }

    /// Returns whether all added turns are in objects that have been started, so that later turns
    /// go to objects from [`Journal::end`] on.
    pub(crate) const fn is_cut(&self) -> bool {
        self.open.turns.is_empty()
    }

    /// Stops writing. Returns the next object number, where the seal belongs.
    pub(crate) fn close(&mut self) -> u64 {
        self.sealed_at = Some(self.next);
        self.next
    }

    /// Returns whether no turn is waiting and no object is uncommitted.
    pub(crate) fn is_idle(&self) -> bool {
        self.open.turns.is_empty() && self.flying.is_empty()
    }

    /// Adds a turn.
    pub(crate) fn add(&mut self, now: Timestamp, turn: Turn, changes: Vec<SharedChange>) {
        if self.open.turns.is_empty() {
            self.open.since = now;
        }
        self.open.turns.push(turn);
        self.open.bytes += changes.iter().map(changes::size_of).sum::<usize>();
        self.open.changes.extend(changes);
    }

    /// Removes and returns the uncommitted turns, once it is certain that they will never be
    /// committed.
    pub(crate) fn give_up(&mut self) -> Vec<Turn> {
        let flying = core::mem::take(&mut self.flying);
        let mut turns: Vec<_> = flying.into_values().flat_map(|flight| flight.turns).collect();
        turns.append(&mut self.open.turns);
        self.open = Open::default();
        turns
    }

    /// Returns the next operation that is due, with its object number. An idle journal writes an
    /// empty object every `heartbeat_ms`.
    pub(crate) fn op(
        &mut self,
        now: Timestamp,
        beat_ms: u64,
        mut nonce: impl FnMut() -> u128,
    ) -> Option<(u64, BucketOp)> {
        if self.sealed_at.is_some() {
            return None;
        }
        let due = |flight: &&mut Flight| flight.again_at.is_some_and(|at| at <= now);
        if let Some((number, flight)) = self
            .flying
            .iter_mut()
            .map(|(number, flight)| (*number, flight))
            .find(|(_, flight)| due(flight))
        {
            flight.again_at = None;
            return Some((number, flight.creation.op()));
        }
        if self.begins_at(beat_ms)? > now {
            return None;
        }
        let Open { turns, changes, bytes, since } = core::mem::take(&mut self.open);
        let waiting = (bytes, if turns.is_empty() { now } else { since });
        let number = self.next;
        self.next += 1;
        let creation = Creation::new(
            keys::journal(self.life, number),
            (Kind::Journal, self.life, nonce()),
            changes::encode(&changes),
        );
        let op = creation.op();
        let flight = Flight { creation, begun: now, again_at: None, landed: false, waiting, turns };
        self.flying.insert(number, flight);
        (self.last_begun, self.wants_proof) = (now, false);
        Some((number, op))
    }

    /// Returns the time at which the next PUT should start.
    fn begins_at(&self, beat_ms: u64) -> Option<Timestamp> {
        let landing = self.flying.values().filter(|flight| !flight.landed).count();
        if landing >= FLYING_MAX || self.flying.len() >= UNCOMMITTED_MAX {
            return None;
        }
        if self.wants_proof || self.open.bytes >= OBJECT_BYTES {
            return Some(Timestamp::default());
        }
        let beat_at = self.last_begun.after_ms(beat_ms);
        if self.open.turns.is_empty() {
            return Some(beat_at);
        }
        // Round down to whole ms, the timer resolution, so that a fast bucket adds no delay.
        let takes_ms = self.takes_us / 1_000;
        let apart_ms = if landing == 0 { 0 } else { takes_ms / FLYING_MAX as u64 };
        let following_ms = if self.expects_more { FOLLOWING_MS } else { 0 };
        let gathered_at = self.open.since.after_ms((takes_ms / GATHERING_PART).max(following_ms));
        Some(self.last_begun.after_ms(apart_ms.max(self.linger_ms)).max(gathered_at).min(beat_at))
    }

    pub(crate) fn next_timeout(&self, beat_ms: u64) -> Option<Timestamp> {
        if self.sealed_at.is_some() {
            return None;
        }
        let again = self.flying.values().filter_map(|flight| flight.again_at);
        again.chain(self.begins_at(beat_ms)).min()
    }

    /// Handles the result of an operation. Returns the operation to perform immediately, if any,
    /// and the newly committed turns.
    pub(crate) fn answered(
        &mut self,
        now: Timestamp,
        number: u64,
        result: BucketResult,
    ) -> (Option<BucketOp>, Vec<Turn>) {
        let Some(flight) = self.flying.get_mut(&number) else { return (None, Vec::new()) };
        match flight.creation.answered(now, result) {
            Next::Op(op) => return (Some(op), Vec::new()),
            Next::Later(at) => flight.again_at = Some(at),
            Next::Own => {
                flight.landed = true;
                let took_us = now.0.saturating_sub(flight.begun.0).min(TAKES_MS_MAX * 1_000);
                self.takes_us = (3 * self.takes_us + took_us) / 4;
            }
            Next::Others(_) => {
                let first = self.sealed_at.map_or(number, |at| at.min(number));
                self.sealed_at = Some(first);
            }
        }
        let mut committed = Vec::new();
        while let Some(first) = self.flying.first_entry().filter(|first| first.get().landed) {
            let flight = first.remove();
            self.proven_at = self.proven_at.max(Some(flight.begun));
            self.grown_at = now;
            committed.extend(flight.turns);
        }
        (None, committed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::bucket::{BucketOutcome, BucketSilent};

    const BEAT_MS: u64 = 1_000;

    fn journal() -> Journal {
        Journal::new(Timestamp(0), Life(3), 0)
    }

    fn add(journal: &mut Journal, at: u64, id: u64) {
        let turn = Turn { id: ConfirmId(id), fenced: Vec::new(), changed: Vec::new() };
        journal.add(Timestamp(at), turn, Vec::new());
    }

    fn begin(journal: &mut Journal, at: u64) -> Option<u64> {
        journal.op(Timestamp(at), BEAT_MS, || 1).map(|(number, _)| number)
    }

    fn land(journal: &mut Journal, number: u64) -> Vec<u64> {
        let (_, turns) = journal.answered(Timestamp(9), number, Ok(BucketOutcome::Done));
        turns.into_iter().map(|turn| turn.id.0).collect()
    }

    #[test]
    fn turns_added_during_a_put_share_the_next_object() {
        let mut journal = Journal { takes_us: 12_000, ..journal() };
        add(&mut journal, 1, 1);
        assert_eq!(begin(&mut journal, 1), Some(0));
        add(&mut journal, 2, 2);
        add(&mut journal, 3, 3);
        assert_eq!(begin(&mut journal, 3), None, "the next PUT must linger");
        assert_eq!(land(&mut journal, 0), [1]);
        assert_eq!(begin(&mut journal, 4), Some(1), "no PUT is in flight");
        assert_eq!(land(&mut journal, 1), [2, 3]);
    }

    #[test]
    fn puts_are_spaced_by_the_configured_linger_time() {
        let mut journal = Journal::new(Timestamp(0), Life(3), 50);
        assert_eq!(begin(&mut journal, 0), Some(0));
        land(&mut journal, 0);
        add(&mut journal, 10, 1);
        assert_eq!(journal.next_timeout(BEAT_MS), Some(Timestamp(50_000)));
    }

    #[test]
    fn object_is_committed_only_after_all_earlier_objects() {
        let mut journal = journal();
        for turn in 0..3 {
            add(&mut journal, turn, turn);
            assert_eq!(begin(&mut journal, turn + 5_000), Some(turn));
        }
        assert_eq!(land(&mut journal, 1), []);
        assert_eq!((journal.committed(), journal.proven_at()), (0, None));
        assert_eq!(land(&mut journal, 0), [0, 1]);
        assert_eq!(journal.committed(), 2);
        assert_eq!(journal.proven_at(), Some(Timestamp(5_001)));
    }

    #[test]
    fn objects_after_a_seal_are_never_committed() {
        let mut journal = journal();
        for turn in 0..2 {
            add(&mut journal, 0, turn);
            begin(&mut journal, 5_000);
        }
        assert_eq!(land(&mut journal, 1), []);
        let (op, _) = journal.answered(Timestamp(0), 0, Ok(BucketOutcome::Exists));
        assert!(op.is_some());
        let seal = Ok(BucketOutcome::Bytes(bytes::Bytes::from_static(b"seal")));
        assert_eq!(journal.answered(Timestamp(0), 0, seal), (None, Vec::new()));
        assert_eq!(journal.sealed_at(), Some(0));
        assert_eq!(begin(&mut journal, 1 << 40), None);
        let lost: Vec<_> = journal.give_up().into_iter().map(|turn| turn.id.0).collect();
        assert_eq!(lost, [0, 1]);
    }

    #[test]
    fn idle_journal_writes_heartbeats_and_retries_unknown_outcomes() {
        let mut journal = journal();
        assert_eq!(begin(&mut journal, 0), Some(0), "the first PUT must start immediately");
        assert_eq!(begin(&mut journal, 1), None);
        assert_eq!(journal.next_timeout(BEAT_MS), Some(Timestamp(BEAT_MS * 1_000)));
        assert_eq!(begin(&mut journal, BEAT_MS * 1_000), Some(1));
        journal.answered(Timestamp(0), 0, Err(BucketSilent));
        assert_eq!(begin(&mut journal, 1 << 30), Some(0), "the same object must be retried");
    }
}
