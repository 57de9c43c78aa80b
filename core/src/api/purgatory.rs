//! Where requests wait (Kafka's word for it), and what finds them there.
//!
//! A request is [taken](Purgatory::take) out to be served, and [put back](Purgatory::insert) if it
//! has to wait on. Where it waits for many things, each is noted [in place](Purgatory::take_if) and
//! the last one takes it out. What it waits for may name one that is gone: its connection has closed.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use super::after_change::AfterChange;
use super::context::Context;
use super::delayed::Delayed;
use crate::io::{ConnId, RequestId};
use crate::store::ReadId;
use crate::txn::VerifyId;
use crate::types::PartitionId;

/// What a read of stored bytes is for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Reader {
    /// One partition of a Fetch.
    Fetch { request: RequestId, topic: usize, partition: usize },
    /// One partition of a ListOffsets by timestamp.
    ListOffsets { request: RequestId, part: usize },
}

/// All waiting requests.
#[derive(Clone, Debug, Default)]
pub(crate) struct Purgatory {
    requests: BTreeMap<RequestId, (Context, Delayed)>,
    connections: BTreeSet<(ConnId, RequestId)>,
    /// Those that asked the transaction coordinator.
    pub(super) verifications: BTreeMap<VerifyId, RequestId>,
    /// Produces that met a transaction of this id while it was ending.
    concurrent: BTreeMap<String, BTreeSet<RequestId>>,
    /// Fetches that wait for a partition to move.
    watchers: BTreeSet<(PartitionId, RequestId)>,
    /// Those whose bytes are being read.
    pub(super) reads: BTreeMap<ReadId, Reader>,
    /// Those that wait for a change of the metadata.
    pub(super) after_change: Vec<AfterChange>,
}

impl Purgatory {
    /// Lets a request wait.
    pub(super) fn insert(&mut self, context: Context, delayed: Delayed) {
        self.connections.insert((context.conn, context.id));
        self.requests.insert(context.id, (context, delayed));
    }

    /// Takes a request out to serve it; `None` when it waits no longer.
    pub(super) fn take(&mut self, id: RequestId) -> Option<(Context, Delayed)> {
        let (context, delayed) = self.requests.remove(&id)?;
        self.connections.remove(&(context.conn, id));
        Some((context, delayed))
    }

    /// Lets a request hear of something where it waits, and takes it out if that was enough.
    pub(super) fn take_if(
        &mut self,
        id: RequestId,
        hear: impl FnOnce(&mut Delayed) -> bool,
    ) -> Option<(Context, Delayed)> {
        let (_, delayed) = self.requests.get_mut(&id)?;
        if hear(delayed) { self.take(id) } else { None }
    }

    pub(super) fn of_connection(&self, conn: ConnId) -> Vec<RequestId> {
        let all = (conn, RequestId(0))..=(conn, RequestId(u64::MAX));
        self.connections.range(all).map(|(_, id)| *id).collect()
    }

    /// The requests of a connection that wait, the oldest first.
    pub(super) fn waiting_of(&self, conn: ConnId) -> impl Iterator<Item = &(Context, Delayed)> {
        let all = (conn, RequestId(0))..=(conn, RequestId(u64::MAX));
        self.connections.range(all).filter_map(|(_, id)| self.requests.get(id))
    }

    pub(super) fn insert_concurrent(&mut self, transactional_id: String, id: RequestId) {
        self.concurrent.entry(transactional_id).or_default().insert(id);
    }

    pub(super) fn remove_concurrent(&mut self, transactional_id: &str, id: RequestId) {
        if let Some(waiting) = self.concurrent.get_mut(transactional_id) {
            waiting.remove(&id);
            if waiting.is_empty() {
                self.concurrent.remove(transactional_id);
            }
        }
    }

    pub(super) fn take_concurrent(&mut self, transactional_id: &str) -> BTreeSet<RequestId> {
        self.concurrent.remove(transactional_id).unwrap_or_default()
    }

    pub(super) fn watch(&mut self, partition: PartitionId, id: RequestId) {
        self.watchers.insert((partition, id));
    }

    pub(super) fn unwatch(&mut self, partition: PartitionId, id: RequestId) {
        self.watchers.remove(&(partition, id));
    }

    pub(super) fn watchers_of(&self, partition: PartitionId) -> Vec<RequestId> {
        let all = (partition, RequestId(0))..=(partition, RequestId(u64::MAX));
        self.watchers.range(all).map(|(_, id)| *id).collect()
    }
}
