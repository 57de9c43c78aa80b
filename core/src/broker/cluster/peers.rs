//! Inter-broker requests: AddPartitionsToTxn v5 and WriteTxnMarkers.
//!
//! WriteTxnMarkers is first sent as v2, which carries the transaction version so that the leader
//! can fence strictly. A broker that does not support v2 gets v1 (KIP-1228). As in Kafka, messages
//! queued for the same broker are batched into one request, but only up to a size that every broker accepts.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::num::NonZeroUsize;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::{
    AddPartitionsToTxnRequestData, AddPartitionsToTxnResponseData, WriteTxnMarkersResponseData,
};
use verdict_collections::{ChunkMap, ChunkSet};

use super::inter_broker_requests::{
    MARKERS_V1, MARKERS_V2, MarkerOrigin, PeerMarker, markers_request, transaction,
};
use crate::broker::message::MessageQueue;
use crate::broker::{Broker, MarkerReply, Message, VerifyRequest};
use crate::cluster::follower_protocol::{self, FollowerRequest};
use crate::cluster::{ClusterOutput, NodeId, PeerError, PeerRequestId};
use crate::error::ErrorCode;
use crate::io::{Output, RequestId};
use crate::mark;
use crate::metadata::MetadataImage;
use crate::outstanding::OutstandingWork;
use crate::txn::{MarkerToken, TxnCoordinator, VerifyId};
use crate::types::TopicPartition;
use crate::wire::{Request, Response};

/// The AddPartitionsToTxn version that brokers use to add and verify partitions.
const ADD_PARTITIONS: i16 = 5;
/// The maximum number of in-flight requests of one kind to one broker. Each uses a connection.
const IN_FLIGHT_MAX: usize = 32;
/// The most that a receiver charges for one request, which is about 700 markers. It fits into the reserve of a
/// broker with the smallest memory limit.
const BATCH_BYTES_MAX: usize = 2 << 20;

impl<A> Broker<A> {
    /// Sends a message to the broker that it is addressed to. Returns the message if it is for a
    /// local state machine.
    pub(in crate::broker) fn deliver_to_peer(&mut self, message: Message) -> Option<Message> {
        if self.mode.is_standalone() {
            return Some(message);
        }
        match &message {
            Message::Verify(_) | Message::Call(_) => {}
            // A marker for a deleted topic is handled locally.
            Message::WriteMarker { to, reply: MarkerReply::Coordinator(_), .. }
                if self.meta.partition_id(to).is_some() => {}
            _ => return Some(message),
        }
        let placement = self.cluster.placement.view(self.mode, &self.config, &self.meta);
        match placement.destination(&message, &self.txn) {
            Some(to) if to == self.config.node_id => Some(message),
            Some(to) if placement.is_reachable(to) => {
                let destination = |other: &Message| placement.destination(other, &self.txn);
                let leader_epoch = |to: &TopicPartition| {
                    let leader = self.meta.partition_id(to).and_then(|id| placement.leader_of(id));
                    leader.map_or(-1, |leader| leader.epoch)
                };
                let request = self.cluster.peers.send(
                    to,
                    message,
                    &mut self.messages,
                    &self.meta,
                    destination,
                    leader_epoch,
                );
                self.outputs.extend(request.map(Output::Cluster));
                None
            }
            _ => {
                self.messages.fail_unreachable(message, ErrorCode::CoordinatorNotAvailable);
                None
            }
        }
    }

    /// Fails the in-flight requests to the brokers that the predicate selects.
    pub(super) fn fail_peer_requests(&mut self, should_fail: impl Fn(&Self, NodeId) -> bool) {
        for id in self.cluster.peers.in_flight_to(|to| should_fail(self, to)) {
            self.on_peer_response(id, Err(PeerError::Disconnected));
        }
    }

    /// Sends a follower's request to a leader. The result is a `CallDone` event with this id.
    pub(crate) fn send_follower_request(
        &mut self,
        to: NodeId,
        id: RequestId,
        request: &FollowerRequest,
    ) {
        if !self.placement().is_reachable(to) {
            return self
                .messages
                .send(Message::CallDone { id, result: Err(ErrorCode::NetworkException) });
        }
        let request = request.to_request(self.config.node_id);
        let output = self.cluster.peers.send_follower_request(to, id, request);
        self.output(Output::Cluster(output));
    }

