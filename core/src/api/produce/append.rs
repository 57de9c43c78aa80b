//! Appends the batches of a Produce request after verification.

use super::expected_batches::ProducedBatch;
use super::partition_state::{DelayedProduce, PartStage, ProducePartitionStatus, RequestStage};
use super::result::ProducePartitionResult;
use super::{compare, first_batches, reject, sequence_gaps};
use crate::api::context::{IMPLICIT_ADD_VERSION, RequestContext};
use crate::api::state::ApiBroker;
use crate::api::topic_stats::TopicTraffic;
use crate::batch::{
    BatchError, BatchErrorScope, CheckedBatch, CopyBuffer, ValidatedRecords, is_stored_shared,
};
use crate::broker::{AppendRejection, AppendedBatch, BrokerTimer, OnPersisted, OpenPartitions};
use crate::error::ErrorCode;
use crate::io::RequestId;
use crate::partition::{AppendError, AppendOrigin, Partition};
use crate::time::Timestamp;

/// The client id that may write to internal topics (Kafka's `AdminClient`).
const ADMIN_CLIENT_ID: &str = "__admin_client";

/// Appends the batches of all pending partitions in one turn. Each must have been verified or need
/// no verification.
pub(super) fn append_all(
    broker: &mut ApiBroker,
    context: &RequestContext,
    produce: &mut DelayedProduce,
) {
    let acks_valid = matches!(produce.acks, -1..=1);
    let admin = &*context.client_id == ADMIN_CLIENT_ID;
    let mut copies = prepare_buffers(broker, &mut produce.parts);
    let mut traffic = TopicTraffic::default();
    let mut counted_topic = None;
    let mut respond_from = Timestamp::default();
    broker.store.reserve_appends(produce.unfinished());
    broker.turns.reserve(2 * produce.unfinished());
    for index in 0..produce.parts.len() {
        let part = &produce.parts[index];
        if !part.awaits_append() {
            continue;
        }
        let result = if !acks_valid {
            Err(ProducePartitionResult::code(ErrorCode::InvalidRequiredAcks))
        } else if part.topic.is_internal() && !admin {
            Err(ProducePartitionResult::code(ErrorCode::InvalidTopicException))
        } else if broker.cluster.uncommitted.is_backlogged() {
            Err(ProducePartitionResult::message(
                ErrorCode::NotEnoughReplicas,
                "Too much data is waiting to be uploaded to the bucket.",
            ))
        } else {
            append_partition(broker, context, index, part, &mut copies)
        };
        if let Some(id) = part.id {
            if let Some(previous) = counted_topic.replace(id.topic_id)
                && previous != id.topic_id
            {
                broker.api.topic_stats.record(previous, &core::mem::take(&mut traffic));
            }
            count_traffic(&mut traffic, part, &result);
        }
        match result {
            Ok(appended) if !appended.is_new && is_suspect(broker, context, part) => {
                produce.advance(index, PartStage::Suspect(appended));
            }
            Ok(appended) => produce.advance(index, PartStage::Appended(appended)),
            Err(result) => {
                let is_verified = matches!(part.stage, PartStage::Verified(_));
                reject(broker, produce, index, result);
                let deferred_until =
                    first_batches::deferred_until(broker, context.conn, &produce.parts[index]);
                respond_from = respond_from.max(deferred_until.unwrap_or_default());
                if is_verified && broker.txn.has_ordered_log() {
                    wait_for_addition(broker, context.id, produce, index);
                }
            }
        }
    }
    produce.enter(RequestStage::Appended { respond_from });
    if let Some(topic) = counted_topic {
        broker.api.topic_stats.record(topic, &traffic);
    }
    let is_cached = |part: &ProducePartitionStatus| {
        matches!(part.stage, PartStage::Appended(AppendedBatch { is_new: true, .. }))
            && part.recompressed.is_none()
    };
    if produce.parts.len() > 1 && !produce.parts.iter().all(is_cached) {
        broker.store.unshare_open_turn();
        broker.cluster.uncommitted.unshare_open_turn();
    }
    // The timeout applies only in a cluster, where an append may need confirmation from other
    // brokers. A standalone node always waits for its disk: the records would be persisted anyway,
    // and a client that got a timeout would write them again.
    if produce.unfinished() > 0 && produce.acks != 0 && broker.mode.is_clustered() {
        broker.timers.set(produce.deadline, BrokerTimer::Deadline(context.id));
    }
}

