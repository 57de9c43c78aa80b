//! O13: a sequential transaction coordinator could have returned every response (linearizability).
//!
//! For each transactional id, the oracle tracks the set of possible coordinator states through the
//! history ([`state`]). A request changes the state once, at some time between being sent and its
//! response. A request without a response, or whose response leaves the outcome unknown, may take
//! effect at any time after it is sent. Marker writes and timeout aborts can happen at any time. A
//! response that no possible state explains is a violation. Examples: the only producer is fenced,
//! a retried EndTxn is rejected, or an added partition is missing from the transaction.
//!
//! # Allowed behaviour
//! * A request that the protocol protects against delay (see "Restrictions on simulated clients"
//!   in `docs/manual/reference/fault-model.md`) may arrive at any time. Any other request cannot
//!   arrive after its sender has switched connections and a later request has succeeded.
//! * An error such as NOT_COORDINATOR leaves it unknown whether the request was applied. A partial
//!   write may reappear after a crash, because nothing necessarily overwrites it.
//! * After a wall clock jump and a restart, any open transaction may time out.
//! * A clustered coordinator does not confirm that a partition is in a transaction while another
//!   transition is pending, even if that transition never completes.
//! * If an operator's marker arrives while a batch awaits verification, the batch is rejected
//!   (`docs/protocol.md` §7.6).
//! * A response from a coordinator that was replaced and does not know it yet is treated as an
//!   unknown outcome. It reflects either stale state or a change that was applied earlier.
//! * An id without a transaction may expire once it has not changed for the expiration time.
//! * If there are too many possible states, the id is not checked until its next successful
//!   InitProducerId.

mod checker;
mod id_history;
mod report;
mod request;
mod small_set;
mod state;
#[cfg(test)]
mod tests;

use self::checker::LinearizabilityChecker;
use self::id_history::split_by_id;
use self::state::TxnVersionLevels;
use super::{HistoryIndex, Invariant, Oracle, Violations};
use crate::history::Event;

const RESPONSES_ARE_LINEARIZABLE: Invariant = Invariant::new(
    Oracle::CoordinatorLinearizability,
    "A coordinator that handles one request at a time could have returned every response for a \
     transactional id.",
);

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Violations) {
    let levels = levels(index);
    let is_clustered = index.history.is_clustered();
    for (id, id_history) in split_by_id(index) {
        let checker = LinearizabilityChecker::new(index, &id_history, levels, is_clustered);
        if let Some(mut report) = checker.first_violation() {
            report.summary = format!("transactional id {id}: {}", report.summary);
            violations.add(RESPONSES_ARE_LINEARIZABLE, || report);
        }
    }
}

/// Returns the levels that transaction.version may have had: all levels if the history records
/// none.
fn levels(index: &HistoryIndex<'_>) -> TxnVersionLevels {
    let recorded = index.history.entries.iter().filter_map(|entry| match entry.event {
        Event::Level { level } => Some(level),
        _ => None,
    });
    TxnVersionLevels::of(recorded)
}
