//! Plans the start of a broker on another host while it still runs.

use super::restart_config::of_broker;
use super::{BrokerPlan, WorldPlan};
use crate::faults::choices::{ChoiceSource, Choices, Label, owners};

/// Files write a planned replacement as a property, such as `sim.broker.0.sim.replaced.ms`.
pub(super) const REPLACED_MS: &str = "sim.replaced.ms";

/// Unlike the fault `replace-broker`, it waits until the broker is ready, and need not happen.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PlannedReplacement {
    pub(crate) broker: usize,
    pub(crate) at_ms: u64,
}

impl PlannedReplacement {
    /// Plans one in a quarter of the worlds with a bucket.
    pub(super) fn draw(choices: &mut ChoiceSource, brokers: &BrokerPlan) -> Option<Self> {
        let choices = &mut choices.of(owners::REPLACED_BROKER);
        if !brokers.bucket || choices.below(Label::NodePause, 4) < 3 {
            return None;
        }
        let broker = choices.below(Label::NodePause, brokers.count as u32) as usize;
        Some(Self { broker, at_ms: choices.between(Label::NodePause, 100, 2_000) })
    }
}

impl WorldPlan {
    pub(crate) fn replacement_property(&self) -> Option<(String, String)> {
        let PlannedReplacement { broker, at_ms } = self.replacement?;
        Some((format!("sim.broker.{broker}.{REPLACED_MS}"), at_ms.to_string()))
    }

    pub(crate) fn read_replacement_property(&mut self) -> Result<(), String> {
        for broker in 0..self.brokers.count.max(1) {
            let properties = of_broker(&self.properties, broker);
            let Some((_, value)) = properties.iter().rfind(|(key, _)| key == REPLACED_MS) else {
                continue;
            };
            if !self.brokers.bucket || self.replacement.is_some() {
                return Err(format!(
                    "{REPLACED_MS} applies to one broker of a cluster with a bucket"
                ));
            }
            let at_ms: u32 =
                value.parse().map_err(|error| format!("{REPLACED_MS}={value}: {error}"))?;
            self.replacement = Some(PlannedReplacement { broker, at_ms: at_ms.into() });
        }
        self.properties.retain(|(key, _)| !key.ends_with(REPLACED_MS));
        Ok(())
    }
}
