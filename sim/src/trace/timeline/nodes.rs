//! Adds broker state to the timeline: transaction state changes and partition offsets.

use verdict_collections::ChunkMap;
use verdict_core::node::NodeView;
use verdict_core::partition::Partition;
use verdict_core::txn::{ListFilters, TxnState};
use verdict_page::{LaneId, LaneKind, PartitionOffsets, StepKind, Timeline};

use super::TimelineBuilder;
use crate::history::{PartitionNumber, TxnNumber};
use crate::requests::{SIDE_TOPIC, TOPIC};

/// The last observed state of a partition.
#[derive(Clone, Debug, Default)]
struct ObservedPartition {
    lane: LaneId,
    leader_epoch: i32,
    last_stable: i64,
    end: i64,
    high_watermark: i64,
    /// The first offset of each open transaction, by producer ID.
    open: ChunkMap<i64, i64>,
}

/// The last observed state of the brokers.
#[derive(Clone, Debug, Default)]
pub(super) struct ObservedBrokers {
    /// The swimlane of each broker's transaction coordinator.
    coordinators: Vec<LaneId>,
    /// The last observed incarnation of each broker.
    incarnations: Vec<u32>,
    /// The transaction states, by broker and transactional ID.
    states: ChunkMap<(usize, String), TxnState>,
    /// For each transactional ID, the number of the transaction that its state refers to.
    numbers: ChunkMap<String, TxnNumber>,
    /// For each producer ID, its coordinator's swimlane and its transactional ID.
    owners: ChunkMap<i64, (LaneId, String)>,
    /// The partitions, by topic and index.
    partitions: ChunkMap<(String, i32), ObservedPartition>,
}

impl ObservedBrokers {
    pub(super) fn new(timeline: &mut Timeline, brokers: usize, parts: PartitionNumber) -> Self {
        let name = |at| if brokers == 1 { "txn".to_owned() } else { format!("txn b{at}") };
        let about = "the transaction coordinator of b";
        let lanes = (0..brokers)
            .map(|at| timeline.lane(LaneKind::Coordinator, name(at), &format!("{about}{at}")));
        let mut brokers_state = Self {
            coordinators: lanes.collect(),
            incarnations: vec![0; brokers],
            ..Self::default()
        };
        for part in 0..parts {
            brokers_state.add(timeline, TOPIC, part.into());
        }
        brokers_state
    }

    fn add(&mut self, timeline: &mut Timeline, topic: &str, number: i32) {
        let name = if topic == TOPIC { format!("p{number}") } else { format!("offsets {number}") };
        let about = format!("partition {number} of topic {topic}");
        let lane = timeline.lane(LaneKind::Partition, name, &about);
        let observed = ObservedPartition {
            lane,
            leader_epoch: -1,
            last_stable: -1,
            ..ObservedPartition::default()
        };
        self.partitions.insert((topic.to_owned(), number), observed);
    }
}

impl ObservedBrokers {
    /// Returns the label of the current transaction of a transactional ID.
    fn transaction_of(&self, id: &str) -> String {
        let number = self.numbers.get(id);
        number
            .map_or_else(|| format!("the transaction of {id}"), |txn| format!("transaction {txn}"))
    }
}

/// Returns the label of a state, or `None` if the client's own entries already show it.
const fn state_label(state: TxnState) -> Option<&'static str> {
    match state {
        TxnState::Ongoing => Some("is open"),
        TxnState::PrepareCommit => Some("is decided: commit"),
        TxnState::PrepareAbort => Some("is decided: abort"),
        TxnState::CompleteCommit => Some("is committed in all partitions"),
        TxnState::CompleteAbort => Some("is aborted in all partitions"),
        _ => None,
    }
}

