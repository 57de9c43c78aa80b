//! O14: after faults stop, all open transactions end and all clients make progress.

use super::{HistoryIndex, Violations};
use crate::history::Event;

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Violations) {
    if index.damaged {
        return;
    }
    for entry in &index.history.entries {
        if let Event::Stuck { reason } = &entry.event {
            violations.add(14, || reason.clone());
        }
    }
    for (part, log) in &index.logs {
        if let Some(span) = log.spans.iter().find(|span| span.marker.is_none()) {
            violations.add(14, || {
                format!(
                    "partition {part}: the transaction of producer {} starting at offset {} \
                         is still open at the end of the run",
                    span.pid, span.first
                )
            });
        }
    }
}
