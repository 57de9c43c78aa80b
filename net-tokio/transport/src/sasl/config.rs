//! The SASL configuration of a listener, read from the `sasl.` properties.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use verdict_core::access::{ScramCredential, ScramMechanism};

use super::JwksSource;
use super::oauthbearer::TokenValidator;
use super::oauthbearer::jwt_validator::JwtValidator;
use super::oauthbearer::unsecured::UnsecuredValidator;
use super::plain::PlainUsers;
use crate::config_error::InvalidConfig;
use crate::entropy::entropy;
use crate::jaas::JaasModule;
use crate::properties::{Properties, PropertyScope};

/// The SASL configuration of one listener.
#[derive(Debug)]
pub struct SaslConfig {
    /// The enabled mechanisms, sorted by name.
    pub mechanisms: Vec<SaslMechanism>,
    /// The maximum frame size before authentication completes.
    pub receive_bytes_max: usize,
}

/// An enabled SASL mechanism.
#[derive(Debug)]
pub struct SaslMechanism {
    /// The mechanism's name in SaslHandshake.
    pub name: &'static str,
    pub(super) verifier: CredentialVerifier,
    /// The credentials from `verdict.scram.users`, by user.
    pub(super) scram_users: BTreeMap<String, ScramCredential>,
    /// The interval after which clients must re-authenticate (`connections.max.reauth.ms`). `None`
    /// if they never have to.
    pub max_session_lifetime: Option<Duration>,
}

/// The way in which a mechanism verifies credentials.
#[derive(Debug)]
pub enum CredentialVerifier {
    /// PLAIN, with the configured users.
    Plain(PlainUsers),
    /// SCRAM, with credentials from the cluster metadata.
    Scram(ScramMechanism),
    /// OAUTHBEARER, with its token validator.
    Bearer(Arc<TokenValidator>),
}

const ENABLED: &str = "sasl.enabled.mechanisms";
const JAAS: &str = "sasl.jaas.config";
/// The login module whose options define the PLAIN users.
const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
const HANDLER: &str = "sasl.server.callback.handler.class";
const CLIENT_HANDLER: &str = "sasl.login.callback.handler.class";
const VALIDATING_HANDLER: &str = "OAuthBearerValidatorCallbackHandler";
const OAUTH_PACKAGE: &str = "org.apache.kafka.common.security.oauthbearer";
const UNSIGNED_HANDLER: &str = "OAuthBearerUnsecuredValidatorCallbackHandler";
/// The properties that ask for verified tokens. A handler counts if it lacks its prefix.
const VERIFICATION_PROPERTIES: [&str; 5] = [
    "sasl.oauthbearer.jwks.endpoint.url",
    "sasl.oauthbearer.expected.issuer",
    "sasl.oauthbearer.expected.audience",
    "sasl.oauthbearer.jwt.validator.class",
    HANDLER,
];
/// The JAAS options with which the handlers of Strimzi and Confluent verify tokens, and Kafka's property
/// in the wrong place.
const VERIFICATION_OPTIONS: [&str; 4] = [
    "oauth.jwks.endpoint.uri",
    "oauth.introspection.endpoint.uri",
    "publicKeyPath",
    VERIFICATION_PROPERTIES[0],
];

impl SaslConfig {
    /// Reads the configuration of a listener and appends any warnings to `warnings`.
    pub fn read(
        listener: &str,
        scope: &PropertyScope<'_>,
        warnings: &mut Vec<String>,
    ) -> Result<Self, Vec<InvalidConfig>> {
        let mut mechanisms = Vec::new();
        let mut errors = Vec::new();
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
            match SaslMechanism::read(name, listener, scope, warnings) {
                Ok(mechanism) => mechanisms.push(mechanism),
                Err(error) => errors.push(error),
            }
        }
        if mechanisms.is_empty() && errors.is_empty() {
            let reason = format!(
                "enables no supported mechanism for listener {listener}; set it to one or \
                     more of PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 and OAUTHBEARER"
            );
            errors.push(scope.invalid(ENABLED, reason));
        }
        let receive_bytes_max = scope.parsed("sasl.server.max.receive.size", 524_288_usize);
        match receive_bytes_max {
            Ok(receive_bytes_max) if errors.is_empty() => {
                Ok(Self { mechanisms, receive_bytes_max })
            }
            other => {
                errors.extend(other.err());
                Err(errors)
            }
        }
    }

    /// Returns the mechanism with exactly this name.
    pub fn mechanism(&self, name: &str) -> Option<&SaslMechanism> {
        self.mechanisms.iter().find(|mechanism| mechanism.name == name)
    }

    /// Returns whether any mechanism accepts unsigned tokens, which let a client claim any
    /// identity.
    pub fn accepts_unsigned_tokens(&self) -> bool {
        self.mechanisms.iter().any(|mechanism| match &mechanism.verifier {
            CredentialVerifier::Bearer(validator) => {
                matches!(**validator, TokenValidator::Unsigned(_))
            }
            _ => false,
        })
    }

    /// Reuses the JWKS keys that a previous configuration fetched from the same URL. Otherwise
    /// tokens would be rejected until the endpoint responds.
    pub fn reuse_keys(&self, previous: &Self) {
        if let (Some(keys), Some(previous)) = (self.remote_keys(), previous.remote_keys()) {
            keys.reuse(previous);
        }
    }

    /// Returns the JWKS source that must be refreshed in the background, if any mechanism has one.
    pub fn remote_keys(&self) -> Option<&JwksSource> {
        self.mechanisms.iter().find_map(|mechanism| match &mechanism.verifier {
            CredentialVerifier::Bearer(validator) => match &**validator {
                TokenValidator::Signed(signed) if signed.keys().is_remote() => Some(signed.keys()),
                _ => None,
            },
            _ => None,
        })
    }
}

