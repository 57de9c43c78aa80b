//! The Java client's filter for read_committed fetches, which decides which records reach the
//! application (`docs/protocol.md` §8.3).

use verdict_collections::ChunkSet;

use super::{BatchKind, ObservedFetch};

/// A record that reached the application.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeliveredRecord {
    /// Its offset.
    pub offset: i64,
    /// Its application id.
    pub app: u64,
}

/// Returns the records of a fetch that the application sees.
///
/// This follows the Java client. The aborted transactions are sorted by first offset. Before each
/// batch, the entries at or below its last offset mark their producers as aborted, and an ABORT
/// marker clears that. Batches of aborted producers and all markers are dropped.
#[must_use]
pub fn deliver(fetch: &ObservedFetch) -> Vec<DeliveredRecord> {
    let mut aborted = fetch.aborted.clone();
    aborted.sort_by_key(|&(_, first)| first);
    let mut aborted = aborted.into_iter().peekable();
    let mut dropping = ChunkSet::new();
    let mut delivered = Vec::new();
    for batch in &fetch.batches {
        if fetch.committed {
            while let Some((pid, _)) = aborted.next_if(|&(_, first)| first <= batch.last) {
                dropping.insert(pid);
            }
            if batch.kind == BatchKind::AbortMarker {
                dropping.remove(&batch.pid);
            }
            if batch.kind == BatchKind::Transactional && dropping.contains(&batch.pid) {
                continue;
            }
        }
        if batch.kind.is_marker() {
            continue;
        }
        for (offset, app) in batch.records() {
            if offset >= fetch.from {
                delivered.push(DeliveredRecord { offset, app });
            }
        }
    }
    delivered
}
