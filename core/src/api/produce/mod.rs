//! Produce: verifies the validated batches with the transaction coordinator, appends them, and
//! responds once they are persisted.
//!
//! Checks run in Kafka's order (`docs/protocol.md` §2.1): the request as a whole, topics and record
//! sets, the transaction (KIP-890), acks, and finally each partition's own rules.
//!
//! [`partition_state`] has the stages of a request. [`resume`] ends each wait, and [`reject`] is the only
//! way for a partition to fail.

mod append;
mod compare;
pub(super) mod expected_batches;
pub(super) mod first_batches;
mod ordering;
pub(super) mod partition_state;
mod response;
mod result;
mod sequence_gaps;
mod verify;

use alloc::vec::Vec;

pub(super) use self::append::complete_in_place;
use self::partition_state::{DelayedProduce, PartStage, ProducePartitionStatus, RequestStage};
use self::result::ProducePartitionResult;
use super::context::RequestContext;
use super::delayed_request_state::DelayedRequest;
use super::stale_requests;
use super::state::ApiBroker;
use crate::access::{AclResource, Operation};
use crate::batch::{BatchErrorScope, ValidatedRecords};
use crate::broker::BrokerTimer;
use crate::error::ErrorCode;
use crate::io::{ConnId, Output, RequestId};
use crate::mark;
use crate::partition::{RecompressionJob, RecompressionResult, RecompressionTarget};
use crate::store::{ReadBatches, StorageError};
use crate::types::TopicPartition;
use crate::wire::ProduceRequest;

/// The first version that names topics by their ids.
const TOPIC_ID_VERSION: i16 = 13;

/// The end of a wait.
pub(super) enum ProduceEvent<'a> {
    Recompressed(RecompressionResult),
    /// The request has left the queue of its connection.
    Dequeued,
    Verified {
        top_level: ErrorCode,
        results: &'a [(TopicPartition, ErrorCode)],
    },
    /// The backoff has elapsed, or the transaction has changed state.
    RetryDue,
    /// The turn that a partition waited for has been persisted or rolled back.
    Persisted {
        part: usize,
        result: Result<(), ErrorCode>,
    },
    /// The stored batch that a partition is compared with has been read.
    Read {
        part: usize,
        result: Result<ReadBatches, StorageError>,
    },
    Deadline,
}

pub(crate) fn handle(broker: &mut ApiBroker, context: RequestContext, request: ProduceRequest) {
    let mut produce = prepare(broker, &context, request);
    if let Some(code) = request_error(&produce) {
        return response::fail(broker, &context, produce, code);
    }
    for index in 0..produce.parts.len() {
        if is_malformed(&produce.parts[index]) {
            let result = malformed_result(broker, &context, &produce.parts[index]);
            reject(broker, &mut produce, index, result);
        }
    }
    if broker.partitions.may_recompress() && begin_recompression(broker, &context, &produce) {
        produce.enter(RequestStage::Recompressing);
    } else if ordering::must_wait(broker, &context, &produce) {
        produce.enter(RequestStage::Queued);
    } else {
        verify_and_append(broker, &context, &mut produce);
    }
    respond_or_wait(broker, context, produce);
}

