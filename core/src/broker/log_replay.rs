//! Replays a log from its start into the metadata image or a coordinator.

use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::ChunkMap;

use super::metadata_snapshot::SnapshotState;
use super::phase::{LoadTarget, LogLoad, MetadataLoad};
use super::{Broker, BrokerTimer};
use crate::batch::{self, CheckedBatch, Record};
use crate::group::{GroupCoordinator, LoadedBatch};
use crate::mark;
use crate::metadata::MetadataImage;
use crate::outstanding::OutstandingWork;
use crate::partition::Partition;
use crate::share::ShareCoordinator;
use crate::store::{ReadBatches, ReadId, ReadOutcome, ReadRequest, StorageError};
use crate::txn::TxnCoordinator;
use crate::types::{Offset, PartitionId};

/// The size of each read while loading a log, in bytes.
const LOAD_CHUNK_BYTES: u32 = 1 << 20;
/// The delay before a failed read is retried, in ms.
const LOAD_RETRY_MS: u64 = 1_000;

#[derive(Debug, thiserror::Error)]
#[error("a record at or after offset {0} is corrupt, or was written by a later release")]
struct UnreadableRecord(Offset);

/// The replays that wait for a read or for a retry.
#[derive(Clone, Debug, Default)]
pub(crate) struct LogReplays {
    /// Pending reads of the logs that are being loaded.
    loads: ChunkMap<ReadId, LogLoad>,
    /// Loads whose last read failed and will be retried.
    failed_loads: ChunkMap<PartitionId, LogLoad>,
}

impl LogReplays {
    /// Returns whether a log is being replayed. It must not be compacted meanwhile: the replay could
    /// read a record and then miss the tombstone or the marker that follows it.
    pub(crate) fn is_replaying(&self, id: PartitionId) -> bool {
        self.failed_loads.contains_key(&id) || self.loads.values().any(|load| load.partition == id)
    }

    fn await_read(&mut self, read: ReadId, load: LogLoad) {
        self.loads.insert(read, load);
    }

    pub(super) fn take_read(&mut self, read: ReadId) -> Option<LogLoad> {
        self.loads.remove(&read)
    }

    fn await_retry(&mut self, load: LogLoad) {
        self.failed_loads.insert(load.partition, load);
    }

    fn take_failed(&mut self, id: PartitionId) -> Option<LogLoad> {
        self.failed_loads.remove(&id)
    }

    pub(super) fn cancel(&mut self, id: PartitionId) {
        self.loads.retain(|_, load| load.partition != id);
        self.failed_loads.remove(&id);
    }

    pub(super) fn count_outstanding(&self, work: &mut OutstandingWork) {
        work.add("logs being loaded", self.loads.len() + self.failed_loads.len());
    }
}

impl<A> Broker<A> {
    /// Reads the next chunk of a log that is being loaded, or finishes the load at the end of the
    /// log.
    pub(super) fn continue_load(&mut self, loading: LoadTarget, id: PartitionId, next: Offset) {
        let mut next = next;
        loop {
            let end = self.partitions.get(&id).map_or(next, Partition::high_watermark);
            if next >= end {
                return self.load_ended(loading);
            }
            match self.store.read(id, ReadRequest::all(next, end, LOAD_CHUNK_BYTES)) {
                ReadOutcome::Ready(found) => {
                    match self.replay_targets().load_parts(loading, &found.parts) {
                        Some(after) if after > next => next = after,
                        _ => return self.load_failed(loading, &UnreadableRecord(next)),
                    }
                }
                ReadOutcome::Pending(read) => {
                    self.replays.await_read(read, LogLoad { into: loading, partition: id, next });
                    return;
                }
                ReadOutcome::Error(error) => {
                    return self
                        .load_read_failed(LogLoad { into: loading, partition: id, next }, error);
                }
            }
        }
    }

    /// Handles a completed read of a log that is being loaded.
    pub(super) fn load_read(&mut self, load: LogLoad, result: Result<ReadBatches, StorageError>) {
        let LogLoad { into: loading, partition, next } = load;
        // A clustered broker may have lost the partition while the read was in flight.
        if self.mode.is_clustered() && !self.partitions.contains_key(&partition) {
            return;
        }
        match result {
            Ok(found) => match self.replay_targets().load_parts(loading, &found.parts) {
                Some(after) if after > next => self.continue_load(loading, partition, after),
                _ => self.load_failed(loading, &UnreadableRecord(next)),
            },
            Err(error) => self.load_read_failed(load, error),
        }
    }