    /// Handles the response to an inter-broker request, or its failure.
    pub(super) fn on_peer_response(
        &mut self,
        id: PeerRequestId,
        result: Result<Response, PeerError>,
    ) {
        let retry = self.cluster.peers.on_response(id, result, &mut self.messages, &self.txn);
        self.outputs.extend(retry.map(Output::Cluster));
    }
}

/// In-flight inter-broker requests.
#[derive(Clone, Debug, Default)]
pub(crate) struct PeerRequests {
    requests: ChunkMap<PeerRequestId, PeerRequest>,
    channels: ChunkMap<PeerChannel, ChannelSlots>,
    next: u64,
    /// Brokers that do not support WriteTxnMarkers v2. An entry is removed when the connection is
    /// lost.
    without_markers_v2: ChunkSet<NodeId>,
    /// See [`MarkerOrigin::process`].
    pub(in crate::broker) process: u64,
    /// The [`MarkerOrigin::generation`] for each broker, if it is not 0.
    marker_generations: ChunkMap<NodeId, u64>,
    /// The most messages in one request, with which a small simulation splits its requests too.
    pub(in crate::broker) step_items: Option<NonZeroUsize>,
}

/// The contents of an in-flight inter-broker request.
#[derive(Clone, Debug)]
enum PeerRequest {
    Markers { to: NodeId, version: i16, generation: u64, markers: Vec<PeerMarker> },
    Verifications { to: NodeId, ids: Vec<(VerifyId, KafkaString)> },
    Call { to: NodeId, id: RequestId },
    Follower { to: NodeId, id: RequestId },
}

impl PeerRequest {
    const fn channel(&self) -> PeerChannel {
        match self {
            Self::Markers { to, .. } => (*to, ChannelKind::Markers),
            Self::Verifications { to, .. } => (*to, ChannelKind::Verifications),
            Self::Call { to, .. } => (*to, ChannelKind::Calls),
            Self::Follower { to, .. } => (*to, ChannelKind::Follower),
        }
    }
}

/// A destination broker and a kind of requests.
type PeerChannel = (NodeId, ChannelKind);

/// Each kind has its own channel. For example, verifications may wait for markers and so must not
/// block them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ChannelKind {
    Verifications,
    Markers,
    Calls,
    /// The API layer limits these requests itself.
    Follower,
}

#[derive(Clone, Debug, Default)]
struct ChannelSlots {
    in_flight: usize,
    /// The messages that wait for a free slot.
    waiting: Vec<Message>,
}

impl PeerRequests {
    pub(crate) fn is_in_flight(&self, id: PeerRequestId) -> bool {
        self.requests.contains_key(&id)
    }

    /// Returns the in-flight requests to the brokers that the predicate selects.
    fn in_flight_to(&self, is_selected: impl Fn(NodeId) -> bool) -> Vec<PeerRequestId> {
        let selected = self.requests.iter().filter(|(_, request)| is_selected(request.channel().0));
        selected.map(|(id, _)| *id).collect()
    }

    fn send_follower_request(
        &mut self,
        to: NodeId,
        id: RequestId,
        request: Request,
    ) -> ClusterOutput {
        let pending = PeerRequest::Follower { to, id };
        self.send_request(to, follower_protocol::VERSION, request, pending)
    }

