//! Turns that are on the local disk and wait for the shared store to commit their changes.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::broker::message::MessageQueue;
use crate::broker::turn_queue::TurnQueue;
use crate::broker::{Broker, MarkerReply, Message, OnPersisted};
use crate::cluster::{ClusterOutput, ConfirmId, Leadership, SharedChange};
use crate::io::Output;
use crate::outstanding::OutstandingWork;
use crate::store::TurnId;
use crate::types::PartitionId;
use crate::{mark, txn};

/// A turn that is persisted locally but not yet confirmed.
#[derive(Clone, Debug)]
struct UnconfirmedTurn {
    id: ConfirmId,
    /// The changed partitions, with the epoch of the change.
    changed: Vec<Leadership>,
    waiting: Vec<OnPersisted>,
    /// The transactional ids whose changes in this turn the coordinator has already applied.
    transactions: Vec<Arc<str>>,
    /// The fenced partitions, once the confirmation has arrived.
    result: Option<Vec<PartitionId>>,
}

/// The changes of each turn, from the first append until the shared store confirms them.
#[derive(Clone, Debug, Default)]
pub(crate) struct UncommittedTurns {
    /// Changes of the open turn.
    open_changes: Vec<SharedChange>,
    /// Changes of closed turns that are not yet persisted locally, oldest first.
    closed_changes: VecDeque<(TurnId, Vec<SharedChange>)>,
    unconfirmed: VecDeque<UnconfirmedTurn>,
    next_confirm: u64,
    /// The newest turn that the transaction coordinator has proceeded past.
    newest_pipelined: Option<ConfirmId>,
    /// Whether the backlog of writes to the bucket is over its limit.
    is_backlogged: bool,
}

impl UncommittedTurns {
    pub(in crate::broker) fn turn_closed(&mut self, turn: TurnId) {
        if let Some((_, changes)) = self.closed_changes.back_mut().filter(|(id, _)| *id == turn) {
            verdict_collections::append_to_batch(changes, &mut self.open_changes);
        } else if !self.open_changes.is_empty() {
            self.closed_changes.push_back((turn, core::mem::take(&mut self.open_changes)));
        }
    }

    /// Discards the changes of the failed turn `from` and all later turns, so that they are never
    /// submitted for confirmation.
    pub(in crate::broker) fn turns_failed(&mut self, from: TurnId) {
        self.open_changes.clear();
        self.closed_changes.retain(|(turn, _)| *turn < from);
    }

    pub(in crate::broker) fn unconfirmed_actions(&self) -> impl Iterator<Item = &OnPersisted> {
        self.unconfirmed.iter().flat_map(|turn| &turn.waiting)
    }

    /// Returns the actions that wait for the newest unconfirmed turn.
    pub(in crate::broker) fn newest_unconfirmed(&mut self) -> Option<&mut Vec<OnPersisted>> {
        self.unconfirmed.back_mut().map(|turn| &mut turn.waiting)
    }

    /// Removes and returns the changes of a turn that has been persisted locally.
    fn take_changes(&mut self, turn: TurnId) -> Vec<SharedChange> {
        if self.closed_changes.front().is_none_or(|(oldest, _)| *oldest != turn) {
            return Vec::new();
        }
        self.closed_changes.pop_front().map(|(_, changes)| changes).unwrap_or_default()
    }

    fn has_unconfirmed(&self) -> bool {
        !self.unconfirmed.is_empty()
    }

    fn submit(&mut self, changes: &[SharedChange], waiting: Vec<OnPersisted>) -> ConfirmId {
        let id = ConfirmId(self.next_confirm);
        self.next_confirm += 1;
        let changed: Vec<_> = changes
            .iter()
            .map(|change| Leadership { partition: change.partition, epoch: change.epoch })
            .collect();
        let result = changes.is_empty().then(Vec::new);
        self.unconfirmed.push_back(UnconfirmedTurn {
            id,
            changed,
            waiting,
            transactions: Vec::new(),
            result,
        });
        id
    }

    /// Records a confirmation. Returns the fenced leaderships, or `None` if the turn is unknown.
    fn confirm(&mut self, id: ConfirmId, fenced: Vec<PartitionId>) -> Option<Vec<Leadership>> {
        let turn = self.unconfirmed.iter_mut().find(|turn| turn.id == id)?;
        let rejected =
            turn.changed.iter().copied().filter(|it| fenced.contains(&it.partition)).collect();
        turn.result = Some(fenced);
        Some(rejected)
    }

    fn next_confirmed(&mut self) -> Option<Vec<OnPersisted>> {
        self.unconfirmed.front()?.result.as_ref()?;
        self.unconfirmed.pop_front().map(|turn| turn.waiting)
    }

    /// Adds a change to the open turn.
    #[inline]
    pub(super) fn record(&mut self, change: SharedChange) {
        self.open_changes.push(change);
    }

    /// Copies the batches of the open turn, so that they do not keep their request in memory.
    pub(crate) fn unshare_open_turn(&mut self) {
        for change in &mut self.open_changes {
            if let crate::cluster::LogChange::Append(batch) = &mut change.what {
                batch.unshare();
            }
        }
    }

