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
use super::https::trusted_by_the_system;
use crate::config_error::Refusal;
use crate::properties::Scope;

const TRUSTSTORE: &str = "ssl.truststore.location";
const CHECK_OF_NAMES: &str = "ssl.endpoint.identification.algorithm";

/// Builds the TLS configuration from a client's properties.
pub fn client(scope: &Scope<'_>) -> Result<Arc<ClientConfig>, Refusal> {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let trusted = match config::trusted(scope)? {
        Some(source) => source.trusted()?,
        None => trusted_by_the_system(),
    };
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(trusted.iter().cloned());
    let signed =
        WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider))
            .build()
            .map_err(|error| scope.refuse(TRUSTSTORE, error.to_string()))?;
    let checks_names = !scope.is_set_to_nothing(CHECK_OF_NAMES);
    let servers = Servers { trusted, signed, checks_names };
    let builder = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&config::versions(scope, &mut Vec::new())?)
        .map_err(|error| scope.refuse("ssl.enabled.protocols", error.to_string()))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(servers));
    let shows_one =
        ["ssl.keystore.location", "ssl.keystore.key"].iter().any(|name| scope.get(name).is_some());
    let config = if shows_one {
        let source = config::identity("this client", scope)?;
        let one = source.identities()?.into_iter().next();
        let one = one.ok_or_else(|| source.refuse("the key store contains no private key"))?;
        builder
            .with_client_auth_cert(one.chain, one.key)
            .map_err(|error| source.refuse(error.to_string()))?
    } else {
        builder.with_no_client_auth()
    };
    Ok(Arc::new(config))
}

/// The verifier for server certificates. As in Java, a certificate that is in the trust store
/// itself is accepted.
#[derive(Debug)]
struct Servers {
    trusted: Vec<CertificateDer<'static>>,
    signed: Arc<WebPkiServerVerifier>,
    checks_names: bool,
}

impl ServerCertVerifier for Servers {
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
            self.signed.verify_server_cert(end_entity, intermediates, name, ocsp, now)
        };
        match checked {
            // The host name is verified last, so this error means that all other checks passed.
            Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) if !self.checks_names => Ok(ServerCertVerified::assertion()),
            checked => checked,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.signed.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.signed.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.signed.supported_verify_schemes()
    }
}
