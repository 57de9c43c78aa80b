//! Adds broker state to the timeline: transaction state changes and partition offsets.

use std::collections::BTreeMap;

use verdict_core::node::View;
use verdict_core::partition::Partition;
use verdict_core::txn::{ListFilters, TxnState};
use verdict_page::{Kind, LaneId, LaneKind, Offsets, Story};

use super::Teller;
use crate::clients::{SIDE_TOPIC, TOPIC};
use crate::history::{Part, Txn};

/// The last observed state of a partition.
#[derive(Clone, Debug, Default)]
struct Looked {
    lane: LaneId,
    leader_epoch: i32,
    last_stable: i64,
    end: i64,
    high_watermark: i64,
    /// The first offset of each open transaction, by producer ID.
    open: BTreeMap<i64, i64>,
}

/// The last observed state of the brokers.
#[derive(Clone, Debug, Default)]
pub(super) struct Seen {
    /// The swimlane of each broker's transaction coordinator.
    coordinators: Vec<LaneId>,
    /// The last observed incarnation of each broker.
    lives: Vec<u32>,
    /// The transaction states, by broker and transactional ID.
    states: BTreeMap<(usize, String), TxnState>,
    /// For each transactional ID, the number of the transaction that its state refers to.
    numbers: BTreeMap<String, Txn>,
    /// For each producer ID, its coordinator's swimlane and its transactional ID.
    owners: BTreeMap<i64, (LaneId, String)>,
    /// The partitions, by topic and index.
    partitions: BTreeMap<(String, i32), Looked>,
}

impl Seen {
    pub(super) fn new(story: &mut Story, brokers: usize, parts: Part) -> Self {
        let name = |at| if brokers == 1 { "txn".to_owned() } else { format!("txn b{at}") };
        let about = "the transaction coordinator of b";
        let lanes = (0..brokers)
            .map(|at| story.lane(LaneKind::Coordinator, name(at), &format!("{about}{at}")));
        let mut seen =
            Self { coordinators: lanes.collect(), lives: vec![0; brokers], ..Self::default() };
        for part in 0..parts {
            seen.add(story, TOPIC, part.into());
        }
        seen
    }

    fn add(&mut self, story: &mut Story, topic: &str, number: i32) {
        let name = if topic == TOPIC { format!("p{number}") } else { format!("offsets {number}") };
        let about = format!("partition {number} of topic {topic}");
        let lane = story.lane(LaneKind::Partition, name, &about);
        let looked = Looked { lane, leader_epoch: -1, last_stable: -1, ..Looked::default() };
        self.partitions.insert((topic.to_owned(), number), looked);
    }
}

impl Seen {
    /// Returns the label of the current transaction of a transactional ID.
    fn transaction_of(&self, id: &str) -> String {
        let number = self.numbers.get(id);
        number
            .map_or_else(|| format!("the transaction of {id}"), |txn| format!("transaction {txn}"))
    }
}

/// Returns the label of a state, or `None` if the client's own entries already show it.
const fn meaning(state: TxnState) -> Option<&'static str> {
    match state {
        TxnState::Ongoing => Some("is open"),
        TxnState::PrepareCommit => Some("is decided: commit"),
        TxnState::PrepareAbort => Some("is decided: abort"),
        TxnState::CompleteCommit => Some("is committed in all partitions"),
        TxnState::CompleteAbort => Some("is aborted in all partitions"),
        _ => None,
    }
}

impl Teller {
    /// Observes a broker's state after it has handled an input.
    pub(crate) fn look(
        &mut self,
        now_us: u64,
        (broker, life): (usize, u32),
        view: View<'_>,
        wall_ms: i64,
    ) {
        if !view.is_serving() {
            return;
        }
        // State that was loaded at startup is not a change.
        let is_new = core::mem::replace(&mut self.seen.lives[broker], life) != life;
        for partition in view.partitions() {
            self.look_at_partition(now_us, partition, is_new);
        }
        let lane = self.seen.coordinators[broker];
        // The listing fails while the coordinator is loading.
        let Ok(listing) = view.txn().list(wall_ms, &ListFilters::default()) else { return };
        for txn in listing.transactions {
            let id = txn.transactional_id.to_string();
            self.seen.owners.insert(txn.producer_id, (lane, id.clone()));
            let before = self.seen.states.insert((broker, id.clone()), txn.state);
            if before == Some(txn.state) || is_new {
                continue;
            }
            let goes_on =
                before == Some(TxnState::Ongoing) || before.is_some_and(TxnState::is_prepared);
            if let Some(number) = self.known.begun(&id).filter(|_| !goes_on) {
                self.seen.numbers.insert(id.clone(), number);
            }
            if let Some(meaning) = meaning(txn.state) {
                let text = format!("{} {meaning}", self.seen.transaction_of(&id));
                let step = self.story.note(now_us, lane, Kind::Note, text);
                self.story.steps[step].detail = format!("state {}", txn.state.name());
            }
        }
    }

    fn look_at_partition(&mut self, now_us: u64, partition: &Partition, is_new: bool) {
        let (topic, number) = (partition.topic().topic.as_str(), partition.topic().partition);
        let key = (topic.to_owned(), number);
        let (end, last_stable) = (partition.log_end(), partition.last_stable_offset());
        let open = partition.producers().filter(|producer| producer.current_txn_start_offset >= 0);
        let open: BTreeMap<i64, i64> = open
            .map(|producer| (producer.producer_id, producer.current_txn_start_offset))
            .collect();
        if !self.seen.partitions.contains_key(&key) {
            // A partition of an internal topic is shown once it has an open transaction.
            if topic == SIDE_TOPIC || (topic != TOPIC && open.is_empty()) {
                return;
            }
            self.seen.add(&mut self.story, topic, number);
        }
        let Some(looked) = self.seen.partitions.get_mut(&key) else { return };
        // Ignore the stale state of a deposed leader that has not been notified yet.
        if partition.leader_epoch() < looked.leader_epoch {
            return;
        }
        let is_new = is_new || partition.leader_epoch() > looked.leader_epoch;
        if (end, last_stable) != (looked.end, looked.last_stable) {
            let lane = looked.lane;
            self.story.offsets.push(Offsets { at_us: now_us, lane, last_stable, end });
        }
        let lane = looked.lane;
        let high_watermark =
            core::mem::replace(&mut looked.high_watermark, partition.high_watermark());
        if end < high_watermark {
            let text = format!(
                "log end offset {end} is below the earlier high watermark {high_watermark}: \
                     records were lost"
            );
            self.story.note(now_us, lane, Kind::Fault, text);
        }
        let before = core::mem::replace(&mut looked.open, open.clone());
        (looked.leader_epoch, looked.last_stable, looked.end) =
            (partition.leader_epoch(), last_stable, end);
        if is_new {
            return;
        }
        for (pid, first) in before.into_iter().filter(|(pid, _)| !open.contains_key(pid)) {
            let is_aborted =
                partition.aborted_in(first, end).iter().any(|txn| txn.producer_id == pid);
            let verb = if is_aborted { "aborted" } else { "committed" };
            let Some((from, id)) = self.seen.owners.get(&pid) else { continue };
            let text = format!("{} is {verb} in this partition", self.seen.transaction_of(id));
            let step = self.story.send(now_us, *from, lane, Kind::Marker, text);
            self.story.steps[step].detail = format!(
                "The marker ends the transaction that producer {pid} began at offset {first}."
            );
            self.story.arrive(step, now_us);
        }
    }
}
