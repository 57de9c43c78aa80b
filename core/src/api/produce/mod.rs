//! Produce: verifies the validated batches with the transaction coordinator, appends them, and
//! responds once they are persisted.
//!
//! Checks run in Kafka's order (`docs/protocol.md` §2.1): the request as a whole, topics and record
//! sets, the transaction (KIP-890), acks, and finally each partition's own rules.

mod answer;
mod append;
pub(super) mod delayed;
mod line;
mod result;
mod verify;

use alloc::vec::Vec;

use self::delayed::{DelayedProduce, Part};
use self::result::PartResult;
use super::clients::Broker;
use super::context::Context;
use super::delayed::Delayed;
use crate::access::{Operation, Resource};
use crate::batch::{FaultScope, Screened};
use crate::broker::Timer;
use crate::error::ErrorCode;
use crate::io::{ConnId, RequestId};
use crate::mark;
use crate::time::Timestamp;
use crate::types::TopicPartition;
use crate::wire::ProduceRequest;

pub(crate) fn handle(broker: &mut Broker, context: Context, request: ProduceRequest) {
    let sets = || request.topics.iter().flat_map(|topic| &topic.partitions).map(|(_, set)| set);
    let transactional = sets().any(Screened::is_transactional);
    let corrupt = sets()
        .any(|set| matches!(set, Screened::Fault(fault) if fault.scope() == FaultScope::Request));
    let timeout_ms = u64::try_from(request.timeout_ms).unwrap_or(0);
    let mut produce = prepare(broker, &context, request);
    produce.deadline = broker.now.at.after_ms(timeout_ms);
    if corrupt {
        return answer::fail(broker, &context, produce, ErrorCode::CorruptMessage);
    }
    if transactional && produce.transactional_id.is_none() {
        return answer::fail(
            broker,
            &context,
            produce,
            ErrorCode::TransactionalIdAuthorizationFailed,
        );
    }
    if several_producers(&produce) {
        return answer::fail(broker, &context, produce, ErrorCode::InvalidProducerIdMapping);
    }
    if line::must_wait(broker, &context, &produce) {
        produce.is_in_line = true;
        return answer_or_wait(broker, context, produce);
    }
    verify_and_append(broker, context, produce);
}

/// Checks the topics and the structure of the record sets. Partitions that fail get their result
/// immediately.
fn prepare(broker: &Broker, context: &Context, request: ProduceRequest) -> DelayedProduce {
    let sets = request.topics.iter().flat_map(|topic| &topic.partitions).map(|(_, set)| set);
    let bytes = sets.map(Screened::good_bytes).sum();
    let mut topics = Vec::new();
    let mut parts = Vec::new();
    // As in Kafka, a topic without partitions is omitted from the response.
    for topic in request.topics.into_iter().filter(|topic| !topic.partitions.is_empty()) {
        let by_id = context.version >= 13;
        let name = if by_id {
            broker.meta.topic_by_id(topic.topic_id).map(|known| known.name.clone())
        } else {
            Some(topic.name.clone())
        };
        let shown = name.clone().unwrap_or_else(|| topic.name.clone());
        topics.push((shown.clone(), topic.topic_id, topic.partitions.len()));
        for (index, set) in topic.partitions {
            let to = TopicPartition { topic: shown.clone(), partition: index };
            let partition = broker.meta.partition_id(&to);
            let mut part = Part {
                index,
                topic: shown.clone(),
                id: partition,
                batch: None,
                guard: None,
                verifying: false,
                appended: None,
                result: None,
            };
            match (name.is_some(), partition) {
                (false, _) => part.result = Some(PartResult::code(ErrorCode::UnknownTopicId)),
                (true, None) => {
                    part.result = Some(PartResult::code(ErrorCode::UnknownTopicOrPartition));
                }
                (true, Some(_)) => screen_part(&mut part, set),
            }
            parts.push(part);
        }
    }
    let open = parts.iter().filter(|part| part.result.is_none()).count();
    DelayedProduce {
        transactional_id: request.transactional_id.map(|id| id.as_str().into()),
        acks: request.acks,
        bytes,
        deadline: Timestamp::default(),
        verifying_since: None,
        topics,
        parts,
        open,
        retry_at: None,
        is_in_line: false,
    }
}

