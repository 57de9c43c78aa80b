//! O16: a file region in a response contains complete batches.

use super::{Facts, Findings};
use crate::history::Event;

pub(super) fn judge(facts: &Facts<'_>, findings: &mut Findings) {
    for entry in &facts.history.entries {
        if let Event::Misnamed { what } = &entry.event {
            findings.add(16, || format!("at {} us: {what}", entry.at_us));
        }
    }
}
