//! Compares an apparent retry with the batch in the log, before it is acknowledged as a duplicate.
//!
//! A classic producer that has aborted can give a sequence to new records, while the aborted batch is still
//! in the network. If that one arrives first, only the records tell the two apart. They are read from the
//! log, so the result does not depend on a restart or a move in between. The read also reveals a batch that a
//! repair has removed.

use super::partition_state::{DelayedProduce, PartStage};
use super::result::ProducePartitionResult;
use super::{append, reject};
use crate::api::context::RequestContext;
use crate::api::purgatory::ReadTarget;
use crate::api::state::ApiBroker;
use crate::batch::{self, BatchHeader};
use crate::broker::AppendedBatch;
use crate::error::ErrorCode;
use crate::partition::{Partition, SequenceConflict};
use crate::store::{ReadBatches, ReadOutcome, ReadRequest, StorageError};
use crate::types::Offset;

/// Reads the stored batch of a duplicate, which has been persisted.
pub(super) fn begin(
    broker: &mut ApiBroker,
    context: &RequestContext,
    produce: &mut DelayedProduce,
    index: usize,
    duplicate: AppendedBatch,
) {
    produce.advance(index, PartStage::Comparing(duplicate));
    let part = &produce.parts[index];
    let id = part.id.expect("the partition has a duplicate");
    // The batch can be read for as long as its last record has not been deleted.
    let last = last_offset(duplicate, part.header().expect("a duplicate is valid"));
    let read = match broker.store.read(id, ReadRequest::all(last, last + 1, 1)) {
        ReadOutcome::Ready(found) => Ok(found),
        ReadOutcome::Error(error) => Err(error),
        ReadOutcome::Pending(read) => {
            let target = ReadTarget::Produce { request: context.id, part: index };
            broker.api.purgatory.reads.insert(read, target);
            return;
        }
    };
    on_read(broker, context, produce, index, read);
}

fn last_offset(duplicate: AppendedBatch, retry: &BatchHeader) -> Offset {
    duplicate.base_offset + i64::from(retry.last_offset_delta)
}

pub(super) fn on_read(
    broker: &mut ApiBroker,
    context: &RequestContext,
    produce: &mut DelayedProduce,
    index: usize,
    read: Result<ReadBatches, StorageError>,
) {
    let part = &produce.parts[index];
    // Otherwise the partition has timed out.
    let PartStage::Comparing(duplicate) = part.stage else { return };
    let retry = part.batch().expect("a duplicate is valid");
    let Some(log) = part.id.and_then(|id| broker.partitions.get(&id)) else {
        let result = ProducePartitionResult::code(ErrorCode::NotLeaderOrFollower);
        return reject(broker, produce, index, result);
    };
    let first = read.map(|found| batch::batches(batch::join(&found.parts)).next().transpose());
    let result = if last_offset(duplicate, retry.header()) < log.log_start() {
        // Only the header of a transaction's first batch outlasts a deletion.
        log.check_reused_sequence_with(retry, part.recompressed.as_deref())
    } else if let Ok(Ok(stored)) = first {
        log.check_duplicate(retry, duplicate.base_offset, stored.as_ref())
    } else {
        // The client retries this error.
        let result = ProducePartitionResult::code(ErrorCode::KafkaStorageError);
        return reject(broker, produce, index, result);
    };
    match result {
        Ok(()) => append::acknowledge(&broker.partitions, produce, index, duplicate),
        Err(error) => {
            let result = conflict(context, log, error);
            reject(broker, produce, index, result);
        }
    }
}

/// Logs a reused sequence, and returns its result.
#[cold]
pub(super) fn conflict(
    context: &RequestContext,
    log: &Partition,
    conflict: SequenceConflict,
) -> ProducePartitionResult {
    tracing::warn!(client = %context.client_id, topic = %log.topic(), %conflict, "rejected a batch");
    ProducePartitionResult::message(conflict.into(), alloc::format!("{conflict}"))
}