/// Continues a request that has been taken out of the purgatory.
pub(super) fn resume(
    broker: &mut ApiBroker,
    context: RequestContext,
    mut produce: DelayedProduce,
    event: ProduceEvent<'_>,
) {
    use RequestStage::{
        Appended, BackingOff, Deferred, Queued, Received, Recompressing, Verifying,
    };
    let conn = context.conn;
    // A dequeued request is already a step of the loop that drains the queue.
    let mut may_unblock_queue = false;
    match (produce.stage(), event) {
        (Recompressing, ProduceEvent::Recompressed(done)) => {
            store_recompressed(&mut produce, done);
            may_unblock_queue = true;
        }
        // If its job has not completed, the append recompresses.
        (Recompressing | Queued, ProduceEvent::Dequeued) => {
            produce.enter(Received);
            if stale_requests::reject_after_wait(broker, &context) {
                return;
            }
            if !broker.is_serving() {
                return response::fail(broker, &context, produce, ErrorCode::NotLeaderOrFollower);
            }
            reject_unauthorized(broker, &context, &mut produce);
            verify_and_append(broker, &context, &mut produce);
        }
        (Verifying, ProduceEvent::Verified { top_level, results }) => {
            on_verified(broker, &context, &mut produce, top_level, results);
            may_unblock_queue = true;
        }
        (BackingOff { .. }, ProduceEvent::RetryDue) => {
            verify::cancel_retry(broker, context.id, &produce);
            verify::restart(&mut produce);
            verify_and_append(broker, &context, &mut produce);
            may_unblock_queue = true;
        }
        (Appended { .. }, ProduceEvent::Persisted { part, result }) => {
            append::on_persisted(broker, &context, &mut produce, part, result);
        }
        (Appended { .. }, ProduceEvent::Read { part, result }) => {
            compare::on_read(broker, &context, &mut produce, part, result);
        }
        (Appended { .. } | Deferred, ProduceEvent::Deadline) => time_out(broker, &mut produce),
        // The timer and a change of the transaction can both fire, and a job can outlast its wait.
        (_, ProduceEvent::RetryDue | ProduceEvent::Recompressed(_)) => {
            return broker.api.purgatory.insert(context, DelayedRequest::Produce(produce));
        }
        (stage, _) => unreachable!("a Produce request got an event that {stage:?} does not await"),
    }
    respond_or_wait(broker, context, produce);
    if !may_unblock_queue {
        return;
    }
    while let Some(id) = ordering::next_ready(broker, conn) {
        resume_id(broker, id, ProduceEvent::Dequeued);
    }
}

/// Like [`resume`], for a request that is still in the purgatory unless its connection has closed.
fn resume_id(broker: &mut ApiBroker, id: RequestId, event: ProduceEvent<'_>) {
    let is_produce = |delayed: &mut DelayedRequest| matches!(delayed, DelayedRequest::Produce(_));
    if let Some((context, DelayedRequest::Produce(produce))) =
        broker.api.purgatory.take_if(id, is_produce)
    {
        resume(broker, context, produce, event);
    }
}

/// Fails one partition. The rejection is recorded at once, because the producer's next batch can be appended
/// before the response is sent.
fn reject(
    broker: &mut ApiBroker,
    produce: &mut DelayedProduce,
    index: usize,
    result: ProducePartitionResult,
) {
    if let Some(batch) = produce.parts[index].produced() {
        first_batches::record(broker, produce.conn, batch, result.code);
    }
    produce.advance(index, PartStage::Done(result));
}

/// Looks up the partitions of a request.
fn prepare(
    broker: &ApiBroker,
    context: &RequestContext,
    request: ProduceRequest,
) -> DelayedProduce {
    let mut parts = Vec::with_capacity(request.topics.iter().map(|it| it.partitions.len()).sum());
    // As in Kafka, a topic without partitions is omitted from the response.
    let topics = request.topics.into_iter().filter(|topic| !topic.partitions.is_empty());
    for (topic_position, topic) in topics.enumerate() {
        let known = if context.version >= TOPIC_ID_VERSION {
            broker.meta.topic_by_id(topic.topic_id)
        } else {
            broker.meta.topic(topic.name.as_str())
        };
        let response_name = known.map_or(&topic.name, |known| &known.name);
        let topic_id = known.map_or(topic.topic_id, |known| known.id);
        for (index, records) in topic.partitions {
            parts.push(ProducePartitionStatus {
                index,
                topic_position,
                topic: response_name.clone(),
                topic_id,
                id: known.and_then(|known| known.partition_id(index)),
                records,
                recompressed: None,
                stage: PartStage::Unverified,
            });
        }
    }
    let deadline = broker.now.at.after_ms(u64::try_from(request.timeout_ms).unwrap_or(0));
    let mut produce = DelayedProduce::new(context.conn, parts, request.acks, deadline);
    produce.transactional_id = request.transactional_id.map(|id| id.as_str().into());
    produce
}

