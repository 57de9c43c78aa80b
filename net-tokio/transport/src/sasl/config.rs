//! What a listener's `sasl.` properties say.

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

/// Ways to log in to one listener.
#[derive(Debug)]
pub struct Sasl {
    /// Sorted by name.
    pub mechanisms: Vec<Mechanism>,
    /// Largest frame before a login is complete.
    pub receive_bytes_max: usize,
}

/// One of them.
#[derive(Debug)]
pub struct Mechanism {
    /// The mechanism's name in SaslHandshake.
    pub name: &'static str,
    pub(super) check: Check,
    /// After how long clients must log in again; `None` for never.
    pub renewed_after: Option<Duration>,
}

/// What is checked.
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
/// The login module whose options are users.
const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
const HANDLER: &str = "sasl.server.callback.handler.class";

impl Sasl {
    /// Reads them for a listener; what deserves a warning goes to `warnings`.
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
                    "{}: GSSAPI (Kerberos) is not served, so clients of {listener} cannot log in by it",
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
                "gives clients of {listener} no way to log in that is served: name some of PLAIN, \
                 SCRAM-SHA-256, SCRAM-SHA-512 and OAUTHBEARER"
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

    /// A mechanism by its name, to the letter.
    pub fn mechanism(&self, name: &str) -> Option<&Mechanism> {
        self.mechanisms.iter().find(|mechanism| mechanism.name == name)
    }

    /// Whether some mechanism takes what clients say of themselves.
    pub fn believes_everybody(&self) -> bool {
        self.mechanisms.iter().any(|mechanism| match &mechanism.check {
            Check::Bearer(validator) => matches!(**validator, Validator::Unsigned(_)),
            _ => false,
        })
    }

    /// Takes over the keys that another one has fetched from the same address, or tokens would be refused
    /// until it answers.
    pub fn keep_keys(&self, before: &Self) {
        if let (Some(keys), Some(before)) = (self.remote_keys(), before.remote_keys()) {
            keys.keep(before);
        }
    }

    /// Keys that have to be fetched while the broker runs, by any of its mechanisms.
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
                return Err(
                    scope.refuse(ENABLED, format!("`{name}` is no mechanism that is served"))
                );
            }
        };
        // As in Apache Kafka, a general line does not count: users of one listener and mechanism are
        // not those of another.
        let module = match scope.own(JAAS) {
            Some(text) => jaas::read(text).map_err(|reason| scope.refuse_own(JAAS, reason))?,
            None => {
                let reason = format!("is missing, and says who may log in to {listener} by {name}");
                return Err(scope.refuse_own(JAAS, reason));
            }
        };
        let check = match scope.own(HANDLER).map_or(own_handler, of_kafka) {
            "OAuthBearerValidatorCallbackHandler" if name == "OAUTHBEARER" => {
                let validator = "sasl.oauthbearer.jwt.validator.class";
                let class = scope.get(validator).map_or("DefaultJwtValidator", of_kafka);
                if !["BrokerJwtValidator", "DefaultJwtValidator"].contains(&class) {
                    let reason = format!("`{class}` is not here to check tokens");
                    return Err(scope.refuse(validator, reason));
                }
                let options = properties(&module);
                let signed = Signed::read(&scope, &options.of_listener(listener))?;
                Check::Bearer(Arc::new(Validator::Signed(signed)))
            }
            other if other != own_handler => {
                let reason = format!("`{other}` is not here to check who logs in");
                return Err(scope.refuse_own(HANDLER, reason));
            }
            _ => match name {
                "PLAIN" if module.class != PLAIN_MODULE => {
                    // Apache Kafka would start, and let nobody in.
                    let reason =
                        format!("has no users, since it does not begin with {PLAIN_MODULE}");
                    return Err(scope.refuse_own(JAAS, reason));
                }
                "PLAIN" => Check::Plain(Users::of(&module)),
                "SCRAM-SHA-256" => Check::Scram(ScramMechanism::Sha256),
                "SCRAM-SHA-512" => Check::Scram(ScramMechanism::Sha512),
                _ => {
                    warnings.push(format!(
                        "{listener} takes tokens that nobody signed, so whoever makes one is who it \
                         says: set {} to have them checked",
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

/// The bare name of a class of Apache Kafka's; others keep their whole name.
fn of_kafka(class: &str) -> &str {
    let bare = class.strip_prefix("org.apache.kafka.").and_then(|rest| rest.rsplit('.').next());
    bare.unwrap_or(class)
}

/// The options of a login module as properties.
fn properties(module: &Module) -> Properties {
    let mut properties = Properties::default();
    module.options.iter().for_each(|(name, value)| properties.note(name, value));
    properties
}
