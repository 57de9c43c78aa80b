//! The state of the brokers at one moment, as the checks of a scenario see it.

use verdict_collections::ChunkMap;
use verdict_core::damage::Impact;
use verdict_core::node::NodeView;
use verdict_core::partition::AbortedTxn;
use verdict_core::txn::{ListFilters, TxnState};
use verdict_core::types::TRANSACTION_STATE_TOPIC;

use crate::history::PartitionNumber;
use crate::requests::TOPIC;

/// The state of a partition of the clients' topic on its leader.
#[derive(Clone, Debug)]
pub(crate) struct PartitionSnapshot {
    leader_epoch: i32,
    log_end: i64,
    pub(crate) log_start: i64,
    pub(crate) high_watermark: i64,
    pub(crate) last_stable: i64,
    /// Whether the broker has reported that it cannot read some offsets.
    pub(crate) is_unreadable: bool,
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
    pub(crate) partitions: ChunkMap<PartitionNumber, PartitionSnapshot>,
    pub(crate) transactions: ChunkMap<String, TxnSnapshot>,
    pub(crate) group_offsets: ChunkMap<GroupPartition, i64>,
    /// Whether a broker is down or still loads its state, so that entries may be missing.
    pub(crate) is_partial: bool,
}

impl Snapshot {
    /// Returns the state of a broker. `view` is `None` while the broker is down.
    pub(crate) fn of_broker(view: Option<NodeView<'_>>) -> Self {
        let Some(view) = view.filter(NodeView::is_serving) else {
            return Self { is_partial: true, ..Self::default() };
        };
        let mut snapshot = Self::default();
        let mut coordinator_epochs = ChunkMap::new();
        for partition in view.partitions() {
            let topic = partition.topic().topic.as_str();
            let index = partition.topic().partition;
            if topic == TRANSACTION_STATE_TOPIC {
                coordinator_epochs.insert(index, partition.leader_epoch());
            } else if let (TOPIC, Ok(part)) = (topic, index.try_into()) {
                let mut damage = view.damage().since(0);
                let state = PartitionSnapshot {
                    leader_epoch: partition.leader_epoch(),
                    log_end: partition.log_end(),
                    log_start: partition.log_start(),
                    high_watermark: partition.high_watermark(),
                    last_stable: partition.last_stable_offset(),
                    is_unreadable: damage.any(|damaged| {
                        damaged.impact == Impact::Unreadable
                            && damaged.partition.as_ref() == Some(partition.topic())
                    }),
                    aborted: partition.aborted_in(0, partition.log_end()),
                };
                snapshot.partitions.insert(part, state);
            }
        }
        let listing = view.txn().list(0, &ListFilters::default());
        let metrics = view.metrics();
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
    pub(crate) fn merge(mut self, other: Self) -> Self {
        for (part, state) in other.partitions {
            if self
                .partitions
                .get(&part)
                .is_none_or(|known| known.leader_epoch < state.leader_epoch)
            {
                self.partitions.insert(part, state);
            }
        }
        for (id, state) in other.transactions {
            let known = self.transactions.get(&id);
            if known.is_none_or(|known| known.coordinator_epoch < state.coordinator_epoch) {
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
    pub(crate) fn is_settled(&self, parts: PartitionNumber) -> bool {
        let is_open = |txn: &TxnSnapshot| txn.state == TxnState::Ongoing || txn.state.is_prepared();
        !self.is_partial
            && self.partitions.len() == usize::from(parts)
            && self.partitions.values().all(|state| state.last_stable == state.log_end)
            && !self.transactions.values().any(is_open)
    }
}
