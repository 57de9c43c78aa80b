//! An index over a history, built once and shared by all oracles.

use core::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use verdict_collections::ChunkMap;

use super::{Subject, Tally};
use crate::history::{
    BatchKind, Event, Exemption, History, HistoryEntry, ObservedBatch, ObservedFetch, OpOutcome,
    PartitionNumber, TxnNumber, deliver, is_tombstone, key_of,
};

/// The recorded state of one record.
#[derive(Clone, Debug)]
pub(super) struct RecordInfo {
    pub(super) part: PartitionNumber,
    pub(super) txn: Option<TxnNumber>,
    pub(super) pid: i64,
    pub(super) epoch: i16,
    /// Negative if the client does not reveal it.
    sequence: i32,
    pub(super) sent_us: u64,
    pub(super) outcome: OpOutcome,
    pub(super) offset: Option<i64>,
    /// The offset at which a consumer first fetched it.
    pub(super) fetched_offset: Option<i64>,
}

/// The recorded state of one transaction.
#[derive(Clone, Debug, Default)]
pub(super) struct TxnInfo {
    pub(super) id: Option<u32>,
    /// When the commit was requested, if it was.
    pub(super) commit_asked_us: Option<u64>,
    /// The result of EndTxn: whether it was a commit, and the outcome.
    pub(super) ended: Option<(bool, OpOutcome)>,
    pub(super) apps: Vec<u64>,
    /// Whether its commit was acknowledged or decided, or read_committed returned a record of it.
    pub(super) is_committed: bool,
}

/// The extent of a transaction in one partition's log.
#[derive(Clone, Debug)]
pub(super) struct TxnSpan {
    pub(super) pid: i64,
    pub(super) first: i64,
    /// The marker's offset and whether it is a commit.
    pub(super) marker: Option<(i64, bool)>,
    /// Indexes into the log's batches.
    pub(super) batches: Vec<usize>,
}

/// The final contents of one partition's log.
#[derive(Clone, Debug, Default)]
pub(super) struct FinalLog {
    /// The time of the last fetch of the final read.
    pub(super) read_us: u64,
    pub(super) start: i64,
    pub(super) end: i64,
    pub(super) batches: Vec<ObservedBatch>,
    /// Transactions, by first offset.
    pub(super) spans: Vec<TxnSpan>,
    /// The offset and application id of every record that is visible with read_committed.
    pub(super) visible: Vec<(i64, u64)>,
    /// Whether the final read reached the end, with read_uncommitted and with read_committed.
    reached_end: [bool; 2],
}

impl FinalLog {
    pub(super) fn is_fully_read(&self) -> bool {
        self.reached_end == [true; 2]
    }

    /// Returns the batch with the given base offset.
    pub(super) fn batch_at(&self, base: i64) -> Option<&ObservedBatch> {
        let found = self.batches.binary_search_by_key(&base, |known| known.base);
        found.ok().and_then(|at| self.batches.get(at))
    }
}

/// A period in which a log had an unreadable batch.
#[derive(Clone, Copy, Debug)]
struct Corruption {
    part: Option<PartitionNumber>,
    from_us: u64,
    until_us: u64,
}

/// The history and its indexes.
#[derive(Debug)]
pub struct HistoryIndex<'h> {
    pub(super) history: &'h History,
    pub(super) apps: ChunkMap<u64, RecordInfo>,
    pub(super) txns: ChunkMap<TxnNumber, TxnInfo>,
    pub(super) logs: ChunkMap<PartitionNumber, FinalLog>,
    /// For each partition, the time of each acknowledgement and the highest acknowledged end offset
    /// up to then.
    acknowledged: ChunkMap<PartitionNumber, Vec<(u64, i64)>>,
    first_sequences: ChunkMap<(i64, i16, PartitionNumber), i32>,
    /// The events before data of unknown extent was destroyed.
    pub(super) intact: &'h [HistoryEntry],
    /// The deletion requests and retention settings.
    pub(super) deletions: Vec<&'h HistoryEntry>,
    corruptions: Vec<Corruption>,
    /// One bit for each exemption that an oracle has applied.
    applied: Cell<u64>,
    pub(super) tallies: RefCell<BTreeMap<Subject, Tally>>,
    /// Whether O10 found a record that a producer sent after it had been fenced.
    pub(super) has_zombie_writes: Cell<bool>,
    pub(super) producer_expiration_us: u64,
    id_expiration_us: u64,
    allows_plain_retries: bool,
    pub(super) first_epoch: i16,
    first_clock_jump_us: u64,
    destroyed_us: u64,
    checkpoints_lost: bool,

    /// Whether the offsets in a Fetch response may be older than its records.
    pub(super) bounds_first: bool,
    /// Whether the topic is compacted.
    pub(super) compacted: bool,
    /// Whether tombstones may expire during the run.
    pub(super) tombstones_expire: bool,
    /// Tombstones that were sent, by partition and key.
    pub(super) tombstones: ChunkMap<(PartitionNumber, u64), Vec<u64>>,
    /// The latest offset of each key that is visible with read_committed at the end.
    pub(super) latest_offsets: LatestOffsets,
}

