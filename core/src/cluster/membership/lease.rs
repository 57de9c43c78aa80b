//! The broker's leases, and the lag of the bucket behind the broker.
//!
//! A broker publishes two leases when it joins. Both count from the start of the PUT of its newest
//! committed journal object.
//!
//! * No broker seals the incarnation before the *short* lease has passed, so it bounds the responses from
//!   memory. After it has lapsed, such a response only waits for the next commit.
//! * The others wait for the *long* lease, `verdict.lease.ms`, unless the broker
//!   [refuses their connections](super::refusals). All timeouts derive from this one.

use super::Membership;
use super::join_and_leave::MembershipPhase;
use super::op_kind::BucketOpKind;
use crate::cluster::chain::failure_detector::FailureDetector;
use crate::cluster::chain::journal::BucketJournal;
use crate::cluster::metadata::brokers_and_leaders::{ClusterMetadata, LiveBroker};
use crate::cluster::{BucketLag, NodeId};
use crate::time::{Now, Timestamp};

/// The lower bound of the limit on uncommitted bytes.
const WAITING_BYTES_MIN: u64 = 2 << 20;
/// The lease of a member that has published none: a repair, or a broker of release 0.1.1, which had this default.
const UNPUBLISHED_LEASE_MS: u64 = 6_000;

/// The durations that follow from the leases of all live brokers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Leases {
    /// The longest lease of any broker, including this one.
    pub(super) longest_ms: u64,
}

impl Leases {
    pub(super) fn new(configured_ms: u64, state: &ClusterMetadata) -> Self {
        let published = state.members().values().map(|broker| broker.properties.lease_ms);
        let leases = published.map(|lease_ms| lease_ms.unwrap_or(UNPUBLISHED_LEASE_MS));
        Self { longest_ms: leases.fold(configured_ms, u64::max) }
    }

    /// Returns the lease of a live broker.
    pub(super) fn of(self, broker: &LiveBroker) -> u64 {
        broker.properties.lease_ms.unwrap_or(self.longest_ms)
    }
}

impl Membership {
    /// Records the current time and detects clock jumps.
    ///
    /// The monotonic clock stops while the machine is suspended, but the wall clock does not. After
    /// such a jump, only a new journal object renews the lease.
    pub(crate) fn observe_clocks(&mut self, now: Now) {
        let before = core::mem::replace(&mut self.now, now);
        self.view.config.policy.now_ms = now.wall_ms;
        let by_wall_ms = u64::try_from(now.wall_ms.saturating_sub(before.wall_ms)).unwrap_or(0);
        if by_wall_ms <= now.at.ms_since(before.at) + self.view.config.short_lease_ms / 20 {
            return;
        }
        self.wake();
        if let Some(journal) = &mut self.view.journal {
            journal.invalidate_lease(now.at);
        }
        for detector in self.view.detectors.values_mut() {
            detector.on_clock_stopped();
        }
        for (_, detector) in self.journal_check.detectors() {
            detector.on_clock_stopped();
        }
        for (_, detector) in self.format_upgrade.detectors() {
            detector.on_clock_stopped();
        }
        if let MembershipPhase::SealingPredecessor(_, detector) = &mut self.view.phase {
            detector.on_clock_stopped();
        }
    }

    /// Keeps the next reading of the clocks from showing a jump of the wall clock by this time.
    pub(crate) const fn expect_wall_clock_jump(&mut self, ms: u64) {
        self.now.wall_ms = self.now.wall_ms.saturating_add_unsigned(ms);
    }

    /// Stops waiting for the lease of a broker whose process is dead. Returns whether it was waiting.
    pub(crate) fn seal_dead_broker(&mut self, node: NodeId) -> bool {
        let Some(broker) = self.view.state.members().get(&node) else { return false };
        let incarnation = broker.incarnation;
        let detector = self.view.detectors.get_mut(&incarnation);
        let Some(detector) = detector.filter(|it| it.waits_for_lease()) else { return false };
        *detector = FailureDetector::for_dead_process(incarnation);
        self.out.ignore_results(|kind| *kind == BucketOpKind::FailureDetector(incarnation));
        self.wake();
        true
    }

    /// Returns whether a response based on the state at `known_at` may be sent.
    pub(crate) fn may_respond(&self, now: Timestamp, known_at: Timestamp) -> bool {
        // A broker that has left gave up all its partitions beforehand.
        let Some(journal) = &self.view.journal else { return self.view.phase.is_leaving() };
        let is_leased =
            |at: Timestamp| now < at.after_ms(self.view.config.short_lease_ms) || at >= known_at;
        journal.lease_renewed_at().is_some_and(is_leased)
    }

    /// Returns whether the broker has no current incarnation.
    pub(crate) const fn has_no_incarnation(&self) -> bool {
        self.view.journal.is_none()
    }

    /// Returns whether the broker is cut off from the cluster. It cannot even report current
    /// leaders then, so clients should use another broker.
    pub(crate) fn is_cut_off(&self, now: Timestamp) -> bool {
        let was_sealed = || !self.brokers.is_empty() && !self.view.phase.is_leaving();
        self.view.cut_off_at().map_or_else(was_sealed, |at| at <= now)
    }

    /// Returns whether the in-memory backlog for the bucket is so large that producers must wait.
    pub(crate) fn is_backlogged(&self) -> bool {
        let bytes_max = (2 * self.view.config.policy.checkpoint_bytes).max(WAITING_BYTES_MIN);
        self.lag().bytes > bytes_max || self.led.tail_bytes() > 2 * bytes_max
    }

    /// Returns the lag of the bucket as of the last input.
    pub(crate) fn lag(&self) -> BucketLag {
        let waiting = self.view.journal.as_ref().and_then(BucketJournal::waiting);
        let (bytes, since) = waiting.unwrap_or((0, self.now.at));
        BucketLag { bytes, ms: self.now.at.ms_since(since), tail_bytes: self.led.tail_bytes() }
    }
}
