//! The listener and security configuration for connections between brokers, read from Apache
//! Kafka's inter-broker properties.
//!
//! As in Apache Kafka, the listener's configuration also applies to the client side of these
//! connections: its trust store, its key store, and the credentials in the JAAS configuration of
//! its SASL mechanism.

use verdict_client::{Entry, Login};
use verdict_core::cluster::Contact;
use verdict_transport::config_error::Refusal;
use verdict_transport::listeners::Protocol;
use verdict_transport::{listeners, tls};

use crate::config::Settings;

const LISTENER: &str = "inter.broker.listener.name";
const PROTOCOL: &str = "security.inter.broker.protocol";
const MECHANISM: &str = "sasl.mechanism.inter.broker.protocol";

/// The configuration for connecting to other brokers.
#[derive(Clone, Debug)]
pub(crate) struct Among {
    /// The name of the inter-broker listener.
    listener: String,
    pub(super) entry: Entry,
}

impl Among {
    /// Reads and validates the inter-broker properties.
    pub(crate) fn read(settings: &Settings) -> Result<Self, Refusal> {
        let properties = settings.properties();
        let named = match (properties.get(LISTENER), properties.get(PROTOCOL)) {
            (Some(_), Some(_)) => {
                let reason = format!("cannot be set together with {LISTENER}; remove one of them");
                return Err(Refusal::new(PROTOCOL, reason));
            }
            (Some(name), None) => Some((LISTENER, name)),
            (None, Some(name)) => Some((PROTOCOL, name)),
            (None, None) => None,
        };
        let all = settings.spoken();
        let (listener, protocol) = match (named, &all[..]) {
            (Some((property, name)), all) => {
                let found = all.iter().find(|(listener, _)| listener.eq_ignore_ascii_case(name));
                found.ok_or_else(|| {
                    Refusal::new(
                        property,
                        format!("no listener named {} is configured", name.to_uppercase()),
                    )
                })?
            }
            (None, [only]) => only,
            (None, all) => {
                let plaintext = all.iter().find(|(name, _)| name == Protocol::Plaintext.name());
                plaintext.ok_or_else(|| {
                    let reason = "is not set; set it to the listener that brokers use to \
                                  connect to each other";
                    Refusal::new(LISTENER, reason)
                })?
            }
        };
        let scope = properties.of_listener(listener);
        let login = protocol.has_sasl().then(|| {
            let mechanism = properties.get(MECHANISM).unwrap_or("GSSAPI");
            Login::by((MECHANISM, mechanism), &scope.of_mechanism(mechanism))
        });
        let entry = Entry {
            tls: protocol.is_encrypted().then(|| tls::client(&scope)).transpose()?,
            login: login.transpose()?,
        };
        Ok(Self { listener: listener.clone(), entry })
    }

    /// Returns the address of a broker's inter-broker listener.
    pub(super) fn address(&self, member: &Contact) -> Result<String, String> {
        let address = listeners::told(&member.listeners, &self.listener);
        let address = address
            .ok_or_else(|| format!("the broker does not advertise listener {}", self.listener))?;
        Ok(listeners::address(&address))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(properties: &[(&str, &str)]) -> Result<Among, String> {
        let mut settings = Settings::default();
        for (name, value) in properties {
            settings.set(name, value).expect(name);
        }
        settings.finish().expect("usable");
        Among::read(&settings).map_err(|refusal| refusal.to_string())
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
        let member = Contact {
            id: 2,
            host: "out".into(),
            port: 1,
            listeners: "OUT://out:1,IN://in:2,PLAINTEXT://p:3".into(),
        };
        let with = |more: &[(&'static str, &'static str)]| {
            let among = read(&[&[TWO, MAP], &SASL[..], more].concat())?;
            among.address(&member).map(|address| (address, among.entry.login.is_some()))
        };
        assert_eq!(with(&[(LISTENER, "in")]), Ok(("in:2".to_owned(), true)));
        assert_eq!(with(&[(LISTENER, "OUT")]), Ok(("out:1".to_owned(), false)));
        assert!(with(&[]).expect_err("the listener is ambiguous").contains("is not set"));
        assert!(with(&[(LISTENER, "X")]).expect_err("none").contains("no listener named X"));
        assert!(with(&[(PROTOCOL, "SSL")]).expect_err("none").starts_with(PROTOCOL));
        assert!(
            with(&[(LISTENER, "in"), (PROTOCOL, "SSL")]).expect_err("both").contains("together")
        );
        let alone = read(&[]).expect("a single listener is the default");
        assert_eq!(alone.address(&member), Ok("p:3".to_owned()));
    }

    #[test]
    fn unsupported_inter_broker_mechanism_is_rejected_at_startup() {
        let refused = read(&[&[TWO, MAP, (LISTENER, "in")], &SASL[..2]].concat());
        assert!(refused.expect_err("GSSAPI is Kafka's default").starts_with(MECHANISM));
    }
}
