//! Verifies one segment, and restores its damaged parts from another copy if there is one.
//!
//! A range counts as damaged only if a second walk over the segment finds it too. The same holds for
//! a changed leader epoch, which is corrected in a local segment.
//!
//! The journal keeps turns after a checkpoint covers them, until its files are reused. The metadata
//! log has a copy of its own, which an inspection also brings up to date.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};
use verdict_collections::ChunkMap;

use super::files;
use super::journal::search::persisted_batches;
use super::log::block::LogBatch;
use super::log::damaged::OtherCopy;
use super::log::epoch_check::{ChangedEpoch, EpochCheck};
use super::log::walk::{DamagedRange, SegmentPart, SegmentSpan, SegmentWalk};
use crate::damage::{Damage, Impact};
use crate::io::{FileError, FileOp, FileOutcome, FilePath, FileResult, IoQueue};
use crate::mark;
use crate::repeated_read::{Agreement, RepeatedRead};
use crate::types::{Offset, TopicPartition};
use verdict_txn::invariants::impossible;

/// The purpose of a queued file operation.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum InspectionOp {
    ReadSegment,
    /// Compares the metadata copy with these valid bytes of the segment.
    CompareCopy(Bytes),
    RewriteCopy,
    ReadCopy,
    ReadJournal,
    Restore(DamagedRange),
    CorrectEpoch,
    /// The result does not matter.
    Other,
}

/// An inspection in progress.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct SegmentInspection {
    walk: SegmentWalk,
    /// The position of the span's first offset.
    start: u64,
    /// The damage that the earlier walks have found.
    walks: RepeatedRead<(Vec<DamagedRange>, Vec<ChangedEpoch>)>,
    epochs: EpochCheck,
    /// The changed epochs that two walks have found.
    changed_epochs: Vec<ChangedEpoch>,
    /// The number of those that have been corrected.
    corrected_epochs: usize,
    other: OtherCopy,
    chunk_bytes: u32,
    queue: VecDeque<(InspectionOp, FileOp)>,
    has_searched: bool,
    /// Whether a write has restored only part of a range, so that another walk must find the rest.
    has_restored_part: bool,
    journal: Vec<u8>,
    copies: ChunkMap<Offset, LogBatch>,
    /// The ranges that are still damaged.
    pub(crate) damaged: Vec<DamagedRange>,
    restored: Vec<DamagedRange>,
    has_rewritten_copy: bool,
    has_outdated_copy: bool,
}

impl SegmentInspection {
    pub(crate) fn new(span: SegmentSpan, other: OtherCopy, chunk_bytes: u32) -> Self {
        Self {
            walk: SegmentWalk::new(span),
            start: 0,
            walks: RepeatedRead::default(),
            epochs: EpochCheck::default(),
            changed_epochs: Vec::new(),
            corrected_epochs: 0,
            other,
            chunk_bytes,
            queue: VecDeque::new(),
            has_searched: false,
            has_restored_part: false,
            journal: Vec::new(),
            copies: ChunkMap::new(),
            damaged: Vec::new(),
            restored: Vec::new(),
            has_rewritten_copy: false,
            has_outdated_copy: false,
        }
    }

    pub(crate) const fn span(&self) -> &SegmentSpan {
        &self.walk.span
    }

    /// Skips the bytes before `start`, where the span's first offset must be stored.
    pub(crate) fn starting_at(self, start: u64) -> Self {
        Self { walk: SegmentWalk::from_position(self.span().clone(), start), start, ..self }
    }

    /// Adds batches that are known to belong to the log, such as those of the journal's tail.
    pub(crate) fn with_copies(mut self, batches: impl IntoIterator<Item = LogBatch>) -> Self {
        self.add_copies(batches);
        self
    }

    /// Makes the inspection verify the leader epochs too.
    pub(crate) fn with_epochs(self, epochs: EpochCheck) -> Self {
        Self { epochs, ..self }
    }

