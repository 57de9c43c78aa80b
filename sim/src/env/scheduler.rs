//! What a component needs to decide whether and when a message arrives.

use super::Env;
use super::event_queue::EventQueue;
use super::holds::Holds;
use super::long_outage::LongOutage;
use crate::faults::choices::ChoiceSource;
use crate::faults::scripted::ScriptedFaults;
use crate::faults::{Fault, FaultProfile};
use crate::trace::Trace;

/// The time, the sources of faults, the event queue and the trace. It gives no access to the
/// history, the clients' connections or the cluster.
pub(crate) struct Scheduler<'a> {
    pub(super) now_us: u64,
    pub(super) has_bucket: bool,
    pub(super) choices: &'a mut ChoiceSource,
    pub(super) profile: &'a FaultProfile,
    pub(super) scripted_faults: &'a mut ScriptedFaults,
    pub(super) long_outage: &'a mut LongOutage,
    pub(super) holds: &'a mut Holds,
    pub(super) queue: &'a mut EventQueue,
    pub(super) trace: &'a mut Trace,
}

impl Scheduler<'_> {
    /// Decides whether a random fault fires.
    pub(super) fn fires(&mut self, fault: Fault) -> bool {
        self.profile.fires(fault, self.choices)
    }
}

impl Env {
    pub(crate) fn scheduler(&mut self) -> Scheduler<'_> {
        Scheduler {
            now_us: self.now_us,
            has_bucket: self.has_bucket(),
            choices: &mut self.choices,
            profile: &self.profile,
            scripted_faults: &mut self.scripted_faults,
            long_outage: &mut self.long_outage,
            holds: &mut self.holds,
            queue: &mut self.queue,
            trace: &mut self.trace,
        }
    }
}
