//! The effective values of `broker.rack` and `replica.selector.class`.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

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

    /// Returns the name, the replacement value and the problem of each invalid property.
    pub(super) fn invalid_rack_properties(&self) -> Vec<(&'static str, &'static str, String)> {
        let mut invalid = Vec::new();
        if self.broker_rack.as_ref().is_some_and(|rack| rack.len() > STRING_BYTES_MAX) {
            let problem = format!("broker.rack: the value is longer than {STRING_BYTES_MAX} bytes");
            invalid.push(("broker.rack", "", problem));
        }
        if let Some(class) = self.replica_selector_class.as_deref()
            && ![LEADER_SELECTOR, RACK_AWARE_SELECTOR].contains(&class)
        {
            let problem = format!("replica.selector.class: the class {class} is not supported");
            invalid.push(("replica.selector.class", RACK_AWARE_SELECTOR, problem));
        }
        invalid
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn configured(text: &str) -> BrokerConfig {
        let mut config = BrokerConfig::default();
        config.apply_properties(text).unwrap();
        config
    }

    #[test]
    fn empty_or_oversized_rack_counts_as_not_set() {
        assert_eq!(configured("broker.rack=eu-1a ").rack(), Some("eu-1a"));
        assert_eq!(configured("broker.rack=").rack(), None);
        let config = configured(&format!("broker.rack={}", "x".repeat(40_000)));
        assert_eq!((config.rack(), config.adjustments.len()), (None, 1));
    }

    #[test]
    fn only_the_leader_selector_disables_rack_aware_selection() {
        for (class, by_rack, warnings) in [
            ("", true, 0),
            (RACK_AWARE_SELECTOR, true, 0),
            (LEADER_SELECTOR, false, 0),
            ("com.example.Selector", true, 1),
        ] {
            let config = configured(&format!("replica.selector.class={class}"));
            let found = (config.selects_replica_by_rack(), config.adjustments.len());
            assert_eq!(found, (by_rack, warnings), "{class}");
        }
    }
}
