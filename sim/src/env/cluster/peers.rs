//! The inter-broker network. It is unused with a standalone broker.

use std::sync::Arc;

use verdict_collections::{ChunkMap, ChunkSet};
use verdict_core::cluster::{ClusterInput, PeerError, PeerRequestId};
use verdict_core::io::ConnId;
use verdict_core::node::NodeView;
use verdict_core::wire::{Request, Response};

use super::refusals::Refusals;
use crate::env::cluster::BrokerIncarnation;
use crate::env::event_queue::ScheduledEvent;
use crate::env::holds::{Held, MESSAGE_HOLD_US, ProtocolStep};
use crate::env::scheduler::Scheduler;
use crate::env::{Env, HeldRequest, HeldRoute};
use crate::faults::action::is_fault;
use crate::faults::choices::{Choices, Label, owners};
use crate::faults::{Action, Fault};
use crate::history::ClientId;
use crate::requests::{RequestKey, partition_list, partitions_in_response, partitions_of};
use crate::trace::timeline::ApiResponse;
use crate::trace::timeline::display::api_name;
use verdict_core::types::TopicPartition;

/// The time after which a lost message breaks its connection, in microseconds.
const PEER_TIMEOUT_US: u64 = 1_000_000;
/// The same if the sender gets no error, so that only `request.timeout.ms` applies.
const SILENT_TIMEOUT_US: u64 = 30_000_000;
/// The first id of inter-broker connections.
const FIRST_PEER_CONN: u64 = 1 << 40;

/// An inter-broker request in flight.
#[derive(Clone, Debug)]
pub(crate) struct PeerRequest {
    pub(crate) from: usize,
    pub(crate) incarnation: u32,
    id: PeerRequestId,
    pub(crate) client_id: Arc<str>,
    pub(crate) to: usize,
    /// The generation of the sender's connections.
    generation: u64,
    /// Whether the harness sent the request in the broker's name.
    is_from_harness: bool,
    /// Whether the sender's driver has a result, such as a timeout.
    given_up: bool,
    /// Whether the sender's node no longer waits, although its driver may.
    is_abandoned: bool,
}

impl PeerRequest {
    /// Returns whether the sender may have sent a retry in place of this request.
    pub(crate) const fn is_late(&self) -> bool {
        self.given_up || self.is_abandoned
    }
}

/// One generation of the connections from a process to a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct PeerConnections {
    sender: BrokerIncarnation,
    to: usize,
    generation: u64,
}

/// How the network between two brokers fails.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Cut {
    Partition,
    Unreachable,
    DeadConnections,
}

const CUTS: [(u32, Cut); 3] =
    [(2, Cut::Partition), (1, Cut::Unreachable), (1, Cut::DeadConnections)];

/// A request that a scripted fault keeps for later.
enum KeptRequest {
    Held(HeldRequest),
    Copy { peer: PeerRequest, request: Box<Request>, at_us: u64 },
}

/// Adds the scripted fault of a message to the story.
fn note_fault(
    scheduler: &mut Scheduler<'_>,
    action: Option<Action>,
    api: &str,
    partitions: impl Fn() -> Vec<TopicPartition>,
    to: usize,
) {
    let Some(action) = action else { return };
    scheduler.trace.fault(scheduler.now_us, || match partition_list(&partitions()).as_str() {
        "" => action.message_story(&format!("{api} to b{to}")),
        partitions => action.message_story(&format!("{api} for {partitions}")),
    });
}

/// The connections between brokers. Each one carries a single request.
#[derive(Clone, Debug)]
pub(crate) struct PeerNetwork {
    next_conn: u64,
    requests: ChunkMap<ConnId, PeerRequest>,
    /// The time until which messages from one broker to another are dropped.
    cut_until_us: ChunkMap<(usize, usize), u64>,
    /// The time until which one broker cannot connect to another, which can still connect to it.
    unreachable_until_us: ChunkMap<(usize, usize), u64>,
    /// The connections that have died silently.
    dead: ChunkSet<PeerConnections>,
    pub(crate) refusals: Refusals,
    /// The older brokers that do not support WriteTxnMarkers v2.
    legacy_brokers: Vec<usize>,
}

impl PeerNetwork {
    pub(super) fn new(legacy_brokers: Vec<usize>) -> Self {
        Self {
            next_conn: FIRST_PEER_CONN,
            requests: ChunkMap::new(),
            cut_until_us: ChunkMap::new(),
            unreachable_until_us: ChunkMap::new(),
            dead: ChunkSet::new(),
            refusals: Refusals::default(),
            legacy_brokers,
        }
    }

    fn open(&mut self, peer: PeerRequest) -> ConnId {
        let conn = ConnId(self.next_conn);
        self.next_conn += 1;
        self.requests.insert(conn, peer);
        conn
    }

