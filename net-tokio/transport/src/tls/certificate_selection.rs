//! Selects the certificate that a listener presents. It may have one for each key type.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use super::error::KeyStoreError;
use super::keystores::KeyAndChain;

/// The certificates of a listener. As in Java, a client gets the first whose signature scheme it
/// supports.
#[derive(Debug)]
pub(super) struct CertificateResolver(Vec<Arc<CertifiedKey>>);

impl CertificateResolver {
    pub(super) fn new(
        all: Vec<KeyAndChain>,
        provider: &CryptoProvider,
    ) -> Result<Self, KeyStoreError> {
        let certified = |KeyAndChain { key, chain }| {
            CertifiedKey::from_der(chain, key, provider)
                .map(Arc::new)
                .map_err(KeyStoreError::UnusableKey)
        };
        let all: Vec<_> = all.into_iter().map(certified).collect::<Result<_, _>>()?;
        if all.is_empty() { Err(KeyStoreError::NoKey) } else { Ok(Self(all)) }
    }

    /// Returns all certificates in DER.
    pub(super) fn certificates(&self) -> impl Iterator<Item = &[u8]> {
        self.0.iter().flat_map(|one| &one.cert).map(AsRef::as_ref)
    }
}

impl ResolvesServerCert for CertificateResolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let schemes = hello.signature_schemes();
        self.0.iter().find(|one| one.key.choose_scheme(schemes).is_some()).cloned()
    }
}
