//! Replays faults by time and situation instead of by their position in a choice stream.
//!
//! The position of a crash counts every input of every broker, including polls of the bucket.
//! Removing anything earlier from a run therefore moves the crash to an unrelated input. The
//! shrinker uses timed faults to fire it in the same situation again.

use super::ChoiceStream;

/// What the world is doing when it draws a choice.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Situation {
    /// The kind of event being processed.
    pub(crate) event_kind: u8,
    /// The API key of the last request that arrived and may change a broker's state.
    pub(crate) last_write: Option<i16>,
}

/// The point in a run at which a choice was drawn.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DrawPoint {
    /// The number of the event, or 0 before the first event, when the plan is drawn.
    pub(crate) event: u64,
    pub(crate) at_us: u64,
    pub(crate) situation: Situation,
}

/// A fault that fires at the first draw from its stream, from `at_us` on, in the same situation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TimedFault {
    pub(crate) stream: ChoiceStream,
    pub(crate) at_us: u64,
    /// `None` if any situation will do.
    pub(crate) situation: Option<Situation>,
}

/// Removes the fault that is due at this draw from `pending`, which is ordered by time, and returns
/// whether there was one. If it is late, the later faults are postponed to keep their distance.
pub(super) fn fire(pending: &mut Vec<TimedFault>, stream: ChoiceStream, now: DrawPoint) -> bool {
    let mut due = pending.iter().take_while(|fault| fault.at_us <= now.at_us);
    let matches = |fault: &TimedFault| {
        fault.stream == stream && fault.situation.is_none_or(|situation| situation == now.situation)
    };
    let Some(at) = due.position(matches) else { return false };
    let late_us = now.at_us - pending.remove(at).at_us;
    pending[at..].iter_mut().for_each(|fault| fault.at_us += late_us);
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::choices::{ChoiceLog, ChoiceSource, Choices, Label};

    /// Replays crashes in events of kind 1, and returns the times at which they fire.
    fn crash_times(planned_us: &[u64], events: &[(u64, u8)]) -> Vec<u64> {
        let situation = Some(Situation { event_kind: 1, last_write: None });
        let fault = |&at_us| TimedFault { stream: (Label::Crash, 0), at_us, situation };
        let faults = planned_us.iter().map(fault).collect();
        let mut source = ChoiceSource::recorded(&ChoiceLog::default()).with_timed_faults(faults);
        let fired = events.iter().filter(|&&(at_us, event_kind)| {
            source.enter_event(at_us, Situation { event_kind, last_write: None });
            source.chance(Label::Crash, 1)
        });
        fired.map(|&(at_us, _)| at_us).collect()
    }

    #[test]
    fn fault_waits_for_its_time_and_situation() {
        assert_eq!(crash_times(&[10], &[(5, 1), (10, 2), (12, 1), (13, 1)]), [12]);
    }

    #[test]
    fn late_fault_postpones_the_next_one() {
        assert_eq!(crash_times(&[10, 20], &[(15, 1), (20, 1), (25, 1)]), [15, 25]);
    }
}
