//! Inter-broker requests: AddPartitionsToTxn v5 and WriteTxnMarkers.
//!
//! WriteTxnMarkers is first sent as v2, which carries the transaction version so that the leader
//! can fence strictly. A broker that does not support v2 gets v1 (KIP-1228). As in Kafka, messages
//! queued for the same broker are batched into one request.

use alloc::boxed::Box;
use alloc::vec::Vec;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::{
    AddPartitionsToTxnRequestData, AddPartitionsToTxnResponseData, WriteTxnMarkersResponseData,
};
use verdict_collections::ChunkMap;

use super::inter_broker_requests::MARKERS_V1;
use super::inter_broker_requests::MARKERS_V2;
use super::inter_broker_requests::markers_request;
use super::inter_broker_requests::transaction;
use super::state::{ChannelKind, PeerMarker, PeerRequest};
use crate::broker::{Broker, EventSink, MarkerReply, Message, VerifyRequest};
use crate::cluster::follower_protocol::{self, FollowerRequest};
use crate::cluster::{ClusterOutput, NodeId, PeerError, PeerRequestId};
use crate::error::ErrorCode;
use crate::invariants::impossible;
use crate::io::{Output, RequestId};
use crate::mark;
use crate::txn::{MarkerToken, VerifyId};
use crate::types::{TRANSACTION_STATE_TOPIC, TopicPartition};
use crate::wire::{Request, Response};

/// The AddPartitionsToTxn version that brokers use to add and verify partitions.
const ADD_PARTITIONS: i16 = 5;
/// The maximum number of in-flight requests of one kind to one broker. Each uses a connection.
const IN_FLIGHT_MAX: usize = 32;

impl<L: EventSink> Broker<L> {
    /// Sends a message to the broker that it is addressed to. Returns the message if it is for a
    /// local state machine.
    pub(in crate::broker) fn deliver_to_peer(&mut self, message: Message) -> Option<Message> {
        if self.cluster.is_none() {
            return Some(message);
        }
        match &message {
            Message::Verify(_) | Message::Call(_) => {}
            // A marker for a deleted topic is handled locally.
            Message::WriteMarker { to, reply: MarkerReply::Coordinator(_), .. }
                if self.meta.partition_id(to).is_some() => {}
            _ => return Some(message),
        }
        match self.destination(&message) {
            Some(to) if to == self.config.node_id => Some(message),
            Some(to) if self.is_reachable(to) => {
                self.send_to_peer(to, message);
                None
            }
            _ => {
                self.fail_unreachable(message, ErrorCode::CoordinatorNotAvailable);
                None
            }
        }
    }

    /// Returns whether `to` is considered reachable, that is, neither it nor this broker is
    /// isolated.
    pub(super) fn is_reachable(&self, to: NodeId) -> bool {
        let mut isolated = self.cluster.iter().flat_map(|cluster| &cluster.isolated);
        !isolated.any(|node| [to, self.config.node_id].contains(node))
    }

