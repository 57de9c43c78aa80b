//! The SASL configuration of a listener, read from the `sasl.` properties.

use std::sync::Arc;
use std::time::Duration;

use verdict_core::access::ScramMechanism;

use super::Keys;
use super::jaas::{self, Module};
use super::oauthbearer::Validator;
use super::oauthbearer::jwt_validator::Signed;
use super::oauthbearer::unsecured::Unsigned;
use super::plain::Users;
use crate::config_error::Refusal;
use crate::properties::{Properties, Scope};

/// The SASL configuration of one listener.
#[derive(Debug)]
pub struct Sasl {
    /// The enabled mechanisms, sorted by name.
    pub mechanisms: Vec<Mechanism>,
    /// The maximum frame size before authentication completes.
    pub receive_bytes_max: usize,
}

/// An enabled SASL mechanism.
#[derive(Debug)]
pub struct Mechanism {
    /// The mechanism's name in SaslHandshake.
    pub name: &'static str,
    pub(super) check: Check,
    /// The interval after which clients must re-authenticate (`connections.max.reauth.ms`). `None`
    /// if they never have to.
    pub renewed_after: Option<Duration>,
}

/// The way in which a mechanism verifies credentials.
#[derive(Debug)]
pub enum Check {
    /// PLAIN, with the configured users.
    Plain(Users),
    /// SCRAM, with credentials from the cluster metadata.
    Scram(ScramMechanism),
    /// OAUTHBEARER, with its token validator.
    Bearer(Arc<Validator>),
}

const ENABLED: &str = "sasl.enabled.mechanisms";
const JAAS: &str = "sasl.jaas.config";
/// The login module whose options define the PLAIN users.
const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
const HANDLER: &str = "sasl.server.callback.handler.class";

impl Sasl {
    /// Reads the configuration of a listener and appends any warnings to `warnings`.
    pub fn read(
        listener: &str,
        scope: &Scope<'_>,
        warnings: &mut Vec<String>,
    ) -> Result<Self, Vec<Refusal>> {
        let (mut mechanisms, mut refused) = (Vec::new(), Vec::new());
        let mut names: Vec<&str> = scope.list(ENABLED).collect();
        names.sort_unstable();
        names.dedup();
        for name in names {
            if name == "GSSAPI" {
                warnings.push(format!(
                    "{}: GSSAPI (Kerberos) is not supported and is disabled on listener \
                         {listener}",
                    scope.name_of(ENABLED)
                ));
                continue;
            }
            match Mechanism::read(name, listener, scope, warnings) {
                Ok(mechanism) => mechanisms.push(mechanism),
                Err(refusal) => refused.push(refusal),
            }
        }
        if mechanisms.is_empty() && refused.is_empty() {
            let reason = format!(
                "enables no supported mechanism for listener {listener}; set it to one or \
                     more of PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 and OAUTHBEARER"
            );
            refused.push(scope.refuse(ENABLED, reason));
        }
        let receive_bytes_max = scope.parsed("sasl.server.max.receive.size", 524_288_usize);
        match receive_bytes_max {
            Ok(receive_bytes_max) if refused.is_empty() => {
                Ok(Self { mechanisms, receive_bytes_max })
            }
            other => {
                refused.extend(other.err());
                Err(refused)
            }
        }
    }

    /// Returns the mechanism with exactly this name.
    pub fn mechanism(&self, name: &str) -> Option<&Mechanism> {
        self.mechanisms.iter().find(|mechanism| mechanism.name == name)
    }

    /// Returns whether any mechanism accepts unsigned tokens, which let a client claim any
    /// identity.
    pub fn believes_everybody(&self) -> bool {
        self.mechanisms.iter().any(|mechanism| match &mechanism.check {
            Check::Bearer(validator) => matches!(**validator, Validator::Unsigned(_)),
            _ => false,
        })
    }

    /// Reuses the JWKS keys that a previous configuration fetched from the same URL. Otherwise
    /// tokens would be rejected until the endpoint responds.
    pub fn keep_keys(&self, before: &Self) {
        if let (Some(keys), Some(before)) = (self.remote_keys(), before.remote_keys()) {
            keys.keep(before);
        }
    }

    /// Returns the JWKS source that must be refreshed in the background, if any mechanism has one.
    pub fn remote_keys(&self) -> Option<&Keys> {
        self.mechanisms.iter().find_map(|mechanism| match &mechanism.check {
            Check::Bearer(validator) => match &**validator {
                Validator::Signed(signed) if signed.keys().are_remote() => Some(signed.keys()),
                _ => None,
            },
            _ => None,
        })
    }
}

