//! Recovery of one log. Whatever its origin, the log is first described by a checkpoint entry (an
//! image) and then recovered by the same steps: its files are truncated to the image, its indexes
//! and snapshot are validated or rebuilt, and the journal's tail is appended.
//!
//! Files that no checkpoint describes are validated in [`super::without_checkpoint`].

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::{ChunkSet, IndirectSort};

use super::direct_writes;
use super::direct_writes::LogSuffix;
use super::log_damage::{InspectionScope, LogFindings};
use super::plan::{LogOrigin, LogRecoveryPlan};
use super::recovered::{BatchSummary, RecoveredLog};
use super::resumable_step::{StepInterrupt, StepResults};
use super::scan_dir::{GapPolicy, JournalBatches, ScannedLog};
use super::scanned_batches::AppliedBatches;
use super::segments::{finish_interrupted_cleaning, live_segments, load_segment, restore};
use crate::batch::BatchHeader;
use crate::config::StoreConfig;
use crate::damage::Damage;
use crate::files::{self, LogFileKind};
use crate::inspection::SegmentInspection;
use crate::io::{FileOp, FilePath};
use crate::journal::frame::JournalEntry;
use crate::log::block::{BatchDecodeError, LogBatch};
use crate::log::segment::Segment;
use crate::log::{Log, LogDirState};
use crate::mark;
use crate::types::{Offset, PartitionId};

pub(super) const REFERENCED_BATCH_MISSING: &str =
    "a batch that the journal references is missing from its segment";

/// The result of recovering a log.
#[derive(Clone, Debug)]
pub(crate) struct LogRecoveryResult {
    /// The log before the journal's tail is replayed, or `None` if it is unusable.
    pub(crate) log: Option<Log>,
    /// The state to report to the node, before the journal's tail is replayed.
    pub(crate) recovered: RecoveredLog,
    pub(crate) entries: Vec<JournalEntry>,
    /// The corruption that keeps the log offline, if any.
    pub(crate) corruption: Option<String>,
    pub(crate) reports: Vec<Damage>,
    /// Whether the next checkpoint has to write its files.
    pub(crate) changed: bool,
}

/// The steps that recover one log, in their order.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum LogRecoveryStep {
    /// Completing an interrupted compaction, which decides which segments exist, and removing the
    /// files that are newer than the checkpoint.
    Open,
    /// Checking the size and the indexes of a segment against the checkpoint.
    Segment(usize),
    Inspect {
        inspection: Box<SegmentInspection>,
        segment: usize,
        scope: InspectionScope,
    },
    /// Rewriting the journal's batches that precede the referenced batches to their segment.
    RewriteSuffix,
    /// Loading the producer snapshot. It precedes the scan, which must start at the first batch if
    /// the snapshot cannot be trusted.
    Snapshot,
    Scan {
        segment: usize,
        position: u64,
        need: u64,
    },
    /// Cutting off a torn end, before the journal's batches are appended after it.
    Truncate {
        segment: usize,
        position: u64,
    },
    End,
}

/// The recovery state of one log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct LogRecovery {
    pub(super) plan: LogRecoveryPlan,
    pub(super) dir: String,
    pub(super) step: LogRecoveryStep,
    pub(super) log: Log,
    /// The required size of each segment. Without a checkpoint, the file lengths.
    pub(super) sizes: Vec<u64>,
    /// Whether the snapshot and the transaction indexes can be trusted.
    pub(super) trusted: bool,
    pub(super) needs_scan: bool,
    pub(super) findings: LogFindings,
    snapshot: Option<(Offset, Bytes)>,
    pub(super) tail: Vec<BatchSummary>,
    /// The length above which a scan applies the batches in `tail`.
    pub(super) tail_batches_max: usize,
    pub(super) applied: Option<Box<AppliedBatches>>,
    pub(super) corruption: Option<String>,
    /// The offset range of the log's batches in the journal.
    pub(super) journal: Option<(Offset, Offset)>,
    /// The scan found a batch of a failed turn with more data after it, so the log must not be
    /// truncated.
    pub(super) is_ambiguous: bool,
    /// The log's batches in the journal, whether stored or referenced.
    appended: JournalBatches,
    /// The whole log is in the journal, so its directory is wiped.
    is_wiped: bool,
    /// The batches in the segment files after the end of the image.
    pub(super) suffix: LogSuffix,
    /// The image's log end offset, excluding those batches.
    pub(super) image_end: Offset,
    /// The file names in the log's directory.
    names: ChunkSet<String>,
}