/// Fails a partition immediately if its record set is structurally invalid. Other batch errors are
/// reported after transaction verification.
fn screen_part(part: &mut Part, set: Screened) {
    match set {
        Screened::Batch(batch) => part.batch = Some(Ok(batch)),
        Screened::Empty => part.result = Some(PartResult::code(ErrorCode::InvalidRecord)),
        Screened::Fault(fault) if fault.scope() == FaultScope::Shape => {
            part.result = Some(PartResult::fault(&fault));
        }
        Screened::Fault(fault) => part.batch = Some(Err(fault)),
    }
}

/// Returns whether the request has transactional batches from more than one producer, which is not
/// allowed (`ReplicaManager.handleProduceAppend`).
fn several_producers(produce: &DelayedProduce) -> bool {
    let mut producers = produce
        .parts
        .iter()
        .filter_map(Part::header)
        .filter(|header| header.is_transactional() && header.has_producer())
        .map(|header| (header.producer_id, header.producer_epoch));
    let first = producers.next();
    producers.any(|other| Some(other) != first)
}

/// Starts verification with the coordinator, or appends directly if no partition needs it.
fn verify_and_append(broker: &mut Broker, context: Context, mut produce: DelayedProduce) {
    if !verify::begin(broker, &context, &mut produce) {
        append::append_all(broker, &context, &mut produce);
    }
    answer_or_wait(broker, context, produce);
}

/// Fails the partitions for which the client lost WRITE permission while the request was waiting.
fn forbid(broker: &Broker, context: &Context, produce: &mut DelayedProduce) {
    let Some(rights) = broker.rights(context.conn) else { return };
    for part in produce.open_parts() {
        if !rights.may(Operation::Write, Resource::topic(produce.parts[part].topic.as_str())) {
            produce.set_result(part, PartResult::code(ErrorCode::TopicAuthorizationFailed));
        }
    }
}

/// Handles the coordinator's verification result: schedules a retry, or appends the verified
/// partitions.
pub(super) fn verified(
    broker: &mut Broker,
    context: Context,
    mut produce: DelayedProduce,
    whole: ErrorCode,
    results: &[(TopicPartition, ErrorCode)],
) {
    if verify::may_retry(broker, &context, &produce, whole, results) {
        verify::retry_later(broker, &context, &mut produce);
    } else {
        verify::take_results(&context, &mut produce, whole, results);
        forbid(broker, &context, &mut produce);
        append::append_all(broker, &context, &mut produce);
    }
    let conn = context.conn;
    answer_or_wait(broker, context, produce);
    move_line(broker, conn);
}

/// Resumes the requests that were queued behind a request that has now been appended or rejected.
fn move_line(broker: &mut Broker, conn: ConnId) {
    while let Some(id) = line::next(broker, conn)
        && let Some((context, Delayed::Produce(mut produce))) = broker.clients.purgatory.take(id)
    {
        produce.is_in_line = false;
        forbid(broker, &context, &mut produce);
        verify_and_append(broker, context, produce);
    }
}

/// Retries verification after the backoff has elapsed or the transaction has changed state.
pub(super) fn verify_again(broker: &mut Broker, context: Context, mut produce: DelayedProduce) {
    if verify::end_retry(broker, context.id, &mut produce) {
        let conn = context.conn;
        verify_and_append(broker, context, produce);
        move_line(broker, conn);
    } else {
        answer_or_wait(broker, context, produce);
    }
}

/// Fails the pending partitions with `REQUEST_TIMED_OUT`. Their batches stay in the log, so a retry
/// is detected as a duplicate.
pub(super) fn timed_out(broker: &mut Broker, context: Context, mut produce: DelayedProduce) {
    mark!(ProduceTimedOut);
    for part in produce.open_parts() {
        produce.set_result(part, PartResult::code(ErrorCode::RequestTimedOut));
    }
    answer_or_wait(broker, context, produce);
}

/// Responds if every partition has a result, and otherwise parks the request.
pub(super) fn answer_or_wait(broker: &mut Broker, context: Context, produce: DelayedProduce) {
    if produce.open > 0 {
        return broker.clients.purgatory.insert(context, Delayed::Produce(produce));
    }
    release(broker, context.id, &produce);
    answer::respond(broker, &context, produce);
}

/// Cancels the timers of a finished request.
pub(super) fn release(broker: &mut Broker, id: RequestId, produce: &DelayedProduce) {
    broker.timers.cancel(produce.deadline, Timer::Deadline(id));
    if let Some(at) = produce.retry_at {
        broker.timers.cancel(at, Timer::VerifyAgain(id));
    }
}
