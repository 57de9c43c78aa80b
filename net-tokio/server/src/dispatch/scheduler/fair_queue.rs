//! A queue that is FIFO within each connection and round-robin across connections.

use std::collections::VecDeque;

use verdict_collections::ChunkMap;
use verdict_core::io::ConnId;

/// Queued items with their sizes in bytes.
pub(super) struct FairQueue<T> {
    /// Contains no empty queues.
    by_conn: ChunkMap<ConnId, VecDeque<(u64, T)>>,
    round_robin: VecDeque<ConnId>,
}

impl<T> FairQueue<T> {
    pub(super) const fn new() -> Self {
        Self { by_conn: ChunkMap::new(), round_robin: VecDeque::new() }
    }

    pub(super) fn contains(&self, conn: ConnId) -> bool {
        self.by_conn.contains_key(&conn)
    }

    pub(super) fn push(&mut self, conn: ConnId, bytes: u64, item: T) {
        if !self.contains(conn) {
            self.round_robin.push_back(conn);
        }
        self.by_conn.entry(conn).or_default().push_back((bytes, item));
    }

    /// Returns the size of the item that [`Self::pop`] returns next.
    pub(super) fn next_bytes(&self) -> Option<u64> {
        Some(self.by_conn.get(self.round_robin.front()?)?.front()?.0)
    }

    pub(super) fn pop(&mut self) -> Option<T> {
        let conn = self.round_robin.pop_front()?;
        let queue = self.by_conn.get_mut(&conn)?;
        let (_, item) = queue.pop_front()?;
        match queue.front() {
            None => drop(self.by_conn.remove(&conn)),
            // The next item was queued only to preserve ordering, so it follows immediately.
            Some((0, _)) => self.round_robin.push_front(conn),
            Some(_) => self.round_robin.push_back(conn),
        }
        Some(item)
    }

    /// Removes all items of `conn`, or of all connections.
    pub(super) fn take(&mut self, conn: Option<ConnId>) -> Vec<T> {
        let conns = conn.map_or(ConnId(0)..=ConnId(u64::MAX), |conn| conn..=conn);
        let taken = self.by_conn.extract_if(conns, |_, _| true).flat_map(|(_, queue)| queue);
        let taken: Vec<T> = taken.map(|(_, item)| item).collect();
        if !taken.is_empty() {
            self.round_robin.retain(|conn| self.by_conn.contains_key(conn));
        }
        taken
    }
}
