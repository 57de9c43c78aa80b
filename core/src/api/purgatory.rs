//! The purgatory (Kafka's term): delayed requests, and the indexes that map events to them.
//!
//! A request is [taken](Purgatory::take) out for processing and [put back](Purgatory::insert) if it
//! must keep waiting. A request that waits for several events records each one [in
//! place](Purgatory::take_if) and is taken out by the last. An index may refer to a request that no
//! longer exists because its connection has closed.

use alloc::string::String;
use alloc::vec::Vec;

use verdict_collections::{ChunkMap, ChunkSet};

use super::context::RequestContext;
use super::delayed_request_state::DelayedRequest;
use super::fetch::partition_state::LargeFetches;
use super::metadata_wait::MetadataWaiter;
use crate::broker::BrokerTimerQueue;
use crate::io::{ConnId, RequestId};
use crate::outstanding::OutstandingWork;
use crate::store::ReadId;
use crate::txn::VerifyId;
use crate::types::PartitionId;

/// The request and partition that a storage read belongs to.
#[derive(Clone, Copy, Debug)]
pub(super) enum ReadTarget {
    /// One partition of a Fetch.
    Fetch { request: RequestId, topic: usize, partition: usize },
    /// One partition of a ListOffsets by timestamp.
    ListOffsets { request: RequestId, part: usize },
    /// The stored batch that one partition of a Produce is compared with.
    Produce { request: RequestId, part: usize },
    /// The current partition of a ShareFetch.
    ShareFetch { request: RequestId },
    /// The records of a share partition, from offset `first` on, for its dead-letter queue.
    DeadLetters { id: RequestId, first: crate::types::Offset },
}

/// The number of slots that an empty purgatory may keep.
const SPARE_SLOTS_MAX: usize = 1_024;

/// All delayed requests.
#[derive(Clone, Debug, Default)]
pub(crate) struct Purgatory {
    /// The index in `slots` of each request. The map moves its entries, and requests are large.
    requests: ChunkMap<RequestId, usize>,
    slots: Vec<Option<(RequestContext, DelayedRequest)>>,
    free_slots: Vec<usize>,
    connections: ChunkSet<(ConnId, RequestId)>,
    /// Requests that wait for verification by the transaction coordinator.
    pub(super) verifications: ChunkMap<VerifyId, RequestId>,
    /// Produce and AddPartitionsToTxn requests that got `CONCURRENT_TRANSACTIONS`, by transactional
    /// id.
    concurrent: ChunkMap<String, ChunkSet<RequestId>>,
    /// Fetch requests that wait for a partition's offsets to advance.
    watchers: ChunkSet<(PartitionId, RequestId)>,
    /// Fetch requests that may be able to complete. It is empty between inputs.
    pub(super) woken: ChunkSet<RequestId>,
    pub(super) large_fetches: LargeFetches,
    /// The DescribeProducers request for which each request to a leader was sent.
    pub(super) leader_calls: ChunkMap<RequestId, RequestId>,
    /// Requests with a storage read in flight.
    pub(super) reads: ChunkMap<ReadId, ReadTarget>,
    /// Requests that wait for a metadata change.
    pub(super) metadata_waiters: Vec<MetadataWaiter>,
    /// The sum of [`DelayedRequest::memory_bytes`].
    pub(super) memory_bytes: usize,
    /// The sum of [`DelayedRequest::description_bytes`].
    pub(super) description_bytes: usize,
}

impl Purgatory {
    /// Parks a request.
    pub(super) fn insert(&mut self, context: RequestContext, delayed: DelayedRequest) {
        self.connections.insert((context.conn, context.id));
        self.memory_bytes += delayed.memory_bytes();
        self.description_bytes += delayed.description_bytes();
        let slot = self.free_slots.pop().unwrap_or(self.slots.len());
        if slot == self.slots.len() {
            self.slots.push(None);
        }
        if let Some(replaced) = self.requests.insert(context.id, slot) {
            self.slots[replaced] = None;
            self.free_slots.push(replaced);
        }
        self.slots[slot] = Some((context, delayed));
    }

    /// Removes a request for processing. Returns `None` if it is no longer waiting.
    pub(super) fn take(&mut self, id: RequestId) -> Option<(RequestContext, DelayedRequest)> {
        let slot = self.requests.remove(&id)?;
        let (context, delayed) = self.slots[slot].as_ref().expect("the slot is in use");
        self.connections.remove(&(context.conn, id));
        self.memory_bytes -= delayed.memory_bytes();
        self.description_bytes -= delayed.description_bytes();
        if self.requests.is_empty() && self.slots.len() > SPARE_SLOTS_MAX {
            self.free_slots = Vec::new();
            return core::mem::take(&mut self.slots).swap_remove(slot);
        }
        self.free_slots.push(slot);
        self.slots[slot].take()
    }

