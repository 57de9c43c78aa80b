//! Two live processes with one node id and one address, as when Kubernetes replaces the pod of a node
//! that it cannot reach.

use super::broker::{Broker, NO_RESTART};
use super::plan::restart_config::{REPLACED_MS, of_broker};
use super::{Plan, RunPhase, World};
use crate::env::event_queue::ScheduledEvent;

/// The replacement of a broker. A world has at most one.
#[derive(Clone, Debug, Default)]
pub(super) enum Replacement {
    #[default]
    None,
    Planned {
        broker: usize,
        at_us: u64,
    },
    /// The process that was replaced.
    Running(Box<Broker>),
}

impl Replacement {
    pub(super) fn of(plan: &Plan) -> Result<Self, String> {
        let mut planned = Self::None;
        for broker in 0..plan.brokers.count.max(1) {
            let properties = of_broker(&plan.properties, broker);
            let Some((_, value)) = properties.iter().rfind(|(key, _)| key == REPLACED_MS) else {
                continue;
            };
            if !plan.brokers.bucket || !matches!(planned, Self::None) {
                return Err(format!(
                    "{REPLACED_MS} applies to one broker of a cluster with a bucket"
                ));
            }
            let ms: u32 =
                value.parse().map_err(|error| format!("{REPLACED_MS}={value}: {error}"))?;
            planned = Self::Planned { broker, at_us: u64::from(ms) * 1_000 };
        }
        Ok(planned)
    }
}

impl World {
    /// Replaces the broker once that is due and it has joined. A process that joined only after its
    /// successor would count as the newer one.
    pub(super) fn replace_if_due(&mut self) {
        if let Replacement::Planned { broker, at_us } = self.replacement
            && self.phase == RunPhase::Work
            && at_us <= self.env.now_us
            && self.brokers[broker].ready
        {
            let replaced = self.brokers[broker].replace(&mut self.env);
            self.replacement = Replacement::Running(Box::new(replaced));
        }
    }

    pub(super) fn is_for_replaced(&self, event: &ScheduledEvent) -> bool {
        matches!(&self.replacement, Replacement::Running(it) if it.is_target_of(event))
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
