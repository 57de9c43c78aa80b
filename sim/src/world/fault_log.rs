//! Runs a world and logs where its random faults fire, relative to the events that a scenario can
//! name.

use verdict_collections::ChunkMap;
use verdict_core::marks::Mark;

use super::World;
use crate::choices::{ChoiceLog, ChoiceStream, Label};
use crate::env::scripted_faults::FaultTrigger;
use crate::marks;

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
    /// Every event at which a scripted fault could have fired, in order.
    pub(crate) events: Vec<FaultTrigger>,
    /// Each fault, with the number of events up to the end of the step in which it fired.
    pub(crate) faults: Vec<(RandomFault, usize)>,
}

impl World {
    /// Runs the workload and fills `log`, which stays valid if the core panics. The world must
    /// record its choices.
    pub(crate) fn run_with_fault_log(&mut self, log: &mut FaultLog) {
        let mut hits = vec![0; Mark::ALL.len()];
        let mut choices_seen = ChunkMap::new();
        // The index in `log.faults` of each broker that is down.
        let mut down: ChunkMap<usize, usize> = ChunkMap::new();
        self.env.scripted_faults.log_events();
        self.start();
        while self.step() {
            for (&mark, seen) in Mark::ALL.iter().zip(&mut hits) {
                let before = core::mem::replace(seen, marks::count(mark));
                log.events.extend((before..*seen).map(|_| FaultTrigger::Mark(mark)));
            }
            log.events.extend(self.env.scripted_faults.take_events());
            self.log_drawn_faults(log, &mut choices_seen);
            self.log_stopped_brokers(log, &mut down);
        }
    }

    fn log_drawn_faults(&self, log: &mut FaultLog, seen: &mut ChunkMap<ChoiceStream, usize>) {
        let streams = self.env.choices.recording().into_iter().flat_map(ChoiceLog::lanes);
        for (stream, choices) in streams {
            let stops_broker = matches!(
                stream.0,
                Label::Crash | Label::CrashAgain | Label::CrashAtMark | Label::Stop
            );
            if stream.0.is_fault() && !stops_broker {
                let new = &choices[seen.insert(stream, choices.len()).unwrap_or(0)..];
                let fired = new.iter().filter(|choice| choice.picked > 0);
                log.faults.extend(fired.map(|_| (RandomFault::Drawn(stream), log.events.len())));
            }
        }
    }

    fn log_stopped_brokers(&self, log: &mut FaultLog, down: &mut ChunkMap<usize, usize>) {
        let now_us = self.env.now_us;
        for (broker, state) in self.brokers.iter().enumerate() {
            if let Some(&index) = down.get(&broker) {
                if let (RandomFault::BrokerDown { until_us, .. }, _) = &mut log.faults[index] {
                    *until_us = now_us;
                }
                if state.node.is_some() {
                    down.remove(&broker);
                }
            } else if state.node.is_none() {
                down.insert(broker, log.faults.len());
                let fault = RandomFault::BrokerDown { broker, since_us: now_us, until_us: now_us };
                log.faults.push((fault, log.events.len()));
            }
        }
    }
}
