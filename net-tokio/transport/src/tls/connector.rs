//! TLS for outgoing connections, configured by the `ssl.` properties of Apache Kafka's clients.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};

use super::config;
use super::https::system_roots;
use crate::config_error::InvalidConfig;
use crate::properties::PropertyScope;

const TRUSTSTORE: &str = "ssl.truststore.location";
const ENDPOINT_IDENTIFICATION: &str = "ssl.endpoint.identification.algorithm";

/// Builds the TLS configuration from a client's properties.
pub fn client(scope: &PropertyScope<'_>) -> Result<Arc<ClientConfig>, InvalidConfig> {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let trusted = match config::trusted(scope)? {
        Some(source) => source.trusted()?,
        None => system_roots(),
    };
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(trusted.iter().cloned());
    let chain_verifier =
        WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider))
            .build()
            .map_err(|error| scope.invalid(TRUSTSTORE, error.to_string()))?;
    let verifies_hostname = !scope.is_set_to_empty(ENDPOINT_IDENTIFICATION);
    let verifier = ServerVerifier { trusted, chain_verifier, verifies_hostname };
    let builder = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&config::versions(scope, &mut Vec::new())?)
        .map_err(|error| scope.invalid("ssl.enabled.protocols", error.to_string()))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let has_key_store =
        ["ssl.keystore.location", "ssl.keystore.key"].iter().any(|name| scope.get(name).is_some());
    let config = if has_key_store {
        let source = config::identity("this client", scope)?;
        let identity = source.identities()?.into_iter().next();
        let identity =
            identity.ok_or_else(|| source.invalid("the key store contains no private key"))?;
        builder
            .with_client_auth_cert(identity.chain, identity.key)
            .map_err(|error| source.invalid(error))?
    } else {
        builder.with_no_client_auth()
    };
    Ok(Arc::new(config))
}

/// The verifier for server certificates. As in Java, a certificate that is in the trust store
/// itself is accepted.
#[derive(Debug)]
struct ServerVerifier {
    trusted: Vec<CertificateDer<'static>>,
    chain_verifier: Arc<WebPkiServerVerifier>,
    verifies_hostname: bool,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let is_trusted_itself = self.trusted.iter().any(|trusted| trusted == end_entity);
        let checked = if is_trusted_itself {
            verify_server_name(&ParsedCertificate::try_from(end_entity)?, name)
                .map(|()| ServerCertVerified::assertion())
        } else {
            self.chain_verifier.verify_server_cert(end_entity, intermediates, name, ocsp, now)
        };
        match checked {
            // The host name is verified last, so this error means that all other checks passed.
            Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) if !self.verifies_hostname => Ok(ServerCertVerified::assertion()),
            checked => checked,
        }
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
