//! Why a connection ends.

use std::borrow::Cow;

use verdict_core::wire::WireError;
use verdict_transport::framing::FrameError;

/// Why a connection ends.
#[derive(Debug, thiserror::Error)]
pub(super) enum End {
    /// The peer closed it between requests, or while one was being answered.
    #[error("closed by the peer")]
    Peer,
    /// Nothing came for `connections.max.idle.ms`.
    #[error("idle for connections.max.idle.ms")]
    Idle,
    /// The broker stops.
    #[error("the broker stops")]
    Stop,
    /// The transport or the framing failed.
    #[error("{0}")]
    Frame(#[from] FrameError),
    /// A request that must not be answered.
    #[error("{0}")]
    Refused(#[from] WireError),
    /// An answer of ours that does not fit its version.
    #[error("cannot encode the answer: {0}")]
    Unencodable(WireError),
    /// The node wants it closed.
    #[error("{0}")]
    Node(&'static str),
    /// A frame or an answer took too long to cross.
    #[error("the peer is too slow")]
    Slow,
    /// A test wants it cut.
    #[error("closed by an injected fault")]
    Hook,
    /// It did not say in a good way who it is.
    #[error("not logged in: {0}")]
    Login(Cow<'static, str>),
    /// Its login has ended, and it did not log in again.
    #[error("its login has ended")]
    LoginOver,
}

impl End {
    /// Whether it is worth a line in the log.
    pub(super) fn is_notable(&self) -> bool {
        !matches!(
            self,
            Self::Peer | Self::Idle | Self::Stop | Self::Hook | Self::Frame(FrameError::Io(_))
        )
    }
}
