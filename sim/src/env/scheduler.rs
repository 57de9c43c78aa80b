//! What a component needs to decide whether and when a message arrives.

use super::Env;
use super::cluster::SimCluster;
use super::cluster::bucket::SimBucket;
use super::event_queue::EventQueue;
use super::long_outage::LongOutage;
use super::scripted_faults::ScriptedFaults;
use crate::choices::{ChoiceSource, Choices, Fault, FaultProfile, Label};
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
    pub(super) queue: &'a mut EventQueue,
    pub(super) trace: &'a mut Trace,
}

impl Scheduler<'_> {
    /// Decides whether a random fault fires.
    pub(super) fn fires(&mut self, label: Label, fault: Fault) -> bool {
        self.choices.chance(label, self.profile.rate(fault))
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
            queue: &mut self.queue,
            trace: &mut self.trace,
        }
    }

    /// Runs an operation of the cluster. Panics with a standalone broker.
    pub(crate) fn with_cluster<T>(
        &mut self,
        operation: impl FnOnce(&mut SimCluster, &mut Scheduler<'_>) -> T,
    ) -> T {
        // `Self::scheduler` would borrow the cluster too.
        let mut scheduler = Scheduler {
            now_us: self.now_us,
            has_bucket: self.has_bucket(),
            choices: &mut self.choices,
            profile: &self.profile,
            scripted_faults: &mut self.scripted_faults,
            long_outage: &mut self.long_outage,
            queue: &mut self.queue,
            trace: &mut self.trace,
        };
        let cluster = self.cluster.as_mut().expect("cluster operations require a clustered world");
        operation(cluster, &mut scheduler)
    }

    /// Runs an operation of the bucket. Panics in a world without one.
    pub(crate) fn with_bucket<T>(
        &mut self,
        operation: impl FnOnce(&mut SimBucket, &mut Scheduler<'_>) -> T,
    ) -> T {
        self.with_cluster(|cluster, scheduler| operation(cluster.bucket_mut(), scheduler))
    }
}
