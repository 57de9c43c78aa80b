//! The clocks of a broker, and the faults that affect them: jumps, drift and pauses.

use verdict_core::time::{Now, Timestamp};
use verdict_page::StepKind;

use super::Broker;
use crate::env::Env;
use crate::faults::Fault;
use crate::faults::choices::{Choices, Label};
use crate::history::Event;
use crate::trace::TraceEventKind;

/// The shortest pause during which the monotonic clock may stop. A broker detects a suspension only
/// if it exceeds a twentieth of the lease.
const SUSPENSION_US_MIN: u64 = 200_000;
/// The time that the monotonic clock advances while the machine is suspended and resumed.
const RESUME_US: u64 = 10;

/// The monotonic clock of one incarnation. It is never fast, because the oracles require that no
/// timeout expires early. Clocks that are slow by different rates still drift apart.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct MonotonicClock {
    /// The start time, plus the duration of all suspensions.
    origin_us: u64,
    suspended_until_us: u64,
    /// The time that the clock loses, per 10,000.
    slowness: u64,
}

impl MonotonicClock {
    /// Creates the clock of a node that starts now.
    pub(super) fn start(env: &mut Env) -> Self {
        let rate = env.profile.rate_of(Fault::ClockDrift);
        let is_slow = rate > 0 && env.choices.below(Label::ClockDrift, 2) == 1;
        let slowness = if is_slow { rate.into() } else { 0 };
        Self { origin_us: env.now_us, suspended_until_us: 0, slowness }
    }

    fn read(self, now_us: u64) -> Timestamp {
        let is_suspended = now_us < self.suspended_until_us;
        let until_us = if is_suspended { self.suspended_until_us - RESUME_US } else { now_us };
        let elapsed_us = until_us - self.origin_us;
        let reading = u128::from(elapsed_us) * u128::from(10_000 - self.slowness) / 10_000;
        Timestamp(reading as u64)
    }

    /// Returns the earliest true time at which the clock shows `reading`.
    pub(super) fn time_of(self, reading: Timestamp) -> u64 {
        let elapsed_us =
            (u128::from(reading.0) * 10_000).div_ceil(u128::from(10_000 - self.slowness));
        self.origin_us.saturating_add(u64::try_from(elapsed_us).unwrap_or(u64::MAX))
    }

    /// Returns whether a suspension has ended since the last call.
    fn take_resumed(&mut self) -> bool {
        core::mem::take(&mut self.suspended_until_us) > 0
    }

    const fn suspend(&mut self, now_us: u64, us: u64) {
        self.origin_us += us - RESUME_US;
        self.suspended_until_us = now_us + us;
    }
}

impl Broker {
    /// Returns the broker's wall-clock time in ms.
    pub(crate) fn wall_ms(&self, env: &Env) -> i64 {
        env.wall_ms() + self.wall_jump_ms
    }

    pub(crate) const fn paused_until_us(&self) -> u64 {
        self.paused_until_us
    }

    pub(crate) fn now(&self, env: &Env) -> Now {
        Now { at: self.clock.read(env.now_us), wall_ms: self.wall_ms(env) }
    }

    pub(super) fn clock_faults(&mut self, env: &mut Env) {
        // A wall clock that jumps back at the end of a suspension would hide it from the broker.
        if self.clock.suspended_until_us >= env.now_us.max(1) || self.clock.take_resumed() {
            return;
        }
        if env.profile.fires(Fault::JumpClock, &mut env.choices) {
            // Even values jump forward and odd values backward. Smaller values give smaller jumps.
            let pick = i64::from(env.choices.below(Label::ClockJump, 20_000));
            let by_ms = if pick % 2 == 0 { pick / 2 } else { -(pick / 2) - 1 };
            self.jump(env, by_ms);
        }
        if env.profile.fires(Fault::PauseBroker, &mut env.choices)
            && self.paused_until_us <= env.now_us
        {
            self.pause(env);
        }
    }

    pub(super) fn pause(&mut self, env: &mut Env) {
        let us = env.scheduler().outage_us(Label::NodePause, 10_000, 3_000_000);
        let may_suspend = us >= SUSPENSION_US_MIN && env.profile.rate_of(Fault::ClockDrift) > 0;
        if may_suspend && env.choices.below(Label::ClockDrift, 2) == 1 {
            self.clock.suspend(env.now_us, us);
            self.trace_line(env, || "its monotonic clock stops during the pause".to_owned());
        }
        self.pause_for(env, us);
    }

    pub(in crate::world) fn pause_for(&mut self, env: &mut Env, us: u64) {
        self.trace_heading(env, StepKind::Fault, || format!("is paused for {} ms", us / 1_000));
        self.paused_until_us = env.now_us + us;
        if let Some(cluster) = &mut env.cluster {
            cluster.peers.refusals.note_paused(self.index, self.paused_until_us);
        }
    }

    pub(crate) fn jump(&mut self, env: &mut Env, by_ms: i64) {
        self.trace_heading(env, StepKind::Fault, || format!("wall clock jumps by {by_ms} ms"));
        env.trace.event(env.now_us, TraceEventKind::Clock, [by_ms.cast_unsigned(), 0, 0, 0]);
        self.wall_jump_ms += by_ms;
        if self.wall_jump_ms > self.highest_jump_ms {
            self.highest_jump_ms = self.wall_jump_ms;
            env.note_retention(&self.config, self.wall_jump_ms.unsigned_abs());
        }
        env.clocks_differ |= self.is_clustered();
        env.history.push(env.now_us, 0, Event::ClockJumped);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SLOW: MonotonicClock =
        MonotonicClock { origin_us: 1_000, suspended_until_us: 0, slowness: 777 };

    #[test]
    fn slow_clock_reaches_a_reading_exactly_at_the_computed_time() {
        for reading in [1, 999, 123_456_789].map(Timestamp) {
            let at_us = SLOW.time_of(reading);
            assert!(SLOW.read(at_us - 1) < reading && SLOW.read(at_us) == reading, "{reading}");
        }
    }

    #[test]
    fn suspended_clock_continues_where_it_stopped() {
        let mut clock = SLOW;
        clock.suspend(5_000, 70_000);
        assert_eq!([clock.read(5_000), clock.read(74_000)], [SLOW.read(5_000); 2]);
        assert_eq!(clock.read(76_000), SLOW.read(6_000 + RESUME_US));
    }
}
