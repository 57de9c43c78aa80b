//! TLS for listeners, implemented with `rustls` and configured by Apache Kafka's `ssl.` properties.
//!
//! The cryptography provider is `aws-lc-rs`. `ring` would build in a third of the time, but it has
//! no post-quantum key exchange, and `rustls` has marked it as outdated for that reason.
//!
//! Certificates are reloaded when their files change ([`Tls::refresh`]). Existing connections are
//! not affected.

mod client_verifier;
mod config;
mod connector;
mod distinguished_name;
mod expiry;
mod https;
mod identity;
mod jks;
mod keystores;
mod pem;
mod signature;
mod store_source;
#[cfg(test)]
mod tests;

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustls::ServerConfig;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;

use self::client_verifier::Clients;
use self::config::{ClientAuth, Wanted};
pub use self::connector::client;
pub(crate) use self::https::{Roots, get};
use self::identity::Identities;
pub(crate) use self::signature::PublicKey;
use self::store_source::{Source, Stamp};
use crate::config_error::Refusal;
use crate::listeners::Protocol;
use crate::properties::Scope;

/// The server side of a TLS connection.
pub type Encrypted = tokio_rustls::server::TlsStream<TcpStream>;

/// The TLS acceptor of one listener.
#[derive(Debug)]
pub struct Tls {
    listener: String,
    wanted: Wanted,
    current: Mutex<Current>,
}

#[derive(Clone, Debug)]
struct Current {
    config: Arc<ServerConfig>,
    /// The stamps of the key store and trust store when they were last read, even if they were
    /// invalid.
    stamps: [Stamp; 2],
}

impl Tls {
    /// Reads a listener's properties and loads its files. Appends any warnings to `warnings`.
    pub fn read(
        listener: &str,
        scope: &Scope<'_>,
        protocol: Protocol,
        warnings: &mut Vec<String>,
    ) -> Result<Self, Refusal> {
        let wanted = Wanted::read(listener, scope, protocol, warnings)?;
        let stamps = stamps(&wanted);
        let config = config(listener, &wanted)?;
        let current = Mutex::new(Current { config, stamps });
        Ok(Self { listener: listener.to_owned(), wanted, current })
    }

    /// Performs the TLS handshake. Returns the stream, and the subject of the client certificate if
    /// there is one.
    pub async fn accept(
        &self,
        stream: TcpStream,
    ) -> Result<(Encrypted, Option<String>), (io::Error, TcpStream)> {
        let config = Arc::clone(&self.current().config);
        let stream = TlsAcceptor::from(config).accept(stream).into_fallible().await?;
        let own = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        match own.map(|own| distinguished_name::subject(own)) {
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
        self.wanted.client_auth == ClientAuth::Required
    }

    /// Reloads the files if they have changed. Keeps the current configuration if the new files are
    /// invalid.
    pub fn refresh(&self) {
        let stamps = stamps(&self.wanted);
        if stamps == self.current().stamps {
            return;
        }
        let config = config(&self.listener, &self.wanted);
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
        if let Ok(identities) = self.wanted.identity.identities() {
            let chains = identities.iter().flat_map(|identity| &identity.chain);
            expiry::warn(&self.listener, chains.map(AsRef::as_ref));
        }
    }

    fn current(&self) -> MutexGuard<'_, Current> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The fuzz target for key store and trust store files.
pub(crate) fn fuzz(data: &[u8]) {
    keystores::fuzz(data);
}

fn stamps(wanted: &Wanted) -> [Stamp; 2] {
    [wanted.identity.stamp(), wanted.trusted.as_ref().and_then(Source::stamp)]
}

/// Loads the files and builds the configuration for new connections.
fn config(listener: &str, wanted: &Wanted) -> Result<Arc<ServerConfig>, Refusal> {
    let provider = Arc::new(CryptoProvider {
        cipher_suites: wanted.suites.clone(),
        ..aws_lc_rs::default_provider()
    });
    let identities = Identities::new(wanted.identity.identities()?, &provider)
        .map_err(|reason| wanted.identity.refuse(reason))?;
    expiry::warn(listener, identities.certificates());
    let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&wanted.versions)
        .map_err(|error| Refusal::new("ssl.cipher.suites", error.to_string()))?;
    let builder = if wanted.client_auth == ClientAuth::None {
        builder.with_no_client_auth()
    } else {
        let is_required = wanted.client_auth == ClientAuth::Required;
        let clients = match &wanted.trusted {
            Some(source) => Clients::new(source.trusted()?, is_required, &provider)
                .map_err(|reason| source.refuse(reason))?,
            None => Clients::new(https::trusted_by_the_system(), is_required, &provider)
                .map_err(|reason| Refusal::new("ssl.truststore.location", reason))?,
        };
        builder.with_client_cert_verifier(Arc::new(clients))
    };
    Ok(Arc::new(builder.with_cert_resolver(Arc::new(identities))))
}
