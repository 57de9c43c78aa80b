//! Drives a store without a broker, performing each file operation at once.

use alloc::boxed::Box;
use alloc::string::String;

use bytes::Bytes;
use verdict_collections::ChunkMap;

use super::{MaintenanceError, PerformFileOp, perform, read};
use crate::batch;
use crate::damage::Impact;
use crate::inspection::SegmentInspection;
use crate::io::{FileError, FileOp, FileOutcome};
use crate::journal::end_marker::JournalState;
use crate::log::block::LogBatch;
use crate::log::walk::{SegmentPart, SegmentSpan, SegmentWalk};
use crate::partition::{LogConfig, Partition, snapshot};
use crate::time::Now;
use crate::txn::history::TxnHistory;
use crate::types::PartitionId;
use crate::types::TRANSACTION_STATE_TOPIC;
use crate::{LogSnapshot, RecoveredLog, Store, StoreConfig, StoreEvent, files};
use crate::{Metadata, MetadataFormat};

/// The least journal size to assume, if the journal files are lost.
const JOURNAL_BYTES_MIN: u64 = 4096;

/// A recovered store.
pub(super) struct OfflineStore<'a, 'f> {
    pub(super) files: &'a mut PerformFileOp<'f>,
    pub(super) store: Store,
    /// The partitions whose logs are online.
    pub(super) partitions: ChunkMap<PartitionId, Partition>,
    /// The metadata, unless its log is unreadable.
    pub(super) metadata: Option<Box<dyn Metadata>>,
    format: MetadataFormat,
    /// The wall-clock time, or [`NO_TIME`](super::NO_TIME).
    now_ms: i64,
    fault: Option<String>,
}

impl<'a, 'f> OfflineStore<'a, 'f> {
    /// Recovers a data directory. Turns that cannot be rebuilt are skipped. If the metadata cannot
    /// be recovered, no checkpoint is written.
    pub(super) fn open(
        files: &'a mut PerformFileOp<'f>,
        format: MetadataFormat,
        now_ms: i64,
    ) -> Result<Self, MaintenanceError> {
        Self::recover(files, format, now_ms, true)
    }

    /// Recovers a data directory, unless that would skip turns.
    pub(super) fn open_without_loss(
        files: &'a mut PerformFileOp<'f>,
        format: MetadataFormat,
        now_ms: i64,
    ) -> Result<Self, MaintenanceError> {
        Self::recover(files, format, now_ms, false)
    }

    fn recover(
        files: &'a mut PerformFileOp<'f>,
        format: MetadataFormat,
        now_ms: i64,
        accepts_loss: bool,
    ) -> Result<Self, MaintenanceError> {
        let journal_bytes = journal_bytes(files)?;
        let mut store = Store::new(StoreConfig { journal_bytes, ..StoreConfig::default() })
            .with_snapshot_test(format.starts_snapshot);
        store.logs.damage.accepts_loss = accepts_loss;
        store.start();
        let mut open = Self {
            files,
            store,
            partitions: ChunkMap::new(),
            metadata: None,
            format,
            now_ms,
            fault: None,
        };
        open.run()?;
        let is_explained = open.store.damage().since(0).any(|it| it.impact >= Impact::Offline);
        match open.fault.take() {
            Some(reason) if open.store.has_failed() && !is_explained => {
                Err(MaintenanceError::Recovery(reason))
            }
            _ => Ok(open),
        }
    }

    /// Returns whether a broker could start with the directory.
    pub(super) const fn is_usable(&self) -> bool {
        self.metadata.is_some() && !self.store.has_failed()
    }

    /// Performs file operations until the store is idle.
    pub(super) fn run(&mut self) -> Result<(), MaintenanceError> {
        loop {
            self.store.flush();
            if let Some(event) = self.store.poll_event() {
                self.on_event(event)?;
            } else if let Some((ticket, op)) = self.store.poll_op() {
                let is_read = matches!(op, FileOp::Read { .. });
                let result =
                    match perform(self.files, op) {
                        Err(MaintenanceError::File {
                            error: error @ FileError::NotFound, ..
                        }) if is_read => Err(error),
                        other => Ok(other?),
                    };
                self.store.done(Now::default(), ticket, result);
            } else {
                return Ok(());
            }
        }
    }