impl LogRecovery {
    pub(crate) fn new(mut plan: LogRecoveryPlan, tail_batches_max: usize) -> Self {
        let image = &mut plan.image;
        let mut log = Log::new(plan.id, plan.topic.clone(), image.segment_bytes);
        let image_end = image.log_end;
        log.durable.end = image_end;
        if plan.origin != LogOrigin::Files {
            log.durable.base = image.segments.last().map(|segment| segment.base);
        }
        let mut suffix = LogSuffix::default();
        let has_references = !plan.references.blocks.is_empty();
        let is_new = plan.origin == LogOrigin::Journal;
        if is_new && has_references {
            mark!(RecoveryPlacedSinceCreated);
        }
        if plan.origin != LogOrigin::Files {
            match LogSuffix::of(image, &plan.entries, core::mem::take(&mut plan.references.blocks))
            {
                Some(found) => suffix = found,
                None => plan.references.is_corrupt = true,
            }
        }
        if let Some(end) = suffix.end() {
            mark!(RecoveryPlaced);
            suffix.extend(&mut image.segments);
            image.log_end = end;
            log.durable.direct_write_end = end;
        }
        log.log_start = image.log_start;
        log.log_end = image.log_end;
        log.cleaned.end = image.clean_end;
        log.cleaned.holes_end = image.cleaned_to;
        log.durable.leader_epochs.clone_from(&image.leader_epochs);
        Self {
            dir: files::dir_name(&plan.topic),
            step: LogRecoveryStep::Open,
            log,
            sizes: Vec::new(),
            trusted: plan.origin != LogOrigin::Files && !image.offline,
            needs_scan: false,
            findings: LogFindings::default(),
            snapshot: None,
            tail: Vec::new(),
            tail_batches_max,
            applied: None,
            corruption: plan.references.is_corrupt.then(|| String::from(REFERENCED_BATCH_MISSING)),
            journal: journal_range(&plan.entries),
            names: ChunkSet::new(),
            is_ambiguous: false,
            appended: JournalBatches::of(&plan.entries),
            is_wiped: is_new && !has_references,
            suffix,
            image_end,
            plan,
        }
    }

    /// Runs one step. Returns the result if it was the last.
    pub(crate) fn step(
        &mut self,
        steps: &mut StepResults,
        config: &StoreConfig,
    ) -> Result<Option<LogRecoveryResult>, StepInterrupt> {
        match self.step {
            LogRecoveryStep::Open if self.is_wiped => {
                let dir = FilePath::from(self.dir.as_str());
                steps.run(|steps| steps.perform(FileOp::RemoveFolder { folder: dir }))?;
                self.step = LogRecoveryStep::End;
            }
            LogRecoveryStep::Open => self.open(steps)?,
            LogRecoveryStep::Segment(at) => self.load_segment(steps, at, config)?,
            LogRecoveryStep::Inspect { .. } => self.inspect(steps)?,
            LogRecoveryStep::RewriteSuffix => self.rewrite_suffix(steps)?,
            LogRecoveryStep::Snapshot => self.load_snapshot(steps, config.index_interval_bytes)?,
            LogRecoveryStep::Scan { segment, position, need } => {
                self.shorten_tail(steps)?;
                self.scan(steps, config, segment, position, need)?;
            }
            LogRecoveryStep::Truncate { segment, position } => {
                self.truncate(steps, segment, position)?;
            }
            LogRecoveryStep::End => {
                let newest_snapshot = steps.run(|steps| {
                    self.remove_replaced_segments(steps)?;
                    self.read_untrusted_snapshot(steps)
                })?;
                // The journal may have the only record of the deletion, and moves into the result.
                let may_lack_producers = self.may_lack_producers();
                let mut result = self.end();
                if may_lack_producers {
                    self.restore_producers(&mut result, newest_snapshot);
                }
                self.add_applied_batches(&mut result);
                return Ok(Some(result));
            }
        }
        Ok(None)
    }

