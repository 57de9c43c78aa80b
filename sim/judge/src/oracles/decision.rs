//! O8: an acknowledged commit or abort is never reversed.

use super::{HistoryIndex, Invariant, Oracle, Report, Violations};
use crate::history::OpOutcome;

const REJECTED_COMMIT_IS_NOT_APPLIED: Invariant = Invariant::new(
    Oracle::StableDecisions,
    "A transaction whose commit was rejected is never committed.",
);
const DECISION_IS_FINAL: Invariant = Invariant::new(
    Oracle::StableDecisions,
    "A transaction's markers match the commit or abort that the coordinator acknowledged.",
);

const fn marker(commit: bool) -> &'static str {
    if commit { "a COMMIT marker" } else { "an ABORT marker" }
}

pub(super) fn check(facts: &HistoryIndex<'_>, violations: &mut Violations) {
    for (part, log) in &facts.logs {
        for span in &log.spans {
            let Some((offset, commit)) = span.marker else { continue };
            for batch in span.batches.iter().filter_map(|&batch_index| log.batches.get(batch_index))
            {
                let txn = batch.apps.first().and_then(|app| facts.apps.get(app)?.txn);
                let Some((txn, known)) = txn.and_then(|txn| facts.txns.get_key_value(&txn)) else {
                    continue;
                };
                if known.ended == Some((true, OpOutcome::Failed)) && commit {
                    violations.add(REJECTED_COMMIT_IS_NOT_APPLIED, || {
                        Report::new(format!(
                            "the commit of transaction {txn} was rejected, but there is a \
                             COMMIT marker at {part}-{offset}"
                        ))
                        .expected("an ABORT marker")
                        .observed("a COMMIT marker")
                        .offset(*part, batch.base)
                        .final_read(*part)
                    });
                }
                if let Some((decided, OpOutcome::Ok)) = known.ended
                    && decided != commit
                {
                    violations.add(DECISION_IS_FINAL, || {
                        Report::new(format!(
                            "transaction {txn} was acknowledged as {}, but has the \
                             opposite marker at {part}-{offset}",
                            if decided { "committed" } else { "aborted" }
                        ))
                        .expected(marker(decided))
                        .observed(marker(commit))
                        .offset(*part, batch.base)
                        .final_read(*part)
                    });
                }
            }
        }
    }
}
