//! O20: a client with exclusive use of its topics, groups and transactional ids gets exactly the
//! expected responses.
//!
//! O21: damage is reported and not made worse, and `check`, `repair` and `backup` do what they say.
//!
//! O23 to O25: nothing leaks, exactly the idle state expires, and leases hold. O28 and O29: state
//! survives, and reads agree with a model.
//!
//! The simulator checks these rules itself and records each violation. Each of its checks is a
//! [`HarnessCheck`].

use super::{HistoryIndex, Invariant, Oracle, Report, Violations};
use crate::history::{Event, OpOutcome};

/// The number of writes that are listed before a wrong read.
const READ_EVENTS: usize = 5;

const RESPONSES_CONFORM: Invariant = Invariant::new(
    Oracle::Conformance,
    "A client with exclusive use of its topics, groups and transactional ids gets exactly the \
     responses that the protocol specifies.",
);
const CLIENT_IS_UNHARMED: Invariant = Invariant::new(
    Oracle::CoordinatorLinearizability,
    "Without a fault, a correct client gets no error, and a planned restart or move costs it no \
     error that Kafka would not also cause.",
);
const SEQUENCE_ERROR_IS_FINAL: Invariant = Invariant::new(
    Oracle::CoordinatorLinearizability,
    "An idempotent librdkafka producer gets OUT_OF_ORDER_SEQUENCE_NUMBER only for a batch that no \
     retry could store.",
);
const DAMAGE_IS_HANDLED: Invariant = Invariant::new(
    Oracle::Damage,
    "Damaged data is reported, never served and not made worse, and a repair or a backup is \
     complete.",
);

pub(super) const PENDING_OFFSET_IS_UNSTABLE: Invariant = Invariant::new(
    Oracle::Groups,
    "OffsetFetch with require_stable returns no offset while a transactional offset is pending.",
);
const NOTHING_LEAKS: Invariant = Invariant::new(
    Oracle::Leaks,
    "Without clients and faults, a broker releases its requests, timers, files and objects.",
);
const IDLE_STATE_EXPIRES: Invariant = Invariant::new(
    Oracle::Expiration,
    "Offsets, producer state and transactional ids expire if and only if they have been idle for \
     the expiration time.",
);
const LEASE_HOLDS: Invariant = Invariant::new(
    Oracle::Leases,
    "A broker serves a partition only while it is the leader and no other broker can have taken \
     over.",
);

const STATE_SURVIVES: Invariant = Invariant::new(
    Oracle::StateSurvival,
    "The describe APIs return what was set, also after a restart, snapshot, takeover, restore, \
     import or conversion.",
);
const READS_AGREE: Invariant = Invariant::new(
    Oracle::Reads,
    "Every read agrees with a model of the log, and no waiting reader starves.",
);

const SETTINGS_DECIDE: Invariant = Invariant::new(
    Oracle::StateSurvival,
    "A broker keeps and removes data according to its current settings.",
);
const DELIVERY_AGREES: Invariant = Invariant::new(
    Oracle::ShareGroups,
    "A share group follows its settings, and writes dead letters for exactly its failed records.",
);

const COMPONENT_AGREES: Invariant = Invariant::new(
    Oracle::Conformance,
    "A component of the broker, such as its store, behaves like its model.",
);

/// A rule that a harness checks itself, because a history cannot express it.
#[derive(Clone, Copy, Debug)]
#[doc(hidden)]
#[non_exhaustive]
pub struct HarnessCheck {
    tag: &'static str,
    invariant: Invariant,
}

macro_rules! harness_checks {
    ($($name:ident $tag:literal $invariant:ident,)*) => {
        impl HarnessCheck {
            $(pub const $name: Self = Self { tag: $tag, invariant: $invariant };)*
            const ALL: &[Self] = &[$(Self::$name,)*];
        }
    };
}

harness_checks! {
    RESPONSES "responses" RESPONSES_CONFORM,
    COMPONENT "component" COMPONENT_AGREES,
    PENDING_OFFSETS "offsets" PENDING_OFFSET_IS_UNSTABLE,
    DAMAGE "damage" DAMAGE_IS_HANDLED,
    BACKUP "backup" DAMAGE_IS_HANDLED,
    LEAKS "leak" NOTHING_LEAKS,
    EXPIRATION "expiration" IDLE_STATE_EXPIRES,
    LEASES "lease" LEASE_HOLDS,
    DELIVERY "delivery" DELIVERY_AGREES,
    STATE "state" STATE_SURVIVES,
    RECONFIGURATION "reconfiguration" SETTINGS_DECIDE,
    READS "read" READS_AGREE,
    CLIENT_ERRORS "client" CLIENT_IS_UNHARMED,
    SEQUENCE_ERRORS "sequence" SEQUENCE_ERROR_IS_FINAL,
}

impl HarnessCheck {
    #[must_use]
    pub const fn oracle(self) -> Oracle {
        self.invariant.oracle
    }

    /// Returns the event that reports a failure. The released event has one field, so a tag precedes the text.
    #[must_use]
    pub fn failed(self, what: &str) -> Event {
        Event::Misanswered { what: format!("{}: {what}", self.tag) }
    }
}

/// Reverses [`HarnessCheck::failed`]. In a history of release 0.2.0 or earlier, the first word is the tag.
fn decode(text: &str) -> (Invariant, &str) {
    let find = |tag| HarnessCheck::ALL.iter().find(|check| check.tag == tag);
    if let Some((tag, what)) = text.split_once(": ")
        && let Some(check) = find(tag)
    {
        return (check.invariant, what);
    }
    let check = text.split([' ', ':']).next().and_then(find);
    (check.map_or(RESPONSES_CONFORM, |check| check.invariant), text)
}

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Violations) {
    for entry in &index.history.entries {
        if let Event::Misanswered { what } = &entry.event {
            let (invariant, what) = decode(what);
            let report = Report::new(what.to_owned());
            violations.add(invariant, || match invariant.oracle {
                // The description has the requests that matter. The workload's crashes came earlier.
                Oracle::Conformance | Oracle::StateSurvival => report,
                Oracle::Reads => {
                    report.events(READ_EVENTS, entry.at_us, moves_offsets).entry(entry)
                }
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