    /// Sends one request for the message and for as many queued messages of the same kind to the same
    /// broker as fit. Returns `None` if the message has to wait for a free slot.
    fn send(
        &mut self,
        to: NodeId,
        message: Message,
        messages: &mut MessageQueue,
        meta: &MetadataImage,
        destination: impl Fn(&Message) -> Option<NodeId>,
        leader_epoch: impl Fn(&TopicPartition) -> i32,
    ) -> Option<ClusterOutput> {
        let marker = matches!(message, Message::WriteMarker { .. });
        let kind = match message {
            Message::WriteMarker { .. } => ChannelKind::Markers,
            Message::Call(_) => ChannelKind::Calls,
            _ => ChannelKind::Verifications,
        };
        if let Some(slots) = self.channels.get_mut(&(to, kind))
            && slots.in_flight >= IN_FLIGHT_MAX
        {
            slots.waiting.push(message);
            return None;
        }
        if let Message::Call(call) = message {
            let pending = PeerRequest::Call { to, id: call.id };
            return Some(self.send_request(to, call.version, call.request, pending));
        }
        let messages_max = self.step_items.map_or(usize::MAX, usize::from);
        let mut room = BATCH_BYTES_MAX.saturating_sub(charged_bytes(&message));
        let mut batch = alloc::vec![message];
        for other in messages.take_all() {
            let is_of_kind = match other {
                Message::WriteMarker { reply: MarkerReply::Coordinator(_), .. } => marker,
                Message::Verify(_) => !marker,
                _ => false,
            };
            let fits = is_of_kind && batch.len() < messages_max && charged_bytes(&other) <= room;
            if fits && destination(&other) == Some(to) {
                mark!(PeerRequestBatched);
                room -= charged_bytes(&other);
                batch.push(other);
            } else {
                messages.send(other);
            }
        }
        if marker {
            let markers = batch.into_iter().filter_map(|it| marker_of(it, &leader_epoch)).collect();
            Some(self.send_markers(to, markers))
        } else {
            let verifications = batch.into_iter().filter_map(verification_of).collect();
            Some(self.send_verifications(to, verifications, meta))
        }
    }

    fn send_markers(&mut self, to: NodeId, markers: Vec<PeerMarker>) -> ClusterOutput {
        let old = self.without_markers_v2.contains(&to);
        let version = if old { MARKERS_V1 } else { MARKERS_V2 };
        let generation = self.marker_generations.get(&to).copied().unwrap_or(0);
        let origin = MarkerOrigin { process: self.process, generation };
        let request = Request::WriteTxnMarkers(markers_request(&markers, version, origin));
        self.send_request(
            to,
            version,
            request,
            PeerRequest::Markers { to, version, generation, markers },
        )
    }

    fn send_verifications(
        &mut self,
        to: NodeId,
        verifications: Vec<VerifyRequest>,
        meta: &MetadataImage,
    ) -> ClusterOutput {
        let id =
            |one: &VerifyRequest| (one.verify, KafkaString::from(one.transactional_id.clone()));
        let ids = verifications.iter().map(id).collect();
        let transactions = verifications.into_iter().map(|one| transaction(meta, one)).collect();
        let data = AddPartitionsToTxnRequestData { transactions, ..Default::default() };
        let request = Request::AddPartitionsToTxn(data);
        self.send_request(to, ADD_PARTITIONS, request, PeerRequest::Verifications { to, ids })
    }

    fn send_request(
        &mut self,
        to: NodeId,
        version: i16,
        request: Request,
        pending: PeerRequest,
    ) -> ClusterOutput {
        let id = PeerRequestId(self.next);
        self.next += 1;
        self.channels.entry(pending.channel()).or_default().in_flight += 1;
        self.requests.insert(id, pending);
        let request = Box::new(request);
        ClusterOutput::Request { id, to, version, request }
    }

    /// Queues the results of a request as messages. Returns the request to send if it must be
    /// repeated with an older version.
    fn on_response(
        &mut self,
        id: PeerRequestId,
        result: Result<Response, PeerError>,
        messages: &mut MessageQueue,
        txn: &TxnCoordinator,
    ) -> Option<ClusterOutput> {
        let request = self.requests.remove(&id);
        if let Some(slots) =
            request.as_ref().and_then(|request| self.channels.get_mut(&request.channel()))
        {
            slots.in_flight -= 1;
            // Drop markers that the coordinator no longer needs; they would arrive as late markers.
            messages.send_all(slots.waiting.drain(..).filter(|message| match message {
                Message::WriteMarker { reply: MarkerReply::Coordinator(token), .. } => {
                    txn.is_marker_outstanding(*token)
                }
                _ => true,
            }));
        }
        match (request, result) {
            (
                Some(PeerRequest::Markers { to, version: MARKERS_V2, markers, .. }),
                Err(PeerError::UnsupportedVersion),
            ) => {
                self.without_markers_v2.insert(to);
                mark!(MarkersFellBack);
                return Some(self.send_markers(to, markers));
            }
            (Some(PeerRequest::Markers { markers, .. }), Ok(Response::WriteTxnMarkers(data))) => {
                on_markers_response(messages, markers, &data);
            }
            (Some(PeerRequest::Markers { to, generation, markers, .. }), _) => {
                // The failure of an older request must not make the current ones stale too.
                let current = self.marker_generations.entry(to).or_default();
                *current = (generation + 1).max(*current);
                self.without_markers_v2.remove(&to);
                mark!(MarkersUnanswered);
                for one in markers {
                    marker_written(messages, one.token, Err(ErrorCode::NetworkException));
                }
            }
            (
                Some(PeerRequest::Verifications { ids, .. }),
                Ok(Response::AddPartitionsToTxn(data)),
            ) => {
                on_verifications_response(messages, ids, &data);
            }
            (Some(PeerRequest::Verifications { ids, .. }), _) => {
                mark!(VerifyUnanswered);
                for (verify, _) in ids {
                    let whole = ErrorCode::NetworkException;
                    messages.send(Message::Verified { verify, whole, results: Vec::new() });
                }
            }
            (Some(PeerRequest::Call { id, .. } | PeerRequest::Follower { id, .. }), result) => {
                messages.send(Message::CallDone {
                    id,
                    result: result.map(Box::new).or(Err(ErrorCode::NetworkException)),
                });
            }
            (None, _) => {}
        }
        None
    }

