//! The start of one log. Whoever says what the log was, it becomes an image first, as the checkpoint
//! has one, and then starts by the same steps: its files are cut to the image, its indexes and its
//! snapshot are believed or made again, and the journal's tail goes on where it ends.
//!
//! What the files say that no checkpoint describes is judged in [`super::files_alone`].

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

pub(super) const REFERENCE_DAMAGED: &str = "a batch is not where the journal says";

/// A log that was read.
#[derive(Clone, Debug)]
pub(crate) struct Started {
    /// The log, before the journal's tail; `None` when it cannot be used at all.
    pub(crate) log: Option<Log>,
    /// What the node is told, before the journal's tail.
    pub(crate) recovered: RecoveredLog,
    pub(crate) entries: Vec<Entry>,
    /// Why it is not served.
    pub(crate) damage: Option<String>,
    /// Whether the next checkpoint has to write its files.
    pub(crate) changed: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Step {
    Open,
    Segment(usize),
    /// What the journal holds in front of the batches that it refers to is written to its segment.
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

/// One log's start as far as it has come.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct StartLog {
    pub(super) plan: LogPlan,
    pub(super) folder: String,
    pub(super) step: Step,
    pub(super) log: Log,
    /// The segments' sizes that must be readable; the files' lengths when nobody says them.
    pub(super) sizes: Vec<u64>,
    /// Whether snapshot and transaction indexes can be believed.
    trusted: bool,
    scan_wanted: bool,
    snapshot: Option<(Offset, Bytes)>,
    pub(super) tail: Vec<BatchSummary>,
    pub(super) damage: Option<String>,
    /// Where the batches that the journal holds of it begin and end.
    pub(super) journal: Option<(Offset, Offset)>,
    /// A scan met what a failed turn left, and more behind it: nothing is to be cut.
    pub(super) unsure: bool,
    /// The batches that the journal speaks of.
    appended: InJournal,
    /// All of it is in the journal: what the folder holds is wiped.
    is_wiped: bool,
    /// What is in the files behind what the image says.
    stretch: Stretch,
    /// Where the image's records end, without that.
    image_end: Offset,
    /// The names in its folder.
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

    /// Runs one step; the log when it was the last.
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

    /// Lists the folder, removes what the image does not know, and finds the segments.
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
            let reason = "its records are in a directory that was not imported";
            self.damage.get_or_insert_with(|| String::from(reason));
        }
        self.names = names;
        self.log.durable.snapshots = snapshots;
        self.log.durable.snapshots.sort_unstable();
        self.log.folder.state = match origin {
            Origin::Journal => Folder::Bare,
            // Of a log that no checkpoint speaks of nothing is sure to be durable.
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

    /// Where the first batch begins that the journal holds of the log. From there on it holds all
    /// that a crash may have taken out of the segments.
    pub(super) fn journal_begins(&self) -> Option<Offset> {
        self.journal.map(|(begin, _)| begin)
    }

    /// Where there may be holes between the log's batches.
    fn holes(&self) -> Holes {
        let known = self.plan.origin != Origin::Files;
        Holes { known, cleaned_to: self.log.cleaned.holes_end, journal: self.journal }
    }

    /// Where the log will begin once the journal's tail is in.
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
                    "segment {} has {} of {} durable bytes",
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

    /// Takes in what lies behind what the image says. When all is scanned anyway that finds it.
    fn take_stretch(&mut self, interval: u32) {
        for (base, size, summary) in self.stretch.batches() {
            // Its segment may be gone, where all of it is below the log's start.
            if let Some(at) = self.log.index_of(base) {
                self.log.segments[at].add(&summary.header, size, interval);
            }
            self.tail.push(summary.clone());
        }
        let count = self.log.segments.len();
        for (at, segment) in self.log.segments.iter_mut().enumerate() {
            segment.written = segment.size;
            // Also one that has not grown: the stretch may begin with the next.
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
            // A byte more, to see whether there is one.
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

    /// Reads and checks the next bytes of a segment, and rebuilds its indexes.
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
        // An empty one, so no batch of it says so.
        if position == 0 && left == 0 && !holes.admit_empty(segment.base, lowest) {
            self.bad_batch(at, 0);
            return Ok(());
        }
        if left == 0 {
            segment.written = segment.size;
            // What only files speak of has an empty image.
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
                    // What a failed turn left. Which files are the log's nobody can tell for sure
                    // where the journal, or another file, goes on in its place.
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

    /// What the files hold is not what they are to hold.
    fn bad_batch(&mut self, at: usize, position: u64) {
        self.step = if self.plan.origin == Origin::Files && self.may_cut(at, position) {
            Step::Cut { segment: at, position }
        } else {
            let base = self.log.segments[at].base;
            self.damage = Some(format!("segment {base} is damaged at byte {position}"));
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
            self.damage = Some(String::from("the last batch is not the checkpoint's"));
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

/// Where the batches in the journal's tail of a log begin and end.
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
        // What does not follow is not there for this.
        Some(_) => known,
    })
}

/// Where the batches that were read end.
pub(super) fn end_of(tail: &[BatchSummary]) -> Option<Offset> {
    tail.last().map(|last| last.header.last_offset().saturating_add(1))
}