    const fn replay_targets(&mut self) -> ReplayTargets<'_> {
        ReplayTargets {
            meta: &mut self.meta,
            snapshot: &mut self.snapshot,
            txn: &mut self.txn,
            group: &mut self.group,
            share: &mut self.share,
        }
    }

    fn load_ended(&mut self, loading: LoadTarget) {
        match loading {
            LoadTarget::Metadata => {
                self.boot.metadata = MetadataLoad::Complete;
                let log = self.partitions.get(&PartitionId::METADATA);
                self.metadata_end = log.map_or(0, Partition::high_watermark);
                self.notify_groups_of_all_topics();
                let level = self.meta.feature_level(crate::metadata::TRANSACTION_VERSION);
                self.txn.set_transaction_version(level);
                // Logs pick up their configs when they are opened.
                self.apply_dynamic_configs();
                self.internal_topics_changed();
                let groups: Vec<_> = self.meta.groups_with_configs().cloned().collect();
                for group in groups {
                    self.group_config_changed(&group);
                }
                self.boot.classify_logs(self.mode, &self.meta, &self.partitions, &mut self.store);
                self.prepare_logs();
            }
            LoadTarget::MetadataSnapshot => self.append_metadata_snapshot(),
            LoadTarget::Transactions(partition) => {
                self.txn.loaded(self.now, partition);
            }
            LoadTarget::ShareState(partition) => self.share_state_loaded(partition),
            LoadTarget::Offsets(partition) => {
                self.group.loaded(self.now, partition);
                self.group.resume_cleanups(self.now, partition, |it| self.meta.is_deleted(it));
            }
        }
    }

    /// Handles a failed read, which the store has reported. A coordinator retries it, because the
    /// file or object may come back.
    fn load_read_failed(&mut self, load: LogLoad, error: StorageError) {
        if matches!(load.into, LoadTarget::Metadata | LoadTarget::MetadataSnapshot)
            || !matches!(error, StorageError::Io | StorageError::Corrupt)
        {
            return self.load_failed(load.into, &error);
        }
        mark!(LoadFailed);
        self.replays.await_retry(load);
        self.timers.set(self.now.at.after_ms(LOAD_RETRY_MS), BrokerTimer::Load(load.partition));
    }

    pub(super) fn retry_load(&mut self, id: PartitionId) {
        let Some(load) = self.replays.take_failed(id) else { return };
        if self.partitions.contains_key(&id) {
            self.continue_load(load.into, id, load.next);
        }
    }

    /// Reports a log that cannot be loaded. Its coordinator stays in the loading state, so clients
    /// retry.
    fn load_failed(&mut self, loading: LoadTarget, error: &dyn core::fmt::Display) {
        if loading == LoadTarget::MetadataSnapshot {
            return self.snapshot.fail(error);
        }
        mark!(LoadFailed);
        if loading == LoadTarget::Metadata {
            self.boot.metadata = MetadataLoad::Failed;
        }
        self.report_fatal_error(alloc::format!("failed to load {loading:?}: {error}"));
    }
}

/// The state machines that records are replayed into.
struct ReplayTargets<'a> {
    meta: &'a mut MetadataImage,
    snapshot: &'a mut SnapshotState,
    txn: &'a mut TxnCoordinator,
    group: &'a mut GroupCoordinator,
    share: &'a mut ShareCoordinator,
}

impl ReplayTargets<'_> {
    /// Replays the batches of one read. Returns the offset after the last batch, or `None` if a
    /// record cannot be decoded.
    fn load_parts(&mut self, loading: LoadTarget, parts: &[Bytes]) -> Option<Offset> {
        let mut after = None;
        for batch in batch::batches(batch::join(parts)) {
            let batch = batch.ok()?;
            let records: Vec<Record> = batch::records(&batch).collect::<Result<_, _>>().ok()?;
            self.load_batch(loading, &batch, &records)?;
            after = Some(batch.header().last_offset() + 1);
        }
        after
    }

    fn load_batch(
        &mut self,
        loading: LoadTarget,
        batch: &CheckedBatch,
        records: &[Record],
    ) -> Option<()> {
        let base = batch.header().base_offset;
        let offset_of = |record: &Record| base + i64::from(record.offset_delta);
        let marker = batch::parse_marker(batch);
        // Control batches hold no coordinator state. Any client may write a marker to any partition
        // (WriteTxnMarkers), and only markers in the offsets topic have an effect.
        let is_offsets = matches!(loading, LoadTarget::Offsets(_));
        if batch.header().is_control() && !(is_offsets && marker.is_some()) {
            return Some(());
        }
        match loading {
            LoadTarget::Metadata => {
                for record in records {
                    if let Some(value) = &record.value {
                        self.meta.replay(offset_of(record), value).ok()?;
                        self.snapshot.add(value);
                    }
                }
            }
            LoadTarget::MetadataSnapshot => {
                let live = self.snapshot.live_records()?;
                records
                    .iter()
                    .filter_map(|it| it.value.as_ref())
                    .try_for_each(|it| live.apply(it))
                    .ok()?;
            }
            LoadTarget::Transactions(partition) => {
                for record in records {
                    if let Some(key) = &record.key {
                        self.txn.load_record(partition, key, record.value.as_ref()).ok()?;
                    }
                }
            }
            LoadTarget::ShareState(partition) => {
                for record in records {
                    self.share
                        .load_record(
                            partition,
                            offset_of(record),
                            record.key.as_ref()?,
                            record.value.as_deref(),
                        )
                        .ok()?;
                }
            }
            LoadTarget::Offsets(partition) => {
                let all: Vec<_> = records
                    .iter()
                    .map(|record| (offset_of(record), record.key.clone(), record.value.clone()))
                    .collect();
                let loaded = match marker {
                    Some((decision, _)) => LoadedBatch::Marker(decision),
                    None => LoadedBatch::Records(&all),
                };
                self.group.load_batch(partition, batch.header(), loaded).ok()?;
            }
        }
        Some(())
    }
}