impl<'h> HistoryIndex<'h> {
    /// Indexes a history.
    #[must_use]
    pub fn of(history: &'h History) -> Self {
        let mut index = Self {
            history,
            apps: ChunkMap::new(),
            txns: ChunkMap::new(),
            logs: ChunkMap::new(),
            acknowledged: ChunkMap::new(),
            first_sequences: ChunkMap::new(),
            intact: &history.entries,
            deletions: Vec::new(),
            corruptions: Vec::new(),
            applied: Cell::new(0),
            tallies: RefCell::default(),
            has_zombie_writes: Cell::new(false),
            producer_expiration_us: u64::MAX,
            id_expiration_us: u64::MAX,
            allows_plain_retries: false,
            first_epoch: 0,
            first_clock_jump_us: u64::MAX,
            destroyed_us: u64::MAX,
            checkpoints_lost: false,

            bounds_first: false,
            compacted: false,
            tombstones_expire: false,
            tombstones: ChunkMap::new(),
            latest_offsets: LatestOffsets::default(),
        };
        for entry in &history.entries {
            index.add_event(entry.at_us, &entry.event);
            index.add_harness_event(entry);
        }
        let mut logs = core::mem::take(&mut index.logs);
        if index.exempts(Exemption::DataDestroyed, index.has_destroyed_data()) {
            let count = history.entries.partition_point(|entry| entry.at_us < index.destroyed_us);
            index.intact = &history.entries[..count];
            // The final read may have stopped at the damage.
            logs.retain(|&part, log| log.is_fully_read() && !index.may_be_destroyed(part));
        }
        logs.retain(|part, _| !index.stays_corrupt(*part));
        index.logs = logs;
        for (&part, log) in &mut index.logs {
            log.spans = spans(&log.batches);
            for &(offset, app) in &log.visible {
                index.latest_offsets.add(part, offset, app);
            }
        }
        index
    }

    /// Counts an exemption if it applies, and returns whether it does.
    pub(super) fn exempts(&self, exemption: Exemption, applies: bool) -> bool {
        self.applied.set(self.applied.get() | u64::from(applies) << exemption as u32);
        applies
    }

    /// Counts items that an oracle has judged.
    pub(super) fn count_judged(&self, subject: Subject, count: usize) {
        self.tallies.borrow_mut().entry(subject).or_default().judged += count as u64;
    }

    pub(super) const fn has_destroyed_data(&self) -> bool {
        self.destroyed_us < u64::MAX
    }

    /// Recovery truncates only a corrupt log. Any partition can be affected if that is the log of a
    /// coordinator, or if the history names none.
    fn may_be_destroyed(&self, part: PartitionNumber) -> bool {
        self.corrupt_logs(self.destroyed_us).next().is_none()
            || self.corruptions.iter().any(|it| it.part.is_none_or(|corrupt| corrupt == part))
    }

    /// Returns the logs that had an unreadable batch at this time. `None` is that of another topic.
    pub(super) fn corrupt_logs(&self, at_us: u64) -> impl Iterator<Item = Option<PartitionNumber>> {
        let is_active = move |it: &&Corruption| (it.from_us..=it.until_us).contains(&at_us);
        self.corruptions.iter().filter(is_active).map(|it| it.part)
    }

    /// Returns whether a record may be in the log as a committed record.
    pub(super) fn may_be_committed(&self, app: u64) -> bool {
        let Some(record) = self.apps.get(&app) else { return false };
        let may_commit = |txn: &TxnInfo| {
            let is_aborted = txn.ended == Some((false, OpOutcome::Ok));
            txn.is_committed || (txn.commit_asked_us.is_some() && !is_aborted)
        };
        record.outcome != OpOutcome::Failed
            && record.txn.and_then(|txn| self.txns.get(&txn)).is_none_or(may_commit)
    }

