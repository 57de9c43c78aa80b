//! O17: the broker does not change files in its data directory that are not its own.

use super::{Facts, Findings};
use crate::history::Event;

pub(super) fn judge(facts: &Facts<'_>, findings: &mut Findings) {
    for entry in &facts.history.entries {
        if let Event::Trespassed { what } = &entry.event {
            findings.add(17, || what.clone());
        }
    }
}
