//! The inter-broker network. It is unused with a standalone broker.

use std::sync::Arc;

use verdict_core::cluster::{ClusterInput, PeerError, PeerRequestId};
use verdict_core::io::ConnId;
use verdict_core::wire::{Request, Response};

use super::{PEER_TIMEOUT_US, PeerRequest};
use crate::choices::{Choices, Fault, Label};
use crate::env::cluster::BrokerIncarnation;
use crate::env::event_queue::ScheduledEvent;
use crate::env::{Env, scripted_faults};
use crate::history::ClientId;
use crate::timeline::ApiResponse;
use crate::timeline::display::api_name;

impl Env {
    pub(in crate::env) fn peer_request(&mut self, conn: ConnId) -> PeerRequest {
        self.cluster_mut().peers[&conn].clone()
    }

    /// Sends an inter-broker request, which the network may drop or delay.
    pub(crate) fn send_to_peer(
        &mut self,
        sender: BrokerIncarnation,
        id: PeerRequestId,
        to: i32,
        version: i16,
        client_id: Arc<str>,
        request: Box<Request>,
    ) {
        let BrokerIncarnation { broker: from, incarnation } = sender;
        let to = to as usize - 1;
        let latency_us = self.choices.between(Label::Latency, 50, 1_000);
        let markers = matches!(&*request, Request::WriteTxnMarkers(_));
        if markers && version >= 2 && self.cluster_mut().legacy_brokers.contains(&to) {
            let result = Err(PeerError::UnsupportedVersion);
            let input = Box::new(ClusterInput::Answer { id, result });
            return self.queue.push(
                self.now_us + latency_us,
                ScheduledEvent::ClusterInput { broker: from, incarnation, input },
            );
        }
        let cluster = self.cluster_mut();
        let conn = ConnId(cluster.next_conn);
        cluster.next_conn += 1;
        cluster
            .peers
            .insert(conn, PeerRequest { from, incarnation, id, to, client_id, given_up: false });
        self.queue.push(self.now_us + PEER_TIMEOUT_US, ScheduledEvent::PeerTimeout { conn });
        self.maybe_cut(from, to);
        let api = api_name(&request);
        let scripted = self.scripted_faults.request(&format!("peer {api}"), from as ClientId);
        let mut delay =
            if let Some(scripted_faults::FaultAction::Delay(us)) = scripted { us } else { 0 };
        let is_held = scripted == Some(scripted_faults::FaultAction::Hold);
        if is_held || scripted == Some(scripted_faults::FaultAction::Drop) || self.is_cut(from, to)
        {
            let now_us = self.now_us;
            self.trace.update_timeline(|timeline| {
                timeline.broker_request(now_us, from, to, conn, &request, None);
            });
            if is_held {
                self.hold_peer_request(conn, version, request);
            }
            return;
        }
        if self.choices.chance(Label::PeerDelayed, self.profile.rate(Fault::PeerDelayed)) {
            delay += self.choices.between(Label::PeerFate, 100_000, 4_000_000);
        }
        let at = self.now_us + latency_us + delay;
        self.trace.update_timeline(|timeline| {
            timeline.broker_request(self.now_us, from, to, conn, &request, Some(at));
        });
        let corr = 0;
        self.queue.push(at, ScheduledEvent::RequestArrives { conn, corr, version, request });
    }

    /// Opens a connection for a request whose sender no longer waits for the response.
    pub(in crate::env) fn reopen_peer(&mut self, peer: PeerRequest) -> ConnId {
        let cluster = self.cluster_mut();
        let conn = ConnId(cluster.next_conn);
        cluster.next_conn += 1;
        cluster.peers.insert(conn, PeerRequest { given_up: true, ..peer });
        conn
    }

    /// Occasionally partitions the network between two brokers for a while, in one or both
    /// directions.
    fn maybe_cut(&mut self, from: usize, to: usize) {
        if !self.choices.chance(Label::PeersCut, self.profile.rate(Fault::PeersCut)) {
            return;
        }
        let until_us = self.now_us + self.outage_us(Label::PeerFate, 100_000, 5_000_000);
        self.cut_peers(from, &[to], until_us);
    }

