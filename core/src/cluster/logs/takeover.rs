//! Takeover: a new leader reads the tails of logs from the journals of the previous leaders. Remote
//! segments are not read or copied.
//!
//! A [queue](super::takeover_queue) groups the partitions. Takeovers share no state, because a
//! checkpoint that was read before the partitions were given up may reference objects that have
//! since been deleted.
//!
//! A damaged log does not complete, and does not delay the others. It is read again periodically,
//! so that it completes once the damaged object has been restored.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet};

use super::assembly::AssembledLog;
use super::image::{BucketLogImage, BucketLogImages, LogStateRef};
use super::journal_reader::{JournalReadTarget, JournalReader};
use super::log_state::LogStateSnapshot;
use crate::cluster::bad_reads::{Agreement, BadReads, ReadDigest};
use crate::cluster::chain::envelope::{BucketObjectKind, MISSING, ObjectError};
use crate::cluster::chain::evidence;
use crate::cluster::metadata::brokers_and_leaders::JournalSpan;
use crate::cluster::{BucketOp, BucketOutcome, Incarnation, Leadership};
use crate::damage::{Damage, Impact};
use crate::time::Timestamp;

/// The maximum number of log state objects that are read concurrently.
const IN_FLIGHT_MAX: usize = 32;
/// The maximum number of journals that are read concurrently. Each can take its whole size in memory.
const READERS_MAX: usize = 3;
/// The delays before a damaged log is read again, in ms. The last one repeats.
const RETRY_MS: [u64; 7] = [10, 1_000, 2_000, 4_000, 8_000, 15_000, 30_000];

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
    wanted: ChunkMap<Leadership, Vec<JournalSpan>>,
    readers: ChunkMap<Incarnation, JournalReader>,
    /// Logs whose journals have been read.
    read: ChunkMap<Leadership, (Vec<JournalSpan>, AssembledLog)>,
    /// Logs whose state object is being read.
    reading_state: ChunkMap<Leadership, (Vec<JournalSpan>, AssembledLog)>,
    /// The reads of those objects that returned invalid bytes.
    bad_state_reads: ChunkMap<Leadership, BadReads>,
    complete: Vec<(Leadership, BucketLogImage)>,
    /// The number of failed attempts of each incomplete log.
    failures: ChunkMap<Leadership, usize>,
    /// Logs that have failed again since the last call of `take_damaged`.
    damaged: ChunkMap<Leadership, AssembledLog>,
    /// Damaged objects that no log needs, each with a log whose journal contains it.
    harmless: ChunkMap<String, (Leadership, Damage)>,
}

/// The outcome of [`Takeover::run`].
#[derive(Clone, Debug, Default)]
pub(crate) struct TakeoverOutcome {
    /// Every requested log, whether it is damaged or not.
    pub(crate) logs: ChunkMap<Leadership, AssembledLog>,
    /// Damaged objects that no log needs, each with a log whose journal contains it.
    pub(crate) harmless: Vec<(Leadership, Damage)>,
}

impl Takeover {
    /// Creates a takeover of the given logs, each with the journal spans that hold it, oldest
    /// first.
    pub(crate) fn new(wanted: ChunkMap<Leadership, Vec<JournalSpan>>) -> Self {
        let mut readers = ChunkMap::new();
        for (Leadership { partition: id, .. }, spans) in &wanted {
            for JournalSpan { incarnation, epoch, end } in spans {
                let reader =
                    readers.entry(*incarnation).or_insert_with(|| JournalReader::new(*incarnation));
                reader.request_log(Leadership::new(*id, *epoch), *end);
            }
        }
        Self { wanted, readers, ..Self::default() }
    }

    /// Creates a broker's takeover. The journals are read only for the logs that are not in `handed_over`.
    pub(super) fn for_broker(
        wanted: ChunkMap<Leadership, Vec<JournalSpan>>,
        handed_over: BucketLogImages,
    ) -> Self {
        let mut takeover = Self::new(wanted);
        takeover.readers.values_mut().for_each(|reader| reader.copies = true);
        for (leadership, image) in handed_over {
            let spans = takeover.wanted.remove(&leadership).expect("the log is wanted");
            takeover
                .read
                .insert(leadership, (spans, AssembledLog { image, ..AssembledLog::default() }));
        }
        takeover
    }

    /// Returns whether a log that is not known to be damaged waits for the journals.
    pub(super) fn reads_journals(&self) -> bool {
        self.wanted.keys().any(|log| !self.is_damaged(*log))
    }

    fn readers_max(&self) -> usize {
        if self.wanted.is_empty() { 0 } else { READERS_MAX }
    }