    /// Lists the directory, removes the files that the image does not include, and finds the
    /// segments.
    fn open(&mut self, steps: &mut StepResults) -> Result<(), StepInterrupt> {
        let (origin, start) = (self.plan.origin, self.start_offset());
        let is_from_files = origin == LogOrigin::Files;
        let images = match origin {
            LogOrigin::Files => Vec::new(),
            _ => live_segments(&self.plan.image, &self.suffix, start),
        };
        let end = if is_from_files { Offset::MAX } else { self.image_end };
        let (dir, journal) = (self.dir.as_str(), self.journal_begins());
        let referred = self.referenced_end();
        let last_base = images.last().map_or(Offset::MAX, |image| image.base);
        let (names, snapshots, found, removed_bytes) = steps.run(|steps| {
            let mut removed_bytes = 0;
            let mut bases = Vec::new();
            let mut snapshots = Vec::new();
            if origin == LogOrigin::Journal {
                direct_writes::remove_all_but_segments(steps, dir, &images)?;
            }
            let names = finish_interrupted_cleaning(steps, dir, &images)?;
            for name in &names {
                let Some((kind, offset)) = LogFileKind::parse(name) else { continue };
                let is_known = match kind {
                    LogFileKind::Snapshot => offset <= end,
                    // A crash can leave the indexes of a segment that was removed.
                    _ if is_from_files => names.contains(LogFileKind::Log.path(dir, offset).name()),
                    _ => images.iter().any(|image| image.base == offset),
                };
                if !is_known && kind == LogFileKind::Log && offset > last_base {
                    removed_bytes += steps.length(&kind.path(dir, offset))?.unwrap_or(0);
                }
                if !is_known {
                    steps.perform(FileOp::Remove { path: kind.path(dir, offset) })?;
                } else if kind == LogFileKind::Snapshot {
                    snapshots.push(offset);
                } else if kind == LogFileKind::Log {
                    bases.push(offset);
                }
            }
            let found = is_from_files
                .then(|| ScannedLog::read(steps, dir, bases, start, journal, referred))
                .transpose()?;
            Ok((names, snapshots, found, removed_bytes))
        })?;
        self.findings.removed_bytes = removed_bytes;
        self.set_names(names);
        self.log.durable.snapshots = snapshots;
        self.log.durable.snapshots.order_by(Ord::cmp);
        self.log.dir.state = match origin {
            LogOrigin::Journal => LogDirState::Bare,
            // Without a checkpoint, none of the log's files is known to be durable.
            LogOrigin::Checkpoint | LogOrigin::Files => {
                LogDirState::Present { durable: !is_from_files }
            }
        };
        if self.names.contains(files::LOG_START) {
            self.log.durable.log_start = self.log.log_start;
        }
        if let Some(found) = found {
            self.init_from_scan(found);
            self.begin_scan();
            return Ok(());
        }
        let suffix = &self.suffix;
        self.sizes = images.iter().map(|image| suffix.size_of(image.base, image.size)).collect();
        self.log.segments = Vec::new();
        self.plan.image.segments = images;
        self.step = LogRecoveryStep::Segment(0);
        Ok(())
    }

    /// Records the files of the log's directory, and what their presence says about the log.
    fn set_names(&mut self, names: ChunkSet<String>) {
        self.findings.is_not_imported = names.contains(files::NOT_IMPORTED);
        if self.findings.is_not_imported {
            let reason = "the log's records are in a directory that was not imported";
            self.corruption.get_or_insert_with(|| String::from(reason));
        }
        self.findings.lacks_partition_metadata =
            self.plan.origin == LogOrigin::Checkpoint && !names.contains(files::PARTITION_METADATA);
        self.names = names;
    }

    /// Returns the base offset of the log's first batch in the journal. From there on, the journal
    /// has everything that a crash may have removed from the segments.
    pub(super) fn journal_begins(&self) -> Option<Offset> {
        self.journal.map(|(begin, _)| begin)
    }

    /// Returns the policy for offset gaps in this log.
    fn gap_policy(&self) -> GapPolicy {
        let known = self.plan.origin != LogOrigin::Files;
        GapPolicy { known, cleaned_to: self.log.cleaned.holes_end, journal: self.journal }
    }

    /// Returns the log start offset after the journal's tail has been replayed.
    pub(super) fn start_offset(&self) -> Offset {
        journal_log_start(&self.plan.entries).max(self.plan.image.log_start)
    }

