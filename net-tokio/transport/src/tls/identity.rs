//! What a listener shows to its clients: a certificate for each kind of key that it has.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use super::keystores::Identity;

/// All of them. A client gets the first that it can check, as from Java.
#[derive(Debug)]
pub(super) struct Identities(Vec<Arc<CertifiedKey>>);

impl Identities {
    pub(super) fn new(all: Vec<Identity>, provider: &CryptoProvider) -> Result<Self, String> {
        let certified = |Identity { key, chain }| {
            CertifiedKey::from_der(chain, key, provider)
                .map(Arc::new)
                .map_err(|error| format!("its private key cannot be used: {error}"))
        };
        let all: Vec<_> = all.into_iter().map(certified).collect::<Result<_, _>>()?;
        if all.is_empty() { Err("it has no private key".to_owned()) } else { Ok(Self(all)) }
    }

    /// All certificates, in DER.
    pub(super) fn certificates(&self) -> impl Iterator<Item = &[u8]> {
        self.0.iter().flat_map(|one| &one.cert).map(AsRef::as_ref)
    }
}

impl ResolvesServerCert for Identities {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let schemes = hello.signature_schemes();
        self.0.iter().find(|one| one.key.choose_scheme(schemes).is_some()).cloned()
    }
}
