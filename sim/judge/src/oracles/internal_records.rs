//! O18: the broker's internal records fit the size limits of its logs. No request waits for most of
//! these writes, so clients would not notice a failure.

use super::{HistoryIndex, Violations};
use crate::history::Event;

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Violations) {
    for entry in &index.history.entries {
        if entry.event == Event::Overlarge {
            violations.add(18, || {
                "a log rejected an internal record of the broker as too large".to_owned()
            });
        }
    }
}
