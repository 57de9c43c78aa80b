//! The broker's lifecycle phase and startup progress.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use verdict_collections::ChunkMap;

use super::OpenPartitions;
use super::mode::BrokerMode;
use crate::metadata::{MetadataImage, TopicSpec};
use crate::partition::Partition;
use crate::store::{RecoveredLog, Store};
use crate::types::{Offset, PartitionId};

/// The lifecycle phase of the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum BrokerPhase {
    /// The broker has not been started.
    New,
    /// The store is recovering the logs.
    Recovering,
    /// The metadata image is complete and the boot record is being written.
    Booting,
    /// The broker is serving requests.
    Serving,
    /// The final checkpoint is being written.
    Stopping,
    /// The broker has shut down.
    Stopped,
}

/// The steps of startup, in order. A shutdown does not change the step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum BootStep {
    #[default]
    RecoveringLogs,
    /// The store has recovered all logs, but the metadata is still being read.
    AwaitingMetadata,
    /// The partitions are rebuilt.
    WritingBootRecord,
    Booted,
}

/// The replay of the metadata log, which overlaps the recovery of the other logs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum MetadataLoad {
    #[default]
    Pending,
    Complete,
    Failed,
}

/// The progress of startup.
#[derive(Clone, Debug, Default)]
pub(crate) struct BootState {
    /// Logs that the store has recovered, held until the metadata is loaded.
    pub(super) recovered: VecDeque<RecoveredLog>,
    /// Partitions that are rebuilt but not yet open, internal ones first.
    pub(super) unopened: VecDeque<PartitionId>,
    pub(super) rebuilt: ChunkMap<PartitionId, Partition>,
    pub(super) step: BootStep,
    pub(super) metadata: MetadataLoad,
    /// Whether the store is waiting to learn which of the logs it found belong to this broker.
    pub(super) needs_classification: bool,
    pub(super) wants_producer_ids: bool,
    pub(super) wants_checkpoint: bool,
    /// The declared topics that do not exist yet.
    pub(super) declared: Vec<TopicSpec>,
    /// Whether the timer for their next creation is set.
    pub(super) retries_declared: bool,
    pub(super) cannot_create_declared: bool,
    /// Whether startup has failed because no authorizer would enforce the stored ACLs.
    pub(crate) found_unenforced_acls: bool,
}

impl BootState {
    pub(super) fn has_logs_to_open(&self) -> bool {
        self.is_booted() && !self.unopened.is_empty()
    }

    pub(crate) const fn is_booted(&self) -> bool {
        matches!(self.step, BootStep::Booted)
    }

    pub(super) fn next_is_internal(&self) -> bool {
        let next = self.unopened.front().and_then(|id| self.rebuilt.get(id));
        next.is_some_and(|partition| partition.topic().topic.is_internal())
    }

    /// Reports to the store which logs belong to this broker, once the metadata is available. If
    /// the metadata is damaged or lost, ownership is unknown and the files are left untouched.
    pub(super) fn classify_logs(
        &mut self,
        mode: BrokerMode,
        meta: &MetadataImage,
        partitions: &OpenPartitions,
        store: &mut Store,
    ) {
        let has_metadata_log = partitions.contains_key(&PartitionId::METADATA);
        if self.needs_classification
            && (self.metadata == MetadataLoad::Complete || !has_metadata_log)
        {
            self.needs_classification = false;
            let is_standalone = mode.is_standalone();
            store.resolve_log_ownership(|id| is_standalone && meta.has_partition(id));
        }
    }

    /// Returns whether startup has failed and cannot succeed without a restart.
    pub(crate) const fn has_failed_to_start(&self, store: &Store) -> bool {
        let is_starting = !self.is_booted() || !self.declared.is_empty();
        let has_failed = matches!(self.metadata, MetadataLoad::Failed) || store.has_failed();
        is_starting && (has_failed || self.cannot_create_declared || self.found_unenforced_acls)
    }

    /// Returns whether all client logs found at startup are open.
    pub(crate) fn has_opened_logs(&self) -> bool {
        self.is_booted() && self.unopened.is_empty()
    }

    /// Begins a checkpoint, or defers it until the partitions have been rebuilt.
    pub(super) fn checkpoint(&mut self, store: &mut Store) {
        if self.step < BootStep::WritingBootRecord {
            self.wants_checkpoint = true;
            return;
        }
        store.begin_checkpoint();
    }
}

/// The state into which a log is loaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum LoadTarget {
    /// The metadata image.
    Metadata,
    /// A partition of the transaction coordinator.
    Transactions(i32),
    /// A partition of the group coordinator.
    Offsets(i32),
    /// A partition of the share coordinator.
    ShareState(i32),
    /// The records of a snapshot of the metadata log.
    MetadataSnapshot,
}

/// A log that is being loaded, and the next offset to read.
#[derive(Clone, Copy, Debug)]
pub(super) struct LogLoad {
    pub(super) into: LoadTarget,
    pub(super) partition: PartitionId,
    pub(super) next: Offset,
}
