//! O18: the broker's internal records fit the size limits of its logs. No request waits for most of
//! these writes, so clients would not notice a failure.

use super::{HistoryIndex, Invariant, Oracle, Report, Violations};
use crate::history::Event;

const INTERNAL_RECORDS_FIT: Invariant = Invariant::new(
    Oracle::InternalRecords,
    "The broker's internal records fit the size limits of its logs.",
);

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Violations) {
    for entry in &index.history.entries {
        if entry.event == Event::Overlarge {
            violations.add(INTERNAL_RECORDS_FIT, || {
                Report::new(
                    "a log rejected an internal record of the broker as too large".to_owned(),
                )
                .expected("every internal write is accepted")
                .observed("MESSAGE_TOO_LARGE or RECORD_LIST_TOO_LARGE")
                .entry(entry)
            });
        }
    }
}
