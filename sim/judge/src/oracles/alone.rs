//! O20: a client with exclusive use of its topics, groups and transactional ids gets exactly the
//! expected responses.

use super::{Facts, Findings};
use crate::history::Event;

pub(super) fn judge(facts: &Facts<'_>, findings: &mut Findings) {
    for entry in &facts.history.entries {
        if let Event::Misanswered { what } = &entry.event {
            findings.add(20, || what.clone());
        }
    }
}
