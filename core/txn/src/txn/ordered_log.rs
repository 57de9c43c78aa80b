//! Support for a node whose logs all become durable in the order of their appends.
//!
//! Such a node may append what follows from a record without waiting for its sync, because nothing
//! can become durable before its cause. The coordinator's own state still changes only afterwards.

use alloc::vec::Vec;

use bytes::Bytes;

use super::in_flight::{Continuation, EndInitiator, TxnAppendPurpose};
use super::metadata::TransactionMetadata;
use super::shard::PendingTransition;
use super::{AppendId, TxnCoordinator, TxnReply, TxnReplyTo, TxnState, VerifyId, records};
use crate::invariants::impossible;
use crate::mark;
use crate::time::Now;
use crate::types::{TopicPartition, TxnMarker};

/// The appends that complete a decided transaction.
#[doc(hidden)]
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Completion {
    pub marker: TxnMarker,
    /// The partitions that get the marker.
    pub partitions: Vec<TopicPartition>,
    /// The value of the record that follows the markers.
    pub value: Bytes,
    complete: TransactionMetadata,
}

#[doc(hidden)]
impl TxnCoordinator {
    /// Returns the verification that succeeds when this append is persisted.
    #[must_use]
    pub fn verification_after(&self, append: AppendId) -> Option<VerifyId> {
        match self.appends.get(&append)?.what {
            TxnAppendPurpose::Transition {
                then: Continuation::RespondAdd(TxnReplyTo::Verify(id)),
                ..
            } => Some(id),
            _ => None,
        }
    }

    /// Returns what follows this append, if it is a producer's own decision.
    ///
    /// An abort by the coordinator is excluded. Its markers would fence a producer that is still
    /// writing, although the decision could yet be lost.
    pub fn begin_completion(&mut self, now: Now, append: AppendId) -> Option<Completion> {
        let in_flight = self.appends.get(&append)?;
        let TxnAppendPurpose::Transition {
            id,
            then: Continuation::SendMarkers(EndInitiator::Client(_)),
        } = &in_flight.what
        else {
            return None;
        };
        let shard = self.shards.get(&in_flight.partition)?;
        let Some(PendingTransition::Appending { target, .. }) = &shard.get(id)?.pending else {
            return None;
        };
        let complete = target.prepare_complete(now.wall_ms);
        self.has_early_markers = true;
        Some(Completion {
            marker: target.marker(shard.coordinator_epoch),
            partitions: target.partitions.iter().cloned().collect(),
            value: records::encode_value(&complete, self.config.transaction_version),
            complete,
        })
    }

    /// Replaces [`Self::appended`] for a decision that was persisted with its whole completion.
    pub fn completed(&mut self, now: Now, append: AppendId, completion: Completion) {
        let Some(in_flight) = self.appends.get(&append).cloned() else {
            return impossible("the decision is not in flight");
        };
        let TxnAppendPurpose::Transition {
            id,
            then: Continuation::SendMarkers(EndInitiator::Client(to)),
        } = in_flight.what
        else {
            return impossible("the append is not a producer's decision");
        };
        let shard = self.shards.get_mut(&in_flight.partition);
        let Some(shard) = shard.filter(|shard| shard.generation == in_flight.generation) else {
            return self.appended(now, append, Ok(()));
        };
        self.appends.remove(&append);
        let complete = completion.complete;
        mark!(TxnPreparePersisted);
        match complete.state {
            TxnState::CompleteCommit => mark!(TxnCompletedCommit),
            _ => mark!(TxnCompletedAbort),
        }
        let producer = (complete.producer_id, complete.producer_epoch);
        *shard.pending_mut(&id).expect("an id with an append in flight has an entry") = None;
        shard.put(now, &id, complete);
        self.apply_deferred_removals(in_flight.partition, &id);
        self.reply(TxnReplyTo::Client(to), TxnReply::EndTxn(Ok(producer)));
        self.schedule_sweeps(now);
    }
}
