//! O20: a client with exclusive use of its topics, groups and transactional ids gets exactly the
//! expected responses.
//!
//! O21: damage is reported and not made worse, and `check`, `repair` and `backup` do what they say.
//! The simulator checks these rules on copies of the storage and records each violation.

use super::{HistoryIndex, Invariant, Report, Violations};
use crate::history::Event;

const RESPONSES_CONFORM: Invariant = Invariant::new(
    20,
    "A client with exclusive use of its topics, groups and transactional ids gets exactly the \
     responses that the protocol specifies.",
);
const DAMAGE_IS_HANDLED: Invariant = Invariant::new(
    21,
    "Damaged data is reported, never served and not made worse, and a repair or a backup is \
     complete.",
);

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Violations) {
    for entry in &index.history.entries {
        if let Event::Misanswered { what } = &entry.event {
            let is_about_damage = what.starts_with("damage") || what.starts_with("backup");
            let invariant = if is_about_damage { DAMAGE_IS_HANDLED } else { RESPONSES_CONFORM };
            violations.add(invariant, || Report::new(what.clone()).entry(entry));
        }
    }
}
