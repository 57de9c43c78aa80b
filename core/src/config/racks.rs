//! The effective values of `broker.rack` and `replica.selector.class`.

use super::BrokerConfig;
use crate::codec::STRING_BYTES_MAX;

const LEADER_SELECTOR: &str = "org.apache.kafka.common.replica.LeaderSelector";
const RACK_AWARE_SELECTOR: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";

impl BrokerConfig {
    /// Returns the rack of this broker, unless it is empty or too long for a Metadata response.
    pub(crate) fn rack(&self) -> Option<&str> {
        let rack = self.broker_rack.as_deref()?.trim();
        (1..=STRING_BYTES_MAX).contains(&rack.len()).then_some(rack)
    }

    /// Returns whether a leader sends consumers to a replica in their rack.
    pub(crate) fn selects_replica_by_rack(&self) -> bool {
        self.replica_selector_class.as_deref() != Some(LEADER_SELECTOR)
    }

    /// Returns `replica.selector.class` if it names a Java class of the operator. The broker then selects
    /// replicas by rack.
    #[must_use]
    pub fn custom_replica_selector(&self) -> Option<&str> {
        let class = self.replica_selector_class.as_deref();
        class.filter(|class| ![LEADER_SELECTOR, RACK_AWARE_SELECTOR].contains(class))
    }
}

#[cfg(test)]
mod tests {
    use alloc::format;

    use super::*;

    fn configured(text: &str) -> BrokerConfig {
        let mut config = BrokerConfig::default();
        config.apply_properties(text).unwrap();
        config
    }

    #[test]
    fn empty_rack_counts_as_not_set() {
        assert_eq!(configured("broker.rack=eu-1a ").rack(), Some("eu-1a"));
        assert_eq!(configured("broker.rack=").rack(), None);
    }

    #[test]
    fn only_the_leader_selector_disables_rack_aware_selection() {
        for (class, by_rack, is_custom) in [
            ("", true, false),
            (RACK_AWARE_SELECTOR, true, false),
            (LEADER_SELECTOR, false, false),
            ("com.example.Selector", true, true),
        ] {
            let config = configured(&format!("replica.selector.class={class}"));
            let found =
                (config.selects_replica_by_rack(), config.custom_replica_selector().is_some());
            assert_eq!(found, (by_rack, is_custom), "{class}");
        }
    }
}
