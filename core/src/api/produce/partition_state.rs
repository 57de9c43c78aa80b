//! The stages of a Produce request and of each of its partitions.
//!
//! ```text
//! request     Received ──► Verifying ──► Appended ──► Deferred
//!                ▲ │           │
//!                │ ▼           ▼
//!   Recompressing, Queued  BackingOff ──► Received
//!
//! partition   Unverified ──► Verifying ──► Verified ──► Appended ──► Done
//!                                              └──────► Suspect ──► Comparing ──► Done
//! ```
//!
//! A batch that needs no verification skips it, and a rejection leads to `Done` from any stage. With shared
//! syncs, a rejection after the verification continues to `AwaitingAddition`, and back. The response is sent
//! when every partition is `Done`.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use super::expected_batches::ProducedBatch;
use super::result::ProducePartitionResult;
use crate::batch::{BatchHeader, CheckedBatch, ValidatedRecords};
use crate::broker::AppendedBatch;
use crate::io::ConnId;
use crate::partition::{RecompressedBatch, VerificationGuard};
use crate::time::Timestamp;
use crate::types::{PartitionId, TopicId, TopicName};

/// What a request is waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RequestStage {
    /// Nothing. The handler is about to verify or append its batches.
    Received,
    /// The driver recompresses its batches. Later requests of the connection wait too.
    Recompressing,
    /// An [earlier request](super::ordering) of the connection has yet to be appended.
    Queued,
    /// The coordinator checks that its partitions belong to the transaction.
    Verifying,
    /// The previous transaction is still completing. The `VerifyAgain` timer is set to this time.
    BackingOff { until: Timestamp },
    /// Each batch has been appended or rejected. The retry of a [deferred](super::first_batches) one would be
    /// accepted from this time.
    Appended { respond_from: Timestamp },
    /// The response is complete, and waits for the `Deadline` timer.
    Deferred,
}

/// What one partition of a request is waiting for.
#[derive(Clone, Debug)]
pub(super) enum PartStage {
    /// The batch needs no verification, or that has not begun.
    Unverified,
    Verifying(VerificationGuard),
    Verified(VerificationGuard),
    /// The batch, or the one that it duplicates, is being persisted.
    Appended(AppendedBatch),
    /// Like `Appended`, for a duplicate that must then be [compared](super::compare) with the stored batch.
    Suspect(AppendedBatch),
    /// The stored batch is being read.
    Comparing(AppendedBatch),
    /// The batch was rejected, but the record that adds its partition to the transaction is being persisted.
    AwaitingAddition(ProducePartitionResult),
    Done(ProducePartitionResult),
}

/// An in-flight Produce request.
#[derive(Clone, Debug)]
pub(crate) struct DelayedProduce {
    pub(super) conn: ConnId,
    pub(super) transactional_id: Option<String>,
    pub(super) acks: i16,
    /// The total size of its records, in bytes.
    pub(super) bytes: usize,
    pub(super) deadline: Timestamp,
    /// The time of the first verification attempt.
    pub(super) verifying_since: Option<Timestamp>,
    pub(super) parts: Vec<ProducePartitionStatus>,
    stage: RequestStage,
    /// The number of partitions that are not done.
    unfinished: usize,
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
    /// `None` if the partition does not exist.
    pub(super) id: Option<PartitionId>,
    pub(super) records: ValidatedRecords,
    /// The batch with the codec of its topic, if the driver has recompressed it.
    pub(super) recompressed: Option<Box<RecompressedBatch>>,
    /// Only [`DelayedProduce::advance`] changes it.
    pub(super) stage: PartStage,
}

impl ProducePartitionStatus {
    /// Returns the batch header, even for an invalid batch if its header could be read.
    pub(super) const fn header(&self) -> Option<&BatchHeader> {
        self.records.header()
    }

    /// Returns the batch if it is valid and its partition exists.
    pub(super) const fn batch(&self) -> Option<&CheckedBatch> {
        match (&self.records, self.id) {
            (ValidatedRecords::Batch(batch), Some(_)) => Some(batch),
            _ => None,
        }
    }

