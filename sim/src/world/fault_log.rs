//! Runs a world and logs where its random faults fire, relative to the events that a scenario can
//! name.

use std::panic::{AssertUnwindSafe, catch_unwind};

use verdict_collections::ChunkMap;

use super::World;
use crate::faults::choices::{ChoiceLog, ChoiceStream, Label};
use crate::faults::event_log::{EventLog, LoggedEvent};

/// A fault of a random world.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RandomFault {
    /// A fault that this choice stream decided.
    Drawn(ChoiceStream),
    /// A broker stopped, for any reason.
    BrokerDown { broker: usize, since_us: u64, until_us: u64 },
}

/// The named events and the random faults of a run.
#[derive(Clone, Debug, Default)]
pub(crate) struct FaultLog {
    pub(crate) events: EventLog,
    /// Each fault, with the position of its entry among the events. That entry follows the step in
    /// which the fault fired.
    pub(crate) faults: Vec<(RandomFault, usize)>,
}

impl World {
    /// Runs the workload until it ends or the core panics. Random faults are logged only if the
    /// world records its choices.
    pub(crate) fn run_with_fault_log(&mut self) -> FaultLog {
        let mut faults = Vec::new();
        let mut choices_seen = ChunkMap::new();
        // The index in `faults` of each broker that is down.
        let mut down: ChunkMap<usize, usize> = ChunkMap::new();
        self.env.scripted_faults.event_log = Some(Box::default());
        let _ = catch_unwind(AssertUnwindSafe(|| {
            self.start();
            while self.step() {
                if self.env.choices.recording().is_some() {
                    let mut new = self.drawn_faults(&mut choices_seen);
                    self.add_stopped_brokers(&mut faults, &mut new, &mut down);
                    let log = self.event_log();
                    for fault in new {
                        log.push(LoggedEvent::Fault(faults.len()));
                        faults.push((fault, log.events().len() - 1));
                    }
                }
            }
        }));
        self.event_log().add_marks();
        FaultLog { events: core::mem::take(self.event_log()), faults }
    }

    fn event_log(&mut self) -> &mut EventLog {
        self.env.scripted_faults.event_log.as_mut().expect("the events are being logged")
    }

    fn drawn_faults(&self, seen: &mut ChunkMap<ChoiceStream, usize>) -> Vec<RandomFault> {
        let mut faults = Vec::new();
        let streams = self.env.choices.recording().into_iter().flat_map(ChoiceLog::streams);
        for (stream, choices) in streams {
            let is_crash =
                matches!(stream.0, Label::Crash | Label::CrashAgain | Label::CrashAtMark);
            if stream.0.is_trigger() && !is_crash {
                let new = &choices[seen.insert(stream, choices.len()).unwrap_or(0)..];
                let fired = new.iter().filter(|choice| choice.picked > 0);
                faults.extend(fired.map(|_| RandomFault::Drawn(stream)));
            }
        }
        faults
    }

    /// Extends the outages in `logged`, and adds those that have begun to `new`.
    fn add_stopped_brokers(
        &self,
        logged: &mut [(RandomFault, usize)],
        new: &mut Vec<RandomFault>,
        down: &mut ChunkMap<usize, usize>,
    ) {
        let now_us = self.env.now_us;
        for (broker, state) in self.brokers.iter().enumerate() {
            if let Some(&index) = down.get(&broker) {
                if let (RandomFault::BrokerDown { until_us, .. }, _) = &mut logged[index] {
                    *until_us = now_us;
                }
                if state.node.is_some() {
                    down.remove(&broker);
                }
            } else if state.node.is_none() {
                down.insert(broker, logged.len() + new.len());
                new.push(RandomFault::BrokerDown { broker, since_us: now_us, until_us: now_us });
            }
        }
    }
}
