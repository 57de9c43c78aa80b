//! Brokers [ping](crate::cluster::peer_ping) all other brokers after a metadata change, and
//! periodically ping those that they monitor. No safety guarantee depends on pings. They serve two
//! purposes:
//!
//! * A client that has changed the metadata sees the change on every broker.
//! * A broker that reaches the bucket but cannot reach any other broker, or cannot be reached by
//!   any, marks itself as isolated and gives up its partitions. No transaction could span its
//!   partitions and theirs.
//!
//! Each broker pings at a rate that follows from its own lease, so timeouts use the longest lease.

use alloc::collections::VecDeque;

use verdict_collections::ChunkMap;

use super::outbox::Outbox;
use super::view::ClusterView;
use super::{Membership, MembershipOutput};
use crate::cluster::chain::failure_detector::FailureDetector;
use crate::cluster::metadata::entry::MetadataEntry;
use crate::cluster::{Incarnation, NodeId};
use crate::outstanding::OutstandingWork;
use crate::time::Timestamp;

/// The maximum time that a broker may take to read announced metadata before it responds to a ping,
/// in ms.
const CATCH_UP_MS_MAX: u64 = 1_000;

/// The ping state of another broker.
#[derive(Clone, Debug, Default)]
struct PeerState {
    node: NodeId,
    /// The ping in flight: its id and the metadata end that it announces.
    in_flight: Option<(u64, u64)>,
    /// The metadata end announced by the last completed ping.
    has_read: u64,
    /// Whether the broker is unresponsive, so that propagation does not wait for it.
    is_unresponsive: bool,
    /// The time at which the last ping started or completed.
    last_at: Timestamp,
}

/// The state of outgoing and incoming pings.
#[derive(Clone, Debug, Default)]
pub(super) struct Reachability {
    peers: ChunkMap<Incarnation, PeerState>,
    /// The metadata end after each of this broker's changes, with the deadline for the other
    /// brokers to read it.
    unpropagated: VecDeque<(u64, Timestamp)>,
    /// Incoming pings that await a response: the request id, the metadata end to reach first, and
    /// the deadline.
    incoming: VecDeque<(u64, u64, Timestamp)>,
    /// The time of the last ping response, and (next field) of the last incoming ping.
    reached_at: Timestamp,
    pinged_at: Timestamp,
    /// The time of the next check for pings to send.
    next_at: Option<Timestamp>,
}

impl Reachability {
    pub(super) fn next_timeout(&self) -> Option<Timestamp> {
        let unpropagated = self.unpropagated.front().map(|(_, until)| *until);
        let incoming = self.incoming.front().map(|(.., until)| *until);
        [self.next_at, unpropagated, incoming].into_iter().flatten().min()
    }

    pub(super) fn count_outstanding(&self, work: &mut OutstandingWork) {
        work.add("metadata changes being announced", self.unpropagated.len());
        work.add("pings waiting for a response", self.incoming.len());
    }

    /// Updates the set of peers after a membership change.
    pub(super) fn update_peers(&mut self, now: Timestamp, view: &ClusterView) {
        let own = view.config.member.id;
        let mut known = core::mem::take(&mut self.peers);
        for (&node, joined) in view.state.members().iter().filter(|(node, _)| **node != own) {
            let peer = known
                .remove(&joined.incarnation)
                .unwrap_or(PeerState { node, ..PeerState::default() });
            self.peers.insert(joined.incarnation, peer);
        }
        if view.journal.is_none() || view.state.can_lead(own) {
            (self.reached_at, self.pinged_at) = (now, now);
        }
        self.next_at = Some(now);
    }

    /// Starts announcing a metadata change made by this broker.
    pub(super) fn propagate_metadata(&mut self, now: Timestamp, view: &ClusterView) {
        let until = now.after_ms(catch_up_ms(view.leases.longest_ms) * 3 / 2);
        self.unpropagated.push_back((view.state.next(), until));
        self.next_at = Some(now);
    }

