//! O8: an acknowledged commit or abort is never reversed.

use super::{HistoryIndex, Violations};
use crate::history::OpOutcome;

pub(super) fn check(facts: &HistoryIndex<'_>, violations: &mut Violations) {
    for (part, log) in &facts.logs {
        for span in &log.spans {
            let Some((offset, commit)) = span.marker else { continue };
            for batch in span.batches.iter().filter_map(|&batch_index| log.batches.get(batch_index))
            {
                let txn = batch.apps.first().and_then(|app| facts.apps.get(app)?.txn);
                let Some(known) = txn.and_then(|txn| facts.txns.get(&txn)) else { continue };
                if known.ended == Some((true, OpOutcome::Failed)) && commit {
                    violations.add(8, || {
                        format!(
                            "the commit of transaction {txn:?} was rejected, but there is a \
                             COMMIT marker at {part}-{offset}"
                        )
                    });
                }
                if let Some((decided, OpOutcome::Ok)) = known.ended
                    && decided != commit
                {
                    violations.add(8, || {
                        format!(
                            "transaction {txn:?} was acknowledged as {}, but has the \
                                 opposite marker at {part}-{offset}",
                            if decided { "committed" } else { "aborted" }
                        )
                    });
                }
            }
        }
    }
}