impl SaslMechanism {
    fn read(
        name: &str,
        listener: &str,
        scope: &PropertyScope<'_>,
        warnings: &mut Vec<String>,
    ) -> Result<Self, InvalidConfig> {
        let scope = scope.for_mechanism(name);
        let (name, default_handler) = match name {
            "PLAIN" => ("PLAIN", "PlainServerCallbackHandler"),
            "SCRAM-SHA-256" => ("SCRAM-SHA-256", "ScramServerCallbackHandler"),
            "SCRAM-SHA-512" => ("SCRAM-SHA-512", "ScramServerCallbackHandler"),
            "OAUTHBEARER" => ("OAUTHBEARER", UNSIGNED_HANDLER),
            _ => {
                return Err(scope.invalid(
                    ENABLED,
                    format!(
                        "unsupported SASL mechanism `{name}`; use PLAIN, SCRAM-SHA-256, \
                         SCRAM-SHA-512 or OAUTHBEARER"
                    ),
                ));
            }
        };
        let module = login_module(name, listener, &scope)?;
        let verifier = match scope.own(HANDLER).map_or(default_handler, simple_class_name) {
            VALIDATING_HANDLER if name == "OAUTHBEARER" => {
                let validator = "sasl.oauthbearer.jwt.validator.class";
                let class = scope.get(validator).map_or("DefaultJwtValidator", simple_class_name);
                if !["BrokerJwtValidator", "DefaultJwtValidator"].contains(&class) {
                    let reason = format!(
                        "custom JWT validator class `{class}` is not supported; remove the \
                         property to use the built-in validator"
                    );
                    return Err(scope.invalid(validator, reason));
                }
                let options = properties(&module);
                let signed = JwtValidator::read(&scope, &options.for_listener(listener))?;
                CredentialVerifier::Bearer(Arc::new(TokenValidator::Signed(signed)))
            }
            other if other != default_handler => {
                let reason = format!(
                    "callback handler class `{other}` is not supported for this mechanism; \
                     remove the property to use the default handler"
                );
                return Err(scope.invalid_own(HANDLER, reason));
            }
            _ => match name {
                "PLAIN" if module.class != PLAIN_MODULE => {
                    // Apache Kafka would start and then reject every client.
                    let reason =
                        format!("must use the login module {PLAIN_MODULE} to define users");
                    return Err(scope.invalid_own(JAAS, reason));
                }
                "PLAIN" => CredentialVerifier::Plain(PlainUsers::of(&module)),
                "SCRAM-SHA-256" => CredentialVerifier::Scram(ScramMechanism::Sha256),
                "SCRAM-SHA-512" => CredentialVerifier::Scram(ScramMechanism::Sha512),
                _ => unsigned_verifier(listener, &scope, &module, warnings)?,
            },
        };
        let ms: i64 = scope.parsed("connections.max.reauth.ms", 0)?;
        let max_session_lifetime =
            u64::try_from(ms).ok().filter(|ms| *ms > 0).map(Duration::from_millis);
        let scram_users = match verifier {
            CredentialVerifier::Scram(mechanism) => scram_users(mechanism, &scope)?,
            _ => BTreeMap::new(),
        };
        Ok(Self { name, verifier, scram_users, max_session_lifetime })
    }
}

