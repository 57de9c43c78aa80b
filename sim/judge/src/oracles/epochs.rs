//! O9: producer and coordinator epochs never decrease, and a transaction has one outcome.

use std::collections::BTreeMap;

use super::{HistoryIndex, Violations};
use crate::history::BatchKind;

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
        let mut producers: BTreeMap<i64, ProducerEpochs> = BTreeMap::new();
        for batch in log.batches.iter().filter(|batch| batch.pid >= 0) {
            let seen = producers.entry(batch.pid).or_insert(ProducerEpochs {
                epoch: batch.epoch,
                coordinator_epoch: -1,
                data_epoch: -1,
                marker: None,
            });
            if batch.epoch < seen.epoch {
                violations.add(9, || {
                    format!(
                        "partition {part} offset {}: the epoch of producer {} decreased \
                             from {} to {}",
                        batch.base, batch.pid, seen.epoch, batch.epoch
                    )
                });
            }
            seen.epoch = seen.epoch.max(batch.epoch);
            if !batch.kind.is_marker() {
                seen.marker = None;
                seen.data_epoch = batch.epoch;
                continue;
            }
            if batch.coordinator_epoch < seen.coordinator_epoch {
                violations.add(9, || {
                    format!(
                        "partition {part} offset {}: the coordinator epoch decreased from \
                             {} to {}",
                        batch.base, seen.coordinator_epoch, batch.coordinator_epoch
                    )
                });
            }
            seen.coordinator_epoch = seen.coordinator_epoch.max(batch.coordinator_epoch);
            // On a compacted topic, data between the two markers may have been removed.
            if let Some((epoch, kind)) = seen.marker
                && !index.compacted
                && epoch == batch.epoch
                && kind != batch.kind
            {
                violations.add(9, || {
                    format!(
                        "partition {part} offset {}: producer {} epoch {epoch} has both a \
                             COMMIT and an ABORT marker",
                        batch.base, batch.pid
                    )
                });
            }
            let own_epoch = batch.epoch > seen.data_epoch && seen.data_epoch >= 0;
            seen.marker = own_epoch.then_some((batch.epoch, batch.kind));
        }
    }
}