impl TimelineBuilder {
    /// Observes a broker's state after it has handled an input.
    pub(crate) fn observe(
        &mut self,
        now_us: u64,
        broker: usize,
        incarnation: u32,
        view: NodeView<'_>,
        wall_ms: i64,
    ) {
        if !view.is_serving() {
            return;
        }
        // State that was loaded at startup is not a change.
        let is_new =
            core::mem::replace(&mut self.observed.incarnations[broker], incarnation) != incarnation;
        for partition in view.partitions() {
            self.observe_partition(now_us, partition, is_new);
        }
        let lane = self.observed.coordinators[broker];
        // The listing fails while the coordinator is loading.
        let Ok(listing) = view.txn().list(wall_ms, &ListFilters::default()) else { return };
        for txn in listing.transactions {
            let id = txn.transactional_id.to_string();
            self.observed.owners.insert(txn.producer_id, (lane, id.clone()));
            let before = self.observed.states.insert((broker, id.clone()), txn.state);
            if before == Some(txn.state) || is_new {
                continue;
            }
            let is_same_txn =
                before == Some(TxnState::Ongoing) || before.is_some_and(TxnState::is_prepared);
            if let Some(number) = self.txn_index.begun(&id)
                && !is_same_txn
            {
                self.observed.numbers.insert(id.clone(), number);
            }
            if let Some(meaning) = state_label(txn.state) {
                let text = format!("{} {meaning}", self.observed.transaction_of(&id));
                let step = self.timeline.note(now_us, lane, StepKind::Note, text);
                self.timeline.steps[step].detail = format!("state {}", txn.state.name());
            }
        }
    }

    fn observe_partition(&mut self, now_us: u64, partition: &Partition, is_new: bool) {
        let topic = partition.topic().topic.as_str();
        let number = partition.topic().partition;
        let key = (topic.to_owned(), number);
        let end = partition.log_end();
        let last_stable = partition.last_stable_offset();
        let open = partition.producers().filter(|producer| producer.current_txn_start_offset >= 0);
        let open: ChunkMap<i64, i64> = open
            .map(|producer| (producer.producer_id, producer.current_txn_start_offset))
            .collect();
        if !self.observed.partitions.contains_key(&key) {
            // A partition of an internal topic is shown once it has an open transaction.
            if topic == SIDE_TOPIC || (topic != TOPIC && open.is_empty()) {
                return;
            }
            self.observed.add(&mut self.timeline, topic, number);
        }
        let Some(observed) = self.observed.partitions.get_mut(&key) else { return };
        // Ignore the stale state of a deposed leader that has not been notified yet.
        if partition.leader_epoch() < observed.leader_epoch {
            return;
        }
        let is_new = is_new || partition.leader_epoch() > observed.leader_epoch;
        if (end, last_stable) != (observed.end, observed.last_stable) {
            let lane = observed.lane;
            self.timeline.offsets.push(PartitionOffsets { at_us: now_us, lane, last_stable, end });
        }
        let lane = observed.lane;
        let high_watermark =
            core::mem::replace(&mut observed.high_watermark, partition.high_watermark());
        if end < high_watermark {
            let text = format!(
                "log end offset {end} is below the earlier high watermark {high_watermark}: \
                     records were lost"
            );
            self.timeline.note(now_us, lane, StepKind::Fault, text);
        }
        let before = core::mem::replace(&mut observed.open, open.clone());
        (observed.leader_epoch, observed.last_stable, observed.end) =
            (partition.leader_epoch(), last_stable, end);
        if is_new {
            return;
        }
        for (pid, first) in before.into_iter().filter(|(pid, _)| !open.contains_key(pid)) {
            let is_aborted =
                partition.aborted_in(first, end).iter().any(|txn| txn.producer_id == pid);
            let decision = if is_aborted { "aborted" } else { "committed" };
            let Some((from, id)) = self.observed.owners.get(&pid) else { continue };
            let text =
                format!("{} is {decision} in this partition", self.observed.transaction_of(id));
            let step = self.timeline.send(now_us, *from, lane, StepKind::Marker, text);
            self.timeline.steps[step].detail = format!(
                "The marker ends the transaction that producer {pid} began at offset {first}."
            );
            self.timeline.arrive(step, now_us);
        }
    }
}
