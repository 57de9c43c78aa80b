//! Fetches what is at an HTTPS address, as keys for tokens are. Blocks its thread.

use std::sync::Arc;
use std::time::Duration;

use rustls::crypto::aws_lc_rs;
use rustls::pki_types::CertificateDer;
use ureq::Agent;
use ureq::tls::{Certificate, RootCerts, TlsConfig};

use super::config;
use crate::config_error::Refusal;
use crate::properties::Scope;

/// All that one answer may take.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Keys are small; whoever sends more sends something else.
const BYTES_MAX: u64 = 1024 * 1024;

/// Whose servers are trusted.
#[derive(Clone)]
pub(crate) struct Roots(RootCerts);

impl std::fmt::Debug for Roots {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Roots")
    }
}

impl Roots {
    /// Those of `ssl.truststore.` if it is set, or else the system's.
    pub(crate) fn read(scope: &Scope<'_>) -> Result<Self, Refusal> {
        let trusted = match config::trusted(scope)? {
            Some(source) => source.trusted()?,
            None => trusted_by_the_system(),
        };
        let roots = trusted.iter().map(|one| Certificate::from_der(one).to_owned()).collect();
        Ok(Self(RootCerts::Specific(Arc::new(roots))))
    }
}

/// Authorities that the system trusts; none where it has no list of them.
pub(super) fn trusted_by_the_system() -> Vec<CertificateDer<'static>> {
    rustls_native_certs::load_native_certs().certs
}

/// What is at an address.
pub(crate) fn get(url: &str, roots: &Roots) -> Result<String, String> {
    let tls = TlsConfig::builder()
        .root_certs(roots.0.clone())
        .unversioned_rustls_crypto_provider(Arc::new(aws_lc_rs::default_provider()))
        .build();
    let agent: Agent =
        Agent::config_builder().tls_config(tls).timeout_global(Some(TIMEOUT)).build().into();
    let mut answer = agent.get(url).call().map_err(|error| error.to_string())?;
    let body = answer.body_mut().with_config().limit(BYTES_MAX).read_to_string();
    body.map_err(|error| error.to_string())
}
