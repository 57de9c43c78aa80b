//! What a listener's `ssl.` properties say.

use rustls::crypto::aws_lc_rs::ALL_CIPHER_SUITES;
use rustls::version::{TLS12, TLS13};
use rustls::{SupportedCipherSuite, SupportedProtocolVersion};

use super::keystores::Passwords;
use super::store_source::Source;
use crate::config_error::Refusal;
use crate::listeners::Protocol;
use crate::properties::Scope;

/// Whether clients show a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClientAuth {
    None,
    Requested,
    Required,
}

/// Everything that a TLS listener is told.
#[derive(Debug)]
pub(super) struct Wanted {
    /// The broker's key and certificates.
    pub(super) identity: Source,
    /// Who vouches for clients; `None` for whom the system trusts.
    pub(super) trusted: Option<Source>,
    pub(super) client_auth: ClientAuth,
    pub(super) versions: Vec<&'static SupportedProtocolVersion>,
    pub(super) suites: Vec<SupportedCipherSuite>,
}

const ENGINE: &str = "org.apache.kafka.common.security.ssl.DefaultSslEngineFactory";

impl Wanted {
    /// Reads them; what deserves a warning goes to `warnings`.
    pub(super) fn read(
        listener: &str,
        scope: &Scope<'_>,
        protocol: Protocol,
        warnings: &mut Vec<String>,
    ) -> Result<Self, Refusal> {
        if scope.get("ssl.engine.factory.class").is_some_and(|class| class != ENGINE) {
            let reason =
                "this class is not here: take the line out to have TLS as Apache Kafka has it";
            return Err(scope.refuse("ssl.engine.factory.class", reason));
        }
        Ok(Self {
            identity: identity(listener, scope)?,
            trusted: trusted(scope)?,
            client_auth: client_auth(scope, protocol, warnings),
            versions: versions(scope, warnings)?,
            suites: suites(scope, warnings)?,
        })
    }
}

fn is_pem(scope: &Scope<'_>, property: &str) -> Result<bool, Refusal> {
    match scope.get(property).unwrap_or("JKS").to_uppercase().as_str() {
        "PEM" => Ok(true),
        "JKS" | "PKCS12" => Ok(false),
        other => Err(scope.refuse(property, format!("`{other}` is none of PEM, PKCS12 and JKS"))),
    }
}

pub(super) fn identity(listener: &str, scope: &Scope<'_>) -> Result<Source, Refusal> {
    let (key, chain) = ("ssl.keystore.key", "ssl.keystore.certificate.chain");
    let (location, password) = ("ssl.keystore.location", "ssl.keystore.password");
    let is_pem = is_pem(scope, "ssl.keystore.type")?;
    let owned = |name| scope.get(name).map(str::to_owned);
    let passwords = Passwords { store: owned(password), key: owned("ssl.key.password") };
    match (scope.get(location), scope.get(key), scope.get(chain)) {
        (None, None, None) => {
            let reason = format!("is not set, and {listener} needs a key and a certificate");
            Err(scope.refuse(location, reason))
        }
        (Some(_), Some(_), _) => {
            Err(scope.refuse(key, format!("is set beside {location}: only one of them can hold")))
        }
        (_, Some(_), None) => Err(scope.refuse(chain, format!("is missing beside {key}"))),
        (_, None, Some(_)) => Err(scope.refuse(key, format!("is missing beside {chain}"))),
        (_, Some(_), Some(_)) if !is_pem => {
            Err(scope.refuse("ssl.keystore.type", format!("must be PEM where {key} is set")))
        }
        _ if is_pem && passwords.store.is_some() => {
            let reason = "belongs to no PEM text: the password of its key is ssl.key.password";
            Err(scope.refuse(password, reason))
        }
        (None, Some(key_text), Some(chain)) => {
            let text = format!("{key_text}\n{chain}");
            Ok(Source::text(scope.name_of(key), text, passwords))
        }
        (Some(path), ..) if is_pem || passwords.store.is_some() => {
            Ok(Source::file(scope.name_of(location), path, is_pem, passwords))
        }
        _ => Err(scope.refuse(password, format!("is missing beside {location}"))),
    }
}

