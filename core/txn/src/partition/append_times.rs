//! Remembers roughly when the batches of producers were appended, so that a broker at its memory limit can
//! forget the producers that have been idle longest.
//!
//! A producer's entry has only the timestamps of its records, which are old if it copies historical data.

use alloc::collections::VecDeque;

use super::Partition;
use crate::types::Offset;

/// The appends of one such interval count as made at the time of its last.
const INTERVAL_MS: i64 = 30 * 60_000;
/// They cover the default of `producer.id.expiration.ms`.
const INTERVALS_MAX: usize = 48;

/// For each interval with an append, the wall-clock time of its last one and the log end after it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct AppendTimes(VecDeque<(i64, Offset)>);

impl AppendTimes {
    /// Records that the offsets from `start` up to `end` have been appended, or loaded from storage.
    #[inline]
    pub(super) fn record(&mut self, now_ms: i64, start: Offset, end: Offset) {
        match self.0.back_mut() {
            Some(last) if last.0 / INTERVAL_MS == now_ms / INTERVAL_MS && last.1 <= start => {
                *last = (last.0.max(now_ms), end);
            }
            _ => self.begin_interval(now_ms, start, end),
        }
    }

    #[cold]
    fn begin_interval(&mut self, now_ms: i64, start: Offset, end: Offset) {
        // After a rollback, the offsets of earlier intervals are used again.
        self.0.iter_mut().for_each(|interval| interval.1 = interval.1.min(start));
        if self.0.len() == INTERVALS_MAX {
            self.0.pop_front();
        }
        self.0.push_back((now_ms, end));
    }
}

impl Partition {
    /// Returns the time since which the producers that [`Self::forget_longest_idle`] removes have been idle.
    #[doc(hidden)]
    #[must_use]
    pub fn longest_idle_since_ms(&self) -> Option<i64> {
        Some(self.protections.as_ref()?.append_times.0.front()?.0)
    }

    /// Removes the producers of the oldest interval, as if they had expired, unless they have had a marker
    /// after `idle_since_ms`.
    #[doc(hidden)]
    pub fn forget_longest_idle(&mut self, idle_since_ms: i64) {
        let times = self.protections.as_mut().map(|it| &mut it.append_times.0);
        let Some((_, end)) = times.and_then(VecDeque::pop_front) else { return };
        self.remove_producers(i64::MIN, usize::MAX, |entry| {
            entry.is_expired(idle_since_ms, 0)
                && entry.window.last().is_none_or(|last| last.last_offset < end)
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offset_that_is_used_again_leaves_its_earlier_interval() {
        let mut times = AppendTimes::default();
        times.record(0, 0, 5);
        times.record(1, 5, 10);
        times.record(INTERVAL_MS, 7, 8);
        assert_eq!(times.0, [(1, 7), (INTERVAL_MS, 8)]);
    }
}
