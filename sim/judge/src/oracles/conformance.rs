//! O20: a client with exclusive use of its topics, groups and transactional ids gets exactly the
//! expected responses.
//!
//! O21: damage is reported and not made worse, and `check`, `repair` and `backup` do what they say.
//!
//! O23 to O25: nothing leaks, exactly the idle state expires, and leases hold. O28 and O29: state
//! survives, and reads agree with a model.
//!
//! The simulator checks these rules itself and records each violation. The first word of the
//! description selects the oracle.

use super::{HistoryIndex, Invariant, Report, Violations};
use crate::history::{Event, OpOutcome};

/// The number of writes that are listed before a wrong read.
const READ_EVENTS: usize = 5;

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

pub(super) const PENDING_OFFSET_IS_UNSTABLE: Invariant = Invariant::new(
    11,
    "OffsetFetch with require_stable returns no offset while a transactional offset is pending.",
);
const NOTHING_LEAKS: Invariant = Invariant::new(
    23,
    "Without clients and faults, a broker releases its requests, timers, files and objects.",
);
const IDLE_STATE_EXPIRES: Invariant = Invariant::new(
    24,
    "Offsets, producer state and transactional ids expire if and only if they have been idle for \
     the expiration time.",
);
const LEASE_HOLDS: Invariant = Invariant::new(
    25,
    "A broker serves a partition only while it is the leader and no other broker can have taken \
     over.",
);

const STATE_SURVIVES: Invariant = Invariant::new(
    28,
    "The describe APIs return what was set, also after a restart, snapshot, takeover, restore, \
     import or conversion.",
);
const READS_AGREE: Invariant =
    Invariant::new(29, "Every read agrees with a model of the log, and no waiting reader starves.");

const SETTINGS_DECIDE: Invariant =
    Invariant::new(28, "A broker keeps and removes data according to its current settings.");
const DELIVERY_AGREES: Invariant = Invariant::new(
    26,
    "A share group follows its settings, and writes dead letters for exactly its failed records.",
);

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Violations) {
    for entry in &index.history.entries {
        if let Event::Misanswered { what } = &entry.event {
            let invariant = invariant_of(what);
            let report = Report::new(what.clone());
            violations.add(invariant, || match invariant.oracle {
                // The description has the requests that matter. The workload's crashes came earlier.
                20 | 28 => report,
                29 => report.events(READ_EVENTS, entry.at_us, moves_offsets).entry(entry),
                _ => report.entry(entry),
            });
        }
    }
}

/// Returns whether an event confirms a change of the offsets that a read may return.
const fn moves_offsets(event: &Event) -> bool {
    matches!(
        event,
        Event::SendEnded { outcome: OpOutcome::Ok, .. }
            | Event::Ended { outcome: OpOutcome::Ok, .. }
            | Event::DeletionRequested { .. }
    )
}

/// Returns the oracle that reports an [`Event::Misanswered`] whose description starts with `name`.
#[doc(hidden)]
#[must_use]
pub fn oracle_of_check(name: &str) -> u8 {
    invariant_of(name).oracle
}

fn invariant_of(description: &str) -> Invariant {
    match description.split([' ', ':']).next() {
        Some("offsets") => PENDING_OFFSET_IS_UNSTABLE,
        Some("leak") => NOTHING_LEAKS,
        Some("expiration") => IDLE_STATE_EXPIRES,
        Some("lease") => LEASE_HOLDS,
        Some("state") => STATE_SURVIVES,
        Some("reconfiguration") => SETTINGS_DECIDE,
        Some("delivery") => DELIVERY_AGREES,
        Some("read") => READS_AGREE,
        Some("damage" | "backup") => DAMAGE_IS_HANDLED,
        _ => RESPONSES_CONFORM,
    }
}
