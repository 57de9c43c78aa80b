//! Requests that the network keeps after their connection has closed, and delivers later.

use verdict_core::io::ConnId;

use super::cluster::PeerRequest;
use super::event_queue::ScheduledEvent;
use super::late_requests::ConnectionEnd;
use super::{Env, HeldRequest, HeldRoute, RequestKey};
use crate::trace::timeline::display::api_name;
use verdict_core::wire::Request;

/// Longer than a broker waits for the end of a connection.
const SCRIPTED_END_DELAY_US: u64 = 150_000;

/// The requests that the network has held in this run.
#[derive(Clone, Debug, Default)]
pub(crate) struct HeldRequests {
    /// The requests that scripted faults have held, or `None` after their release.
    held: Vec<Option<HeldRequest>>,
    /// The connections on which held requests were released.
    released: Vec<ConnId>,
    /// The connections whose requests arrive even after a reset, as a step or an abandoned commit requires.
    pub(crate) kept_open: Vec<ConnId>,
}

impl HeldRequests {
    fn push(&mut self, held: HeldRequest) {
        self.held.push(Some(held));
    }

    /// Returns the numbers of the requests that are still held. The first to be held has number 1.
    pub(crate) fn numbers(&self) -> impl Iterator<Item = usize> {
        (1..).zip(&self.held).filter(|(_, held)| held.is_some()).map(|(number, _)| number)
    }

    fn take(&mut self, number: usize) -> Option<HeldRequest> {
        self.held.get_mut(number.wrapping_sub(1)).and_then(Option::take)
    }

    fn on_release(&mut self, conn: ConnId) {
        self.released.push(conn);
    }

    pub(super) fn is_released(&self, conn: ConnId) -> bool {
        self.released.contains(&conn)
    }
}

impl Env {
    /// Keeps a request and closes its connection, so that the sender retries or gives up.
    pub(super) fn hold(&mut self, held: HeldRequest) {
        // The protections judge a request by its connection, so the broker's end must stay open.
        self.network.set_held(held.key.conn, self.has_protections);
        self.break_link(held.key.conn);
        self.held_requests.push(held);
    }

    /// Delivers the copy of a request between brokers. Its sender ignores the response.
    pub(super) fn deliver_copy(
        &mut self,
        peer: PeerRequest,
        version: i16,
        request: Box<Request>,
        at_us: u64,
    ) {
        let conn = self.cluster_mut().peers.reopen(peer);
        self.observations.await_arrival(at_us);
        self.held_requests.on_release(conn);
        self.queue.push(at_us, ScheduledEvent::RequestArrives { conn, corr: 0, version, request });
    }

    /// Delivers a held request. Its sender ignores the response.
    pub(crate) fn release(
        &mut self,
        number: usize,
        end: ConnectionEnd,
    ) -> Result<(), &'static str> {
        let held = self.held_requests.take(number);
        let HeldRequest { route, key, version, request } =
            held.ok_or("no such request was held")?;
        self.trace.fault(self.now_us, || format!("the held {} arrives", api_name(&request)));
        if let HeldRoute::Client { client, .. } = route {
            self.trace_line(client, || format!("  the held {} arrives", api_name(&request)));
        }
        let conn = match route {
            HeldRoute::Client { client, .. } if self.has_protections => {
                let RequestKey { conn, corr } = key;
                self.note_request(client, key, version, &request, true);
                self.held_requests.on_release(conn);
                let at_us = self.network.order_request(conn, self.now_us).unwrap_or(self.now_us);
                self.queue
                    .push(at_us, ScheduledEvent::RequestArrives { conn, corr, version, request });
                self.network.set_held(conn, false);
                self.close(conn);
                if end == ConnectionEnd::Later {
                    self.delay_end(conn, SCRIPTED_END_DELAY_US);
                }
                return Ok(());
            }
            HeldRoute::Client { client, broker } => {
                let conn = self.connect(client, broker);
                self.note_request(client, RequestKey { conn, corr: 0 }, version, &request, true);
                conn
            }
            HeldRoute::Peer(peer) => self.cluster_mut().peers.reopen(peer),
        };
        self.held_requests.on_release(conn);
        self.observations.on_release(key, RequestKey { conn, corr: 0 });
        self.trace.update_timeline(|timeline| timeline.move_request(key, conn));
        let arrives = ScheduledEvent::RequestArrives { conn, corr: 0, version, request };
        self.queue.push(self.now_us, arrives);
        Ok(())
    }
}
