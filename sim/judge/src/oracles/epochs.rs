//! O9: producer and coordinator epochs never decrease, and a transaction has one outcome.

use verdict_collections::ChunkMap;

use super::explanation::batch_text;
use super::{HistoryIndex, Invariant, Oracle, Report, Violations};
use crate::history::{BatchKind, Exemption};

const PRODUCER_EPOCH_NEVER_DECREASES: Invariant =
    Invariant::new(Oracle::Epochs, "A producer's epoch never decreases within a partition.");
const COORDINATOR_EPOCH_NEVER_DECREASES: Invariant = Invariant::new(
    Oracle::Epochs,
    "The coordinator epoch of a producer's markers never decreases within a partition.",
);
const EPOCH_HAS_ONE_DECISION: Invariant = Invariant::new(
    Oracle::Epochs,
    "If every transaction has its own epoch, all markers with one epoch carry the same decision.",
);

#[derive(Clone, Copy)]
struct ProducerEpochs {
    epoch: i16,
    coordinator_epoch: i32,
    /// The epoch of the last data batch.
    data_epoch: i16,
    /// The epoch and kind of the producer's last batch, if it was a marker. Set only if the
    /// marker's epoch is greater than the data's, because only then does every transaction have its
    /// own epoch. Otherwise the next transaction may write a marker but no data to this partition.
    marker: Option<(i16, BatchKind)>,
}

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Violations) {
    for (part, log) in &index.logs {
        let mut producers: ChunkMap<i64, ProducerEpochs> = ChunkMap::new();
        for batch in log.batches.iter().filter(|batch| batch.pid >= 0) {
            let seen = producers.entry(batch.pid).or_insert(ProducerEpochs {
                epoch: batch.epoch,
                coordinator_epoch: -1,
                data_epoch: -1,
                marker: None,
            });
            if batch.epoch < seen.epoch {
                violations.add(PRODUCER_EPOCH_NEVER_DECREASES, || {
                    Report::new(format!(
                        "partition {part} offset {}: the epoch of producer {} decreased \
                         from {} to {}",
                        batch.base, batch.pid, seen.epoch, batch.epoch
                    ))
                    .expected(format!("at least epoch {}", seen.epoch))
                    .observed(batch_text(Some(batch)))
                    .offset(*part, batch.base)
                    .final_read(*part)
                });
            }
            seen.epoch = seen.epoch.max(batch.epoch);
            if !batch.kind.is_marker() {
                seen.marker = None;
                seen.data_epoch = batch.epoch;
                continue;
            }
            if batch.coordinator_epoch < seen.coordinator_epoch {
                violations.add(COORDINATOR_EPOCH_NEVER_DECREASES, || {
                    Report::new(format!(
                        "partition {part} offset {}: the coordinator epoch decreased from \
                         {} to {}",
                        batch.base, seen.coordinator_epoch, batch.coordinator_epoch
                    ))
                    .expected(format!("at least {}", seen.coordinator_epoch))
                    .observed(batch.coordinator_epoch.to_string())
                    .offset(*part, batch.base)
                    .final_read(*part)
                });
            }
            seen.coordinator_epoch = seen.coordinator_epoch.max(batch.coordinator_epoch);
            // On a compacted topic, data between the two markers may have been removed.
            if let Some((epoch, kind)) = seen.marker
                && epoch == batch.epoch
                && kind != batch.kind
                && !index.exempts(Exemption::Compacted, index.compacted)
            {
                violations.add(EPOCH_HAS_ONE_DECISION, || {
                    Report::new(format!(
                        "partition {part} offset {}: producer {} epoch {epoch} has both a \
                         COMMIT and an ABORT marker",
                        batch.base, batch.pid
                    ))
                    .expected("the decision of the previous marker")
                    .observed(batch_text(Some(batch)))
                    .offset(*part, batch.base)
                    .final_read(*part)
                });
            }
            let own_epoch = batch.epoch > seen.data_epoch && seen.data_epoch >= 0;
            seen.marker = own_epoch.then_some((batch.epoch, batch.kind));
        }
    }
}
