//! Closes the connection of a [stale request](crate::stale).
//!
//! This module says who the sender of each request is. It leaves out the requests of transaction
//! version 2, which an epoch protects, and idempotent batches, which their sequence protects.
//!
//! A client may use a different connection for each purpose. librdkafka, for example, has one for the
//! transaction coordinator, and sends its batches and offsets on others.

use alloc::vec::Vec;
use core::hash::Hash;

use kacrab_protocol::generated::{OffsetCommitRequestData, WriteTxnMarkersRequestData};

use super::context::{IMPLICIT_ADD_VERSION, RequestContext};
use super::produce::first_batches;
use super::state::ApiBroker;
use crate::batch::BatchHeader;
use crate::broker::{MarkerOrigin, marker_leader_epoch};
use crate::error::ErrorCode;
use crate::io::Output;
use crate::mark;
use crate::stale::StaleRequest;
use crate::types::{
    CONSUMER_OFFSETS_TOPIC, NO_PRODUCER_ID, PartitionId, ProducerEpoch, ProducerId,
    TRANSACTION_STATE_TOPIC, TopicId, TopicPartition,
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
pub(super) struct ClassicProducer<'a> {
    pub(super) transactional_id: &'a [u8],
    pub(super) id: ProducerId,
    pub(super) epoch: ProducerEpoch,
}

#[derive(Clone, Copy, Hash)]
struct Member<'a> {
    group: &'a str,
    id: &'a str,
}

/// Rejects a request if it may be stale, and returns whether it did.
pub(super) fn reject(broker: &mut ApiBroker, context: &RequestContext, request: &Request) -> bool {
    if !broker.config.has_protections() {
        return false;
    }
    let result = check(broker, context, request);
    // librdkafka does not retry this request if the application aborts meanwhile, and its EndTxn then
    // gets a fatal error. A late one adds no record and ends no transaction.
    if result == Err(StaleRequest::Unverifiable)
        && matches!(request, Request::AddPartitionsToTxn(_))
        && broker.api.is_librdkafka(context.conn)
    {
        return false;
    }
    if result == Err(StaleRequest::Unverifiable)
        && let Some(is_rejected) = verify_by_retry(broker, context, request)
    {
        return is_rejected;
    }
    close_on_error(broker, context, result)
}

/// Returns whether an unverifiable request was rejected to [cause a retry](super::connection_proof), or `None` if its connection must be closed.
fn verify_by_retry(
    broker: &mut ApiBroker,
    context: &RequestContext,
    request: &Request,
) -> Option<bool> {
    let sender = sender_of(context.version, request)?;
    let connection = broker.api.connection_number(context.conn)?;
    let senders = &mut broker.api.stale_requests.senders;
    // A sender that has been forgotten may have a newer connection to this broker.
    senders.admit(&sender, connection).ok()?;
    // librdkafka does not count its connections to coordinators, which carry the other requests.
    let key = match request {
        Request::Produce(produce) => {
            let topic = produce.topics.first()?;
            let (index, records) = topic.partitions.first()?;
            senders.key(&(sender, topic.name.as_str(), index, records.header()?.base_sequence))
        }
        Request::TxnOffsetCommit(commit) => senders.key(&(sender, commit.group_id.as_str())),
        _ => return None,
    };
    let verified = broker.api.proof(context.conn)?.on_request(key);
    if !has_moved_since(broker, request, sender, verified.max(connection)) {
        return Some(false);
    }
    broker.opened_connections += 1;
    if !broker.api.proof(context.conn)?.asks_for_retry(
        broker.now.at,
        key,
        broker.opened_connections,
    ) {
        return None;
    }
    broker.api.stale_requests.count(&context.client_id, "retry_requested");
    let mut code = ErrorCode::CoordinatorLoadInProgress;
    if let Request::Produce(produce) = request {
        code = ErrorCode::NotEnoughReplicas;
        first_batches::record_request(broker, produce, code);
    }
    super::error_response::reject(broker, context, request, code);
    Some(true)
}

/// Like [`reject`], for an AddPartitionsToTxn that has waited, during which its sender may have moved on.
pub(super) fn reject_addition(
    broker: &mut ApiBroker,
    context: &RequestContext,
    producer: ClassicProducer<'_>,
) -> bool {
    context.version < BROKER_ADD_VERSION
        && reject_superseded(broker, context, Sender::Transaction(producer))
}

/// Like [`reject`], for a Produce request that has waited.
pub(super) fn reject_batches(
    broker: &mut ApiBroker,
    context: &RequestContext,
    producer: ClassicProducer<'_>,
) -> bool {
    context.version < IMPLICIT_ADD_VERSION
        && reject_superseded(broker, context, Sender::Batches(producer))
}

fn reject_superseded(broker: &mut ApiBroker, context: &RequestContext, sender: Sender<'_>) -> bool {
    let connection = broker.api.connection_number(context.conn);
    connection.is_some_and(|it| broker.api.stale_requests.senders.is_superseded(&sender, it))
        && close_on_error(broker, context, Err(StaleRequest::Superseded))
}