    /// Reads all logs, calling `perform` for one operation at a time and retrying without delay.
    pub(crate) fn run<E>(
        mut self,
        mut perform: impl FnMut(BucketOp) -> Result<BucketOutcome, E>,
    ) -> Result<TakeoverOutcome, E> {
        let mut outcome = TakeoverOutcome::default();
        let mut now = Timestamp::default();
        while !self.is_done() {
            while let Some((kind, op)) = self.poll_op(now) {
                self.on_result(now, kind, perform(op)?);
            }
            for (leadership, image) in self.take_complete() {
                outcome.logs.insert(leadership, AssembledLog { image, ..AssembledLog::default() });
            }
            outcome.logs.extend(self.take_damaged());
            self.retain(|leadership| !outcome.logs.contains_key(&leadership));
            now = self.next_timeout().unwrap_or(now);
        }
        for damage in outcome.logs.values().flat_map(|log| &log.damage) {
            self.harmless.remove(&damage.file);
        }
        outcome.harmless = self.take_harmless();
        Ok(outcome)
    }

    pub(crate) fn is_done(&self) -> bool {
        self.wanted.is_empty()
            && self.read.is_empty()
            && self.reading_state.is_empty()
            && self.complete.is_empty()
    }

    /// Returns whether a log is being read, and is not known to be damaged.
    pub(crate) fn is_reading(&self, log: Leadership) -> bool {
        let is_pending = self.wanted.contains_key(&log)
            || self.read.contains_key(&log)
            || self.reading_state.contains_key(&log);
        is_pending && !self.is_damaged(log)
    }

    /// Returns whether a log has been found damaged and has not completed since.
    pub(crate) fn is_damaged(&self, leadership: Leadership) -> bool {
        self.failures.get(&leadership).is_some_and(|failures| *failures > 1)
    }

    /// Returns whether all remaining logs are damaged, so that the takeover may never finish.
    pub(crate) fn is_blocked(&self) -> bool {
        let mut remaining =
            self.wanted.keys().chain(self.read.keys()).chain(self.reading_state.keys());
        self.complete.is_empty() && remaining.all(|leadership| self.is_damaged(*leadership))
    }

    /// Keeps only the logs that this broker is still to lead.
    pub(crate) fn retain(&mut self, keeps: impl Fn(Leadership) -> bool) {
        self.wanted.retain(|leadership, _| keeps(*leadership));
        self.read.retain(|leadership, _| keeps(*leadership));
        self.reading_state.retain(|leadership, _| keeps(*leadership));
        self.complete.retain(|(leadership, _)| keeps(*leadership));
        self.failures.retain(|leadership, _| keeps(*leadership));
        self.bad_state_reads.retain(|leadership, _| keeps(*leadership));
        // An incarnation that is no longer needed gets garbage collected, so reading it might never
        // finish.
        let later = self.read.values().chain(self.reading_state.values()).map(|(spans, _)| spans);
        let needed: ChunkSet<_> =
            self.wanted.values().chain(later).flatten().map(|span| span.incarnation).collect();
        self.readers.retain(|incarnation, _| needed.contains(incarnation));
    }

    /// Returns the next operation.
    pub(crate) fn poll_op(&mut self, now: Timestamp) -> Option<(TakeoverOpKind, BucketOp)> {
        let readers_max = self.readers_max();
        for (incarnation, reader) in
            self.readers.iter_mut().filter(|(_, it)| !it.is_read()).take(readers_max)
        {
            if let Some((target, op)) = reader.poll_op(now) {
                return Some((TakeoverOpKind::Journal(*incarnation, reader.round(), target), op));
            }
        }
        if !self.wanted.is_empty() && self.readers.values().all(JournalReader::is_read) {
            self.assemble();
        }
        while self.reading_state.len() < IN_FLIGHT_MAX {
            let (leadership, (spans, log)) = self.read.pop_first()?;
            if let Some(LogStateRef { key, position, length }) =
                log.image.prefix.log_state_ref.clone()
            {
                self.reading_state.insert(leadership, (spans, log));
                return Some((
                    TakeoverOpKind::LogState(leadership),
                    BucketOp::Read { key, position, length },
                ));
            }
            self.finish(now, leadership, spans, log);
        }
        None
    }

    fn assemble(&mut self) {
        for (leadership, spans) in core::mem::take(&mut self.wanted) {
            let log = AssembledLog::new(leadership.partition, &spans, &self.readers);
            for damage in spans.iter().flat_map(|span| self.readers[&span.incarnation].damage()) {
                // It is unknown which logs a discarded object had records of.
                let impact = if damage.impact == Impact::Discarded {
                    Impact::Discarded
                } else {
                    Impact::Recovered
                };
                let mut harmless = damage.clone();
                harmless.impact = impact;
                self.harmless.insert(damage.file.clone(), (leadership, harmless));
            }
            self.read.insert(leadership, (spans, log));
        }
        for damage in self.read.values().flat_map(|(_, log)| &log.damage) {
            self.harmless.remove(&damage.file);
        }
    }

