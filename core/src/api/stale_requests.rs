//! Keeps a [stale request](crate::stale) from taking effect.
//!
//! **A request that a correct client still awaits must not fail here.** Most clients do not retry every
//! request after a close, so only the connections of [listed clients](super::client_software) are closed.
//! Their superseded connections have been abandoned. Two rules can also close a live connection, and apply
//! only to clients that retry those requests: the one for InitProducerId, and the one for an EndTxn after a
//! move. Any other superseded request [waits for the end of its connection](super::superseded_wait).
//!
//! This module says who the sender of each request is. It leaves out the requests of transaction
//! version 2, which an epoch protects, and idempotent batches, which their sequence protects.
//!
//! A client may use a different connection for each purpose. librdkafka, for example, has one for the
//! transaction coordinator, and sends its batches and offsets on others.

use kacrab_protocol::generated::WriteTxnMarkersRequestData;

use super::client_software::ClientProtection;
use super::context::{IMPLICIT_ADD_VERSION, RequestContext};
use super::stale_request_state::SUPERSEDED;
use super::state::ApiBroker;
use crate::batch::BatchHeader;
use crate::broker::{MarkerOrigin, marker_leader_epoch};
use crate::io::Output;
use crate::mark;
use crate::stale::StaleRequest;
use crate::types::{
    NO_PRODUCER_ID, ProducerEpoch, ProducerId, TRANSACTION_STATE_TOPIC, TopicPartition,
};
use crate::wire::{ProduceRequest, Request};

/// The first version of EndTxn and TxnOffsetCommit that belongs to transaction version 2.
const EPOCH_BUMP_VERSION: i16 = 5;
/// The first version of AddPartitionsToTxn that only brokers send.
const BROKER_ADD_VERSION: i16 = 4;

