//! O10: once a new epoch is acknowledged, no later write from the fenced producer is accepted.

use std::collections::BTreeMap;

use super::{HistoryIndex, Violations};
use crate::history::{Event, OpOutcome};

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Violations) {
    let mut fences: BTreeMap<i64, Vec<(u64, i16)>> = BTreeMap::new();
    for entry in &index.history.entries {
        if let Event::Initialized { pid, epoch, .. } = entry.event {
            fences.entry(pid).or_default().push((entry.at_us, epoch));
        }
    }
    for (app, known) in &index.apps {
        if known.txn.is_none() || known.outcome != OpOutcome::Ok {
            continue;
        }
        let fence = fences.get(&known.pid).and_then(|fences| {
            fences.iter().find(|&&(at, epoch)| at < known.sent_us && epoch > known.epoch)
        });
        if let Some((at, epoch)) = fence {
            violations.add(10, || {
                format!(
                    "record {app} from producer {} epoch {} was sent at {} us and accepted, \
                         but epoch {epoch} had fenced that producer at {at} us",
                    known.pid, known.epoch, known.sent_us
                )
            });
        }
    }
}
