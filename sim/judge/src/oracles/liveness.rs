//! O14: after faults stop, all open transactions end and all clients make progress.

use verdict_collections::{ChunkMap, ChunkSet};

use super::{HistoryIndex, Invariant, Oracle, Report, Violations};
use crate::history::{ClientId, Event, Exemption, HistoryEntry, PartitionNumber};

const CLIENTS_MAKE_PROGRESS: Invariant = Invariant::new(
    Oracle::Liveness,
    "After faults stop, every broker becomes ready and every client completes its requests.",
);
const TRANSACTIONS_END: Invariant = Invariant::new(
    Oracle::Liveness,
    "After faults stop, every transaction is committed or aborted.",
);

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Violations) {
    for entry in index.intact {
        if let Event::Stuck { reason } = &entry.event
            && !index.exempts(Exemption::CorruptLog, waits_for_corrupt_log(index, entry))
        {
            violations.add(CLIENTS_MAKE_PROGRESS, || {
                Report::new(reason.clone())
                    .expected("all clients finish")
                    .events(1, entry.at_us, |event| *event == Event::Crashed)
                    .events(1, entry.at_us, |event| *event == Event::Served)
                    .events(1, entry.at_us, |event| *event == Event::Healed)
                    .events(5, entry.at_us, is_transactional)
                    .entry(entry)
            });
        }
    }
    for (part, log) in &index.logs {
        if let Some(span) = log.spans.iter().find(|span| span.marker.is_none()) {
            violations.add(TRANSACTIONS_END, || {
                Report::new(format!(
                    "partition {part}: the transaction of producer {} starting at offset {} \
                     is still open at the end of the run",
                    span.pid, span.first
                ))
                .expected(format!("a marker of producer {} after offset {}", span.pid, span.first))
                .observed("no marker in the final log")
                .offset(*part, span.first)
                .final_read(*part)
            });
        }
    }
}

/// Returns whether a corrupt log explains why a client, or the harness, stopped waiting.
fn waits_for_corrupt_log(index: &HistoryIndex<'_>, stuck: &HistoryEntry) -> bool {
    let corrupt: Option<Vec<_>> = index.corrupt_logs(stuck.at_us).collect();
    // Any client may need the log of a coordinator.
    let Some(corrupt) = corrupt else { return true };
    // The partitions of each client's last fetch, last send, or last two transactions. A transaction
    // waits for the markers of the previous one.
    let mut needed = ChunkMap::<ClientId, ChunkSet<PartitionNumber>>::new();
    let mut transactions = ChunkMap::<ClientId, ChunkSet<_>>::new();
    let mut unfinished = ChunkMap::new();
    for entry in index.intact.iter().take_while(|entry| entry.at_us <= stuck.at_us) {
        match entry.event {
            Event::Sent { app, part, txn, .. } => {
                needed.insert(entry.client, ChunkSet::from([part]));
                transactions.entry(entry.client).or_default().extend(txn);
                unfinished.insert(app, entry.client);
            }
            Event::SendEnded { app, .. } => _ = unfinished.remove(&app),
            Event::Fetched(ref fetch) if !fetch.is_final => {
                needed.insert(entry.client, ChunkSet::from([fetch.part]));
            }
            _ => {}
        }
    }
    for (client, all) in &transactions {
        let records = all.iter().rev().take(2).flat_map(|txn| &index.txns[txn].apps);
        needed.entry(*client).or_default().extend(records.map(|app| index.apps[app].part));
    }
    let is_blocked = |client: &ClientId| corrupt.iter().any(|part| needed[client].contains(part));
    if needed.contains_key(&stuck.client) {
        return is_blocked(&stuck.client);
    }
    if !unfinished.is_empty() {
        return unfinished.values().all(is_blocked);
    }
    // The final read proceeds in the order of the partitions.
    let parts = index.apps.values().map(|record| record.part);
    let unread = parts.filter(|part| !index.logs.contains_key(part)).min();
    unread.is_some_and(|part| corrupt.contains(&part))
}

/// Returns whether the event shows a producer's progress. Consumers keep polling in a stuck run, so
/// their events would hide these.
const fn is_transactional(event: &Event) -> bool {
    matches!(
        event,
        Event::Sent { .. }
            | Event::SendEnded { .. }
            | Event::TxnAsked { .. }
            | Event::TxnAnswered { .. }
    )
}
