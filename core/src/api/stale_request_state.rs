//! The state behind the rejection of [stale requests](crate::stale), and its counters.

use alloc::sync::Arc;
use alloc::vec::Vec;

use verdict_collections::ChunkMap;

use super::client_software::ClientProtection;
use crate::stale::SenderConnections;
use crate::time::Timestamp;
use crate::wire::Request;

/// The reason in the counters for a request whose sender has used a newer connection.
pub(super) const SUPERSEDED: &str = "superseded";

/// Clients choose their ids, so further ones are counted together.
const COUNTED_CLIENTS_MAX: usize = 100;
const COUNTED_ID_BYTES_MAX: usize = 200;

/// The number of rejected requests of one client id, for one reason.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
#[non_exhaustive]
pub struct StaleRequestCount {
    /// `None` stands for all clients that exceed the limit on counters.
    pub client_id: Option<Arc<str>>,
    /// `superseded` or `unverifiable`.
    pub reason: &'static str,
    /// The number since the start.
    pub count: u64,
}

/// The connections of one kind of client that have carried transactions or the requests of a group member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
#[non_exhaustive]
pub struct ConnectedClients {
    /// The name and version of the software, if the clients have stated them.
    pub software: Option<Arc<str>>,
    /// The client id of the oldest connection.
    pub client_id: Arc<str>,
    /// The stale requests that the broker recognizes on these connections.
    pub protection: ClientProtection,
    /// The number of connections.
    pub connections: u64,
}

/// Whether the superseded requests of a connection [wait for its end](super::superseded_wait).
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ConnectionWait {
    /// The deadline of the requests that are waiting.
    until: Option<Timestamp>,
    /// The client uses this connection beside a newer one.
    is_pooled: bool,
    /// An InitProducerId has survived its wait. The newer connection was that of another process, so this
    /// says nothing about a pool.
    has_fenced: bool,
}

impl ConnectionWait {
    /// Returns whether a request that could be stale must wait.
    pub(super) const fn applies_to(self, request: &Request, is_superseded: bool) -> bool {
        let has_survived = match request {
            Request::InitProducerId(_) => self.has_fenced,
            _ => self.is_pooled,
        };
        self.until.is_some() || (is_superseded && !has_survived)
    }

    /// Returns the deadline for one more request.
    pub(super) fn begin(&mut self, latest: Timestamp) -> Timestamp {
        *self.until.get_or_insert(latest)
    }

    pub(super) const fn survive(&mut self, request: &Request) {
        self.until = None;
        match request {
            Request::InitProducerId(_) => self.has_fenced = true,
            _ => self.is_pooled = true,
        }
    }
}

/// What the broker knows about the connections of its senders.
#[derive(Clone, Debug)]
pub(crate) struct StaleRequests {
    pub(super) senders: SenderConnections,
    pub(super) coordinators: SenderConnections,
    counts: ChunkMap<(Option<Arc<str>>, &'static str), u64>,
}

impl StaleRequests {
    pub(super) fn new(entropy: u128) -> Self {
        let empty = SenderConnections::new(entropy);
        Self { senders: empty.clone(), coordinators: empty, counts: ChunkMap::new() }
    }

    pub(crate) fn counts(&self) -> Vec<StaleRequestCount> {
        let counts = self.counts.iter().map(|((client_id, reason), count)| StaleRequestCount {
            client_id: client_id.clone(),
            reason,
            count: *count,
        });
        counts.collect()
    }

    pub(super) fn count(&mut self, client_id: &Arc<str>, reason: &'static str) {
        let mut key = (Some(client_id.clone()), reason);
        let is_full = self.counts.len() >= COUNTED_CLIENTS_MAX && !self.counts.contains_key(&key);
        if is_full || client_id.len() > COUNTED_ID_BYTES_MAX {
            key.0 = None;
        }
        *self.counts.entry(key).or_default() += 1;
    }
}
