//! The journal of one broker incarnation, which writes turns to the bucket as numbered objects.
//!
//! * Turns that arrive while a PUT is in flight are batched into the next object, so many clients
//!   share one PUT. Several PUTs may be in flight, evenly spaced.
//! * An object, and with it its turns, is committed once it and all lower-numbered objects exist.
//! * An object from another writer is a seal. Nothing at or after its number is ever committed.

use alloc::vec::Vec;

use verdict_collections::ChunkMap;

use crate::cluster::batch_locations::BatchLocations;
use crate::cluster::bucket::{BucketOp, BucketResult};
use crate::cluster::chain::changes;
use crate::cluster::chain::conditional_put::{ConditionalPut, PutStep};
use crate::cluster::chain::envelope;
use crate::cluster::chain::envelope::BucketObjectKind;
use crate::cluster::chain::envelope::ObjectHeader;
use crate::cluster::chain::evidence::{JournalEvidence, PartitionFilter, UNCOMMITTED_MAX};
use crate::cluster::{ConfirmId, Incarnation, SharedChange, keys};
use crate::time::Timestamp;
use crate::types::PartitionId;

/// The maximum number of PUTs in flight.
const IN_FLIGHT_MAX: usize = 4;
/// The least time between PUTs that overlap. A bucket that responds sooner gains little latency from
/// a second PUT, and a busy one becomes slower with each.
const SPACING_MS_MIN: u64 = 4;
/// A turn waits for the PUT latency divided by this value, so that concurrent turns can share its
/// object.
const BATCHING_DELAY_DIVISOR: u64 = 16;
/// The time to wait for turns that the broker is about to add, in ms.
const MORE_TURNS_WAIT_MS: u64 = 1;
/// The cap on a PUT latency sample, so that one slow PUT does not delay later ones for long.
const LATENCY_SAMPLE_MS_MAX: u64 = 200;
/// An object of at least this size does not wait for `verdict.bucket.linger.ms`.
const LINGER_BYTES_MAX: usize = 1 << 20;
/// An object of at least this size is sent without waiting. Smaller ones are spaced evenly, so that
/// a burst does not take all PUT slots at once.
const OBJECT_BYTES: usize = 4 << 20;

/// A turn that is waiting to be committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PendingTurn {
    pub(crate) id: ConfirmId,
    /// The partitions whose changes were rejected.
    pub(crate) fenced: Vec<PartitionId>,
    /// The partition of each change that was accepted.
    pub(crate) changed: Vec<PartitionId>,
}

/// An object whose PUT has started but that is not yet committed.
#[derive(Clone, Debug)]
struct UncommittedObject {
    put: ConditionalPut,
    started_at: Timestamp,
    /// The time of the next retry.
    retry_at: Option<Timestamp>,
    is_written: bool,
    /// The size of the object's changes in bytes, and the time at which the oldest was added.
    waiting: (usize, Timestamp),
    turns: Vec<PendingTurn>,
}

/// The turns collected for the next object.
#[derive(Clone, Debug, Default)]
struct OpenJournalObject {
    turns: Vec<PendingTurn>,
    changes: Vec<SharedChange>,
    bytes: usize,
    since: Timestamp,
    /// The time at which its PUT was due, if it then had to wait for a deferred write to the disk.
    awaits_write_since: Option<Timestamp>,
}

/// The journal of an incarnation in the bucket.
#[derive(Clone, Debug)]
pub(crate) struct BucketJournal {
    incarnation: Incarnation,
    linger_ms: u64,
    open: OpenJournalObject,
    uncommitted: ChunkMap<u64, UncommittedObject>,
    next: u64,
    /// The partitions that the newest object changes.
    newest_partitions: PartitionFilter,
    /// The start time of the most recent PUT.
    last_put_at: Timestamp,
    /// The start time of the PUT of the newest committed object. No broker seals the journal until
    /// a lease has passed since this time.
    lease_renewed_at: Option<Timestamp>,
    /// PUTs started before this time do not renew the lease.
    lease_invalidated_at: Timestamp,
    /// Whether to write the next object immediately, even without a turn, to renew the lease.
    needs_lease_renewal: bool,
    /// The time at which the last object was committed, or the incarnation began.
    last_commit_at: Timestamp,
    /// The moving average of the PUT latency, in microseconds.
    put_latency_us: u64,
    /// Whether the broker has closed turns that it has yet to add.
    pub(crate) expects_more: bool,
    /// Whether to add the batches of each new object to `locations`.
    pub(crate) tracks_locations: bool,
    pub(crate) locations: BatchLocations,
    /// Until this time, an object is started only as a heartbeat, and (next field) their interval meanwhile.
    paused_until: Timestamp,
    paused_heartbeat_ms: u64,
    sealed_at: Option<u64>,
}

