//! The broker that a recording is replayed against: an in-process node or a broker reached over
//! TCP.

mod node;
mod socket;

use thiserror::Error;
use verdict_core::wire::{Request, Response, WireError};

pub use self::node::NodePeer;
pub use self::socket::{Restarter, SocketPeer};

/// The outcome of a request.
#[derive(Clone, Debug)]
pub enum PeerOutcome {
    /// The broker sent a response.
    Response(Box<Response>),
    /// The protocol defines no response for the request (Produce with `acks=0`).
    Silent,
    /// The connection was closed.
    Closed,
}

/// The way a broker is stopped before a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestartKind {
    /// A clean shutdown.
    Clean,
    /// A crash, as with `kill -9`.
    Crash,
}

/// The change made to the producer snapshots (`*.snapshot`) while the broker is down.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SnapshotDamage {
    /// The files are unchanged.
    #[default]
    Kept,
    /// The files are deleted.
    Gone,
    /// The files are truncated to zero length.
    Empty,
    /// The last few bytes of each file are removed.
    Cut,
}

/// Number of bytes that [`SnapshotDamage::Cut`] removes from the end of a snapshot.
const CUT_BYTES: usize = 5;

impl SnapshotDamage {
    /// Returns the keyword used in recordings.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Kept => "kept",
            Self::Gone => "gone",
            Self::Empty => "empty",
            Self::Cut => "cut",
        }
    }

    /// Parses the keyword used in recordings.
    #[must_use]
    pub fn read(word: &str) -> Option<Self> {
        [Self::Kept, Self::Gone, Self::Empty, Self::Cut].into_iter().find(|it| it.word() == word)
    }

    /// Returns the new length of a snapshot of `length` bytes, or `None` if it is deleted.
    #[must_use]
    pub const fn length(self, length: usize) -> Option<usize> {
        match self {
            Self::Kept => Some(length),
            Self::Gone => None,
            Self::Empty => Some(0),
            Self::Cut => Some(length.saturating_sub(CUT_BYTES)),
        }
    }
}

/// An error in communicating with a peer.
#[derive(Debug, Error)]
pub enum PeerError {
    /// An I/O error on the socket.
    #[error("connection failed: {0}")]
    Io(#[from] std::io::Error),
    /// A request could not be encoded or a response could not be decoded.
    #[error(transparent)]
    Wire(#[from] WireError),
    /// No response was received.
    #[error("no response received")]
    NoAnswer,
    /// The connection has no request in flight.
    #[error("no request is in flight on this connection")]
    NothingAsked,
    /// The broker could not be restarted.
    #[error("failed to restart the broker: {0}")]
    Restart(String),
    /// The node reported a fatal error.
    #[error("fatal error in the node: {0}")]
    Fault(String),
}

/// A broker that recordings are replayed against. A connection is opened when its name is first
/// used, and reopened after it was closed.
pub trait Peer {
    /// Sends a request.
    ///
    /// # Errors
    /// Fails if the request cannot be encoded or sent.
    fn send(&mut self, conn: &str, version: i16, request: &Request) -> Result<(), PeerError>;

    /// Returns the outcome of the oldest in-flight request on a connection.
    ///
    /// # Errors
    /// Fails if no request is in flight or no valid response arrives.
    fn receive(&mut self, conn: &str) -> Result<PeerOutcome, PeerError>;

    /// Waits for `ms` milliseconds on the peer's clock.
    fn wait_ms(&mut self, ms: u64);

    /// Returns the peer's wall-clock time, in milliseconds since the Unix epoch.
    fn wall_ms(&self) -> i64;

    /// Stops the broker, applies `snapshots` to its producer snapshots, and starts it on the same
    /// data. All connections are closed.
    ///
    /// # Errors
    /// Fails if the broker cannot be stopped or does not start again.
    fn restart(&mut self, how: RestartKind, snapshots: SnapshotDamage) -> Result<(), PeerError>;
}
