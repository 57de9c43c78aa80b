//! How members reach each other, by Apache Kafka's settings for traffic between brokers: which
//! listener of theirs, and how to get in by it.
//!
//! A listener's own settings hold for both of its ends, as in Apache Kafka: what it trusts and shows,
//! and the password in the login module of its mechanism.

use verdict_client::{Entry, Login};
use verdict_core::cluster::Contact;
use verdict_transport::config_error::Refusal;
use verdict_transport::listeners::Protocol;
use verdict_transport::{listeners, tls};

use crate::config::Settings;

const LISTENER: &str = "inter.broker.listener.name";
const PROTOCOL: &str = "security.inter.broker.protocol";
const MECHANISM: &str = "sasl.mechanism.inter.broker.protocol";

/// The way to other members.
#[derive(Clone, Debug)]
pub(crate) struct Among {
    /// The listener by which all of them are reached.
    listener: String,
    pub(super) entry: Entry,
}

impl Among {
    /// What the settings say.
    pub(crate) fn read(settings: &Settings) -> Result<Self, Refusal> {
        let properties = settings.properties();
        let named = match (properties.get(LISTENER), properties.get(PROTOCOL)) {
            (Some(_), Some(_)) => {
                let reason = format!("is set beside {LISTENER}: only one of them can hold");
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
                    Refusal::new(property, format!("no listener is called {}", name.to_uppercase()))
                })?
            }
            (None, [only]) => only,
            (None, all) => {
                let plaintext = all.iter().find(|(name, _)| name == Protocol::Plaintext.name());
                plaintext.ok_or_else(|| {
                    let reason = "is not set: name the listener by which the other members of the \
                                  cluster are reached";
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

    /// Where a member is reached.
    pub(super) fn address(&self, member: &Contact) -> Result<String, String> {
        let address = listeners::told(&member.listeners, &self.listener);
        let address = address.ok_or_else(|| format!("it has no listener {}", self.listener))?;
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
    fn members_are_reached_by_the_listener_that_is_named() {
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
        assert!(with(&[]).expect_err("there are two").contains("is not set"));
        assert!(with(&[(LISTENER, "X")]).expect_err("none").contains("no listener is called X"));
        assert!(with(&[(PROTOCOL, "SSL")]).expect_err("none").starts_with(PROTOCOL));
        assert!(with(&[(LISTENER, "in"), (PROTOCOL, "SSL")]).expect_err("both").contains("beside"));
        let alone = read(&[]).expect("the only one");
        assert_eq!(alone.address(&member), Ok("p:3".to_owned()));
    }

    #[test]
    fn a_login_that_members_cannot_make_is_refused_at_the_start() {
        let refused = read(&[&[TWO, MAP, (LISTENER, "in")], &SASL[..2]].concat());
        assert!(refused.expect_err("GSSAPI is Kafka's default").starts_with(MECHANISM));
    }
}