impl BucketJournal {
    pub(crate) fn new(now: Timestamp, incarnation: Incarnation, linger_ms: u64) -> Self {
        Self {
            incarnation,
            linger_ms,
            open: OpenJournalObject::default(),
            uncommitted: ChunkMap::new(),
            next: 0,
            newest_partitions: PartitionFilter::default(),
            last_put_at: Timestamp::default(),
            lease_renewed_at: None,
            lease_invalidated_at: now,
            needs_lease_renewal: true,
            last_commit_at: now,
            put_latency_us: 0,
            expects_more: false,
            tracks_locations: false,
            locations: Vec::new(),
            paused_until: Timestamp::default(),
            paused_heartbeat_ms: 0,
            sealed_at: None,
        }
    }

    pub(crate) const fn incarnation(&self) -> Incarnation {
        self.incarnation
    }

    /// Returns the number at which the journal was sealed or closed.
    pub(crate) const fn sealed_at(&self) -> Option<u64> {
        self.sealed_at
    }

    pub(crate) fn lease_renewed_at(&self) -> Option<Timestamp> {
        self.lease_renewed_at.filter(|at| *at >= self.lease_invalidated_at)
    }

    /// Invalidates the lease, because more time may have passed than the monotonic clock shows.
    pub(crate) const fn invalidate_lease(&mut self, now: Timestamp) {
        self.lease_invalidated_at = now;
        self.needs_lease_renewal = true;
    }

    /// Writes the next object at once, even if it is empty.
    pub(crate) const fn write_now(&mut self) {
        self.needs_lease_renewal = true;
    }

    /// Starts no object until the given time, except one every `heartbeat_ms`.
    pub(crate) const fn pause(&mut self, until: Timestamp, heartbeat_ms: u64) {
        (self.paused_until, self.paused_heartbeat_ms) = (until, heartbeat_ms);
    }

    pub(crate) const fn last_commit_at(&self) -> Timestamp {
        self.last_commit_at
    }

    /// Returns the number of uncommitted bytes, and the time since which the oldest change or
    /// heartbeat has been waiting.
    pub(crate) fn waiting(&self) -> Option<(u64, Timestamp)> {
        let open = (!self.has_no_open_turns()).then_some((self.open.bytes, self.open.since));
        let all = self.uncommitted.values().map(|object| object.waiting).chain(open);
        let (bytes, since) = all.reduce(|(sum, since), (bytes, _)| (sum + bytes, since))?;
        Some((bytes as u64, since))
    }

    /// Returns the number of the first uncommitted object.
    pub(crate) fn committed(&self) -> u64 {
        self.uncommitted.keys().next().copied().unwrap_or(self.next)
    }

    /// Returns the first object number that will hold none of the turns added so far.
    pub(crate) const fn end(&self) -> u64 {
        if self.open.turns.is_empty() { self.next } else { self.next + 1 }
    }

    /// Returns whether all added turns are in objects that have been started, so that later turns
    /// go to objects from [`BucketJournal::end`] on.
    pub(crate) const fn has_no_open_turns(&self) -> bool {
        self.open.turns.is_empty()
    }

    /// Returns the nonce of the next object, or of the incarnation's own seal.
    pub(crate) fn next_nonce(&self) -> u128 {
        JournalEvidence { committed: self.committed(), previous: self.newest_partitions }
            .nonce(self.next)
    }

    /// Stops writing. Returns the next object number, where the seal belongs.
    pub(crate) fn close(&mut self) -> u64 {
        self.sealed_at = Some(self.next);
        self.next
    }

    /// Returns whether no turn is waiting and no object is uncommitted.
    pub(crate) fn is_idle(&self) -> bool {
        self.open.turns.is_empty() && self.uncommitted.is_empty()
    }

    /// Returns whether this uncommitted object only renews the lease.
    pub(crate) fn is_heartbeat(&self, number: u64) -> bool {
        self.uncommitted.get(&number).is_some_and(|object| object.turns.is_empty())
    }