fn close_on_error(
    broker: &mut ApiBroker,
    context: &RequestContext,
    result: Result<(), StaleRequest>,
) -> bool {
    let Err(error) = result else { return false };
    let label = if error == StaleRequest::Superseded { "superseded" } else { "unverifiable" };
    broker.api.stale_requests.count(&context.client_id, label);
    // The driver logs the reason with the client and the API.
    let reason = if error == StaleRequest::Superseded {
        mark!(StaleRequestRejected);
        "stale request: its sender has since used a newer connection"
    } else {
        mark!(UnverifiableRequestRejected);
        "possibly stale request: the connection is older than this broker's knowledge of its sender"
    };
    broker.output(Output::Disconnect { id: context.id, reason });
    true
}

fn check(
    broker: &mut ApiBroker,
    context: &RequestContext,
    request: &Request,
) -> Result<(), StaleRequest> {
    match request {
        Request::WriteTxnMarkers(markers) => return check_markers(broker, markers),
        Request::OffsetCommit(commit) if commit.member_id.is_empty() => {
            return check_commit_without_member(broker, context, commit);
        }
        _ => {}
    }
    let Some(sender) = sender_of(context.version, request) else { return Ok(()) };
    let Some(connection) = broker.api.connection_number(context.conn) else { return Ok(()) };
    broker.api.stale_requests.senders.admit(&sender, connection)?;
    let connection = broker.api.proof(context.conn).map_or(0, |it| it.number()).max(connection);
    // The sender may have retried on another broker, before the partition moved here.
    if broker.mode.is_clustered() && has_moved_since(broker, request, sender, connection) {
        return Err(StaleRequest::Unverifiable);
    }
    Ok(())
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

fn first_header(produce: &ProduceRequest) -> Option<&BatchHeader> {
    let mut sets = produce.topics.iter().flat_map(|topic| &topic.partitions);
    sets.find_map(|(_, records)| records.header().filter(|header| header.is_transactional()))
}

/// Returns whether a log that the request would change has come from another broker since the
/// connection was opened.
fn has_moved_since(
    broker: &ApiBroker,
    request: &Request,
    sender: Sender<'_>,
    connection: u64,
) -> bool {
    let has_moved = |id: Option<PartitionId>| {
        id.is_some_and(|id| broker.partitions.has_moved_since(id, connection))
    };
    let internal = |topic, index| broker.meta.partition_id(&TopicPartition::new(topic, index));
    let of_group = |group| internal(CONSUMER_OFFSETS_TOPIC, broker.group.partition_of(group));
    match (sender, request) {
        (Sender::Transaction(producer), _) => {
            let name = core::str::from_utf8(producer.transactional_id).unwrap_or_default();
            has_moved(internal(TRANSACTION_STATE_TOPIC, broker.txn.partition_of(name)))
        }
        (Sender::Offsets(member) | Sender::Heartbeats(member), _) => {
            has_moved(of_group(member.group))
        }
        (_, Request::TxnOffsetCommit(commit)) => has_moved(of_group(commit.group_id.as_str())),
        (_, Request::Produce(produce)) => produce.topics.iter().any(|topic| {
            let known = broker.meta.topic(topic.name.as_str());
            topic
                .partitions
                .iter()
                .any(|(index, _)| has_moved(known.and_then(|it| it.partition_id(*index))))
        }),
        // A late InitProducerId loses no data, which is not worth a reconnect for every new producer.
        _ => false,
    }
}

/// A commit without a member does not name its sender. Consumers that share a group and a client id may
/// commit in turns, and an admin client does not retry on a closed connection. Such a commit is therefore
/// stale only if a newer connection has carried the same request, and then a different one.
fn check_commit_without_member(
    broker: &mut ApiBroker,
    context: &RequestContext,
    commit: &OffsetCommitRequestData,
) -> Result<(), StaleRequest> {
    let Some(connection) = broker.api.connection_number(context.conn) else { return Ok(()) };
    let offsets: Vec<_> = commit
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(move |part| (topic, part)))
        .map(|(topic, part)| {
            let partition = (&topic.name, TopicId::from(topic.topic_id), part.partition_index);
            (
                partition,
                part.committed_offset,
                part.committed_leader_epoch,
                &part.committed_metadata,
            )
        })
        .collect();
    let client = (broker.api.host(context.conn), &context.client_id);
    let replaced = &broker.api.stale_requests.replaced_commits;
    let content = replaced.key(&(client, &commit.group_id, offsets));
    if replaced.is_superseded(&content, connection) {
        return Err(StaleRequest::Superseded);
    }
    let previous = broker.api.replace_last_commit(context.conn, content);
    if let Some(previous) = previous.filter(|previous| *previous != content) {
        broker.api.stale_requests.replaced_commits.record(&previous, connection);
    }
    Ok(())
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