    fn load_segment(
        &mut self,
        steps: &mut StepResults,
        at: usize,
        config: &StoreConfig,
    ) -> Result<(), StepInterrupt> {
        let Some(image) = self.plan.image.segments.get(at).copied() else {
            self.step = LogRecoveryStep::RewriteSuffix;
            return Ok(());
        };
        let dir = self.dir.as_str();
        let names = &self.names;
        let kept = self.sizes[at];
        let loaded = steps.run(|steps| load_segment(steps, dir, names, &image, kept))?;
        self.findings.removed_bytes += loaded.length.saturating_sub(kept);
        self.findings.lacks_indexes = !loaded.indexed;
        self.trusted &= loaded.txn_good;
        self.log.segments.push(loaded.segment);
        if !loaded.txn_good {
            self.report_rebuilt(&LogFileKind::TxnIndex.path(&self.dir, image.base));
        }
        // The metadata log is small and irreplaceable, so it is compared with its copy.
        let has_copy = self.plan.id == PartitionId::METADATA && image.size > 0;
        if loaded.length < image.size || has_copy {
            self.begin_inspection(at, InspectionScope::Checkpointed, config);
        } else if let Some(scope) = self.part_in_journal(at) {
            self.begin_inspection(at, scope, config);
        } else {
            self.segment_loaded(at);
        }
        Ok(())
    }

    fn rewrite_suffix(&mut self, steps: &mut StepResults) -> Result<(), StepInterrupt> {
        steps.run(|steps| {
            if self.corruption.is_none() {
                self.suffix.write(steps, &self.dir, &self.plan.image.segments)?;
            }
            self.complete_directory(steps)
        })?;
        self.report_directory();
        self.step = LogRecoveryStep::Snapshot;
        Ok(())
    }

    /// Indexes the batches after the end of the image. Not needed if the whole log is scanned.
    fn index_suffix(&mut self, interval: u32) {
        for (base, size, summary) in self.suffix.batches() {
            // The segment may have been deleted, if it is entirely below the log start offset.
            if let Some(at) = self.log.index_of(base) {
                self.log.segments[at].add(&summary.header, size, interval);
            }
            self.tail.push(summary.clone());
        }
        let count = self.log.segments.len();
        for (at, segment) in self.log.segments.iter_mut().enumerate() {
            segment.written = segment.size;
            // This includes a segment that has not grown, because the new batches may begin in the
            // next one.
            if at + 1 < count && !self.suffix.is_empty() {
                segment.index_time();
            }
        }
    }

    fn load_snapshot(
        &mut self,
        steps: &mut StepResults,
        interval: u32,
    ) -> Result<(), StepInterrupt> {
        let image = &self.plan.image;
        let empty = image.segments.iter().all(|known| known.size == 0);
        if let Some(image) = image.snapshot {
            let path = LogFileKind::Snapshot.path(&self.dir, image.offset);
            let length = image.file.length;
            let bytes = steps.run(|steps| {
                // Read one extra byte to detect changes that no checkpoint has completed.
                let is_valid = |bytes: &Bytes| image.file.matching(bytes).is_some();
                let bytes = steps.read_valid(&path, 0, length.saturating_add(1), is_valid)?;
                if bytes.len() > length as usize && image.file.matching(&bytes).is_some() {
                    steps
                        .perform(FileOp::Truncate { path: path.clone(), length: length.into() })?;
                }
                Ok(bytes)
            })?;
            match image.file.matching(&bytes) {
                // A snapshot at a lower offset has been extended.
                Some(_) if image.offset <= self.image_end => {
                    self.log.durable.snapshot = Some(image);
                    self.log.durable.snapshot_end = self.image_end;
                    self.snapshot = Some((self.image_end, bytes.slice(..length as usize)));
                }
                None if image.offset == self.image_end
                    && crate::partition::snapshot::is_shrunk(&bytes, length) =>
                {
                    // The rename may not be durable yet, so the next checkpoint repeats it.
                    self.log.durable.snapshot = Some(image);
                    self.log.durable.snapshot_end = self.image_end;
                    self.log.durable.wanted_snapshot_version += 1;
                    self.snapshot = Some((self.image_end, bytes));
                }
                found => {
                    mark!(RecoverySnapshotIgnored);
                    if found.is_none() {
                        self.report_rebuilt(&path);
                        // Even a log without batches has had producers.
                        self.trusted = false;
                    }
                }
            }
        }
        self.trusted &= self.snapshot.is_some() || empty;
        if self.corruption.is_some() {
            self.step = LogRecoveryStep::End;
        } else if self.trusted && !self.needs_scan {
            self.index_suffix(interval);
            self.step = LogRecoveryStep::End;
        } else {
            self.begin_scan();
        }
        Ok(())
    }