    /// Adds a turn.
    pub(crate) fn add(&mut self, now: Timestamp, turn: PendingTurn, changes: Vec<SharedChange>) {
        if self.open.turns.is_empty() {
            self.open.since = now;
        }
        self.open.turns.push(turn);
        self.open.bytes += changes.iter().map(changes::size_of).sum::<usize>();
        self.open.changes.extend(changes);
    }

    /// Removes and returns the uncommitted turns, once it is certain that they will never be
    /// committed.
    pub(crate) fn take_uncommitted(&mut self) -> Vec<PendingTurn> {
        let uncommitted = core::mem::take(&mut self.uncommitted);
        let mut turns: Vec<_> = uncommitted.into_values().flat_map(|object| object.turns).collect();
        turns.append(&mut self.open.turns);
        self.open = OpenJournalObject::default();
        turns
    }

    /// Returns the next operation that is due, with its object number. An idle journal writes an
    /// empty object every `heartbeat_ms`.
    pub(crate) fn poll_op(&mut self, now: Timestamp, heartbeat_ms: u64) -> Option<(u64, BucketOp)> {
        if self.sealed_at.is_some() {
            return None;
        }
        for (number, object) in &mut self.uncommitted {
            if object.retry_at.is_some_and(|at| at <= now) {
                object.retry_at = None;
                return Some((*number, object.put.op()));
            }
        }
        if self.next_put_at(heartbeat_ms)? > now {
            return None;
        }
        let OpenJournalObject { turns, changes, bytes, since, .. } =
            core::mem::take(&mut self.open);
        let waiting = (bytes, if turns.is_empty() { now } else { since });
        let number = self.next;
        let nonce = self.next_nonce();
        self.next += 1;
        self.newest_partitions = PartitionFilter::of(changes.iter().map(|change| change.partition));
        let header =
            ObjectHeader { kind: BucketObjectKind::Journal, writer: self.incarnation, nonce };
        let data = envelope::pack_batches(
            header,
            changes::encode(&changes),
            changes::shared_records(&changes),
        );
        let put = ConditionalPut::of_packed(keys::journal(self.incarnation, number), nonce, data);
        let op = put.op();
        if self.tracks_locations {
            self.locations.extend(changes::locate(&changes).finish(&op, envelope::HEAD_BYTES));
        }
        let object = UncommittedObject {
            put,
            started_at: now,
            retry_at: None,
            is_written: false,
            waiting,
            turns,
        };
        self.uncommitted.insert(number, object);
        self.last_put_at = now;
        self.needs_lease_renewal = false;
        Some((number, op))
    }

    /// Returns whether a turn whose write to the disk is deferred would still join the open object. An
    /// object waits for such a write only once, so that a slow disk cannot postpone it for ever.
    pub(crate) const fn can_await_write(&self) -> bool {
        !self.open.turns.is_empty() && !self.expects_more && self.open.awaits_write_since.is_none()
    }

    /// Makes a PUT that is due wait briefly for the write that has just started.
    pub(crate) fn await_write(&mut self, now: Timestamp, heartbeat_ms: u64) {
        if self.can_await_write() && self.next_put_at(heartbeat_ms).is_some_and(|at| at <= now) {
            self.open.awaits_write_since = Some(now);
        }
    }

    /// Returns the time at which the next PUT should start.
    fn next_put_at(&self, heartbeat_ms: u64) -> Option<Timestamp> {
        let in_flight = self.uncommitted.values().filter(|object| !object.is_written).count();
        if in_flight >= IN_FLIGHT_MAX || self.uncommitted.len() >= UNCOMMITTED_MAX {
            return None;
        }
        if self.needs_lease_renewal {
            return Some(Timestamp::default());
        }
        let resumes_at = self.paused_until.min(self.last_put_at.after_ms(self.paused_heartbeat_ms));
        let heartbeat_at = self.last_put_at.after_ms(heartbeat_ms).max(resumes_at);
        if self.open.bytes >= OBJECT_BYTES {
            return Some(resumes_at);
        }
        if self.open.turns.is_empty() {
            return Some(heartbeat_at);
        }
        // Round down to whole ms, the timer resolution, so that a fast bucket adds no delay.
        let latency_ms = self.put_latency_us / 1_000;
        let overlap_ms = (latency_ms / IN_FLIGHT_MAX as u64).max(SPACING_MS_MIN);
        let spacing_ms = if in_flight == 0 { 0 } else { overlap_ms };
        let linger_ms = if self.open.bytes < LINGER_BYTES_MAX { self.linger_ms } else { 0 };
        let mut batched_at = self.open.since.after_ms(latency_ms / BATCHING_DELAY_DIVISOR);
        if self.expects_more {
            let since = self.open.awaits_write_since.unwrap_or(self.open.since);
            batched_at = batched_at.max(since.after_ms(MORE_TURNS_WAIT_MS));
        }
        Some(
            self.last_put_at
                .after_ms(spacing_ms.max(linger_ms))
                .max(batched_at)
                .max(self.paused_until)
                .min(heartbeat_at),
        )
    }

