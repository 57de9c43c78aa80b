//! Decides when a broker reads the logs that are assigned to it, so that they fit into its memory.
//!
//! A log that a live broker has handed over is read from its [handover object](super::handover_object).
//! The others are grouped by the journal that holds them, and each takeover gets about as much as one
//! journal can hold. Further takeovers wait until a checkpoint has flushed those records.

use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::ChunkMap;

use super::handover_object;
use super::image::BucketLogImages;
use super::takeover::Takeover;
use crate::cluster::keys::SharedObjectId;
use crate::cluster::metadata::brokers_and_leaders::{ClusterMetadata, JournalSpan};
use crate::cluster::{Incarnation, Leadership, NodeId};
use crate::mark;
use crate::time::Timestamp;

/// The maximum number of takeovers that read journals at the same time.
const TAKEOVERS_MAX: usize = 2;
const HANDOVER_READS_MAX: usize = 8;
/// The share of a takeover that gets all logs of one journal.
const WHOLE_JOURNAL: usize = 1_000;

type Logs = ChunkMap<Leadership, Vec<JournalSpan>>;

/// The logs whose takeover has not begun.
#[derive(Clone, Debug, Default)]
pub(crate) struct TakeoverQueue {
    handed_over: ChunkMap<SharedObjectId, Logs>,
    /// The handover objects that are being read, each with its deadline.
    reading: ChunkMap<SharedObjectId, Timestamp>,
    /// The other logs, by the first of their journals.
    by_journal: ChunkMap<Incarnation, Logs>,
}

impl TakeoverQueue {
    pub(crate) fn is_empty(&self) -> bool {
        self.handed_over.is_empty() && self.by_journal.is_empty()
    }

    pub(crate) fn contains(&self, log: Leadership) -> bool {
        self.handed_over
            .values()
            .chain(self.by_journal.values())
            .any(|logs| logs.contains_key(&log))
    }

    pub(crate) fn push(&mut self, logs: Logs, own: NodeId, state: &ClusterMetadata) {
        for (log, spans) in logs {
            let last = spans.last().expect("a new log needs no takeover");
            if state.is_live(last.incarnation) {
                self.handed_over
                    .entry(handover_object::id(last.incarnation, last.end, own))
                    .or_default()
                    .insert(log, spans);
            } else {
                self.push_by_journal(log, spans);
            }
        }
    }

    fn push_by_journal(&mut self, log: Leadership, spans: Vec<JournalSpan>) {
        self.by_journal.entry(spans[0].incarnation).or_default().insert(log, spans);
    }

    /// Keeps only the logs that this broker is still to lead.
    pub(crate) fn retain_current(&mut self, state: &ClusterMetadata) {
        let has_current = |logs: &mut Logs| {
            logs.retain(|log, _| state.is_current(*log));
            !logs.is_empty()
        };
        self.handed_over.retain(|_, logs| has_current(logs));
        self.by_journal.retain(|_, logs| has_current(logs));
    }

    /// Returns the next handover object to read.
    pub(crate) fn poll_handover(&mut self, deadline: Timestamp) -> Option<SharedObjectId> {
        if self.reading.len() >= HANDOVER_READS_MAX {
            return None;
        }
        let id = *self.handed_over.keys().find(|id| !self.reading.contains_key(*id))?;
        self.reading.insert(id, deadline);
        Some(id)
    }

    pub(crate) fn next_timeout(&self) -> Option<Timestamp> {
        self.reading.values().min().copied()
    }

    /// Gives up on a handover object whose deadline has passed, and returns it. The journal may be in another bucket, which still works.
    pub(crate) fn poll_expired(&mut self, now: Timestamp) -> Option<SharedObjectId> {
        let id = *self.reading.iter().find(|(_, deadline)| **deadline <= now)?.0;
        self.reading.remove(&id);
        for (log, spans) in self.handed_over.remove(&id).unwrap_or_default() {
            self.push_by_journal(log, spans);
        }
        Some(id)
    }

    /// Returns the takeover of the logs in a handover object. Those that it lacks wait for their journals.
    pub(crate) fn on_handover_read(
        &mut self,
        id: SharedObjectId,
        object: Option<Bytes>,
    ) -> Takeover {
        self.reading.remove(&id);
        let mut stored = object.and_then(|it| handover_object::decode(id, &it)).unwrap_or_default();
        let mut found = Logs::new();
        let mut images = BucketLogImages::new();
        for (log, spans) in self.handed_over.remove(&id).unwrap_or_default() {
            match spans
                .last()
                .and_then(|last| stored.remove(&Leadership::new(log.partition, last.epoch)))
            {
                Some(image) => {
                    mark!(HandoverObjectRead);
                    images.insert(log, image);
                    found.insert(log, spans);
                }
                None => self.push_by_journal(log, spans),
            }
        }
        Takeover::for_broker(found, images)
    }

    /// Returns the next takeover that reads journals. With `leaves_ended`, the logs of ended incarnations stay in the queue.
    pub(crate) fn poll_takeover(
        &mut self,
        running: &ChunkMap<u64, Takeover>,
        leaves_ended: bool,
        state: &ClusterMetadata,
    ) -> Option<Takeover> {
        if running.values().filter(|it| it.reads_journals()).count() >= TAKEOVERS_MAX {
            return None;
        }
        let journals: Vec<_> = self
            .by_journal
            .keys()
            .copied()
            .filter(|it| !leaves_ended || state.journal_end(*it).is_none())
            .collect();
        let sizes = if journals.len() > 1 { logs_per_journal(state) } else { ChunkMap::new() };
        let mut wanted = Logs::new();
        let mut share = 0;
        for journal in journals {
            share += self.by_journal[&journal].len() * WHOLE_JOURNAL
                / sizes.get(&journal).copied().unwrap_or(1);
            if share > WHOLE_JOURNAL && !wanted.is_empty() {
                break;
            }
            wanted.extend(self.by_journal.remove(&journal).unwrap_or_default());
        }
        (!wanted.is_empty()).then(|| Takeover::for_broker(wanted, BucketLogImages::new()))
    }
}

/// Returns the number of logs that begin in each journal.
fn logs_per_journal(state: &ClusterMetadata) -> ChunkMap<Incarnation, usize> {
    let mut counts = ChunkMap::new();
    for placement in state.partitions().values() {
        let leader = || Some(state.members().get(&placement.leader?)?.incarnation);
        if let Some(journal) =
            placement.previous_spans.first().map(|span| span.incarnation).or_else(leader)
        {
            *counts.entry(journal).or_default() += 1;
        }
    }
    counts
}