    pub(super) fn remove(&mut self, conn: ConnId) {
        self.requests.remove(&conn);
    }

    /// Ends all network partitions. Dead connections stay dead.
    pub(super) fn heal(&mut self) {
        self.cut_until_us.clear();
        self.unreachable_until_us.clear();
    }

    /// Makes the requests of one broker to another fail until the given time, as with a blocked port
    /// or a name that leads to an old address.
    pub(crate) fn make_unreachable(&mut self, from: usize, to: usize, until_us: u64) {
        let known_us = self.unreachable_until_us.entry((from, to)).or_default();
        *known_us = until_us.max(*known_us);
    }

    /// Returns whether no request of one broker to another will ever get a response.
    pub(crate) fn never_reaches(&self, from: usize, to: usize) -> bool {
        let cuts = [(from, to), (to, from)].map(|direction| self.cut_until_us.get(&direction));
        cuts.contains(&Some(&u64::MAX))
            || self.unreachable_until_us.get(&(from, to)) == Some(&u64::MAX)
    }

    /// Fails a request at once if the address of its live destination refuses, and returns whether it did.
    fn try_refuse(
        &mut self,
        scheduler: &mut Scheduler<'_>,
        peer: &PeerRequest,
        lacks_bucket: bool,
    ) -> bool {
        let now_us = scheduler.now_us;
        let is_unreachable = self.unreachable_until_us.get(&(peer.from, peer.to)) > Some(&now_us);
        if !self.refusals.refuses_while_alive(peer.to, now_us, lacks_bucket || is_unreachable) {
            return false;
        }
        let conn = self.open(peer.clone());
        self.complete(scheduler, conn, &Err(PeerError::Refused), 0);
        self.remove(conn);
        true
    }

    /// Sends a request. Returns it if a scripted fault holds or duplicates it.
    fn send(
        &mut self,
        scheduler: &mut Scheduler<'_>,
        peer: PeerRequest,
        version: i16,
        request: Box<Request>,
    ) -> Option<KeptRequest> {
        let PeerRequest { from, incarnation, id, to, generation, .. } = peer;
        let latency_us = scheduler.choices.between(Label::Latency, 50, 1_000);
        let markers = matches!(&*request, Request::WriteTxnMarkers(_));
        if markers && version >= 2 && self.legacy_brokers.contains(&to) {
            let result = Err(PeerError::UnsupportedVersion);
            let input = Box::new(ClusterInput::Answer { id, result });
            scheduler.queue.push(
                scheduler.now_us + latency_us,
                ScheduledEvent::ClusterInput { broker: from, incarnation, input },
            );
            return None;
        }
        let conn = self.open(peer);
        let sender = BrokerIncarnation { broker: from, incarnation };
        let connections = PeerConnections { sender, to, generation };
        self.maybe_cut(scheduler, connections);
        let is_dead = self.dead.contains(&connections);
        let is_silent = is_dead || self.never_reaches(from, to);
        let timeout_us = if is_silent { SILENT_TIMEOUT_US } else { PEER_TIMEOUT_US };
        scheduler.queue.push(scheduler.now_us + timeout_us, ScheduledEvent::PeerTimeout { conn });
        let api = api_name(&request);
        let scripted =
            scheduler.scripted_faults.request(&format!("peer {api}"), from as ClientId, &request);
        note_fault(scheduler, scripted, api, || partitions_of(&request), to);
        let mut delay =
            if let Some(Action { fault: Fault::DelayRequest, us, .. }) = scripted { us } else { 0 };
        let is_held = is_fault(scripted, Fault::HoldRequest);
        let is_unreachable = self.unreachable_until_us.get(&(from, to)) > Some(&scheduler.now_us);
        let is_lost = is_fault(scripted, Fault::LoseRequest) || is_dead || is_unreachable;
        if is_held || is_lost || self.is_cut(scheduler, from, to) {
            let now_us = scheduler.now_us;
            scheduler.trace.update_timeline(|timeline| {
                timeline.broker_request(now_us, from, to, conn, &request, None);
            });
            if is_held {
                let route = HeldRoute::Peer(self.requests[&conn].clone());
                let key = RequestKey { conn, corr: 0 };
                return Some(KeptRequest::Held(HeldRequest { route, key, version, request }));
            }
            return None;
        }
        if scheduler.fires(Fault::PeerRequestDelayed) {
            delay += scheduler.choices.between(Label::PeerFate, 100_000, 4_000_000);
        }
        let is_write = markers || matches!(&*request, Request::AddPartitionsToTxn(_));
        if is_write && scheduler.fires(Fault::HoldRequest) {
            scheduler.hold(Held::Requests(conn), ProtocolStep::ClientWrite, MESSAGE_HOLD_US);
            self.complete(scheduler, conn, &Err(PeerError::Disconnected), 0);
            delay = MESSAGE_HOLD_US;
        }
        let at = scheduler.now_us + latency_us + delay;
        scheduler.trace.update_timeline(|timeline| {
            timeline.broker_request(scheduler.now_us, from, to, conn, &request, Some(at));
        });
        let copy =
            scripted.filter(|action| action.fault == Fault::DuplicateRequest).map(|action| {
                KeptRequest::Copy {
                    peer: self.requests[&conn].clone(),
                    request: request.clone(),
                    at_us: at + action.us + 1,
                }
            });
        scheduler
            .queue
            .push(at, ScheduledEvent::RequestArrives { conn, corr: 0, version, request });
        copy
    }

