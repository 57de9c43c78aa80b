//! Selects the few events of a history that relate to a violation.

use verdict_collections::ChunkSet;

use crate::history::{Event, HistoryEntry, PartitionNumber, TxnNumber};
use crate::oracles::HistoryIndex;

/// The maximum number of crashes and similar events in an explanation.
const MAX_DISRUPTIONS: usize = 3;

/// Something that a violation concerns.
pub(super) enum Subject {
    Record(u64),
    Txn(TxnNumber),
    Offset { part: PartitionNumber, offset: i64 },
    FinalRead(PartitionNumber),
    Events { count: usize, until_us: u64, is_related: Box<dyn Fn(&Event) -> bool> },
}

/// Returns the events of the subjects and the disruptions between them, in the history's order.
pub(super) fn related_events<'h>(
    index: &HistoryIndex<'h>,
    subjects: &[Subject],
) -> Vec<&'h HistoryEntry> {
    let mut selection = Selection { index, positions: ChunkSet::new() };
    for subject in subjects {
        match *subject {
            Subject::Record(app) => selection.add_record(app),
            Subject::Txn(txn) => selection.add_txn(txn),
            Subject::Offset { part, offset } => selection.add_offset(part, offset),
            Subject::FinalRead(part) => {
                let offset = first_offset(index, subjects, part).unwrap_or(i64::MAX);
                selection.add_last(1, |entry| match &entry.event {
                    Event::Fetched(it) => {
                        it.is_final && it.part == part && it.from <= offset.max(it.log_start)
                    }
                    _ => false,
                });
            }
            Subject::Events { count, until_us, ref is_related } => {
                selection.add_last(count, |it| it.at_us <= until_us && is_related(&it.event));
            }
        }
    }
    selection.add_disruptions();
    selection.positions.into_iter().map(|at| &index.history.entries[at]).collect()
}

/// Returns the offset of the first subject that has one in this partition.
fn first_offset(
    index: &HistoryIndex<'_>,
    subjects: &[Subject],
    of: PartitionNumber,
) -> Option<i64> {
    subjects.iter().find_map(|subject| match *subject {
        Subject::Offset { part, offset } if part == of => Some(offset),
        Subject::Record(app) => index.apps.get(&app).filter(|known| known.part == of)?.offset,
        _ => None,
    })
}

/// Returns whether the event can make a broker lose or misread its state.
pub(super) const fn is_disruption(event: &Event) -> bool {
    matches!(
        event,
        Event::Crashed
            | Event::PowerLost { .. }
            | Event::Damaged { .. }
            | Event::Corrupted { .. }
            | Event::ClockJumped
    )
}

struct Selection<'i, 'h> {
    index: &'i HistoryIndex<'h>,
    positions: ChunkSet<usize>,
}

impl Selection<'_, '_> {
    fn add_last(&mut self, count: usize, is_related: impl Fn(&HistoryEntry) -> bool) {
        let entries = self.index.history.entries.iter().enumerate().rev();
        let related = entries.filter(|(_, entry)| is_related(entry)).take(count);
        self.positions.extend(related.map(|(at, _)| at));
    }

    fn add_record(&mut self, record: u64) {
        self.add_last(3, |entry| match entry.event {
            Event::Sent { app, .. } | Event::SendEnded { app, .. } | Event::Derived { app, .. } => {
                app == record
            }
            _ => false,
        });
        if let Some(txn) = self.index.apps.get(&record).and_then(|known| known.txn) {
            self.add_txn(txn);
        }
    }

    fn add_txn(&mut self, number: TxnNumber) {
        self.add_last(4, |entry| match entry.event {
            Event::Begun { txn, .. }
            | Event::EndAsked { txn, .. }
            | Event::Ended { txn, .. }
            | Event::Decided { txn, .. } => txn == number,
            _ => false,
        });
    }

    fn add_offset(&mut self, part: PartitionNumber, offset: i64) {
        let Some(log) = self.index.logs.get(&part) else { return };
        let before = &log.batches[..log.batches.partition_point(|batch| batch.base <= offset)];
        let Some(batch) = before.last().filter(|batch| offset <= batch.last) else { return };
        let of_producer = before.iter().rev().filter(|other| other.pid == batch.pid);
        if let Some(&app) = of_producer.flat_map(|other| other.apps.first()).next() {
            self.add_record(app);
        }
    }

    /// Adds the first disruptions after the first selected event, and the last one before the last
    /// selected event. A violation with one event gets the disruption before it.
    fn add_disruptions(&mut self) {
        let (Some(&first), Some(&last)) = (self.positions.first(), self.positions.last()) else {
            return;
        };
        let entries = &self.index.history.entries;
        let from = if first == last { 0 } else { first };
        let mut between = (from..last).filter(|&at| is_disruption(&entries[at].event));
        self.positions.extend(between.next_back());
        if first < last {
            self.positions.extend(between.take(MAX_DISRUPTIONS - 1));
        }
    }
}
