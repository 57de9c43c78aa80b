//! Recovery of one log. Whatever its origin, the log is first described by a checkpoint entry (an
//! image) and then recovered by the same steps: its files are truncated to the image, its indexes
//! and snapshot are validated or rebuilt, and the journal's tail is appended.
//!
//! Files that no checkpoint describes are validated in [`super::files_alone`].

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use super::found::{Found, Holes, InJournal};
use super::plan::{LogPlan, Origin};
use super::recovered::{BatchSummary, RecoveredLog};
use super::references::{self, Stretch};
use super::script::{Script, Stop};
use super::segments::{end_cleaning, live_segments, load_segment, restore};
use crate::batch::BatchHeader;
use crate::io::{FileOp, FilePath};
use crate::mark;
use crate::store::config::StoreConfig;
use crate::store::files::{self, Kind};
use crate::store::journal::frame::Entry;
use crate::store::log::block::{Block, Unreadable};
use crate::store::log::segment::Segment;
use crate::store::log::{Folder, Log};
use crate::types::Offset;

pub(super) const REFERENCE_DAMAGED: &str =
    "a batch that the journal references is missing from its segment";

/// The result of recovering a log.
#[derive(Clone, Debug)]
pub(crate) struct Started {
    /// The log before the journal's tail is replayed, or `None` if it is unusable.
    pub(crate) log: Option<Log>,
    /// The state to report to the node, before the journal's tail is replayed.
    pub(crate) recovered: RecoveredLog,
    pub(crate) entries: Vec<Entry>,
    /// The corruption that keeps the log offline, if any.
    pub(crate) damage: Option<String>,
    /// Whether the next checkpoint has to write its files.
    pub(crate) changed: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Step {
    Open,
    Segment(usize),
    /// Rewriting the journal's batches that precede the referenced batches to their segment.
    Stretch,
    Snapshot,
    Scan {
        segment: usize,
        position: u64,
        need: u64,
    },
    Cut {
        segment: usize,
        position: u64,
    },
    End,
}

/// The recovery state of one log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct StartLog {
    pub(super) plan: LogPlan,
    pub(super) folder: String,
    pub(super) step: Step,
    pub(super) log: Log,
    /// The required size of each segment. Without a checkpoint, the file lengths.
    pub(super) sizes: Vec<u64>,
    /// Whether the snapshot and the transaction indexes can be trusted.
    trusted: bool,
    scan_wanted: bool,
    snapshot: Option<(Offset, Bytes)>,
    pub(super) tail: Vec<BatchSummary>,
    pub(super) damage: Option<String>,
    /// The offset range of the log's batches in the journal.
    pub(super) journal: Option<(Offset, Offset)>,
    /// The scan found a batch of a failed turn with more data after it, so the log must not be
    /// truncated.
    pub(super) unsure: bool,
    /// The log's batches in the journal, whether stored or referenced.
    appended: InJournal,
    /// The whole log is in the journal, so its directory is wiped.
    is_wiped: bool,
    /// The batches in the segment files after the end of the image.
    stretch: Stretch,
    /// The image's log end offset, excluding those batches.
    image_end: Offset,
    /// The file names in the log's directory.
    names: BTreeSet<String>,
}

impl StartLog {
    pub(crate) fn new(mut plan: LogPlan) -> Self {
        let image = &mut plan.image;
        let mut log = Log::new(plan.id, plan.topic.clone(), image.segment_bytes);
        let image_end = image.log_end;
        log.durable.end = image_end;
        if plan.origin != Origin::Files {
            log.durable.base = image.segments.last().map(|segment| segment.base);
        }
        let mut stretch = Stretch::default();
        let refers = !plan.references.blocks.is_empty();
        let is_new = plan.origin == Origin::Journal;
        if is_new && refers {
            mark!(RecoveryPlacedSinceCreated);
        }
        if plan.origin != Origin::Files {
            match Stretch::of(image, &plan.entries, core::mem::take(&mut plan.references.blocks)) {
                Some(found) => stretch = found,
                None => plan.references.damaged = true,
            }
        }
        if let Some(end) = stretch.end() {
            mark!(RecoveryPlaced);
            stretch.extend(&mut image.segments);
            image.log_end = end;
            log.durable.referred_to = end;
        }
        log.log_start = image.log_start;
        log.log_end = image.log_end;
        log.cleaned.end = image.clean_end;
        log.cleaned.holes_end = image.cleaned_to;
        log.durable.leader_epochs.clone_from(&image.leader_epochs);
        Self {
            folder: files::folder(&plan.topic),
            step: Step::Open,
            log,
            sizes: Vec::new(),
            trusted: plan.origin != Origin::Files && !image.offline,
            scan_wanted: false,
            snapshot: None,
            tail: Vec::new(),
            damage: plan.references.damaged.then(|| String::from(REFERENCE_DAMAGED)),
            journal: in_journal(&plan.entries),
            names: BTreeSet::new(),
            unsure: false,
            appended: InJournal::of(&plan.entries),
            is_wiped: is_new && !refers,
            stretch,
            image_end,
            plan,
        }
    }

