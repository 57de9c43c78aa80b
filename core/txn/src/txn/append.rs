//! Writes state transitions to `__transaction_state` and handles the results (`docs/protocol.md`
//! §5.4).
//!
//! In-memory state changes only after a successful append. A failed append clears the pending
//! transition and returns an error, so that the client can retry the request (KAFKA-5351,
//! KAFKA-7519).
//!
//! The exceptions are CompleteCommit and CompleteAbort. Their decision is already durable, so they
//! stay pending and are retried for as long as this node leads the partition. Kafka does this for
//! COORDINATOR_NOT_AVAILABLE and leaves storage failures to the next leader. A standalone node has
//! no next leader, so every failure is retried.

use alloc::vec;
use alloc::vec::Vec;

use super::in_flight::{
    Continuation, EndInitiator, InFlightTxnAppend, RetryTimer, TxnAppendPurpose,
};
use super::metadata::TransactionMetadata;
use super::shard::PendingTransition;
use super::{
    AppendId, InitProducerIdResult, LogAppendError, TransactionalId, TxnCoordinator, TxnEffect,
    TxnError, TxnReply, TxnReplyTo, TxnState, records,
};
use crate::invariants::impossible;
use crate::mark;
use crate::time::Now;

impl TxnCoordinator {
    /// Appends a transition to the log. The id must be known and have no other pending transition.
    pub(super) fn append_transition(
        &mut self,
        partition: i32,
        id: &TransactionalId,
        target: TransactionMetadata,
        continuation: Continuation,
    ) {
        let record = (
            records::encode_key(id),
            Some(records::encode_value(&target, self.config.transaction_version)),
        );
        let what = TxnAppendPurpose::Transition { id: id.clone(), then: continuation };
        let Some(append) = self.emit_append(partition, vec![record], what) else {
            return impossible("the shard is not loaded");
        };
        if let Some(shard) = self.shards.get_mut(&partition) {
            shard.begin_append(id, target, append);
        }
        self.ordered_log.on_append(append, continuation);
    }

    /// Emits an append. Returns `None` if this node does not lead the partition.
    pub(super) fn emit_append(
        &mut self,
        partition: i32,
        records: Vec<(bytes::Bytes, Option<bytes::Bytes>)>,
        what: TxnAppendPurpose,
    ) -> Option<AppendId> {
        let generation = self.shards.get(&partition)?.generation;
        let id = self.track_append(partition, generation, what);
        self.effects.push_back(TxnEffect::Append { id, partition, records });
        Some(id)
    }

    /// Assigns an id to an append, and waits for its result.
    pub(super) fn track_append(
        &mut self,
        partition: i32,
        generation: u64,
        what: TxnAppendPurpose,
    ) -> AppendId {
        let id = AppendId(self.next_append);
        self.next_append += 1;
        self.appends.insert(id, InFlightTxnAppend { partition, generation, what });
        id
    }

    /// Handles the result of an append. An unknown id is ignored.
    pub fn appended(&mut self, now: Now, id: AppendId, result: Result<(), LogAppendError>) {
        if self.ordered_log.defers(id, result.is_ok()) {
            return;
        }
        let Some(InFlightTxnAppend { partition, generation, what }) = self.appends.remove(&id)
        else {
            return;
        };
        // The partition may have been unloaded and loaded again during the append. Its state then
        // comes from the log and may have advanced, so this result must not be applied to it.
        let owned = match self.shards.get(&partition) {
            None => Err(TxnError::NotCoordinator),
            Some(shard) if shard.loading => Err(TxnError::LoadInProgress),
            Some(shard) if shard.generation != generation => Err(TxnError::NotCoordinator),
            Some(_) => Ok(()),
        };
        match what {
            TxnAppendPurpose::Transition { id: txn, then: continuation } => match owned {
                Ok(()) => self.transition_appended(now, partition, &txn, id, continuation, result),
                Err(error) => {
                    mark!(TxnAppendOverlookedAfterMove);
                    self.respond_with_error(continuation, error);
                }
            },
            TxnAppendPurpose::Completion { decision } => {
                if owned.is_ok() && result.is_ok() {
                    self.completion_persisted(now, decision);
                } else {
                    self.abandon_completion(now, decision);
                }
            }
            TxnAppendPurpose::Tombstones(ids) if owned.is_ok() => {
                if result == Err(LogAppendError::TooLarge) {
                    mark!(OwnRecordsTooLarge);
                }
                self.tombstones_appended(partition, id, &ids, result.is_ok());
            }
            TxnAppendPurpose::Rewrite(txn) if owned.is_ok() => {
                if result.is_err() {
                    self.schedule_rewrite(now, partition, txn);
                }
            }
            TxnAppendPurpose::Confirm { to, reply } => {
                let confirmed = owned.and_then(|()| result.map_err(TxnError::from));
                let reply = match confirmed {
                    Ok(()) => reply,
                    Err(error) => reply.with_error(error),
                };
                self.reply(to, reply);
            }
            // Leadership changed, so the partition's state was dropped or is being reloaded.
            TxnAppendPurpose::Tombstones(_) | TxnAppendPurpose::Rewrite(_) => {}
        }
        self.schedule_sweeps(now);
    }