    /// Opens a connection for a request whose sender no longer waits for the response.
    pub(in crate::env) fn reopen(&mut self, peer: PeerRequest) -> ConnId {
        self.open(PeerRequest { given_up: true, ..peer })
    }

    /// Occasionally partitions the network between two brokers for a while, in one or both
    /// directions. With a bucket, only one broker's requests or its open connections may be affected.
    fn maybe_cut(&mut self, scheduler: &mut Scheduler<'_>, connections: PeerConnections) {
        if !scheduler.fires(Fault::CutBrokers) {
            return;
        }
        let PeerConnections { sender, to, .. } = connections;
        let kind = if scheduler.has_bucket {
            scheduler.choices.of(owners::CUT_SHAPE).weighted(Label::PeerFate, &CUTS)
        } else {
            Cut::Partition
        };
        if kind == Cut::DeadConnections {
            self.dead.insert(connections);
            return;
        }
        let until_us = scheduler.now_us + scheduler.outage_us(Label::PeerFate, 100_000, 5_000_000);
        if kind == Cut::Unreachable {
            self.make_unreachable(sender.broker, to, until_us);
        } else {
            self.cut(scheduler, sender.broker, &[to], until_us);
        }
    }

    /// Partitions the network between a broker and others until the given time, in one or both
    /// directions.
    pub(crate) fn cut(
        &mut self,
        scheduler: &mut Scheduler<'_>,
        broker: usize,
        others: &[usize],
        until_us: u64,
    ) {
        let directions = scheduler.choices.below(Label::PeerFate, 3);
        for &other in others {
            let outgoing = (directions != 1).then_some((broker, other));
            let incoming = (directions != 0).then_some((other, broker));
            for (from, to) in outgoing.into_iter().chain(incoming) {
                self.cut_direction(from, to, until_us);
            }
        }
    }

    /// Drops the messages from one broker to another until the given time.
    pub(crate) fn cut_direction(&mut self, from: usize, to: usize, until_us: u64) {
        let known_us = self.cut_until_us.entry((from, to)).or_default();
        *known_us = until_us.max(*known_us);
    }

    fn is_cut(&self, scheduler: &mut Scheduler<'_>, from: usize, to: usize) -> bool {
        let now_us = scheduler.now_us;
        let until = self.cut_until_us.get(&(from, to)).copied();
        until.is_some_and(|until| until > now_us) || scheduler.fires(Fault::PeerMessageLost)
    }

    /// Sends an inter-broker response.
    pub(in crate::env) fn respond(
        &mut self,
        scheduler: &mut Scheduler<'_>,
        conn: ConnId,
        api: &str,
        response: &Response,
    ) {
        let Some(peer) = self.requests.get(&conn).cloned() else { return };
        let scripted = scheduler.scripted_faults.response(
            &format!("peer {api}"),
            peer.from as ClientId,
            response,
        );
        note_fault(scheduler, scripted, api, || partitions_in_response(response), peer.to);
        let delay_us = match scripted {
            Some(Action { fault: Fault::DelayResponse, us, .. }) => us,
            _ => 0,
        };
        let lost = is_fault(scripted, Fault::LoseResponse)
            || delay_us >= PEER_TIMEOUT_US
            || self.is_cut(scheduler, peer.to, peer.from);
        let mut arrives_us = None;
        // If the response is lost, the sender's request times out.
        if !lost {
            arrives_us = self.complete(scheduler, conn, &Ok(response.clone()), delay_us);
            scheduler.queue.push(scheduler.now_us + 1, ScheduledEvent::ConnClosed { conn });
        }
        let from = peer.to;
        let to = peer.from;
        scheduler.trace.update_timeline(|timeline| {
            timeline.broker_response(
                scheduler.now_us,
                from,
                to,
                conn,
                ApiResponse { api, body: response },
                arrives_us,
            );
        });
    }

