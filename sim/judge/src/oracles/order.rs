//! O3: a producer's records appear in each partition in send order, without gaps.

use verdict_collections::{ChunkMap, ChunkSet};

use super::{HistoryIndex, Invariant, Oracle, Report, Violations};
use crate::history::{BatchKind, Event, Exemption, ObservedBatch, PartitionNumber};

const SEQUENCES_ARE_CONSECUTIVE: Invariant = Invariant::new(
    Oracle::Ordering,
    "A producer's records appear in each partition in send order, without gaps.",
);

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Violations) {
    for (part, log) in &index.logs {
        let mut next: ChunkMap<(i64, i16), i32> = ChunkMap::new();
        let mut sent: ChunkMap<i64, u64> = ChunkMap::new();
        // The producers whose last batch was aborted. They may give its sequence to the next one.
        let mut aborted = ChunkSet::new();
        let mut open = ChunkMap::new();
        // The sequence after each producer's last committed batch.
        let mut committed = ChunkMap::new();
        for batch in &log.batches {
            if batch.kind.is_marker()
                && let Some(key) = open.remove(&batch.pid)
            {
                if batch.kind == BatchKind::AbortMarker {
                    aborted.insert(batch.pid);
                } else {
                    committed.insert(key, next[&key]);
                }
            }
            if batch.kind.is_marker() || batch.pid < 0 || batch.sequence < 0 {
                continue;
            }
            let key = (batch.pid, batch.epoch);
            // If the log start offset advanced, the first batches may have been deleted.
            let expected = match next.get(&key) {
                Some(&expected) => expected,
                None if log.start > 0 || index.compacted => batch.sequence,
                // Some producers start near the maximum sequence to test wraparound, if the log
                // accepts that.
                None => index.first_sequence(batch.pid, batch.epoch, *part),
            };

            let sent_us =
                batch.apps.first().and_then(|app| index.apps.get(app)).map(|app| app.sent_us);
            let before_us = sent_us.and_then(|sent_us| sent.insert(batch.pid, sent_us));
            let idle_us = sent_us.zip(before_us).map_or(0, |(now, then)| now.saturating_sub(then));
            // Compaction removes aborted batches. The remaining ones are still in order.
            // An expired producer may continue with the second of several batches in flight.
            let has_expired = idle_us > index.producer_expiration_us;
            let may_have_gap = || {
                index.exempts(Exemption::Compacted, index.compacted)
                    || index.exempts(Exemption::ProducerExpired, has_expired)
            };
            let follows_abort = aborted.remove(&batch.pid);
            if batch.kind == BatchKind::Transactional {
                open.insert(batch.pid, key);
            }
            let may_go_back = || {
                follows_abort
                    && committed.get(&key).is_none_or(|end| !precedes(batch.sequence, *end))
                    && may_reuse_sequences(index, batch)
            };
            let may_start_late = || {
                !next.contains_key(&key)
                    && (index.follows_abandoned_records(*part, batch)
                        || has_expired_at_restart(index, &log.batches, batch, before_us))
            };
            let fits = if precedes(batch.sequence, expected) {
                may_go_back()
            } else {
                batch.sequence == expected || may_have_gap() || may_start_late()
            };
            if !fits {
                violations.add(SEQUENCES_ARE_CONSECUTIVE, || report(index, *part, batch, expected));
            }
            let count = i32::try_from(batch.last - batch.base + 1).unwrap_or(i32::MAX);
            next.insert(key, batch.sequence.wrapping_add(count) & i32::MAX);
        }
    }
}

fn may_reuse_sequences(index: &HistoryIndex<'_>, batch: &ObservedBatch) -> bool {
    batch.records().all(|(offset, app)| {
        let sequence = i64::from(batch.sequence) + offset - batch.base;
        index.may_reuse_sequence(app, sequence & i64::from(i32::MAX))
    })
}

/// Compares two sequences, which wrap around.
const fn precedes(sequence: i32, other: i32) -> bool {
    sequence.wrapping_sub(other) & i32::MAX >= i32::MAX / 2
}

/// Returns whether a broker restarted while a batch was in flight, and may then have expired its producer.
/// It has forgotten that it rejected the preceding batch. `before_us` is the time of the producer's last write.
fn has_expired_at_restart(
    index: &HistoryIndex<'_>,
    log: &[ObservedBatch],
    batch: &ObservedBatch,
    before_us: Option<u64>,
) -> bool {
    let Some(&first) = batch.apps.first() else { return false };
    // Markers also give a producer state that can expire.
    if !log.iter().any(|it| it.pid == batch.pid && it.base < batch.base) {
        return false;
    }
    let mut is_sent = false;
    let mut has_restarted = false;
    let mut ended_us = 0;
    for entry in &index.history.entries {
        ended_us = entry.at_us;
        match entry.event {
            Event::Sent { app, .. } if app == first => is_sent = true,
            Event::Crashed => has_restarted |= is_sent,
            Event::SendEnded { app, .. } if app == first => break,
            _ => {}
        }
    }
    let idle_us = ended_us.saturating_sub(before_us.unwrap_or(0));
    index.exempts(
        Exemption::ProducerExpired,
        has_restarted && idle_us > index.producer_expiration_us,
    )
}

fn report(
    index: &HistoryIndex<'_>,
    part: PartitionNumber,
    batch: &ObservedBatch,
    expected: i32,
) -> Report {
    Report::new(format!(
        "partition {part} offset {}: producer {} epoch {} has sequence {}, \
         expected {expected}",
        batch.base, batch.pid, batch.epoch, batch.sequence
    ))
    .expected(format!("sequence {expected}"))
    .observed(format!("sequence {}", batch.sequence))
    .records(index.record_with_sequence(part, batch, expected))
    .offset(part, batch.base)
    .final_read(part)
}