    /// Discards the unsubmitted changes to a partition. Removes and returns all actions that wait
    /// for the partition, oldest first.
    pub(super) fn take_waiting_for(
        &mut self,
        id: PartitionId,
        turns: &mut TurnQueue,
    ) -> Vec<OnPersisted> {
        self.open_changes.retain(|change| change.partition != id);
        for (_, changes) in &mut self.closed_changes {
            changes.retain(|change| change.partition != id);
        }
        let unconfirmed = self.unconfirmed.iter_mut().map(|turn| &mut turn.waiting);
        let mut taken = Vec::new();
        for waiting in unconfirmed.chain(turns.waiting_mut()) {
            taken.extend(waiting.extract_if(.., |action| action.partition() == Some(id)));
        }
        taken
    }

    /// Acknowledges the coordinator's markers in a sequenced turn. Removes and returns the actions
    /// that wait for its records.
    pub(super) fn on_sequenced(
        &mut self,
        id: ConfirmId,
        messages: &mut MessageQueue,
    ) -> Vec<OnPersisted> {
        let Ok(at) = self.unconfirmed.binary_search_by_key(&id, |turn| turn.id) else {
            return Vec::new();
        };
        let turn = &mut self.unconfirmed[at];
        for action in &mut turn.waiting {
            match action {
                OnPersisted::TxnLog { key, .. } => {
                    turn.transactions.extend(txn::decode_key(key));
                }
                OnPersisted::Marker { reply: reply @ MarkerReply::Coordinator(_), .. } => {
                    let reply = core::mem::replace(reply, MarkerReply::Discard);
                    messages.send(Message::MarkerWritten { reply, result: Ok(()) });
                }
                _ => continue,
            }
            self.newest_pipelined = Some(id);
        }
        let records =
            turn.waiting.extract_if(.., |action| matches!(action, OnPersisted::TxnLog { .. }));
        records.collect()
    }

    /// Returns the newest turn that the coordinator has proceeded past, unless it has been
    /// confirmed since.
    pub(crate) fn newest_pipelined_turn(&self) -> Option<ConfirmId> {
        self.newest_pipelined.filter(|id| !self.is_confirmed(*id))
    }

    /// Returns the newest unconfirmed turn that changed `transactional_id` and that the coordinator
    /// has proceeded past.
    pub(crate) fn newest_pipelined_turn_for(&self, transactional_id: &str) -> Option<ConfirmId> {
        let mut turns = self.unconfirmed.iter();
        let turn = turns.rfind(|turn| turn.transactions.iter().any(|id| **id == *transactional_id));
        turn.map(|turn| turn.id)
    }

    /// Returns whether the outcome of a turn, and of all earlier turns, is known.
    pub(crate) fn is_confirmed(&self, id: ConfirmId) -> bool {
        let oldest = self.unconfirmed.front();
        oldest.is_none_or(|oldest| oldest.id > id)
    }

    /// Returns whether there are closed turns that will shortly be submitted for commit.
    pub(crate) fn has_unsubmitted_turns(&self) -> bool {
        !self.closed_changes.is_empty()
    }

    /// Sets whether the backlog of writes to the bucket is over its limit.
    pub(crate) fn set_backlogged(&mut self, is_backlogged: bool) {
        self.is_backlogged = is_backlogged;
    }

    /// Returns whether Produce requests are rejected because of the bucket backlog.
    pub(crate) fn is_backlogged(&self) -> bool {
        self.is_backlogged
    }

    pub(super) fn count_outstanding(&self, work: &mut OutstandingWork) {
        work.add("uncommitted turns", self.closed_changes.len() + self.unconfirmed.len());
    }
}

impl<A> Broker<A> {
    /// Requests confirmation of a locally persisted turn. A turn without changes only queues behind
    /// the unconfirmed turns, to preserve order.
    pub(in crate::broker) fn request_confirmation(
        &mut self,
        turn: TurnId,
        waiting: Vec<OnPersisted>,
    ) {
        self.partitions.apply_log_start_offsets(&waiting);
        let changes = self.cluster.uncommitted.take_changes(turn);
        if changes.is_empty() && !self.cluster.uncommitted.has_unconfirmed() {
            return self.complete(waiting);
        }
        let id = self.cluster.uncommitted.submit(&changes, waiting);
        if !changes.is_empty() {
            self.output(Output::Cluster(ClusterOutput::Confirm { id, changes }));
        }
    }

    /// Handles a confirmation from the shared store. A fenced partition had a new leader before the
    /// change was written, so this broker stops leading it.
    pub(super) fn confirmed(&mut self, id: ConfirmId, fenced: Vec<PartitionId>) {
        let Some(rejected) = self.cluster.uncommitted.confirm(id, fenced) else { return };
        for Leadership { partition, epoch } in rejected {
            // If this broker leads at a newer epoch, the changes of the older epoch are already
            // discarded.
            if self.partitions.get(&partition).is_some_and(|log| log.leader_epoch() == epoch) {
                mark!(ConfirmFenced);
                self.stop_leading(partition);
            }
        }
        while let Some(waiting) = self.cluster.uncommitted.next_confirmed() {
            self.complete(waiting);
        }
    }
}
