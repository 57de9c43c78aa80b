//! The inputs and outputs of a node.
//!
//! [`Input`] and [`Output`] are the entire interface between the core and its driver. A file
//! operation is an [`Output::File`] with a [`Ticket`], and its result is an [`Input::FileDone`]
//! with the same ticket. The driver preserves the order of operations within a [`IoQueue`], but not
//! across queues.

use alloc::string::String;
use alloc::sync::Arc;

pub use verdict_io::{
    FileError, FileOp, FileOutcome, FilePath, FileRegion, FileResult, IoQueue, RemoteFile, Ticket,
};

use crate::access::Principal;
use crate::clean::{CleanerJob, CleanerJobResult};
use crate::cluster::{ClusterInput, ClusterOutput};
use crate::partition::{RecompressionJob, RecompressionResult};
use crate::types::RESERVED_PREFIX;
pub use crate::types::RequestId;
use crate::wire::{Request, Response};

/// The id of a client connection, assigned by the driver and unique within one run of a node. Ids
/// whose top 16 bits are `0xa000` are reserved, and the node rejects an input that has one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnId(pub u64);

impl ConnId {
    /// The connection of the requests that a node sends to itself, which are not authorized.
    pub(crate) const INTERNAL: Self = Self(RESERVED_PREFIX << 48);

    pub(crate) const fn is_reserved(self) -> bool {
        self.0 >> 48 == RESERVED_PREFIX
    }
}

/// An event that the driver passes to a node.
#[expect(
    clippy::large_enum_variant,
    reason = "requests are the most common input, and boxing would allocate for each one"
)]
#[derive(Clone, Debug)]
pub enum Input {
    /// Starts the node, which then reads its files. Sent once, as the first input of every run.
    Start,
    /// A request that has been read and decoded, and whose record batches have been validated.
    Request {
        /// The id that correlates the request with its response.
        id: RequestId,
        /// The connection it arrived on.
        conn: ConnId,
        /// The API version to encode the response in.
        version: i16,
        /// The client id from the request header, or "" if there was none.
        client_id: Arc<str>,
        /// The request body.
        request: Request,
    },
    /// A connection was accepted. If the driver does not send this, the client's host is unknown, and
    /// the node cannot recognize stale requests on the connection. That relies on the order of these inputs.
    ConnectionOpened {
        /// The connection.
        conn: ConnId,
        /// The client's address in Kafka's format: `/127.0.0.1`.
        host: Arc<str>,
    },
    /// A client authenticated or re-authenticated on a connection. If the driver does not send
    /// this, the connection stays [anonymous](Principal::anonymous).
    LoggedIn {
        /// The connection.
        conn: ConnId,
        /// The authenticated principal.
        principal: Principal,
    },
    /// Like [`Self::LoggedIn`], for a client that presented a delegation token. Such a client
    /// cannot manage tokens.
    TokenAuthenticated {
        /// The connection.
        conn: ConnId,
        /// The owner of the token.
        owner: Principal,
    },
    /// A connection was closed. Its pending requests no longer need a response.
    ConnectionClosed {
        /// The connection.
        conn: ConnId,
    },
    /// A file operation completed.
    FileDone {
        /// The operation's ticket.
        ticket: Ticket,
        /// The operation's result.
        result: FileResult,
    },
    /// A job completed.
    JobDone {
        /// The job's ticket.
        ticket: Ticket,
        /// The return value of [`CleanerJob::run`].
        done: CleanerJobResult,
    },
    /// The batches of a Produce request were recompressed.
    Recompressed {
        /// The request.
        id: RequestId,
        /// The return value of [`RecompressionJob::run`].
        done: RecompressionResult,
    },
    /// Time that the driver has spent on a request. The driver sends this only if
    /// `NodeView::is_metered` is true for the request, and before the next request.
    RequestTime {
        /// The request.
        id: RequestId,
        /// The time, in microseconds.
        micros: u64,
    },
    /// The deadline returned by `next_timeout` has passed.
    Tick,
    /// An event for a clustered broker.
    Cluster(alloc::boxed::Box<ClusterInput>),
    /// Starts a clean shutdown: a final checkpoint, then [`Output::Stopped`].
    Stop,
    /// Starts (`true`) or stops (`false`) holding back the markers of decided transactions.
    /// Stopping writes all held markers. While they are held, the decision is durable and
    /// acknowledged to the producer, but not visible to consumers. Drivers use this to test client
    /// behaviour in that state.
    HoldMarkers(bool),
    /// Ends fetch sessions, and then the wait of the oldest large fetches, to free memory for other requests.
    /// A driver that does not limit the memory of requests never sends this.
    ReleaseFetchState {
        /// The memory to free, in bytes.
        bytes: usize,
    },
}

/// An action or event that a node passes to its driver.
#[derive(Clone, Debug)]
pub enum Output {
    /// The response to a request. Each request gets exactly one of `Respond`, `Silent` and
    /// `Disconnect`, unless its connection closes first.
    Respond {
        /// The request.
        id: RequestId,
        /// The response.
        response: Response,
    },
    /// The request is complete and the protocol defines no response for it (Produce with acks=0).
    Silent {
        /// The request.
        id: RequestId,
    },
    /// The request is complete and its connection must be closed without a response.
    Disconnect {
        /// The request.
        id: RequestId,
        /// The reason, for the driver's log.
        reason: &'static str,
    },
    /// A file operation to perform.
    File {
        /// The id to return with the result.
        ticket: Ticket,
        /// The operation.
        op: FileOp,
    },
    /// An output of a clustered broker. A standalone node never emits this.
    Cluster(ClusterOutput),
    /// Background work. The driver calls [`CleanerJob::run`] on any thread and returns the result as
    /// [`Input::JobDone`].
    Job {
        /// The id to return with the result.
        ticket: Ticket,
        /// The job.
        job: CleanerJob,
    },
    /// Work that a Produce request waits for. The driver calls [`RecompressionJob::run`] on any thread
    /// and returns the result as [`Input::Recompressed`]. The node emits this only if the driver has
    /// set `BrokerConfig::offloads_recompression`.
    Recompress {
        /// The request.
        id: RequestId,
        /// The job.
        job: RecompressionJob,
    },
    /// The node is ready to serve requests. Until then it responds as a broker that is still
    /// loading.
    Ready,
    /// The node hit a fatal error, such as a failed sync or a corrupt log that it cannot serve. It
    /// keeps responding with errors, and the driver logs the reason.
    Fault {
        /// A human-readable description of the error.
        reason: String,
    },
    /// The final checkpoint is durable. The driver must send no further input.
    Stopped,
}
