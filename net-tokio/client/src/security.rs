//! The TLS and SASL configuration of a client, read from the properties file that Apache Kafka's
//! tools take as `--command-config`.

use std::path::Path;
use std::sync::Arc;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::{SaslAuthenticateRequestData, SaslHandshakeRequestData};
#[cfg(not(madsim))]
use rustls::ClientConfig;
use tokio::net::TcpStream;
use verdict_core::wire::{Request, Response};
use verdict_transport::config_error::InvalidConfig;
use verdict_transport::listeners::SecurityProtocol;
use verdict_transport::properties::Properties;
use verdict_transport::tls;
#[cfg(madsim)]
use verdict_transport::tls::ClientConfig;

use crate::client_properties;
use crate::sasl::{ClientExchange, SaslClientError, SaslCredentials};

const PROTOCOL: &str = "security.protocol";

/// The TLS and SASL configuration of a client. Both are optional.
#[derive(Clone, Default)]
pub struct ClientSecurity {
    /// The TLS configuration, if the connection is encrypted.
    pub tls: Option<Arc<ClientConfig>>,
    /// The SASL credentials, if the client authenticates.
    pub login: Option<SaslCredentials>,
}

impl std::fmt::Debug for ClientSecurity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let login = self.login.as_ref().map(SaslCredentials::mechanism);
        f.debug_struct("ClientSecurity")
            .field("tls", &self.tls.is_some())
            .field("login", &login)
            .finish()
    }
}

/// Produces the sequence of requests for SASL authentication, without performing I/O.
pub struct SaslClientAuthenticator {
    next_request: Option<(i16, Request)>,
    first: Vec<u8>,
    exchange: Option<ClientExchange>,
}

impl SaslClientAuthenticator {
    /// Starts a SASL handshake with these credentials.
    pub fn begin(login: &SaslCredentials) -> std::io::Result<Self> {
        let (first, exchange) = login.begin()?;
        let mechanism = KafkaString::from_static(login.mechanism());
        let handshake = SaslHandshakeRequestData { mechanism, ..Default::default() };
        let next = Some((1, Request::SaslHandshake(handshake)));
        Ok(Self { next_request: next, first, exchange: Some(exchange) })
    }

    /// Returns the next request and its version, or `None` once the client is authenticated.
    pub const fn next_request(&mut self) -> Option<(i16, Request)> {
        self.next_request.take()
    }

    /// Handles the response to the last request.
    pub fn on_response(&mut self, response: &Response) -> Result<(), SaslClientError> {
        let token = match response {
            Response::SaslHandshake(response) if response.error_code == 0 => {
                Some(std::mem::take(&mut self.first))
            }
            Response::SaslHandshake(response) => {
                let supported = response.mechanisms.iter().map(|name| name.as_str().to_owned());
                return Err(SaslClientError::UnsupportedMechanism(supported.collect()));
            }
            Response::SaslAuthenticate(response) if response.error_code == 0 => {
                let exchange =
                    self.exchange.take().ok_or(SaslClientError::ResponseAfterCompletion)?;
                exchange.respond(&response.auth_bytes)?.map(|(token, exchange)| {
                    self.exchange = Some(exchange);
                    token
                })
            }
            Response::SaslAuthenticate(response) => {
                let message = response.error_message.as_ref();
                return Err(SaslClientError::Rejected(
                    message.map(|text| text.as_str().to_owned()),
                ));
            }
            _ => return Err(SaslClientError::UnexpectedResponse),
        };
        self.next_request = token.map(|token| {
            let token =
                SaslAuthenticateRequestData { auth_bytes: token.into(), ..Default::default() };
            (2, Request::SaslAuthenticate(token))
        });
        Ok(())
    }
}

impl ClientSecurity {
    /// Performs the TLS handshake with the broker at `address`, if TLS is configured.
    #[cfg(not(madsim))]
    pub(super) async fn encrypt(
        &self,
        stream: TcpStream,
        address: &str,
    ) -> std::io::Result<Box<dyn super::ClientStream>> {
        use rustls::pki_types::ServerName;
        use tokio_rustls::TlsConnector;
        use verdict_transport::listeners::host_and_port;

        let Some(config) = &self.tls else { return Ok(Box::new(stream)) };
        let (host, _) = host_and_port(address).map_err(std::io::Error::other)?;
        let name = ServerName::try_from(host);
        let name = name.map_err(std::io::Error::other)?;
        Ok(Box::new(
            TlsConnector::from(Arc::clone(config))
                .connect(name, stream)
                .await
                .map_err(tls::explain)?,
        ))
    }

    /// Returns the stream unchanged, because TLS cannot be configured in `madsim` builds.
    #[cfg(madsim)]
    pub(super) async fn encrypt(
        &self,
        stream: TcpStream,
        _address: &str,
    ) -> std::io::Result<Box<dyn super::ClientStream>> {
        Ok(Box::new(stream))
    }

    /// Reads a client properties file. Properties that are unrelated to security are ignored.
    ///
    /// # Errors
    /// Fails if the file cannot be read or a security property is invalid.
    pub fn read(file: &Path) -> Result<Self, String> {
        Self::of(&client_properties::read_file(file)?)
            .map_err(|error| format!("invalid configuration in {}: {error}", file.display()))
    }

    /// Applies the security properties of Kafka's Java client or of librdkafka.
    ///
    /// # Errors
    /// Fails if one of them is invalid.
    pub fn of(properties: &Properties) -> Result<Self, String> {
        Self::from_properties(&client_properties::with_java_names(properties)?)
            .map_err(|error| error.to_string())
    }

    fn from_properties(properties: &Properties) -> Result<Self, InvalidConfig> {
        let scope = properties.for_listener("client");
        let name = scope.get(PROTOCOL).unwrap_or("PLAINTEXT").to_uppercase();
        let protocol = SecurityProtocol::read(&name).ok_or_else(|| {
            scope.invalid(
                PROTOCOL,
                format!(
                    "unknown security protocol `{name}`; use PLAINTEXT, SSL, SASL_PLAINTEXT or \
                     SASL_SSL"
                ),
            )
        })?;
        Ok(Self {
            tls: protocol.is_encrypted().then(|| tls::client(&scope)).transpose()?,
            login: protocol.has_sasl().then(|| SaslCredentials::read(&scope)).transpose()?,
        })
    }
}
