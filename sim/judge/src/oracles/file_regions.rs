//! O16: a file region in a response contains complete batches.

use super::{HistoryIndex, Invariant, Oracle, Report, Violations};
use crate::history::Event;

const REGION_HAS_ITS_BATCHES: Invariant =
    Invariant::new(Oracle::FileRegions, "A file region in a response contains complete batches.");

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Violations) {
    for entry in &index.history.entries {
        if let Event::Misnamed { what } = &entry.event {
            violations.add(REGION_HAS_ITS_BATCHES, || {
                Report::new(format!("at {} us: {what}", entry.at_us)).entry(entry)
            });
        }
    }
}