    /// Completes a log, or schedules another attempt if it is damaged. The first failure is not
    /// reported, because a LIST that is concurrent with a checkpoint can cause it.
    fn finish(
        &mut self,
        now: Timestamp,
        leadership: Leadership,
        spans: Vec<JournalSpan>,
        log: AssembledLog,
    ) {
        if log.damage.is_empty() {
            self.failures.remove(&leadership);
            return self.complete.push((leadership, log.image));
        }
        let failures = self.failures.entry(leadership).or_default();
        let retry_at = now.after_ms(RETRY_MS[(*failures).min(RETRY_MS.len() - 1)]);
        *failures += 1;
        self.retry_at(retry_at, leadership, spans);
        if self.is_damaged(leadership) {
            self.damaged.insert(leadership, log);
        }
    }

    /// Reads a log again from its journals.
    fn retry_at(&mut self, retry_at: Timestamp, leadership: Leadership, spans: Vec<JournalSpan>) {
        for span in &spans {
            // Another damaged log may already have restarted the reader.
            if let Some(reader) = self.readers.get_mut(&span.incarnation).filter(|it| it.is_read())
            {
                reader.restart_at(retry_at);
            }
        }
        self.wanted.insert(leadership, spans);
    }

    pub(crate) fn next_timeout(&self) -> Option<Timestamp> {
        self.readers
            .values()
            .filter(|it| !it.is_read())
            .take(self.readers_max())
            .filter_map(JournalReader::next_timeout)
            .min()
    }

    /// Handles the outcome of an operation.
    pub(crate) fn on_result(
        &mut self,
        now: Timestamp,
        kind: TakeoverOpKind,
        outcome: BucketOutcome,
    ) {
        match kind {
            TakeoverOpKind::Journal(incarnation, round, target) => {
                let reader = self.readers.get_mut(&incarnation);
                if let Some(reader) = reader.filter(|reader| reader.round() == round) {
                    reader.on_result(now, target, outcome);
                }
            }
            TakeoverOpKind::LogState(leadership) => {
                self.on_log_state(now, leadership, outcome.into_bytes());
            }
        }
    }

    fn on_log_state(&mut self, now: Timestamp, leadership: Leadership, bytes: Option<Bytes>) {
        let Some((spans, mut log)) = self.reading_state.remove(&leadership) else { return };
        let decoded = bytes.as_ref().map(decode_log_state);
        if matches!(decoded, Some(Err(_))) {
            let bad_reads = self.bad_state_reads.entry(leadership).or_default();
            match bad_reads.add(ReadDigest::of(bytes.as_ref())) {
                Agreement::Confirmed => {}
                Agreement::ReadAgain => {
                    self.read.insert(leadership, (spans, log));
                    return;
                }
                Agreement::Unstable => {
                    return self.retry_at(now.after_ms(RETRY_MS[1]), leadership, spans);
                }
            }
        }
        self.bad_state_reads.remove(&leadership);
        match decoded {
            Some(Ok(state)) => log.image.prefix.log_state = state,
            failure => {
                let problem =
                    failure.and_then(Result::err).map_or(MISSING.into(), ObjectError::problem);
                let state_ref =
                    log.image.prefix.log_state_ref.as_ref().expect("the log has a state object");
                log.damage.push(Damage::new(&state_ref.key, problem, Impact::Offline));
                log.is_state_lost = true;
            }
        }
        self.finish(now, leadership, spans, log);
    }

    /// Removes and returns the logs that are complete.
    pub(crate) fn take_complete(&mut self) -> Vec<(Leadership, BucketLogImage)> {
        core::mem::take(&mut self.complete)
    }

    /// Returns the logs whose latest attempt found damage. They remain part of the takeover.
    pub(crate) fn take_damaged(&mut self) -> ChunkMap<Leadership, AssembledLog> {
        core::mem::take(&mut self.damaged)
    }

    /// Removes and returns the damage that affects no log.
    pub(crate) fn take_harmless(&mut self) -> Vec<(Leadership, Damage)> {
        core::mem::take(&mut self.harmless).into_values().collect()
    }
}

fn decode_log_state(bytes: &Bytes) -> Result<LogStateSnapshot, ObjectError> {
    let (_, content) = evidence::unpack_at(bytes, 0, &[BucketObjectKind::LogState])?;
    Ok(LogStateSnapshot::decode(&content)?)
}
