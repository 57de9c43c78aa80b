//! Two live processes with one node id and one address, as when Kubernetes replaces the pod of a node
//! that it cannot reach.

use super::broker::{Broker, NO_RESTART};
use super::{RunPhase, World};
use crate::env::event_queue::ScheduledEvent;
use crate::world::plan::replacement::PlannedReplacement;

/// The replacement of a broker. A world has at most one.
#[derive(Clone, Debug, Default)]
pub(super) enum Replacement {
    #[default]
    None,
    Planned(PlannedReplacement),
    /// The process that was replaced.
    Running(Box<Broker>),
}

impl World {
    /// Replaces the broker once that is due and it has joined. A process that joined only after its
    /// successor would count as the newer one.
    pub(super) fn replace_if_due(&mut self) {
        if let Replacement::Planned(PlannedReplacement { broker, at_ms }) = self.replacement
            && self.phase == RunPhase::Work
            && at_ms * 1_000 <= self.env.now_us
            && self.brokers[broker].ready
        {
            let replaced = self.brokers[broker].replace(&mut self.env);
            self.replacement = Replacement::Running(Box::new(replaced));
        }
    }

    pub(super) fn replace_broker(&mut self, broker: usize) -> Result<(), &'static str> {
        if !matches!(self.replacement, Replacement::None) {
            return Err("a world can replace only one broker");
        }
        if self.phase != RunPhase::Work || !self.brokers[broker].ready {
            return Err("the broker was not serving the workload");
        }
        let replaced = self.brokers[broker].replace(&mut self.env);
        self.replacement = Replacement::Running(Box::new(replaced));
        Ok(())
    }

    pub(super) fn is_for_replaced(&self, event: &ScheduledEvent) -> bool {
        matches!(&self.replacement, Replacement::Running(old) if old.is_target_of(event))
    }

    /// Exchanges the replaced process with its successor.
    pub(super) fn swap_replaced(&mut self) {
        if let Replacement::Running(other) = &mut self.replacement {
            core::mem::swap(&mut self.brokers[other.index], &mut **other);
        }
    }

    pub(super) fn heal_replaced(&mut self) {
        if let Replacement::Running(replaced) = &mut self.replacement {
            replaced.heal(&mut self.env);
        }
    }

    pub(super) fn kill_replaced(&mut self) {
        if let Replacement::Running(replaced) = &mut self.replacement {
            replaced.crash(&mut self.env, NO_RESTART);
        }
    }
}