    /// Partitions the network between a broker and others until the given time, in one or both
    /// directions.
    pub(crate) fn cut_peers(&mut self, broker: usize, others: &[usize], until_us: u64) {
        let directions = self.choices.below(Label::PeerFate, 3);
        for &other in others {
            let outgoing = (directions != 1).then_some((broker, other));
            let incoming = (directions != 0).then_some((other, broker));
            for direction in outgoing.into_iter().chain(incoming) {
                let known_us = self.cluster_mut().cut_until_us.entry(direction).or_default();
                *known_us = until_us.max(*known_us);
            }
        }
    }

    fn is_cut(&mut self, from: usize, to: usize) -> bool {
        let now_us = self.now_us;
        let until = self.cluster_mut().cut_until_us.get(&(from, to)).copied();
        until.is_some_and(|until| until > now_us)
            || self.choices.chance(Label::PeerLost, self.profile.rate(Fault::PeerLost))
    }

    /// Removes a closed inter-broker connection.
    pub(crate) fn remove_peer(&mut self, conn: ConnId) {
        if let Some(cluster) = &mut self.cluster {
            cluster.peers.remove(&conn);
        }
    }

    /// Returns the destination broker of an inter-broker connection.
    pub(crate) fn peer_broker(&self, conn: ConnId) -> Option<usize> {
        self.cluster.as_ref()?.peers.get(&conn).map(|peer| peer.to)
    }

    /// Returns the client id of the request on an inter-broker connection.
    pub(crate) fn peer_client_id(&self, conn: ConnId) -> Option<&Arc<str>> {
        self.cluster.as_ref()?.peers.get(&conn).map(|peer| &peer.client_id)
    }

    /// Returns the broker that opened an inter-broker connection.
    pub(crate) fn peer_sender(&self, conn: ConnId) -> Option<usize> {
        self.cluster.as_ref()?.peers.get(&conn).map(|peer| peer.from)
    }

    /// Returns whether the sender of an inter-broker request has stopped waiting, or `None` for a
    /// client connection.
    pub(crate) fn peer_gave_up(&self, conn: ConnId) -> Option<bool> {
        self.cluster.as_ref()?.peers.get(&conn).map(|peer| peer.given_up)
    }

    /// Sends an inter-broker response. Returns `false` for a client connection.
    pub(crate) fn respond_to_peer(&mut self, conn: ConnId, api: &str, response: &Response) -> bool {
        let Some(cluster) = &self.cluster else { return false };
        let Some(peer) = cluster.peers.get(&conn).cloned() else { return false };
        let scripted = self.scripted_faults.response(&format!("peer {api}"), peer.from as ClientId);
        let lost =
            scripted == Some(scripted_faults::FaultAction::Drop) || self.is_cut(peer.to, peer.from);
        let mut arrives_us = None;
        if !lost {
            arrives_us = self.complete_peer_request(conn, &Ok(response.clone()));
            self.queue.push(self.now_us + 1, ScheduledEvent::ConnClosed { conn });
        }
        let from = peer.to;
        let to = peer.from;
        self.trace.update_timeline(|timeline| {
            timeline.broker_response(
                self.now_us,
                from,
                to,
                conn,
                ApiResponse { api, body: response },
                arrives_us,
            );
        });
        // If the response is lost, the sender's request times out.
        true
    }

    /// Fails an inter-broker request with a disconnect. Returns `false` if the connection has no
    /// such request.
    pub(crate) fn break_peer(&mut self, conn: ConnId) -> bool {
        let is_peer = self.peer_broker(conn).is_some();
        if is_peer {
            self.complete_peer_request(conn, &Err(PeerError::Disconnected));
        }
        is_peer
    }

    /// Schedules the result for the sender and returns its arrival time, or `None` if the sender
    /// has stopped waiting.
    fn complete_peer_request(
        &mut self,
        conn: ConnId,
        result: &Result<Response, PeerError>,
    ) -> Option<u64> {
        let peer = self.cluster_mut().peers.get_mut(&conn)?;
        if std::mem::replace(&mut peer.given_up, true) {
            return None;
        }
        let broker = peer.from;
        let incarnation = peer.incarnation;
        let id = peer.id;
        let mut at = self.now_us + self.choices.between(Label::Latency, 50, 1_000);
        if self.choices.chance(Label::PeerSlow, self.profile.rate(Fault::PeerSlow)) {
            at += self.choices.between(Label::PeerFate, 1_000, 80_000);
        }
        let input = Box::new(ClusterInput::Answer { id, result: result.clone() });
        self.queue.push(at, ScheduledEvent::ClusterInput { broker, incarnation, input });
        Some(at)
    }
}
