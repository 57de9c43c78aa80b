//! Reads what remains of the logs of `__transaction_state`, and makes the open transactions agree
//! with them.

use alloc::format;
use alloc::vec::Vec;

use verdict_collections::{ChunkMap, ChunkSet};

use super::access::{BucketAccess, MaintenanceError};
use super::inspection::Inspection;
use super::pieces::LogPieces;
use super::salvage::Salvage;
use super::transactions::{open_transactions, producers_with_marker};
use crate::batch::StoredBatch;
use crate::cluster::Leadership;
use crate::cluster::logs::image::BucketLogImage;
use crate::cluster::logs::log_state::ProducerExpiry;
use crate::damage::{AffectedTransaction, RepairReport};
use crate::txn::corrections::{OpenPartitions, TxnCorrections};
use crate::txn::gaps::repair_marker;
use crate::txn::history::TxnHistory;
use crate::types::{PartitionId, TRANSACTION_STATE_TOPIC, TxnDecision};

pub(super) fn read_history(
    bucket: &mut BucketAccess<'_, '_>,
    inspection: &Inspection,
    salvage: &Salvage,
) -> Result<TxnHistory, MaintenanceError> {
    let mut history = salvage.decisions.clone();
    for (current, log) in &inspection.logs {
        let id = current.partition;
        if inspection.name(id).topic.as_str() != TRANSACTION_STATE_TOPIC {
            continue;
        }
        let salvaged = salvage.logs.get(current);
        let log_start = salvaged.map_or(log, |it| &it.log).image.log_start;
        let mut add = |batches: &[StoredBatch]| {
            for batch in batches.iter().filter(|it| it.last_offset() >= log_start) {
                history.add(id, batch);
            }
        };
        if let Some(salvaged) = salvaged {
            let pieces = LogPieces::collect(bucket, id, salvaged, &inspection.interrupted)?;
            for piece in pieces.by_start.values() {
                add(&piece.batches(bucket, id)?);
            }
            if salvaged.log.is_end_unknown || pieces.end() < salvaged.log.image.end() {
                history.add_gap();
            }
        } else {
            for segment in &log.image.prefix.segments {
                add(&bucket.read_intact_segment(id, segment)?);
            }
            add(&log.image.tail);
        }
        history.end_log();
    }
    Ok(history)
}

/// Appends the [`TxnCorrections`] to the repaired logs, and adds them to the report.
pub(super) fn correct_transactions(
    inspection: &Inspection,
    history: &TxnHistory,
    images: &mut ChunkMap<PartitionId, (Leadership, BucketLogImage)>,
    report: &mut RepairReport,
) {
    let mut with_marker = ChunkSet::new();
    let mut by_producer: ChunkMap<_, OpenPartitions> = ChunkMap::new();
    let mut all = Vec::new();
    for (&id, (_, image)) in images.iter() {
        let prefix = &image.prefix;
        let expiry = ProducerExpiry::NEVER;
        let state = prefix.log_state.after(id, image.log_start, prefix.end, &image.tail, expiry);
        with_marker.extend(producers_with_marker(&state));
        for open in open_transactions(&state) {
            let partitions = by_producer.entry(open.producer_id).or_default();
            partitions.insert(inspection.name(id), open.producer_epoch);
            all.push((id, open));
        }
    }
    let lost = report.lost_ends();
    let has_coordinator_loss = lost.keys().any(|it| it.topic.as_str() == TRANSACTION_STATE_TOPIC);
    let corrections = TxnCorrections::new(history, &lost, &by_producer, &ChunkSet::new());
    for record in &corrections.records {
        report.actions.push(record.action.clone());
        let (leadership, image) =
            images.get_mut(&record.log).expect("the history is from these logs");
        image.tail.push(record.batch(image.end(), leadership.epoch));
    }
    for (id, open) in all {
        let partition = inspection.name(id);
        let producer_id = open.producer_id;
        let (leadership, image) = images.get_mut(&id).expect("the transaction is in this log");
        let offsets = open.first_offset..image.end();
        let is_visible = !corrections.aborts(producer_id, &partition);
        let mut is_listed = false;
        for listed in &mut report.transactions {
            if (listed.producer_id, &listed.partition) == (producer_id, &partition)
                && listed.offsets.start >= offsets.start
            {
                listed.is_visible &= is_visible;
                is_listed = true;
            }
        }
        let is_hanging = corrections.hanging.contains(&(producer_id, partition.clone()));
        if is_hanging {
            report
                .actions
                .push(format!("abort the transaction of producer {producer_id} in {partition}"));
            let marker = repair_marker(
                producer_id,
                open.producer_epoch,
                TxnDecision::Abort,
                open.timestamp_ms,
            );
            image.tail.push(marker.store_at(offsets.end, leadership.epoch, None));
        }
        // The coordinator may have lost the outcome of any open transaction.
        if !is_listed && (is_hanging || has_coordinator_loss) {
            report.transactions.push(AffectedTransaction {
                partition,
                producer_id,
                offsets,
                is_visible,
            });
        }
    }
    report.add_unrecorded_transactions(history, &with_marker);
}