pub(super) fn trusted(scope: &Scope<'_>) -> Result<Option<Source>, Refusal> {
    let (certificates, location) = ("ssl.truststore.certificates", "ssl.truststore.location");
    let password = "ssl.truststore.password";
    let is_pem = is_pem(scope, "ssl.truststore.type")?;
    let passwords = Passwords { store: scope.get(password).map(str::to_owned), key: None };
    match (scope.get(location), scope.get(certificates)) {
        (Some(_), Some(_)) => {
            let reason = format!("is set beside {location}: only one of them can hold");
            Err(scope.refuse(certificates, reason))
        }
        (None, Some(_)) if !is_pem => {
            let reason = format!("must be PEM where {certificates} is set");
            Err(scope.refuse("ssl.truststore.type", reason))
        }
        _ if is_pem && passwords.store.is_some() => {
            Err(scope.refuse(password, "belongs to no PEM text, which has none"))
        }
        (None, None) if passwords.store.is_some() => {
            Err(scope.refuse(password, format!("is set without {location}")))
        }
        (None, None) => Ok(None),
        (None, Some(text)) => {
            Ok(Some(Source::text(scope.name_of(certificates), text.to_owned(), passwords)))
        }
        (Some(path), None) => {
            Ok(Some(Source::file(scope.name_of(location), path, is_pem, passwords)))
        }
    }
}

/// Where clients log in by SASL, only the listener's own setting counts.
fn client_auth(scope: &Scope<'_>, protocol: Protocol, warnings: &mut Vec<String>) -> ClientAuth {
    let name = "ssl.client.auth";
    let set = scope.get(name);
    if protocol == Protocol::SaslSsl && scope.own(name).is_none() {
        if set.is_some_and(|set| !set.eq_ignore_ascii_case("none")) {
            warnings.push(format!(
                "{name}: holds for SSL listeners only; {} would for this SASL_SSL one",
                scope.own_name(name)
            ));
        }
        return ClientAuth::None;
    }
    match set.unwrap_or("none").to_lowercase().as_str() {
        "required" => ClientAuth::Required,
        "requested" => ClientAuth::Requested,
        "none" => ClientAuth::None,
        other => {
            let name = scope.name_of(name);
            warnings.push(format!("{name}: `{other}` is unknown, so no certificate is asked for"));
            ClientAuth::None
        }
    }
}

pub(super) fn versions(
    scope: &Scope<'_>,
    warnings: &mut Vec<String>,
) -> Result<Vec<&'static SupportedProtocolVersion>, Refusal> {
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
                warnings
                    .push(format!("{}: {word} is not safe, and not served", scope.name_of(name)));
            }
            _ => return Err(scope.refuse(name, format!("`{word}` is no version of TLS"))),
        }
    }
    if versions.is_empty() {
        return Err(scope.refuse(name, "has neither TLSv1.2 nor TLSv1.3"));
    }
    Ok(versions)
}

fn suites(
    scope: &Scope<'_>,
    warnings: &mut Vec<String>,
) -> Result<Vec<SupportedCipherSuite>, Refusal> {
    let name = "ssl.cipher.suites";
    if scope.get(name).is_none() {
        return Ok(ALL_CIPHER_SUITES.to_vec());
    }
    let (mut suites, mut unserved) = (Vec::new(), Vec::new());
    for word in scope.list(name) {
        match ALL_CIPHER_SUITES.iter().find(|suite| in_java(**suite) == word) {
            Some(suite) => suites.push(*suite),
            None => unserved.push(word),
        }
    }
    if suites.is_empty() {
        let served: Vec<String> = ALL_CIPHER_SUITES.iter().copied().map(in_java).collect();
        let reason = format!("has none that is served: {}", served.join(", "));
        return Err(scope.refuse(name, reason));
    }
    if !unserved.is_empty() {
        let name = scope.name_of(name);
        warnings.push(format!("{name}: not served: {}", unserved.join(", ")));
    }
    Ok(suites)
}

/// A cipher suite's name in Java.
fn in_java(suite: SupportedCipherSuite) -> String {
    let name = suite.suite().as_str().unwrap_or_default();
    name.replacen("TLS13_", "TLS_", 1)
}
