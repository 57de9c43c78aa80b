//! Keeps the metadata log of a standalone broker from growing without bound.
//!
//! The broker reads the log, appends the records that still have an effect as a snapshot in a new
//! segment, and then moves the log start offset to the snapshot. Every reader starts at that
//! offset, so none needs to know about snapshots. A crash or a failed write between the steps
//! leaves a snapshot that changes nothing.

use alloc::vec::Vec;

use bytes::Bytes;

use super::phase::LoadTarget;
use super::{Broker, BrokerTimer, EventSink, OnPersisted};
use crate::batch::BatchBuilder;
use crate::mark;
use crate::metadata::LiveRecords;
use crate::metadata::may_concern_secret;
use crate::partition::{AppendOrigin, Partition};
use crate::types::{Offset, PartitionId};

/// The size at which a batch of a snapshot is closed.
const BATCH_BYTES: usize = 256 << 10;

/// The state of the snapshots. All sizes are sums of record sizes.
#[derive(Clone, Debug, Default)]
pub(super) struct SnapshotState {
    /// The size of the log from its start offset.
    log_bytes: u64,
    /// The size of the log after the last attempt.
    attempted_bytes: u64,
    /// The records read so far, from the start of an attempt until its snapshot is appended.
    pub(super) live: Option<LiveRecords>,
    is_running: bool,
    /// The number of records with a secret in the log, and (next field) at the last attempt.
    secrets: usize,
    attempted_secrets: usize,
    /// The number of those records in the snapshot that is being written.
    live_secrets: usize,
}

impl SnapshotState {
    /// Accounts for a record in the log.
    pub(super) fn add(&mut self, record: &[u8]) {
        self.log_bytes += record.len() as u64;
        self.secrets += usize::from(may_concern_secret(record));
    }
}

fn size(records: &[Bytes]) -> u64 {
    records.iter().map(|record| record.len() as u64).sum()
}

impl<L: EventSink> Broker<L> {
    /// Accounts for persisted records, and schedules a snapshot if one is due.
    pub(super) fn metadata_log_grew(&mut self, records: &[Bytes]) {
        let state = &mut self.snapshot;
        records.iter().for_each(|record| state.add(record));
        // Waiting until the log has doubled keeps the cost per record constant.
        let growth =
            self.config.metadata_log_max_record_bytes_between_snapshots.max(state.attempted_bytes);
        if self.cluster.is_none()
            && !state.is_running
            && state.log_bytes >= state.attempted_bytes.saturating_add(growth)
        {
            state.is_running = true;
            // The rest of this turn may have more metadata, which a timer does not overtake.
            self.timers.set(self.now.at, BrokerTimer::MetadataSnapshot);
        }
    }

    /// Schedules a snapshot if the log may have a secret that was replaced or deleted.
    pub(super) fn erase_obsolete_secrets(&mut self) {
        let state = &mut self.snapshot;
        if self.cluster.is_none()
            && !state.is_running
            && state.secrets > state.attempted_secrets.max(1)
        {
            state.is_running = true;
            self.timers.set(self.now.at, BrokerTimer::MetadataSnapshot);
        }
    }

    pub(super) fn begin_metadata_snapshot(&mut self) {
        let start = self.partitions.get(&PartitionId::METADATA).map_or(0, Partition::log_start);
        self.snapshot.live = Some(LiveRecords::default());
        self.continue_load(LoadTarget::MetadataSnapshot, PartitionId::METADATA, start);
    }

    /// Appends the snapshot, once all persisted records have been read.
    pub(super) fn append_metadata_snapshot(&mut self) {
        let Some(mut live) = self.snapshot.live.take().filter(|_| self.is_serving()) else {
            return self.end_metadata_snapshot();
        };
        // These records precede the snapshot in the log, and if their turns fail, so does its turn.
        let waiting =
            self.unpersisted.iter().flat_map(|(_, actions)| actions).chain(&self.open_turn);
        for action in waiting {
            if let OnPersisted::Metadata { records, .. } = action {
                records
                    .iter()
                    .try_for_each(|record| live.apply(record))
                    .expect("the broker decodes its own records");
            }
        }
        // Deleted topics must not make the snapshot too large for a small journal.
        let groups = live.into_groups(self.store.max_turn_bytes() / 16);
        let live_bytes: u64 = groups.iter().map(|group| size(group)).sum();
        let secrets = groups.iter().flatten().filter(|record| may_concern_secret(record)).count();
        if live_bytes > self.snapshot.log_bytes / 2 && secrets >= self.snapshot.secrets {
            self.snapshot.attempted_secrets = self.snapshot.secrets;
            return self.end_metadata_snapshot();
        }
        let mut batches: Vec<BatchBuilder> = Vec::new();
        for group in &groups {
            if batches.last().is_none_or(|batch| batch.size() >= BATCH_BYTES) {
                batches.push(BatchBuilder::new(self.now.wall_ms));
            }
            let batch = batches.last_mut().expect("a batch was just added");
            group.iter().for_each(|record| batch.push(None, Some(record), &[]));
        }
        let bytes: u64 = batches.iter().map(|batch| batch.size() as u64).sum();
        if self.store.turn_bytes() + bytes > self.store.max_turn_bytes() / 2 {
            return self.metadata_snapshot_failed(
                &"it needs more than half of a journal file; increase verdict.journal.bytes",
            );
        }
        self.snapshot.live_secrets = secrets;
        let start = self.partitions.get(&PartitionId::METADATA).map_or(0, Partition::log_end);
        self.store.roll_at_next_append(PartitionId::METADATA);
        for batch in batches {
            if let Err(rejection) =
                self.append(PartitionId::METADATA, &batch.build(), AppendOrigin::Coordinator, None)
            {
                return self.metadata_snapshot_failed(&rejection.message());
            }
        }
        let end = self.partitions.get(&PartitionId::METADATA).map_or(0, Partition::log_end);
        self.when_persisted(OnPersisted::MetadataSnapshot { start, end, bytes: live_bytes });
    }

    /// Deletes the records before a persisted snapshot.
    pub(super) fn metadata_snapshot_persisted(&mut self, start: Offset, end: Offset, bytes: u64) {
        mark!(MetadataSnapshotTaken);
        tracing::info!(
            offset = start,
            bytes,
            replaced_bytes = self.snapshot.log_bytes,
            "replaced the metadata log with a snapshot"
        );
        self.metadata_end = end;
        self.snapshot.log_bytes = bytes;
        self.snapshot.secrets = self.snapshot.live_secrets;
        self.snapshot.attempted_secrets = self.snapshot.live_secrets;
        self.move_log_start(PartitionId::METADATA, start);
        self.when_persisted(OnPersisted::LogStart {
            partition: PartitionId::METADATA,
            offset: start,
        });
        // The next attempt must not read the records that are being deleted.
        self.when_persisted(OnPersisted::MetadataSnapshotEnded);
    }

    pub(super) fn metadata_snapshot_failed(&mut self, reason: &dyn core::fmt::Display) {
        tracing::warn!(%reason, "failed to snapshot the metadata log; the broker tries again when the log has doubled");
        self.end_metadata_snapshot();
    }

    pub(super) fn end_metadata_snapshot(&mut self) {
        self.snapshot.attempted_bytes = self.snapshot.log_bytes;
        self.snapshot.live = None;
        self.snapshot.is_running = false;
    }
}
