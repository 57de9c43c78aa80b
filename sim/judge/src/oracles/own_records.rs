//! O18: the broker's internal records fit the size limits of its logs. No request waits for most of
//! these writes, so clients would not notice a failure.

use super::{Facts, Findings};
use crate::history::Event;

pub(super) fn judge(facts: &Facts<'_>, findings: &mut Findings) {
    for entry in &facts.history.entries {
        if entry.event == Event::Overlarge {
            findings.add(18, || {
                "a log rejected an internal record of the broker as too large".to_owned()
            });
        }
    }
}
