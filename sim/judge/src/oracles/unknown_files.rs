//! O17: the broker does not change files in its data directory that are not its own.

use super::{HistoryIndex, Invariant, Oracle, Report, Violations};
use crate::history::Event;

const UNKNOWN_FILES_ARE_KEPT: Invariant = Invariant::new(
    Oracle::UnknownFiles,
    "The broker does not change files in its data directory that are not its own.",
);

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Violations) {
    for entry in &index.history.entries {
        if let Event::Trespassed { what } = &entry.event {
            violations.add(UNKNOWN_FILES_ARE_KEPT, || Report::new(what.clone()).entry(entry));
        }
    }
}
