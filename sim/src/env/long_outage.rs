//! Extends one outage of a run to a duration with a heavy tail, so that retry limits and backoffs
//! are reached.

use super::scheduler::Scheduler;
use crate::faults::Fault;
use crate::faults::choices::{Choices, Label};

/// The shortest long outage. It exceeds the leases and the transaction and session timeouts.
const SHORTEST_US: u64 = 5_000_000;

/// The long outage of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum LongOutage {
    /// The workload has not started, or a paced world has no commit yet.
    #[default]
    NotAllowed,
    /// The next outage may become the long one.
    Allowed,
    /// The outage has been drawn.
    Drawn { from_us: u64, until_us: u64 },
}

impl Scheduler<'_> {
    /// Decides whether the outage that begins now is the long one, and returns its duration.
    pub(crate) fn draw_long_outage(&mut self) -> Option<u64> {
        if *self.long_outage != LongOutage::Allowed || !self.fires(Fault::LongOutage) {
            return None;
        }
        // Brokers poll a bucket even when they are idle, which makes time expensive to simulate.
        let (odds, doublings_max) = if self.has_bucket { (2, 8) } else { (3, 10) };
        let mut doublings = 0;
        while doublings < doublings_max && self.choices.below(Label::OutageLength, odds) > 0 {
            doublings += 1;
        }
        let least_ms = (SHORTEST_US / 1_000) << doublings;
        let us = self.choices.between(Label::OutageLength, least_ms, 2 * least_ms) * 1_000;
        *self.long_outage = LongOutage::Drawn { from_us: self.now_us, until_us: self.now_us + us };
        if self.trace.wants_lines() {
            let text = format!("the next outage lasts {} s", us / 1_000_000);
            self.trace.line(self.now_us, "world", &text);
        }
        Some(us)
    }

    /// Draws the time for which a broker is down. In a paced world, most transactions outlast it.
    pub(crate) fn restart_delay_us(&mut self) -> u64 {
        let is_short =
            self.profile.pacing.is_enabled() && self.choices.below(Label::RestartDelay, 5) < 4;
        self.outage_us(Label::RestartDelay, 10_000, if is_short { 100_000 } else { 2_000_000 })
    }

    /// Draws the duration of an outage, which is usually in the given range.
    pub(crate) fn outage_us(&mut self, label: Label, low: u64, high: u64) -> u64 {
        let usual_us = self.choices.between(label, low, high);
        self.draw_long_outage().unwrap_or(usual_us)
    }
}
