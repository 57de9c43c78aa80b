//! TLS for listeners, implemented with `rustls` and configured by Apache Kafka's `ssl.` properties.
//!
//! The cryptography provider is `aws-lc-rs`. `ring` would build in a third of the time, but it has
//! no post-quantum key exchange, and `rustls` has marked it as outdated for that reason.
//!
//! Certificates are reloaded when their files change ([`ListenerTls::refresh`]). Existing connections are
//! not affected.

mod certificate_selection;
mod client_verifier;
mod config;
mod connector;
mod distinguished_name;
mod error;
mod expiry;
mod https;
mod jks;
mod keystores;
mod pem;
mod store_source;
#[cfg(test)]
mod tests;
mod token_signature;

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustls::ServerConfig;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;

use self::certificate_selection::CertificateResolver;
use self::client_verifier::ClientVerifier;
use self::config::{ClientAuth, TlsProperties};
pub use self::connector::client;
pub(crate) use self::https::{TrustRoots, get};
use self::store_source::{FileStamp, StoreSource};
pub(crate) use self::token_signature::PublicKey;
use crate::config_error::InvalidConfig;
use crate::listeners::SecurityProtocol;
use crate::properties::PropertyScope;

/// The server side of a TLS connection.
pub type Encrypted = tokio_rustls::server::TlsStream<TcpStream>;

/// The TLS acceptor of one listener.
#[derive(Debug)]
pub struct ListenerTls {
    listener: String,
    properties: TlsProperties,
    current: Mutex<LoadedTlsConfig>,
}

#[derive(Clone, Debug)]
struct LoadedTlsConfig {
    config: Arc<ServerConfig>,
    /// The stamps of the key store and trust store when they were last read, even if they were
    /// invalid.
    stamps: [FileStamp; 2],
}

impl ListenerTls {
    /// Reads a listener's properties and loads its files. Appends any warnings to `warnings`.
    pub fn read(
        listener: &str,
        scope: &PropertyScope<'_>,
        protocol: SecurityProtocol,
        warnings: &mut Vec<String>,
    ) -> Result<Self, InvalidConfig> {
        let properties = TlsProperties::read(listener, scope, protocol, warnings)?;
        let stamps = stamps(&properties);
        let config = config(listener, &properties)?;
        let current = Mutex::new(LoadedTlsConfig { config, stamps });
        Ok(Self { listener: listener.to_owned(), properties, current })
    }

    /// Performs the TLS handshake. Returns the stream, and the subject of the client certificate if
    /// there is one.
    pub async fn accept(
        &self,
        stream: TcpStream,
    ) -> Result<(Encrypted, Option<String>), (io::Error, TcpStream)> {
        let config = Arc::clone(&self.current().config);
        let stream = TlsAcceptor::from(config).accept(stream).into_fallible().await?;
        let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        match certificate.map(|certificate| distinguished_name::subject(certificate)) {
            // A client that presents a certificate must never be treated as anonymous.
            Some(None) => {
                let error = io::Error::other("cannot parse the subject of the client certificate");
                Err((error, stream.into_inner().0))
            }
            subject => Ok((stream, subject.flatten())),
        }
    }

    /// Returns whether clients must present a certificate.
    pub fn requires_certificates(&self) -> bool {
        self.properties.client_auth == ClientAuth::Required
    }

    /// Reloads the files if they have changed. Keeps the current configuration if the new files are
    /// invalid.
    pub fn refresh(&self) {
        let stamps = stamps(&self.properties);
        if stamps == self.current().stamps {
            return;
        }
        let config = config(&self.listener, &self.properties);
        let mut current = self.current();
        current.stamps = stamps;
        match config {
            Ok(config) => {
                current.config = config;
                tracing::info!(listener = %self.listener, "reloaded TLS certificates");
            }
            Err(error) => tracing::error!(
                listener = %self.listener,
                %error,
                "failed to reload TLS certificates; keeping the previous ones"
            ),
        }
    }

    /// Logs a warning for each certificate that expires soon.
    pub fn warn_of_expiry(&self) {
        if let Ok(identities) = self.properties.identity.identities() {
            let chains = identities.iter().flat_map(|identity| &identity.chain);
            expiry::warn(&self.listener, chains.map(AsRef::as_ref));
        }
    }

    fn current(&self) -> MutexGuard<'_, LoadedTlsConfig> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The fuzz target for key store and trust store files.
pub(crate) fn fuzz(data: &[u8]) {
    keystores::fuzz(data);
}

fn stamps(properties: &TlsProperties) -> [FileStamp; 2] {
    [properties.identity.stamp(), properties.trusted.as_ref().and_then(StoreSource::stamp)]
}

/// Loads the files and builds the configuration for new connections.
fn config(listener: &str, properties: &TlsProperties) -> Result<Arc<ServerConfig>, InvalidConfig> {
    let provider = Arc::new(CryptoProvider {
        cipher_suites: properties.suites.clone(),
        ..aws_lc_rs::default_provider()
    });
    let identities = CertificateResolver::new(properties.identity.identities()?, &provider)
        .map_err(|reason| properties.identity.invalid(reason))?;
    expiry::warn(listener, identities.certificates());
    let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&properties.versions)
        .map_err(|error| InvalidConfig::new("ssl.cipher.suites", error.to_string()))?;
    let builder = if properties.client_auth == ClientAuth::None {
        builder.with_no_client_auth()
    } else {
        let is_required = properties.client_auth == ClientAuth::Required;
        let verifier = match &properties.trusted {
            Some(source) => ClientVerifier::new(source.trusted()?, is_required, &provider)
                .map_err(|reason| source.invalid(reason))?,
            None => ClientVerifier::new(https::system_roots(), is_required, &provider).map_err(
                |error| InvalidConfig::new("ssl.truststore.location", error.to_string()),
            )?,
        };
        builder.with_client_cert_verifier(Arc::new(verifier))
    };
    Ok(Arc::new(builder.with_cert_resolver(Arc::new(identities))))
}