    fn transition_appended(
        &mut self,
        now: Now,
        partition: i32,
        txn: &TransactionalId,
        append: AppendId,
        continuation: Continuation,
        result: Result<(), LogAppendError>,
    ) {
        let Some(shard) = self.shards.get_mut(&partition) else {
            return impossible("the shard is not loaded");
        };
        let Some(pending) = shard.pending_mut(txn) else {
            return self.respond_with_error(continuation, TxnError::NotCoordinator);
        };
        match (result, continuation) {
            (Err(_), Continuation::Done { attempts }) => {
                mark!(TxnCompleteRetry);
                let failed =
                    RetryTimer::Complete { partition, id: txn.clone(), failed: append, attempts };
                self.schedule_retry(now, attempts, failed);
            }
            (Err(error), _) => {
                mark!(TxnAppendFailedPendingCleared);
                *pending = None;
                self.apply_deferred_removals(partition, txn);
                self.respond_with_error(continuation, error.into());
            }
            (Ok(()), _) => {
                let Some(PendingTransition::Appending { target, append: expected }) =
                    pending.take()
                else {
                    unreachable!(
                        "protocol 5.4: a persisted transition is no longer pending: {txn}"
                    );
                };
                assert_eq!(expected, append, "protocol 5.4: concurrent transitions for {txn}");
                if let Some(entry) = shard.get(txn) {
                    entry.metadata.assert_completes_to(&target);
                }
                shard.put(now, txn, target);
                self.apply_deferred_removals(partition, txn);
                self.run_continuation(now, partition, txn, continuation);
            }
        }
    }

    /// Runs the continuation of a transition that has been persisted and applied.
    fn run_continuation(
        &mut self,
        now: Now,
        partition: i32,
        txn: &TransactionalId,
        continuation: Continuation,
    ) {
        let Some(entry) = self.shards.get(&partition).and_then(|shard| shard.get(txn)) else {
            return impossible("the transactional id has no entry");
        };
        let metadata = &entry.metadata;
        match continuation {
            Continuation::RespondInit(to) => {
                let (producer_id, producer_epoch) = metadata.client();
                let ongoing =
                    metadata.is_kept().then_some((metadata.producer_id, metadata.producer_epoch));
                let response = InitProducerIdResult { producer_id, producer_epoch, ongoing };
                self.reply(TxnReplyTo::Client(to), TxnReply::InitProducerId(Ok(response)));
            }
            Continuation::RespondAdd(to) => self.reply(to, TxnReply::AddPartitions(Ok(()))),
            Continuation::Responded => {}
            Continuation::SendMarkers(initiator) => {
                self.decision_persisted(now, partition, txn, initiator);
            }
            Continuation::Done { .. } => match metadata.state {
                TxnState::CompleteCommit => mark!(TxnCompletedCommit),
                _ => mark!(TxnCompletedAbort),
            },
        }
    }

    fn respond_with_error(&mut self, continuation: Continuation, error: TxnError) {
        match continuation {
            Continuation::RespondInit(to) | Continuation::SendMarkers(EndInitiator::Fence(to)) => {
                self.reply(TxnReplyTo::Client(to), TxnReply::InitProducerId(Err(error)));
            }
            Continuation::RespondAdd(to) => self.reject_add(to, error),
            // The leader's batch follows the record in the log, so it fails too.
            Continuation::Responded => {}
            Continuation::SendMarkers(EndInitiator::Client(to)) => {
                self.reply(TxnReplyTo::Client(to), TxnReply::EndTxn(Err(error)));
            }
            // The next sweep retries the abort. A lost completion record is written by the current
            // leader.
            Continuation::SendMarkers(EndInitiator::Sweep) | Continuation::Done { .. } => {}
        }
    }
}
