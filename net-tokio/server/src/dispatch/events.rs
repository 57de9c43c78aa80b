//! What connections, lanes and the server say to the node, and what the node says to the server.

use std::sync::Arc;

use tokio::sync::oneshot;
use verdict_core::access::{Principal, ScramCredential, ScramMechanism};
use verdict_core::clean::JobDone;
use verdict_core::cluster::ClusterInput;
use verdict_core::io::{ConnId, FileResult, Ticket};
use verdict_core::node::Survey;
use verdict_core::wire::Request;

use crate::dispatch::pending_requests::Answered;
use crate::dispatch::scheduler::Weight;

/// What connections send, in their own order.
pub(crate) enum Event {
    /// A decoded request. Several of a connection are unanswered only if all are Produce.
    Ask(Box<Ask>),
    /// A connection was accepted, and where it comes from.
    Opened(ConnId, Arc<str>),
    /// Who is behind a connection.
    LoggedIn(ConnId, Principal),
    /// What is known of a user's password is wanted.
    Credential(Lookup),
    /// Somebody wants to know whether the node answers at all.
    Ping(oneshot::Sender<()>),
    /// Whoever watches the broker goes on with a survey of it.
    Look(Box<Survey>, oneshot::Sender<Looked>),
    /// The connection is gone.
    Closed(ConnId),
}

impl Event {
    /// The connection in whose order it has to stay, if any, and what it weighs.
    pub(crate) fn origin(&self) -> Option<(ConnId, Weight)> {
        match self {
            Self::Ask(ask) => Some((ask.conn, ask.weight)),
            Self::Opened(conn, _) | Self::LoggedIn(conn, _) | Self::Closed(conn) => {
                Some((*conn, Weight::Other))
            }
            Self::Credential(_) | Self::Ping(_) | Self::Look(..) => None,
        }
    }
}

/// A survey after its next step.
pub(crate) struct Looked {
    pub(crate) survey: Box<Survey>,
    /// Whether that was the last one.
    pub(crate) is_all: bool,
    /// The wall clock.
    pub(crate) wall_ms: i64,
}

/// Whose password, and the way back.
pub(crate) struct Lookup {
    pub(crate) mechanism: ScramMechanism,
    pub(crate) user: Arc<str>,
    pub(crate) answer: oneshot::Sender<Option<ScramCredential>>,
}

/// A request and the way back.
pub(crate) struct Ask {
    pub(crate) conn: ConnId,
    pub(crate) version: i16,
    pub(crate) client_id: Arc<str>,
    pub(crate) request: Request,
    pub(crate) weight: Weight,
    pub(crate) answer: oneshot::Sender<Answered>,
}

/// What goes before requests.
pub(crate) enum Urgent {
    /// A file operation ended.
    FileDone { ticket: Ticket, result: FileResult },
    /// A job ended.
    JobDone { ticket: Ticket, done: Box<JobDone> },
    /// News for a member of a cluster.
    Cluster(Box<ClusterInput>),
    /// The node is to stop cleanly.
    Stop,
}

/// What the node tells the server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Notice {
    /// It serves.
    Ready,
    /// It is one of several, or others lead in its place until it has joined again.
    Member(bool),
    /// It is one of several and can be none: why.
    Unusable(String),
    /// It has stopped and is over.
    Stopped,
}
