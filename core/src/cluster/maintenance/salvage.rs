//! Assembles the damaged logs again, with the [`Remains`] in place of the unreadable objects.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::ChunkMap;

use super::access::{BucketAccess, MaintenanceError};
use super::inspection::Inspection;
use super::remains::{BatchCopies, ExactEntries, Remains};
use crate::batch::join;
use crate::cluster::chain::envelope::{self, ObjectHeader};
use crate::cluster::logs::assembly::AssembledLog;
use crate::cluster::logs::checkpoint_format::CheckpointEncoder;
use crate::cluster::logs::log_state::ProducerExpiry;
use crate::cluster::logs::takeover::Takeover;
use crate::cluster::metadata::brokers_and_leaders::JournalSpan;
use crate::cluster::{BucketOp, BucketOutcome, Leadership, keys};
use crate::txn::history::TxnHistory;
use crate::types::PartitionId;

/// Everything that remains of a damaged log.
#[derive(Debug)]
pub(super) struct SalvagedLog {
    pub(super) log: AssembledLog,
    pub(super) copies: BatchCopies,
}

impl SalvagedLog {
    fn new(id: PartitionId, mut log: AssembledLog, mut copies: BatchCopies) -> Self {
        let image = &mut log.image;
        // Another object may have an intact copy of the batch with the flipped bit.
        copies.corrupt.retain(|offset| {
            let batch = image.tail.iter().find(|it| it.base_offset() == *offset);
            batch.is_some_and(|batch| copies.verified.values().all(|copy| copy != batch))
        });
        if log.damage.is_empty() && !copies.corrupt.is_empty() {
            // The header of that batch is known, and thereby the outcome of every transaction.
            let prefix = &image.prefix;
            let expiry = ProducerExpiry::NEVER;
            image.prefix.log_state =
                prefix.log_state.after(id, image.log_start, prefix.end, &image.tail, expiry);
            image.prefix.end = image.end();
        }
        if log.is_end_unknown
            && !log.is_checkpoint_lost
            && log.damage.iter().all(|it| copies.complete_objects.contains(&it.file))
        {
            let later = copies.unverified.range(image.end()..);
            image.tail.extend(later.filter_map(|(_, batch)| batch.clone()));
            log.is_end_unknown = false;
        }
        image.log_start = image.log_start.max(copies.log_start);
        Self { log, copies }
    }

    /// Returns whether the image can be used as it is.
    pub(super) fn is_intact(&self) -> bool {
        self.log.damage.is_empty() && self.copies.corrupt.is_empty()
    }
}

/// The damaged logs of a bucket.
#[derive(Debug, Default)]
pub(super) struct Salvage {
    pub(super) logs: ChunkMap<Leadership, SalvagedLog>,
    /// The keys of the corrupt objects, and of those with entries that could be used only in part.
    pub(super) incomplete_objects: Vec<String>,
    /// The decisions in old copies of the coordinators' batches.
    pub(super) decisions: TxnHistory,
}

impl Salvage {
    pub(super) fn run(
        bucket: &mut BucketAccess<'_, '_>,
        inspection: &Inspection,
    ) -> Result<Self, MaintenanceError> {
        let mut remains = Remains::search(bucket, inspection)?;
        let mut damaged = inspection.spans.clone();
        damaged.retain(|log, _| remains.copies.contains_key(&log.partition));
        let mut logs = assemble(bucket, damaged.clone(), &remains.originals)?;
        for entries in &remains.exact {
            let mut wanted = damaged.clone();
            wanted.retain(|current, spans| {
                let last = spans.iter().rfind(|span| span.incarnation == entries.incarnation);
                let log = last.map(|span| Leadership::new(current.partition, span.epoch));
                log.is_some_and(|log| entries.images.contains_key(&log))
            });
            let mut substitutes = remains.originals.clone();
            let key = keys::checkpoint(entries.incarnation, entries.number);
            substitutes.insert(key, checkpoint_of(entries));
            for (current, log) in assemble(bucket, wanted, &substitutes)? {
                if log.damage.len() < logs[&current].damage.len() {
                    logs.insert(current, log);
                }
            }
        }
        let mut salvage = Self {
            logs: ChunkMap::new(),
            incomplete_objects: remains.corrupt,
            decisions: remains.decisions,
        };
        for (current, log) in logs {
            let id = current.partition;
            if log.is_checkpoint_lost {
                for span in &inspection.spans[&current] {
                    let keys = remains.entry_objects.remove(&span.incarnation);
                    salvage.incomplete_objects.extend(keys.unwrap_or_default());
                }
            }
            let copies = remains.copies.remove(&id).expect("the log is damaged");
            let mut salvaged = SalvagedLog::new(id, log, copies);
            verify_segments(bucket, id, &mut salvaged.log)?;
            salvage.logs.insert(current, salvaged);
        }
        Ok(salvage)
    }
}

/// Verifies the segments that the inspection has not found intact, or has not known of.
fn verify_segments(
    bucket: &mut BucketAccess<'_, '_>,
    id: PartitionId,
    log: &mut AssembledLog,
) -> Result<(), MaintenanceError> {
    log.image.drop_deleted_segments(id);
    for segment in &log.image.prefix.segments {
        if !bucket.intact.contains(&segment.path(id)) {
            log.damage.extend(bucket.read_segment(id, segment, Some(&log.image.prefix))?.damage);
        }
    }
    Ok(())
}

/// Assembles logs as a takeover would if some keys held the bytes in `substitutes`.
fn assemble(
    bucket: &mut BucketAccess<'_, '_>,
    wanted: ChunkMap<Leadership, Vec<JournalSpan>>,
    substitutes: &ChunkMap<String, Bytes>,
) -> Result<ChunkMap<Leadership, AssembledLog>, MaintenanceError> {
    let outcome = Takeover::new(wanted).run(|op| match (&op, substitutes.get(op.key())) {
        (BucketOp::Get { .. }, Some(bytes)) => Ok(BucketOutcome::Bytes(bytes.clone())),
        _ => bucket.perform(op),
    })?;
    Ok(outcome.logs)
}

/// Returns a checkpoint without layers that has only these entries. It is never stored.
fn checkpoint_of(entries: &ExactEntries) -> Bytes {
    let mut encoder = CheckpointEncoder::default();
    for (log, image) in &entries.images {
        encoder.put(*log, image.log_start, &image.prefix, &image.tail);
    }
    let header =
        ObjectHeader { kind: CheckpointEncoder::KIND, writer: entries.incarnation, nonce: 0 };
    join(&envelope::pack(header, encoder.finish()))
}