/// One client and one purpose.
#[derive(Clone, Copy, Hash)]
enum Sender<'a> {
    /// The instances of a transactional id. A late InitProducerId would fence the one that sent it.
    Instances(&'a [u8]),
    Transaction(ClassicProducer<'a>),
    Batches(ClassicProducer<'a>),
    TransactionalOffsets(ClassicProducer<'a>),
    Offsets(Member<'a>),
    Heartbeats(Member<'a>),
}

/// The transactional id is authorized, so no other user can pass as this producer.
#[derive(Clone, Copy, Hash)]
struct ClassicProducer<'a> {
    transactional_id: &'a [u8],
    id: ProducerId,
    epoch: ProducerEpoch,
}

#[derive(Clone, Copy, Hash)]
struct Member<'a> {
    group: &'a str,
    id: &'a str,
}

/// What happens to a request after the check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Admission {
    Handle,
    /// The caller must pass it to [`super::superseded_wait::begin`].
    Wait,
    /// Its connection has been closed.
    Rejected,
}

/// Checks whether a request may be stale.
pub(super) fn admit(
    broker: &mut ApiBroker,
    context: &mut RequestContext,
    request: &Request,
) -> Admission {
    if !broker.config.has_protections() {
        return Admission::Handle;
    }
    check(broker, context, request).unwrap_or_else(|error| {
        close(broker, context, error);
        Admission::Rejected
    })
}

/// Rejects a request that has waited in its handler, if its sender has moved on meanwhile. Returns whether
/// it did.
pub(super) fn reject_after_wait(broker: &mut ApiBroker, context: &RequestContext) -> bool {
    let Some(sender) = context.sender else { return false };
    let Some(connection) = broker.api.connection_number(context.conn) else { return false };
    let is_superseded = broker.api.stale_requests.senders.is_key_superseded(sender, connection);
    if is_superseded {
        close(broker, context, StaleRequest::Superseded);
    }
    is_superseded
}

#[cold]
fn close(broker: &mut ApiBroker, context: &RequestContext, error: StaleRequest) {
    let label = if error == StaleRequest::Superseded { SUPERSEDED } else { "unverifiable" };
    broker.api.stale_requests.count(&context.client_id, label);
    // The driver logs the reason with the client and the API.
    let reason = if error == StaleRequest::Superseded {
        mark!(StaleRequestRejected);
        "stale request: its sender has since used a newer connection"
    } else {
        mark!(UnverifiableRequestRejected);
        "possibly stale request: the connection is older than a move to this broker"
    };
    broker.output(Output::Disconnect { id: context.id, reason });
}

fn check(
    broker: &mut ApiBroker,
    context: &mut RequestContext,
    request: &Request,
) -> Result<Admission, StaleRequest> {
    if let Request::WriteTxnMarkers(markers) = request {
        return check_markers(broker, markers).map(|()| Admission::Handle);
    }
    let Some(sender) = sender_of(context.version, request) else { return Ok(Admission::Handle) };
    let Some(client) = broker.api.identify_sender(context) else { return Ok(Admission::Handle) };
    let may_close_live_connection = client.protection == ClientProtection::Full;
    let senders = &mut broker.api.stale_requests.senders;
    let key = senders.key(&sender);
    let admitted = senders.admit_key(key, client.connection);
    let wait_or_handle = || {
        let waits = client.wait.applies_to(request, admitted.is_err());
        Ok(if waits { Admission::Wait } else { Admission::Handle })
    };
    if let Request::InitProducerId(init) = request {
        // The newer connection can be that of another live process, such as the producer that an admin
        // client fences. Only a request that looks like its retry proves that this one was given up.
        if may_close_live_connection {
            let retries = (sender, &*context.client_id, init.transaction_timeout_ms);
            senders.admit(&retries, client.connection)?;
        }
        return wait_or_handle();
    }
    if client.protection == ClientProtection::Unlisted {
        return wait_or_handle();
    }
    admitted?;
    context.sender = Some(key);
    // The sender may have retried on another broker, before the coordinator moved here.
    if let Request::EndTxn(end) = request
        && may_close_live_connection
        && has_coordinator_moved_since(broker, end.transactional_id.as_str(), client.connection)
    {
        return Err(StaleRequest::Unverifiable);
    }
    Ok(Admission::Handle)
}

fn sender_of(version: i16, request: &Request) -> Option<Sender<'_>> {
    let producer = |transactional_id, id, epoch| ClassicProducer { transactional_id, id, epoch };
    Some(match request {
        Request::InitProducerId(init) if init.producer_id == NO_PRODUCER_ID => {
            Sender::Instances(init.transactional_id.as_ref()?.as_bytes())
        }
        Request::AddPartitionsToTxn(add) if version < BROKER_ADD_VERSION => {
            Sender::Transaction(producer(
                add.v3_and_below_transactional_id.as_bytes(),
                add.v3_and_below_producer_id,
                add.v3_and_below_producer_epoch,
            ))
        }
        Request::AddOffsetsToTxn(add) => {
            let name = add.transactional_id.as_bytes();
            Sender::Transaction(producer(name, add.producer_id, add.producer_epoch))
        }
        Request::EndTxn(end) if version < EPOCH_BUMP_VERSION => {
            let name = end.transactional_id.as_bytes();
            Sender::Transaction(producer(name, end.producer_id, end.producer_epoch))
        }
        Request::TxnOffsetCommit(commit) if version < EPOCH_BUMP_VERSION => {
            let name = commit.transactional_id.as_bytes();
            Sender::TransactionalOffsets(producer(name, commit.producer_id, commit.producer_epoch))
        }
        Request::Produce(produce) if version < IMPLICIT_ADD_VERSION => {
            let name = produce.transactional_id.as_ref()?.as_bytes();
            let header = first_header(produce)?;
            Sender::Batches(producer(name, header.producer_id, header.producer_epoch))
        }
        Request::OffsetCommit(commit) => {
            Sender::Offsets(Member::of(commit.group_id.as_str(), commit.member_id.as_str())?)
        }
        Request::ConsumerGroupHeartbeat(beat) => {
            Sender::Heartbeats(Member::of(beat.group_id.as_str(), beat.member_id.as_str())?)
        }
        Request::StreamsGroupHeartbeat(beat) => {
            Sender::Heartbeats(Member::of(&beat.group_id, &beat.member_id)?)
        }
        _ => return None,
    })
}

impl<'a> Member<'a> {
    fn of(group: &'a str, id: &'a str) -> Option<Self> {
        (!id.is_empty()).then_some(Self { group, id })
    }
}

/// Returns the header of the first batch that could be stale.
fn first_header(produce: &ProduceRequest) -> Option<&BatchHeader> {
    // A producer with `acks=0` never retries, and may close its connection after a write.
    if produce.acks == 0 {
        return None;
    }
    let mut sets = produce.topics.iter().flat_map(|topic| &topic.partitions);
    sets.find_map(|(_, records)| records.header().filter(|header| header.is_transactional()))
}

/// Returns whether the coordinator of an id has come from another broker since a connection was opened.
fn has_coordinator_moved_since(
    broker: &ApiBroker,
    transactional_id: &str,
    connection: u64,
) -> bool {
    if !broker.mode.is_clustered() {
        return false;
    }
    let log =
        TopicPartition::new(TRANSACTION_STATE_TOPIC, broker.txn.partition_of(transactional_id));
    let id = broker.meta.partition_id(&log);
    id.is_some_and(|id| broker.partitions.has_moved_since(id, connection))
}

/// A classic marker is stale if its coordinator has given up the request. The retry then went to this
/// broker with a higher generation, or to the leader of a later epoch.
fn check_markers(
    broker: &mut ApiBroker,
    request: &WriteTxnMarkersRequestData,
) -> Result<(), StaleRequest> {
    let Some(origin) = MarkerOrigin::of(request) else { return Ok(()) };
    let admitted = broker.api.stale_requests.coordinators.admit(&origin.process, origin.generation);
    for marker in request.markers.iter().filter(|marker| marker.transaction_version < 2) {
        let sent_for = marker_leader_epoch(marker).unwrap_or(i32::MAX);
        let has_moved = marker.topics.iter().any(|topic| {
            let known = broker.meta.topic(topic.name.as_str());
            let ids = topic.partition_indexes.iter().filter_map(|it| known?.partition_id(*it));
            ids.filter_map(|id| broker.partitions.get(&id)).any(|log| log.leader_epoch() > sent_for)
        });
        if admitted.is_err() || has_moved {
            mark!(StaleMarkerRejected);
            return admitted.and(Err(StaleRequest::Unverifiable));
        }
    }
    Ok(())
}