    pub(crate) fn next_timeout(&self, heartbeat_ms: u64) -> Option<Timestamp> {
        if self.sealed_at.is_some() {
            return None;
        }
        let retries = self.uncommitted.values().filter_map(|object| object.retry_at);
        retries.chain(self.next_put_at(heartbeat_ms)).min()
    }

    /// Handles the result of an operation. Returns the operation to perform immediately, if any,
    /// and the newly committed turns.
    pub(crate) fn on_result(
        &mut self,
        now: Timestamp,
        number: u64,
        result: BucketResult,
    ) -> (Option<BucketOp>, Vec<PendingTurn>) {
        let Some(object) = self.uncommitted.get_mut(&number) else { return (None, Vec::new()) };
        match object.put.on_result(now, result) {
            PutStep::Op(op) => return (Some(op), Vec::new()),
            PutStep::RetryAt(at) => object.retry_at = Some(at),
            PutStep::Won => {
                object.is_written = true;
                let took_us =
                    now.0.saturating_sub(object.started_at.0).min(LATENCY_SAMPLE_MS_MAX * 1_000);
                self.put_latency_us = (3 * self.put_latency_us + took_us) / 4;
            }
            PutStep::Lost(_) => {
                let first = self.sealed_at.map_or(number, |at| at.min(number));
                self.sealed_at = Some(first);
            }
        }
        // PUTs complete in any order, but an object is committed only after all earlier ones.
        let mut committed = Vec::new();
        while let Some(first) = self.uncommitted.first_entry()
            && first.get().is_written
        {
            let object = first.remove();
            self.lease_renewed_at = self.lease_renewed_at.max(Some(object.started_at));
            self.last_commit_at = now;
            committed.extend(object.turns);
        }
        (None, committed)
    }

