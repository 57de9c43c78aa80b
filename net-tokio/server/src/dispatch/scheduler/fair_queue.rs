//! What waits in front of the node: each connection's in its order, the connections in turn.

use std::collections::{BTreeMap, VecDeque};

use verdict_core::io::ConnId;

/// Things that wait, with their bytes.
pub(super) struct Line<T> {
    /// None of them is empty.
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

    /// The bytes of what [`Self::pop`] gives next.
    pub(super) fn next_bytes(&self) -> Option<u64> {
        Some(self.by_conn.get(self.turns.front()?)?.front()?.0)
    }

    pub(super) fn pop(&mut self) -> Option<T> {
        let conn = self.turns.pop_front()?;
        let waiting = self.by_conn.get_mut(&conn)?;
        let (_, thing) = waiting.pop_front()?;
        match waiting.front() {
            None => drop(self.by_conn.remove(&conn)),
            // It only waited to stay in order.
            Some((0, _)) => self.turns.push_front(conn),
            Some(_) => self.turns.push_back(conn),
        }
        Some(thing)
    }

    /// Takes out all of one connection, or of every one.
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
