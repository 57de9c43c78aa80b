//! The security configuration of a listener: TLS, SASL, both or neither.

use std::str::FromStr;
use std::time::Duration;

use verdict_core::access::Principal;
use verdict_transport::config_error::InvalidConfig;
use verdict_transport::listeners::SecurityProtocol;
use verdict_transport::principal_mapper::SslPrincipalMapper;
use verdict_transport::properties::{Properties, PropertyScope};
use verdict_transport::sasl::SaslConfig;
use verdict_transport::tls::ListenerTls;

const MAPPING_RULES: &str = "ssl.principal.mapping.rules";
const MAX_CONNECTIONS: &str = "max.connections";
const MAX_CREATION_RATE: &str = "max.connection.creation.rate";
const PRINCIPAL_BUILDER: &str = "principal.builder.class";
const DEFAULT_PRINCIPAL_BUILDER: &str =
    "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder";

/// The security configuration and connection limits of one listener.
#[derive(Debug)]
pub struct ListenerSecurity {
    pub(crate) protocol: SecurityProtocol,
    pub(crate) tls: Option<ListenerTls>,
    pub(crate) sasl: Option<SaslConfig>,
    /// Maps certificate subjects to principal names.
    principal_mapper: SslPrincipalMapper,
    /// The delay before responding to a failed authentication.
    pub(crate) failed_authentication_delay: Duration,
    /// The maximum number of concurrent connections on this listener.
    pub(crate) connections_max: usize,
    /// The maximum number of new connections per second on this listener.
    pub(crate) connection_rate_max: i32,
}

/// Rejects a custom principal builder, without which ACLs would apply to other principals.
pub(super) fn check_principal_builder(scope: &PropertyScope<'_>) -> Result<(), InvalidConfig> {
    if scope.get(PRINCIPAL_BUILDER).is_some_and(|class| class != DEFAULT_PRINCIPAL_BUILDER) {
        let reason = "custom principal builders are not supported: remove this property to use \
                      Kafka's default";
        return Err(scope.invalid(PRINCIPAL_BUILDER, reason));
    }
    Ok(())
}

impl ListenerSecurity {
    /// Returns the configuration of a plaintext listener without authentication or limits.
    pub(crate) fn plaintext() -> Self {
        Self {
            protocol: SecurityProtocol::Plaintext,
            tls: None,
            sasl: None,
            principal_mapper: SslPrincipalMapper::default(),
            failed_authentication_delay: Duration::ZERO,
            connections_max: usize::MAX,
            connection_rate_max: i32::MAX,
        }
    }

    /// Reads a listener's configuration from the properties. Appends any warnings to `warnings`.
    pub(crate) fn read(
        name: &str,
        protocol: SecurityProtocol,
        properties: &Properties,
        warnings: &mut Vec<String>,
    ) -> Result<Self, Vec<InvalidConfig>> {
        let scope = properties.for_listener(name);
        let mut errors = Vec::from_iter(check_principal_builder(&scope).err());
        let rules = SslPrincipalMapper::read(scope.get(MAPPING_RULES));
        let rules =
            rules.map_err(|error| errors.push(scope.invalid(MAPPING_RULES, error.to_string())));
        let delay = scope.parsed("connection.failed.authentication.delay.ms", 100);
        let delay = delay.map_err(|error| errors.push(error));
        // Read only the listener-prefixed properties. The unprefixed ones limit the total across
        // all listeners.
        let max_connections =
            parse_prefixed(&scope, MAX_CONNECTIONS, usize::MAX).map_err(|error| errors.push(error));
        let rate =
            parse_prefixed(&scope, MAX_CREATION_RATE, i32::MAX).map_err(|error| errors.push(error));
        let tls =
            protocol.is_encrypted().then(|| ListenerTls::read(name, &scope, protocol, warnings));
        let tls = tls.transpose().map_err(|error| errors.push(error));
        let sasl = protocol.has_sasl().then(|| SaslConfig::read(name, &scope, warnings));
        let sasl = sasl.transpose().map_err(|more| errors.extend(more));
        match (rules, delay, (max_connections, rate), tls, sasl) {
            (Ok(rules), Ok(delay), (Ok(connections_max), Ok(rate)), Ok(tls), Ok(sasl))
                if errors.is_empty() =>
            {
                Ok(Self {
                    protocol,
                    tls,
                    sasl,
                    principal_mapper: rules,
                    failed_authentication_delay: Duration::from_millis(delay),
                    connections_max,
                    connection_rate_max: rate,
                })
            }
            _ => Err(errors),
        }
    }

    /// Returns the principal for a certificate subject, or `None` if no mapping rule matches.
    pub(crate) fn principal(&self, subject: &str) -> Option<Principal> {
        self.principal_mapper.name(subject).map(|name| Principal::user(&name))
    }

    /// Returns the authentication that this listener requires.
    pub(crate) fn auth_requirement(&self) -> AuthRequirement {
        match (&self.sasl, &self.tls) {
            (Some(sasl), _) if sasl.accepts_unsigned_tokens() => AuthRequirement::Unverified,
            (Some(_), _) => AuthRequirement::Verified,
            (None, Some(tls)) if tls.requires_certificates() => AuthRequirement::Verified,
            (None, _) => AuthRequirement::Anonymous,
        }
    }
}

/// Parses a listener-prefixed numeric property, without falling back to the unprefixed name.
fn parse_prefixed<T: FromStr>(
    scope: &PropertyScope<'_>,
    name: &str,
    default: T,
) -> Result<T, InvalidConfig> {
    let Some(number) = scope.own(name) else { return Ok(default) };
    number.parse().map_err(|_| {
        scope.invalid_own(name, format!("invalid value `{number}`, expected a number"))
    })
}

/// The authentication that a listener requires of its clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AuthRequirement {
    /// The client must prove its identity.
    Verified,
    /// The client must state an identity, which is not verified.
    Unverified,
    Anonymous,
}
