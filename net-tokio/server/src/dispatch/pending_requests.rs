//! Tracks the requests that the node is handling and routes each outcome to its connection.

use std::collections::{BTreeMap, BTreeSet};

use tokio::sync::oneshot;
use tokio::time::Instant;
use verdict_core::io::{ConnId, RequestId};
use verdict_core::wire::Response;

use crate::metrics::requests::InNode;
use crate::storage::file_regions::Opened;

/// The outcome of a request.
pub(crate) enum Answer {
    /// Send this response. The open file regions hold part of its records.
    Respond(Response, Opened),
    /// Send no response, as for a Produce request with `acks=0`.
    Silent,
    /// Close the connection for this reason.
    Disconnect(&'static str),
}

/// The message that a connection receives when its request completes.
pub(crate) struct Answered {
    pub(crate) answer: Answer,
    /// The time until which the connection is muted because of a quota.
    pub(crate) muted_until: Option<Instant>,
    /// The times at which the node received, handled and completed the request.
    pub(crate) in_node: InNode,
}

impl Answered {
    /// Creates a completion for a request that never reached the node.
    pub(crate) fn at_once(answer: Answer) -> Self {
        let now = Instant::now();
        let in_node = InNode { taken: now, handled: now, answered: now };
        Self { answer, muted_until: None, in_node }
    }
}

/// A request that has not completed yet.
struct Waiting {
    conn: ConnId,
    answer: oneshot::Sender<Answered>,
    is_small: bool,
    taken: Instant,
    /// `None` until the node's call to `handle` for this request returns.
    handled: Option<Instant>,
}

/// The requests that the node is handling, with their completion channels.
#[derive(Default)]
pub(crate) struct Routes {
    last_id: u64,
    waiting: BTreeMap<RequestId, Waiting>,
    by_conn: BTreeSet<(ConnId, RequestId)>,
    /// The number of pending requests that are small.
    small: usize,
}

impl Routes {
    /// Registers a request and assigns its id.
    pub(crate) fn enter(
        &mut self,
        conn: ConnId,
        is_small: bool,
        answer: oneshot::Sender<Answered>,
    ) -> RequestId {
        self.last_id += 1;
        let id = RequestId(self.last_id);
        self.small += usize::from(is_small);
        self.waiting
            .insert(id, Waiting { conn, answer, is_small, taken: Instant::now(), handled: None });
        self.by_conn.insert((conn, id));
        id
    }

    /// Returns whether a small request is pending.
    pub(crate) const fn small_waits(&self) -> bool {
        self.small > 0
    }

    /// Records when the node finished its immediate work on a request. The request may already be
    /// complete.
    pub(crate) fn handled(&mut self, id: RequestId, at: Instant) {
        if let Some(waiting) = self.waiting.get_mut(&id) {
            waiting.handled = Some(at);
        }
    }

    /// Sends the outcome of a request to its connection. `muted` returns the time until which a
    /// connection is muted.
    pub(crate) fn answer(
        &mut self,
        id: RequestId,
        answer: Answer,
        muted: impl FnOnce(ConnId) -> Option<Instant>,
    ) {
        // There is no entry if the connection closed first.
        if let Some(Waiting { conn, answer: waiting, is_small, taken, handled }) =
            self.waiting.remove(&id)
        {
            self.small -= usize::from(is_small);
            self.by_conn.remove(&(conn, id));
            let answered = Instant::now();
            let in_node = InNode { taken, handled: handled.unwrap_or(answered), answered };
            let muted_until = muted(conn);
            // The connection may be closing.
            let _ = waiting.send(Answered { answer, muted_until, in_node });
        }
    }

    /// Removes the pending requests of a closed connection.
    pub(crate) fn closed(&mut self, conn: ConnId) {
        let its = (conn, RequestId(0))..=(conn, RequestId(u64::MAX));
        for (_, id) in self.by_conn.extract_if(its, |_| true) {
            self.small -= usize::from(self.waiting.remove(&id).is_some_and(|gone| gone.is_small));
        }
    }
}
