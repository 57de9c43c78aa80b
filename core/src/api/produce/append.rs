//! Appends the batches of a Produce request after verification.

use super::delayed::{DelayedProduce, Part};
use super::result::PartResult;
use crate::api::clients::Broker;
use crate::api::context::Context;
use crate::batch::{BatchFault, FaultScope};
use crate::broker::{AfterTurn, Timer};
use crate::error::ErrorCode;
use crate::io::RequestId;
use crate::partition::{Appended, Origin, Partition};

/// The client id that may write to internal topics (Kafka's `AdminClient`).
const ADMIN_CLIENT_ID: &str = "__admin_client";

/// Appends the batches of all pending partitions in one turn. Each must have been verified or need
/// no verification.
pub(super) fn append_all(broker: &mut Broker, context: &Context, produce: &mut DelayedProduce) {
    let acks_valid = matches!(produce.acks, -1..=1);
    let admin = &*context.client_id == ADMIN_CLIENT_ID;
    for index in produce.open_parts() {
        let part = &produce.parts[index];
        let result = if !acks_valid {
            Err(PartResult::code(ErrorCode::InvalidRequiredAcks))
        } else if part.topic.is_internal() && !admin {
            Err(PartResult::code(ErrorCode::InvalidTopicException))
        } else if broker.is_behind() {
            Err(PartResult::message(
                ErrorCode::NotEnoughReplicas,
                "Too much data is waiting to be uploaded to the bucket.",
            ))
        } else {
            append_part(broker, context.id, index, part)
        };
        count(broker, &produce.parts[index], &result);
        match result {
            Ok(appended) => produce.parts[index].appended = Some(appended),
            Err(result) => produce.set_result(index, result),
        }
    }
    // The timeout applies only in a cluster, where an append may need confirmation from other
    // brokers. A standalone node always waits for its disk: the records would be persisted anyway,
    // and a client that got a timeout would write them again.
    if produce.open > 0 && produce.acks != 0 && broker.is_member() {
        broker.timers.set(produce.deadline, Timer::Deadline(context.id));
    }
}

fn count(broker: &mut Broker, part: &Part, result: &Result<Appended, PartResult>) {
    let Some(partition) = part.id else { return };
    let written = match (result, &part.batch) {
        (Ok(Appended::New(_)), Some(Ok(batch))) => {
            let records = u64::from(batch.header().record_count.unsigned_abs());
            Some((records, batch.bytes().len() as u64))
        }
        // A duplicate batch.
        (Ok(_), _) => Some((0, 0)),
        (Err(_), _) => None,
    };
    broker.clients.traffic.wrote(partition.topic_id, written);
}

fn append_part(
    broker: &mut Broker,
    request: RequestId,
    index: usize,
    part: &Part,
) -> Result<Appended, PartResult> {
    let (partition, batch) = match (part.id, &part.batch) {
        (Some(partition), Some(Ok(batch))) => (partition, batch),
        (_, Some(Err(fault))) => {
            let mut refused = refuse_fault(broker, part, fault);
            if refused.code == ErrorCode::InvalidRecord
                && let Some(log) = part.id.and_then(|id| broker.partitions.get(&id))
            {
                refused.log_start = log.log_start();
            }
            return Err(refused);
        }
        _ => return Err(PartResult::code(ErrorCode::UnknownServerError)),
    };
    let log_start = broker.partitions.get(&partition).map(Partition::log_start);
    let appended = broker
        .append(partition, batch, Origin::Client, part.guard)
        .map_err(|refused| PartResult::refused(&refused, log_start))?;
    broker.when_persisted(AfterTurn::Part { request, part: index, partition });
    broker.split_large_turn();
    Ok(appended)
}

/// Returns the result for an invalid batch. The topic's size limit takes precedence over errors
/// that are found only by inspecting the batch's contents.
fn refuse_fault(broker: &Broker, part: &Part, fault: &BatchFault) -> PartResult {
    let limit = broker.log_config(&part.topic).max_message_bytes;
    let too_large = i32::try_from(fault.size).map_or(true, |size| size > limit);
    if too_large && fault.scope() == FaultScope::AfterSize {
        PartResult::code(ErrorCode::MessageTooLarge)
    } else {
        PartResult::fault(fault)
    }
}
