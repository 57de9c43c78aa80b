//! Adds the offsets of the partitions to the timeline.

use verdict_collections::ChunkMap;
use verdict_core::node::NodeView;
use verdict_core::partition::Partition;
use verdict_core::types::TopicPartition;
use verdict_page::{LaneId, LaneKind, PartitionOffsets, StepKind, Timeline};

use super::TimelineBuilder;
use crate::history::PartitionNumber;
use crate::requests::{SIDE_TOPIC, TOPIC};

/// The last observed state of a partition.
#[derive(Clone, Debug, Default)]
struct ObservedPartition {
    lane: LaneId,
    leader_epoch: i32,
    last_stable: i64,
    end: i64,
    high_watermark: i64,
}

/// The last observed state of the brokers.
#[derive(Clone, Debug, Default)]
pub(super) struct ObservedBrokers {
    /// The swimlane of each broker's transaction coordinator.
    coordinators: Vec<LaneId>,
    /// The partitions, by topic and index.
    partitions: ChunkMap<(String, i32), ObservedPartition>,
}

impl ObservedBrokers {
    pub(super) fn new(timeline: &mut Timeline, brokers: usize, parts: PartitionNumber) -> Self {
        let name = |at| if brokers == 1 { "txn".to_owned() } else { format!("txn b{at}") };
        let about = "the transaction coordinator of b";
        let lanes = (0..brokers)
            .map(|at| timeline.lane(LaneKind::Coordinator, name(at), &format!("{about}{at}")));
        let mut brokers_state = Self { coordinators: lanes.collect(), ..Self::default() };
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

    pub(super) fn coordinator(&self, broker: usize) -> LaneId {
        self.coordinators[broker]
    }

    pub(super) fn partition_lane(&self, partition: &TopicPartition) -> Option<LaneId> {
        Some(self.partitions.get(&(partition.topic.as_str().to_owned(), partition.partition))?.lane)
    }

    /// Returns the log end offset of each partition of the main topic.
    pub(super) fn log_ends(&self) -> Vec<i64> {
        let own = self.partitions.iter().filter(|((topic, _), _)| topic == TOPIC);
        own.map(|(_, observed)| observed.end).collect()
    }
}

impl TimelineBuilder {
    /// Observes a broker's state after it has handled an input.
    pub(crate) fn observe(&mut self, now_us: u64, view: NodeView<'_>) {
        if view.is_serving() {
            view.partitions().for_each(|partition| self.observe_partition(now_us, partition));
        }
    }

    fn observe_partition(&mut self, now_us: u64, partition: &Partition) {
        let topic = partition.topic().topic.as_str();
        let number = partition.topic().partition;
        let key = (topic.to_owned(), number);
        let end = partition.log_end();
        let last_stable = partition.last_stable_offset();
        if !self.observed.partitions.contains_key(&key) {
            // A partition of an internal topic is shown once it has an open transaction.
            if topic == SIDE_TOPIC
                || (topic != TOPIC
                    && partition.producers().all(|it| it.current_txn_start_offset < 0))
            {
                return;
            }
            self.observed.add(&mut self.timeline, topic, number);
        }
        let Some(observed) = self.observed.partitions.get_mut(&key) else { return };
        // Ignore the stale state of a deposed leader that has not been notified yet.
        if partition.leader_epoch() < observed.leader_epoch {
            return;
        }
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
        (observed.leader_epoch, observed.last_stable, observed.end) =
            (partition.leader_epoch(), last_stable, end);
    }
}
