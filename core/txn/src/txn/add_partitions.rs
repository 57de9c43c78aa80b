//! AddPartitionsToTxn, AddOffsetsToTxn and KIP-890 verification (`docs/protocol.md` §4.2.1, §4.2.2,
//! §4.3).
//!
//! A kept transaction (KIP-939) can only be ended, so these requests fail for it with
//! INVALID_TXN_STATE.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::in_flight::Continuation;
use super::metadata::{ProducerIdAndEpoch, TV2};
use super::shard::PendingTransition;
use super::{TransactionalId, TxnCoordinator, TxnError, TxnReply, TxnReplyTo, TxnState};
use super::{TxnProducer, TxnProtocol};
use crate::mark;
use crate::time::Now;
use crate::types::{ProducerEpoch, ProducerId, TopicPartition};

impl TxnCoordinator {
    /// Adds partitions to a producer's transaction, and opens it if necessary. The response is a
    /// [`TxnReply::AddPartitions`].
    pub fn add(
        &mut self,
        now: Now,
        to: TxnReplyTo,
        producer: TxnProducer<'_>,
        partitions: Vec<TopicPartition>,
    ) {
        let TxnProducer { transactional_id, id, epoch, protocol } = producer;
        let client_version = if protocol == TxnProtocol::V2 { TV2 } else { 0 };
        let producer = ProducerIdAndEpoch::new(id, epoch);
        match self.try_add(now, to, transactional_id, producer, partitions, client_version) {
            Ok(true) => {}
            // As for a verification, the lease suffices. Even if it has ended, the partition gets a
            // marker with a higher epoch, which follows the batch or fences it.
            Ok(false)
                if self.is_leased
                    && client_version >= TV2
                    && self.has_own_epoch(transactional_id) =>
            {
                self.reply(to, TxnReply::AddPartitions(Ok(())));
            }
            Ok(false) => {
                self.respond_from_memory(to, transactional_id, TxnReply::AddPartitions(Ok(())));
            }
            Err(error) => self.reject_add(to, error),
        }
    }

    /// Returns whether the open transaction of an id uses transaction version 2.
    fn has_own_epoch(&self, transactional_id: &str) -> bool {
        self.lookup_entry(transactional_id)
            .is_ok_and(|(_, entry)| entry.metadata.client_version >= TV2)
    }

    /// Returns `Ok(true)` if it started an append, whose completion sends the response.
    fn try_add(
        &mut self,
        now: Now,
        to: TxnReplyTo,
        transactional_id: &str,
        producer: ProducerIdAndEpoch,
        partitions: Vec<TopicPartition>,
        client_version: i16,
    ) -> Result<bool, TxnError> {
        let ProducerIdAndEpoch { id: producer_id, epoch: producer_epoch } = producer;
        let (partition, entry) = self.lookup_entry(transactional_id)?;
        // This precedes the owner check. After a rotation, the producer can use its new id before
        // the completion record installs it, and must get a retriable error instead of a fatal one.
        if entry.pending.is_some() {
            return Err(TxnError::ConcurrentTransactions);
        }
        let metadata = &entry.metadata;
        metadata.check_owner(producer_id, producer_epoch)?;
        // The decision fixes the set of partitions that get a marker. This request can only join
        // the next transaction, so the client must retry.
        if metadata.state.is_prepared() {
            return Err(TxnError::ConcurrentTransactions);
        }
        if metadata.is_kept() {
            return Err(TxnError::InvalidTxnState);
        }
        if metadata.state == TxnState::Ongoing
            && partitions.iter().all(|partition| metadata.partitions.contains(partition))
        {
            return Ok(false);
        }
        if client_version >= TV2 && !self.allows_tv2(metadata) {
            mark!(TxnVersionNotEnabled);
            return Err(TxnError::VersionNotEnabled);
        }
        let target = metadata.prepare_add(partitions, client_version, now.wall_ms);
        let id: TransactionalId = Arc::from(transactional_id);
        self.append_transition(partition, &id, target, Continuation::RespondAdd(to));
        Ok(true)
    }

    pub(super) fn reject_add(&mut self, to: TxnReplyTo, error: TxnError) {
        self.reply(to, TxnReply::AddPartitions(Err(error)));
    }

    /// Checks whether each partition is part of the producer's transaction. This changes no state
    /// and does not wait for a pending transition. Only a clustered coordinator confirms a positive
    /// result first, with a write to its log. The response is a [`TxnReply::Verify`].
    pub fn verify_partitions(
        &mut self,
        to: TxnReplyTo,
        transactional_id: &str,
        producer_id: ProducerId,
        producer_epoch: ProducerEpoch,
        partitions: Vec<TopicPartition>,
    ) {
        let verified = match self.lookup_entry(transactional_id) {
            Err(error) => Err(error),
            Ok((_, entry)) => {
                let metadata = &entry.metadata;
                // A batch that follows its transaction's marker would open one that never ends.
                let may_have_markers = match &entry.pending {
                    Some(PendingTransition::Appending { append, .. }) => {
                        self.ordered_log.is_completing(*append)
                    }
                    _ => false,
                };
                match metadata.check_owner(producer_id, producer_epoch) {
                    Err(error) => Err(error),
                    Ok(()) if metadata.state.is_prepared() => Err(TxnError::ConcurrentTransactions),
                    Ok(()) if may_have_markers => Err(TxnError::ConcurrentTransactions),
                    Ok(()) if metadata.is_kept() => Err(TxnError::InvalidTxnState),
                    Ok(()) => Ok(&metadata.partitions),
                }
            }
        };
        let results: Vec<_> = partitions
            .into_iter()
            .map(|partition| {
                let result = verified.and_then(|known| {
                    known.contains(&partition).then_some(()).ok_or(TxnError::TransactionAbortable)
                });
                (partition, result)
            })
            .collect();
        if results.iter().any(|(_, result)| result.is_ok()) {
            return self.respond_from_memory(to, transactional_id, TxnReply::Verify(results));
        }
        self.reply(to, TxnReply::Verify(results));
    }
}
