//! Turns that are on the local disk and wait for the shared store to commit their changes.

use alloc::vec::Vec;

use super::state::UnconfirmedTurn;
use crate::broker::{Broker, EventSink, OnPersisted};
use crate::cluster::{ClusterOutput, ConfirmId};
use crate::invariants::impossible;
use crate::io::Output;
use crate::mark;
use crate::store::TurnId;
use crate::types::PartitionId;

impl<L: EventSink> Broker<L> {
    /// Requests confirmation of a locally persisted turn. A turn without changes only queues behind
    /// the unconfirmed turns, to preserve order.
    pub(in crate::broker) fn request_confirmation(
        &mut self,
        turn: TurnId,
        waiting: Vec<OnPersisted>,
    ) {
        self.apply_log_start_offsets(&waiting);
        let Some(cluster) = &mut self.cluster else {
            return impossible("the broker is not in a cluster");
        };
        let mut changes = Vec::new();
        if cluster.closed_changes.front().is_some_and(|(of, _)| *of == turn)
            && let Some((_, of_turn)) = cluster.closed_changes.pop_front()
        {
            changes = of_turn;
        }
        if changes.is_empty() && cluster.unconfirmed.is_empty() {
            return self.complete(waiting);
        }
        let id = ConfirmId(cluster.next_confirm);
        cluster.next_confirm += 1;
        let changed: Vec<_> =
            changes.iter().map(|change| (change.partition, change.epoch)).collect();
        let result = changes.is_empty().then(Vec::new);
        cluster.unconfirmed.push_back(UnconfirmedTurn {
            id,
            changed,
            waiting,
            transactions: Vec::new(),
            result,
        });
        if !changes.is_empty() {
            self.output(Output::Cluster(ClusterOutput::Confirm { id, changes }));
        }
    }

    /// Applies new log start offsets as soon as the turn is on the local disk, because the log's
    /// files are trimmed at that point. A fetch below the new start must then be rejected instead
    /// of being served from the remaining data.
    fn apply_log_start_offsets(&mut self, waiting: &[OnPersisted]) {
        for action in waiting {
            if let &OnPersisted::LogStart { partition, offset, .. } = action
                && let Some(partition) = self.partitions.get_mut(&partition)
            {
                partition.begin_at(offset);
            }
        }
    }

    /// Handles a confirmation from the shared store. A fenced partition had a new leader before the
    /// change was written, so this broker stops leading it.
    pub(super) fn confirmed(&mut self, id: ConfirmId, fenced: Vec<PartitionId>) {
        let Some(cluster) = &mut self.cluster else { return };
        let Some(turn) = cluster.unconfirmed.iter_mut().find(|turn| turn.id == id) else { return };
        let rejected: Vec<_> =
            turn.changed.iter().copied().filter(|(id, _)| fenced.contains(id)).collect();
        turn.result = Some(fenced);
        for (partition, epoch) in rejected {
            // If this broker leads at a newer epoch, the changes of the older epoch are already
            // discarded.
            if self.partitions.get(&partition).is_some_and(|log| log.leader_epoch() == epoch) {
                mark!(ConfirmFenced);
                self.stop_leading(partition);
            }
        }
        while let Some(waiting) = self.next_confirmed() {
            self.complete(waiting);
        }
    }

    fn next_confirmed(&mut self) -> Option<Vec<OnPersisted>> {
        let cluster = self.cluster.as_mut()?;
        cluster.unconfirmed.front()?.result.as_ref()?;
        cluster.unconfirmed.pop_front().map(|turn| turn.waiting)
    }
}
