//! Recognizes a producer that aborts in a loop, as a service does with a record that always fails.

use crate::types::TxnDecision;

/// A rebalance or a failover can make a correct producer abort this often in a row.
const FREE_ABORTS: u8 = 3;
/// The wait after the next abort. It doubles with each further one, up to the maximum.
const FIRST_BACKOFF_MS: i64 = 100;
/// The transaction may already be open in other partitions, where it holds back `read_committed` consumers. It
/// must not time out either, or it could never end the streak, and Kafka Streams allows it only 10 s.
const BACKOFF_MS_MAX: i64 = 5_000;
/// A producer that has not aborted for this long is not looping, even if it has committed only elsewhere.
const STREAK_GAP_MS: i64 = 600_000;

/// A producer's aborts in one partition since its last commit there.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct AbortStreak {
    aborts: u8,
    /// The wall-clock time of the last one.
    last_ms: i64,
}

impl AbortStreak {
    /// Adds a transaction that has stored a record. A rejected attempt must not lengthen the wait.
    pub(super) const fn add(&mut self, decision: TxnDecision, now_ms: i64) {
        self.aborts = match decision {
            TxnDecision::Commit => 0,
            TxnDecision::Abort if now_ms.saturating_sub(self.last_ms) > STREAK_GAP_MS => 1,
            TxnDecision::Abort => self.aborts.saturating_add(1),
        };
        self.last_ms = now_ms;
    }

    /// Returns whether the wait after the last abort still lasts. A clock that jumps back ends it.
    pub(super) fn is_in_backoff(&self, now_ms: i64) -> bool {
        let Some(doublings) = self.aborts.checked_sub(FREE_ABORTS + 1) else { return false };
        let factor = 2_i64.saturating_pow(doublings.into());
        let backoff_ms = FIRST_BACKOFF_MS.saturating_mul(factor).min(BACKOFF_MS_MAX);
        (0..backoff_ms).contains(&now_ms.saturating_sub(self.last_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(aborts: usize) -> AbortStreak {
        let mut streak = AbortStreak::default();
        (0..aborts).for_each(|_| streak.add(TxnDecision::Abort, 0));
        streak
    }

    #[test]
    fn wait_doubles_up_to_five_seconds() {
        let wait_ms = |aborts| {
            let streak = after(aborts);
            (0..).find(|ms| !streak.is_in_backoff(*ms)).unwrap()
        };
        assert_eq!([3, 4, 5, 9, 10, 300].map(wait_ms), [0, 100, 200, 3_200, 5_000, 5_000]);
    }

    #[test]
    fn commit_or_a_long_gap_ends_the_streak() {
        for (decision, at_ms) in [(TxnDecision::Commit, 0), (TxnDecision::Abort, 600_001)] {
            let mut streak = after(20);
            streak.add(decision, at_ms);
            streak.add(TxnDecision::Abort, at_ms);
            assert!(!streak.is_in_backoff(at_ms));
        }
    }

    #[test]
    fn clock_that_jumps_back_does_not_lengthen_the_wait() {
        assert!(!after(20).is_in_backoff(-1));
    }
}