    pub(super) fn connection_of(&self, id: RequestId) -> Option<ConnId> {
        Some(self.entry(id)?.0.conn)
    }

    fn entry(&self, id: RequestId) -> Option<&(RequestContext, DelayedRequest)> {
        self.slots[*self.requests.get(&id)?].as_ref()
    }

    pub(super) fn get(&self, id: RequestId) -> Option<&DelayedRequest> {
        self.entry(id).map(|(_, delayed)| delayed)
    }

    pub(super) fn get_mut(&mut self, id: RequestId) -> Option<&mut DelayedRequest> {
        self.slots[*self.requests.get(&id)?].as_mut().map(|(_, delayed)| delayed)
    }

    /// Updates a delayed request in place, and removes it if the closure returns `true`.
    pub(super) fn take_if(
        &mut self,
        id: RequestId,
        update: impl FnOnce(&mut DelayedRequest) -> bool,
    ) -> Option<(RequestContext, DelayedRequest)> {
        if update(self.get_mut(id)?) { self.take(id) } else { None }
    }

    pub(super) fn request_ids_of(&self, conn: ConnId) -> Vec<RequestId> {
        let all = (conn, RequestId(0))..=(conn, RequestId(u64::MAX));
        self.connections.range(all).map(|(_, id)| *id).collect()
    }

    /// Returns a connection's delayed requests, oldest first.
    pub(super) fn requests_of(
        &self,
        conn: ConnId,
    ) -> impl Iterator<Item = &(RequestContext, DelayedRequest)> {
        let all = (conn, RequestId(0))..=(conn, RequestId(u64::MAX));
        self.connections.range(all).filter_map(|(_, id)| self.entry(*id))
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

    pub(super) fn concurrent_keys(&self) -> impl Iterator<Item = &String> {
        self.concurrent.keys()
    }

    pub(super) fn take_concurrent(&mut self, transactional_id: &str) -> ChunkSet<RequestId> {
        self.concurrent.remove(transactional_id).unwrap_or_default()
    }

    pub(super) fn watch(&mut self, partition: PartitionId, id: RequestId) {
        self.watchers.insert((partition, id));
    }

    pub(super) fn unwatch(&mut self, partition: PartitionId, id: RequestId) {
        self.watchers.remove(&(partition, id));
    }

    pub(super) fn watchers_of(&self, partition: PartitionId) -> Vec<RequestId> {
        if self.watchers.is_empty() {
            return Vec::new();
        }
        let all = (partition, RequestId(0))..=(partition, RequestId(u64::MAX));
        self.watchers.range(all).map(|(_, id)| *id).collect()
    }

    pub(super) fn count_outstanding(&self, work: &mut OutstandingWork) {
        work.add("delayed requests", self.requests.len());
        work.add("delayed requests indexed by connection", self.connections.len());
        work.add("requests waiting for verification", self.verifications.len());
        work.add("transactional ids with requests waiting to retry", self.concurrent.len());
        work.add("bytes reserved by fetches", self.memory_bytes);
        work.add("bytes of incomplete descriptions", self.description_bytes);
        work.add("bytes of large waiting fetches", self.large_fetches.bytes);
        work.add("requests of a replica to leaders", self.leader_calls.len());
        work.add("fetch watchers", self.watchers.len());
        work.add("requests waiting for a read", self.reads.len());
        work.add("requests waiting for metadata", self.metadata_waiters.len());
    }

    pub(super) fn check_invariants(&self, timers: &BrokerTimerQueue) {
        assert_eq!(self.connections.len(), self.requests.len(), "requests indexed by connection");
        let mut memory_bytes = 0;
        assert_eq!(self.slots.len(), self.requests.len() + self.free_slots.len(), "slots");
        for &id in self.requests.keys() {
            let (context, delayed) = self.entry(id).expect("the slot is in use");
            assert!(self.connections.contains(&(context.conn, id)), "{id:?} is not indexed");
            memory_bytes += delayed.memory_bytes();
            if let DelayedRequest::Fetch(fetch) = delayed {
                fetch.check_invariants(id, &self.watchers, timers);
            }
            if let DelayedRequest::Held { key, deadline, .. } = delayed {
                assert!(timers.has_retry(*deadline, id), "a held request has no deadline");
                let is_listed = self.concurrent.get(key).is_some_and(|ids| ids.contains(&id));
                assert!(is_listed, "a held request does not wait for its transaction");
            }
        }
        for id in self.concurrent.values().flatten() {
            assert!(self.requests.contains_key(id), "a completed request waits for a transaction");
        }
        assert_eq!(self.memory_bytes, memory_bytes, "bytes reserved by fetches");
        assert!(self.woken.is_empty(), "a woken Fetch was not evaluated");
        for (_, id) in &self.watchers {
            assert!(self.requests.contains_key(id), "a completed request watches a partition");
        }
    }
}
