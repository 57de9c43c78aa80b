//! O2: no record appears twice, either in the final log or across fetches of records that were
//! deleted later.

use std::collections::BTreeMap;

use super::{HistoryIndex, Violations};

pub(super) fn check(facts: &HistoryIndex<'_>, violations: &mut Violations) {
    let mut locations: BTreeMap<u64, (u16, i64)> = BTreeMap::new();
    for (&part, log) in &facts.logs {
        let mut sequences = BTreeMap::new();
        for batch in &log.batches {
            for (at, app) in batch.records() {
                let delta = at - batch.base;
                if let Some((other, before)) = locations.insert(app, (part, at)) {
                    violations.add(2, || {
                        format!(
                            "record {app} is in the log twice, at {other}-{before} and \
                                 {part}-{at}"
                        )
                    });
                }
                if batch.pid < 0 || batch.sequence < 0 {
                    continue;
                }
                let sequence = (i64::from(batch.sequence) + delta) & i64::from(i32::MAX);
                let key = (batch.pid, batch.epoch, sequence);
                if let Some(before) = sequences.insert(key, at) {
                    violations.add(2, || {
                        format!(
                            "producer {} epoch {} sequence {sequence} is in partition \
                                 {part} twice, at offsets {before} and {at}",
                            batch.pid, batch.epoch
                        )
                    });
                }
            }
        }
    }
    check_fetches(facts, violations);
    let mut seen: BTreeMap<u64, i64> = BTreeMap::new();
    for (part, log) in &facts.logs {
        for &(offset, app) in &log.visible {
            if let Some(before) = seen.insert(app, offset) {
                violations.add(2, || {
                    format!(
                        "read_committed returned record {app} twice, at offset {before} and at \
                         {part}-{offset}"
                    )
                });
            }
        }
    }
}

/// Checks that a record is never fetched at two different offsets. Producer state outlives deleted
/// records, so a retry is still deduplicated (KIP-360).
fn check_fetches(index: &HistoryIndex<'_>, violations: &mut Violations) {
    if index.damaged {
        return;
    }
    let mut locations: BTreeMap<u64, (u16, i64)> = BTreeMap::new();
    for (_, fetch) in index.fetches() {
        for (at, app) in fetch.batches.iter().flat_map(crate::history::ObservedBatch::records) {
            let location = (fetch.part, at);
            let (part, before) = *locations.entry(app).or_insert(location);
            if (part, before) != location {
                violations.add(2, || {
                    format!(
                        "record {app} was fetched at both {part}-{before} and {}-{at}",
                        fetch.part
                    )
                });
            }
        }
    }
}