    /// Runs one step. Returns the result if it was the last.
    pub(crate) fn step(
        &mut self,
        script: &mut Script,
        config: &StoreConfig,
    ) -> Result<Option<Started>, Stop> {
        match self.step {
            Step::Open if self.is_wiped => {
                let folder = FilePath::from(self.folder.as_str());
                script.run(|script| script.ask(FileOp::RemoveFolder { folder }))?;
                self.step = Step::End;
            }
            Step::Open => self.open(script)?,
            Step::Segment(at) => self.load_segment(script, at)?,
            Step::Stretch => self.write_stretch(script)?,
            Step::Snapshot => self.load_snapshot(script, config.index_interval_bytes)?,
            Step::Scan { segment, position, need } => {
                self.scan(script, config, segment, position, need)?;
            }
            Step::Cut { segment, position } => self.cut(script, segment, position)?,
            Step::End => return Ok(Some(self.end())),
        }
        Ok(None)
    }

    /// Lists the directory, removes the files that the image does not include, and finds the
    /// segments.
    fn open(&mut self, script: &mut Script) -> Result<(), Stop> {
        let (origin, start) = (self.plan.origin, self.start_offset());
        let is_found = origin == Origin::Files;
        let images = match origin {
            Origin::Files => Vec::new(),
            _ => live_segments(&self.plan.image, &self.stretch, start),
        };
        let end = if is_found { Offset::MAX } else { self.image_end };
        let (folder, journal) = (self.folder.as_str(), self.journal_begins());
        let referred = self.referred_end();
        let (names, snapshots, found) = script.run(|script| {
            let mut bases = Vec::new();
            let mut snapshots = Vec::new();
            if origin == Origin::Journal {
                references::keep_segments(script, folder, &images)?;
            }
            let names = end_cleaning(script, folder, &images)?;
            for name in &names {
                let Some((kind, offset)) = Kind::parse(name) else { continue };
                let is_known = match kind {
                    Kind::Snapshot => offset <= end,
                    _ => is_found || images.iter().any(|image| image.base == offset),
                };
                if !is_known {
                    script.ask(FileOp::Remove { path: kind.path(folder, offset) })?;
                } else if kind == Kind::Snapshot {
                    snapshots.push(offset);
                } else if kind == Kind::Log {
                    bases.push(offset);
                }
            }
            let found = is_found
                .then(|| Found::read(script, folder, bases, start, journal, referred))
                .transpose()?;
            Ok((names, snapshots, found))
        })?;
        if names.contains(files::ELSEWHERE) {
            let reason = "the log's records are in a directory that was not imported";
            self.damage.get_or_insert_with(|| String::from(reason));
        }
        self.names = names;
        self.log.durable.snapshots = snapshots;
        self.log.durable.snapshots.sort_unstable();
        self.log.folder.state = match origin {
            Origin::Journal => Folder::Bare,
            // Without a checkpoint, none of the log's files is known to be durable.
            Origin::Checkpoint | Origin::Files => Folder::Present { durable: !is_found },
        };
        if self.names.contains(files::LOG_START) {
            self.log.durable.log_start = self.log.log_start;
        }
        if let Some(found) = found {
            self.take_found(found);
            self.begin_scan();
            return Ok(());
        }
        let stretch = &self.stretch;
        self.sizes = images.iter().map(|image| stretch.size_of(image.base, image.size)).collect();
        self.log.segments = Vec::new();
        self.plan.image.segments = images;
        self.step = Step::Segment(0);
        Ok(())
    }

    /// Returns the base offset of the log's first batch in the journal. From there on, the journal
    /// has everything that a crash may have removed from the segments.
    pub(super) fn journal_begins(&self) -> Option<Offset> {
        self.journal.map(|(begin, _)| begin)
    }

