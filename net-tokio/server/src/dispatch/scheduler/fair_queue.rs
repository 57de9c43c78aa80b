//! A queue that is FIFO within each connection and round-robin across connections.

use std::collections::{BTreeMap, VecDeque};

use verdict_core::io::ConnId;

/// Queued items with their sizes in bytes.
pub(super) struct Line<T> {
    /// Contains no empty queues.
    by_conn: BTreeMap<ConnId, VecDeque<(u64, T)>>,
    turns: VecDeque<ConnId>,
}

impl<T> Line<T> {
    pub(super) const fn new() -> Self {
        Self { by_conn: BTreeMap::new(), turns: VecDeque::new() }
    }

    pub(super) fn has(&self, conn: ConnId) -> bool {
        self.by_conn.contains_key(&conn)
    }

    pub(super) fn push(&mut self, conn: ConnId, bytes: u64, thing: T) {
        if !self.has(conn) {
            self.turns.push_back(conn);
        }
        self.by_conn.entry(conn).or_default().push_back((bytes, thing));
    }

    /// Returns the size of the item that [`Self::pop`] returns next.
    pub(super) fn next_bytes(&self) -> Option<u64> {
        Some(self.by_conn.get(self.turns.front()?)?.front()?.0)
    }

    pub(super) fn pop(&mut self) -> Option<T> {
        let conn = self.turns.pop_front()?;
        let waiting = self.by_conn.get_mut(&conn)?;
        let (_, thing) = waiting.pop_front()?;
        match waiting.front() {
            None => drop(self.by_conn.remove(&conn)),
            // The next item was queued only to preserve ordering, so it follows immediately.
            Some((0, _)) => self.turns.push_front(conn),
            Some(_) => self.turns.push_back(conn),
        }
        Some(thing)
    }

    /// Removes all items of `conn`, or of all connections.
    pub(super) fn take(&mut self, conn: Option<ConnId>) -> Vec<T> {
        let conns = conn.map_or(ConnId(0)..=ConnId(u64::MAX), |conn| conn..=conn);
        let taken = self.by_conn.extract_if(conns, |_, _| true).flat_map(|(_, waiting)| waiting);
        let taken: Vec<T> = taken.map(|(_, thing)| thing).collect();
        if !taken.is_empty() {
            self.turns.retain(|conn| self.by_conn.contains_key(conn));
        }
        taken
    }
}
