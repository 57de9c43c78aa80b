//! The effects that the coordinator emits before their cause is durable, if the log persists in order.
//!
//! They are produced one at a time, when they are polled, so that a failure stops the remaining ones.
//! The coordinator's own state still changes only after its record is persisted.

use alloc::collections::VecDeque;
use alloc::vec;
use alloc::vec::Vec;
use core::ops::Range;

use verdict_collections::ChunkMap;

use super::in_flight::{Continuation, EndInitiator, InFlightTxnAppend, TxnAppendPurpose};
use super::metadata::TransactionMetadata;
use super::shard::PendingTransition;
use super::{
    AppendId, MarkerToken, TransactionalId, TxnCoordinator, TxnEffect, TxnReply, TxnReplyTo,
    TxnState, records,
};
use crate::mark;
use crate::time::Now;
use crate::types::{RequestId, TopicPartition, TxnMarker};

/// The work that follows appends which are not durable yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct OrderedLog {
    is_enabled: bool,
    /// The appends whose following effects have not been polled yet.
    due: VecDeque<AppendId>,
    /// The decision whose markers and completion record are being polled.
    polling: Option<AppendId>,
    /// The completions in flight, by the append of their decision.
    completions: ChunkMap<AppendId, Completion>,
}

/// The markers and the completion record that follow a decision without waiting for it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Completion {
    partition: i32,
    id: TransactionalId,
    request: RequestId,
    marker: TxnMarker,
    /// The partitions whose marker has not been polled yet, with the next one last.
    unsent: Vec<TopicPartition>,
    tokens: Range<u64>,
    complete: TransactionMetadata,
    /// Whether the decision is durable. It is applied together with the completion record.
    is_decided: bool,
}

impl OrderedLog {
    /// Notes an append that has just been emitted.
    pub(super) fn on_append(&mut self, append: AppendId, continuation: Continuation) {
        // A client's own AddPartitionsToTxn request must wait, because a response cannot be rolled
        // back. So must an abort by the coordinator: its markers would fence a producer that is still
        // writing, although the decision could yet be lost.
        let has_following_effects = matches!(
            continuation,
            Continuation::RespondAdd(TxnReplyTo::Verify(_))
                | Continuation::SendMarkers(EndInitiator::Client(_))
        );
        if self.is_enabled && has_following_effects {
            self.due.push_back(append);
        }
    }

    /// Returns whether this append is a decision that partitions may already have the markers of.
    pub(super) fn is_completing(&self, append: AppendId) -> bool {
        self.completions.contains_key(&append)
    }

    /// Notes the result of an append. Returns whether it is a decision that must not be applied until
    /// its completion record has a result.
    pub(super) fn defers(&mut self, append: AppendId, is_persisted: bool) -> bool {
        let Some(completion) = self.completions.get_mut(&append) else { return false };
        if is_persisted {
            completion.is_decided = true;
        } else {
            self.completions.remove(&append);
        }
        is_persisted
    }

    pub(super) fn check_invariants(&self, appends: &ChunkMap<AppendId, InFlightTxnAppend>) {
        for (decision, completion) in &self.completions {
            assert!(appends.contains_key(decision), "{} has no decision in flight", completion.id);
        }
    }
}

impl TxnCoordinator {
    /// States whether the transaction log and all partitions share one log that persists in order. A
    /// transaction then needs two syncs instead of five. The default is `false`, which is Kafka's order.
    ///
    /// With an ordered log, [`poll_effect`](Self::poll_effect) returns these effects right after
    /// the append that causes them, instead of after its result:
    ///
    /// * The response to an [`add`](Self::add) for a [`TxnReplyTo::Verify`], so that the leader can
    ///   append its batch. The leader responds to the producer only when both are durable, even if it
    ///   rejects the batch.
    /// * The markers and the completion record of a producer's EndTxn. Its response then follows all
    ///   of them.
    ///
    /// The caller must ensure that:
    ///
    /// 1. It appends each record and marker, and the batch that a response allows, before it polls
    ///    the next effect.
    /// 2. A write becomes durable only after all earlier ones, also across a crash. If a write fails,
    ///    so do all later writes that were appended before the failure is reported.
    /// 3. It reports every failure that it knows of before it polls the next effect.
    ///
    /// If a marker or the completion record fails but the decision is persisted, the coordinator
    /// continues in Kafka's order. The option can change at any time, and applies to later requests.
    ///
    /// # Panics
    ///
    /// If it is enabled for [`Deployment::Replicated`](super::Deployment::Replicated), whose nodes do
    /// not share one log.
    pub fn set_ordered_log(&mut self, is_ordered: bool) {
        assert!(!(is_ordered && self.replaceable), "an ordered log requires a single node");
        self.ordered_log.is_enabled = is_ordered;
    }

    /// Returns the value of [`set_ordered_log`](Self::set_ordered_log).
    #[must_use]
    pub const fn has_ordered_log(&self) -> bool {
        self.ordered_log.is_enabled
    }