    pub(super) fn count_outstanding(&self, work: &mut OutstandingWork) {
        work.add("inter-broker requests in flight", self.requests.len());
        for slots in self.channels.values() {
            work.add("inter-broker request slots in use", slots.in_flight);
            work.add("messages waiting for an inter-broker request slot", slots.waiting.len());
        }
    }
}

/// Returns an upper bound on what a receiver [charges](crate::wire::CheckedRequest) for a message.
fn charged_bytes(message: &Message) -> usize {
    const TEXT_FACTOR: usize = 12;
    let name_bytes = |to: &TopicPartition| TEXT_FACTOR * to.topic.as_str().len();
    match message {
        Message::Verify(request) => {
            let topics = request.partitions.chunk_by(|one, other| one.topic == other.topic);
            let topic_bytes = |it: &[TopicPartition]| 3_000 + name_bytes(&it[0]) + 1_350 * it.len();
            1_600
                + TEXT_FACTOR * request.transactional_id.len()
                + topics.map(topic_bytes).sum::<usize>()
        }
        Message::WriteMarker { to, .. } => 2_900 + name_bytes(to),
        _ => unreachable!("only markers and verifications share a request"),
    }
}

fn marker_written(messages: &mut MessageQueue, token: MarkerToken, result: Result<(), ErrorCode>) {
    if result == Err(ErrorCode::TransactionCoordinatorFenced) {
        mark!(MarkerFencedByCoordinatorEpoch);
    }
    messages.send(Message::MarkerWritten { reply: MarkerReply::Coordinator(token), result });
}

fn on_markers_response(
    messages: &mut MessageQueue,
    markers: Vec<PeerMarker>,
    data: &WriteTxnMarkersResponseData,
) {
    let mut codes = ChunkMap::new();
    for marker in &data.markers {
        for topic in &marker.topics {
            for part in &topic.partitions {
                let to = TopicPartition::new(topic.name.as_str(), part.partition_index);
                codes.insert((marker.producer_id, to), ErrorCode::from(part.error_code));
            }
        }
    }
    for PeerMarker { token, to, marker, .. } in markers {
        // A partition that is missing from the response is retried.
        let code = codes.get(&(marker.producer_id, to)).copied();
        let result = match code.unwrap_or(ErrorCode::UnknownServerError) {
            ErrorCode::None => Ok(()),
            code => Err(code),
        };
        marker_written(messages, token, result);
    }
}

fn on_verifications_response(
    messages: &mut MessageQueue,
    ids: Vec<(VerifyId, KafkaString)>,
    data: &AddPartitionsToTxnResponseData,
) {
    // Two verifications may share a transactional id. Each has its own result, in request
    // order.
    let mut remaining: Vec<_> = data.results_by_transaction.iter().collect();
    for (verify, transactional_id) in ids {
        let mut whole = ErrorCode::from(data.error_code);
        let at = remaining.iter().position(|result| result.transactional_id == transactional_id);
        let of_id = at.map(|at| remaining.remove(at));
        if of_id.is_none() && whole == ErrorCode::None {
            whole = ErrorCode::UnknownServerError;
        }
        let results = of_id.into_iter().flat_map(|result| &result.topic_results);
        let results = results.flat_map(|topic| {
            topic.results_by_partition.iter().map(|part| {
                let to = TopicPartition::new(topic.name.as_str(), part.partition_index);
                (to, ErrorCode::from(part.partition_error_code))
            })
        });
        let results = results.collect();
        messages.send(Message::Verified { verify, whole, results });
    }
}

