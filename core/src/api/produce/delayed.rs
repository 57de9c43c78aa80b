//! The per-partition state of an in-flight Produce request.

use alloc::string::String;
use alloc::vec::Vec;

use super::result::PartResult;
use crate::batch::{BatchFault, BatchHeader, CheckedBatch};
use crate::broker::Partitions;
use crate::error::ErrorCode;
use crate::partition::{Appended, Guard, Partition};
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
    /// The topics of the response: name, id and number of partitions.
    pub(super) topics: Vec<(TopicName, TopicId, usize)>,
    pub(super) parts: Vec<Part>,
    /// The number of partitions without a result.
    pub(super) open: usize,
    /// The deadline of the `VerifyAgain` timer, while one is set.
    pub(super) retry_at: Option<Timestamp>,
    /// Whether it is queued behind an earlier request on the same connection
    /// ([`line`](mod@super::line)).
    pub(super) is_in_line: bool,
}

/// One partition of a Produce request.
#[derive(Clone, Debug)]
pub(super) struct Part {
    pub(super) index: i32,
    pub(super) topic: TopicName,
    pub(super) id: Option<PartitionId>,
    pub(super) batch: Option<Result<CheckedBatch, BatchFault>>,
    pub(super) guard: Option<Guard>,
    /// Whether verification by the coordinator is in flight.
    pub(super) verifying: bool,
    /// The append result to return once it is persisted.
    pub(super) appended: Option<Appended>,
    pub(super) result: Option<PartResult>,
}

impl Part {
    /// Returns the batch header, even for an invalid batch if its header could be read.
    pub(super) fn header(&self) -> Option<&BatchHeader> {
        match self.batch.as_ref()? {
            Ok(batch) => Some(batch.header()),
            Err(fault) => fault.header.as_ref(),
        }
    }
}

impl DelayedProduce {
    pub(super) fn set_result(&mut self, part: usize, result: PartResult) {
        if let Some(part) = self.parts.get_mut(part)
            && part.result.is_none()
        {
            part.result = Some(result);
            part.verifying = false;
            self.open -= 1;
        }
    }

    /// Records that a partition's append (or the batch that it duplicates) was persisted or rolled
    /// back. Returns whether all partitions now have a result.
    pub(in crate::api) fn persisted(
        &mut self,
        partitions: &Partitions,
        index: usize,
        result: Result<(), ErrorCode>,
    ) -> bool {
        let part = self.parts.get(index);
        let result = match (result, part.and_then(|part| part.appended.as_ref())) {
            (Err(code), _) => Some(PartResult::code(code)),
            (Ok(()), Some(appended)) => {
                let log = part.and_then(|part| part.id).and_then(|id| partitions.get(&id));
                Some(PartResult::of_append(appended, log.map_or(-1, Partition::log_start)))
            }
            (Ok(()), None) => None,
        };
        if let Some(result) = result {
            self.set_result(index, result);
        }
        self.open == 0
    }

    /// Returns the indexes of the partitions without a result.
    pub(super) fn open_parts(&self) -> Vec<usize> {
        (0..self.parts.len()).filter(|&i| self.parts[i].result.is_none()).collect()
    }
}
