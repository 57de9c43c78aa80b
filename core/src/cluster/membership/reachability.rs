//! Brokers [ping](crate::cluster::peer_ping) each other periodically, and after a metadata change.
//! No guarantee about stored data depends on pings. They serve six purposes:
//!
//! * A starting broker confirms that the others use its bucket, and not the one that it was copied
//!   from. A broker [accepts a ping](crate::cluster::peer_identity) only in that case.
//! * A client that has changed the metadata sees the change on every broker.
//! * A ping without a response replaces the connections to that broker, which may have died
//!   silently.
//! * Links that stay broken are reported, which leads to an [isolation](super::isolation). A crashed
//!   broker does not respond either, so a link counts only if the other broker's journal still grows.
//! * A broker that [refuses](super::refusals) them is sealed sooner.
//! * A broker that is [shutting down](super::shutdown) is not given more partitions.
//!
//! Each broker pings at a rate that follows from its own leases, so timeouts use the longest lease.

use alloc::collections::VecDeque;

use verdict_collections::{ChunkMap, ChunkSet};

use super::op_kind::RetriedOpKind;
use super::outbox::Outbox;
use super::refusals::Refusals;
use super::replacement::joining_process;
use super::view::ClusterView;
use super::{BrokerView, Membership, MembershipOutput};
use crate::cluster::chain::failure_detector::FailureDetector;
use crate::cluster::metadata::health_reports::HealthReport;
use crate::cluster::peer_ping::{Ping, PingResponse};
use crate::cluster::{
    BucketOp, BucketOutcome, Incarnation, MembershipEvent, NodeId, PeerError, keys,
};
use crate::outstanding::OutstandingWork;
use crate::time::Timestamp;

/// The maximum time that a broker may take to read announced metadata before it responds to a ping,
/// in ms.
const CATCH_UP_MS_MAX: u64 = 1_000;
/// The timeout of consecutive pings doubles up to the lease or this value, so that a slow handshake
/// can complete.
const LONGEST_TIMEOUT_MS_MIN: u64 = 3_000;
/// The number of periodic pings that a broker sends in a lease to those that it does not monitor.
const PINGS_PER_LEASE_MAX: u64 = 60;

#[derive(Clone, Copy, Debug)]
struct InFlightPing {
    number: u64,
    /// The metadata end that it announces.
    end: u64,
}

/// The ping state of another broker.
#[derive(Clone, Debug, Default)]
struct PeerState {
    node: NodeId,
    /// Changes whenever the connections to the broker must be replaced.
    generation: u64,
    in_flight: Option<InFlightPing>,
    /// The metadata end announced by the last completed ping.
    has_read: u64,
    /// Whether the broker is unresponsive, so that propagation does not wait for it.
    is_unresponsive: bool,
    /// The time at which the last ping started or completed.
    last_at: Timestamp,
    /// The response to the last completed ping.
    response: Option<PingResponse>,
    /// The start of the first ping since the last response.
    waiting_since: Option<Timestamp>,
    /// The number of pings that have timed out since the last response.
    timeouts: u32,
    /// Whether the broker has written to its journal while it did not respond.
    is_cut: bool,
    has_pinged: bool,
    /// Whether the broker is known to use this bucket: it has accepted a ping, written to the bucket,
    /// or joined after this process.
    is_confirmed: bool,
    refusals: Refusals,
}

impl PeerState {
    fn waiting_ms(&self, now: Timestamp) -> u64 {
        self.waiting_since.map_or(0, |since| now.ms_since(since))
    }

    /// Returns whether the broker has either crashed or is cut off, and it is not known which.
    fn is_suspect(&self, now: Timestamp, lease_ms: u64) -> bool {
        !self.is_cut && self.waiting_ms(now) > lease_ms / 4
    }

    /// Returns whether the broker's journal must be watched closely.
    fn needs_monitoring(&self, now: Timestamp, lease_ms: u64) -> bool {
        self.is_suspect(now, lease_ms)
            || (!self.is_confirmed && self.waiting_ms(now) > lease_ms / 4)
    }

    /// Returns whether to read the broker's short lease.
    fn complete_ping(
        &mut self,
        now: Timestamp,
        end: u64,
        result: Result<PingResponse, PeerError>,
    ) -> bool {
        let response = result.ok();
        self.in_flight = None;
        self.has_read = end;
        self.last_at = now;
        self.response = response;
        self.is_unresponsive = response.is_none();
        if response.is_some() {
            self.waiting_since = None;
            self.timeouts = 0;
            self.is_cut = false;
            self.is_confirmed = true;
        }
        self.refusals.on_ping(now, result.err())
    }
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
    /// The time of the last incoming ping, or of a later membership change.
    pinged_at: Timestamp,
    /// Whether another broker has written to its journal while none pinged this one.
    is_unreached: bool,
    /// The time of the first join of this process.
    joined_at: Option<Timestamp>,
    /// Whether [`Self::has_been_reached`] has held, so that brokers that join later do not matter.
    was_reached: bool,
    /// The time of the next check for pings to send.
    next_at: Option<Timestamp>,
}

