//! Tracks the requests that the node is handling and routes each outcome to its connection.

use std::collections::{BTreeMap, BTreeSet};

use tokio::sync::oneshot;
use tokio::time::Instant;
use verdict_core::io::{ConnId, RequestId};
use verdict_core::request_memory::response_bytes;
use verdict_core::wire::Response;

use crate::dispatch::shared_memory::Charge;
use crate::metrics::requests::NodeTimestamps;
use crate::storage::file_regions::OpenRegions;

/// The outcome of a request.
pub(crate) enum RequestOutcome {
    /// Send this response. The open file regions hold part of its records.
    Respond(Response, OpenRegions),
    /// Send no response, as for a Produce request with `acks=0`.
    NoResponse,
    /// Close the connection for this reason.
    Disconnect(&'static str),
}

/// The message that a connection receives when its request completes.
pub(crate) struct Completion {
    pub(crate) outcome: RequestOutcome,
    /// The time until which the connection is muted because of a quota.
    pub(crate) muted_until: Option<Instant>,
    /// The times at which the node received, handled and completed the request.
    pub(crate) node_times: NodeTimestamps,
    pub(crate) charge: Charge,
}

impl Completion {
    /// Creates a completion for a request that never reached the node.
    pub(crate) fn immediate(answer: RequestOutcome, charge: Charge) -> Self {
        let now = Instant::now();
        let node_times = NodeTimestamps { started: now, handled: now, completed: now };
        Self { outcome: answer, muted_until: None, node_times, charge }
    }
}

/// What the driver needs to know about a request until it completes.
#[derive(Clone, Copy)]
pub(crate) struct RequestKind {
    pub(crate) version: i16,
    pub(crate) is_small: bool,
}

/// A request that has not completed yet.
struct PendingRequest {
    kind: RequestKind,
    charge: Charge,
    reply: oneshot::Sender<Completion>,
    taken: Instant,
    /// `None` until the node's call to `handle` for this request returns.
    handled: Option<Instant>,
}

/// The requests that the node is handling, with their completion channels.
#[derive(Default)]
pub(crate) struct PendingRequests {
    last_id: u64,
    requests: BTreeMap<RequestId, PendingRequest>,
    by_conn: BTreeSet<(ConnId, RequestId)>,
    /// The number of pending requests that are small.
    small_count: usize,
}

impl PendingRequests {
    /// Registers a request and assigns its id.
    pub(crate) fn register(
        &mut self,
        kind: RequestKind,
        charge: Charge,
        answer: oneshot::Sender<Completion>,
    ) -> RequestId {
        let conn = charge.id.conn;
        self.last_id += 1;
        let id = RequestId(self.last_id);
        self.small_count += usize::from(kind.is_small);
        self.requests.insert(
            id,
            PendingRequest { kind, charge, reply: answer, taken: Instant::now(), handled: None },
        );
        self.by_conn.insert((conn, id));
        id
    }

    /// Returns whether a small request is pending.
    pub(crate) const fn has_small(&self) -> bool {
        self.small_count > 0
    }

    /// Records when the node finished its immediate work on a request. The request may already be
    /// complete.
    pub(crate) fn handled(&mut self, id: RequestId, at: Instant) {
        if let Some(waiting) = self.requests.get_mut(&id) {
            waiting.handled = Some(at);
        }
    }

    /// Sends the outcome of a request to its connection. `muted` returns the time until which a
    /// connection is muted.
    pub(crate) fn complete(
        &mut self,
        id: RequestId,
        answer: RequestOutcome,
        muted: impl FnOnce(ConnId) -> Option<Instant>,
    ) {
        // There is no entry if the connection closed first.
        if let Some(PendingRequest { reply: waiting, kind, mut charge, taken, handled }) =
            self.requests.remove(&id)
        {
            let conn = charge.id.conn;
            let bytes = match &answer {
                RequestOutcome::Respond(response, _) => response_bytes(response, kind.version),
                RequestOutcome::NoResponse | RequestOutcome::Disconnect(_) => 0,
            };
            if bytes > 0 || charge.is_known() {
                charge.with(|memory, id| memory.on_response(id, bytes));
            }
            self.small_count -= usize::from(kind.is_small);
            self.by_conn.remove(&(conn, id));
            let answered = Instant::now();
            let node_times = NodeTimestamps {
                started: taken,
                handled: handled.unwrap_or(answered),
                completed: answered,
            };
            let muted_until = muted(conn);
            // The connection may be closing.
            let _ = waiting.send(Completion { outcome: answer, muted_until, node_times, charge });
        }
    }

    /// Removes the pending requests of a closed connection.
    pub(crate) fn remove_connection(&mut self, conn: ConnId) {
        let range = (conn, RequestId(0))..=(conn, RequestId(u64::MAX));
        for (_, id) in self.by_conn.extract_if(range, |_| true) {
            self.small_count -=
                usize::from(self.requests.remove(&id).is_some_and(|removed| removed.kind.is_small));
        }
    }
}
