//! The messages that connections, I/O workers and the server send to the node, and the node's
//! notifications to the server.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use verdict_core::access::Principal;
use verdict_core::clean::CleanerJobResult;
use verdict_core::cluster::ClusterInput;
use verdict_core::error::ErrorCode;
use verdict_core::io::{ConnId, FileResult, RequestId, Ticket};
use verdict_core::node::{MetricsScan, NodeView};
use verdict_core::partition::RecompressionResult;
use verdict_core::request_memory::Demand;
use verdict_core::wire::{ProduceRequest, Request};

use crate::dispatch::pending_requests::Completion;
use crate::dispatch::scheduler::SizeClass;
use crate::dispatch::shared_memory::Charge;

/// An event from a connection or the HTTP server. The events of one connection stay in order.
pub(crate) enum NodeEvent {
    /// A decoded request. A connection has several in flight only if all of them are Produce
    /// requests.
    RequestEnvelope(Box<RequestEnvelope>),
    /// A test hook has rejected a Produce request, which the node therefore does not receive.
    ProduceRejected { conn: ConnId, request: Box<ProduceRequest>, code: ErrorCode },
    /// A connection was accepted from this client host.
    Opened(ConnId, Arc<str>),
    /// A connection authenticated as this principal.
    Authenticated(ConnId, Principal),
    /// A connection authenticated with a delegation token of this owner.
    TokenAuthenticated(ConnId, Principal),
    /// Like `Inspect`, but waits until the node has loaded its metadata.
    Credential(CredentialLookup),
    /// A function that reads the node's state.
    Inspect(Box<dyn FnOnce(NodeView<'_>) + Send>),
    /// A request to advance a metrics scan by one step.
    MetricsScan(Box<MetricsScan>, oneshot::Sender<ScanProgress>),
    /// The connection was closed.
    Closed(ConnId),
}

impl NodeEvent {
    /// Returns the event's connection and size class, or `None` if the event needs no ordering.
    pub(crate) fn origin(&self) -> Option<(ConnId, SizeClass)> {
        match self {
            Self::RequestEnvelope(envelope) => Some((envelope.charge.id.conn, envelope.size_class)),
            Self::ProduceRejected { conn, .. }
            | Self::Opened(conn, _)
            | Self::Authenticated(conn, _)
            | Self::TokenAuthenticated(conn, _)
            | Self::Closed(conn) => Some((*conn, SizeClass::Other)),
            Self::Credential(_) | Self::Inspect(_) | Self::MetricsScan(..) => None,
        }
    }
}

/// The state of a metrics scan after one step.
pub(crate) struct ScanProgress {
    pub(crate) scan: Box<MetricsScan>,
    /// Whether the scan is complete.
    pub(crate) is_complete: bool,
    /// The node's wall clock time in milliseconds.
    pub(crate) wall_ms: i64,
}

/// A function that reads a credential from the node's metadata.
pub(crate) type CredentialLookup = Box<dyn FnOnce(NodeView<'_>) + Send>;

/// A request and the channel for its response.
pub(crate) struct RequestEnvelope {
    pub(crate) version: i16,
    pub(crate) client_id: Arc<str>,
    pub(crate) request: Request,
    pub(crate) size_class: SizeClass,
    pub(crate) reply: oneshot::Sender<Completion>,
    pub(crate) charge: Charge,
    pub(crate) demand: Demand,
}

/// An input that takes priority over requests.
pub(crate) enum UrgentInput {
    /// A file operation completed.
    FileDone { ticket: Ticket, result: FileResult },
    /// A job completed.
    JobDone { ticket: Ticket, done: Box<CleanerJobResult> },
    /// The batches of a Produce request were recompressed, which took `elapsed`.
    Recompressed { id: RequestId, done: RecompressionResult, elapsed: Duration },
    /// The result of a bucket operation or of a request to another broker.
    Cluster(Box<ClusterInput>),
    /// A connection has released memory, or waits for it to decompress a batch.
    MemoryChanged,
    /// The request to shut down cleanly.
    Stop,
}

/// A notification from the node to the server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NodeNotice {
    /// The node is ready to serve requests.
    Ready,
    /// The broker cannot start, or a clustered broker cannot continue, for this reason.
    Fatal(String),
    /// The broker cannot start, because its configuration does not fit the stored data.
    InvalidConfig(String),
    /// The bucket has lost acknowledged objects, so no partition can be handed over.
    BucketLost(String),
    /// The node has stopped.
    Stopped,
}
