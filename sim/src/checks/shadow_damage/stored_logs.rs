//! Reads everything that a store recovers from a disk.

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet};
use verdict_core::batch::{self, CheckedBatch};
use verdict_core::damage::Damage;
use verdict_core::partition::snapshot;
use verdict_core::store::{
    ReadBatches, ReadOutcome, ReadRequest, RecoveredLog, StorageError, Store, StoreConfig,
    StoreEvent,
};
use verdict_core::time::Now;
use verdict_core::types::{
    Offset, PartitionId, ProducerEpoch, ProducerId, TopicPartition, TxnDecision,
};

use crate::env::disk::SimDisk;

/// One log that is online.
#[derive(Clone, Debug, Default)]
pub(super) struct StoredLog {
    pub(super) id: Option<PartitionId>,
    pub(super) start: Offset,
    pub(super) end: Offset,
    /// The readable batches by base offset.
    pub(super) batches: ChunkMap<Offset, CheckedBatch>,
    /// The offsets whose reads fail.
    pub(super) unreadable: Vec<Offset>,
    /// The producers whose retries the log recognizes.
    pub(super) producers: ChunkSet<ProducerId>,
    /// The epochs in the recovered snapshot.
    pub(super) epochs: ChunkMap<ProducerId, ProducerEpoch>,
}

/// Returns the producers that have a batch in a snapshot, or `None` if it is damaged.
pub(super) fn producers_in(snapshot: &[u8]) -> Option<ChunkSet<ProducerId>> {
    let entries = snapshot::decode(snapshot).ok()?.into_iter();
    Some(entries.filter(|(_, entry)| entry.window.last().is_some()).map(|(id, _)| id).collect())
}

/// Returns the epoch of each producer in a snapshot, or `None` if it is damaged.
pub(super) fn epochs_in(snapshot: &[u8]) -> Option<ChunkMap<ProducerId, ProducerEpoch>> {
    let entries = snapshot::decode(snapshot).ok()?.into_iter();
    Some(entries.map(|(id, entry)| (id, entry.producer_epoch)).collect())
}

/// The outcome of recovering a disk and reading all of it.
#[derive(Clone, Debug, Default)]
pub(super) struct StoredLogs {
    pub(super) is_recovered: bool,
    pub(super) last_turn: u64,
    pub(super) logs: ChunkMap<TopicPartition, StoredLog>,
    pub(super) damage: Vec<Damage>,
}

struct Reader<'a> {
    store: Store,
    disk: &'a mut SimDisk,
    recovered: Vec<RecoveredLog>,
    is_recovered: bool,
    read: Option<Result<ReadBatches, StorageError>>,
}

impl StoredLogs {
    /// Recovers a copy of the disk, without a checkpoint, and reads every log.
    pub(super) fn read(disk: &SimDisk, config: StoreConfig) -> Self {
        Self::read_in_place(&mut disk.clone(), config)
    }

    pub(super) fn read_in_place(disk: &mut SimDisk, config: StoreConfig) -> Self {
        let mut reader = Reader {
            store: Store::new(config),
            disk,
            recovered: Vec::new(),
            is_recovered: false,
            read: None,
        };
        reader.store.start();
        reader.run();
        let recovered = std::mem::take(&mut reader.recovered);
        let logs = recovered.iter().map(|log| (log.topic.clone(), reader.read_log(log))).collect();
        let damage = reader.store.damage().since(0).cloned().collect();
        let last_turn = reader.store.turns().1.0;
        Self { is_recovered: reader.is_recovered, last_turn, logs, damage }
    }
}

impl Reader<'_> {
    fn run(&mut self) {
        loop {
            match self.store.poll_event() {
                Some(StoreEvent::LogRecovered(log)) => self.recovered.push(*log),
                Some(StoreEvent::LogsUnjudged) => self.store.resolve_log_ownership(|_| false),
                Some(StoreEvent::Recovered) => self.is_recovered = true,
                Some(StoreEvent::ReadDone { result, .. }) => self.read = Some(result),
                Some(_) => {}
                None => match self.store.poll_op() {
                    Some((ticket, op)) => {
                        self.store.done(Now::default(), ticket, self.disk.perform_now(op));
                    }
                    None => return,
                },
            }
        }
    }

    fn read_log(&mut self, log: &RecoveredLog) -> StoredLog {
        let mut stored = StoredLog {
            id: Some(log.id),
            start: log.log_start,
            end: log.log_end,
            ..StoredLog::default()
        };
        let in_snapshot = log.snapshot.as_ref().and_then(|(_, bytes)| producers_in(bytes));
        stored.producers = in_snapshot.unwrap_or_default();
        let epochs = log.snapshot.as_ref().and_then(|(_, bytes)| epochs_in(bytes));
        stored.epochs = epochs.unwrap_or_default();
        let headers = log.tail.iter().map(|batch| &batch.header);
        stored.producers.extend(
            headers
                .filter(|header| header.has_producer() && !header.is_control())
                .map(|header| header.producer_id),
        );
        let mut offset = log.log_start;
        while offset < log.log_end {
            let result =
                match self.store.read(log.id, ReadRequest::all(offset, log.log_end, 1 << 20)) {
                    ReadOutcome::Ready(found) => Ok(found),
                    ReadOutcome::Error(error) => Err(error),
                    ReadOutcome::Pending(_) => {
                        self.run();
                        self.read.take().expect("a read completes once no operation is in flight")
                    }
                };
            match result {
                // Compaction has removed the rest.
                Ok(found) if found.parts.is_empty() => break,
                Ok(found) => {
                    let batches = batch::batches(batch::join(&found.parts)).flatten();
                    stored.batches.extend(batches.map(|batch| (batch.header().base_offset, batch)));
                    offset = found.end.max(offset + 1);
                }
                Err(_) => {
                    stored.unreadable.push(offset);
                    offset += 1;
                }
            }
        }
        stored
    }
}

impl StoredLog {
    /// Returns the producer and the outcome of each transactional data batch that has a marker.
    pub(super) fn outcomes(&self) -> ChunkMap<Offset, (ProducerId, TxnDecision)> {
        let (mut open, mut outcomes) =
            (ChunkMap::<ProducerId, Vec<Offset>>::new(), ChunkMap::new());
        for (offset, batch) in
            self.batches.iter().filter(|(_, batch)| batch.header().is_transactional())
        {
            let producer = batch.header().producer_id;
            if !batch.header().is_control() {
                open.entry(producer).or_default().push(*offset);
            } else if let (Some(offsets), Some((decision, _))) =
                (open.remove(&producer), batch::parse_marker(batch))
            {
                outcomes.extend(offsets.into_iter().map(|offset| (offset, (producer, decision))));
            }
        }
        outcomes
    }

    /// Returns the part of a batch that its CRC covers.
    pub(super) fn contents(&self, offset: Offset) -> Option<Bytes> {
        self.batches.get(&offset).map(|batch| batch.bytes().slice(batch::BatchHeader::CRC_START..))
    }
}
