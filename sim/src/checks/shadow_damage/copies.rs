//! Checks that a repair loses only what has no intact copy.

use verdict_core::batch::CheckedBatch;
use verdict_core::types::{TopicPartition, TxnDecision};

use super::stored_logs::StoredLog;
use crate::env::disk::SimDisk;

fn has_copy(damaged: &SimDisk, topic: &TopicPartition, batch: &CheckedBatch) -> bool {
    damaged.has_copy(&topic.to_string(), batch.bytes())
}

/// Returns whether the damage has hit the only copy of a batch.
pub(super) fn has_lost_batch(damaged: &SimDisk, topic: &TopicPartition, log: &StoredLog) -> bool {
    log.batches.values().any(|batch| !has_copy(damaged, topic, batch))
}

/// Compares a repaired log with the one that the undamaged disk has.
pub(super) fn check_losses(
    damaged: &SimDisk,
    topic: &TopicPartition,
    expected: &StoredLog,
    repaired: &StoredLog,
) -> Result<(), String> {
    // The metadata log is rewritten from its copy.
    if topic.topic.as_str().starts_with("__cluster") {
        return Ok(());
    }
    for (offset, batch) in &expected.batches {
        let is_lost = repaired.contents(*offset) != expected.contents(*offset);
        if is_lost && has_copy(damaged, topic, batch) {
            return Err(format!(
                "the batch at offset {offset} of {topic} is lost, although it had an intact copy"
            ));
        }
    }
    let outcomes = repaired.outcomes();
    for (offset, (producer, decision)) in expected.outcomes() {
        let is_hidden = decision == TxnDecision::Commit
            && outcomes.get(&offset).is_some_and(|(_, now)| *now == TxnDecision::Abort);
        if !is_hidden {
            continue;
        }
        let mut later = expected.batches.range(offset..).map(|(_, batch)| batch);
        let marker =
            later.find(|it| it.header().is_control() && it.header().producer_id == producer);
        if marker.is_some_and(|marker| has_copy(damaged, topic, marker)) {
            return Err(format!(
                "the committed batch at offset {offset} of {topic} is hidden, although its marker had \
                 an intact copy"
            ));
        }
    }
    Ok(())
}