/// Returns the error for a request that fails as a whole.
fn request_error(produce: &DelayedProduce) -> Option<ErrorCode> {
    let mut sets = produce.parts.iter().map(|part| &part.records);
    let is_corrupt = |set: &ValidatedRecords| match set {
        ValidatedRecords::Fault(fault) => fault.scope() == BatchErrorScope::Request,
        ValidatedRecords::Batch(_) | ValidatedRecords::Empty => false,
    };
    if sets.clone().any(is_corrupt) {
        Some(ErrorCode::CorruptMessage)
    } else if !sets.any(ValidatedRecords::is_transactional) {
        None
    } else if produce.transactional_id.is_none() {
        Some(ErrorCode::TransactionalIdAuthorizationFailed)
    } else if has_multiple_producers(produce) {
        Some(ErrorCode::InvalidProducerIdMapping)
    } else {
        None
    }
}

/// Returns whether the request has transactional batches from more than one producer, which is not
/// allowed (`ReplicaManager.handleProduceAppend`).
fn has_multiple_producers(produce: &DelayedProduce) -> bool {
    let mut producers = produce
        .parts
        .iter()
        .filter(|part| !is_malformed(part))
        .filter_map(ProducePartitionStatus::header)
        .filter(|header| header.is_transactional() && header.has_producer())
        .map(|header| (header.producer_id, header.producer_epoch));
    let first = producers.next();
    producers.any(|other| Some(other) != first)
}

/// Returns whether a partition is unknown, or its record set is structurally invalid. Other batch errors
/// are reported after transaction verification.
fn is_malformed(part: &ProducePartitionStatus) -> bool {
    part.id.is_none()
        || match &part.records {
            ValidatedRecords::Batch(_) => false,
            ValidatedRecords::Empty => true,
            ValidatedRecords::Fault(error) => error.scope() == BatchErrorScope::Shape,
        }
}

#[cold]
fn malformed_result(
    broker: &ApiBroker,
    context: &RequestContext,
    part: &ProducePartitionStatus,
) -> ProducePartitionResult {
    if context.version >= TOPIC_ID_VERSION && broker.meta.topic_by_id(part.topic_id).is_none() {
        ProducePartitionResult::code(ErrorCode::UnknownTopicId)
    } else if part.id.is_none() {
        ProducePartitionResult::code(ErrorCode::UnknownTopicOrPartition)
    } else if let ValidatedRecords::Fault(error) = &part.records {
        ProducePartitionResult::invalid_batch(error)
    } else {
        ProducePartitionResult::code(ErrorCode::InvalidRecord)
    }
}

/// Passes the batches that need another codec to the driver. Returns `false` if there are none.
fn begin_recompression(
    broker: &mut ApiBroker,
    context: &RequestContext,
    produce: &DelayedProduce,
) -> bool {
    if !broker.config.offloads_recompression || context.id.is_internal() {
        return false;
    }
    let batches = produce.parts.iter().enumerate().filter_map(|(index, part)| {
        let batch = part.batch()?;
        let target = RecompressionTarget::of(broker.partitions.get(&part.id?)?.config(), batch)?;
        // The append rejects a batch that is too large before it needs the result.
        target.check_size(batch.size()).is_ok().then(|| (index, target, batch.clone()))
    });
    let job = RecompressionJob { batches: batches.collect() };
    let is_needed = !job.batches.is_empty();
    if is_needed {
        broker.output(Output::Recompress { id: context.id, job });
    }
    is_needed
}

fn store_recompressed(produce: &mut DelayedProduce, done: RecompressionResult) {
    for (index, batch) in done.batches {
        if let Some(part) = produce.parts.get_mut(index) {
            part.recompressed = Some(batch.into());
        }
    }
    produce.enter(RequestStage::Queued);
}