/// Returns whether a broker has written to its journal long enough after `since` that the PUT cannot
/// have been in flight at a crash.
fn has_written_after(detector: &FailureDetector, since: Timestamp, lease_ms: u64) -> bool {
    detector.alive_at() > since.after_ms(lease_ms / 4)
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

    /// Confirms the writer of a metadata object that follows this process's join.
    pub(super) fn on_metadata_object(&mut self, writer: Incarnation) {
        if let Some(peer) = self.peers.get_mut(&writer).filter(|_| self.joined_at.is_some()) {
            peer.is_confirmed = true;
        }
    }

    /// Updates the set of peers after a membership change.
    pub(super) fn update_peers(&mut self, now: Timestamp, view: &ClusterView, out: &mut Outbox) {
        let own = view.config.member.id;
        let mut known = core::mem::take(&mut self.peers);
        for (&node, joined) in view.state.members().iter().filter(|(node, _)| **node != own) {
            let peer = known.remove(&joined.incarnation).unwrap_or_else(|| PeerState {
                node,
                generation: out.next_number(),
                is_confirmed: self.joined_at.is_some(),
                ..PeerState::default()
            });
            self.peers.insert(joined.incarnation, peer);
        }
        if self.joined_at.is_some() {
            // The host of an ended incarnation may have failed without closing its connections.
            for peer in known.into_values() {
                out.notify_broker(MembershipEvent::ConnectionsReset(peer.node));
            }
        }
        if view.journal.is_some() {
            self.joined_at.get_or_insert(now);
        }
        self.is_unreached &= !self.peers.is_empty();
        self.pinged_at = now;
        self.check_now(now);
    }

    /// Sends the pings that are due and reconsiders the broker's isolation, without waiting for the
    /// next periodic check.
    pub(super) const fn check_now(&mut self, now: Timestamp) {
        self.next_at = Some(now);
    }

    /// Starts announcing a metadata change made by this broker.
    pub(super) fn propagate_metadata(&mut self, now: Timestamp, view: &ClusterView) {
        let until = now.after_ms(catch_up_ms(view.leases.longest_ms) * 3 / 2);
        self.unpropagated.push_back((view.state.next(), until));
        self.check_now(now);
    }

    fn expire_pings(&mut self, now: Timestamp, view: &ClusterView, out: &mut Outbox) {
        let lease_ms = view.leases.longest_ms;
        for peer in self.peers.values_mut() {
            let timeout_ms = (lease_ms / 3) << peer.timeouts.min(8);
            let timeout_ms = timeout_ms.min(lease_ms.max(LONGEST_TIMEOUT_MS_MIN));
            if let Some(ping) = peer.in_flight
                && now.ms_since(peer.last_at) >= timeout_ms
            {
                peer.complete_ping(now, ping.end, Err(PeerError::Disconnected));
                // The next ping tries a new connection at once.
                peer.last_at = Timestamp::default();
                peer.timeouts += 1;
                peer.generation = out.next_number();
                out.notify_broker(MembershipEvent::ConnectionsReset(peer.node));
            }
        }
    }

    fn send_pings(&mut self, now: Timestamp, view: &ClusterView, out: &mut Outbox) {
        let lease_ms = view.config.short_lease_ms;
        let target_end = self.unpropagated.back().map_or(0, |(end, _)| *end);
        let unmonitored_ms = view.config.lease_ms * self.peers.len() as u64 / PINGS_PER_LEASE_MAX;
        for (incarnation, peer) in &mut self.peers {
            let is_new = peer.response.is_none() && peer.waiting_since.is_none();
            let interval_ms = if is_new || (peer.has_read < target_end && !peer.is_unresponsive) {
                0
            } else if peer.is_unresponsive || view.detectors.contains_key(incarnation) {
                lease_ms / 6
            } else {
                unmonitored_ms.max(lease_ms / 6)
            };
            if peer.in_flight.is_none() && peer.last_at.after_ms(interval_ms) <= now {
                let number = out.next_number();
                peer.in_flight = Some(InFlightPing { number, end: view.state.next() });
                peer.last_at = now;
                peer.waiting_since.get_or_insert(now);
                out.outputs.push_back(MembershipOutput::Ping(number, peer.node));
            }
        }
        self.next_at = (!self.peers.is_empty()).then(|| now.after_ms(lease_ms / 12));
    }

    /// Updates the state of the links with the evidence of the failure detectors.
    fn observe_journals(&mut self, now: Timestamp, view: &ClusterView) {
        let lease_ms = view.leases.longest_ms;
        for (incarnation, peer) in &mut self.peers {
            peer.is_confirmed |=
                view.detectors.get(incarnation).is_some_and(FailureDetector::has_seen_write);
            if let (Some(since), Some(detector)) =
                (peer.waiting_since, view.detectors.get(incarnation))
            {
                peer.is_cut |= now.ms_since(since) > lease_ms / 2
                    && has_written_after(detector, since, lease_ms);
            }
        }
        self.is_unreached |= now.ms_since(self.pinged_at) > lease_ms / 2
            && view.detectors.values().any(|it| has_written_after(it, self.pinged_at, lease_ms));
    }

    fn report_refusals(&self, now: Timestamp, view: &mut ClusterView) {
        for (incarnation, detector) in &mut view.detectors {
            let peer = self.peers.get(incarnation);
            detector.set_refusals(now, peer.and_then(|peer| peer.refusals.period()));
        }
    }

    /// Returns the brokers whose journals must be watched closely.
    fn suspects(&self, now: Timestamp, view: &ClusterView) -> ChunkSet<Incarnation> {
        let suspects =
            self.peers.iter().filter(|(_, it)| it.needs_monitoring(now, view.leases.longest_ms));
        suspects.map(|(incarnation, _)| *incarnation).collect()
    }

    /// Returns this broker's broken links, or `None` while it does not know whether a broker has
    /// crashed.
    pub(super) fn broken_links(&self, now: Timestamp, view: &ClusterView) -> Option<HealthReport> {
        if self.peers.values().any(|peer| peer.is_suspect(now, view.leases.longest_ms)) {
            return None;
        }
        let cut = self.peers.iter().filter(|(_, peer)| peer.is_cut);
        Some(HealthReport {
            cannot_reach: cut.map(|(incarnation, _)| *incarnation).collect(),
            is_unreached: self.is_unreached,
            has_failing_disk: false,
        })
    }

    pub(super) fn has_pinged(&self, broker: Incarnation) -> bool {
        self.peers.get(&broker).is_some_and(|peer| peer.has_pinged)
    }

    /// Returns whether a broker may belong to the cluster that this bucket was copied from.
    pub(super) fn is_unconfirmed(&self, broker: Incarnation) -> bool {
        self.peers.get(&broker).is_some_and(|peer| !peer.is_confirmed)
    }

    pub(super) fn is_known_alive(&self, broker: Incarnation) -> bool {
        self.peers.get(&broker).is_some_and(|peer| peer.is_cut || peer.response.is_some())
    }

    /// Returns the brokers that responded to their last ping, and were not shutting down.
    pub(super) fn recipients(&self) -> ChunkSet<NodeId> {
        let stays = |peer: &&PeerState| peer.response.is_some_and(|it| !it.is_shutting_down);
        self.peers.values().filter(stays).map(|peer| peer.node).collect()
    }

    pub(super) fn has_failing_peer(&self, now: Timestamp, view: &ClusterView) -> bool {
        self.peers.values().any(|peer| peer.waiting_ms(now) > view.leases.longest_ms / 2)
    }

    /// Returns whether other brokers respond, and none of them reaches the bucket.
    pub(super) fn shares_bucket_outage(&self) -> bool {
        let responses = || self.peers.values().filter_map(|peer| peer.response);
        responses().next().is_some() && responses().all(|response| response.lacks_bucket)
    }

    /// Returns whether the other leaders have reached this process. One that has not within a lease
    /// is dead or has reported the link, or is of a release that pings only some brokers.
    pub(super) fn has_been_reached(&self, now: Timestamp, view: &ClusterView) -> bool {
        let is_new = self.joined_at.is_none_or(|at| now.ms_since(at) < view.leases.longest_ms);
        let mut leaders = self.peers.values().filter(|peer| view.state.can_lead(peer.node));
        self.was_reached
            || leaders.all(|peer| peer.has_pinged)
            || (!is_new && self.peers.values().any(|peer| peer.has_pinged))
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

    /// Returns whether this process has joined, and knows that every live broker uses its bucket.
    pub(crate) fn has_confirmed_brokers(&self) -> bool {
        let Reachability { joined_at, peers, .. } = &self.reachability;
        joined_at.is_some() && peers.values().all(|peer| peer.is_confirmed)
    }

    /// Returns a number that changes whenever the connections to a broker must be replaced.
    pub(crate) fn connection_generation(&self, node: NodeId) -> u64 {
        let broker = self.view.state.members().get(&node);
        let peer = broker.and_then(|it| self.reachability.peers.get(&it.incarnation));
        peer.map_or(0, |peer| peer.generation)
    }

    /// Sends the pings and ping responses that are due. Both wait for logs that are being loaded,
    /// because clients cannot use a new partition until then.
    pub(super) fn process_pings(&mut self, now: Timestamp, node: BrokerView<'_>) {
        let BrokerView { is_loading_logs, has_failing_disk, .. } = node;
        // Let the broker apply the metadata that was read first.
        if !self.out.outputs.is_empty() {
            return;
        }
        let response = PingResponse {
            lacks_bucket: self.lacks_bucket(now),
            is_shutting_down: self.shutdown.is_some() || self.view.phase.is_leaving(),
        };
        let Reachability { peers, unpropagated, incoming, next_at, .. } = &mut self.reachability;
        while let Some((id, ..)) = incoming.pop_front_if(|(_, end, until)| {
            *until <= now || (*end <= self.view.state.next() && !is_loading_logs)
        }) {
            self.out.outputs.push_back(MembershipOutput::PingResponse(id, response));
        }
        let has_all = |peer: &PeerState, end| peer.is_unresponsive || peer.has_read >= end;
        while let Some((end, _)) = unpropagated.pop_front_if(|(end, until)| {
            *until <= now || (!is_loading_logs && peers.values().all(|peer| has_all(peer, *end)))
        }) {
            peers.values_mut().for_each(|peer| peer.is_unresponsive |= peer.has_read < end);
        }
        if next_at.take_if(|at| *at <= now).is_some() && !self.brokers.is_empty() {
            self.isolation.is_cordoned = (node.is_cordoned)();
            self.check_peers(now, has_failing_disk);
        }
    }

    fn check_peers(&mut self, now: Timestamp, has_failing_disk: bool) {
        let reachability = &mut self.reachability;
        reachability.expire_pings(now, &self.view, &mut self.out);
        reachability.send_pings(now, &self.view, &mut self.out);
        reachability.observe_journals(now, &self.view);
        reachability.was_reached |= reachability.has_been_reached(now, &self.view);
        let suspects = reachability.suspects(now, &self.view);
        if suspects != self.view.suspects {
            self.view.suspects = suspects;
            self.view.update_detectors(&mut self.out);
        }
        reachability.report_refusals(now, &mut self.view);
        self.isolation.update(
            now,
            has_failing_disk,
            &self.reachability,
            &mut self.view,
            &mut self.out,
        );
    }

    /// Handles the completion of a ping that this broker sent.
    pub(crate) fn on_ping_completed(
        &mut self,
        now: Timestamp,
        number: u64,
        result: Result<PingResponse, PeerError>,
    ) {
        self.wake();
        for (&incarnation, peer) in &mut self.reachability.peers {
            if let Some(ping) = peer.in_flight.filter(|ping| ping.number == number)
                && peer.complete_ping(now, ping.end, result)
            {
                let join = BucketOp::Get { key: keys::metadata(incarnation.0) };
                self.out.retries.push(RetriedOpKind::ReadShortLease(incarnation), join);
            }
        }
        self.reachability.report_refusals(now, &mut self.view);
        // A periodic ping changes nothing that could not wait for the next check.
        if !self.reachability.unpropagated.is_empty() {
            self.reachability.check_now(now);
        }
    }

    pub(super) fn on_short_lease_read(
        &mut self,
        now: Timestamp,
        broker: Incarnation,
        outcome: BucketOutcome,
    ) {
        // The incarnation may have ended during the read.
        if let Some(peer) = self.reachability.peers.get_mut(&broker) {
            let process = joining_process(outcome, broker);
            peer.refusals.on_join_read(process.and_then(|it| it.short_lease_ms));
            self.reachability.report_refusals(now, &mut self.view);
        }
    }

    /// Handles a ping from another broker.
    pub(crate) fn on_ping(&mut self, now: Timestamp, id: u64, ping: Ping) {
        self.wake();
        let reachability = &mut self.reachability;
        reachability.pinged_at = now;
        reachability.is_unreached = false;
        let sender = self.view.state.members().get(&ping.from);
        if let Some(peer) = sender.and_then(|it| reachability.peers.get_mut(&it.incarnation)) {
            peer.has_pinged = true;
        }
        let until = now.after_ms(catch_up_ms(self.view.config.lease_ms));
        reachability.incoming.push_back((id, ping.end, until));
        if ping.end > self.view.state.next() {
            self.out.metadata.poll_now();
        }
    }
}
