//! Takes snapshots of the brokers' state for the checks of a scenario.

use std::collections::BTreeMap;

use verdict_core::node::NodeView;
use verdict_core::partition::AbortedTxn;
use verdict_core::txn::{ListFilters, TxnState};
use verdict_core::types::TRANSACTION_STATE_TOPIC;

use super::World;
use crate::client_requests::TOPIC;
use crate::env::observations::{CheckPoint, Observations};
use crate::history::{History, PartitionNumber};

/// The state of a partition of the clients' topic on its leader.
#[derive(Clone, Debug)]
pub(crate) struct PartitionSnapshot {
    leader_epoch: i32,
    log_end: i64,
    pub(crate) high_watermark: i64,
    pub(crate) last_stable: i64,
    pub(crate) aborted: Vec<AbortedTxn>,
}

/// The state of a transactional ID on its coordinator.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TxnSnapshot {
    coordinator_epoch: i32,
    pub(crate) state: TxnState,
}

/// The offset of a group for a partition of the clients' topic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct GroupPartition {
    pub(crate) group: String,
    pub(crate) part: PartitionNumber,
}

/// The state of one broker, or of all brokers together.
#[derive(Clone, Debug, Default)]
pub(crate) struct Snapshot {
    pub(crate) partitions: BTreeMap<PartitionNumber, PartitionSnapshot>,
    pub(crate) transactions: BTreeMap<String, TxnSnapshot>,
    pub(crate) group_offsets: BTreeMap<GroupPartition, i64>,
    /// Whether a broker is down or still loads its state, so that entries may be missing.
    pub(crate) is_partial: bool,
}

impl Snapshot {
    /// Returns the state of a broker. `view` is `None` while the broker is down.
    pub(super) fn of_broker(view: Option<NodeView<'_>>) -> Self {
        let Some(view) = view.filter(NodeView::is_serving) else {
            return Self { is_partial: true, ..Self::default() };
        };
        let (mut snapshot, mut coordinator_epochs) = (Self::default(), BTreeMap::new());
        for partition in view.partitions() {
            let (topic, index) = (partition.topic().topic.as_str(), partition.topic().partition);
            if topic == TRANSACTION_STATE_TOPIC {
                coordinator_epochs.insert(index, partition.leader_epoch());
            } else if let (TOPIC, Ok(part)) = (topic, index.try_into()) {
                let state = PartitionSnapshot {
                    leader_epoch: partition.leader_epoch(),
                    log_end: partition.log_end(),
                    high_watermark: partition.high_watermark(),
                    last_stable: partition.last_stable_offset(),
                    aborted: partition.aborted_in(0, partition.log_end()),
                };
                snapshot.partitions.insert(part, state);
            }
        }
        let (listing, metrics) = (view.txn().list(0, &ListFilters::default()), view.metrics());
        snapshot.is_partial = listing.is_err() || !metrics.knows_groups;
        for txn in listing.into_iter().flat_map(|listing| listing.transactions) {
            let id = txn.transactional_id.to_string();
            let epoch = coordinator_epochs.get(&view.txn().partition_of(&id));
            let coordinator_epoch = epoch.copied().unwrap_or(-1);
            snapshot.transactions.insert(id, TxnSnapshot { coordinator_epoch, state: txn.state });
        }
        for group in metrics.group_figures {
            for committed in &group.offsets {
                if let Ok(part) = committed.partition.partition.try_into() {
                    let key = GroupPartition { group: group.group.id.to_string(), part };
                    snapshot.group_offsets.insert(key, committed.offset);
                }
            }
        }
        snapshot
    }

    /// Adds the state of another broker. A former leader or coordinator that has not been notified
    /// yet has a lower epoch, and the clients only commit increasing offsets.
    fn merge(mut self, other: Self) -> Self {
        for (part, state) in other.partitions {
            if self.partitions.get(&part).is_none_or(|it| it.leader_epoch < state.leader_epoch) {
                self.partitions.insert(part, state);
            }
        }
        for (id, state) in other.transactions {
            let known = self.transactions.get(&id);
            if known.is_none_or(|it| it.coordinator_epoch < state.coordinator_epoch) {
                self.transactions.insert(id, state);
            }
        }
        for (key, offset) in other.group_offsets {
            let known = self.group_offsets.entry(key).or_insert(offset);
            *known = offset.max(*known);
        }
        self.is_partial |= other.is_partial;
        self
    }

    /// Returns whether every transaction has completed and every append is durable.
    fn is_settled(&self, parts: PartitionNumber) -> bool {
        let is_open = |txn: &TxnSnapshot| txn.state == TxnState::Ongoing || txn.state.is_prepared();
        !self.is_partial
            && self.partitions.len() == usize::from(parts)
            && self.partitions.values().all(|it| it.last_stable == it.log_end)
            && !self.transactions.values().any(is_open)
    }
}

/// The time for which the end of a scenario waits in addition to the transaction timeout. It is
/// shorter than the time after which the run counts as stuck.
const SETTLE_US: u64 = super::SLACK_US / 2;

impl World {
    /// Makes the world record these observations.
    pub(crate) fn with_observations(mut self, observations: Observations) -> Self {
        self.env.observations = observations;
        self
    }

    pub(crate) const fn observations(&self) -> &Observations {
        &self.env.observations
    }

    pub(crate) const fn observed_history(&self) -> &History {
        &self.env.history
    }

    /// Returns the state of all brokers. `earlier` replaces the state of one of them.
    fn snapshot(&self, earlier: Option<&(usize, Snapshot)>) -> Snapshot {
        let states = self.brokers.iter().map(|broker| match earlier {
            Some((index, state)) if *index == broker.index => state.clone(),
            _ => Snapshot::of_broker(broker.node.as_ref().map(|node| node.view())),
        });
        states.fold(Snapshot::default(), Snapshot::merge)
    }

    /// Takes the snapshots for the points that have been reached.
    pub(super) fn observe_points(&mut self) {
        while let Some(due) = self.env.observations.next_due(self.env.now_us) {
            let snapshot = self.snapshot(self.env.observations.points[due].at_mark.as_ref());
            self.env.observations.points[due].snapshot = Some(snapshot);
        }
    }

    /// Takes the snapshot for the checks at the end, before the liveness check adds transactions of
    /// its own. Returns `false` while it waits for the scenario's transactions to complete.
    pub(super) fn observe_end(&mut self) -> bool {
        if self.env.observations.points.iter().all(|it| it.point != CheckPoint::End) {
            return true;
        }
        let snapshot = self.snapshot(None);
        let timeout_us = u64::try_from(self.timeout_ms).unwrap_or(0) * 1_000;
        let is_late = self.env.now_us > self.phase_began_us + timeout_us + SETTLE_US;
        if !is_late && !snapshot.is_settled(self.env.parts) {
            return false;
        }
        let ends = self.env.observations.points.iter_mut().filter(|it| it.point == CheckPoint::End);
        ends.for_each(|end| end.snapshot = Some(snapshot.clone()));
        self.env.scripted_faults.end();
        true
    }
}