    /// Returns the batch and its destination, unless its header is unreadable.
    pub(super) fn produced(&self) -> Option<ProducedBatch<'_>> {
        let id = PartitionId { topic_id: self.topic_id, partition: self.index };
        Some(ProducedBatch { header: self.header()?, name: &self.topic, id })
    }

    pub(super) const fn awaits_append(&self) -> bool {
        matches!(
            self.stage,
            PartStage::Unverified | PartStage::Verifying(_) | PartStage::Verified(_)
        )
    }

    pub(super) const fn result(&self) -> Option<&ProducePartitionResult> {
        match &self.stage {
            PartStage::AwaitingAddition(result) | PartStage::Done(result) => Some(result),
            _ => None,
        }
    }
}

impl DelayedProduce {
    pub(super) fn new(
        conn: ConnId,
        parts: Vec<ProducePartitionStatus>,
        acks: i16,
        deadline: Timestamp,
    ) -> Self {
        Self {
            conn,
            transactional_id: None,
            acks,
            bytes: parts.iter().map(|part| part.records.good_bytes()).sum(),
            deadline,
            verifying_since: None,
            stage: RequestStage::Received,
            unfinished: parts.len(),
            parts,
        }
    }

    pub(super) const fn stage(&self) -> RequestStage {
        self.stage
    }

    pub(super) const fn unfinished(&self) -> usize {
        self.unfinished
    }

    pub(super) const fn is_queued(&self) -> bool {
        matches!(self.stage, RequestStage::Recompressing | RequestStage::Queued)
    }

    #[inline]
    pub(super) fn enter(&mut self, next: RequestStage) {
        use RequestStage::{
            Appended, BackingOff, Deferred, Queued, Received, Recompressing, Verifying,
        };
        let is_allowed = matches!(
            (self.stage, next),
            (Received, Recompressing | Queued | Verifying | Appended { .. })
                | (Recompressing, Queued | Received)
                | (Queued | BackingOff { .. }, Received)
                | (Verifying, Received | BackingOff { .. } | Appended { .. })
                | (Appended { .. }, Deferred)
        );
        assert!(is_allowed, "a Produce request went from {:?} to {next:?}", self.stage);
        self.stage = next;
    }

    /// Moves one partition to its next stage. A rejection must go through [`super::reject`].
    #[inline]
    pub(super) fn advance(&mut self, index: usize, next: PartStage) {
        use PartStage::{
            Appended, AwaitingAddition, Comparing, Done, Suspect, Unverified, Verified, Verifying,
        };
        let stage = &mut self.parts[index].stage;
        let is_allowed = matches!(
            (&*stage, &next),
            (Unverified, Verifying(_) | Appended(_) | Suspect(_) | Done(_))
                | (Verifying(_), Unverified | Verified(_) | Done(_))
                | (Verified(_), Unverified | Appended(_) | Suspect(_) | Done(_))
                | (Suspect(_), Comparing(_) | Done(_))
                | (Appended(_) | Comparing(_) | AwaitingAddition(_), Done(_))
                | (Done(_), AwaitingAddition(_))
        );
        assert!(is_allowed, "a partition of a Produce request went from {stage:?} to {next:?}");
        self.unfinished += usize::from(matches!(stage, Done(_)));
        self.unfinished -= usize::from(matches!(next, Done(_)));
        *stage = next;
    }

    /// Gives every partition the same result. All must be done.
    pub(super) fn replace_results(&mut self, result: &ProducePartitionResult) {
        assert_eq!(self.unfinished, 0, "a partition is not done");
        self.parts.iter_mut().for_each(|part| part.stage = PartStage::Done(result.clone()));
    }

    /// Returns the indexes of the partitions without a result.
    pub(super) fn pending_parts(&self) -> Vec<usize> {
        (0..self.parts.len()).filter(|&i| self.parts[i].result().is_none()).collect()
    }
}