    pub(super) fn has_applied(&self, exemption: Exemption) -> bool {
        self.applied.get() & 1 << exemption as u32 != 0
    }

    /// Returns whether no data of unknown extent had been destroyed at this time.
    pub(super) const fn is_intact_at(&self, at_us: u64) -> bool {
        at_us < self.destroyed_us
    }

    /// Returns whether some log had an unreadable batch at this time.
    pub(super) fn is_corrupt_at(&self, at_us: u64) -> bool {
        self.exempts(Exemption::CorruptLog, self.corrupt_logs(at_us).next().is_some())
    }

    pub(super) fn was_corrupted(&self, part: PartitionNumber) -> bool {
        self.corruptions.iter().any(|it| it.part == Some(part))
    }

    fn stays_corrupt(&self, part: PartitionNumber) -> bool {
        let remains = |it: &Corruption| it.part == Some(part) && it.until_us == u64::MAX;
        self.exempts(Exemption::CorruptLog, self.corruptions.iter().any(remains))
    }

    /// Returns the offset from which the final read must have returned a partition's records.
    pub(super) fn readable_from(&self, part: PartitionNumber) -> i64 {
        match self.logs.get(&part) {
            Some(log) => log.start,
            // The final read does not get past a corrupt log.
            None if self.has_destroyed_data() || self.is_corrupt_at(u64::MAX - 1) => i64::MAX,
            None => 0,
        }
    }

    pub(super) fn may_repeat(&self, app: u64) -> bool {
        self.allows_plain_retries && self.apps.get(&app).is_some_and(|it| it.pid < 0)
    }

    /// Returns whether a transactional id that was last known to change at `since_us` may be gone.
    pub(super) fn id_may_have_expired(&self, since_us: u64, now_us: u64) -> bool {
        // The history does not say how far a clock jumped. No harness moves it by an hour.
        let skew_us = if self.first_clock_jump_us <= now_us { 3_600_000_000 } else { 1_000 };
        let age_us = now_us.saturating_sub(since_us).saturating_add(skew_us);
        self.exempts(Exemption::TransactionalIdExpired, age_us >= self.id_expiration_us)
    }

    /// Returns the fetches, each with the time of its response.
    pub(super) fn fetches(&self) -> impl Iterator<Item = (u64, &'h ObservedFetch)> {
        self.history.entries.iter().filter_map(|entry| match &entry.event {
            Event::Fetched(fetch) => Some((entry.at_us, &**fetch)),
            _ => None,
        })
    }

    /// Returns a lower bound for a partition's end offset, from the acknowledgements before
    /// `before_us`.
    pub(super) fn acknowledged_end_offset(&self, part: PartitionNumber, before_us: u64) -> i64 {
        let ends = self.acknowledged.get(&part).map_or(&[][..], Vec::as_slice);
        let at = ends.partition_point(|&(at_us, _)| at_us < before_us);
        at.checked_sub(1).map_or(0, |at| ends[at].1)
    }

    /// Returns the sequence of the first batch that a producer sent to a partition in an epoch.
    pub(super) fn first_sequence(&self, pid: i64, epoch: i16, part: PartitionNumber) -> i32 {
        self.first_sequences.get(&(pid, epoch, part)).copied().unwrap_or(0)
    }

    /// Returns whether a producer has given up all its records before a batch, and the first was not rejected
    /// for its sequence. The broker may reject the others, because they follow a gap.
    pub(super) fn follows_abandoned_records(
        &self,
        part: PartitionNumber,
        batch: &ObservedBatch,
    ) -> bool {
        let Some(&first) = batch.apps.first() else { return false };
        let earlier = self.apps.range(..first);
        let earlier: Vec<_> = earlier
            .filter(|(_, it)| (it.part, it.pid, it.epoch) == (part, batch.pid, batch.epoch))
            .collect();
        let is_rejected = |app: u64| {
            let mut events = self.history.entries.iter().map(|entry| &entry.event);
            events.any(|it| matches!(it, Event::Refused { batch: Some((of, _)), .. } if *of == app))
        };
        let are_abandoned = earlier.iter().all(|(_, it)| it.outcome == OpOutcome::Failed)
            && earlier.first().is_some_and(|(app, _)| !is_rejected(**app));
        self.exempts(Exemption::AbandonedFirstBatch, are_abandoned)
    }