impl Mechanism {
    fn read(
        name: &str,
        listener: &str,
        scope: &Scope<'_>,
        warnings: &mut Vec<String>,
    ) -> Result<Self, Refusal> {
        let scope = scope.of_mechanism(name);
        let (name, own_handler) = match name {
            "PLAIN" => ("PLAIN", "PlainServerCallbackHandler"),
            "SCRAM-SHA-256" => ("SCRAM-SHA-256", "ScramServerCallbackHandler"),
            "SCRAM-SHA-512" => ("SCRAM-SHA-512", "ScramServerCallbackHandler"),
            "OAUTHBEARER" => ("OAUTHBEARER", "OAuthBearerUnsecuredValidatorCallbackHandler"),
            _ => {
                return Err(scope.refuse(
                    ENABLED,
                    format!(
                        "unsupported SASL mechanism `{name}`; use PLAIN, SCRAM-SHA-256, \
                         SCRAM-SHA-512 or OAUTHBEARER"
                    ),
                ));
            }
        };
        // As in Apache Kafka, the unprefixed property is ignored, because each listener and
        // mechanism has its own users.
        let module = match scope.own(JAAS) {
            Some(text) => jaas::read(text).map_err(|reason| scope.refuse_own(JAAS, reason))?,
            None => {
                let reason = format!(
                    "is not set, but is required because {name} is enabled on listener {listener}"
                );
                return Err(scope.refuse_own(JAAS, reason));
            }
        };
        let check = match scope.own(HANDLER).map_or(own_handler, of_kafka) {
            "OAuthBearerValidatorCallbackHandler" if name == "OAUTHBEARER" => {
                let validator = "sasl.oauthbearer.jwt.validator.class";
                let class = scope.get(validator).map_or("DefaultJwtValidator", of_kafka);
                if !["BrokerJwtValidator", "DefaultJwtValidator"].contains(&class) {
                    let reason = format!(
                        "custom JWT validator class `{class}` is not supported; remove the \
                         property to use the built-in validator"
                    );
                    return Err(scope.refuse(validator, reason));
                }
                let options = properties(&module);
                let signed = Signed::read(&scope, &options.of_listener(listener))?;
                Check::Bearer(Arc::new(Validator::Signed(signed)))
            }
            other if other != own_handler => {
                let reason = format!(
                    "callback handler class `{other}` is not supported for this mechanism; \
                     remove the property to use the default handler"
                );
                return Err(scope.refuse_own(HANDLER, reason));
            }
            _ => match name {
                "PLAIN" if module.class != PLAIN_MODULE => {
                    // Apache Kafka would start and then reject every client.
                    let reason =
                        format!("must use the login module {PLAIN_MODULE} to define users");
                    return Err(scope.refuse_own(JAAS, reason));
                }
                "PLAIN" => Check::Plain(Users::of(&module)),
                "SCRAM-SHA-256" => Check::Scram(ScramMechanism::Sha256),
                "SCRAM-SHA-512" => Check::Scram(ScramMechanism::Sha512),
                _ => {
                    warnings.push(format!(
                        "listener {listener} accepts unsigned OAUTHBEARER tokens, so any \
                             client can claim any identity; set {} to Kafka's \
                             OAuthBearerValidatorCallbackHandler to verify them",
                        scope.own_name(HANDLER)
                    ));
                    let unsigned = Unsigned::of(&module);
                    let unsigned = unsigned.map_err(|reason| scope.refuse_own(JAAS, reason))?;
                    Check::Bearer(Arc::new(Validator::Unsigned(unsigned)))
                }
            },
        };
        let ms: i64 = scope.parsed("connections.max.reauth.ms", 0)?;
        let renewed_after = u64::try_from(ms).ok().filter(|ms| *ms > 0).map(Duration::from_millis);
        Ok(Self { name, check, renewed_after })
    }
}

/// Returns the simple name of an Apache Kafka class. Other class names are returned unchanged.
fn of_kafka(class: &str) -> &str {
    let bare = class.strip_prefix("org.apache.kafka.").and_then(|rest| rest.rsplit('.').next());
    bare.unwrap_or(class)
}

/// Converts the options of a login module to properties.
fn properties(module: &Module) -> Properties {
    let mut properties = Properties::default();
    module.options.iter().for_each(|(name, value)| properties.note(name, value));
    properties
}
