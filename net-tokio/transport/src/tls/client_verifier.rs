//! Verifies client certificates. A certificate is accepted if a trusted CA signed it or if it is in
//! the trust store itself.
//!
//! The second case follows Java: a self-signed client certificate in the trust store is accepted
//! even if it is marked as a CA.

use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};
use x509_parser::prelude::{FromDer, X509Certificate};

use super::error::KeyStoreError;

/// The verifier for client certificates.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    trusted: Vec<CertificateDer<'static>>,
    chain_verifier: Arc<dyn ClientCertVerifier>,
}

impl ClientVerifier {
    /// Creates a verifier that trusts these certificates. If `is_required`, clients without a
    /// certificate are rejected.
    pub(super) fn new(
        trusted: Vec<CertificateDer<'static>>,
        is_required: bool,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Self, KeyStoreError> {
        let mut roots = RootCertStore::empty();
        for certificate in &trusted {
            roots.add(certificate.clone()).map_err(KeyStoreError::InvalidTrustedCertificate)?;
        }
        let builder =
            WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(provider));
        let builder = if is_required { builder } else { builder.allow_unauthenticated() };
        let chain_verifier = builder.build().map_err(|_| KeyStoreError::NoTrustedCertificate)?;
        Ok(Self { trusted, chain_verifier })
    }
}

/// Rejects a certificate whose key may not sign the handshake. The chain verifier ignores `keyUsage`.
fn check_key_usage(certificate: &[u8]) -> Result<(), Error> {
    let (_, certificate) =
        X509Certificate::from_der(certificate).map_err(|_| CertificateError::BadEncoding)?;
    match certificate.key_usage().map_err(|_| CertificateError::BadEncoding)? {
        Some(usage) if !usage.value.digital_signature() => Err(Error::General(format!(
            "the keyUsage of the client certificate for {} lacks digitalSignature; issue it again with that usage",
            certificate.subject()
        ))),
        _ => Ok(()),
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.chain_verifier.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.chain_verifier.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if self.trusted.iter().any(|trusted| trusted == end_entity) {
            return Ok(ClientCertVerified::assertion());
        }
        let verified = self.chain_verifier.verify_client_cert(end_entity, intermediates, now)?;
        check_key_usage(end_entity)?;
        Ok(verified)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chain_verifier.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chain_verifier.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chain_verifier.supported_verify_schemes()
    }
}
