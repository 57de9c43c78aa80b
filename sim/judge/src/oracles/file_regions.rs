//! O16: a file region in a response contains complete batches.

use super::{HistoryIndex, Violations};
use crate::history::Event;

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Violations) {
    for entry in &index.history.entries {
        if let Event::Misnamed { what } = &entry.event {
            violations.add(16, || format!("at {} us: {what}", entry.at_us));
        }
    }
}
