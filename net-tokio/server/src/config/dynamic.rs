//! The dynamic listener and connection configuration that the node stores in its metadata.

use verdict_core::config::BrokerConfig;
use verdict_core::node::View;
use verdict_transport::listeners::OF_ONE;

use crate::config::connection_limits::AddressRates;
use crate::config::listener_security::Guard;

/// The dynamic listener and connection configs and the connection rate quotas.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct LiveSettings {
    /// Names and values, in order of increasing precedence.
    given: Vec<(String, String)>,
    pub(crate) rates: AddressRates,
}

impl LiveSettings {
    pub(crate) fn read(view: &View<'_>) -> Self {
        let ours = |name: &str| name.starts_with(OF_ONE) || name.starts_with("max.connection");
        let given = view.dynamic_settings().filter(|(name, _)| ours(name));
        Self {
            given: given.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            rates: AddressRates::read(view.quotas()),
        }
    }

    fn of_listener<'a>(
        &'a self,
        name: &str,
    ) -> impl DoubleEndedIterator<Item = &'a (String, String)> {
        let own = format!("{OF_ONE}{}.", name.to_lowercase());
        self.given.iter().filter(move |(name, _)| name.starts_with(&own))
    }

    /// Returns the security configs of a listener, that is, all except its connection limits.
    pub(crate) fn of_entry(&self, name: &str) -> Vec<(String, String)> {
        let own = self.of_listener(name);
        own.filter(|(name, _)| !name.contains(".max.connection")).cloned().collect()
    }

    /// Returns a listener's maximum number of connections and of new connections per second.
    pub(crate) fn door(&self, name: &str, guard: &Guard) -> (usize, i32) {
        let of = |last: &str| self.of_listener(name).rfind(|(name, _)| name.ends_with(last));
        let most = of(".max.connections").and_then(|(_, value)| value.trim().parse().ok());
        let rate =
            of(".max.connection.creation.rate").and_then(|(_, value)| value.trim().parse().ok());
        let Guard { connections_max, connection_rate_max, .. } = guard;
        (most.unwrap_or(*connections_max), rate.unwrap_or(*connection_rate_max))
    }

    /// Returns the static broker configuration with the dynamic configs applied.
    pub(crate) fn over(&self, broker: &BrokerConfig) -> BrokerConfig {
        let mut broker = broker.clone();
        for (name, value) in &self.given {
            // The node has already validated these configs, so the result can be ignored.
            let _ = broker.set(name, value);
        }
        broker
    }
}
