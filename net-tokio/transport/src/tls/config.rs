//! Reads and validates the `ssl.` properties of a listener.

use rustls::crypto::aws_lc_rs::ALL_CIPHER_SUITES;
use rustls::version::{TLS12, TLS13};
use rustls::{SupportedCipherSuite, SupportedProtocolVersion};

use super::keystores::StorePasswords;
use super::store_source::StoreSource;
use crate::config_error::InvalidConfig;
use crate::listeners::SecurityProtocol;
use crate::properties::PropertyScope;

/// The value of `ssl.client.auth`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClientAuth {
    None,
    Requested,
    Required,
}

/// The TLS properties of a listener.
#[derive(Debug)]
pub(super) struct TlsProperties {
    /// The key store with the broker's private key and certificates.
    pub(super) identity: StoreSource,
    /// The trust store for client certificates. `None` selects the system's trust store.
    pub(super) trusted: Option<StoreSource>,
    pub(super) client_auth: ClientAuth,
    pub(super) versions: Vec<&'static SupportedProtocolVersion>,
    pub(super) suites: Vec<SupportedCipherSuite>,
}

const ENGINE: &str = "org.apache.kafka.common.security.ssl.DefaultSslEngineFactory";
const TRUST_MANAGER: &str = "ssl.trustmanager.algorithm";
/// The names that JVMs have for the standard validation of certificates.
const TRUST_MANAGERS: [&str; 7] =
    ["PKIX", "SunPKIX", "IbmPKIX", "X509", "X.509", "SunX509", "IbmX509"];

impl TlsProperties {
    /// Reads the properties and appends any warnings to `warnings`.
    pub(super) fn read(
        listener: &str,
        scope: &PropertyScope<'_>,
        protocol: SecurityProtocol,
        warnings: &mut Vec<String>,
    ) -> Result<Self, InvalidConfig> {
        if scope.get("ssl.engine.factory.class").is_some_and(|class| class != ENGINE) {
            let reason = "custom SSL engine factories are not supported; remove the property to use \
                     the default";
            return Err(scope.invalid("ssl.engine.factory.class", reason));
        }
        let is_standard = |name| TRUST_MANAGERS.iter().any(|it| it.eq_ignore_ascii_case(name));
        if !scope.get(TRUST_MANAGER).is_none_or(is_standard) {
            let reason = "custom trust managers are not supported; remove the property to validate \
                          certificates with PKIX";
            return Err(scope.invalid(TRUST_MANAGER, reason));
        }
        Ok(Self {
            identity: identity(listener, scope)?,
            trusted: trusted(scope)?,
            client_auth: client_auth(scope, protocol, warnings)?,
            versions: versions(scope, warnings)?,
            suites: suites(scope, warnings)?,
        })
    }
}

fn is_pem(scope: &PropertyScope<'_>, property: &str) -> Result<bool, InvalidConfig> {
    match scope.get(property).unwrap_or("JKS").to_uppercase().as_str() {
        "PEM" => Ok(true),
        "JKS" | "PKCS12" => Ok(false),
        other => Err(scope.invalid(
            property,
            format!("unsupported store type `{other}`; use PEM, PKCS12 or JKS"),
        )),
    }
}

pub(super) fn identity(
    listener: &str,
    scope: &PropertyScope<'_>,
) -> Result<StoreSource, InvalidConfig> {
    let key = "ssl.keystore.key";
    let chain = "ssl.keystore.certificate.chain";
    let location = "ssl.keystore.location";
    let password = "ssl.keystore.password";
    let is_pem = is_pem(scope, "ssl.keystore.type")?;
    let owned = |name| scope.secret(name).map(|secret| secret.map(str::to_owned));
    let passwords = StorePasswords { store: owned(password)?, key: owned("ssl.key.password")? };
    match (scope.get(location), scope.secret(key)?, scope.get(chain)) {
        (None, None, None) => {
            let reason =
                format!("is not set, but {listener} needs a private key and a certificate for TLS");
            Err(scope.invalid(location, reason))
        }
        (Some(_), Some(_), _) => Err(scope
            .invalid(key, format!("cannot be set together with {location}; remove one of them"))),
        (_, Some(_), None) => Err(scope.invalid(chain, format!("is required when {key} is set"))),
        (_, None, Some(_)) => Err(scope.invalid(key, format!("is required when {chain} is set"))),
        (_, Some(_), Some(_)) if !is_pem => {
            Err(scope.invalid("ssl.keystore.type", format!("must be PEM when {key} is set")))
        }
        _ if is_pem && passwords.store.is_some() => {
            let reason = "cannot be used with a PEM key store; set ssl.key.password if the key is \
                 encrypted";
            Err(scope.invalid(password, reason))
        }
        (None, Some(key_text), Some(chain)) => {
            let text = format!("{key_text}\n{chain}");
            Ok(StoreSource::text(scope.name_of(key), text, passwords))
        }
        (Some(path), ..) if is_pem || passwords.store.is_some() => {
            Ok(StoreSource::file(scope.name_of(location), path, is_pem, passwords))
        }
        _ => Err(scope.invalid(password, format!("is required when {location} is set"))),
    }
}

