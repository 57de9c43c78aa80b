//! O20: a client with exclusive use of its topics, groups and transactional ids gets exactly the
//! expected responses.

use super::{HistoryIndex, Violations};
use crate::history::Event;

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Violations) {
    for entry in &index.history.entries {
        if let Event::Misanswered { what } = &entry.event {
            violations.add(20, || what.clone());
        }
    }
}