pub(crate) fn on_recompressed(broker: &mut ApiBroker, id: RequestId, done: RecompressionResult) {
    resume_id(broker, id, ProduceEvent::Recompressed(done));
}

/// Appends the queued requests with `acks=0` of a connection that is closing. Their producer does
/// not wait for them, so it may close the connection right after sending them.
pub(super) fn append_unacknowledged(broker: &mut ApiBroker, conn: ConnId) {
    while let Some(id) = ordering::next_unacknowledged(broker, conn) {
        resume_id(broker, id, ProduceEvent::Dequeued);
    }
}

/// Starts verification with the coordinator, or appends directly if no partition needs it.
fn verify_and_append(
    broker: &mut ApiBroker,
    context: &RequestContext,
    produce: &mut DelayedProduce,
) {
    if verify::begin(broker, context, produce) {
        produce.enter(RequestStage::Verifying);
    } else {
        append::append_all(broker, context, produce);
    }
}

/// Fails the partitions for which the client lost WRITE permission while the request was waiting.
fn reject_unauthorized(
    broker: &mut ApiBroker,
    context: &RequestContext,
    produce: &mut DelayedProduce,
) {
    let Some(permissions) = broker.permissions(context.conn) else { return };
    let mut denied = produce.pending_parts();
    denied.retain(|&index| {
        !permissions.may(Operation::Write, AclResource::topic(produce.parts[index].topic.as_str()))
    });
    for index in denied {
        let result = ProducePartitionResult::code(ErrorCode::TopicAuthorizationFailed);
        reject(broker, produce, index, result);
    }
}

/// Handles the coordinator's verification result: schedules a retry, or appends the verified
/// partitions.
fn on_verified(
    broker: &mut ApiBroker,
    context: &RequestContext,
    produce: &mut DelayedProduce,
    top_level: ErrorCode,
    results: &[(TopicPartition, ErrorCode)],
) {
    if verify::may_retry(broker, context, produce, top_level, results) {
        return verify::retry_later(broker, context, produce);
    }
    verify::apply_results(broker, context, produce, top_level, results);
    reject_unauthorized(broker, context, produce);
    if verify::lacks_verification(broker, produce) {
        // All are verified again, because with shared syncs a batch must be appended in the turn
        // that its result arrives in.
        verify::restart(produce);
        verify_and_append(broker, context, produce);
    } else {
        append::append_all(broker, context, produce);
    }
}

/// Fails the pending partitions. Their batches stay in the log, so a retry is detected as a duplicate.
fn time_out(broker: &mut ApiBroker, produce: &mut DelayedProduce) {
    for index in produce.pending_parts() {
        mark!(ProduceTimedOut);
        reject(broker, produce, index, ProducePartitionResult::code(ErrorCode::RequestTimedOut));
    }
}

/// Responds if every partition is done, and otherwise parks the request.
fn respond_or_wait(broker: &mut ApiBroker, context: RequestContext, mut produce: DelayedProduce) {
    if produce.unfinished() > 0 {
        return broker.api.purgatory.insert(context, DelayedRequest::Produce(produce));
    }
    release(broker, context.id, &produce);
    if let RequestStage::Appended { respond_from } = produce.stage()
        && broker.now.at < respond_from.min(produce.deadline)
        && produce.acks != 0
    {
        produce.enter(RequestStage::Deferred);
        produce.deadline = produce.deadline.min(respond_from);
        broker.timers.set(produce.deadline, BrokerTimer::Deadline(context.id));
        return broker.api.purgatory.insert(context, DelayedRequest::Produce(produce));
    }
    response::respond(broker, &context, produce);
}

/// Cancels the timers of a finished request.
pub(super) fn release(broker: &mut ApiBroker, id: RequestId, produce: &DelayedProduce) {
    broker.timers.cancel(produce.deadline, BrokerTimer::Deadline(id));
    verify::cancel_retry(broker, id, produce);
}
