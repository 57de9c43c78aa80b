//! The dynamic listener and connection configuration that the node stores in its metadata.

use verdict_core::config::BrokerConfig;
use verdict_core::node::NodeView;
use verdict_transport::listeners::LISTENER_PREFIX;

use crate::config::connection_limits::IpConnectionRates;
use crate::config::listener_security::ListenerSecurity;

/// The dynamic listener and connection configs and the connection rate quotas.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct DynamicConfig {
    /// Names and values, in order of increasing precedence.
    entries: Vec<(String, String)>,
    pub(crate) rates: IpConnectionRates,
}

impl DynamicConfig {
    pub(crate) fn read(view: &NodeView<'_>) -> Self {
        let is_relevant =
            |name: &str| name.starts_with(LISTENER_PREFIX) || name.starts_with("max.connection");
        let entries = view.dynamic_settings().filter(|(name, _)| is_relevant(name));
        Self {
            entries: entries.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            rates: IpConnectionRates::read(view.quotas()),
        }
    }

    fn listener_entries<'a>(
        &'a self,
        name: &str,
    ) -> impl DoubleEndedIterator<Item = &'a (String, String)> {
        let own = format!("{LISTENER_PREFIX}{}.", name.to_lowercase());
        self.entries.iter().filter(move |(name, _)| name.starts_with(&own))
    }

    /// Returns the security configs of a listener, that is, all except its connection limits.
    pub(crate) fn security_overrides(&self, name: &str) -> Vec<(String, String)> {
        let own = self.listener_entries(name);
        own.filter(|(name, _)| !name.contains(".max.connection")).cloned().collect()
    }

    /// Returns a listener's maximum number of connections and of new connections per second.
    pub(crate) fn listener_limits(&self, name: &str, security: &ListenerSecurity) -> (usize, i32) {
        let find =
            |suffix: &str| self.listener_entries(name).rfind(|(name, _)| name.ends_with(suffix));
        let max_connections =
            find(".max.connections").and_then(|(_, value)| value.trim().parse().ok());
        let rate =
            find(".max.connection.creation.rate").and_then(|(_, value)| value.trim().parse().ok());
        let ListenerSecurity { connections_max, connection_rate_max, .. } = security;
        (max_connections.unwrap_or(*connections_max), rate.unwrap_or(*connection_rate_max))
    }

    /// Returns the static broker configuration with the dynamic configs applied.
    pub(crate) fn apply_to(&self, broker: &BrokerConfig) -> BrokerConfig {
        let mut broker = broker.clone();
        for (name, value) in &self.entries {
            // The node has already validated these configs, so the result can be ignored.
            let _ = broker.set(name, value);
        }
        broker
    }
}