    /// Returns the operation whose result is needed next, or `None` if the inspection is complete.
    pub(crate) fn next_op(&mut self) -> Option<FileOp> {
        if self.queue.is_empty() {
            if let Some((position, length)) = self.walk.next_read(self.chunk_bytes) {
                self.read(InspectionOp::ReadSegment, self.span().path.clone(), position, length);
            } else if !self.has_searched {
                if !(self.damaged.is_empty() && self.epochs.changed().is_empty()) {
                    match self.walks.add((self.damaged.clone(), self.epochs.changed().to_vec())) {
                        Agreement::ReadAgain => return self.walk_again(),
                        Agreement::Confirmed => self.correct_epochs(),
                        Agreement::Unstable => {}
                    }
                }
                self.has_searched = true;
                self.search_copies();
            } else if core::mem::take(&mut self.has_restored_part) {
                return self.walk_again();
            }
        }
        if self.queue.is_empty() && self.has_searched && !self.copies.is_empty() {
            self.restore();
        }
        self.queue.front().map(|(_, op)| op.clone())
    }

    fn walk_again(&mut self) -> Option<FileOp> {
        self.damaged.clear();
        self.epochs = self.epochs.restarted();
        self.walk = SegmentWalk::from_position(self.span().clone(), self.start);
        self.next_op()
    }

    fn correct_epochs(&mut self) {
        self.changed_epochs = self.epochs.changed().to_vec();
        let path = &self.walk.span.path;
        for ChangedEpoch { position, expected, .. } in
            self.changed_epochs.iter().filter(|_| !path.is_object())
        {
            let data = Vec::from([Bytes::copy_from_slice(&expected.to_be_bytes())]);
            self.queue
                .push_back((InspectionOp::CorrectEpoch, write(path.clone(), *position, data)));
        }
    }

    /// Handles the result of the operation from [`SegmentInspection::next_op`]. Fails only if the
    /// segment cannot be read.
    pub(crate) fn on_result(&mut self, result: FileResult) -> Result<(), FileError> {
        let Some((purpose, op)) = self.queue.pop_front() else {
            impossible("the inspection has no operation in flight");
            return Ok(());
        };
        let bytes = match &result {
            Ok(FileOutcome::Bytes(bytes)) => bytes.clone(),
            Err(FileError::Io) if purpose == InspectionOp::ReadSegment => {
                return Err(FileError::Io);
            }
            _ => Bytes::new(),
        };
        match (purpose, op) {
            (InspectionOp::ReadSegment, FileOp::Read { position, .. }) => {
                self.walk(position, bytes);
            }
            (InspectionOp::CompareCopy(valid), FileOp::Read { path, position, .. })
                if valid != bytes =>
            {
                // A directory of an earlier release has no copy yet, which is not damage.
                self.has_rewritten_copy |= position > 0 || result != Err(FileError::NotFound);
                self.queue
                    .push_front((InspectionOp::RewriteCopy, write(path, position, [valid].into())));
            }
            (InspectionOp::RewriteCopy, _) => self.has_outdated_copy |= result.is_err(),
            (InspectionOp::CorrectEpoch, _) => self.corrected_epochs += usize::from(result.is_ok()),
            (InspectionOp::ReadCopy, _) => {
                let mut bytes = bytes;
                self.add_copies(core::iter::from_fn(|| LogBatch::split_from(&mut bytes).ok()));
            }
            (InspectionOp::ReadJournal, FileOp::Read { path, .. }) => {
                self.read_journal(path, &bytes);
            }
            (InspectionOp::Restore(range), _) if result.is_ok() => {
                mark!(SegmentRestored);
                let count = self.damaged.len();
                self.damaged.retain(|other| {
                    other.bytes.start < range.bytes.start || other.bytes.end > range.bytes.end
                });
                self.has_restored_part |= self.damaged.len() == count;
                self.restored.push(range);
            }
            _ => {}
        }
        Ok(())
    }

    fn copy_path(&self) -> FilePath {
        files::metadata_copy(self.span().offsets.start)
    }

    fn read(&mut self, purpose: InspectionOp, path: FilePath, position: u64, length: u32) {
        self.queue.push_back((purpose, FileOp::Read { path, position, length }));
    }

