//! Selects the certificate that a listener presents. It may have one for each key type.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use super::error::KeyStoreError;
use super::keystores::KeyAndChain;
use super::trust;

/// Loads a key and checks that it belongs to its certificate. `CertifiedKey::from_der` does the
/// same, but rejects X.509 version 1.
pub(super) fn certified(
    KeyAndChain { key, chain }: KeyAndChain,
    provider: &CryptoProvider,
) -> Result<Arc<CertifiedKey>, KeyStoreError> {
    let key =
        provider.key_provider.load_private_key(key).map_err(|_| KeyStoreError::UnusableKey)?;
    let leaf = chain.first().ok_or(KeyStoreError::KeyWithoutCertificate)?;
    let leaf = trust::parse(leaf).map_err(|_| KeyStoreError::InvalidCertificate)?;
    if key.public_key().is_some_and(|public| public.as_ref() != leaf.public_key().raw) {
        return Err(KeyStoreError::KeyMismatch { subject: leaf.subject().to_string() });
    }
    Ok(Arc::new(CertifiedKey::new(chain, key)))
}

/// The certificates of a listener. As in Java, a client gets the first whose signature scheme it
/// supports.
#[derive(Debug)]
pub(super) struct CertificateResolver(Vec<Arc<CertifiedKey>>);

impl CertificateResolver {
    pub(super) fn new(
        all: Vec<KeyAndChain>,
        provider: &CryptoProvider,
    ) -> Result<Self, KeyStoreError> {
        let all: Vec<_> =
            all.into_iter().map(|one| certified(one, provider)).collect::<Result<_, _>>()?;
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
