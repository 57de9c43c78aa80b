//! When large requests stand back for small ones, and how much of that can be asked of them.
//!
//! Each portion that is written earns a point, and standing back costs points. So small requests that
//! come without end cannot shut the large ones out.

use verdict_core::time::Timestamp;

use super::size_class::Weight;

/// For so long after a small request more of them are expected.
const EXPECTED_MS: u64 = 1_000;

const POINTS_MAX: u32 = 24;
/// The price of a write without a portion.
const PASS_POINTS: u32 = 2;
/// How long the next step of a transaction is waited for.
const LINGER_US: u64 = 500;
/// What that costs more than a pass if none comes: the disk was idle meanwhile.
const IN_VAIN_POINTS: u32 = 6;
/// Below this, points are kept for passes.
const LINGER_POINTS_MIN: u32 = 16;

/// How much of the processors large requests may take where no disk slows them down.
const PROCESSOR_PERCENT: u64 = 40;
/// What a processor receives, checks and writes back in a microsecond, roughly.
const BYTES_PER_US: u64 = 600;
/// A write that took longer than this was waiting, not working.
const WORK_MAX_US: u64 = 2_000;
/// The longest rest, also after requests that were refused and wrote nothing.
const REST_MAX_MS: u64 = 10;
/// How late a timer may ring; so much is made up for.
const TIMER_US: u64 = 1_000;

/// What large requests owe to small ones.
pub(super) struct Courtesy {
    points: u32,
    expects_until: Timestamp,
    /// The last small request was a step of a transaction.
    was_step: bool,
    lingers_until: Timestamp,
    rests_until: Timestamp,
}

impl Courtesy {
    pub(super) const fn new() -> Self {
        Self {
            points: POINTS_MAX,
            expects_until: Timestamp(0),
            was_step: false,
            lingers_until: Timestamp(0),
            rests_until: Timestamp(0),
        }
    }

    pub(super) fn small_came(&mut self, now: Timestamp, weight: Weight) {
        if self.lingers(now) {
            self.lingers_until = now;
            self.earn(IN_VAIN_POINTS);
        }
        self.expects_until = now.after_ms(EXPECTED_MS);
        self.was_step = weight == Weight::Step;
    }

    pub(super) fn expects_small(&self, now: Timestamp) -> bool {
        now < self.expects_until
    }

    pub(super) fn earn(&mut self, points: u32) {
        self.points = POINTS_MAX.min(self.points + points);
    }

    /// Pays for a write without a portion, if it can.
    pub(super) fn pass(&mut self, now: Timestamp) -> bool {
        let can = self.expects_small(now) && self.points >= PASS_POINTS;
        self.points -= if can { PASS_POINTS } else { 0 };
        can
    }

    /// No small request waits. If one may follow, and a large one would be in its way, it lingers.
    pub(super) fn all_answered(&mut self, now: Timestamp, large_waits: bool) {
        if std::mem::take(&mut self.was_step) && large_waits && self.points >= LINGER_POINTS_MIN {
            self.points -= PASS_POINTS + IN_VAIN_POINTS;
            self.lingers_until = now + LINGER_US;
        }
    }

    pub(super) fn lingers(&self, now: Timestamp) -> bool {
        now < self.lingers_until
    }

    /// A portion went into the page cache. On busy processors a small request waits for the system's
    /// scheduler, milliseconds at each step, so the next portion leaves them some time.
    pub(super) fn rest(&mut self, began: Timestamp, now: Timestamp, bytes: u64, processors: u64) {
        if self.expects_small(now) {
            let work_us = WORK_MAX_US.min(now.0.saturating_sub(began.0)) + bytes / BYTES_PER_US;
            let from = self.rests_until.max(Timestamp(began.0.saturating_sub(TIMER_US)));
            self.rests_until = from + work_us * 100 / (PROCESSOR_PERCENT * processors);
            self.rests_until = self.rests_until.min(now.after_ms(REST_MAX_MS));
        }
    }

    /// Until when large requests stand back even if nothing is written.
    pub(super) fn pause(&self, now: Timestamp) -> Option<Timestamp> {
        Some(self.lingers_until.max(self.rests_until)).filter(|until| now < *until)
    }
}