    fn send_pings(&mut self, now: Timestamp, view: &ClusterView, out: &mut Outbox) {
        let lease_ms = view.leases.own_ms;
        let target_end = self.unpropagated.back().map_or(0, |(end, _)| *end);
        for (incarnation, peer) in &mut self.peers {
            let interval_ms = match peer.in_flight {
                Some(_) => view.leases.longest_ms,
                None if peer.has_read < target_end && !peer.is_unresponsive => 0,
                None if peer.is_unresponsive || view.detectors.contains_key(incarnation) => {
                    lease_ms / 6
                }
                None => continue,
            };
            if peer.last_at.after_ms(interval_ms) <= now {
                let number = out.next_number();
                peer.in_flight = Some((number, view.state.next()));
                peer.last_at = now;
                out.outputs.push_back(MembershipOutput::Ping(number, peer.node));
            }
        }
        self.next_at = (!self.peers.is_empty()).then(|| now.after_ms(lease_ms / 12));
    }

    fn update_isolation(&self, now: Timestamp, view: &ClusterView, out: &mut Outbox) {
        let own = view.config.member.id;
        let lease_ms = view.leases.longest_ms;
        if view.journal.is_none() || !out.metadata.is_idle() {
            return;
        }
        let since = self.reached_at.min(self.pinged_at);
        let is_isolated = now.ms_since(since) > lease_ms / 2;
        // Crashed brokers do not respond either, and must not be handed partitions.
        let others_live = || {
            self.peers.iter().any(|(incarnation, peer)| {
                let alive_at = view.detectors.get(incarnation).map(FailureDetector::alive_at);
                alive_at > Some(since.after_ms(lease_ms / 4)) && view.state.can_lead(peer.node)
            })
        };
        match (view.state.can_lead(own), is_isolated) {
            (true, true) if others_live() => {
                tracing::warn!(
                    "this broker cannot reach any other broker or cannot be reached; \
                         handing over its partitions"
                );
            }
            (false, false) => tracing::info!("connectivity to other brokers restored"),
            _ => return,
        }
        out.metadata.submit_as(view.writer(), MetadataEntry::Isolated { is_isolated });
    }
}

fn catch_up_ms(lease_ms: u64) -> u64 {
    (lease_ms / 8).min(CATCH_UP_MS_MAX)
}

impl Membership {
    /// Returns whether all responsive brokers have read this broker's metadata changes below `end`.
    pub(crate) fn has_propagated(&self, end: u64) -> bool {
        self.reachability.unpropagated.front().is_none_or(|(first, _)| *first > end)
    }

    /// Sends the pings and ping responses that are due. Both wait for logs that are being loaded,
    /// because clients cannot use a new partition until then.
    pub(super) fn process_pings(&mut self, now: Timestamp, is_loading_logs: bool) {
        // Let the broker apply the metadata that was read first.
        if !self.out.outputs.is_empty() {
            return;
        }
        let Reachability { peers, unpropagated, incoming, next_at, .. } = &mut self.reachability;
        while let Some((id, ..)) = incoming.pop_front_if(|(_, end, until)| {
            *until <= now || (*end <= self.view.state.next() && !is_loading_logs)
        }) {
            self.out.outputs.push_back(MembershipOutput::PingResponse(id));
        }
        let has_all = |peer: &PeerState, end| peer.is_unresponsive || peer.has_read >= end;
        while let Some((end, _)) = unpropagated.pop_front_if(|(end, until)| {
            *until <= now || (!is_loading_logs && peers.values().all(|peer| has_all(peer, *end)))
        }) {
            peers.values_mut().for_each(|peer| peer.is_unresponsive |= peer.has_read < end);
        }
        if next_at.take_if(|at| *at <= now).is_some() && !self.brokers.is_empty() {
            self.reachability.send_pings(now, &self.view, &mut self.out);
            self.reachability.update_isolation(now, &self.view, &mut self.out);
        }
    }

    /// Handles the completion of a ping that this broker sent.
    pub(crate) fn on_ping_completed(&mut self, now: Timestamp, number: u64, has_response: bool) {
        let reachability = &mut self.reachability;
        for peer in reachability.peers.values_mut() {
            if let Some((_, end)) = peer.in_flight.take_if(|(ping_id, _)| *ping_id == number) {
                (peer.has_read, peer.is_unresponsive, peer.last_at) = (end, !has_response, now);
            }
        }
        if has_response {
            reachability.reached_at = now;
        }
        reachability.next_at = Some(now);
    }

    /// Handles a ping from another broker that announces the metadata end `end`.
    pub(crate) fn on_ping(&mut self, now: Timestamp, id: u64, end: u64) {
        self.reachability.pinged_at = now;
        let until = now.after_ms(catch_up_ms(self.view.config.lease_ms));
        self.reachability.incoming.push_back((id, end, until));
        if end > self.view.state.next() {
            self.out.metadata.poll_now();
        }
    }
}