    /// Writes the final checkpoint.
    pub(super) fn close(mut self) -> Result<(), MaintenanceError> {
        self.store.stop();
        self.run()
    }

    fn on_event(&mut self, event: StoreEvent) -> Result<(), MaintenanceError> {
        match event {
            StoreEvent::LogRecovered(log) => self.on_log_recovered(&log)?,
            StoreEvent::LogsUnjudged => {
                let metadata = &self.metadata;
                self.store.resolve_log_ownership(|id| is_in(metadata.as_deref(), id));
            }
            StoreEvent::Recovered => {
                let metadata = &self.metadata;
                self.store.resolve_unknown_dirs(|id| is_in(metadata.as_deref(), id));
            }
            StoreEvent::CheckpointDue if self.metadata.is_some() => self.store.begin_checkpoint(),
            StoreEvent::SnapshotWanted { id } => {
                let snapshot = self.partitions.get(&id).map(|partition| LogSnapshot {
                    offset: partition.high_watermark(),
                    bytes: snapshot::with_latest_producers_kept(partition.snapshot(), self.now_ms),
                    leader_epochs: partition.leader_epochs().to_vec(),
                });
                self.store.snapshot_taken(id, snapshot);
            }
            StoreEvent::TurnsFailed { error, .. } => {
                return Err(MaintenanceError::Recovery(alloc::format!(
                    "an append failed: {error}"
                )));
            }
            StoreEvent::Fault(reason) => self.fault = Some(reason),
            _ => {}
        }
        Ok(())
    }

    fn on_log_recovered(&mut self, log: &RecoveredLog) -> Result<(), MaintenanceError> {
        // At time 0 no producer has expired, and a negative epoch begins no leader epoch.
        let mut partition =
            Partition::recover(log.id, log.topic.clone(), LogConfig::default(), -1, log, 0);
        for aborted in partition.drain_new_aborted() {
            self.store.record_aborted(log.id, &aborted);
        }
        self.partitions.insert(log.id, partition);
        if log.id == PartitionId::METADATA {
            let mut metadata = (self.format.empty)();
            let mut is_valid = true;
            self.for_each_record(log.id, &mut |_, value| {
                is_valid &= value.is_none_or(|value| metadata.apply(value));
            })?;
            self.metadata = is_valid.then_some(metadata);
        }
        Ok(())
    }

    /// Returns the written parts of a log's segments.
    pub(super) fn spans(&self, id: PartitionId) -> alloc::vec::Vec<SegmentSpan> {
        let log = self.store.logs.by_id.get(&id).into_iter();
        log.flat_map(|log| log.segments.iter().filter_map(|it| log.span_at(it.base, false)))
            .collect()
    }

    /// Visits every part of a segment.
    pub(super) fn walk(
        &mut self,
        span: SegmentSpan,
        visit: &mut dyn FnMut(SegmentPart),
    ) -> Result<(), MaintenanceError> {
        let mut walk = SegmentWalk::new(span);
        while let Some((position, length)) = walk.next_read(self.store.config.scan_chunk_bytes) {
            let bytes = read(self.files, &walk.span.path, position, length)?;
            walk.feed(bytes, &mut *visit);
        }
        Ok(())
    }

    /// Visits every part of a log, including the batches that are only in the journal.
    pub(super) fn for_each_part(
        &mut self,
        id: PartitionId,
        visit: &mut dyn FnMut(SegmentPart),
    ) -> Result<(), MaintenanceError> {
        let Some(log) = self.store.logs.by_id.get(&id) else { return Ok(()) };
        let unwritten = log.recent.batches.range(log.recent.batches.len() - log.recent.unwritten..);
        let unwritten: alloc::vec::Vec<_> = unwritten.map(|cached| cached.block.clone()).collect();
        for span in self.spans(id) {
            self.walk(span, visit)?;
        }
        unwritten.into_iter().map(SegmentPart::Batch).for_each(visit);
        Ok(())
    }

