//! O20: a client with exclusive use of its topics, groups and transactional ids gets exactly the
//! expected responses.
//!
//! O21: damage is reported and not made worse, and `check`, `repair` and `backup` do what they say.
//! The simulator checks these rules on copies of the storage and records each violation.

use super::{HistoryIndex, Violations};
use crate::history::Event;

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Violations) {
    for entry in &index.history.entries {
        if let Event::Misanswered { what } = &entry.event {
            let is_about_damage = what.starts_with("damage") || what.starts_with("backup");
            violations.add(if is_about_damage { 21 } else { 20 }, || what.clone());
        }
    }
}