    pub(super) fn begin_scan(&mut self) {
        mark!(RecoveryFullScan);
        self.tail.clear();
        self.applied = None;
        if !self.trusted {
            self.snapshot = None;
            self.log.durable.snapshot = None;
        }
        for segment in &mut self.log.segments {
            let txn = core::mem::take(&mut segment.txn);
            *segment = Segment::new(segment.base);
            if self.trusted {
                segment.txn = txn;
            }
        }
        self.step = LogRecoveryStep::Scan { segment: 0, position: 0, need: 0 };
    }

    /// Reads and verifies the next chunk of a segment, and rebuilds its indexes.
    fn scan(
        &mut self,
        steps: &mut StepResults,
        config: &StoreConfig,
        at: usize,
        position: u64,
        need: u64,
    ) -> Result<(), StepInterrupt> {
        let (gaps, appended) = (self.gap_policy(), &self.appended);
        let next_base = self.log.segments.get(at + 1).map(|next| next.base);
        let Some(segment) = self.log.segments.get_mut(at) else {
            self.step = LogRecoveryStep::End;
            return Ok(());
        };
        let left = self.sizes[at].saturating_sub(position);
        let path = LogFileKind::Log.path(&self.dir, segment.base);
        let first = if gaps.known { segment.base } else { self.log.log_end };
        let mut lowest = end_of(&self.tail).unwrap_or(first);
        // An empty segment has no batch to reveal a gap, so check its base offset.
        if position == 0 && left == 0 && !gaps.admit_empty(segment.base, lowest) {
            self.bad_batch(at, 0, config);
            return Ok(());
        }
        if left == 0 {
            segment.written = segment.size;
            // A log known only from its files has an empty image.
            let durable = self.plan.image.segments.get(at).filter(|_| gaps.known);
            segment.durable = durable.map_or(0, |image| image.size);
            if at + 1 < self.sizes.len() {
                segment.index_time();
                self.write_large_indexes(steps, at, config)?;
            }
            self.step = LogRecoveryStep::Scan { segment: at + 1, position: 0, need: 0 };
            return Ok(());
        }
        let length = need.max(u64::from(config.scan_chunk_bytes)).min(left);
        let length = u32::try_from(length).unwrap_or(u32::MAX);
        let mut bytes = steps.run(|steps| steps.read_confirmed(&path, position, length))?;
        let whole = bytes.len() as u64 >= u64::from(length);
        let mut next = position;
        let stop = loop {
            match LogBatch::split_from(&mut bytes) {
                Ok(block)
                    if !gaps.known
                        && gaps.admit(block.header.base_offset, lowest)
                        && (appended.supersedes(&block, gaps.cleaned_to)
                            || next_base.is_some_and(|next| block.end() > next)) =>
                {
                    // This batch is from a failed turn. If data that the journal lacks continues in
                    // its place, it is unclear which files belong to the log.
                    self.is_ambiguous = appended.has_references || !self.journal_has_all_after(at);
                    break BatchDecodeError::Corrupt;
                }
                Ok(block) if gaps.admit(block.header.base_offset, lowest) => {
                    lowest = block.end();
                    segment.add(&block.header, block.size(), config.index_interval_bytes);
                    self.tail.push(BatchSummary::from(&block));
                    next += block.size();
                }
                Ok(_) => break BatchDecodeError::Corrupt,
                Err(stop) => break stop,
            }
        };
        let end = position.saturating_add(u64::from(length));
        let need = match stop {
            BatchDecodeError::Incomplete(size) => size.unwrap_or(BatchHeader::LENGTH) as u64,
            BatchDecodeError::Corrupt => u64::MAX,
        };
        let more = next == end || need <= self.sizes[at] - next;
        if whole && more && need != u64::MAX {
            self.step = LogRecoveryStep::Scan { segment: at, position: next, need };
        } else if next == self.sizes[at] {
            self.step = LogRecoveryStep::Scan { segment: at, position: next, need: 0 };
        } else {
            self.bad_batch(at, next, config);
        }
        Ok(())
    }

