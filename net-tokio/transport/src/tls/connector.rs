//! TLS for outgoing connections, configured by the `ssl.` properties of Apache Kafka's clients.

use std::sync::Arc;

use rustls::ClientConfig;
use rustls::crypto::aws_lc_rs;
use rustls::sign::SingleCertAndKey;

use super::certificate_selection::certified;
use super::verifiers::ServerVerifier;
use super::{config, trust_store};
use crate::config_error::InvalidConfig;
use crate::properties::PropertyScope;

const ENDPOINT_IDENTIFICATION: &str = "ssl.endpoint.identification.algorithm";

/// Builds the TLS configuration from a client's properties.
pub fn client(scope: &PropertyScope<'_>) -> Result<Arc<ClientConfig>, InvalidConfig> {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let trusted = trust_store(config::trusted(scope)?.as_ref())?;
    let verifies_hostname = !scope.is_set_to_empty(ENDPOINT_IDENTIFICATION);
    let verifier = ServerVerifier { trusted, verifies_hostname };
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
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
        let key = certified(identity, &provider).map_err(|error| source.invalid(error))?;
        builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key)))
    } else {
        builder.with_no_client_auth()
    };
    Ok(Arc::new(config))
}
