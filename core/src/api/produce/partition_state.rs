//! The per-partition state of an in-flight Produce request.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use super::expected_batches::ProducedBatch;
use super::result::ProducePartitionResult;
use crate::batch::{BatchError, BatchHeader, CheckedBatch};
use crate::broker::{AppendedBatch, OpenPartitions};
use crate::error::ErrorCode;
use crate::partition::{Partition, RecompressedBatch, VerificationGuard};
use crate::time::Timestamp;
use crate::types::{PartitionId, TopicId, TopicName};

/// An in-flight Produce request.
#[derive(Clone, Debug)]
pub(crate) struct DelayedProduce {
    pub(super) transactional_id: Option<String>,
    pub(super) acks: i16,
    /// The total size of its records, in bytes.
    pub(super) bytes: usize,
    pub(super) deadline: Timestamp,
    /// The time of the first verification attempt.
    pub(super) verifying_since: Option<Timestamp>,
    pub(super) parts: Vec<ProducePartitionStatus>,
    /// The number of partitions whose result is unknown or cannot be sent yet.
    pub(super) pending: usize,
    /// The deadline of the `VerifyAgain` timer, while one is set.
    pub(super) retry_at: Option<Timestamp>,
    /// Whether it is queued behind an earlier request on the same connection
    /// ([`line`](mod@super::ordering)).
    pub(super) is_queued: bool,
    /// Whether the driver is recompressing its batches. It is queued in the meantime.
    pub(super) is_recompressing: bool,
    /// The time at which the retry of a deferred batch would be accepted. The response waits for it.
    pub(super) respond_from: Timestamp,
}

/// One partition of a Produce request.
#[derive(Clone, Debug)]
pub(super) struct ProducePartitionStatus {
    pub(super) index: i32,
    /// The position of its topic in the response. A request can name a topic twice.
    pub(super) topic_position: usize,
    pub(super) topic: TopicName,
    /// Zero if the request has an unknown topic name.
    pub(super) topic_id: TopicId,
    pub(super) id: Option<PartitionId>,
    pub(super) batch: Option<Result<CheckedBatch, BatchError>>,
    /// The batch with the codec of its topic, if the driver has recompressed it.
    pub(super) recompressed: Option<Box<RecompressedBatch>>,
    pub(super) guard: Option<VerificationGuard>,
    /// Whether verification by the coordinator is in flight.
    pub(super) verifying: bool,
    /// The append result to return once it is persisted.
    pub(super) appended: Option<AppendedBatch>,
    pub(super) result: Option<ProducePartitionResult>,
    /// The header of a batch that was rejected on arrival, and so is not in `batch`.
    pub(super) unused_header: Option<Box<BatchHeader>>,
    /// Whether [`first_batches`](super::first_batches) knows about the error in `result`.
    pub(super) is_error_recorded: bool,
}

impl ProducePartitionStatus {
    /// Returns the batch header, even for an invalid batch if its header could be read.
    pub(super) fn header(&self) -> Option<&BatchHeader> {
        match self.batch.as_ref()? {
            Ok(batch) => Some(batch.header()),
            Err(error) => error.header.as_ref(),
        }
    }

    /// Returns the batch and its destination, unless its header is unreadable.
    pub(super) fn produced(&self) -> Option<ProducedBatch<'_>> {
        let header = self.header().or(self.unused_header.as_deref())?;
        let id = PartitionId { topic_id: self.topic_id, partition: self.index };
        Some(ProducedBatch { header, name: &self.topic, id })
    }
}

impl DelayedProduce {
    pub(super) fn set_result(&mut self, part: usize, result: ProducePartitionResult) {
        if let Some(part) = self.parts.get_mut(part)
            && part.result.is_none()
        {
            part.result = Some(result);
            part.verifying = false;
            self.pending -= 1;
        }
    }

    /// Records that a partition's append (or the batch that it duplicates) was persisted or rolled
    /// back. Returns whether all partitions now have a result.
    pub(in crate::api) fn persisted(
        &mut self,
        partitions: &OpenPartitions,
        index: usize,
        result: Result<(), ErrorCode>,
    ) -> bool {
        let part = self.parts.get(index);
        if part.is_some_and(|part| part.appended.is_none() && part.result.is_some()) {
            // The batch was rejected, and only the addition of its partition was awaited.
            self.pending -= 1;
            return self.pending == 0;
        }
        let result = match (result, part.and_then(|part| part.appended.as_ref())) {
            (Err(code), _) => Some(ProducePartitionResult::code(code)),
            (Ok(()), Some(appended)) => {
                let log = part.and_then(|part| part.id).and_then(|id| partitions.get(&id));
                Some(ProducePartitionResult {
                    base_offset: appended.base_offset,
                    log_append_time_ms: appended.log_append_time_ms,
                    log_start: log.map_or(-1, Partition::log_start),
                    ..ProducePartitionResult::code(ErrorCode::None)
                })
            }
            (Ok(()), None) => None,
        };
        if let Some(result) = result {
            self.set_result(index, result);
        }
        self.pending == 0
    }

    /// Returns the indexes of the partitions without a result.
    pub(super) fn pending_parts(&self) -> Vec<usize> {
        (0..self.parts.len()).filter(|&i| self.parts[i].result.is_none()).collect()
    }
}
