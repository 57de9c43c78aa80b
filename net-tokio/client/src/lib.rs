//! A low-level Kafka client. A [`Client`] has one connection and one request in flight, and never
//! retries.
//!
//! It is used by the torture, benchmark and migration commands, between brokers, and in tests. It
//! encodes record batches itself ([`batch`]) and decodes them with the oracles' parser, so that its
//! checks are independent of the core's implementation.
//!
//! This crate is internal to Verdict, and can change in any release.

#[doc(hidden)]
pub mod assignments;
pub mod batch;
pub mod client_properties;
mod cluster_client;
mod connect;
#[cfg(not(madsim))]
pub mod consumer;
mod fetch;
mod group_member;
pub mod history_recorder;
mod partitioner;
mod producer;
#[cfg(not(madsim))]
pub mod records;
pub mod routing;
mod sasl;
mod security;
pub mod workload;

use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use kacrab_protocol::generated::{ErrorCode, ProduceRequestData};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use verdict_core::wire::{Request, Response, WireError, client};
use verdict_transport::framing::{FrameError, FrameReader};

pub(crate) use self::cluster_client::ClusterClient;
pub use self::fetch::{FetchPosition, next_offset};
pub use self::partitioner::partition_for_key;
pub use self::producer::{Producer, ProducerOptions, TxnProtocol};
pub use self::sasl::{SaslClientError, SaslCredentials};
pub use self::security::{ClientSecurity, SaslClientAuthenticator};

/// The timeout for connecting, and the default timeout for a request.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum size of a response.
const RESPONSE_MAX_BYTES: usize = 100 * 1024 * 1024;
/// The maximum number of attempts for a request that fails with a retriable error.
const ATTEMPTS_MAX: usize = 500;
/// The backoff between attempts.
const RETRY_BACKOFF: Duration = Duration::from_millis(20);

const PRODUCE: i16 = 0;

/// The failure of a request.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The connection failed. The outcome of the request is unknown.
    #[error("{0}")]
    Io(#[from] std::io::Error),
    /// The broker closed the connection. The outcome of the request is unknown.
    #[error("the broker closed the connection")]
    Closed,
    /// The request timed out. Its outcome is unknown.
    #[error("the request timed out")]
    Timeout,
    /// The response is malformed or unexpected, or authentication failed.
    #[error("{0}")]
    Protocol(String),
    /// The broker returned an error code.
    #[error("the broker returned error {0:?}")]
    Refused(ErrorCode),
}

impl From<FrameError> for ClientError {
    fn from(error: FrameError) -> Self {
        match error {
            FrameError::Io(error) => Self::Io(verdict_transport::tls::explain(error)),
            FrameError::Truncated => Self::Closed,
            FrameError::Length { .. } => Self::Protocol(error.to_string()),
        }
    }
}

impl From<WireError> for ClientError {
    fn from(error: WireError) -> Self {
        Self::Protocol(error.to_string())
    }
}

/// Converts an error code to a result.
pub fn check(code: i16) -> Result<(), ClientError> {
    if code == 0 { Ok(()) } else { Err(ClientError::Refused(ErrorCode::from(code))) }
}

/// Returns whether the request had no effect and may succeed if it is retried.
fn is_retriable(error: &ClientError) -> bool {
    use ErrorCode::{
        ConcurrentTransactions, CoordinatorLoadInProgress, CoordinatorNotAvailable,
        LeaderNotAvailable, NotCoordinator, NotEnoughReplicas, NotLeaderOrFollower,
        UnknownTopicOrPartition,
    };
    matches!(
        error,
        ClientError::Refused(
            ConcurrentTransactions
                | CoordinatorLoadInProgress
                | CoordinatorNotAvailable
                | LeaderNotAvailable
                | NotCoordinator
                // Produce returns this when the leader cannot reach the transaction coordinator.
                | NotEnoughReplicas
                | NotLeaderOrFollower
                | UnknownTopicOrPartition
        )
    )
}

/// The byte stream of a connection.
trait ClientStream: AsyncRead + AsyncWrite + Unpin + Send {}
impl<S: AsyncRead + AsyncWrite + Unpin + Send> ClientStream for S {}

/// A connection to a broker.
pub struct Client {
    stream: Box<dyn ClientStream>,
    frames: FrameReader,
    client_id: String,
    correlation_id: i32,
    /// The request timeout, after which the outcome is unknown.
    request_timeout: Duration,
}

impl Client {
    /// Connects without TLS or SASL.
    ///
    /// # Errors
    /// Fails if the connection is refused or times out.
    pub async fn connect(address: &str, client_id: &str) -> Result<Self, ClientError> {
        let stream = tokio::time::timeout(CALL_TIMEOUT, connect::connect(address))
            .await
            .map_err(|_| ClientError::Timeout)??;
        Ok(Self::from_stream(Box::new(stream), client_id))
    }

    /// Connects with the given TLS and SASL configuration.
    ///
    /// # Errors
    /// As for [`Self::connect`], and if the TLS handshake or authentication fails.
    pub async fn connect_with_security(
        security: &ClientSecurity,
        address: &str,
        client_id: &str,
    ) -> Result<Self, ClientError> {
        Self::connect_with_keepalive(security, address, client_id, None).await
    }

