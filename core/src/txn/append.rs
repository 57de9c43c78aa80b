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

use super::metadata::Metadata;
use super::shard::Pending;
use super::under_way::{Appending, EndFor, InFlight, Then, Timer};
use super::{
    AppendId, Initialized, LogAppendError, TransactionalId, TxnCoordinator, TxnEffect, TxnError,
    TxnReply, TxnReplyTo, TxnState, records,
};
use crate::mark;
use crate::time::Now;

impl TxnCoordinator {
    /// Appends a transition to the log. The id must be known and have no other pending transition.
    pub(super) fn append_transition(
        &mut self,
        partition: i32,
        id: &TransactionalId,
        target: Metadata,
        then: Then,
    ) {
        let record = (
            records::encode_key(id),
            Some(records::encode_value(&target, self.config.transaction_version)),
        );
        let what = Appending::Transition { id: id.clone(), then };
        let Some(append) = self.emit_append(partition, vec![record], what) else { return };
        if let Some(pending) = self.shards.get_mut(&partition).and_then(|s| s.pending_mut(id)) {
            *pending = Some(Pending::Appending { target, append });
        }
    }

    /// Emits an append. Returns `None` if this node does not lead the partition.
    pub(super) fn emit_append(
        &mut self,
        partition: i32,
        records: Vec<(bytes::Bytes, Option<bytes::Bytes>)>,
        what: Appending,
    ) -> Option<AppendId> {
        let generation = self.shards.get(&partition)?.generation;
        let id = AppendId(self.next_append);
        self.next_append += 1;
        self.appends.insert(id, InFlight { partition, generation, what });
        self.effects.push_back(TxnEffect::Append { id, partition, records });
        Some(id)
    }

    /// Handles the result of an append. An unknown id is ignored.
    pub fn appended(&mut self, now: Now, id: AppendId, result: Result<(), LogAppendError>) {
        let Some(InFlight { partition, generation, what }) = self.appends.remove(&id) else {
            return;
        };
        let owned = match self.shards.get(&partition) {
            None => Err(TxnError::NotCoordinator),
            Some(shard) if shard.loading => Err(TxnError::LoadInProgress),
            Some(shard) if shard.generation != generation => Err(TxnError::NotCoordinator),
            Some(_) => Ok(()),
        };
        match what {
            Appending::Transition { id: txn, then } => match owned {
                Ok(()) => self.transition_appended(now, partition, &txn, id, then, result),
                Err(error) => {
                    mark!(TxnAppendOverlookedAfterMove);
                    self.answer_failure(then, error);
                }
            },
            Appending::Tombstones(ids) if owned.is_ok() => {
                if result == Err(LogAppendError::TooLarge) {
                    mark!(OwnRecordsTooLarge);
                }
                self.tombstones_appended(partition, id, &ids, result.is_ok());
            }
            Appending::Again(txn) if owned.is_ok() => {
                if result.is_err() {
                    self.not_written_again(now, partition, txn);
                }
            }
            Appending::Confirm { to, reply } => {
                let confirmed = owned.and_then(|()| result.map_err(TxnError::from));
                let reply = match confirmed {
                    Ok(()) => reply,
                    Err(error) => reply.refused(error),
                };
                self.reply(to, reply);
            }
            // Leadership changed, so the partition's state was dropped or is being reloaded.
            Appending::Tombstones(_) | Appending::Again(_) => {}
        }
        self.arm_sweeps(now);
    }

    fn transition_appended(
        &mut self,
        now: Now,
        partition: i32,
        txn: &TransactionalId,
        append: AppendId,
        then: Then,
        result: Result<(), LogAppendError>,
    ) {
        let Some(shard) = self.shards.get_mut(&partition) else { return };
        let Some(pending) = shard.pending_mut(txn) else {
            return self.answer_failure(then, TxnError::NotCoordinator);
        };
        match (result, then) {
            (Err(_), Then::Done { attempts }) => {
                mark!(TxnCompleteRetry);
                let failed =
                    Timer::Complete { partition, id: txn.clone(), failed: append, attempts };
                self.after_back_off(now, attempts, failed);
            }
            (Err(error), _) => {
                mark!(TxnAppendFailedPendingCleared);
                *pending = None;
                self.forget_now(partition, txn);
                self.answer_failure(then, error.into());
            }
            (Ok(()), _) => {
                let Some(Pending::Appending { target, append: expected }) = pending.take() else {
                    unreachable!(
                        "protocol 5.4: a persisted transition is no longer pending: {txn}"
                    );
                };
                assert_eq!(expected, append, "protocol 5.4: concurrent transitions for {txn}");
                if let Some(entry) = shard.get(txn) {
                    entry.metadata.assert_completes_to(&target);
                }
                shard.put(now, txn, target);
                self.forget_now(partition, txn);
                self.follow(now, partition, txn, then);
            }
        }
    }

    /// Runs the continuation of a transition that has been persisted and applied.
    fn follow(&mut self, now: Now, partition: i32, txn: &TransactionalId, then: Then) {
        let Some(entry) = self.shards.get(&partition).and_then(|shard| shard.get(txn)) else {
            return;
        };
        let metadata = &entry.metadata;
        match then {
            Then::AnswerInit(to) => {
                let (producer_id, producer_epoch) = metadata.client();
                let ongoing =
                    metadata.is_kept().then_some((metadata.producer_id, metadata.producer_epoch));
                let answer = Initialized { producer_id, producer_epoch, ongoing };
                self.reply(TxnReplyTo::Client(to), TxnReply::InitProducerId(Ok(answer)));
            }
            Then::AnswerAdd(to) => self.reply(to, TxnReply::AddPartitions(Ok(()))),
            Then::SendMarkers(whom) => self.decision_persisted(now, partition, txn, whom),
            Then::Done { .. } => match metadata.state {
                TxnState::CompleteCommit => mark!(TxnCompletedCommit),
                _ => mark!(TxnCompletedAbort),
            },
        }
    }

    fn answer_failure(&mut self, then: Then, error: TxnError) {
        match then {
            Then::AnswerInit(to) | Then::SendMarkers(EndFor::Fence(to)) => {
                self.reply(TxnReplyTo::Client(to), TxnReply::InitProducerId(Err(error)));
            }
            Then::AnswerAdd(to) => self.refuse_add(to, error),
            Then::SendMarkers(EndFor::Client(to)) => {
                self.reply(TxnReplyTo::Client(to), TxnReply::EndTxn(Err(error)));
            }
            // The next sweep retries the abort. A lost completion record is written by the current
            // leader.
            Then::SendMarkers(EndFor::Sweep) | Then::Done { .. } => {}
        }
    }
}
