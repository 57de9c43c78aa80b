//! What the logs hold, turn by turn, as whoever appends has written it down.

use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use verdict_core::partition::AbortedTxn;
use verdict_core::store::{LogSnapshot, TurnId};
use verdict_core::types::{PartitionId, TopicPartition};

use crate::world::exams::files::Batch;

/// A log.
#[derive(Clone, Debug)]
pub(super) struct Log {
    pub(super) topic: TopicPartition,
    pub(super) start: i64,
    /// All that it ever had.
    pub(super) batches: Vec<Rc<Batch>>,
}

/// All logs.
pub(super) type Logs = BTreeMap<PartitionId, Rc<Log>>;

/// The topic whose logs are cleaned, and have no markers.
pub(super) const COMPACTED: &str = "compacted";

impl Log {
    pub(super) fn end(&self) -> i64 {
        self.batches.last().map_or(0, |batch| batch.end())
    }

    pub(super) fn folder(&self) -> String {
        self.topic.to_string()
    }

    pub(super) fn is_compacted(&self) -> bool {
        self.topic.topic.as_str() == COMPACTED
    }

    /// The batches from the one that holds this offset on.
    pub(super) fn from(&self, offset: i64) -> impl Iterator<Item = &Batch> {
        self.batches.iter().map(Rc::as_ref).filter(move |batch| batch.end() > offset)
    }

    /// Whether a later batch below `end` has all keys of this one: batches of as many records do.
    pub(super) fn supersedes(&self, batch: &Batch, end: i64) -> bool {
        let mut later = self.from(batch.end()).take_while(|later| later.end() <= end);
        later.any(|later| later.header.record_count == batch.header.record_count)
    }

    /// Each marker from this offset on aborts a transaction.
    pub(super) fn aborted(&self, offset: i64) -> impl Iterator<Item = AbortedTxn> {
        self.from(offset).filter(|batch| batch.header.is_control()).map(|marker| AbortedTxn {
            producer_id: marker.header.producer_id,
            first_offset: marker.base() / 2,
            last_offset: marker.base(),
            last_stable_offset: marker.end(),
        })
    }

    /// What a node says of it when it ends here. The store does not look into the bytes.
    pub(super) fn snapshot(&self, offset: i64) -> LogSnapshot {
        let below = self.from(0).take_while(|batch| batch.end() <= offset);
        let mut leader_epochs: Vec<_> =
            below.map(|batch| (batch.header.partition_leader_epoch, batch.base())).collect();
        leader_epochs.dedup_by_key(|(epoch, _)| *epoch);
        LogSnapshot { offset, bytes: Bytes::copy_from_slice(&offset.to_be_bytes()), leader_epochs }
    }
}

/// The logs after each turn of a life.
#[derive(Debug, Default)]
pub(super) struct Book {
    /// With all that was appended.
    pub(super) newest: Logs,
    /// With what is persisted.
    pub(super) persisted: Logs,
    /// As the life found them.
    first: Logs,
    turns: BTreeMap<TurnId, Logs>,
    /// What failed may be there after a death, as long as nothing else came in its place.
    failed: BTreeMap<TurnId, Logs>,
}

impl Book {
    /// Of a life that found these.
    pub(super) fn new(logs: Logs) -> Self {
        Self { newest: logs.clone(), persisted: logs.clone(), first: logs, ..Self::default() }
    }

    pub(super) fn end_turn(&mut self, turn: TurnId) {
        self.turns.insert(turn, self.newest.clone());
    }

    /// The logs when this turn is the last one that counts.
    pub(super) fn after(&self, turn: TurnId) -> Logs {
        let last = self.turns.range(..=turn).next_back().map(|(_, logs)| logs);
        self.failed.get(&turn).or(last).unwrap_or(&self.first).clone()
    }

    /// The last turn up to this one that changed something, if this life made it.
    pub(super) fn last(&self, turn: TurnId) -> Option<TurnId> {
        self.turns.range(..=turn).next_back().map(|(turn, _)| *turn)
    }

    pub(super) fn fail(&mut self, from: TurnId) {
        self.failed.append(&mut self.turns.split_off(&from));
        self.newest = self.persisted.clone();
    }
}
