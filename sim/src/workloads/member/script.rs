//! Scripted membership for scenarios. A member runs from a start time until it leaves or crashes,
//! and may then start again.

use super::{JoinStage, Member};
use crate::env::Env;
use crate::workloads::producer::ops::OpError;

/// The way in which a member stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MemberExit {
    /// It leaves the group cleanly.
    Leave,
    /// It crashes and loses its state.
    Crash,
}

/// An interval during which the member runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ActiveInterval {
    from_us: u64,
    until: Option<(u64, MemberExit)>,
}

/// The intervals during which a member runs, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct MemberScript(Vec<ActiveInterval>);

impl MemberScript {
    /// Parses lines such as `from 500`, `leave 3000` and `crash 3000`, with times in milliseconds.
    /// Without an initial `from`, the member starts at time 0.
    ///
    /// # Errors
    ///
    /// Fails if a line has another form, stops a member that is not running, or starts one that is.
    pub(crate) fn parse(lines: &[String]) -> Result<Self, OpError> {
        let mut intervals: Vec<ActiveInterval> = Vec::new();
        for line in lines {
            let error = || OpError(line.clone());
            let (word, ms) = line.split_once(' ').ok_or_else(error)?;
            let us = ms.parse::<u64>().map_err(|_| error())? * 1_000;
            let exit = match word {
                "from" if intervals.last().is_none_or(|interval| interval.until.is_some()) => {
                    intervals.push(ActiveInterval { from_us: us, until: None });
                    continue;
                }
                "leave" => MemberExit::Leave,
                "crash" | "die" => MemberExit::Crash,
                _ => return Err(error()),
            };
            if intervals.is_empty() {
                intervals.push(ActiveInterval { from_us: 0, until: None });
            }
            let interval = intervals.last_mut().filter(|interval| interval.until.is_none());
            interval.ok_or_else(error)?.until = Some((us, exit));
        }
        if intervals.is_empty() {
            intervals.push(ActiveInterval { from_us: 0, until: None });
        }
        Ok(Self(intervals))
    }

    /// Returns whether the member's next interval has not begun.
    pub(super) fn is_waiting(&self, now_us: u64) -> bool {
        self.0.first().is_none_or(|interval| now_us < interval.from_us)
    }
}

impl Member {
    /// Applies the script, and returns whether the member is currently stopped.
    pub(super) fn follow_script(&mut self, env: &mut Env) -> bool {
        let Some(script) = &mut self.plan.script else { return false };
        let Some(interval) = script.0.first().copied() else { return true };
        if env.now_us < interval.from_us {
            env.wake(self.client, interval.from_us);
            return true;
        }
        let Some((until_us, exit)) = interval.until else { return false };
        if env.now_us < until_us {
            env.wake(self.client, until_us);
            return false;
        }
        script.0.remove(0);
        let was_last = script.0.is_empty();
        match exit {
            MemberExit::Leave if self.stage == JoinStage::Member && self.coordinator.is_idle() => {
                self.leave(env);
            }
            MemberExit::Leave | MemberExit::Crash => self.crash(env),
        }
        self.done |= was_last && !self.plan.survives;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(lines: &[&str]) -> Result<MemberScript, OpError> {
        MemberScript::parse(&lines.iter().map(|&line| line.to_owned()).collect::<Vec<_>>())
    }

    #[test]
    fn script_must_alternate_starts_and_stops() {
        let intervals = |script: MemberScript| script.0.len();
        assert_eq!(parsed(&[]).map(intervals), Ok(1));
        assert_eq!(parsed(&["from 500"]).map(intervals), Ok(1));
        assert_eq!(parsed(&["leave 500", "from 900", "die 1000"]).map(intervals), Ok(2));
        for wrong in [&["leave 1", "die 2"][..], &["from 1", "from 2"], &["stay 1"], &["die"]] {
            assert!(parsed(wrong).is_err(), "{wrong:?}");
        }
    }
}
