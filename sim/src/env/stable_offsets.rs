//! Checks that OffsetFetch with `require_stable` fails while a transactional offset is pending
//! (KIP-447). The history does not record that flag, so the oracles cannot check it.

use verdict_collections::ChunkMap;

use super::Env;
use crate::history::{Event, HistoryEntry, OpOutcome, PartitionNumber, TxnNumber};

/// A successful OffsetFetch with `require_stable`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StableRead {
    pub(crate) group: u16,
    pub(crate) part: PartitionNumber,
    pub(crate) sent_us: u64,
    pub(crate) received_us: u64,
}

/// A transactional offset that the coordinator has acknowledged.
#[derive(Clone, Copy, Debug)]
struct PendingOffset {
    group: u16,
    part: PartitionNumber,
    offset: i64,
    txn: TxnNumber,
    since_us: u64,
}

/// Describes a read that succeeded although an offset was pending for its whole duration. Only a
/// transaction that later committed is known to have been open until its client ended it.
fn find_unstable_read(history: &[HistoryEntry], reads: &[StableRead]) -> Option<String> {
    let (mut requested, mut pending) = (ChunkMap::new(), Vec::new());
    let (mut ends_us, mut committed) = (ChunkMap::new(), ChunkMap::new());
    for &HistoryEntry { at_us, client, ref event } in history {
        match *event {
            Event::Damaged { .. } | Event::PowerLost { .. } => return None,
            Event::OffsetAsked { group, part, offset, txn, .. } => {
                requested.insert((client, group, part, offset), txn);
            }
            Event::OffsetEnded { group, part, offset, outcome: OpOutcome::Ok } => {
                let txn = requested.remove(&(client, group, part, offset)).flatten();
                pending.extend(txn.map(|txn| PendingOffset {
                    group,
                    part,
                    offset,
                    txn,
                    since_us: at_us,
                }));
            }
            Event::EndAsked { txn, .. } => _ = ends_us.entry(txn).or_insert(at_us),
            Event::Ended { txn, commit: true, outcome: OpOutcome::Ok } => {
                committed.extend(ends_us.get(&txn).map(|end_us| (txn, *end_us)));
            }
            _ => {}
        }
    }
    pending.into_iter().find_map(|PendingOffset { group, part, offset, txn, since_us }| {
        let until_us = *committed.get(&txn)?;
        let read = reads.iter().find(|read| {
            (read.group, read.part) == (group, part) && since_us < read.sent_us && read.received_us < until_us
        })?;
        Some(format!(
            "offsets: expected UNSTABLE_OFFSET_COMMIT for group {group} partition {part} at {} us, \
             because offset {offset} of transaction {txn} was pending from {since_us} to {until_us} us",
            read.received_us
        ))
    })
}

impl Env {
    /// Checks the stable reads of the run.
    pub(crate) fn check_stable_reads(&mut self) {
        if !self.stable_reads.is_empty()
            && let Some(what) = find_unstable_read(&self.history.entries, &self.stable_reads)
        {
            self.note(0, Event::Misanswered { what });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether a read is rejected, given an offset that is pending from 20 to 30 us.
    fn is_rejected(sent_us: u64, received_us: u64, commit: bool) -> bool {
        let (group, part, offset, txn, outcome) = (0, 0, 7, 1, OpOutcome::Ok);
        let events = [
            (10, Event::OffsetAsked { group, part, offset, txn: Some(txn), owner: None }),
            (20, Event::OffsetEnded { group, part, offset, outcome }),
            (30, Event::EndAsked { txn, commit }),
            (40, Event::Ended { txn, commit, outcome }),
        ];
        let history = events.map(|(at_us, event)| HistoryEntry { at_us, client: 1, event });
        find_unstable_read(&history, &[StableRead { group, part, sent_us, received_us }]).is_some()
    }

    #[test]
    fn stable_read_of_a_pending_offset_is_a_violation() {
        assert!(is_rejected(21, 29, true));
    }

    #[test]
    fn read_is_allowed_if_the_offset_may_not_have_been_pending() {
        assert!(
            !is_rejected(19, 29, true) && !is_rejected(21, 31, true) && !is_rejected(21, 29, false)
        );
    }
}