fn marker_of(
    message: Message,
    leader_epoch: impl Fn(&TopicPartition) -> i32,
) -> Option<PeerMarker> {
    match message {
        Message::WriteMarker { to, marker, reply: MarkerReply::Coordinator(token) } => {
            Some(PeerMarker { token, leader_epoch: leader_epoch(&to), to, marker })
        }
        _ => None,
    }
}

fn verification_of(message: Message) -> Option<VerifyRequest> {
    match message {
        Message::Verify(request) => Some(request),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{TxnDecision, TxnMarker};

    /// Sends all queued messages to one broker, and returns the requests.
    fn requests_for(all: impl Iterator<Item = Message>) -> Vec<Request> {
        let meta = MetadataImage::new(Default::default(), crate::id_generator::IdGenerator::new(0));
        let (mut peers, mut messages) = (PeerRequests::default(), MessageQueue::default());
        messages.send_all(all);
        let mut requests = Vec::new();
        while let Some(message) = messages.pop() {
            match peers.send(2, message, &mut messages, &meta, |_| Some(2), |_| 0) {
                Some(ClusterOutput::Request { request, .. }) => requests.push(*request),
                other => panic!("expected a request, not {other:?}"),
            }
        }
        requests
    }

    /// Asserts that the requests fit into the smallest reserve, and are not much smaller.
    fn assert_split(requests: &[Request], version: i16) {
        let charge = |request| {
            let frame = crate::wire::client::encode_request(request, version, 0, None).unwrap();
            let checked = crate::wire::CheckedRequest::new(frame.slice(4..), &Default::default());
            checked.unwrap().memory_bytes
        };
        let charges = Vec::from_iter(requests.iter().map(charge));
        assert!(charges.len() > 1 && charges[0] > BATCH_BYTES_MAX / 2, "{charges:?}");
        assert!(charges.iter().all(|it| *it <= BATCH_BYTES_MAX), "{charges:?}");
    }

    #[test]
    fn markers_are_split_into_requests_that_are_in_flight_together() {
        let marker = TxnMarker {
            producer_id: 7,
            producer_epoch: 3,
            decision: TxnDecision::Commit,
            coordinator_epoch: 5,
            transaction_version: 2,
        };
        for topic in ["t", &"t".repeat(249)] {
            let requests = requests_for((0..2_000).map(|partition| Message::WriteMarker {
                to: TopicPartition::new(topic, partition),
                marker,
                reply: MarkerReply::Coordinator(MarkerToken(partition.unsigned_abs().into())),
            }));
            assert_split(&requests, MARKERS_V2);
        }
    }

    #[test]
    fn verifications_are_split_by_their_size() {
        for (id_bytes, partitions) in [(1, 1), (1, 100), (30_000, 1)] {
            let request = VerifyRequest {
                verify: VerifyId(1),
                transactional_id: "x".repeat(id_bytes),
                producer_id: 7,
                producer_epoch: 3,
                partitions: (0..partitions).map(|it| TopicPartition::new("t", it)).collect(),
                add: true,
            };
            let count = 3 * BATCH_BYTES_MAX / charged_bytes(&Message::Verify(request.clone()));
            let requests = requests_for((0..count).map(|_| Message::Verify(request.clone())));
            assert_split(&requests, ADD_PARTITIONS);
        }
    }

    #[test]
    fn every_rejected_marker_request_in_flight_falls_back() {
        let mut peers = PeerRequests::default();
        let txn = TxnCoordinator::for_deployment(
            crate::txn::TxnConfig::default(),
            crate::txn::Deployment::SingleNode,
        );
        for sent in [peers.send_markers(2, Vec::new()), peers.send_markers(2, Vec::new())] {
            let ClusterOutput::Request { id, .. } = sent else { panic!("expected a request") };
            let rejected = Err(PeerError::UnsupportedVersion);
            let retry = peers.on_response(id, rejected, &mut MessageQueue::default(), &txn);
            assert!(matches!(retry, Some(ClusterOutput::Request { version: MARKERS_V1, .. })));
        }
    }
}
