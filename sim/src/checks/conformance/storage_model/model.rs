//! A model of the contents of the logs after each turn.

use std::rc::Rc;

use bytes::Bytes;
use verdict_collections::ChunkMap;
use verdict_core::partition::AbortedTxn;
use verdict_core::store::{LogSnapshot, TurnId};
use verdict_core::types::{PartitionId, TopicPartition};

use crate::checks::conformance::files::ParsedBatch;

/// The model of one log.
#[derive(Clone, Debug)]
pub(super) struct ModelLog {
    pub(super) topic: TopicPartition,
    pub(super) start: i64,
    /// All batches ever appended, including deleted and compacted ones.
    pub(super) batches: Vec<Rc<ParsedBatch>>,
}

/// The models of all logs.
pub(super) type ModelLogs = ChunkMap<PartitionId, Rc<ModelLog>>;

/// The compacted topic. Its logs have no transaction markers.
pub(super) const COMPACTED: &str = "compacted";

impl ModelLog {
    pub(super) fn end(&self) -> i64 {
        self.batches.last().map_or(0, |batch| batch.end()).max(self.start)
    }

    pub(super) fn dir_name(&self) -> String {
        self.topic.to_string()
    }

    pub(super) fn is_compacted(&self) -> bool {
        self.topic.topic.as_str() == COMPACTED
    }

    /// Returns the batches, starting with the one that contains the offset.
    pub(super) fn batches_from(&self, offset: i64) -> impl Iterator<Item = &ParsedBatch> {
        self.batches.iter().map(Rc::as_ref).filter(move |batch| batch.end() > offset)
    }

    /// Returns whether a later batch below `end` has all keys of this one. Batches with the same
    /// record count have the same keys.
    pub(super) fn supersedes(&self, batch: &ParsedBatch, end: i64) -> bool {
        let mut later = self.batches_from(batch.end()).take_while(|later| later.end() <= end);
        later.any(|later| later.header.record_count == batch.header.record_count)
    }

    /// Returns one aborted transaction for each marker from the offset on.
    pub(super) fn aborted(&self, offset: i64) -> impl Iterator<Item = AbortedTxn> {
        self.batches_from(offset).filter(|batch| batch.header.is_control()).map(|marker| {
            AbortedTxn {
                producer_id: marker.header.producer_id,
                first_offset: marker.base() / 2,
                last_offset: marker.base(),
                last_stable_offset: marker.end(),
            }
        })
    }

    /// Returns the snapshot that a node would provide at this offset. Its bytes are opaque to the
    /// store.
    pub(super) fn snapshot(&self, offset: i64) -> LogSnapshot {
        let below = self.batches_from(0).take_while(|batch| batch.end() <= offset);
        let mut leader_epochs: Vec<_> =
            below.map(|batch| (batch.header.partition_leader_epoch, batch.base())).collect();
        leader_epochs.dedup_by_key(|(epoch, _)| *epoch);
        LogSnapshot { offset, bytes: Bytes::copy_from_slice(&offset.to_be_bytes()), leader_epochs }
    }
}

/// The state of the logs after each turn of an incarnation.
#[derive(Debug, Default)]
pub(super) struct LogModel {
    /// The logs with all appends applied.
    pub(super) newest: ModelLogs,
    /// The logs as of the last persisted turn.
    pub(super) persisted: ModelLogs,
    /// The logs as recovered at the start of the incarnation.
    initial: ModelLogs,
    turns: ChunkMap<TurnId, ModelLogs>,
    /// Failed turns, which may be recovered after a crash unless they have been overwritten.
    failed: ChunkMap<TurnId, ModelLogs>,
}

impl LogModel {
    /// Creates the model for an incarnation that recovered these logs.
    pub(super) fn new(logs: ModelLogs) -> Self {
        Self { newest: logs.clone(), persisted: logs.clone(), initial: logs, ..Self::default() }
    }

    pub(super) fn end_turn(&mut self, turn: TurnId) {
        self.turns.insert(turn, self.newest.clone());
    }

    /// Returns the logs as of the given turn.
    pub(super) fn after(&self, turn: TurnId) -> ModelLogs {
        let last = self.turns.range(..=turn).next_back().map(|(_, logs)| logs);
        self.failed.get(&turn).or(last).unwrap_or(&self.initial).clone()
    }

    /// Returns the last turn of this incarnation, up to the given one, that changed something.
    pub(super) fn last(&self, turn: TurnId) -> Option<TurnId> {
        self.turns.range(..=turn).next_back().map(|(turn, _)| *turn)
    }

    pub(super) fn fail(&mut self, from: TurnId) {
        self.failed.append(&mut self.turns.split_off(&from));
        self.newest = self.persisted.clone();
    }
}
