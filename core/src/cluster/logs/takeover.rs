//! Takeover: a new leader reads the tails of logs from the journals of the previous leaders. Remote
//! segments are not read or copied.
//!
//! Partitions that are assigned together form one takeover. Takeovers share no state, because a
//! checkpoint that was read before the partitions were given up may reference objects that have
//! since been deleted.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::image::{BucketLogImage, LogStateRef};
use super::journal_reader::{JournalReadTarget, JournalReader};
use super::log_state::LogStateSnapshot;
use crate::cluster::chain::envelope;
use crate::cluster::chain::envelope::ObjectError;
use crate::cluster::metadata::brokers_and_leaders::JournalSpan;
use crate::cluster::{BucketOp, BucketOutcome, Incarnation, Leadership};
use crate::time::Timestamp;
use crate::types::PartitionId;

/// The maximum number of log state objects that are read concurrently.
const IN_FLIGHT_MAX: usize = 32;

/// The purpose of an operation of a takeover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TakeoverOpKind {
    /// A read from an incarnation's journal, in the given round.
    Journal(Incarnation, u32, JournalReadTarget),
    /// A read of a log's state object.
    LogState(Leadership),
}

/// A set of partitions that this broker is taking over.
#[derive(Clone, Debug, Default)]
pub(crate) struct Takeover {
    /// Logs that are waiting for the journals to be read.
    wanted: BTreeMap<Leadership, Vec<JournalSpan>>,
    readers: BTreeMap<Incarnation, JournalReader>,
    /// Logs whose journals have been read.
    read: BTreeMap<Leadership, (Vec<JournalSpan>, BucketLogImage)>,
    /// Logs whose state object is being read.
    reading_state: BTreeMap<Leadership, (Vec<JournalSpan>, BucketLogImage)>,
    complete: Vec<(Leadership, BucketLogImage)>,
}

impl Takeover {
    /// Creates a takeover of the given logs, each with the journal spans that hold it, oldest
    /// first.
    pub(crate) fn new(wanted: BTreeMap<Leadership, Vec<JournalSpan>>) -> Self {
        let mut readers = BTreeMap::new();
        for (Leadership { partition: id, .. }, spans) in &wanted {
            for JournalSpan { incarnation, epoch, end } in spans {
                let reader =
                    readers.entry(*incarnation).or_insert_with(|| JournalReader::new(*incarnation));
                reader.request_log(Leadership::new(*id, *epoch), *end);
            }
        }
        Self { wanted, readers, ..Self::default() }
    }

    pub(crate) fn is_done(&self) -> bool {
        self.wanted.is_empty()
            && self.read.is_empty()
            && self.reading_state.is_empty()
            && self.complete.is_empty()
    }

    /// Keeps only the logs that this broker is still to lead.
    pub(crate) fn retain(&mut self, keeps: impl Fn(Leadership) -> bool) {
        self.wanted.retain(|leadership, _| keeps(*leadership));
        self.read.retain(|leadership, _| keeps(*leadership));
        self.reading_state.retain(|leadership, _| keeps(*leadership));
        self.complete.retain(|(leadership, _)| keeps(*leadership));
        // An incarnation that is no longer needed gets garbage collected, so reading it might never
        // finish.
        let later = self.read.values().chain(self.reading_state.values()).map(|(spans, _)| spans);
        let needed = self.wanted.values().chain(later).flatten();
        self.readers
            .retain(|incarnation, _| needed.clone().any(|span| span.incarnation == *incarnation));
    }

    /// Returns the next operation.
    pub(crate) fn poll_op(&mut self, now: Timestamp) -> Option<(TakeoverOpKind, BucketOp)> {
        for (incarnation, reader) in &mut self.readers {
            if let Some((target, op)) = reader.poll_op(now) {
                return Some((TakeoverOpKind::Journal(*incarnation, reader.round(), target), op));
            }
        }
        if self.readers.values().all(JournalReader::is_read) {
            for (leadership, spans) in core::mem::take(&mut self.wanted) {
                let image = assemble(leadership.partition, &spans, &self.readers);
                self.read.insert(leadership, (spans, image));
            }
        }
        while self.reading_state.len() < IN_FLIGHT_MAX {
            let (leadership, (spans, image)) = self.read.pop_first()?;
            if let Some(LogStateRef { key, position, length }) = image.prefix.log_state_ref.clone()
            {
                self.reading_state.insert(leadership, (spans, image));
                return Some((
                    TakeoverOpKind::LogState(leadership),
                    BucketOp::Read { key, position, length },
                ));
            }
            self.complete.push((leadership, image));
        }
        None
    }

    pub(crate) fn next_timeout(&self) -> Option<Timestamp> {
        self.readers.values().filter_map(JournalReader::next_timeout).min()
    }

    /// Handles the outcome of an operation.
    pub(crate) fn on_result(
        &mut self,
        now: Timestamp,
        kind: TakeoverOpKind,
        outcome: BucketOutcome,
    ) -> Result<(), ObjectError> {
        let leadership = match kind {
            TakeoverOpKind::Journal(incarnation, round, target) => {
                let reader =
                    self.readers.get_mut(&incarnation).filter(|reader| reader.round() == round);
                return reader.map_or(Ok(()), |reader| reader.on_result(now, target, outcome));
            }
            TakeoverOpKind::LogState(leadership) => leadership,
        };
        let Some((spans, mut image)) = self.reading_state.remove(&leadership) else {
            return Ok(());
        };
        if let BucketOutcome::Bytes(bytes) = outcome {
            // In format 1 the log state is appended to a segment without an envelope. Drop the
            // reference, because it would be deleted with that segment.
            let is_bare = image
                .prefix
                .log_state_ref
                .take_if(|log_state_ref| log_state_ref.position > 0)
                .is_some();
            let content = if is_bare { bytes } else { envelope::unpack(&bytes)?.1 };
            image.prefix.log_state = LogStateSnapshot::decode(&content)?;
            self.complete.push((leadership, image));
        } else {
            self.wanted.insert(leadership, spans);
            self.readers.values_mut().for_each(|reader| reader.restart(now));
        }
        Ok(())
    }

    /// Removes and returns the logs that are complete.
    pub(crate) fn take_complete(&mut self) -> Vec<(Leadership, BucketLogImage)> {
        core::mem::take(&mut self.complete)
    }
}

/// Builds a log's image from the newest checkpoint that contains it and all later changes.
fn assemble(
    id: PartitionId,
    spans: &[JournalSpan],
    readers: &BTreeMap<Incarnation, JournalReader>,
) -> BucketLogImage {
    let found = spans.iter().enumerate().rev().find_map(|(at, span)| {
        let image = readers.get(&span.incarnation)?.image(Leadership::new(id, span.epoch))?;
        Some((at, image.clone()))
    });
    let (first, mut image) = found.unwrap_or_default();
    for span in &spans[first..] {
        let reader = readers.get(&span.incarnation);
        for change in
            reader.map_or(&[][..], |reader| reader.changes(Leadership::new(id, span.epoch)))
        {
            image.apply(change);
        }
    }
    image
}
