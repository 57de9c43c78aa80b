//! Checks that a repair loses only what has no intact copy.

use std::collections::BTreeSet;

use verdict_core::batch::{CheckedBatch, parse_marker, records};
use verdict_core::types::{
    Offset, ProducerId, TRANSACTION_STATE_TOPIC, TopicPartition, TxnDecision,
};

use super::ExperimentResult;
use super::fault::{FaultKind, FileFault};
use super::stored_logs::{StoredLog, StoredLogs};
use crate::env::disk::SimDisk;
use crate::history::Exemption;

fn has_copy(damaged: &SimDisk, topic: &TopicPartition, batch: &CheckedBatch) -> bool {
    damaged.has_copy(&topic.to_string(), batch.bytes())
}

/// Returns whether the damage has hit the only copy of a batch.
pub(super) fn has_lost_batch(damaged: &SimDisk, topic: &TopicPartition, log: &StoredLog) -> bool {
    log.batches.values().any(|batch| !has_copy(damaged, topic, batch))
}

/// Returns the offset of the last batch that a misdirected sector has repeated in a segment. A
/// reader cannot know that the offsets before it are still to come.
fn last_misdirected_offset(
    damaged: &SimDisk,
    fault: &FileFault,
    log: &StoredLog,
) -> Option<Offset> {
    if fault.kind != FaultKind::MisdirectedSector || fault.is_in_journal() {
        return None;
    }
    // The ends of a batch may equal the bytes around the sector.
    let file = damaged.bytes(&fault.path);
    let is_repeated = |batch: &CheckedBatch| {
        let starts = fault.bytes.start.saturating_sub(batch.size())..fault.bytes.end;
        starts.into_iter().any(|start| {
            file[start..].starts_with(batch.bytes())
                && !fault.original[start..].starts_with(batch.bytes())
        })
    };
    log.batches.iter().filter(|(_, batch)| is_repeated(batch)).map(|(offset, _)| *offset).max()
}

/// Returns whether the fault has hit the result of a compaction before all its files were renamed. A
/// result that has its final name and the wrong length looks like the source of a missing one.
fn is_unfinished_compaction(damaged: &SimDisk, fault: &FileFault) -> bool {
    let index = fault.path.strip_suffix(".log").map(|base| format!("{base}.index.cleaned"));
    let awaits_rename =
        damaged.durable_files().any(|(path, _)| Some(path.as_str()) == index.as_deref());
    fault.path.ends_with(".log.cleaned") || (awaits_rename && fault.kind == FaultKind::Truncation)
}

/// Returns whether a batch of the damaged segment is also in a later one. That is a source of the compaction
/// that wrote the damaged segment, which the broker has not removed yet.
fn is_in_leftover_source(damaged: &SimDisk, fault: &FileFault, batch: &CheckedBatch) -> bool {
    let contains = |file: &[u8]| file.windows(batch.size()).any(|it| it == &batch.bytes()[..]);
    let Some((dir, name)) = fault.path.split_once('/') else { return false };
    let files = damaged.copy_dir(dir).0;
    let mut later = files.iter().filter(|(it, _)| it.ends_with(".log") && it.as_str() > name);
    contains(&fault.original) && later.any(|(_, bytes)| contains(bytes))
}

/// Returns whether the coordinator may have logged more aborts of a producer than end batches in a log. The
/// same count results from a lost abort marker.
fn may_have_unmatched_abort(log: &StoredLog, producer: ProducerId) -> bool {
    let mut has_batches = false;
    let mut own = log.batches.values().filter(|batch| batch.header().producer_id == producer);
    log.start > 0
        || own.any(|batch| {
            let decision = parse_marker(batch).map(|(decision, _)| decision);
            let had_batches = core::mem::replace(&mut has_batches, decision.is_none());
            decision == Some(TxnDecision::Abort) && !had_batches
        })
}

/// What the logs of the transaction coordinator tell a repair.
#[derive(Default)]
pub(super) struct CoordinatorLogs {
    /// Whether the damage has hit the only copy of one of their records.
    has_lost_decisions: bool,
    aborting_producers: BTreeSet<ProducerId>,
}