    fn walk(&mut self, position: u64, bytes: Bytes) {
        let mut valid = BytesMut::new();
        let has_copy = self.other == OtherCopy::Metadata;
        self.walk.feed(bytes, |part| {
            self.epochs.visit(&part);
            match part {
                // After damage, a valid batch may be a misdirected one, which must not reach the copy.
                SegmentPart::Batch(batch) if has_copy && self.damaged.is_empty() => {
                    batch.bytes().for_each(|part| valid.extend_from_slice(part));
                }
                SegmentPart::Batch(_) => {}
                SegmentPart::Damaged(range) => self.damaged.push(range),
            }
        });
        if !valid.is_empty() {
            let length = u32::try_from(valid.len()).expect("the batches are part of one read");
            let path = self.copy_path();
            self.read(InspectionOp::CompareCopy(valid.freeze()), path, position, length);
        }
    }

    fn search_copies(&mut self) {
        // Compaction rewrites batches, so the journal's copies no longer match below that offset.
        let holes_end = self.span().holes_end;
        match self.other {
            OtherCopy::Journal(_)
                if self.damaged.iter().any(|it| it.offsets.start >= holes_end) =>
            {
                self.read(InspectionOp::ReadJournal, files::JOURNAL[0].into(), 0, self.chunk_bytes);
            }
            OtherCopy::Metadata => {
                for DamagedRange { bytes, .. } in
                    self.enclosing_range().into_iter().chain(self.damaged.clone())
                {
                    let length = u32::try_from(bytes.end - bytes.start).unwrap_or(u32::MAX);
                    let path = self.copy_path();
                    self.read(InspectionOp::ReadCopy, path, bytes.start, length);
                }
            }
            OtherCopy::Journal(_) | OtherCopy::None => {}
        }
    }

    fn read_journal(&mut self, path: FilePath, bytes: &[u8]) {
        self.journal.extend_from_slice(bytes);
        if bytes.len() == self.chunk_bytes as usize {
            let position = self.journal.len() as u64;
            return self.read(InspectionOp::ReadJournal, path, position, self.chunk_bytes);
        }
        let file = Bytes::from(core::mem::take(&mut self.journal));
        if let OtherCopy::Journal(id) = self.other {
            self.add_copies(persisted_batches(&file, id));
        }
        if path.as_str() == files::JOURNAL[0] {
            self.read(InspectionOp::ReadJournal, files::JOURNAL[1].into(), 0, self.chunk_bytes);
        }
    }

    fn add_copies(&mut self, batches: impl IntoIterator<Item = LogBatch>) {
        self.copies.extend(batches.into_iter().map(|batch| (batch.header.base_offset, batch)));
    }

    /// Returns the range from the first damaged byte to the last, if there are several ranges. The
    /// batches between them may be misdirected, and then no single range has the right offsets.
    fn enclosing_range(&self) -> Option<DamagedRange> {
        let [first, .., last] = &self.damaged[..] else { return None };
        Some(DamagedRange {
            bytes: first.bytes.start..last.bytes.end,
            offsets: first.offsets.start..last.offsets.end,
            file_length: last.file_length,
        })
    }

    /// Queues a write for all the damage if the copies fill it exactly, and otherwise for what they
    /// have of each range.
    fn restore(&mut self) {
        let copies = core::mem::take(&mut self.copies);
        let path = self.span().path.clone();
        let fill = |range: DamagedRange| {
            let mut next = range.offsets.start;
            let mut data = Vec::new();
            while let Some(batch) = copies.get(&next).filter(|_| next < range.offsets.end) {
                data.extend(batch.bytes().cloned());
                next = batch.end();
            }
            let size: u64 = data.iter().map(|part| part.len() as u64).sum();
            (next == range.offsets.end && range.bytes.start + size == range.bytes.end)
                .then_some((range, data))
        };
        let mut filled = Vec::from_iter(self.enclosing_range().and_then(fill));
        let ranges = if filled.is_empty() { &self.damaged[..] } else { &[] };
        for range in ranges {
            if let Some(whole) = fill(range.clone()) {
                filled.push(whole);
            } else if self.other != OtherCopy::Metadata
                && range.offsets.start >= self.span().holes_end
            {
                let start = copied_start(range, &copies);
                let mut rest = range.clone();
                if let Some(start) = &start {
                    rest.bytes.start = start.bytes.end;
                    rest.offsets.start = start.offsets.end;
                }
                filled.extend(start.into_iter().chain(copied_end(&rest, &copies)).filter_map(fill));
            }
        }
        for (range, data) in filled {
            let dir = FilePath::from(path.parent());
            let write = write(path.clone(), range.bytes.start, data);
            self.queue.extend([
                (InspectionOp::Other, FileOp::CreateFolder { folder: dir.clone() }),
                (InspectionOp::Restore(range), write),
                (InspectionOp::Other, FileOp::SyncFolder { folder: dir }),
            ]);
        }
    }

