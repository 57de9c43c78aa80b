//! O9 for leaders: leader epochs never decrease within a log, and each epoch ends where the next
//! begins.
//!
//! A consumer that reconnects requests the end offset of the last epoch that it read. If the result
//! is too low, the consumer concludes that records it has read were truncated. If it is too high,
//! the consumer misses a divergence.

use super::{HistoryIndex, Invariant, Oracle, Report, Violations};
use crate::history::{Event, HistoryEntry};

const LEADER_EPOCH_NEVER_DECREASES: Invariant =
    Invariant::new(Oracle::Epochs, "Leader epochs never decrease within a log.");
const EPOCH_ENDS_AT_THE_NEXT: Invariant = Invariant::new(
    Oracle::Epochs,
    "OffsetForLeaderEpoch returns the offset at which the requested epoch ends in the log.",
);

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Violations) {
    for (part, log) in &index.logs {
        let pairs = log.batches.iter().zip(log.batches.iter().skip(1));
        for (before, after) in pairs.filter(|(a, b)| b.leader_epoch < a.leader_epoch) {
            violations.add(LEADER_EPOCH_NEVER_DECREASES, || {
                Report::new(format!(
                    "partition {part}: the batch at offset {} has leader epoch {}, but \
                     follows a batch with leader epoch {}",
                    after.base, after.leader_epoch, before.leader_epoch
                ))
                .expected(format!("at least leader epoch {}", before.leader_epoch))
                .observed(format!("leader epoch {}", after.leader_epoch))
                .offset(*part, before.base)
                .offset(*part, after.base)
                .final_read(*part)
            });
        }
    }
    for entry in &index.history.entries {
        check_end_offset(index, entry, violations);
    }
}

fn check_end_offset(index: &HistoryIndex<'_>, entry: &HistoryEntry, violations: &mut Violations) {
    let Event::LeaderEpochEnded { part, asked, epoch, end, log_start } = entry.event else {
        return;
    };
    let Some(log) = index.logs.get(&part) else { return };
    let next_index = log.batches.partition_point(|batch| batch.leader_epoch <= asked);
    let Some(last) = next_index.checked_sub(1).and_then(|at| log.batches.get(at)) else { return };
    if last.leader_epoch != asked {
        return;
    }
    // Compaction may have removed the first records of the next epoch. The latest epoch may have
    // grown since the final read, through a marker that an operator sent.
    let next = log.batches.get(next_index).map_or(i64::MAX, |batch| batch.base);
    // An epoch that is no longer in the log ends at the log start offset.
    if epoch != asked || end <= last.last || end > next.max(log_start) {
        violations.add(EPOCH_ENDS_AT_THE_NEXT, || {
            Report::new(format!(
                "partition {part}: OffsetForLeaderEpoch for epoch {asked} returned end \
                 offset {end} and epoch {epoch}, but the epoch's last record is at offset {} \
                 and the next epoch starts at {next}",
                last.last
            ))
            .expected(format!("epoch {asked}, end offset {}", last.last + 1))
            .observed(format!("epoch {epoch}, end offset {end}"))
            .offset(part, last.base)
            .final_read(part)
            .entry(entry)
        });
    }
}