/// Derives the credentials of the users in `verdict.scram.users`.
fn scram_users(
    mechanism: ScramMechanism,
    scope: &PropertyScope<'_>,
) -> Result<BTreeMap<String, ScramCredential>, InvalidConfig> {
    let name = "verdict.scram.users";
    let Some(module) = scope.login_module(name)? else { return Ok(BTreeMap::new()) };
    let credential = |(user, password): (String, String)| {
        let salt = entropy().map_err(|error| scope.invalid(name, error.to_string()))?.to_be_bytes();
        Ok((
            user,
            ScramCredential::of_password(
                mechanism,
                &salt,
                &password,
                ScramMechanism::ITERATIONS_MIN,
            ),
        ))
    };
    PlainUsers::of(&module)
        .0
        .into_iter()
        .filter(|(_, password)| !password.is_empty())
        .map(credential)
        .collect()
}

/// Reads the JAAS login module of a mechanism on a listener.
fn login_module(
    mechanism: &str,
    listener: &str,
    scope: &PropertyScope<'_>,
) -> Result<JaasModule, InvalidConfig> {
    // As in Apache Kafka, the unprefixed property is ignored, because each listener and mechanism
    // has its own users.
    let module = if scope.own(JAAS).is_some() { scope.login_module(JAAS)? } else { None };
    module.ok_or_else(|| {
        let reason = format!(
            "is not set, but is required because {mechanism} is enabled on listener {listener}"
        );
        scope.invalid_own(JAAS, reason)
    })
}

fn unsigned_verifier(
    listener: &str,
    scope: &PropertyScope<'_>,
    module: &JaasModule,
    warnings: &mut Vec<String>,
) -> Result<CredentialVerifier, InvalidConfig> {
    check_unsigned_is_intended(listener, scope, module)?;
    warnings.push(format!(
        "listener {listener} accepts unsigned OAUTHBEARER tokens, so any \
         client can claim any identity; set {} to Kafka's \
         OAuthBearerValidatorCallbackHandler to verify them",
        scope.own_name(HANDLER)
    ));
    let unsigned = UnsecuredValidator::of(module);
    let unsigned = unsigned.map_err(|error| scope.invalid_own(JAAS, error.to_string()))?;
    Ok(CredentialVerifier::Bearer(Arc::new(TokenValidator::Unsigned(unsigned))))
}

/// Rejects a setting for the verification of tokens on a listener that would accept unsigned ones
/// only because it names no handler.
fn check_unsigned_is_intended(
    listener: &str,
    scope: &PropertyScope<'_>,
    module: &JaasModule,
) -> Result<(), InvalidConfig> {
    if scope.own(HANDLER).is_some() {
        return Ok(());
    }
    let property = VERIFICATION_PROPERTIES.into_iter().find_map(|name| {
        let set = scope.get(name).map(|value| (scope.name_of(name), value));
        let set = set.or_else(|| scope.misspelled(name).map(|(full, it)| (full.to_owned(), it)));
        set.filter(|(_, value)| !value.ends_with(UNSIGNED_HANDLER))
    });
    let misplaced = scope.get(CLIENT_HANDLER).filter(|it| it.ends_with(VALIDATING_HANDLER));
    let property = property.or(misplaced.map(|it| (scope.name_of(CLIENT_HANDLER), it)));
    let option = VERIFICATION_OPTIONS.into_iter().find(|name| module.options.contains_key(*name));
    let (name, subject) = match (property, option) {
        (Some((name, _)), _) => (name, String::new()),
        (None, Some(option)) => (scope.own_name(JAAS), format!("the option {option} ")),
        (None, None) => return Ok(()),
    };
    let reason = format!(
        "{subject}would have no effect, and listener {listener} would accept unsigned tokens; set {} \
         to {OAUTH_PACKAGE}.{VALIDATING_HANDLER} to verify tokens, or to \
         {OAUTH_PACKAGE}.internals.unsecured.{UNSIGNED_HANDLER} to accept unsigned ones",
        scope.own_name(HANDLER)
    );
    Err(InvalidConfig::new(&name, reason))
}

/// Returns the simple name of an Apache Kafka class. Other class names are returned unchanged.
fn simple_class_name(class: &str) -> &str {
    let bare = class.strip_prefix("org.apache.kafka.").and_then(|rest| rest.rsplit('.').next());
    bare.unwrap_or(class)
}

/// Converts the options of a login module to properties.
fn properties(module: &JaasModule) -> Properties {
    let mut properties = Properties::default();
    module.options.iter().for_each(|(name, value)| properties.set(name, value));
    properties
}
