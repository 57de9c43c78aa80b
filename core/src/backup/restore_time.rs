//! The leader epoch from which restored data continues.
//!
//! A restore assigns offsets again. A consumer detects that only if the new leader epoch is above
//! every epoch that it has seen (KIP-320): those that the source used after the backup, and those of
//! earlier restores. Neither is in the backup, so the epoch is derived from the clock, which advances
//! faster than the leader of a partition changes.

/// The time at which the clock yields epoch 0: 2026-01-01T00:00:00Z.
const ORIGIN_MS: i64 = 1_767_225_600_000;
const MS_PER_EPOCH: i64 = 500;
/// The limit of what the clock yields, in 2057. It leaves room for later leaders.
const CLOCK_EPOCH_MAX: i64 = 2_000_000_000;
/// The number of epochs that are skipped regardless of the clock.
const SKIPPED_MIN: i64 = 16;

/// The wall-clock times of a restore, in ms since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub struct RestoreTime {
    /// When the backup began.
    pub backup_ms: i64,
    /// When the restore began.
    pub now_ms: i64,
}

impl RestoreTime {
    /// The least time that a restore must take, so that the next one yields a higher epoch even if
    /// the restored brokers have been restarted at once.
    pub const DURATION_MIN_MS: u64 = 2_000;

    /// Returns the epoch that counts as used, given the highest one in the backup.
    pub(crate) fn leader_epoch(self, highest: i32) -> i32 {
        let now_ms = self.now_ms.max(self.backup_ms);
        let by_clock = now_ms.saturating_sub(ORIGIN_MS) / MS_PER_EPOCH;
        // This applies if the clock is before the origin, or behind that of an earlier restore.
        let least = i64::from(highest) + SKIPPED_MIN;
        let by_age = least + now_ms.saturating_sub(self.backup_ms) / MS_PER_EPOCH;
        let epoch = by_clock.max(by_age).min(CLOCK_EPOCH_MAX).max(least);
        i32::try_from(epoch).unwrap_or(i32::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: i64 = 3_600_000;

    fn epoch(backup_hour: i64, now_hour: i64, highest: i32) -> i32 {
        let [backup_ms, now_ms] = [backup_hour, now_hour].map(|hour| ORIGIN_MS + hour * HOUR_MS);
        RestoreTime { backup_ms, now_ms }.leader_epoch(highest)
    }

    #[test]
    fn later_restore_has_a_higher_epoch_whichever_backup_it_uses() {
        let first = epoch(1, 2, 5);
        let of_restored_data = epoch(3, 4, first + 10);
        assert!(first + 1_000 < of_restored_data && of_restored_data + 1_000 < epoch(1, 5, 5));
    }

    #[test]
    fn clock_before_the_origin_skips_epochs_for_the_age_of_the_backup() {
        assert_eq!(epoch(-100, -99, 5), 5 + 16 + 7_200);
    }

    #[test]
    fn clock_before_the_backup_counts_as_the_time_of_the_backup() {
        assert_eq!(epoch(10, -100_000, 5), epoch(10, 10, 5));
    }

    #[test]
    fn clock_in_the_far_future_does_not_exhaust_the_epochs() {
        assert_eq!(epoch(1, 10_000_000, 5), 2_000_000_000);
        assert_eq!(epoch(1, 10_000_000, 2_000_000_001), 2_000_000_017);
    }
}
