//! The reasons for which a connection is closed.

use std::borrow::Cow;

use verdict_core::wire::WireError;
use verdict_transport::framing::FrameError;

/// The reason for which a connection is closed.
#[derive(Debug, thiserror::Error)]
pub(super) enum CloseReason {
    /// The peer closed the connection between requests or while a request was in flight.
    #[error("closed by the peer")]
    Peer,
    /// No request arrived within `connections.max.idle.ms`.
    #[error("idle for longer than connections.max.idle.ms")]
    Idle,
    /// The broker is shutting down.
    #[error("the broker is shutting down")]
    Shutdown,
    /// The client has waited for the start of a broker that is not alone.
    #[error("the broker is still starting, so the client should try another one")]
    Starting,
    /// The transport or the framing failed.
    #[error("{0}")]
    Frame(#[from] FrameError),
    /// The request is invalid and gets no response.
    #[error("{0}")]
    InvalidRequest(#[from] WireError),
    /// The request could never fit into the memory.
    #[error(
        "the request needs {bytes} bytes of memory, but the memory limit admits {bytes_max}; send \
         smaller requests, or raise verdict.memory.bytes"
    )]
    ExceedsMemory { bytes: usize, bytes_max: usize },
    /// A response cannot be encoded in the requested version.
    #[error("failed to encode the response: {0}")]
    Unencodable(WireError),
    /// The node requested the disconnect.
    #[error("{0}")]
    Node(&'static str),
    /// Receiving a request or sending a response took too long.
    #[error("the peer was too slow to send a request or read a response")]
    SlowPeer,
    /// A test hook requested the disconnect.
    #[error("closed by an injected fault")]
    Hook,
    /// SASL authentication failed.
    #[error("SASL authentication failed: {0}")]
    AuthenticationFailed(Cow<'static, str>),
    /// The SASL session expired and the client did not re-authenticate.
    #[error("the SASL session expired without re-authentication")]
    SessionExpired,
}

impl CloseReason {
    /// Returns whether the close is logged as a warning.
    pub(super) fn is_warning(&self) -> bool {
        !matches!(
            self,
            Self::Peer
                | Self::Idle
                | Self::Shutdown
                | Self::Starting
                | Self::Hook
                | Self::Frame(FrameError::Io(_))
        )
    }
}
