//! Who waits for which request.

use std::collections::{BTreeMap, BTreeSet};

use tokio::sync::oneshot;
use tokio::time::Instant;
use verdict_core::io::{ConnId, RequestId};
use verdict_core::wire::Response;

use crate::metrics::requests::InNode;
use crate::storage::file_regions::Opened;

/// What becomes of a request.
pub(crate) enum Answer {
    /// It is answered; with the files that hold some of the answer.
    Respond(Response, Opened),
    /// It has no answer, by its protocol.
    Silent,
    /// Its connection is to be closed.
    Disconnect(&'static str),
}

/// What a connection is told of a request.
pub(crate) struct Answered {
    pub(crate) answer: Answer,
    /// Until when nothing more is to be taken from it.
    pub(crate) muted_until: Option<Instant>,
    /// When the node had the request.
    pub(crate) in_node: InNode,
}

impl Answered {
    /// The node never had the request.
    pub(crate) fn at_once(answer: Answer) -> Self {
        let now = Instant::now();
        let in_node = InNode { taken: now, handled: now, answered: now };
        Self { answer, muted_until: None, in_node }
    }
}

/// A request without an answer yet.
struct Waiting {
    conn: ConnId,
    answer: oneshot::Sender<Answered>,
    is_small: bool,
    taken: Instant,
    /// Nothing, as long as the node is still at it.
    handled: Option<Instant>,
}

/// The requests that the node has, and the ways back.
#[derive(Default)]
pub(crate) struct Routes {
    last_id: u64,
    waiting: BTreeMap<RequestId, Waiting>,
    by_conn: BTreeSet<(ConnId, RequestId)>,
    /// How many of them are small.
    small: usize,
}

impl Routes {
    /// Gives a request its number.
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

    /// Whether a small request waits for its answer.
    pub(crate) const fn small_waits(&self) -> bool {
        self.small > 0
    }

    /// The node has done for a request what it could at once; it may be answered by now.
    pub(crate) fn handled(&mut self, id: RequestId, at: Instant) {
        if let Some(waiting) = self.waiting.get_mut(&id) {
            waiting.handled = Some(at);
        }
    }

    /// Sends a request's answer to who waits for it. `muted` knows until when a connection is.
    pub(crate) fn answer(
        &mut self,
        id: RequestId,
        answer: Answer,
        muted: impl FnOnce(ConnId) -> Option<Instant>,
    ) {
        // No entry: the connection closed first, and its answer with it.
        if let Some(Waiting { conn, answer: waiting, is_small, taken, handled }) =
            self.waiting.remove(&id)
        {
            self.small -= usize::from(is_small);
            self.by_conn.remove(&(conn, id));
            let answered = Instant::now();
            let in_node = InNode { taken, handled: handled.unwrap_or(answered), answered };
            let muted_until = muted(conn);
            waiting.send(Answered { answer, muted_until, in_node }).unwrap_or(());
        }
    }

    /// Forgets what a connection waits for.
    pub(crate) fn closed(&mut self, conn: ConnId) {
        let its = (conn, RequestId(0))..=(conn, RequestId(u64::MAX));
        for (_, id) in self.by_conn.extract_if(its, |_| true) {
            self.small -= usize::from(self.waiting.remove(&id).is_some_and(|gone| gone.is_small));
        }
    }
}
