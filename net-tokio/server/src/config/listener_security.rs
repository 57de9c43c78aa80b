//! What a listener asks of its clients before they are served: TLS, a login, both or nothing.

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

/// One listener's.
#[derive(Debug)]
pub struct Guard {
    pub(crate) protocol: Protocol,
    pub(crate) tls: Option<Tls>,
    pub(crate) sasl: Option<Sasl>,
    /// Makes users' names of certificates.
    rules: Rules,
    /// How long who is refused waits for the answer.
    pub(crate) refusal_delay: Duration,
    /// Most connections at a time by this listener.
    pub(crate) connections_max: usize,
    /// Most new ones a second.
    pub(crate) connection_rate_max: i32,
}

impl Guard {
    /// Asks for nothing.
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

    /// What the properties say of a listener; what deserves a warning goes to `warnings`.
    pub(crate) fn read(
        (name, protocol): (&str, Protocol),
        properties: &Properties,
        warnings: &mut Vec<String>,
    ) -> Result<Self, Vec<Refusal>> {
        let scope = properties.of_listener(name);
        let mut refused = Vec::new();
        if scope.get(BUILDER).is_some_and(|class| class != OWN_BUILDER) {
            let reason =
                "this class is not here to name users: take the line out for Apache Kafka's own";
            refused.push(scope.refuse(BUILDER, reason));
        }
        let rules = Rules::read(scope.get(RULES));
        let rules = rules.map_err(|reason| refused.push(scope.refuse(RULES, reason)));
        let delay = scope.parsed("connection.failed.authentication.delay.ms", 100);
        let delay = delay.map_err(|refusal| refused.push(refusal));
        // The general ones are for all listeners together.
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

    /// Who has shown a certificate with this subject; `None` when no rule has a name for it.
    pub(crate) fn principal(&self, subject: &str) -> Option<Principal> {
        self.rules.name(subject).map(|name| Principal::user(&name))
    }

    /// What a client has to show to be served.
    pub(crate) fn asks(&self) -> Asks {
        match (&self.sasl, &self.tls) {
            (Some(sasl), _) if sasl.believes_everybody() => Asks::AnyName,
            (Some(_), _) => Asks::Proof,
            (None, Some(tls)) if tls.requires_certificates() => Asks::Proof,
            (None, _) => Asks::Nothing,
        }
    }
}

/// A number that holds for one listener alone.
fn own<T: FromStr>(scope: &Scope<'_>, name: &str, otherwise: T) -> Result<T, Refusal> {
    let Some(number) = scope.own(name) else { return Ok(otherwise) };
    number.parse().map_err(|_| scope.refuse_own(name, format!("`{number}` is no number")))
}

/// What a client has to show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Asks {
    /// Who it is, and that this is true.
    Proof,
    /// Who it is, and it is believed.
    AnyName,
    Nothing,
}
