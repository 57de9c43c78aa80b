//! The connections between clients and brokers. Each one delivers its messages in order.

use verdict_collections::{ChunkMap, ChunkSet};
use verdict_core::io::ConnId;

use super::event_queue::{EventQueue, ScheduledEvent};
use crate::history::ClientId;

/// The network's state for one connection.
#[derive(Clone, Debug)]
struct NetworkLink {
    client: ClientId,
    /// The arrival time of the last message to the broker. Later messages arrive after it.
    to_broker_us: u64,
    /// The arrival time of the last message to the client. Later messages arrive after it.
    to_client_us: u64,
    client_open: bool,
    /// The broker at the other end.
    broker: usize,
    /// Whether requests still in flight are discarded on arrival.
    reset: bool,
    /// Whether the network holds a request, and behind it the closing of the client's end.
    is_held: bool,
    /// Whether a late request has arrived well before the end, so that the connection looks alive.
    has_outlived_request: bool,
}

/// The connections of all clients.
#[derive(Clone, Debug)]
pub(crate) struct ClientNetwork {
    links: ChunkMap<ConnId, NetworkLink>,
    next_conn: u64,
    /// Connections with a lower id predate the last power loss or the conformance checks, and
    /// deliver nothing.
    first_conn: u64,
    /// The later connections whose messages are dropped too.
    dropped: ChunkSet<ConnId>,
}

impl ClientNetwork {
    pub(super) fn new() -> Self {
        Self { links: ChunkMap::new(), next_conn: 1, first_conn: 0, dropped: ChunkSet::new() }
    }

    /// Opens a connection.
    pub(super) fn connect(&mut self, client: ClientId, broker: usize) -> ConnId {
        let conn = ConnId(self.next_conn);
        self.next_conn += 1;
        let link = NetworkLink {
            client,
            to_broker_us: 0,
            to_client_us: 0,
            client_open: true,
            broker,
            reset: false,
            is_held: false,
            has_outlived_request: false,
        };
        self.links.insert(conn, link);
        conn
    }

    /// Closes the client's end. The broker notices after the last request has arrived.
    pub(super) fn close(&mut self, queue: &mut EventQueue, now_us: u64, conn: ConnId) {
        let Some(link) = self.links.get_mut(&conn) else { return };
        link.client_open = false;
        if link.is_held {
            return;
        }
        let at = link.to_broker_us.max(now_us) + 1;
        queue.push(at, ScheduledEvent::ConnClosed { conn });
    }

    /// Keeps the broker from noticing that a connection is closed, or ends that.
    pub(super) fn set_held(&mut self, conn: ConnId, is_held: bool) {
        if let Some(link) = self.links.get_mut(&conn) {
            link.is_held = is_held;
        }
    }

    /// Notes whether a late request arrives with the end of its connection. Returns whether all have so far.
    pub(super) fn note_late_request(&mut self, conn: ConnId, arrives_with_end: bool) -> bool {
        let Some(link) = self.links.get_mut(&conn) else { return false };
        link.has_outlived_request |= !arrives_with_end;
        !link.has_outlived_request
    }

    /// Returns the id that the next connection will have.
    pub(crate) const fn next_conn(&self) -> ConnId {
        ConnId(self.next_conn)
    }

    /// Returns the connections to a broker from this id on, oldest first.
    pub(crate) fn opened_since(
        &self,
        first: ConnId,
        broker: usize,
    ) -> impl Iterator<Item = ConnId> {
        self.links
            .range(first..)
            .filter(move |(_, link)| link.broker == broker)
            .map(|(conn, _)| *conn)
    }

    pub(super) fn reset(&mut self, conn: ConnId) {
        if let Some(link) = self.links.get_mut(&conn) {
            link.reset = true;
        }
    }

    pub(super) fn remove(&mut self, conn: ConnId) {
        self.links.remove(&conn);
    }

    pub(super) fn conns(&self) -> Vec<ConnId> {
        self.links.keys().copied().collect()
    }

    /// Returns the client that opened a connection.
    pub(crate) fn client_of(&self, conn: ConnId) -> Option<ClientId> {
        self.links.get(&conn).map(|link| link.client)
    }

    pub(super) fn broker_of(&self, conn: ConnId) -> Option<usize> {
        self.links.get(&conn).map(|link| link.broker)
    }

    /// Returns whether the client's end is open.
    pub(super) fn is_open(&self, conn: ConnId) -> bool {
        self.links.get(&conn).is_some_and(|link| link.client_open)
    }

    pub(crate) fn has_requests_in_flight(&self, conn: ConnId, now_us: u64) -> bool {
        self.links.get(&conn).is_some_and(|link| link.client_open && link.to_broker_us > now_us)
    }

    pub(crate) fn last_arrival_us(&self, conn: ConnId) -> u64 {
        self.links.get(&conn).map_or(0, |link| link.to_broker_us)
    }

    pub(super) fn was_reset(&self, conn: ConnId) -> bool {
        // An unknown connection is already closed. Its request was deferred by a pause.
        self.links.get(&conn).is_none_or(|link| link.reset)
    }

    /// Drops all messages in flight on the existing connections.
    pub(crate) const fn drop_in_flight(&mut self) {
        self.first_conn = self.next_conn;
    }

    /// Drops all messages in flight on one connection.
    pub(crate) fn drop_in_flight_on(&mut self, conn: ConnId) {
        self.dropped.insert(conn);
    }

    /// Returns whether the messages of a connection are dropped, as after a power loss.
    pub(crate) fn is_dead(&self, conn: ConnId) -> bool {
        conn.0 < self.first_conn || self.dropped.contains(&conn)
    }

    /// Makes the requests on a new connection arrive after `until_us`.
    pub(super) fn delay_requests(&mut self, conn: ConnId, until_us: u64) {
        if let Some(link) = self.links.get_mut(&conn) {
            link.to_broker_us = until_us;
        }
    }

    /// Lets new responses follow one that arrives at `at_us`, after it has been moved forward.
    pub(super) fn resume_responses(&mut self, conn: ConnId, at_us: u64) {
        if let Some(link) = self.links.get_mut(&conn) {
            link.to_client_us = link.to_client_us.min(at_us);
        }
    }

    /// Returns the arrival time of a new request, which cannot overtake the previous one.
    pub(super) fn order_request(&mut self, conn: ConnId, earliest_us: u64) -> Option<u64> {
        let link = self.links.get_mut(&conn)?;
        link.to_broker_us = earliest_us.max(link.to_broker_us + 1);
        Some(link.to_broker_us)
    }

    /// Returns the arrival time of a new response, which cannot overtake the previous one.
    pub(super) fn order_response(&mut self, conn: ConnId, earliest_us: u64) -> Option<u64> {
        let link = self.links.get_mut(&conn)?;
        link.to_client_us = earliest_us.max(link.to_client_us + 1);
        Some(link.to_client_us)
    }
}
