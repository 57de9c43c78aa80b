//! The listener and security configuration for connections between brokers, read from Apache
//! Kafka's inter-broker properties.
//!
//! As in Apache Kafka, the listener's configuration also applies to the client side of these
//! connections: its trust store, its key store, and the credentials in the JAAS configuration of
//! its SASL mechanism.

use std::time::Duration;

use verdict_client::{Client, ClientError};
use verdict_client::{ClientSecurity, SaslCredentials};
use verdict_core::cluster::BrokerRegistration;
use verdict_transport::config_error::InvalidConfig;
use verdict_transport::listeners::SecurityProtocol;
use verdict_transport::{listeners, tls};

use crate::config::ServerConfig;

const LISTENER: &str = "inter.broker.listener.name";
const PROTOCOL: &str = "security.inter.broker.protocol";
const MECHANISM: &str = "sasl.mechanism.inter.broker.protocol";
/// The time for a few retransmissions of a lost packet.
const DEAD_AFTER_MIN: Duration = Duration::from_secs(2);

/// The configuration for connecting to other brokers.
#[derive(Clone, Debug)]
pub(crate) struct InterBrokerConfig {
    /// The name of the inter-broker listener.
    pub(crate) listener: String,
    pub(super) security: ClientSecurity,
    /// The time without an acknowledgement after which a connection is closed.
    dead_after: Duration,
}

/// The error for a broker that does not advertise the inter-broker listener.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the broker does not advertise listener {listener}")]
pub(super) struct ListenerNotAdvertised {
    listener: String,
}

impl InterBrokerConfig {
    /// Reads and validates the inter-broker properties.
    pub(crate) fn read(settings: &ServerConfig) -> Result<Self, InvalidConfig> {
        let properties = settings.properties();
        let named = match (properties.get(LISTENER), properties.get(PROTOCOL)) {
            _ if settings.test_bucket.is_some() => {
                settings.further.last().map(|listener| (LISTENER, listener.name.as_str()))
            }
            (Some(_), Some(_)) => {
                let reason = format!("cannot be set together with {LISTENER}; remove one of them");
                return Err(InvalidConfig::new(PROTOCOL, reason));
            }
            (Some(name), None) => Some((LISTENER, name)),
            (None, Some(name)) => Some((PROTOCOL, name)),
            (None, None) => None,
        };
        let all = settings.listener_protocols();
        let (listener, protocol) = match (named, &all[..]) {
            (Some((property, name)), all) => {
                let found = all.iter().find(|(listener, _)| listener.eq_ignore_ascii_case(name));
                found.ok_or_else(|| {
                    InvalidConfig::new(
                        property,
                        format!("no listener named {} is configured", name.to_uppercase()),
                    )
                })?
            }
            (None, [only]) => only,
            (None, all) => {
                let plaintext =
                    all.iter().find(|(name, _)| name == SecurityProtocol::Plaintext.name());
                plaintext.ok_or_else(|| {
                    let reason = "is not set; set it to the listener that brokers use to \
                                  connect to each other";
                    InvalidConfig::new(LISTENER, reason)
                })?
            }
        };
        let scope = properties.for_listener(listener);
        let login = protocol.has_sasl().then(|| {
            let mechanism = properties.get(MECHANISM).unwrap_or("GSSAPI");
            SaslCredentials::for_mechanism(MECHANISM, mechanism, &scope.for_mechanism(mechanism))
        });
        let entry = ClientSecurity {
            tls: protocol.is_encrypted().then(|| tls::client(&scope)).transpose()?,
            login: login.transpose()?,
        };
        let dead_after =
            Duration::from_millis(settings.broker.verdict_lease_ms / 2).max(DEAD_AFTER_MIN);
        Ok(Self { listener: listener.clone(), security: entry, dead_after })
    }

    pub(crate) async fn connect(
        &self,
        broker: &BrokerRegistration,
        client_id: &str,
    ) -> Result<Client, ClientError> {
        let address =
            self.address(broker).map_err(|error| ClientError::Protocol(error.to_string()))?;
        Client::connect_with_keepalive(&self.security, &address, client_id, Some(self.dead_after))
            .await
    }

    /// Returns the address of a broker's inter-broker listener.
    pub(super) fn address(
        &self,
        broker: &BrokerRegistration,
    ) -> Result<String, ListenerNotAdvertised> {
        let address = listeners::advertised_address(&broker.listeners, &self.listener);
        let address =
            address.ok_or_else(|| ListenerNotAdvertised { listener: self.listener.clone() })?;
        Ok(listeners::address(&address))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(properties: &[(&str, &str)]) -> Result<InterBrokerConfig, InvalidConfig> {
        let mut settings = ServerConfig::default();
        for (name, value) in properties {
            settings.set(name, value).expect(name);
        }
        settings.finish().expect("usable");
        InterBrokerConfig::read(&settings)
    }

    const TWO: (&str, &str) = ("listeners", "OUT://h:1,IN://h:2");
    const MAP: (&str, &str) =
        ("listener.security.protocol.map", "OUT:PLAINTEXT,IN:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT");
    const SASL: [(&str, &str); 3] = [
        ("sasl.enabled.mechanisms", "PLAIN"),
        (
            "listener.name.in.plain.sasl.jaas.config",
            "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"me\" \
             password=\"x\" user_me=\"x\";",
        ),
        (MECHANISM, "PLAIN"),
    ];

    #[test]
    fn brokers_connect_through_the_inter_broker_listener() {
        let broker = BrokerRegistration {
            id: 2,
            host: "out".into(),
            port: 1,
            listeners: "OUT://out:1,IN://in:2,PLAINTEXT://p:3".into(),
        };
        let with = |more: &[(&'static str, &'static str)]| {
            let config = read(&[&[TWO, MAP], &SASL[..], more].concat());
            let config = config.map_err(|error| error.to_string())?;
            let address = config.address(&broker).expect("the listener is advertised");
            Ok::<_, String>((address, config.security.login.is_some()))
        };
        assert_eq!(with(&[(LISTENER, "in")]), Ok(("in:2".to_owned(), true)));
        assert_eq!(with(&[(LISTENER, "OUT")]), Ok(("out:1".to_owned(), false)));
        assert!(with(&[]).expect_err("the listener is ambiguous").contains("is not set"));
        assert!(with(&[(LISTENER, "X")]).expect_err("none").contains("no listener named X"));
        assert!(with(&[(PROTOCOL, "SSL")]).expect_err("none").starts_with(PROTOCOL));
        assert!(
            with(&[(LISTENER, "in"), (PROTOCOL, "SSL")]).expect_err("both").contains("together")
        );
        let single = read(&[]).expect("a single listener is the default");
        assert_eq!(single.address(&broker), Ok("p:3".to_owned()));
    }

    #[test]
    fn unsupported_inter_broker_mechanism_is_rejected_at_startup() {
        let result = read(&[&[TWO, MAP, (LISTENER, "in")], &SASL[..2]].concat());
        assert!(result.expect_err("GSSAPI is Kafka's default").to_string().starts_with(MECHANISM));
    }
}
