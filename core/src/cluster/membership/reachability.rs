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

use super::{Membership, MembershipOutput};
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
}

fn catch_up_ms(lease_ms: u64) -> u64 {
    (lease_ms / 8).min(CATCH_UP_MS_MAX)
}

impl Membership {
    /// Updates the set of peers after a membership change.
    pub(super) fn update_peers(&mut self, now: Timestamp) {
        let reachability = &mut self.reachability;
        let own = self.config.member.id;
        let mut known = core::mem::take(&mut reachability.peers);
        for (&node, joined) in self.state.members().iter().filter(|(node, _)| **node != own) {
            let peer = known
                .remove(&joined.incarnation)
                .unwrap_or(PeerState { node, ..PeerState::default() });
            reachability.peers.insert(joined.incarnation, peer);
        }
        if self.journal.is_none() || self.state.can_lead(own) {
            (reachability.reached_at, reachability.pinged_at) = (now, now);
        }
        reachability.next_at = Some(now);
    }

    /// Starts announcing a metadata change made by this broker.
    pub(super) fn propagate_metadata(&mut self, now: Timestamp) {
        let until = now.after_ms(catch_up_ms(self.leases.longest_ms) * 3 / 2);
        self.reachability.unpropagated.push_back((self.state.next(), until));
        self.reachability.next_at = Some(now);
    }

    /// Returns whether all responsive brokers have read this broker's metadata changes below `end`.
    pub(crate) fn has_propagated(&self, end: u64) -> bool {
        self.reachability.unpropagated.front().is_none_or(|(first, _)| *first > end)
    }

    /// Sends the pings and ping responses that are due. Both wait for logs that are being loaded,
    /// because clients cannot use a new partition until then.
    pub(super) fn process_pings(&mut self, now: Timestamp, is_loading_logs: bool) {
        // Let the broker apply the metadata that was read first.
        if !self.outputs.is_empty() {
            return;
        }
        let Reachability { peers, unpropagated, incoming, next_at, .. } = &mut self.reachability;
        while let Some((id, ..)) = incoming.pop_front_if(|(_, end, until)| {
            *until <= now || (*end <= self.state.next() && !is_loading_logs)
        }) {
            self.outputs.push_back(MembershipOutput::PingResponse(id));
        }
        let has_all = |peer: &PeerState, end| peer.is_unresponsive || peer.has_read >= end;
        while let Some((end, _)) = unpropagated.pop_front_if(|(end, until)| {
            *until <= now || (!is_loading_logs && peers.values().all(|peer| has_all(peer, *end)))
        }) {
            peers.values_mut().for_each(|peer| peer.is_unresponsive |= peer.has_read < end);
        }
        if next_at.take_if(|at| *at <= now).is_some() && !self.brokers.is_empty() {
            self.send_pings(now);
            self.update_isolation(now);
        }
    }

    fn send_pings(&mut self, now: Timestamp) {
        let reachability = &mut self.reachability;
        let lease_ms = self.leases.own_ms;
        let target_end = reachability.unpropagated.back().map_or(0, |(end, _)| *end);
        for (incarnation, peer) in &mut reachability.peers {
            let interval_ms = match peer.in_flight {
                Some(_) => self.leases.longest_ms,
                None if peer.has_read < target_end && !peer.is_unresponsive => 0,
                None if peer.is_unresponsive || self.detectors.contains_key(incarnation) => {
                    lease_ms / 6
                }
                None => continue,
            };
            if peer.last_at.after_ms(interval_ms) <= now {
                self.last_number += 1;
                (peer.in_flight, peer.last_at) = (Some((self.last_number, self.state.next())), now);
                self.outputs.push_back(MembershipOutput::Ping(self.last_number, peer.node));
            }
        }
        reachability.next_at =
            (!reachability.peers.is_empty()).then(|| now.after_ms(lease_ms / 12));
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
        let until = now.after_ms(catch_up_ms(self.config.lease_ms));
        self.reachability.incoming.push_back((id, end, until));
        if end > self.state.next() {
            self.metadata.poll_now();
        }
    }

    fn update_isolation(&mut self, now: Timestamp) {
        let own = self.config.member.id;
        let lease_ms = self.leases.longest_ms;
        if self.journal.is_none() || !self.metadata.is_idle() {
            return;
        }
        let since = self.reachability.reached_at.min(self.reachability.pinged_at);
        let is_isolated = now.ms_since(since) > lease_ms / 2;
        // Crashed brokers do not respond either, and must not be handed partitions.
        let others_live = || {
            self.reachability.peers.iter().any(|(incarnation, peer)| {
                let alive_at =
                    self.detectors.get(incarnation).map(super::FailureDetector::alive_at);
                alive_at > Some(since.after_ms(lease_ms / 4)) && self.state.can_lead(peer.node)
            })
        };
        match (self.state.can_lead(own), is_isolated) {
            (true, true) if others_live() => {
                tracing::warn!(
                    "this broker cannot reach any other broker or cannot be reached; \
                         handing over its partitions"
                );
            }
            (false, false) => tracing::info!("connectivity to other brokers restored"),
            _ => return,
        }
        self.metadata.submit_as(self.writer(), MetadataEntry::Isolated { is_isolated });
    }
}
