//! A minimal blocking connection for benchmarks.
//!
//! A request takes one write and, unless its response is large, at most one read. This keeps the
//! client cheaper than the broker that it measures.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use bytes::Bytes;
use kacrab_protocol::generated::ErrorCode;
use verdict_client::{ClientSecurity, SaslClientAuthenticator};
use verdict_core::wire::{Request, Response, WireError, client};
use verdict_transport::listeners::host_and_port;

use crate::socket::BlockingSocket;

/// The timeout for a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
/// The size of the read buffer. Larger responses are read into their own allocation.
const BUFFER_BYTES: usize = 16 * 1024;
/// The size of the read buffer for streamed responses: large enough for few reads, and small enough
/// to stay in the CPU cache.
const STREAMING_BUFFER_BYTES: usize = 256 * 1024;
/// The size of a frame's length prefix.
const PREFIX: usize = 4;
/// The backoff before retrying after a retriable error.
const RETRY_BACKOFF: Duration = Duration::from_millis(2);
/// The maximum number of attempts for a request.
const ATTEMPTS_MAX: u32 = 5_000;

/// An error that ends a workload.
#[derive(Debug, thiserror::Error)]
pub enum ConnectionError {
    /// The connection failed.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// A request could not be encoded or a response could not be decoded.
    #[error("{0}")]
    Wire(#[from] WireError),
    /// The broker returned an error code.
    #[error("{api} request failed with {code:?}")]
    Refused {
        /// The name of the API.
        api: &'static str,
        /// The error code in the response.
        code: ErrorCode,
    },
    /// The response does not match the request.
    #[error("received a response of an unexpected type or format")]
    Unexpected,
    /// SASL authentication failed.
    #[error("SASL authentication failed: {0}")]
    Login(String),
}

/// Converts an error code to a result.
pub(super) fn check(api: &'static str, code: i16) -> Result<(), ConnectionError> {
    if code == 0 {
        Ok(())
    } else {
        Err(ConnectionError::Refused { api, code: ErrorCode::from(code) })
    }
}

/// Returns whether the request should be retried after a backoff.
pub(super) fn is_retriable(error: &ConnectionError) -> bool {
    use ErrorCode::{
        ConcurrentTransactions, CoordinatorLoadInProgress, CoordinatorNotAvailable,
        LeaderNotAvailable, NotCoordinator, NotLeaderOrFollower, UnknownTopicOrPartition,
    };
    matches!(
        error,
        ConnectionError::Refused {
            code: ConcurrentTransactions
                | CoordinatorLoadInProgress
                | CoordinatorNotAvailable
                | LeaderNotAvailable
                | NotCoordinator
                | NotLeaderOrFollower
                | UnknownTopicOrPartition,
            ..
        }
    )
}

/// Calls `attempt` until it succeeds, fails with an error that is not retriable, or reaches the
/// attempt limit.
pub(super) fn retry<T>(
    mut attempt: impl FnMut() -> Result<T, ConnectionError>,
) -> Result<T, ConnectionError> {
    let mut attempts = 0;
    loop {
        attempts += 1;
        match attempt() {
            Err(error) if is_retriable(&error) && attempts < ATTEMPTS_MAX => {
                std::thread::sleep(RETRY_BACKOFF);
            }
            other => return other,
        }
    }
}

/// The address of a broker and the client's security configuration.
#[derive(Clone, Default)]
pub(super) struct BrokerEndpoint {
    pub(super) host_port: String,
    pub(super) security: ClientSecurity,
}

/// A blocking connection to a broker.
pub(super) struct BlockingConnection {
    stream: BlockingSocket,
    /// The received bytes that have not been consumed are `buffer[start..end]`.
    buffer: Vec<u8>,
    start: usize,
    end: usize,
    correlation_id: i32,
}

impl BlockingConnection {
    /// Connects, and performs the TLS handshake and SASL authentication if they are configured.
    pub(super) fn connect(address: &BrokerEndpoint) -> Result<Self, ConnectionError> {
        let BrokerEndpoint { host_port, security } = address;
        let stream = TcpStream::connect(host_port)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
        let Some(config) = &security.tls else {
            return Self::from_socket(BlockingSocket::Plain(stream)).authenticate(security);
        };
        let (host, _) = host_and_port(host_port).map_err(io::Error::other)?;
        Self::from_socket(BlockingSocket::encrypt(stream, host, config)?).authenticate(security)
    }