    /// Schedules the result for the sender and returns its arrival time, or `None` if the sender
    /// has stopped waiting.
    fn complete(
        &mut self,
        scheduler: &mut Scheduler<'_>,
        conn: ConnId,
        result: &Result<Response, PeerError>,
        delay_us: u64,
    ) -> Option<u64> {
        let peer = self.requests.get_mut(&conn)?;
        if std::mem::replace(&mut peer.given_up, true) {
            return None;
        }
        let broker = peer.from;
        let incarnation = peer.incarnation;
        let id = peer.id;
        let mut at =
            scheduler.now_us + delay_us + scheduler.choices.between(Label::Latency, 50, 1_000);
        if scheduler.fires(Fault::PeerResponseSlow) {
            at += scheduler.choices.between(Label::PeerFate, 1_000, 80_000);
        }
        let input = Box::new(ClusterInput::Answer { id, result: result.clone() });
        scheduler.queue.push(at, ScheduledEvent::ClusterInput { broker, incarnation, input });
        Some(at)
    }
}

impl Env {
    /// Fails an inter-broker request with a disconnect. Returns `false` if the connection has no
    /// such request.
    pub(crate) fn break_peer(&mut self, conn: ConnId) -> bool {
        let is_peer = self.peer(conn).is_some();
        if is_peer {
            self.with_cluster(|cluster, scheduler| {
                cluster.peers.complete(scheduler, conn, &Err(PeerError::Disconnected), 0)
            });
        }
        is_peer
    }

    /// Fails an inter-broker request whose destination is down with a refusal, unless its host is lost too.
    pub(crate) fn refuse_peer(&mut self, conn: ConnId) {
        let Some(to) = self.peer(conn).map(|peer| peer.to) else { return };
        self.with_cluster(|cluster, scheduler| {
            if cluster.peers.refusals.refuses_while_down(to) {
                cluster.peers.complete(scheduler, conn, &Err(PeerError::Refused), 0);
            }
        });
    }

    /// Sometimes lets the name of a starting broker lead nowhere at first. Each of the others has its
    /// own cache of names.
    pub(crate) fn maybe_delay_name(&mut self, broker: usize) {
        let rate = self.profile.rate_of(Fault::CutBrokers).saturating_mul(20).min(2_500);
        if !self.choices.of(owners::CUT_SHAPE).chance(Label::PeersCut, rate) {
            return;
        }
        self.with_cluster(|cluster, scheduler| {
            for other in (0..cluster.size).filter(|other| *other != broker) {
                let us = scheduler.choices.of(owners::CUT_SHAPE).between(
                    Label::PeerFate,
                    100_000,
                    5_000_000,
                );
                cluster.peers.make_unreachable(other, broker, scheduler.now_us + us);
            }
        });
    }

    /// Sends an inter-broker request, which the network may drop or delay. `node` is `None` if
    /// the harness sends it.
    pub(crate) fn send_to_peer(
        &mut self,
        sender: BrokerIncarnation,
        id: PeerRequestId,
        to: i32,
        version: i16,
        node: Option<NodeView<'_>>,
        request: Box<Request>,
    ) {
        let BrokerIncarnation { broker: from, incarnation } = sender;
        let client_id = node.map(|node| node.inter_broker_client_id()).unwrap_or_default();
        let generation = node.map_or(0, |node| node.connection_generation(to));
        let to = to as usize - 1;
        let peer = PeerRequest {
            from,
            incarnation,
            id,
            to,
            generation,
            client_id,
            is_from_harness: node.is_none(),
            given_up: false,
            is_abandoned: false,
        };
        let held = self.with_cluster(|cluster, scheduler| {
            let bucket = cluster.bucket.as_ref();
            let lacks_bucket = bucket.is_some_and(|it| it.is_cut_off(to, scheduler.now_us));
            if cluster.peers.try_refuse(scheduler, &peer, lacks_bucket) {
                return None;
            }
            cluster.peers.send(scheduler, peer, version, request)
        });
        match held {
            Some(KeptRequest::Held(held)) => self.hold(held),
            Some(KeptRequest::Copy { peer, request, at_us }) => {
                self.deliver_copy(peer, version, request, at_us);
            }
            None => {}
        }
    }

    /// Records whether the sender's node has abandoned a request before its timeout. It does that when
    /// it resets its connections, finds a broker isolated or loses its lease.
    pub(crate) fn note_abandoned(&mut self, conn: ConnId, incarnation: u32, sender: NodeView<'_>) {
        let peer = self.cluster_mut().peers.requests.get_mut(&conn);
        let peer = peer.expect("the caller found the sender by this connection");
        if peer.incarnation == incarnation && !peer.is_from_harness {
            peer.is_abandoned = !sender.awaits_peer_request(peer.id);
        }
    }

    /// Returns the request on an inter-broker connection, or `None` for a client connection.
    pub(crate) fn peer(&self, conn: ConnId) -> Option<&PeerRequest> {
        self.cluster.as_ref()?.peers.requests.get(&conn)
    }
}