    pub(crate) fn check_invariants(&self, is_in_flight: impl Fn(u64) -> bool) {
        assert!(
            self.uncommitted.keys().copied().eq(self.committed()..self.next),
            "journal has a gap"
        );
        assert!(self.uncommitted.len() <= UNCOMMITTED_MAX, "too many uncommitted objects");
        assert_eq!(self.open.bytes, self.open.changes.iter().map(changes::size_of).sum::<usize>());
        if self.sealed_at.is_some() {
            return;
        }
        for (number, object) in &self.uncommitted {
            let is_being_written = object.retry_at.is_some() || is_in_flight(*number);
            assert_ne!(object.is_written, is_being_written, "PUT of journal object {number}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::bucket::{BucketOutcome, UnknownOutcome};

    const HEARTBEAT_MS: u64 = 1_000;

    fn journal() -> BucketJournal {
        BucketJournal::new(Timestamp(0), Incarnation(3), 0)
    }

    fn add(journal: &mut BucketJournal, at: u64, id: u64) {
        let turn = PendingTurn { id: ConfirmId(id), fenced: Vec::new(), changed: Vec::new() };
        journal.add(Timestamp(at), turn, Vec::new());
    }

    fn begin(journal: &mut BucketJournal, at: u64) -> Option<u64> {
        journal.poll_op(Timestamp(at), HEARTBEAT_MS).map(|(number, _)| number)
    }

    fn complete_put(journal: &mut BucketJournal, number: u64) -> Vec<u64> {
        let (_, turns) = journal.on_result(Timestamp(9), number, Ok(BucketOutcome::Done));
        turns.into_iter().map(|turn| turn.id.0).collect()
    }

    #[test]
    fn turns_added_during_a_put_share_the_next_object() {
        let mut journal = BucketJournal { put_latency_us: 12_000, ..journal() };
        add(&mut journal, 1, 1);
        assert_eq!(begin(&mut journal, 1), Some(0));
        add(&mut journal, 2, 2);
        add(&mut journal, 3, 3);
        assert_eq!(begin(&mut journal, 3), None, "the next PUT must linger");
        assert_eq!(complete_put(&mut journal, 0), [1]);
        assert_eq!(begin(&mut journal, 4), Some(1), "no PUT is in flight");
        assert_eq!(complete_put(&mut journal, 1), [2, 3]);
    }

    #[test]
    fn puts_to_a_fast_bucket_overlap_only_if_one_is_late() {
        let mut journal = BucketJournal { put_latency_us: 500, ..journal() };
        assert_eq!(begin(&mut journal, 0), Some(0));
        add(&mut journal, 100, 1);
        assert_eq!(begin(&mut journal, 3_999), None);
        assert_eq!(begin(&mut journal, 4_000), Some(1));
    }

    #[test]
    fn puts_are_spaced_by_the_configured_linger_time() {
        let mut journal = BucketJournal::new(Timestamp(0), Incarnation(3), 50);
        assert_eq!(begin(&mut journal, 0), Some(0));
        complete_put(&mut journal, 0);
        add(&mut journal, 10, 1);
        assert_eq!(journal.next_timeout(HEARTBEAT_MS), Some(Timestamp(50_000)));
    }

    #[test]
    fn pause_delays_turns_but_not_heartbeats() {
        let mut journal = journal();
        assert_eq!(begin(&mut journal, 0), Some(0));
        journal.pause(Timestamp(0).after_ms(HEARTBEAT_MS + 500), HEARTBEAT_MS);
        add(&mut journal, 1, 1);
        assert_eq!(begin(&mut journal, 999_000), None);
        assert_eq!(begin(&mut journal, 1_000_000), Some(1));
        add(&mut journal, 1_000_001, 2);
        assert_eq!(journal.next_timeout(HEARTBEAT_MS), Some(journal.paused_until));
    }

    #[test]
    fn heartbeats_for_a_short_lease_do_not_cut_a_pause_short() {
        let mut journal = journal();
        assert_eq!(begin(&mut journal, 0), Some(0));
        journal.pause(Timestamp(0).after_ms(2 * HEARTBEAT_MS), 3 * HEARTBEAT_MS);
        add(&mut journal, 1, 1);
        assert_eq!(journal.next_timeout(HEARTBEAT_MS), Some(journal.paused_until));
    }

    #[test]
    fn object_is_committed_only_after_all_earlier_objects() {
        let mut journal = journal();
        for turn in 0..3 {
            add(&mut journal, turn, turn);
            assert_eq!(begin(&mut journal, (turn + 1) * 5_000), Some(turn));
        }
        assert_eq!(complete_put(&mut journal, 1), []);
        assert_eq!((journal.committed(), journal.lease_renewed_at()), (0, None));
        assert_eq!(complete_put(&mut journal, 0), [0, 1]);
        assert_eq!(journal.committed(), 2);
        assert_eq!(journal.lease_renewed_at(), Some(Timestamp(10_000)));
    }

    #[test]
    fn objects_after_a_seal_are_never_committed() {
        let mut journal = journal();
        for turn in 0..2 {
            add(&mut journal, 0, turn);
            begin(&mut journal, (turn + 1) * 5_000);
        }
        assert_eq!(complete_put(&mut journal, 1), []);
        let (op, _) = journal.on_result(Timestamp(0), 0, Ok(BucketOutcome::Exists));
        assert!(op.is_some());
        let seal = Ok(BucketOutcome::Bytes(crate::cluster::testing::seal_by_another_broker(0)));
        assert_eq!(journal.on_result(Timestamp(0), 0, seal), (None, Vec::new()));
        assert_eq!(journal.sealed_at(), Some(0));
        assert_eq!(begin(&mut journal, 1 << 40), None);
        let lost: Vec<_> = journal.take_uncommitted().into_iter().map(|turn| turn.id.0).collect();
        assert_eq!(lost, [0, 1]);
    }

    #[test]
    fn idle_journal_writes_heartbeats_and_retries_unknown_outcomes() {
        let mut journal = journal();
        assert_eq!(begin(&mut journal, 0), Some(0), "the first PUT must start immediately");
        assert_eq!(begin(&mut journal, 1), None);
        assert_eq!(journal.next_timeout(HEARTBEAT_MS), Some(Timestamp(HEARTBEAT_MS * 1_000)));
        assert_eq!(begin(&mut journal, HEARTBEAT_MS * 1_000), Some(1));
        journal.on_result(Timestamp(0), 0, Err(UnknownOutcome));
        assert_eq!(begin(&mut journal, 1 << 30), Some(0), "the same object must be retried");
    }
}