    fn authenticate(mut self, security: &ClientSecurity) -> Result<Self, ConnectionError> {
        let Some(credentials) = &security.login else { return Ok(self) };
        let mut authenticator = SaslClientAuthenticator::begin(credentials)?;
        while let Some((version, request)) = authenticator.next_request() {
            let response = self.call(version, &request)?;
            authenticator
                .on_response(&response)
                .map_err(|error| ConnectionError::Login(error.to_string()))?;
        }
        Ok(self)
    }

    fn from_socket(stream: BlockingSocket) -> Self {
        Self { stream, buffer: vec![0; BUFFER_BYTES], start: 0, end: 0, correlation_id: 0 }
    }

    /// Returns a second handle to the connection, for a thread that only reads.
    pub(super) fn reader(&self) -> Result<Self, ConnectionError> {
        Ok(Self::from_socket(self.stream.try_clone()?))
    }

    /// Sends a complete frame, including its length prefix.
    pub(super) fn send(&mut self, frame: &[u8]) -> Result<(), ConnectionError> {
        Ok(self.stream.write_all(frame)?)
    }

    /// Receives the next frame, without its length prefix.
    pub(super) fn receive(&mut self) -> Result<Bytes, ConnectionError> {
        self.fill(PREFIX)?;
        let mut prefix = [0; PREFIX];
        prefix.copy_from_slice(&self.buffer[self.start..self.start + PREFIX]);
        self.start += PREFIX;
        let length = usize::try_from(i32::from_be_bytes(prefix)).unwrap_or(0);
        if PREFIX + length <= BUFFER_BYTES {
            self.fill(length)?;
        }
        let buffered = (self.end - self.start).min(length);
        let mut frame = Vec::with_capacity(length);
        frame.extend_from_slice(&self.buffer[self.start..self.start + buffered]);
        self.start += buffered;
        let missing = (length - buffered) as u64;
        if missing > 0
            && (&mut self.stream).take(missing).read_to_end(&mut frame)? < length - buffered
        {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
        Ok(frame.into())
    }

    /// Enlarges the buffer for streaming responses with [`Self::take`] and [`Self::skip`].
    pub(super) fn expect_large(&mut self) {
        self.buffer.resize(STREAMING_BUFFER_BYTES, 0);
    }

    /// Reads the next `N` bytes of a streamed response.
    pub(super) fn take<const N: usize>(&mut self) -> Result<[u8; N], ConnectionError> {
        self.fill(N)?;
        let mut bytes = [0; N];
        bytes.copy_from_slice(&self.buffer[self.start..self.start + N]);
        self.start += N;
        Ok(bytes)
    }

    /// Skips `count` bytes.
    pub(super) fn skip(&mut self, mut count: usize) -> Result<(), ConnectionError> {
        while count > 0 {
            self.fill(1)?;
            let step = count.min(self.end - self.start);
            self.start += step;
            count -= step;
        }
        Ok(())
    }

    /// Reads until `bytes` bytes are buffered. They must fit in the buffer.
    fn fill(&mut self, bytes: usize) -> Result<(), ConnectionError> {
        if self.end - self.start >= bytes {
            return Ok(());
        }
        self.buffer.copy_within(self.start..self.end, 0);
        self.end -= self.start;
        self.start = 0;
        while self.end < bytes {
            match self.stream.read(&mut self.buffer[self.end..]) {
                Ok(0) => return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
                Ok(count) => self.end += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Sends a request and waits for its response.
    pub(super) fn call(
        &mut self,
        version: i16,
        request: &Request,
    ) -> Result<Response, ConnectionError> {
        self.send_request(version, request)?;
        self.receive_response(version, request)
    }

    /// Sends a request without waiting. Use [`Self::receive_response`] to receive the response.
    pub(super) fn send_request(
        &mut self,
        version: i16,
        request: &Request,
    ) -> Result<(), ConnectionError> {
        self.correlation_id += 1;
        let frame = client::encode_request(request, version, self.correlation_id, Some(CLIENT_ID))?;
        self.send(&frame)
    }

    /// Receives the response to a request that was sent earlier.
    pub(super) fn receive_response(
        &mut self,
        version: i16,
        request: &Request,
    ) -> Result<Response, ConnectionError> {
        let answer = self.receive()?;
        let (_, response) = client::decode_response(request.key(), version, answer)?;
        Ok(response)
    }
}

/// The client id of all benchmark requests.
pub(super) const CLIENT_ID: &str = "verdict-bench";
