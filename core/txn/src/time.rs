//! Time types. The core receives the time as a parameter and never reads a clock.
//!
//! Every input comes with two clock readings. The monotonic clock drives timers. The wall clock is
//! written into records and compared with times stored before a restart. The simulator may make the
//! wall clock jump, but the monotonic clock never goes backwards within one run of a node.

use core::fmt;
use core::ops::Add;

/// A monotonic clock reading, in microseconds since the node's driver started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp(pub u64);

impl Timestamp {
    /// Returns the earliest of some deadlines. It runs after every input, where `flatten` costs several times as much.
    #[doc(hidden)]
    #[inline]
    #[must_use]
    pub fn earliest(deadlines: &[Option<Self>]) -> Option<Self> {
        let mut earliest = None;
        for &deadline in deadlines {
            if let Some(at) = deadline
                && earliest.is_none_or(|it| at < it)
            {
                earliest = deadline;
            }
        }
        earliest
    }

    /// Returns the number of whole milliseconds since the clock started.
    #[must_use]
    pub const fn as_ms(self) -> u64 {
        self.0 / 1_000
    }

    /// Returns the time `ms` milliseconds later, saturating on overflow.
    #[must_use]
    pub const fn after_ms(self, ms: u64) -> Self {
        Self(self.0.saturating_add(ms.saturating_mul(1_000)))
    }

    /// Returns the whole milliseconds elapsed since `earlier`, or 0 if `earlier` is later.
    #[must_use]
    pub const fn ms_since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0) / 1_000
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:06}s", self.0 / 1_000_000, self.0 % 1_000_000)
    }
}

impl Add<u64> for Timestamp {
    type Output = Self;

    /// Adds microseconds.
    fn add(self, us: u64) -> Self {
        Self(self.0.saturating_add(us))
    }
}

/// The readings of both clocks at the time of an input.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Now {
    /// The monotonic time, which all timers use.
    pub at: Timestamp,
    /// The wall-clock time in milliseconds since the Unix epoch, as in record timestamps.
    pub wall_ms: i64,
}

/// Returns the time from which retention measures the age of a segment: its largest timestamp, or
/// its modification time if no record has a timestamp.
#[doc(hidden)]
pub const fn retention_time(max_timestamp: i64, modified_ms: Option<i64>) -> Option<i64> {
    if max_timestamp >= 0 { Some(max_timestamp) } else { modified_ms }
}

/// Encodes the checkpoint field for the offset of a segment's largest timestamp. A segment without
/// timestamps has no such offset, so the field holds -2 minus its modification time. Earlier
/// releases read every negative value as "no offset".
#[doc(hidden)]
pub fn pack_offset_or_time(offset: i64, modified_ms: Option<i64>) -> i64 {
    modified_ms.filter(|_| offset < 0).map_or(offset, |ms| (-2_i64).saturating_sub(ms.max(0)))
}

/// Reverses [`pack_offset_or_time`].
#[doc(hidden)]
pub const fn unpack_offset_or_time(field: i64) -> (i64, Option<i64>) {
    if field < -1 { (-1, Some(-2 - field)) } else { (field, None) }
}
