//! O15: a two-phase commit transaction is visible if and only if the external database committed
//! it.
//!
//! The database's decision is durable before the broker receives it, possibly much later and from
//! another producer instance. Regardless of crashes in between, a transaction that the database
//! committed is fully visible at the end, and one that it aborted or never decided is not visible
//! at all. When InitProducerId keeps a transaction, that transaction must have begun and not yet
//! ended.

use verdict_collections::{ChunkMap, ChunkSet};

use super::{HistoryIndex, Invariant, Oracle, Report, Violations};
use crate::history::{Event, OpOutcome, TxnNumber};

const KEPT_IS_OPEN: Invariant = Invariant::new(
    Oracle::TwoPhaseCommit,
    "InitProducerId keeps only a transaction that has begun and not ended.",
);
const DECIDED_COMMIT_IS_VISIBLE: Invariant = Invariant::new(
    Oracle::TwoPhaseCommit,
    "A transaction that the external database committed is visible in full.",
);
const UNCOMMITTED_IS_HIDDEN: Invariant = Invariant::new(
    Oracle::TwoPhaseCommit,
    "A transaction that the external database did not commit is not visible.",
);

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Violations) {
    let mut decided: ChunkMap<TxnNumber, bool> = ChunkMap::new();
    let mut ended: ChunkMap<TxnNumber, u64> = ChunkMap::new();
    let mut ids: ChunkSet<u32> = ChunkSet::new();
    for entry in index.intact {
        match entry.event {
            Event::Decided { txn, commit } => {
                ids.extend(index.txns.get(&txn).and_then(|known| known.id));
                decided.insert(txn, commit);
            }
            Event::Kept { id, pid, epoch, txn, asked_us } => {
                ids.insert(id);
                let before = |txn| ended.get(&txn).is_some_and(|&at_us| at_us < asked_us);
                if txn.is_none_or(before) {
                    let what = if txn.is_none() { "was never begun" } else { "had already ended" };
                    violations.add(KEPT_IS_OPEN, || {
                        Report::new(format!(
                            "at {} us InitProducerId kept a transaction of producer {pid} \
                             epoch {epoch} that {what}",
                            entry.at_us
                        ))
                        .expected("no transaction is kept")
                        .observed(format!("a transaction that {what}"))
                        .txn(txn)
                        .entry(entry)
                    });
                }
            }
            Event::Ended { txn, outcome: OpOutcome::Ok, .. } => {
                ended.entry(txn).or_insert(entry.at_us);
            }
            _ => {}
        }
    }
    if index.has_logs() && !index.has_destroyed_data() {
        check_final_logs(index, &decided, &ids, violations);
    }
}

/// Checks that the final logs match the decisions of the external databases.
fn check_final_logs(
    index: &HistoryIndex<'_>,
    decided: &ChunkMap<TxnNumber, bool>,
    ids: &ChunkSet<u32>,
    violations: &mut Violations,
) {
    let visible: ChunkSet<u64> =
        index.logs.values().flat_map(|log| log.visible.iter().map(|&(_, app)| app)).collect();
    for (txn, known) in
        index.txns.iter().filter(|(_, of)| of.id.is_some_and(|id| ids.contains(&id)))
    {
        if decided.get(txn) == Some(&true) {
            let missing = known.apps.iter().find(|&&app| {
                !visible.contains(&app)
                    && !is_deleted(index, app)
                    && !index.may_be_compacted(app, None, &index.latest_offsets)
            });
            if let Some(app) = missing {
                violations.add(DECIDED_COMMIT_IS_VISIBLE, || {
                    Report::new(format!(
                        "the external database committed transaction {txn}, but its record \
                         {app} is not visible"
                    ))
                    .expected(format!("read_committed returns record {app}"))
                    .observed("the final read does not return it")
                    .records([*app])
                    .final_read(index.apps[app].part)
                });
            }
        } else if let Some(app) = known.apps.iter().find(|app| visible.contains(app)) {
            let decision = if decided.contains_key(txn) { "aborted" } else { "never decided" };
            violations.add(UNCOMMITTED_IS_HIDDEN, || {
                Report::new(format!(
                    "the external database {decision} transaction {txn}, but its record {app} is \
                     visible"
                ))
                .expected(format!("read_committed does not return record {app}"))
                .observed("the final read returns it")
                .records([*app])
                .final_read(index.apps[app].part)
            });
        }
    }
}

/// Returns whether a record may be below the log start offset.
fn is_deleted(index: &HistoryIndex<'_>, app: u64) -> bool {
    index.apps.get(&app).is_some_and(|record| {
        let start = index.readable_from(record.part);
        record.offset.map_or(start > 0, |offset| offset < start)
    })
}
