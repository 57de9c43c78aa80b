//! A Produce that is under way: what is kept of it, partition by partition.

use alloc::string::String;
use alloc::vec::Vec;

use super::result::PartResult;
use crate::batch::{BatchFault, BatchHeader, CheckedBatch};
use crate::broker::Partitions;
use crate::error::ErrorCode;
use crate::partition::{Appended, Guard, Partition};
use crate::time::Timestamp;
use crate::types::{PartitionId, TopicId, TopicName};

/// A Produce that is under way.
#[derive(Clone, Debug)]
pub(crate) struct DelayedProduce {
    pub(super) transactional_id: Option<String>,
    pub(super) acks: i16,
    /// Bytes of its records.
    pub(super) bytes: usize,
    pub(super) deadline: Timestamp,
    /// When the transaction coordinator was first asked.
    pub(super) verifying_since: Option<Timestamp>,
    /// The topics of the answer: name, id, number of partitions.
    pub(super) topics: Vec<(TopicName, TopicId, usize)>,
    pub(super) parts: Vec<Part>,
    /// Parts without a result.
    pub(super) open: usize,
    /// Set while a `VerifyAgain` timer runs.
    pub(super) retry_at: Option<Timestamp>,
    /// It waits for an earlier one of its connection ([`line`](mod@super::line)).
    pub(super) is_in_line: bool,
}

/// One partition of a Produce.
#[derive(Clone, Debug)]
pub(super) struct Part {
    pub(super) index: i32,
    pub(super) topic: TopicName,
    pub(super) id: Option<PartitionId>,
    pub(super) batch: Option<Result<CheckedBatch, BatchFault>>,
    pub(super) guard: Option<Guard>,
    /// The coordinator's word is awaited.
    pub(super) verifying: bool,
    /// What the answer will say once the append is persisted.
    pub(super) appended: Option<Appended>,
    pub(super) result: Option<PartResult>,
}

impl Part {
    /// The header of its batch, also of one that is faulty, as far as it can be read.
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

    /// One partition's append is on disk (or what it duplicates is), or is taken back. Whether that
    /// was the last one.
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

    /// Indexes of the parts that have a batch and no result yet.
    pub(super) fn open_parts(&self) -> Vec<usize> {
        (0..self.parts.len()).filter(|&i| self.parts[i].result.is_none()).collect()
    }
}
