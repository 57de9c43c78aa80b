//! Keeps the memory for Fetch responses within `verdict.inflight.bytes`.
//!
//! Records occupy memory from the start of a file read until the response is sent. The node counts
//! the first part and [`ResponseMemory`] the second. The less memory is free, the smaller are the
//! responses. If none is free, new Fetch requests wait in order of arrival.
//!
//! A consumer that replays old records holds its memory for as long as the disk or the bucket takes.
//! Such consumers therefore leave a quarter of it to the others.
//!
//! The responses that describe stored state have two further queues, so that a tool that slowly reads
//! the state of all topics or groups does not delay the Metadata requests of applications.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use verdict_collections::ChunkSet;

use bytes::Bytes;
use verdict_core::io::ConnId;
use verdict_core::wire::{FetchResponse, Response};

/// The stored state in a response that counts as part of its connection.
const OWN_STATE_BYTES: usize = 32 << 10;

/// The memory of the responses that have left the node and are not sent yet.
#[derive(Default)]
pub(crate) struct ResponseMemory {
    bytes: AtomicUsize,
    has_waiters: AtomicBool,
}

impl ResponseMemory {
    /// Returns whether a Fetch request waits for memory. A connection that releases memory must then
    /// submit an event, so that the node admits the request.
    pub(crate) fn has_waiters(&self) -> bool {
        self.has_waiters.load(SeqCst)
    }
}

/// The memory of one response. Dropping it releases the memory.
pub(crate) struct ResponseReservation {
    memory: Arc<ResponseMemory>,
    bytes: usize,
}

impl ResponseReservation {
    pub(crate) fn has_waiters(&self) -> bool {
        self.memory.has_waiters()
    }

    /// Releases what exceeds `bytes`. Returns whether a request waits for that memory.
    pub(crate) fn shrink_to(&mut self, bytes: usize) -> bool {
        let released = self.bytes.saturating_sub(bytes);
        if released == 0 {
            return false;
        }
        self.bytes -= released;
        self.memory.bytes.fetch_sub(released, SeqCst);
        self.has_waiters()
    }
}

impl Drop for ResponseReservation {
    fn drop(&mut self) {
        self.memory.bytes.fetch_sub(self.bytes, SeqCst);
    }
}

/// The queue of the Fetch requests that wait for memory.
pub(crate) struct FetchQueue<R> {
    limit: usize,
    memory: Arc<ResponseMemory>,
    live: VecDeque<WaitingFetch<R>>,
    replaying: VecDeque<WaitingFetch<R>>,
    /// The connections whose last Fetch had to wait for a read.
    replaying_connections: ChunkSet<ConnId>,
    arrivals: u64,
}

struct WaitingFetch<R> {
    arrival: u64,
    conn: ConnId,
    request: R,
}

impl<R> FetchQueue<R> {
    pub(crate) const fn new(limit: usize, memory: Arc<ResponseMemory>) -> Self {
        Self {
            limit,
            memory,
            live: VecDeque::new(),
            replaying: VecDeque::new(),
            replaying_connections: ChunkSet::new(),
            arrivals: 0,
        }
    }

    /// Returns an empty queue that has the same limit, but memory of its own.
    fn with_own_memory(&self) -> Self {
        Self::new(self.limit, Arc::default())
    }

    /// Returns the free memory, given that the node uses `node_bytes`.
    pub(crate) fn free_bytes(&self, node_bytes: usize) -> usize {
        self.limit.saturating_sub(node_bytes).saturating_sub(self.memory.bytes.load(SeqCst))
    }

    pub(crate) fn push(&mut self, conn: ConnId, request: R) {
        self.arrivals += 1;
        let queue = if self.replaying_connections.remove(&conn) {
            &mut self.replaying
        } else {
            &mut self.live
        };
        queue.push_back(WaitingFetch { arrival: self.arrivals, conn, request });
    }

    pub(crate) fn on_read_started(&mut self, conn: ConnId) {
        self.replaying_connections.insert(conn);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.live.is_empty() && self.replaying.is_empty()
    }

    /// Returns the next request and its size limit, if there is free memory.
    pub(crate) fn pop(&mut self, node_bytes: usize) -> Option<(R, i32)> {
        let replay = self.replaying.front().filter(|_| node_bytes < self.limit - self.limit / 4);
        let takes_replay = match (replay, self.live.front()) {
            (None, None) => return None,
            (Some(replay), Some(live)) => replay.arrival < live.arrival,
            (replay, _) => replay.is_some(),
        };
        let mut free = self.free_bytes(node_bytes);
        if free == 0 {
            // Check again after setting the flag, or a release in between would go unnoticed.
            self.memory.has_waiters.store(true, SeqCst);
            free = self.free_bytes(node_bytes);
        }
        let queue = if takes_replay { &mut self.replaying } else { &mut self.live };
        let request = queue.pop_front_if(|_| free > 0)?.request;
        self.clear_flag_if_empty();
        Some((request, FetchResponse::max_bytes_for(free)))
    }

