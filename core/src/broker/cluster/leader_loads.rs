//! The logs that this broker is loading in order to lead them, and the limits on concurrent loads.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use verdict_collections::ChunkMap;

use crate::broker::turn_queue::TurnQueue;
use crate::broker::{BrokerTimer, BrokerTimerQueue};
use crate::cluster::{LeaderAssignment, RemotePrefix, UploadedSegments};
use crate::mark;
use crate::outstanding::OutstandingWork;
use crate::store::{Store, TurnId};
use crate::time::Now;
use crate::types::PartitionId;

/// The delay before a failed log load is retried, in ms.
const LEADER_LOAD_RETRY_MS: u64 = 100;
/// The maximum number of logs written concurrently.
const WRITING_MAX: usize = 256;
/// An upper bound on the journal overhead of a log creation or of one batch.
const ENTRY_BYTES: u64 = 320;

/// The log of a partition that this broker is about to lead, while it is written to the local
/// store.
#[derive(Clone, Debug)]
pub(super) struct LeaderLoad {
    pub(super) lead: LeaderAssignment,
    pub(super) remote_prefix: Option<RemotePrefix>,
    /// Remote segments that were uploaded during the load.
    pub(super) uploaded: Vec<UploadedSegments>,
    pub(super) step: LeaderLoadStep,
    /// Turns up to this one may contain writes of an earlier load. Until they complete, the local
    /// state of the partition is unknown and its first batch could be written twice.
    pub(super) after: Option<TurnId>,
}

impl LeaderLoad {
    /// Appends as many batches as fit in the open turn, starting at index `first`.
    pub(super) fn append_tail(&mut self, first: usize, store: &mut Store) {
        let id = self.lead.partition;
        let budget = store.max_turn_bytes() / 2;
        let mut next = first;
        for batch in &self.lead.batches[first..] {
            // One batch always fits in a turn, as it did when it was appended; two large ones may
            // not.
            if next > first && store.turn_bytes() + batch.size() as u64 > budget {
                break;
            }
            store.append(id, batch.clone());
            next += 1;
        }
        if next == self.lead.batches.len() && self.lead.log_start > 0 {
            store.move_log_start(id, self.lead.log_start);
        }
        self.step = LeaderLoadStep::Writing(next);
    }

    pub(super) const fn is_writing(&self) -> bool {
        matches!(self.step, LeaderLoadStep::Creating | LeaderLoadStep::Writing(_))
    }
}

/// The progress of a log load for a new leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LeaderLoadStep {
    /// Waiting for the topic to exist, for the old log to be deleted, or for its files to be
    /// released.
    Clearing,
    /// The deletion of the old log is being persisted.
    Deleting,
    /// The creation of the log is being persisted. The remote segments are attached next.
    Creating,
    /// The batches before this index have been appended, and the last of their turns is being
    /// persisted.
    Writing(usize),
    /// A turn failed. A timer restarts the load.
    Failed,
}

/// The journal space that a load needs while it is writing.
#[derive(Clone, Copy, Debug)]
pub(super) struct LoadWrite {
    pub(super) id: PartitionId,
    bytes: u64,
}

/// All loads in progress. `queued` and `writing` may also list loads that have ended.
#[derive(Clone, Debug, Default)]
pub(in crate::broker) struct LeaderLoads {
    loads: ChunkMap<PartitionId, LeaderLoad>,
    queued: VecDeque<PartitionId>,
    writing: Vec<LoadWrite>,
}

impl LeaderLoads {
    /// Returns whether this broker is loading a partition in order to lead it.
    pub(in crate::broker) fn is_loading(&self, id: PartitionId) -> bool {
        self.loads.contains_key(&id)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.loads.is_empty()
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = &PartitionId> {
        self.loads.keys()
    }

    pub(super) fn get(&self, id: PartitionId) -> Option<&LeaderLoad> {
        self.loads.get(&id)
    }

    pub(super) fn get_mut(&mut self, id: PartitionId) -> Option<&mut LeaderLoad> {
        self.loads.get_mut(&id)
    }

    pub(super) fn insert(&mut self, load: LeaderLoad) {
        self.queued.push_back(load.lead.partition);
        self.loads.insert(load.lead.partition, load);
    }

    pub(super) fn remove(&mut self, id: PartitionId) -> Option<LeaderLoad> {
        self.loads.remove(&id)
    }

    pub(super) fn set_step(&mut self, id: PartitionId, step: LeaderLoadStep) {
        if let Some(load) = self.loads.get_mut(&id) {
            load.step = step;
        }
        if step == LeaderLoadStep::Clearing {
            self.queued.push_back(id);
        }
    }

    pub(super) fn has_queued(&self) -> bool {
        !self.queued.is_empty()
    }

    pub(super) fn release_ended_writes(&mut self) {
        self.writing.retain(|write| self.loads.get(&write.id).is_some_and(LeaderLoad::is_writing));
    }

    /// Dequeues the next load, unless it and the writing loads would exceed `capacity` bytes.
    pub(super) fn next_queued(&mut self, capacity: u64) -> Option<LoadWrite> {
        if self.writing.len() >= WRITING_MAX {
            return None;
        }
        loop {
            let id = self.queued.pop_front()?;
            let load = self.loads.get(&id).filter(|load| load.step == LeaderLoadStep::Clearing);
            let Some(load) = load else { continue };
            let sizes = load.lead.batches.iter().map(|batch| batch.size() as u64 + ENTRY_BYTES);
            let bytes = ENTRY_BYTES + sizes.sum::<u64>();
            // Large logs are written one at a time: with a small journal, two would fail each
            // other's turns forever.
            let used: u64 = self.writing.iter().map(|write| write.bytes).sum();
            if used > 0 && used + bytes > capacity {
                self.queued.push_front(id);
                return None;
            }
            return Some(LoadWrite { id, bytes });
        }
    }

    pub(super) fn write_started(&mut self, write: LoadWrite) {
        self.writing.push(write);
    }

    pub(super) fn requeue(&mut self, blocked: Vec<PartitionId>) {
        self.queued.extend(blocked);
    }

    pub(super) fn count_outstanding(&self, work: &mut OutstandingWork) {
        work.add("partitions being loaded by their new leader", self.loads.len());
    }

    /// Attaches the remote segments to the newly created log.
    pub(super) fn attach_remote_segments(&self, id: PartitionId, store: &mut Store) {
        let load = self.get(id);
        if let Some(remote_prefix) = load.and_then(|load| load.remote_prefix.clone()) {
            let RemotePrefix { segments, end, holes_end, .. } = remote_prefix;
            store.begin_at(id, end);
            store.add_remote_files(id, &segments, end, holes_end);
        }
    }

    /// Handles a failed turn of a load by scheduling a retry from the start.
    pub(in crate::broker) fn on_failed(
        &mut self,
        id: PartitionId,
        epoch: i32,
        now: Now,
        timers: &mut BrokerTimerQueue,
    ) {
        let load = self.get_mut(id);
        if let Some(load) = load.filter(|load| load.lead.epoch == epoch) {
            mark!(ImportRetried);
            load.step = LeaderLoadStep::Failed;
            timers.set(now.at.after_ms(LEADER_LOAD_RETRY_MS), BrokerTimer::Import(id));
        }
    }

    /// Retries a failed load.
    pub(in crate::broker) fn retry(&mut self, id: PartitionId, turns: &TurnQueue) {
        let after = turns.newest();
        let load = self.get_mut(id);
        if let Some(load) = load.filter(|load| load.step == LeaderLoadStep::Failed) {
            load.after = after;
            self.set_step(id, LeaderLoadStep::Clearing);
        }
    }
}
