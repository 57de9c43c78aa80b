//! O14: after faults stop, all open transactions end and all clients make progress.

use super::{HistoryIndex, Invariant, Report, Violations};
use crate::history::Event;

const CLIENTS_MAKE_PROGRESS: Invariant = Invariant::new(
    14,
    "After faults stop, every broker becomes ready and every client completes its requests.",
);
const TRANSACTIONS_END: Invariant =
    Invariant::new(14, "After faults stop, every transaction is committed or aborted.");

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Violations) {
    for entry in index.intact {
        if let Event::Stuck { reason } = &entry.event
            && !index.is_corrupt_at(entry.at_us)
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