/// Returns whether a batch belongs to a transaction that keeps the epoch of the previous one.
const fn is_classic(context: &RequestContext, batch: &CheckedBatch) -> bool {
    context.version < IMPLICIT_ADD_VERSION && batch.header().is_transactional()
}

/// Returns whether a duplicate could instead be a new batch with a reused sequence.
fn is_suspect(broker: &ApiBroker, context: &RequestContext, part: &ProducePartitionStatus) -> bool {
    let Some(batch) = part.batch().filter(|batch| is_classic(context, batch)) else { return false };
    let log = part.id.and_then(|id| broker.partitions.get(&id));
    log.is_some_and(|log| log.may_reuse_sequence(batch.header()))
}

/// Decides whether the batches of a request share memory. The cache evicts them together, but a cluster keeps
/// them until a checkpoint, and counts only their own size. Those that it keeps even longer are copied then.
fn prepare_buffers(broker: &ApiBroker, parts: &mut [ProducePartitionStatus]) -> CopyBuffer {
    if parts.len() == 1 {
        return CopyBuffer::default();
    }
    let sizes =
        parts.iter().filter(|part| part.id.is_some()).filter_map(|part| Some(part.batch()?.size()));
    if !broker.mode.is_clustered() {
        return CopyBuffer::for_batches(sizes);
    }
    // A large batch would also keep the originals of the small ones in memory.
    let copied_bytes: usize = sizes.clone().filter(|size| !is_stored_shared(*size)).sum();
    if copied_bytes > sizes.sum::<usize>() / 16 {
        for part in parts {
            if let ValidatedRecords::Batch(batch) = &mut part.records
                && is_stored_shared(batch.size())
            {
                batch.unshare();
            }
        }
    }
    CopyBuffer::default()
}

/// Delays the response for a rejected batch until its partition has been added to the transaction,
/// which the client's next request may rely on. With shared syncs, that record is still being written.
fn wait_for_addition(
    broker: &mut ApiBroker,
    request: RequestId,
    produce: &mut DelayedProduce,
    index: usize,
) {
    let part = &produce.parts[index];
    let partition = part.id.expect("a verified partition exists");
    let result = part.result().expect("the batch was rejected").clone();
    produce.advance(index, PartStage::AwaitingAddition(result));
    broker.turns.when_persisted(OnPersisted::Part { request, part: index, partition });
}

/// Completes a partition whose turn was persisted, unless that is the last one of its request or needs more
/// work. Returns whether it did. This saves a request with many partitions from leaving the purgatory for each.
pub(in crate::api) fn complete_in_place(
    partitions: &OpenPartitions,
    produce: &mut DelayedProduce,
    index: usize,
) -> bool {
    match produce.parts[index].stage {
        PartStage::Appended(appended) if produce.unfinished() > 1 => {
            acknowledge(partitions, produce, index, appended);
            true
        }
        _ => false,
    }
}

pub(super) fn on_persisted(
    broker: &mut ApiBroker,
    context: &RequestContext,
    produce: &mut DelayedProduce,
    index: usize,
    result: Result<(), ErrorCode>,
) {
    match (&produce.parts[index].stage, result) {
        (&PartStage::Appended(appended), Ok(())) => {
            acknowledge(&broker.partitions, produce, index, appended);
        }
        (&PartStage::Suspect(duplicate), Ok(())) => {
            compare::begin(broker, context, produce, index, duplicate);
        }
        (PartStage::Appended(_) | PartStage::Suspect(_), Err(code)) => {
            reject(broker, produce, index, ProducePartitionResult::code(code));
        }
        (PartStage::AwaitingAddition(result), _) => {
            produce.advance(index, PartStage::Done(result.clone()));
        }
        // The partition has timed out.
        (PartStage::Done(_), _) => {}
        (stage, _) => unreachable!("a partition that is {stage:?} does not wait for a turn"),
    }
}

pub(super) fn acknowledge(
    partitions: &OpenPartitions,
    produce: &mut DelayedProduce,
    index: usize,
    appended: AppendedBatch,
) {
    let log = produce.parts[index].id.and_then(|id| partitions.get(&id));
    let result = ProducePartitionResult {
        base_offset: appended.base_offset,
        log_append_time_ms: appended.log_append_time_ms,
        log_start: log.map_or(-1, Partition::log_start),
        ..ProducePartitionResult::code(ErrorCode::None)
    };
    produce.advance(index, PartStage::Done(result));
}