    pub(crate) fn remove_connection(&mut self, conn: ConnId) {
        self.live.retain(|fetch| fetch.conn != conn);
        self.replaying.retain(|fetch| fetch.conn != conn);
        self.replaying_connections.remove(&conn);
        self.clear_flag_if_empty();
    }

    fn clear_flag_if_empty(&self) {
        if self.is_empty() && self.memory.has_waiters() {
            self.memory.has_waiters.store(false, SeqCst);
        }
    }

    /// Accounts for the records and the stored state that a response has in memory, if it has any.
    pub(crate) fn reserve(&self, response: &Response, version: i16) -> Option<ResponseReservation> {
        let state_bytes = response.state_memory_bytes(version).saturating_sub(OWN_STATE_BYTES);
        let record_bytes: usize = match response {
            Response::Fetch(fetch) => {
                fetch.records.iter().flatten().flatten().map(Bytes::len).sum()
            }
            Response::ShareFetch(data) => {
                let partitions = data.responses.iter().flat_map(|topic| &topic.partitions);
                partitions.filter_map(|it| it.records.as_ref()).map(Bytes::len).sum()
            }
            _ => 0,
        };
        let bytes = state_bytes + record_bytes;
        (bytes > 0).then(|| {
            self.memory.bytes.fetch_add(bytes, SeqCst);
            ResponseReservation { memory: Arc::clone(&self.memory), bytes }
        })
    }
}

/// The queues of the requests that describe stored state.
pub(crate) struct DescriptionQueues<R> {
    narrow: FetchQueue<R>,
    wide: FetchQueue<R>,
}

impl<R> DescriptionQueues<R> {
    /// Creates queues that each have the limit of `fetches`.
    pub(crate) fn like(fetches: &FetchQueue<R>) -> Self {
        Self { narrow: fetches.with_own_memory(), wide: fetches.with_own_memory() }
    }

    pub(crate) const fn select(&mut self, is_narrow: bool) -> &mut FetchQueue<R> {
        if is_narrow { &mut self.narrow } else { &mut self.wide }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.narrow.is_empty() && self.wide.is_empty()
    }

    /// Returns the next request for which there is free memory.
    pub(crate) fn pop(&mut self, node_bytes: usize) -> Option<R> {
        let (request, _) = self.narrow.pop(node_bytes).or_else(|| self.wide.pop(node_bytes))?;
        Some(request)
    }

    pub(crate) fn remove_connection(&mut self, conn: ConnId) {
        self.narrow.remove_connection(conn);
        self.wide.remove_connection(conn);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn response(bytes: usize) -> Response {
        let records = vec![vec![vec![Bytes::from(vec![0; bytes])]]];
        Response::Fetch(FetchResponse { records, ..FetchResponse::default() })
    }

    #[test]
    fn replaying_consumers_leave_memory_to_a_live_one() {
        let mut queue = FetchQueue::new(1_000, Arc::default());
        queue.on_read_started(ConnId(1));
        (1..=3).for_each(|conn| queue.push(ConnId(conn), conn));
        assert_eq!(queue.pop(800), Some((2, 50)));
        assert_eq!([queue.pop(600), queue.pop(600)], [Some((1, 100)), Some((3, 100))]);
    }

    #[test]
    fn size_limit_shrinks_as_memory_fills() {
        let mut queue = FetchQueue::new(1_000, Arc::default());
        (1..=2).for_each(|conn| queue.push(ConnId(conn), conn));
        assert_eq!(queue.pop(0), Some((1, 250)));
        let _unsent = queue.reserve(&response(400), 12);
        assert_eq!(queue.pop(200), Some((2, 100)));
    }

    #[test]
    fn requests_wait_in_order_until_a_response_is_sent() {
        let memory = Arc::new(ResponseMemory::default());
        let mut queue = FetchQueue::new(1_000, Arc::clone(&memory));
        let unsent = queue.reserve(&response(1_000), 12);
        (1..=3).for_each(|conn| queue.push(ConnId(conn), conn));
        assert_eq!(queue.pop(0), None);
        assert!(memory.has_waiters());
        queue.remove_connection(ConnId(1));
        drop(unsent);
        assert_eq!([queue.pop(0), queue.pop(0)], [Some((2, 250)), Some((3, 250))]);
        assert!(!memory.has_waiters());
    }
}
