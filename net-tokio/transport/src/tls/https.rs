//! A blocking HTTP(S) client for fetching JWKS documents.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use rustls::crypto::aws_lc_rs;
use rustls::pki_types::CertificateDer;
use ureq::Agent;
use ureq::tls::{Certificate, RootCerts, TlsConfig};

use super::config;
use crate::config_error::InvalidConfig;
use crate::properties::PropertyScope;

/// The timeout for a whole request.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum size of a response. A real JWKS document is much smaller.
const BYTES_MAX: u64 = 1024 * 1024;

/// The root certificates for verifying the server.
#[derive(Clone)]
pub(crate) struct TrustRoots(RootCerts);

impl std::fmt::Debug for TrustRoots {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("TrustRoots")
    }
}

impl TrustRoots {
    /// Loads the trust store from the `ssl.truststore.` properties, or the system's trust store if
    /// they are not set.
    pub(crate) fn read(scope: &PropertyScope<'_>) -> Result<Self, InvalidConfig> {
        let trusted = match config::trusted(scope)? {
            Some(source) => source.trusted()?,
            None => system_roots(),
        };
        let roots = trusted.iter().map(|one| Certificate::from_der(one).to_owned()).collect();
        Ok(Self(RootCerts::Specific(Arc::new(roots))))
    }
}

/// Returns the system's trusted CA certificates, which may be none.
pub(super) fn system_roots() -> Vec<CertificateDer<'static>> {
    rustls_native_certs::load_native_certs().certs
}

/// Sends a GET request and returns the response body.
pub(crate) fn get(url: &str, roots: &TrustRoots) -> io::Result<String> {
    let tls = TlsConfig::builder()
        .root_certs(roots.0.clone())
        .unversioned_rustls_crypto_provider(Arc::new(aws_lc_rs::default_provider()))
        .build();
    let agent: Agent =
        Agent::config_builder().tls_config(tls).timeout_global(Some(TIMEOUT)).build().into();
    let mut response = agent.get(url).call().map_err(io::Error::other)?;
    let body = response.body_mut().with_config().limit(BYTES_MAX).read_to_string();
    body.map_err(io::Error::other)
}