fn count_traffic(
    traffic: &mut TopicTraffic,
    part: &ProducePartitionStatus,
    result: &Result<AppendedBatch, ProducePartitionResult>,
) {
    traffic.produces += 1;
    match (result, part.batch()) {
        (Ok(AppendedBatch { is_new: true, .. }), Some(batch)) => {
            traffic.messages_in += u64::from(batch.header().record_count.unsigned_abs());
            traffic.bytes_in += batch.size() as u64;
        }
        // A duplicate batch.
        (Ok(_), _) => {}
        (Err(_), _) => traffic.failed_produces += 1,
    }
}

fn append_partition(
    broker: &mut ApiBroker,
    context: &RequestContext,
    index: usize,
    part: &ProducePartitionStatus,
    copies: &mut CopyBuffer,
) -> Result<AppendedBatch, ProducePartitionResult> {
    let (partition, batch) = match (part.id, &part.records) {
        (Some(partition), ValidatedRecords::Batch(batch)) => (partition, batch),
        (_, ValidatedRecords::Fault(error)) => {
            let mut rejected = invalid_batch_result(broker, part, error);
            if rejected.code == ErrorCode::InvalidRecord
                && let Some(log) = part.id.and_then(|id| broker.partitions.get(&id))
            {
                rejected.log_start = log.log_start();
            }
            return Err(rejected);
        }
        _ => unreachable!("a malformed partition is rejected on arrival"),
    };
    let produced = ProducedBatch { header: batch.header(), name: &part.topic, id: partition };
    if !broker.has_room_for_producer()
        && let Err(error) = broker.admit_producer(context, partition, batch.header())
    {
        return Err(ProducePartitionResult::message(error.into(), alloc::format!("{error}")));
    }
    // Idle producers may have made room.
    let has_room = broker.has_room_for_producer();
    if batch.header().is_transactional()
        && let Err(error) = broker.admit_transaction(context, partition, batch.header())
    {
        return Err(ProducePartitionResult::message(error.into(), alloc::format!("{error}")));
    }
    let producers = broker.partitions.producer_count();
    first_batches::check(broker, context, produced)?;
    let recompressed = part.recompressed.as_deref();
    if is_classic(context, batch)
        && let Some(log) = broker.partitions.get(&partition)
        && let Err(conflict) = log.check_aborted_sequence(batch.header())
    {
        return Err(compare::conflict(context, log, conflict));
    }
    let guard = match part.stage {
        PartStage::Verified(guard) => Some(guard),
        _ => None,
    };
    let appended = match broker.append_produced(
        partition,
        batch,
        AppendOrigin::Client,
        guard,
        recompressed,
        copies,
    ) {
        Ok(appended) => appended,
        Err(AppendRejection::Partition(AppendError::OutOfOrderSequence { expected, .. }))
            if sequence_gaps::may_be_filled(broker, context.conn, produced, expected) =>
        {
            return Err(sequence_gaps::retry_in_order());
        }
        Err(rejected) => {
            let log_start = broker.partitions.get(&partition).map(Partition::log_start);
            return Err(ProducePartitionResult::rejected(&rejected, log_start));
        }
    };
    if broker.partitions.producer_count() > producers && has_room {
        broker.on_producer_admitted(context, batch.header().producer_id);
    }
    first_batches::on_appended(broker, context.conn, produced);
    broker.turns.when_persisted(OnPersisted::Part { request: context.id, part: index, partition });
    broker.split_large_turn();
    Ok(appended)
}

/// Returns the result for an invalid batch. The topic's size limit takes precedence over errors
/// that are found only by inspecting the batch's contents.
fn invalid_batch_result(
    broker: &ApiBroker,
    part: &ProducePartitionStatus,
    error: &BatchError,
) -> ProducePartitionResult {
    let limit = broker.log_config(&part.topic).max_message_bytes;
    let too_large = i32::try_from(error.size).map_or(true, |size| size > limit);
    if too_large && error.scope() == BatchErrorScope::AfterSize {
        ProducePartitionResult::code(ErrorCode::MessageTooLarge)
    } else {
        ProducePartitionResult::invalid_batch(error)
    }
}
