//! Keeps the memory for Fetch responses within `verdict.inflight.bytes`.
//!
//! Records occupy memory from the start of a file read until the response is sent. The node counts
//! the first part and [`ResponseMemory`] the second. The less memory is free, the smaller are the
//! responses. If none is free, new Fetch requests wait in order of arrival.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use bytes::Bytes;
use verdict_core::io::ConnId;
use verdict_core::wire::{FetchResponse, Response};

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

impl Drop for ResponseReservation {
    fn drop(&mut self) {
        self.memory.bytes.fetch_sub(self.bytes, SeqCst);
    }
}

/// The queue of the Fetch requests that wait for memory.
pub(crate) struct FetchQueue<R> {
    limit: usize,
    memory: Arc<ResponseMemory>,
    waiting: VecDeque<(ConnId, R)>,
}

impl<R> FetchQueue<R> {
    pub(crate) const fn new(limit: usize, memory: Arc<ResponseMemory>) -> Self {
        Self { limit, memory, waiting: VecDeque::new() }
    }

    /// Returns the free memory, given that the node uses `node_bytes`.
    pub(crate) fn free_bytes(&self, node_bytes: usize) -> usize {
        self.limit.saturating_sub(node_bytes).saturating_sub(self.memory.bytes.load(SeqCst))
    }

    pub(crate) fn push(&mut self, conn: ConnId, request: R) {
        self.waiting.push_back((conn, request));
    }

    /// Returns the next request and its size limit, if there is free memory.
    pub(crate) fn pop(&mut self, node_bytes: usize) -> Option<(R, i32)> {
        if self.waiting.is_empty() {
            return None;
        }
        let mut free = self.free_bytes(node_bytes);
        if free == 0 {
            // Check again after setting the flag, or a release in between would go unnoticed.
            self.memory.has_waiters.store(true, SeqCst);
            free = self.free_bytes(node_bytes);
        }
        let (_, request) = self.waiting.pop_front_if(|_| free > 0)?;
        self.clear_flag_if_empty();
        Some((request, FetchResponse::max_bytes_for(free)))
    }

    pub(crate) fn remove_connection(&mut self, conn: ConnId) {
        self.waiting.retain(|(other, _)| *other != conn);
        self.clear_flag_if_empty();
    }

    fn clear_flag_if_empty(&self) {
        if self.waiting.is_empty() && self.memory.has_waiters() {
            self.memory.has_waiters.store(false, SeqCst);
        }
    }

    /// Accounts for the records that a response has in memory, if it has any.
    pub(crate) fn reserve(&self, response: &Response) -> Option<ResponseReservation> {
        let bytes: usize = match response {
            Response::Fetch(fetch) => {
                fetch.records.iter().flatten().flatten().map(Bytes::len).sum()
            }
            Response::ShareFetch(data) => {
                let partitions = data.responses.iter().flat_map(|topic| &topic.partitions);
                partitions.filter_map(|it| it.records.as_ref()).map(Bytes::len).sum()
            }
            _ => 0,
        };
        (bytes > 0).then(|| {
            self.memory.bytes.fetch_add(bytes, SeqCst);
            ResponseReservation { memory: Arc::clone(&self.memory), bytes }
        })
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
    fn size_limit_shrinks_as_memory_fills() {
        let mut queue = FetchQueue::new(1_000, Arc::default());
        (1..=2).for_each(|conn| queue.push(ConnId(conn), conn));
        assert_eq!(queue.pop(0), Some((1, 250)));
        let _unsent = queue.reserve(&response(400));
        assert_eq!(queue.pop(200), Some((2, 100)));
    }

    #[test]
    fn requests_wait_in_order_until_a_response_is_sent() {
        let memory = Arc::new(ResponseMemory::default());
        let mut queue = FetchQueue::new(1_000, Arc::clone(&memory));
        let unsent = queue.reserve(&response(1_000));
        (1..=3).for_each(|conn| queue.push(ConnId(conn), conn));
        assert_eq!(queue.pop(0), None);
        assert!(memory.has_waiters());
        queue.remove_connection(ConnId(1));
        drop(unsent);
        assert_eq!([queue.pop(0), queue.pop(0)], [Some((2, 250)), Some((3, 250))]);
        assert!(!memory.has_waiters());
    }
}
