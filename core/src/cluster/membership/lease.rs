//! The broker's lease, and the lag of the bucket behind the broker.
//!
//! No broker seals an incarnation until a lease has passed since the PUT of its newest committed
//! object started.

use super::Membership;
use crate::cluster::BucketLag;
use crate::cluster::chain::journal::BucketJournal;
use crate::time::{Now, Timestamp};

/// The lower bound of the limit on uncommitted bytes.
const WAITING_BYTES_MIN: u64 = 2 << 20;

impl Membership {
    /// Records the current time and detects clock jumps.
    ///
    /// The monotonic clock stops while the machine is suspended, but the wall clock does not. After
    /// such a jump, only a new journal object renews the lease.
    pub(crate) fn observe_clocks(&mut self, now: Now) {
        let before = core::mem::replace(&mut self.now, now);
        self.config.policy.now_ms = now.wall_ms;
        let by_wall_ms = u64::try_from(now.wall_ms.saturating_sub(before.wall_ms)).unwrap_or(0);
        if by_wall_ms > now.at.ms_since(before.at) + self.config.lease_ms / 20
            && let Some(journal) = &mut self.journal
        {
            journal.invalidate_lease(now.at);
        }
    }

    /// Returns whether a response based on the state at `known_at` may be sent.
    pub(crate) fn may_respond(&self, now: Timestamp, known_at: Timestamp) -> bool {
        // A broker that has left gave up all its partitions beforehand.
        let Some(journal) = &self.journal else { return self.phase.is_leaving() };
        let is_leased = |at: Timestamp| now < at.after_ms(self.config.lease_ms) || at >= known_at;
        journal.lease_renewed_at().is_some_and(is_leased)
    }

    /// Returns whether the broker has no current incarnation.
    pub(crate) const fn has_no_incarnation(&self) -> bool {
        self.journal.is_none()
    }

    /// Returns the time at which other brokers will probably take over, unless a journal object is
    /// committed first.
    pub(super) fn cut_off_at(&self) -> Option<Timestamp> {
        let lease_ms = self.config.lease_ms;
        Some(self.journal.as_ref()?.last_commit_at().after_ms(lease_ms + lease_ms / 10))
    }

    /// Returns whether the broker is cut off from the cluster. It cannot even report current
    /// leaders then, so clients should use another broker.
    pub(crate) fn is_cut_off(&self, now: Timestamp) -> bool {
        let was_sealed = || !self.brokers.is_empty() && !self.phase.is_leaving();
        self.cut_off_at().map_or_else(was_sealed, |at| at <= now)
    }

    /// Returns whether the in-memory backlog for the bucket is so large that producers must wait.
    pub(crate) fn is_backlogged(&self) -> bool {
        let bytes_max = (2 * self.config.policy.checkpoint_bytes).max(WAITING_BYTES_MIN);
        self.lag().bytes > bytes_max || self.checkpointer.grown_bytes > 2 * bytes_max
    }

    /// Returns the lag of the bucket as of the last input.
    pub(crate) fn lag(&self) -> BucketLag {
        let waiting = self.journal.as_ref().and_then(BucketJournal::waiting);
        let (bytes, since) = waiting.unwrap_or((0, self.now.at));
        BucketLag {
            bytes,
            ms: self.now.at.ms_since(since),
            tail_bytes: self.checkpointer.grown_bytes,
        }
    }
}