    /// Like [`poll_effect`](Self::poll_effect), but omits the effects that rely on an
    /// [ordered log](Self::set_ordered_log). A caller that groups its writes can thus finish a group,
    /// and report its failure, before it polls those.
    pub fn poll_independent_effect(&mut self) -> Option<TxnEffect> {
        self.effects.pop_front()
    }

    pub(super) fn poll_dependent_effect(&mut self) -> Option<TxnEffect> {
        loop {
            if let Some(effect) = self.next_completion_step() {
                return Some(effect);
            }
            let append = self.ordered_log.due.pop_front()?;
            if let Some(reply) = self.follow_append(append) {
                return Some(reply);
            }
        }
    }

    /// Returns the response to an addition, or starts the completion of a decision.
    fn follow_append(&mut self, append: AppendId) -> Option<TxnEffect> {
        // The append may already have a result, or the partition may have been unloaded.
        let in_flight = self.appends.get_mut(&append)?;
        let partition = in_flight.partition;
        let shard = self.shards.get(&partition)?;
        if shard.generation != in_flight.generation {
            return None;
        }
        let TxnAppendPurpose::Transition { id, then } = &mut in_flight.what else {
            unreachable!("only a transition has following effects");
        };
        let request = match *then {
            Continuation::RespondAdd(to) => {
                *then = Continuation::Responded;
                return Some(TxnEffect::Reply { to, reply: TxnReply::AddPartitions(Ok(())) });
            }
            Continuation::SendMarkers(EndInitiator::Client(request)) => request,
            other => unreachable!("{other:?} has no following effects"),
        };
        let pending = shard.get(id).and_then(|entry| entry.pending.as_ref());
        let Some(PendingTransition::Appending { target, .. }) = pending else {
            unreachable!("the decision of {id} is in flight, but not pending");
        };
        let mut unsent: Vec<TopicPartition> = target.partitions.iter().cloned().collect();
        unsent.reverse();
        let tokens = self.next_token..self.next_token + unsent.len() as u64;
        self.next_token = tokens.end;
        let completion = Completion {
            partition,
            id: id.clone(),
            request,
            marker: target.marker(shard.coordinator_epoch),
            unsent,
            tokens,
            complete: target.prepare_complete(target.last_update_ms),
            is_decided: false,
        };
        self.ordered_log.completions.insert(append, completion);
        self.ordered_log.polling = Some(append);
        None
    }

    /// Returns the next marker of the decision that is being polled, or else its completion record.
    fn next_completion_step(&mut self) -> Option<TxnEffect> {
        let decision = self.ordered_log.polling.take()?;
        // A write may have failed since the previous step.
        let completion = self.ordered_log.completions.get_mut(&decision)?;
        if let Some(to) = completion.unsent.pop() {
            self.ordered_log.polling = Some(decision);
            let token = MarkerToken(completion.tokens.start + completion.unsent.len() as u64);
            return Some(TxnEffect::Marker { to, marker: completion.marker, token });
        }
        let key = records::encode_key(&completion.id);
        let value = records::encode_value(&completion.complete, self.config.transaction_version);
        let partition = completion.partition;
        let generation = self.appends.get(&decision).expect("the decision is in flight").generation;
        let id =
            self.track_append(partition, generation, TxnAppendPurpose::Completion { decision });
        Some(TxnEffect::Append { id, partition, records: vec![(key, Some(value))] })
    }

    /// Handles the failure of a marker that may have followed its decision without waiting.
    pub(super) fn dependent_marker_failed(&mut self, now: Now, token: MarkerToken) {
        let mut completions = self.ordered_log.completions.iter();
        let found = completions.find(|(_, completion)| completion.tokens.contains(&token.0));
        if let Some((&decision, _)) = found {
            self.abandon_completion(now, decision);
        }
    }

    /// Continues in Kafka's order, which repeats the markers as after a restart.
    pub(super) fn abandon_completion(&mut self, now: Now, decision: AppendId) {
        // The failure of another write may already have abandoned it.
        let Some(completion) = self.ordered_log.completions.remove(&decision) else { return };
        if completion.is_decided {
            self.appended(now, decision, Ok(()));
        }
    }

    /// Applies a completion record. The decision and the markers precede it, so they are durable too.
    pub(super) fn completion_persisted(&mut self, now: Now, decision: AppendId) {
        let Some(completion) = self.ordered_log.completions.remove(&decision) else { return };
        let Completion { partition, id, request, complete, .. } = completion;
        self.appends.remove(&decision);
        mark!(TxnCompletedInOneSync);
        mark!(TxnPreparePersisted);
        match complete.state {
            TxnState::CompleteCommit => mark!(TxnCompletedCommit),
            _ => mark!(TxnCompletedAbort),
        }
        let producer = (complete.producer_id, complete.producer_epoch);
        let shard = self.shards.get_mut(&partition).expect("the caller checked the generation");
        *shard.pending_mut(&id).expect("an id with an append in flight has an entry") = None;
        shard.put(now, &id, complete);
        self.apply_deferred_removals(partition, &id);
        self.reply(TxnReplyTo::Client(request), TxnReply::EndTxn(Ok(producer)));
    }
}