    /// Returns the record that the producer of `batch` sent to a partition with this sequence.
    pub(super) fn record_with_sequence(
        &self,
        partition: PartitionNumber,
        batch: &ObservedBatch,
        wanted: i32,
    ) -> Option<u64> {
        self.history.entries.iter().find_map(|entry| match entry.event {
            Event::Sent { app, part, pid, epoch, sequence, .. } => ((part, pid, epoch, sequence)
                == (partition, batch.pid, batch.epoch, wanted))
                .then_some(app),
            _ => None,
        })
    }

    /// Returns whether recovery may have truncated a log. Without a checkpoint or a snapshot that
    /// proves otherwise, corruption in the last segment is indistinguishable from a torn write
    /// (`docs/manual/reference/backup-and-recovery.md`).
    pub(super) fn may_be_truncated(&self, part: PartitionNumber, at_us: u64) -> bool {
        !self.is_intact_at(at_us) && self.checkpoints_lost && self.may_be_destroyed(part)
    }

    /// Returns whether a record may have this sequence, which an aborted record has had before.
    pub(super) fn may_reuse_sequence(&self, app: u64, sequence: i64) -> bool {
        let sent = self.apps.get(&app).map(|record| i64::from(record.sequence));
        self.exempts(
            Exemption::ReusedSequence,
            sent.is_some_and(|sent| sent < 0 || sent == sequence),
        )
    }

    /// Returns whether the final logs are available.
    pub(super) fn has_logs(&self) -> bool {
        !self.logs.is_empty()
    }

    fn add_event(&mut self, at_us: u64, event: &Event) {
        match event {
            &Event::Sent { app, part, txn, pid, epoch, sequence } => {
                self.first_sequences.entry((pid, epoch, part)).or_insert(sequence);
                let outcome = OpOutcome::Maybe;
                let known = RecordInfo {
                    part,
                    txn,
                    pid,
                    epoch,
                    sequence,
                    sent_us: at_us,
                    outcome,
                    offset: None,
                    fetched_offset: None,
                };
                self.apps.insert(app, known);
                if is_tombstone(app) {
                    self.tombstones.entry((part, key_of(app))).or_default().push(app);
                }
                if let Some(txn) = txn {
                    self.txns.entry(txn).or_default().apps.push(app);
                }
            }
            &Event::SendEnded { app, outcome, offset } => {
                if let Some(known) = self.apps.get_mut(&app) {
                    (known.outcome, known.offset) = (outcome, offset);
                    if let (OpOutcome::Ok, Some(offset)) = (outcome, offset) {
                        let ends = self.acknowledged.entry(known.part).or_default();
                        let before = ends.last().map_or(0, |&(_, end)| end);
                        ends.push((at_us, before.max(offset + 1)));
                    }
                }
            }
            &Event::Begun { txn, id } => self.txns.entry(txn).or_default().id = Some(id),
            &Event::EndAsked { txn, commit: true } => {
                self.txns.entry(txn).or_default().commit_asked_us.get_or_insert(at_us);
            }
            &Event::Ended { txn, commit, outcome } => {
                let known = self.txns.entry(txn).or_default();
                known.ended = Some((commit, outcome));
                known.is_committed |= commit && outcome == OpOutcome::Ok;
            }
            &Event::Decided { txn, commit } => {
                self.txns.entry(txn).or_default().is_committed |= commit;
            }
            Event::BoundsFirst => self.bounds_first = true,
            &Event::Compacts { tombstones_expire } => {
                self.compacted = true;
                self.tombstones_expire |= tombstones_expire;
            }
            Event::Fetched(fetch) => {
                self.add_fetched_records(fetch);
                if fetch.is_final {
                    self.add_final_fetch(at_us, fetch);
                }
            }
            _ => {}
        }
    }