    /// Returns the policy for offset gaps in this log.
    fn holes(&self) -> Holes {
        let known = self.plan.origin != Origin::Files;
        Holes { known, cleaned_to: self.log.cleaned.holes_end, journal: self.journal }
    }

    /// Returns the log start offset after the journal's tail has been replayed.
    pub(super) fn start_offset(&self) -> Offset {
        let moves = self.plan.entries.iter().filter_map(|entry| match entry {
            Entry::LogStart { offset, .. } => Some(*offset),
            _ => None,
        });
        moves.fold(self.plan.image.log_start, Offset::max)
    }

    fn load_segment(&mut self, script: &mut Script, at: usize) -> Result<(), Stop> {
        let Some(image) = self.plan.image.segments.get(at).copied() else {
            self.step = Step::Stretch;
            return Ok(());
        };
        let folder = self.folder.as_str();
        let (names, kept) = (&self.names, self.sizes[at]);
        let loaded = script.run(|script| load_segment(script, folder, names, &image, kept))?;
        if loaded.length < image.size {
            self.damage.get_or_insert_with(|| {
                format!(
                    "segment {} is truncated: it has {} of {} durable bytes",
                    image.base, loaded.length, image.size
                )
            });
        }
        self.scan_wanted |= !loaded.indexed;
        self.trusted &= loaded.txn_good;
        self.log.segments.push(loaded.segment);
        self.step = Step::Segment(at + 1);
        Ok(())
    }

    fn write_stretch(&mut self, script: &mut Script) -> Result<(), Stop> {
        if self.damage.is_none() {
            let (folder, stretch) = (self.folder.as_str(), &self.stretch);
            let segments = &self.plan.image.segments;
            script.run(|script| stretch.write(script, folder, segments))?;
        }
        self.step = Step::Snapshot;
        Ok(())
    }

    /// Indexes the batches after the end of the image. Not needed if the whole log is scanned.
    fn take_stretch(&mut self, interval: u32) {
        for (base, size, summary) in self.stretch.batches() {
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
            if at + 1 < count && !self.stretch.is_empty() {
                segment.index_time();
            }
        }
    }

    fn load_snapshot(&mut self, script: &mut Script, interval: u32) -> Result<(), Stop> {
        let image = &self.plan.image;
        let empty = image.segments.iter().all(|known| known.size == 0);
        if let Some(image) = image.snapshot {
            let path = Kind::Snapshot.path(&self.folder, image.offset);
            // Read one extra byte to detect a file that is too long.
            let length = image.file.length.saturating_add(1);
            let bytes = script.run(|script| script.read(&path, 0, length))?;
            let whole = bytes.len() == image.file.length as usize;
            match image.file.matching(&bytes).filter(|_| whole) {
                Some(_) if image.offset == self.image_end => {
                    self.log.durable.snapshot = Some(image);
                    self.snapshot = Some((image.offset, bytes));
                }
                _ => mark!(RecoverySnapshotIgnored),
            }
        }
        self.trusted &= self.snapshot.is_some() || empty;
        if self.damage.is_some() {
            self.step = Step::End;
        } else if self.trusted && !self.scan_wanted {
            self.take_stretch(interval);
            self.step = Step::End;
        } else {
            self.begin_scan();
        }
        Ok(())
    }

    fn begin_scan(&mut self) {
        mark!(RecoveryFullScan);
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
        self.step = Step::Scan { segment: 0, position: 0, need: 0 };
    }