    /// Handles an invalid batch by truncating the log or marking it corrupt.
    fn bad_batch(&mut self, at: usize, position: u64, config: &StoreConfig) {
        if self.plan.origin == LogOrigin::Checkpoint && self.findings.inspected.insert(at) {
            return self.begin_inspection(at, InspectionScope::Scanned, config);
        }
        self.step = if self.plan.origin == LogOrigin::Files && self.may_truncate(at, position) {
            LogRecoveryStep::Truncate { segment: at, position }
        } else {
            let base = self.log.segments[at].base;
            self.corruption = Some(format!("segment {base} is corrupt at byte {position}"));
            LogRecoveryStep::End
        };
    }

    fn end(&mut self) -> LogRecoveryResult {
        let is_from_files = self.plan.origin == LogOrigin::Files;
        if is_from_files {
            self.build_image_from_scan();
        }
        let image = &self.plan.image;
        let end = end_of(&self.tail);
        if self.corruption.is_none() && end.is_some_and(|end| end != image.log_end) {
            self.corruption = Some(String::from(
                "the last batch does not end at the checkpoint's log end offset",
            ));
        }
        let mut log = self.log.clone();
        if self.corruption.is_some() && !is_from_files {
            restore(&mut log, image, &self.sizes);
        }
        self.check_journal_batches();
        log.offline = self.corruption.is_some();
        // A damaged file may be replaced by its original, so nothing is appended to it.
        log.limits.roll_next = log.offline;
        let aborted = log.segments.iter().flat_map(Segment::aborted).collect();
        let mut leader_epochs = log.durable.leader_epochs.clone();
        if self.applied.is_some() {
            leader_epochs = self.epochs_of_batches(&leader_epochs);
        }
        let mut tail = core::mem::take(&mut self.tail);
        tail.retain(|batch| !self.trusted || batch.header.base_offset >= self.image_end);
        let recovered = RecoveredLog {
            id: self.plan.id,
            topic: self.plan.topic.clone(),
            log_start: log.log_start,
            log_end: log.log_end,
            snapshot: self.snapshot.take(),
            tail,
            aborted,
            leader_epochs,
        };
        let usable = !(is_from_files && self.corruption.is_some());
        let is_new = self.plan.origin == LogOrigin::Journal;
        LogRecoveryResult {
            changed: is_new
                || self.findings.lacks_partition_metadata
                || self.findings.removed_bytes > 0
                || !self.trusted
                || self.needs_scan
                || !self.suffix.is_empty(),
            log: usable.then_some(log),
            recovered,
            entries: core::mem::take(&mut self.plan.entries),
            reports: self.take_reports(),
            corruption: self.corruption.take(),
        }
    }
}

/// Returns the highest log start offset in the journal's tail, or 0 if there is none.
fn journal_log_start(entries: &[JournalEntry]) -> Offset {
    let moves = entries.iter().filter_map(|entry| match entry {
        JournalEntry::LogStart { offset, .. } => Some(*offset),
        _ => None,
    });
    moves.fold(0, Offset::max)
}

/// Returns the offset range of a log's batches in the journal's tail.
fn journal_range(entries: &[JournalEntry]) -> Option<(Offset, Offset)> {
    let log_start = journal_log_start(entries);
    let blocks = entries.iter().filter_map(|entry| match entry {
        JournalEntry::Append { block, .. } => Some(block),
        _ => None,
    });
    blocks.fold(None, |known, block| match known {
        None => Some((block.header.base_offset, block.end())),
        Some((begin, end)) if block.header.base_offset <= end => {
            Some((begin, block.end().max(end)))
        }
        // A directly written batch leaves a gap, which does not matter once it is deleted.
        Some(_) if block.header.base_offset <= log_start => {
            Some((block.header.base_offset, block.end()))
        }
        // Ignore batches after any other gap.
        Some(_) => known,
    })
}

/// Returns the end offset of the scanned batches.
pub(super) fn end_of(tail: &[BatchSummary]) -> Option<Offset> {
    tail.last().map(|last| last.header.last_offset().saturating_add(1))
}