    /// Like [`Self::connect_with_security`]. The connection fails once the other host has not
    /// acknowledged anything for `dead_after`, however long a response may take.
    ///
    /// # Errors
    /// As for [`Self::connect_with_security`].
    pub async fn connect_with_keepalive(
        security: &ClientSecurity,
        address: &str,
        client_id: &str,
        dead_after: Option<Duration>,
    ) -> Result<Self, ClientError> {
        let connect = async {
            let stream = connect::connect(address).await?;
            if let Some(timeout) = dead_after {
                connect::close_when_dead(&stream, timeout)?;
            }
            security.encrypt(stream, address).await
        };
        let stream = tokio::time::timeout(CALL_TIMEOUT, connect).await;
        let mut client = Self::from_stream(stream.map_err(|_| ClientError::Timeout)??, client_id);
        if let Some(credentials) = &security.login {
            let mut authenticator = SaslClientAuthenticator::begin(credentials)?;
            while let Some((version, request)) = authenticator.next_request() {
                let response = client.call(version, &request).await?;
                authenticator
                    .on_response(&response)
                    .map_err(|error| ClientError::Protocol(error.to_string()))?;
            }
        }
        Ok(client)
    }

    /// Sets the client id of the following requests.
    pub fn set_client_id(&mut self, client_id: &str) {
        client_id.clone_into(&mut self.client_id);
    }

    fn from_stream(stream: Box<dyn ClientStream>, client_id: &str) -> Self {
        Self {
            stream,
            frames: FrameReader::new(RESPONSE_MAX_BYTES),
            client_id: client_id.to_owned(),
            correlation_id: 0,
            request_timeout: CALL_TIMEOUT,
        }
    }

    /// Sets the timeout for subsequent requests.
    pub const fn set_request_timeout(&mut self, request_timeout: Duration) {
        self.request_timeout = request_timeout;
    }

    /// Returns whether the connection is still open and has received nothing since the last
    /// response.
    pub fn is_quiet(&mut self) -> bool {
        let mut one = [0];
        self.stream.read(&mut one).now_or_never().is_none()
    }

    /// Sends a request and waits for its response.
    ///
    /// # Errors
    /// After any error, the connection must not be used again.
    pub async fn call(&mut self, version: i16, request: &Request) -> Result<Response, ClientError> {
        self.correlation_id += 1;
        let id = Some(self.client_id.as_str());
        let frame = client::encode_request(request, version, self.correlation_id, id)?;
        self.exchange(request.key(), version, frame).await
    }

    /// Sends a Produce request with its record bytes unchanged.
    ///
    /// # Errors
    /// See [`Self::call`].
    pub async fn produce(
        &mut self,
        version: i16,
        data: &ProduceRequestData,
    ) -> Result<Response, ClientError> {
        self.correlation_id += 1;
        let id = Some(self.client_id.as_str());
        let frame = client::encode_produce(data, version, self.correlation_id, id)?;
        self.exchange(PRODUCE, version, frame).await
    }

    /// Pipelines several Produce requests and reads their responses in order. Reading stops at the
    /// first error, which is then the last element.
    ///
    /// # Errors
    /// See [`Self::call`] for each element.
    pub async fn produce_pipelined(
        &mut self,
        version: i16,
        all: &[ProduceRequestData],
    ) -> Vec<Result<Response, ClientError>> {
        let first = self.correlation_id;
        let mut frames = Vec::new();
        for data in all {
            self.correlation_id += 1;
            let id = Some(self.client_id.as_str());
            match client::encode_produce(data, version, self.correlation_id, id) {
                Ok(frame) => frames.extend_from_slice(&frame),
                Err(error) => return vec![Err(error.into())],
            }
        }
        let mut responses = Vec::new();
        if let Err(error) = self.send(&frames).await {
            return vec![Err(error.into())];
        }
        for correlation_id in (first + 1..).take(all.len()) {
            let response = tokio::time::timeout(self.request_timeout, self.read_frame()).await;
            let response = response.unwrap_or(Err(ClientError::Timeout));
            let response = response
                .and_then(|response| decode_response(PRODUCE, version, response, correlation_id));
            let is_last = response.is_err();
            responses.push(response);
            if is_last {
                break;
            }
        }
        responses
    }

    /// Sends one frame, including its length prefix, and reads the response.
    async fn exchange(
        &mut self,
        api_key: i16,
        version: i16,
        frame: Bytes,
    ) -> Result<Response, ClientError> {
        let response = tokio::time::timeout(self.request_timeout, self.round_trip(&frame)).await;
        let response = response.map_err(|_| ClientError::Timeout)??;
        decode_response(api_key, version, response, self.correlation_id)
    }

    async fn round_trip(&mut self, frame: &[u8]) -> Result<Bytes, ClientError> {
        self.send(frame).await?;
        self.read_frame().await
    }

    /// Writes frames and flushes them, because TLS and madsim streams buffer their output.
    async fn send(&mut self, frames: &[u8]) -> std::io::Result<()> {
        self.stream.write_all(frames).await?;
        self.stream.flush().await
    }

    async fn read_frame(&mut self) -> Result<Bytes, ClientError> {
        let length = self.frames.length(&mut self.stream).await?.ok_or(ClientError::Closed)?;
        Ok(self.frames.body(&mut self.stream, length).await?)
    }
}

/// Decodes a response and checks its correlation id.
fn decode_response(
    api_key: i16,
    version: i16,
    answer: Bytes,
    correlation_id: i32,
) -> Result<Response, ClientError> {
    let (received_id, response) = client::decode_response(api_key, version, answer)?;
    if received_id != correlation_id {
        return Err(ClientError::Protocol("the response has the wrong correlation id".to_owned()));
    }
    Ok(response)
}

/// Returns the error for a response whose type does not match the request.
pub fn unexpected(response: &Response) -> ClientError {
    ClientError::Protocol(format!("unexpected response type {:?}", response.api_key()))
}