    /// Returns what the inspection found. `impact` applies to the ranges that are still damaged.
    pub(crate) fn reports(&self, partition: &TopicPartition, impact: Impact) -> Vec<Damage> {
        let file = self.span().path.display_name();
        let copy_path = self.copy_path();
        let source = match self.other {
            OtherCopy::Metadata => copy_path.as_str(),
            OtherCopy::Journal(_) | OtherCopy::None => "the journal",
        };
        let restored = self.restored.iter().map(|range| {
            let problem = alloc::format!(
                "{} and was restored from {source}",
                range.problem(&self.span().path)
            );
            Damage::new(file, problem, Impact::Recovered).at_offsets(range.offsets.clone())
        });
        let damaged = self.damaged.iter().enumerate().map(|(at, range)| {
            // Bytes without offsets mean that the batches since the previous range are misdirected.
            let previous = self.damaged[..at].last().filter(|_| range.offsets.is_empty());
            let start = previous.map_or(range.offsets.start, |previous| previous.offsets.end);
            Damage::new(file, range.problem(&self.span().path), impact)
                .at_offsets(start..range.offsets.end)
        });
        let copy = (self.has_rewritten_copy || self.has_outdated_copy).then(|| {
            let problem = match self.has_outdated_copy {
                true => "differs from the metadata log, and rewriting it failed; the next start tries again",
                false => "differs from the metadata log and was rewritten",
            };
            Damage::new(&copy_path, problem, Impact::Recovered)
        });
        let outcome = match self.corrected_epochs == self.changed_epochs.len() {
            true => " and was corrected",
            false => ", which `verdict repair` corrects",
        };
        let epochs = self.changed_epochs.iter().map(|changed| {
            Damage::new(file, changed.problem(&self.span().path) + outcome, Impact::Recovered)
                .at_offsets(changed.offsets.clone())
        });
        let all = restored.chain(damaged).chain(copy).chain(epochs);
        all.map(|damage| damage.in_partition(partition)).collect()
    }
}

/// Returns the longest start of a range whose batches all have a copy, and that leaves a part of it.
fn copied_start(range: &DamagedRange, copies: &ChunkMap<Offset, LogBatch>) -> Option<DamagedRange> {
    let mut position = range.bytes.start;
    let mut offset = range.offsets.start;
    while let Some(batch) = copies.get(&offset)
        && position + batch.size() < range.bytes.end
        && batch.end() < range.offsets.end
    {
        position += batch.size();
        offset = batch.end();
    }
    (offset > range.offsets.start).then_some(DamagedRange {
        bytes: range.bytes.start..position,
        offsets: range.offsets.start..offset,
        file_length: range.file_length,
    })
}

/// Like [`copied_start`], for the end of a range. The position of a batch between the two is unknown.
fn copied_end(range: &DamagedRange, copies: &ChunkMap<Offset, LogBatch>) -> Option<DamagedRange> {
    let mut position = range.bytes.end;
    let mut offset = range.offsets.end;
    for (base, batch) in copies.range(range.offsets.clone()).rev() {
        let fits = range.bytes.start + batch.size() < position && *base > range.offsets.start;
        if batch.end() != offset || !fits {
            break;
        }
        position -= batch.size();
        offset = *base;
    }
    (offset < range.offsets.end).then_some(DamagedRange {
        bytes: position..range.bytes.end,
        offsets: offset..range.offsets.end,
        file_length: range.file_length,
    })
}

fn write(path: FilePath, position: u64, data: Vec<Bytes>) -> FileOp {
    FileOp::Write { path, position, data, sync: true, lane: IoQueue::Data }
}