impl CoordinatorLogs {
    pub(super) fn read(damaged: &SimDisk, reference: &StoredLogs) -> Self {
        let mut found = Self::default();
        let logs = reference.logs.iter();
        for (topic, log) in logs.filter(|(it, _)| it.topic.as_str() == TRANSACTION_STATE_TOPIC) {
            found.has_lost_decisions |= has_lost_batch(damaged, topic, log);
            let values = log.batches.values().flat_map(records).flatten().filter_map(|it| it.value);
            found.aborting_producers.extend(values.filter_map(|value| aborting_producer(&value)));
        }
        found
    }
}

/// Returns the producer of a coordinator's record, if its state is PrepareAbort or CompleteAbort.
fn aborting_producer(value: &[u8]) -> Option<ProducerId> {
    // The version, the producer id, its epoch and the timeout precede the state.
    let is_abort = matches!(value.get(16)?, 3 | 5);
    value[2..].first_chunk().copied().map(i64::from_be_bytes).filter(|_| is_abort)
}

/// Compares a repaired log with the one that the undamaged disk has.
pub(super) fn check_losses(
    damaged: &SimDisk,
    fault: &FileFault,
    topic: &TopicPartition,
    expected: &StoredLog,
    repaired: &StoredLog,
    coordinator: &CoordinatorLogs,
) -> ExperimentResult {
    // The metadata log is rewritten from its copy.
    if topic.topic.as_str().starts_with("__cluster") {
        return Ok(None);
    }
    let misdirected = last_misdirected_offset(damaged, fault, expected);
    let mut exemption = None;
    let mut is_usable = |batch: &CheckedBatch| {
        if !has_copy(damaged, topic, batch) {
            return false;
        }
        // The checkpoint has replaced the sources of this file, and recovery removes them.
        if (is_unfinished_compaction(damaged, fault)
            || is_in_leftover_source(damaged, fault, batch))
            && fault.path.starts_with(&format!("{topic}/"))
        {
            exemption = Some(Exemption::UnrepairableDamage);
            return false;
        }
        let is_skipped = Some(batch.header().base_offset) <= misdirected;
        exemption = exemption.or(is_skipped.then_some(Exemption::UndetectableDamage));
        !is_skipped
    };
    for (offset, batch) in &expected.batches {
        let is_lost = repaired.contents(*offset) != expected.contents(*offset);
        if is_lost && is_usable(batch) {
            return Err(format!(
                "the batch at offset {offset} of {topic} is lost, although it had an intact copy"
            ));
        }
    }
    let outcomes = repaired.outcomes();
    let mut is_outcome_unknown = false;
    for (offset, (producer, decision)) in expected.outcomes() {
        let is_hidden = decision == TxnDecision::Commit
            && outcomes.get(&offset).is_some_and(|(_, now)| *now == TxnDecision::Abort);
        if !is_hidden {
            continue;
        }
        let mut later = expected.batches.range(offset..).map(|(_, batch)| batch);
        let marker =
            later.find(|it| it.header().is_control() && it.header().producer_id == producer);
        let Some(marker) = marker else { continue };
        // A lost batch before the marker may have been an abort marker, for all that a repair can know.
        let mut between = expected.batches.range(offset..marker.header().base_offset);
        let is_classic =
            marker.header().producer_epoch == expected.batches[&offset].header().producer_epoch;
        let has_aborted = is_classic && coordinator.aborting_producers.contains(&producer);
        let may_lack_abort = coordinator.has_lost_decisions
            || (has_aborted && may_have_unmatched_abort(expected, producer));
        if may_lack_abort && between.any(|(_, batch)| !has_copy(damaged, topic, batch)) {
            is_outcome_unknown = true;
        } else if is_usable(marker) {
            return Err(format!(
                "the committed batch at offset {offset} of {topic} is hidden, although its marker had \
                 an intact copy"
            ));
        }
    }
    Ok(exemption.or(is_outcome_unknown.then_some(Exemption::UnrepairableDamage)))
}
