//! O17: the broker does not change files in its data directory that are not its own.

use super::{HistoryIndex, Violations};
use crate::history::Event;

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Violations) {
    for entry in &index.history.entries {
        if let Event::Trespassed { what } = &entry.event {
            violations.add(17, || what.clone());
        }
    }
}