    /// Reads and verifies the next chunk of a segment, and rebuilds its indexes.
    fn scan(
        &mut self,
        script: &mut Script,
        config: &StoreConfig,
        at: usize,
        position: u64,
        need: u64,
    ) -> Result<(), Stop> {
        let (holes, appended) = (self.holes(), &self.appended);
        let next_base = self.log.segments.get(at + 1).map(|next| next.base);
        let Some(segment) = self.log.segments.get_mut(at) else {
            self.step = Step::End;
            return Ok(());
        };
        let left = self.sizes[at].saturating_sub(position);
        let path = Kind::Log.path(&self.folder, segment.base);
        let first = if holes.known { segment.base } else { self.log.log_end };
        let mut lowest = end_of(&self.tail).unwrap_or(first);
        // An empty segment has no batch to reveal a gap, so check its base offset.
        if position == 0 && left == 0 && !holes.admit_empty(segment.base, lowest) {
            self.bad_batch(at, 0);
            return Ok(());
        }
        if left == 0 {
            segment.written = segment.size;
            // A log known only from its files has an empty image.
            let durable = self.plan.image.segments.get(at).filter(|_| holes.known);
            segment.durable = durable.map_or(0, |image| image.size);
            if at + 1 < self.sizes.len() {
                segment.index_time();
            }
            self.step = Step::Scan { segment: at + 1, position: 0, need: 0 };
            return Ok(());
        }
        let length = need.max(u64::from(config.scan_chunk_bytes)).min(left);
        let length = u32::try_from(length).unwrap_or(u32::MAX);
        let mut bytes = script.run(|script| script.read(&path, position, length))?;
        let whole = bytes.len() as u64 >= u64::from(length);
        let mut next = position;
        let stop = loop {
            match Block::split_from(&mut bytes) {
                Ok(block)
                    if !holes.known
                        && holes.admit(block.header.base_offset, lowest)
                        && (appended.replace(&block, holes.cleaned_to)
                            || next_base.is_some_and(|next| block.end() > next)) =>
                {
                    // This batch is from a failed turn. If the journal's references or another
                    // segment continue in its place, it is unclear which files belong to the log.
                    self.unsure = next_base.is_some() || appended.refers;
                    break Unreadable::Damaged;
                }
                Ok(block) if holes.admit(block.header.base_offset, lowest) => {
                    lowest = block.end();
                    segment.add(&block.header, block.size(), config.index_interval_bytes);
                    self.tail.push(BatchSummary::from(&block));
                    next += block.size();
                }
                Ok(_) => break Unreadable::Damaged,
                Err(stop) => break stop,
            }
        };
        let end = position.saturating_add(u64::from(length));
        let need = match stop {
            Unreadable::Short(size) => size.unwrap_or(BatchHeader::LENGTH) as u64,
            Unreadable::Damaged => u64::MAX,
        };
        let more = next == end || need <= self.sizes[at] - next;
        if whole && more && need != u64::MAX {
            self.step = Step::Scan { segment: at, position: next, need };
        } else if next == self.sizes[at] {
            self.step = Step::Scan { segment: at, position: next, need: 0 };
        } else {
            self.bad_batch(at, next);
        }
        Ok(())
    }

    /// Handles an invalid batch by truncating the log or marking it corrupt.
    fn bad_batch(&mut self, at: usize, position: u64) {
        self.step = if self.plan.origin == Origin::Files && self.may_cut(at, position) {
            Step::Cut { segment: at, position }
        } else {
            let base = self.log.segments[at].base;
            self.damage = Some(format!("segment {base} is corrupt at byte {position}"));
            Step::End
        };
    }

    fn end(&mut self) -> Started {
        let is_found = self.plan.origin == Origin::Files;
        if is_found {
            self.describe_found();
        }
        let image = &self.plan.image;
        let end = end_of(&self.tail);
        if self.damage.is_none() && end.is_some_and(|end| end != image.log_end) {
            self.damage = Some(String::from(
                "the last batch does not end at the checkpoint's log end offset",
            ));
        }
        let mut log = self.log.clone();
        if self.damage.is_some() && !is_found {
            restore(&mut log, image, &self.sizes);
        }
        log.offline = self.damage.is_some();
        let aborted = log.segments.iter().flat_map(Segment::aborted).collect();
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
            leader_epochs: log.durable.leader_epochs.clone(),
        };
        let usable = !(is_found && self.damage.is_some());
        let is_new = self.plan.origin == Origin::Journal;
        Started {
            changed: is_new || !self.trusted || self.scan_wanted || !self.stretch.is_empty(),
            log: usable.then_some(log),
            recovered,
            entries: core::mem::take(&mut self.plan.entries),
            damage: self.damage.take(),
        }
    }
}

/// Returns the offset range of a log's batches in the journal's tail.
fn in_journal(entries: &[Entry]) -> Option<(Offset, Offset)> {
    let blocks = entries.iter().filter_map(|entry| match entry {
        Entry::Append { block, .. } => Some(block),
        _ => None,
    });
    blocks.fold(None, |known, block| match known {
        None => Some((block.header.base_offset, block.end())),
        Some((begin, end)) if block.header.base_offset <= end => {
            Some((begin, block.end().max(end)))
        }
        // Ignore batches after a gap.
        Some(_) => known,
    })
}

/// Returns the end offset of the scanned batches.
pub(super) fn end_of(tail: &[BatchSummary]) -> Option<Offset> {
    tail.last().map(|last| last.header.last_offset().saturating_add(1))
}