    /// Returns whether an inter-broker request is still in flight.
    pub(crate) fn is_peer_request_in_flight(&self, id: PeerRequestId) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| cluster.peers.requests.contains_key(&id))
    }

    /// Fails the in-flight requests to the brokers that the predicate selects.
    pub(super) fn fail_peer_requests(&mut self, should_fail: impl Fn(&Self, NodeId) -> bool) {
        let all = self.cluster.iter().flat_map(|cluster| &cluster.peers.requests);
        let failed = all.filter(|(_, request)| should_fail(self, request.channel().0));
        for id in failed.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.on_peer_response(id, Err(PeerError::Disconnected));
        }
    }

    fn destination(&self, message: &Message) -> Option<NodeId> {
        let to = match message {
            Message::Verify(request) => {
                let partition = self.txn.partition_of(&request.transactional_id);
                TopicPartition::new(TRANSACTION_STATE_TOPIC, partition)
            }
            Message::WriteMarker { to, .. } => to.clone(),
            Message::Call(call) => call.to.clone(),
            Message::Verified { .. }
            | Message::AddedEarly(_)
            | Message::CompleteEarly(_)
            | Message::MarkerWritten { .. }
            | Message::CallDone { .. } => {
                return None;
            }
        };
        Some(self.leader_of(self.meta.partition_id(&to)?)?.node)
    }

    fn fail_unreachable(&mut self, message: Message, code: ErrorCode) {
        match message {
            Message::Verify(VerifyRequest { verify, .. }) => {
                self.send(Message::Verified { verify, whole: code, results: Vec::new() });
            }
            Message::WriteMarker { reply, .. } => {
                self.send(Message::MarkerWritten { reply, result: Err(code) });
            }
            Message::Call(call) => self.send(Message::CallDone { id: call.id, result: Err(code) }),
            Message::Verified { .. }
            | Message::AddedEarly(_)
            | Message::CompleteEarly(_)
            | Message::MarkerWritten { .. }
            | Message::CallDone { .. } => {}
        }
    }

    /// Sends one request for the message and for the queued messages of the same kind to the same
    /// broker.
    fn send_to_peer(&mut self, to: NodeId, message: Message) {
        let marker = matches!(message, Message::WriteMarker { .. });
        let kind = match message {
            Message::WriteMarker { .. } => ChannelKind::Markers,
            Message::Call(_) => ChannelKind::Calls,
            _ => ChannelKind::Verifications,
        };
        let channel = self.cluster.as_mut().and_then(|own| own.peers.channels.get_mut(&(to, kind)));
        if let Some((IN_FLIGHT_MAX.., waiting)) = channel {
            return waiting.push(message);
        }
        if let Message::Call(call) = message {
            return self.send_request(
                to,
                call.version,
                call.request,
                PeerRequest::Call { to, id: call.id },
            );
        }
        let mut batch = alloc::vec![message];
        let queued = core::mem::take(&mut self.messages);
        for other in queued {
            let is_of_kind = match other {
                Message::WriteMarker { reply: MarkerReply::Coordinator(_), .. } => marker,
                Message::Verify(_) => !marker,
                _ => false,
            };
            let same = is_of_kind && self.destination(&other) == Some(to);
            if same {
                mark!(PeerRequestBatched);
                batch.push(other);
            } else {
                self.messages.push_back(other);
            }
        }
        if marker {
            let markers = batch.into_iter().filter_map(marker_of).collect();
            self.send_markers(to, markers);
        } else {
            let verifications = batch.into_iter().filter_map(verification_of).collect();
            self.send_verifications(to, verifications);
        }
    }

    fn send_markers(&mut self, to: NodeId, markers: Vec<PeerMarker>) {
        let Some(cluster) = &self.cluster else {
            return impossible("the broker is not in a cluster");
        };
        let old = cluster.peers.without_markers_v2.contains(&to);
        let version = if old { MARKERS_V1 } else { MARKERS_V2 };
        let request = Request::WriteTxnMarkers(markers_request(&markers, version));
        self.send_request(to, version, request, PeerRequest::Markers { to, markers });
    }

    fn send_verifications(&mut self, to: NodeId, verifications: Vec<VerifyRequest>) {
        let id =
            |one: &VerifyRequest| (one.verify, KafkaString::from(one.transactional_id.clone()));
        let ids = verifications.iter().map(id).collect();
        let transactions =
            verifications.into_iter().map(|one| transaction(&self.meta, one)).collect();
        let data = AddPartitionsToTxnRequestData { transactions, ..Default::default() };
        let request = Request::AddPartitionsToTxn(data);
        self.send_request(to, ADD_PARTITIONS, request, PeerRequest::Verifications { to, ids });
    }

    /// Sends a follower's request to a leader. The result is a `CallDone` event with this id.
    pub(crate) fn send_follower_request(
        &mut self,
        to: NodeId,
        id: RequestId,
        request: &FollowerRequest,
    ) {
        if !self.is_reachable(to) {
            return self.send(Message::CallDone { id, result: Err(ErrorCode::NetworkException) });
        }
        let request = request.to_request(self.config.node_id);
        self.send_request(
            to,
            follower_protocol::VERSION,
            request,
            PeerRequest::Follower { to, id },
        );
    }

    fn send_request(&mut self, to: NodeId, version: i16, request: Request, pending: PeerRequest) {
        let Some(cluster) = &mut self.cluster else {
            return impossible("the broker is not in a cluster");
        };
        let id = PeerRequestId(cluster.peers.next);
        cluster.peers.next += 1;
        cluster.peers.channels.entry(pending.channel()).or_default().0 += 1;
        cluster.peers.requests.insert(id, pending);
        let request = Box::new(request);
        self.output(Output::Cluster(ClusterOutput::Request { id, to, version, request }));
    }

    /// Handles the response to an inter-broker request, or its failure.
    pub(super) fn on_peer_response(
        &mut self,
        id: PeerRequestId,
        result: Result<Response, PeerError>,
    ) {
        let Some(cluster) = &mut self.cluster else { return };
        let request = cluster.peers.requests.remove(&id);
        if let Some((in_flight, waiting)) =
            request.as_ref().and_then(|request| cluster.peers.channels.get_mut(&request.channel()))
        {
            *in_flight -= 1;
            // Drop markers that the coordinator no longer needs; they would arrive as late markers.
            self.messages.extend(waiting.drain(..).filter(|message| match message {
                Message::WriteMarker { reply: MarkerReply::Coordinator(token), .. } => {
                    self.txn.is_marker_outstanding(*token)
                }
                _ => true,
            }));
        }
        match (request, result) {
            (Some(PeerRequest::Markers { to, markers }), Err(PeerError::UnsupportedVersion))
                if cluster.peers.without_markers_v2.insert(to) =>
            {
                mark!(MarkersFellBack);
                self.send_markers(to, markers);
            }
            (Some(PeerRequest::Markers { markers, .. }), Ok(Response::WriteTxnMarkers(data))) => {
                self.on_markers_response(markers, &data);
            }
            (Some(PeerRequest::Markers { to, markers }), _) => {
                cluster.peers.without_markers_v2.remove(&to);
                mark!(MarkersUnanswered);
                for one in markers {
                    self.marker_written(one.token, Err(ErrorCode::NetworkException));
                }
            }
            (
                Some(PeerRequest::Verifications { ids, .. }),
                Ok(Response::AddPartitionsToTxn(data)),
            ) => {
                self.on_verifications_response(ids, &data);
            }
            (Some(PeerRequest::Verifications { ids, .. }), _) => {
                mark!(VerifyUnanswered);
                for (verify, _) in ids {
                    let whole = ErrorCode::NetworkException;
                    self.send(Message::Verified { verify, whole, results: Vec::new() });
                }
            }
            (Some(PeerRequest::Call { id, .. } | PeerRequest::Follower { id, .. }), result) => {
                self.send(Message::CallDone {
                    id,
                    result: result.map(Box::new).or(Err(ErrorCode::NetworkException)),
                });
            }
            (None, _) => {}
        }
    }

    fn marker_written(&mut self, token: MarkerToken, result: Result<(), ErrorCode>) {
        if result == Err(ErrorCode::TransactionCoordinatorFenced) {
            mark!(MarkerFencedByCoordinatorEpoch);
        }
        self.send(Message::MarkerWritten { reply: MarkerReply::Coordinator(token), result });
    }

    fn on_markers_response(
        &mut self,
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
        for PeerMarker { token, to, marker } in markers {
            // A partition that is missing from the response is retried.
            let code = codes.get(&(marker.producer_id, to)).copied();
            let result = match code.unwrap_or(ErrorCode::UnknownServerError) {
                ErrorCode::None => Ok(()),
                code => Err(code),
            };
            self.marker_written(token, result);
        }
    }

    fn on_verifications_response(
        &mut self,
        ids: Vec<(VerifyId, KafkaString)>,
        data: &AddPartitionsToTxnResponseData,
    ) {
        // Two verifications may share a transactional id. Each has its own result, in request
        // order.
        let mut remaining: Vec<_> = data.results_by_transaction.iter().collect();
        for (verify, transactional_id) in ids {
            let mut whole = ErrorCode::from(data.error_code);
            let at =
                remaining.iter().position(|result| result.transactional_id == transactional_id);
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
            self.send(Message::Verified { verify, whole, results });
        }
    }
}

fn marker_of(message: Message) -> Option<PeerMarker> {
    match message {
        Message::WriteMarker { to, marker, reply: MarkerReply::Coordinator(token) } => {
            Some(PeerMarker { token, to, marker })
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