    fn add_harness_event(&mut self, entry: &'h HistoryEntry) {
        let at_us = entry.at_us;
        match entry.event {
            Event::Damaged { records: true } => self.destroyed_us = self.destroyed_us.min(at_us),
            Event::Damaged { records: false } => self.checkpoints_lost = true,
            Event::Corrupted { part } => {
                self.corruptions.push(Corruption { part, from_us: at_us, until_us: u64::MAX });
            }
            Event::Restored => {
                self.corruptions.iter_mut().for_each(|it| it.until_us = it.until_us.min(at_us));
            }
            Event::DeletionRequested { .. } | Event::Retention { .. } => self.deletions.push(entry),
            Event::ProducerSettings { producer_expiration_ms, id_expiration_ms, first_epoch } => {
                self.producer_expiration_us = producer_expiration_ms.saturating_mul(1_000);
                self.id_expiration_us = id_expiration_ms.saturating_mul(1_000);
                self.first_epoch = first_epoch.max(0);
            }
            Event::ClockJumped => self.first_clock_jump_us = self.first_clock_jump_us.min(at_us),
            Event::Exempted { exemption } => {
                self.allows_plain_retries |= exemption == Exemption::PlainRetry;
                self.exempts(exemption, true);
            }
            _ => {}
        }
    }

    fn add_fetched_records(&mut self, fetch: &ObservedFetch) {
        for (offset, app) in fetch.batches.iter().flat_map(ObservedBatch::records) {
            if let Some(record) = self.apps.get_mut(&app) {
                record.fetched_offset.get_or_insert(offset);
            }
        }
        if fetch.committed {
            for txn in deliver(fetch).iter().filter_map(|seen| self.apps.get(&seen.app)?.txn) {
                self.txns.entry(txn).or_default().is_committed = true;
            }
        }
    }

    fn add_final_fetch(&mut self, at_us: u64, fetch: &ObservedFetch) {
        let log = self.logs.entry(fetch.part).or_default();
        log.read_us = log.read_us.max(at_us);
        let next = fetch.batches.last().map_or(fetch.from, |batch| batch.last.saturating_add(1));
        log.reached_end[usize::from(fetch.committed)] |= next >= fetch.high_watermark;
        if fetch.committed {
            log.visible.extend(deliver(fetch).iter().map(|seen| (seen.offset, seen.app)));
        } else {
            log.start = fetch.log_start;
            log.end = log.end.max(fetch.high_watermark);
            if log.batches.last().is_some_and(|known| known.last + 1 < fetch.from) {
                // Records were deleted during the read, and the consumer restarted at the new log
                // start offset.
                log.batches.clear();
            }
            let known = log.batches.last().map_or(i64::MIN, |batch| batch.last);
            log.batches.extend(fetch.batches.iter().filter(|batch| batch.base > known).cloned());
        }
    }
}

/// Returns the transactions in a log. Each extends from a producer's first transactional batch to
/// its next marker.
fn spans(batches: &[ObservedBatch]) -> Vec<TxnSpan> {
    let mut spans: Vec<TxnSpan> = Vec::new();
    let mut open: ChunkMap<i64, usize> = ChunkMap::new();
    for (batch_index, batch) in batches.iter().enumerate() {
        match batch.kind {
            BatchKind::Plain => {}
            // Compaction emptied this batch. It may belong to an aborted transaction whose marker
            // was removed.
            BatchKind::Transactional if batch.apps.is_empty() => {}
            BatchKind::Transactional => {
                let at = *open.entry(batch.pid).or_insert_with(|| {
                    let pid = batch.pid;
                    let first = batch.base;
                    spans.push(TxnSpan { pid, first, marker: None, batches: Vec::new() });
                    spans.len() - 1
                });
                spans[at].batches.push(batch_index);
            }
            BatchKind::CommitMarker | BatchKind::AbortMarker => {
                if let Some(at) = open.remove(&batch.pid) {
                    spans[at].marker = Some((batch.base, batch.kind == BatchKind::CommitMarker));
                }
            }
        }
    }
    spans
}

/// The offset of the latest existing record for each partition and key.
#[derive(Clone, Debug, Default)]
pub(super) struct LatestOffsets(pub(super) ChunkMap<(PartitionNumber, u64), i64>);

impl LatestOffsets {
    /// Adds an existing record.
    pub(super) fn add(&mut self, part: PartitionNumber, offset: i64, app: u64) {
        let newest = self.0.entry((part, key_of(app))).or_insert(offset);
        *newest = (*newest).max(offset);
    }

    /// Builds the map from the batches of one partition.
    pub(super) fn of(
        index: &HistoryIndex<'_>,
        part: PartitionNumber,
        batches: &[ObservedBatch],
    ) -> Self {
        let mut newest = Self::default();
        for (offset, app) in batches.iter().flat_map(ObservedBatch::records) {
            if index.may_be_committed(app) {
                newest.add(part, offset, app);
            }
        }
        newest
    }
}
