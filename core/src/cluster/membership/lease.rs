//! What a member may believe of itself: whether it still leads, and how far the bucket is behind.
//!
//! Nobody seals a life before a lease has passed since its newest committed object was begun.

use super::Membership;
use crate::cluster::Lag;
use crate::cluster::chain::journal::Journal;
use crate::time::{Now, Timestamp};

/// What may wait for the bucket in any case.
const WAITING_BYTES_MIN: u64 = 2 << 20;

impl Membership {
    /// The monotonic clock stands still while a machine is suspended, and the wall clock does not. After
    /// such a jump only a new object proves anything.
    pub(crate) fn look_at_clocks(&mut self, now: Now) {
        let before = core::mem::replace(&mut self.now, now);
        self.config.rules.now_ms = now.wall_ms;
        let by_wall_ms = u64::try_from(now.wall_ms.saturating_sub(before.wall_ms)).unwrap_or(0);
        if by_wall_ms > now.at.ms_since(before.at) + self.config.lease_ms / 20
            && let Some(journal) = &mut self.journal
        {
            journal.doubt(now.at);
        }
    }

    /// Whether an answer that rests on what was known at `known_at` may leave.
    pub(crate) fn may_answer(&self, now: Timestamp, known_at: Timestamp) -> bool {
        // Who has left has given up everything before.
        let Some(journal) = &self.journal else { return self.phase.is_leaving() };
        let is_leased = |at: Timestamp| now < at.after_ms(self.config.lease_ms) || at >= known_at;
        journal.proven_at().is_some_and(is_leased)
    }

    /// Whether it has no life.
    pub(crate) const fn is_out(&self) -> bool {
        self.journal.is_none()
    }

    /// From when on others are likely to lead in its place, unless the bucket takes something.
    pub(super) fn cut_off_at(&self) -> Option<Timestamp> {
        let lease_ms = self.config.lease_ms;
        Some(self.journal.as_ref()?.grown_at().after_ms(lease_ms + lease_ms / 10))
    }

    /// Whether its clients are better off elsewhere: it cannot even tell them who leads.
    pub(crate) fn is_cut_off(&self, now: Timestamp) -> bool {
        let has_fallen = || !self.contacts.is_empty() && !self.phase.is_leaving();
        self.cut_off_at().map_or_else(has_fallen, |at| at <= now)
    }

    /// Whether so much waits in memory for the bucket that producers have to wait.
    pub(crate) fn is_behind(&self) -> bool {
        let bytes_max = (2 * self.config.rules.checkpoint_bytes).max(WAITING_BYTES_MIN);
        self.lag().bytes > bytes_max || self.upkeep.grown_bytes > 2 * bytes_max
    }

    /// What waits for the bucket, as of the last input.
    pub(crate) fn lag(&self) -> Lag {
        let waiting = self.journal.as_ref().and_then(Journal::waiting);
        let (bytes, since) = waiting.unwrap_or((0, self.now.at));
        Lag { bytes, ms: self.now.at.ms_since(since), tail_bytes: self.upkeep.grown_bytes }
    }
}