pub(super) fn trusted(scope: &PropertyScope<'_>) -> Result<Option<StoreSource>, InvalidConfig> {
    let certificates = "ssl.truststore.certificates";
    let location = "ssl.truststore.location";
    let password = "ssl.truststore.password";
    let is_pem = is_pem(scope, "ssl.truststore.type")?;
    let passwords = StorePasswords { store: scope.secret(password)?.map(str::to_owned), key: None };
    match (scope.get(location), scope.get(certificates)) {
        (Some(_), Some(_)) => {
            let reason = format!("cannot be set together with {location}; remove one of them");
            Err(scope.invalid(certificates, reason))
        }
        (None, Some(_)) if !is_pem => {
            let reason = format!("must be PEM when {certificates} is set");
            Err(scope.invalid("ssl.truststore.type", reason))
        }
        _ if is_pem && passwords.store.is_some() => {
            Err(scope
                .invalid(password, "cannot be used with a PEM trust store, which has no password"))
        }
        (None, None) if passwords.store.is_some() => {
            Err(scope.invalid(password, format!("is set, but {location} is not")))
        }
        (None, None) => Ok(None),
        (None, Some(text)) => {
            Ok(Some(StoreSource::text(scope.name_of(certificates), text.to_owned(), passwords)))
        }
        (Some(path), None) => {
            Ok(Some(StoreSource::file(scope.name_of(location), path, is_pem, passwords)))
        }
    }
}

/// Reads `ssl.client.auth`. On a SASL_SSL listener, only the listener-prefixed property applies.
fn client_auth(
    scope: &PropertyScope<'_>,
    protocol: SecurityProtocol,
    warnings: &mut Vec<String>,
) -> Result<ClientAuth, InvalidConfig> {
    let name = "ssl.client.auth";
    let set = scope.get(name);
    if protocol == SecurityProtocol::SaslSsl && scope.own(name).is_none() {
        if set.is_some_and(|set| !set.eq_ignore_ascii_case("none")) {
            warnings.push(format!(
                "{name}: applies only to SSL listeners; set {} to enable it on this \
                     SASL_SSL listener",
                scope.own_name(name)
            ));
        }
        return Ok(ClientAuth::None);
    }
    match set.unwrap_or("none").to_lowercase().as_str() {
        "required" => Ok(ClientAuth::Required),
        "requested" => Ok(ClientAuth::Requested),
        "none" => Ok(ClientAuth::None),
        other => {
            let reason = format!("unknown value `{other}`; use required, requested or none");
            Err(scope.invalid(name, reason))
        }
    }
}

pub(super) fn versions(
    scope: &PropertyScope<'_>,
    warnings: &mut Vec<String>,
) -> Result<Vec<&'static SupportedProtocolVersion>, InvalidConfig> {
    let name = "ssl.enabled.protocols";
    if scope.get(name).is_none() {
        return Ok(vec![&TLS12, &TLS13]);
    }
    let mut versions = Vec::new();
    for word in scope.list(name) {
        match word {
            "TLSv1.2" => versions.push(&TLS12),
            "TLSv1.3" => versions.push(&TLS13),
            "TLSv1" | "TLSv1.1" | "SSLv3" | "SSLv2Hello" => {
                warnings.push(format!(
                    "{}: {word} is insecure and is not enabled",
                    scope.name_of(name)
                ));
            }
            _ => return Err(scope.invalid(name, format!("unknown TLS version `{word}`"))),
        }
    }
    if versions.is_empty() {
        return Err(scope.invalid(name, "must include TLSv1.2 or TLSv1.3"));
    }
    Ok(versions)
}

fn suites(
    scope: &PropertyScope<'_>,
    warnings: &mut Vec<String>,
) -> Result<Vec<SupportedCipherSuite>, InvalidConfig> {
    let name = "ssl.cipher.suites";
    if scope.get(name).is_none() {
        return Ok(ALL_CIPHER_SUITES.to_vec());
    }
    let mut suites = Vec::new();
    let mut unsupported = Vec::new();
    for word in scope.list(name) {
        match ALL_CIPHER_SUITES.iter().find(|suite| java_name(**suite) == word) {
            Some(suite) => suites.push(*suite),
            None => unsupported.push(word),
        }
    }
    if suites.is_empty() {
        let supported: Vec<String> = ALL_CIPHER_SUITES.iter().copied().map(java_name).collect();
        let reason = format!(
            "contains no supported cipher suite; the supported suites are: {}",
            supported.join(", ")
        );
        return Err(scope.invalid(name, reason));
    }
    if !unsupported.is_empty() {
        let name = scope.name_of(name);
        warnings.push(format!(
            "{name}: ignoring unsupported cipher suites: {}",
            unsupported.join(", ")
        ));
    }
    Ok(suites)
}

/// Returns the Java name of a cipher suite.
fn java_name(suite: SupportedCipherSuite) -> String {
    let name = suite.suite().as_str().unwrap_or_default();
    name.replacen("TLS13_", "TLS_", 1)
}
