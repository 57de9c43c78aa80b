//! The security configuration of a listener: TLS, SASL, both or neither.

use std::str::FromStr;
use std::time::Duration;

use verdict_core::access::Principal;
use verdict_transport::config_error::Refusal;
use verdict_transport::listeners::Protocol;
use verdict_transport::principal_mapper::Rules;
use verdict_transport::properties::{Properties, Scope};
use verdict_transport::sasl::Sasl;
use verdict_transport::tls::Tls;

const RULES: &str = "ssl.principal.mapping.rules";
const MOST: &str = "max.connections";
const RATE: &str = "max.connection.creation.rate";
const BUILDER: &str = "principal.builder.class";
const OWN_BUILDER: &str =
    "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder";

/// The security configuration and connection limits of one listener.
#[derive(Debug)]
pub struct Guard {
    pub(crate) protocol: Protocol,
    pub(crate) tls: Option<Tls>,
    pub(crate) sasl: Option<Sasl>,
    /// Maps certificate subjects to principal names.
    rules: Rules,
    /// The delay before responding to a failed authentication.
    pub(crate) refusal_delay: Duration,
    /// The maximum number of concurrent connections on this listener.
    pub(crate) connections_max: usize,
    /// The maximum number of new connections per second on this listener.
    pub(crate) connection_rate_max: i32,
}

impl Guard {
    /// Returns the configuration of a plaintext listener without authentication or limits.
    pub(crate) fn open() -> Self {
        Self {
            protocol: Protocol::Plaintext,
            tls: None,
            sasl: None,
            rules: Rules::default(),
            refusal_delay: Duration::ZERO,
            connections_max: usize::MAX,
            connection_rate_max: i32::MAX,
        }
    }

    /// Reads a listener's configuration from the properties. Appends any warnings to `warnings`.
    pub(crate) fn read(
        (name, protocol): (&str, Protocol),
        properties: &Properties,
        warnings: &mut Vec<String>,
    ) -> Result<Self, Vec<Refusal>> {
        let scope = properties.of_listener(name);
        let mut refused = Vec::new();
        if scope.get(BUILDER).is_some_and(|class| class != OWN_BUILDER) {
            let reason = "custom principal builders are not supported: remove this property to use \
                     Kafka's default";
            refused.push(scope.refuse(BUILDER, reason));
        }
        let rules = Rules::read(scope.get(RULES));
        let rules = rules.map_err(|reason| refused.push(scope.refuse(RULES, reason)));
        let delay = scope.parsed("connection.failed.authentication.delay.ms", 100);
        let delay = delay.map_err(|refusal| refused.push(refusal));
        // Read only the listener-prefixed properties. The unprefixed ones limit the total across
        // all listeners.
        let most = own(&scope, MOST, usize::MAX).map_err(|refusal| refused.push(refusal));
        let rate = own(&scope, RATE, i32::MAX).map_err(|refusal| refused.push(refusal));
        let tls = protocol.is_encrypted().then(|| Tls::read(name, &scope, protocol, warnings));
        let tls = tls.transpose().map_err(|refusal| refused.push(refusal));
        let sasl = protocol.has_sasl().then(|| Sasl::read(name, &scope, warnings));
        let sasl = sasl.transpose().map_err(|more| refused.extend(more));
        match (rules, delay, (most, rate), tls, sasl) {
            (Ok(rules), Ok(delay), (Ok(connections_max), Ok(rate)), Ok(tls), Ok(sasl))
                if refused.is_empty() =>
            {
                Ok(Self {
                    protocol,
                    tls,
                    sasl,
                    rules,
                    refusal_delay: Duration::from_millis(delay),
                    connections_max,
                    connection_rate_max: rate,
                })
            }
            _ => Err(refused),
        }
    }

    /// Returns the principal for a certificate subject, or `None` if no mapping rule matches.
    pub(crate) fn principal(&self, subject: &str) -> Option<Principal> {
        self.rules.name(subject).map(|name| Principal::user(&name))
    }

    /// Returns the authentication that this listener requires.
    pub(crate) fn asks(&self) -> Asks {
        match (&self.sasl, &self.tls) {
            (Some(sasl), _) if sasl.believes_everybody() => Asks::AnyName,
            (Some(_), _) => Asks::Proof,
            (None, Some(tls)) if tls.requires_certificates() => Asks::Proof,
            (None, _) => Asks::Nothing,
        }
    }
}

/// Parses a listener-prefixed numeric property, without falling back to the unprefixed name.
fn own<T: FromStr>(scope: &Scope<'_>, name: &str, otherwise: T) -> Result<T, Refusal> {
    let Some(number) = scope.own(name) else { return Ok(otherwise) };
    number
        .parse()
        .map_err(|_| scope.refuse_own(name, format!("invalid value `{number}`, expected a number")))
}

/// The authentication that a listener requires of its clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Asks {
    /// The client must prove its identity.
    Proof,
    /// The client must state an identity, which is not verified.
    AnyName,
    Nothing,
}