    /// Visits the key and value of every readable record of a log, except markers.
    pub(super) fn for_each_record(
        &mut self,
        id: PartitionId,
        visit: &mut dyn FnMut(Option<&Bytes>, Option<&Bytes>),
    ) -> Result<(), MaintenanceError> {
        let Some(log) = self.store.logs.by_id.get(&id) else { return Ok(()) };
        let log_start = log.log_start;
        self.for_each_part(id, &mut |part| {
            // A broker also loads a log from its start offset.
            if let SegmentPart::Batch(block) = part
                && block.end() > log_start
                && !block.header.is_control()
                && let Some(checked) = checked(&block)
            {
                for record in batch::records(&checked).flatten() {
                    visit(record.key.as_ref(), record.value.as_ref());
                }
            }
        })
    }

    /// Reads what remains of the logs of `__transaction_state`.
    pub(super) fn read_history(&mut self) -> Result<TxnHistory, MaintenanceError> {
        let logs = self.store.logs.by_id.values();
        let logs = logs.filter(|log| log.topic.topic.as_str() == TRANSACTION_STATE_TOPIC);
        // A broker does not load a log whose topic the metadata has lost.
        let ids = logs.map(|log| log.id).filter(|id| is_in(self.metadata.as_deref(), *id));
        let ids: alloc::vec::Vec<PartitionId> = ids.collect();
        let mut history = TxnHistory::default();
        for id in ids {
            let log_start = self.store.logs.by_id[&id].log_start;
            self.for_each_part(id, &mut |part| {
                if let SegmentPart::Batch(block) = part
                    && block.end() > log_start
                    && let Some(checked) = checked(&block)
                {
                    history.add(id, &checked);
                } else {
                    history.add_gap();
                }
            })?;
            history.end_log();
        }
        Ok(history)
    }

    /// Verifies a segment, and restores what has another copy. Reports the size of each read.
    pub(super) fn inspect(
        &mut self,
        id: PartitionId,
        span: SegmentSpan,
        on_read: &mut dyn FnMut(u64),
    ) -> Result<SegmentInspection, MaintenanceError> {
        let log = &self.store.logs.by_id[&id];
        let epochs = log.epoch_check(&span, false);
        let path = span.path.clone();
        let mut inspection =
            SegmentInspection::new(span, log.other_copy(), self.store.config.scan_chunk_bytes)
                .with_epochs(epochs);
        while let Some(op) = inspection.next_op() {
            if let FileOp::Read { path: of, length, .. } = &op
                && *of == path
            {
                on_read((*length).into());
            }
            inspection.on_result((self.files)(op)).map_err(|error| MaintenanceError::File {
                operation: "Read",
                path: path.as_str().into(),
                error,
            })?;
        }
        Ok(inspection)
    }
}

/// Returns whether a log belongs to the broker with this metadata.
pub(super) fn is_in(metadata: Option<&dyn Metadata>, id: PartitionId) -> bool {
    id == PartitionId::METADATA || metadata.is_some_and(|metadata| metadata.has_partition(id))
}

/// Returns the journal size that the broker was configured with.
fn journal_bytes(files: &mut PerformFileOp<'_>) -> Result<u64, MaintenanceError> {
    let state = read(files, &files::JOURNAL_STATE.into(), 0, JournalState::BYTES)?;
    if let Some(state) = JournalState::decode(&state) {
        return Ok(state.journal_bytes);
    }
    let mut lengths = alloc::vec::Vec::new();
    for name in files::JOURNAL.into_iter().chain(files::CHECKPOINTS) {
        if let FileOutcome::Length(Some(length)) =
            perform(files, FileOp::Length { path: name.into() })?
        {
            lengths.push(if files::JOURNAL.contains(&name) { length } else { 0 });
        }
    }
    let longest = lengths.into_iter().max().ok_or(MaintenanceError::NotDataDirectory)?;
    Ok(longest.max(JOURNAL_BYTES_MIN))
}

fn checked(block: &LogBatch) -> Option<batch::CheckedBatch> {
    let parts: alloc::vec::Vec<Bytes> = block.bytes().cloned().collect();
    batch::batches(batch::join(&parts)).next()?.ok()
}
