//! The recovery steps that turn the journal files into the turns to replay.

use alloc::boxed::Box;
use alloc::format;
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::ChunkSet;

use super::checkpoint_and_journal::{RebuiltJournal, RecoveryState, RecoveryStep};
use super::journal_damage::{GapHandler, decode_rebuilt, encode_rebuilt, write_quarantine};
use super::journal_gaps::{GapKind, UnreachedFrames};
use super::resumable_step::StepInterrupt;
use crate::SnapshotTest;
use crate::config::{Durability, StoreConfig};
use crate::damage::{Damage, Impact};
use crate::files;
use crate::io::{FileOp, FilePath, IoQueue};
use crate::journal::RESUMED_TURNS_SKIPPED;
use crate::journal::end_marker::JournalState;
use crate::journal::frame::JournalFrame;
use crate::journal::{JournalFile, RecoveredJournal};
use crate::mark;
use verdict_txn::invariants::impossible;

/// The most data that a start reads back from the segments to rebuild the journal, in scan chunks.
const REFERENCED_CHUNKS_MAX: u64 = 256;

impl RecoveryState {
    /// Returns the generation and the last turn of the checkpoint.
    fn checkpointed(&self) -> (u64, u64) {
        self.checkpoint.as_ref().map_or((0, 0), |image| (image.generation, image.sequence))
    }

    fn has_file(&self, name: &str) -> bool {
        self.names.iter().any(|existing| existing == name)
    }

    pub(super) fn read_journal_state(&mut self) -> Result<(), StepInterrupt> {
        let has_rebuilt_file = self.has_file(files::REBUILT_JOURNAL);
        if has_rebuilt_file {
            self.rebuilt_journal = RebuiltJournal::Unused;
        }
        let has_state_file = self.has_file(files::JOURNAL_STATE);
        let (bytes, rebuilt) = self.results.run(|steps| {
            let is_valid = |bytes: &Bytes| !has_state_file || JournalState::decode(bytes).is_some();
            let state =
                steps.read_valid(&files::JOURNAL_STATE.into(), 0, JournalState::BYTES, is_valid)?;
            let read = || steps.read_all(&files::REBUILT_JOURNAL.into(), u32::MAX);
            Ok((state, has_rebuilt_file.then(read).transpose()?.flatten()))
        })?;
        let state = JournalState::decode(&bytes);
        if state.is_none() && bytes.iter().any(|byte| *byte != 0) {
            let problem = "is corrupt and will be replaced";
            self.reports.push(Damage::new(files::JOURNAL_STATE, problem, Impact::Recovered));
        }
        self.generation = state.map_or(0, |state| state.generation);
        self.journal.state = state.filter(|state| state.generation >= self.checkpointed().0);
        let rebuilt = rebuilt.zip(self.checkpoint.as_ref());
        if let Some(frames) = rebuilt.and_then(|(bytes, image)| decode_rebuilt(bytes, image)) {
            self.tail = frames;
            self.rebuilt_journal = RebuiltJournal::InUse;
        }
        self.step = RecoveryStep::Journal(0);
        Ok(())
    }

    pub(super) fn read_journal(&mut self, file: usize, chunk: u32) -> Result<(), StepInterrupt> {
        if self.journal.read(&mut self.results, file, chunk, self.checkpoint.as_ref())? {
            self.step = if file == 0 { RecoveryStep::Journal(1) } else { RecoveryStep::Frames };
        }
        Ok(())
    }

    /// Returns the durability with which the turns after the checkpoint were written. The
    /// configuration may have changed since, and data that a broker lost because it did not sync
    /// must not be treated as corruption.
    pub(super) fn durability(&self, now: Durability) -> Durability {
        let then = self.checkpoint.as_ref().map(|image| image.durability);
        let is_unsynced = self.journal.state.is_some_and(|it| !it.syncs && !it.is_clean);
        if now == Durability::Fsync && (then == Some(Durability::Os) || is_unsynced) {
            mark!(RecoveryUnsyncedBefore);
            return Durability::Os;
        }
        now
    }

    /// Selects the turns after the checkpoint from the journal files, in order, and looks for gaps.
    pub(super) fn take_tail(
        &mut self,
        durability: Durability,
        accepts_loss: bool,
    ) -> Result<(), StepInterrupt> {
        let (begun, covered) = self.checkpointed();
        self.note_highest_numbers();
        self.step = RecoveryStep::OtherCheckpoint;
        if self.rebuilt_journal == RebuiltJournal::InUse {
            return Ok(());
        }
        let newer = self.take_consecutive_frames();
        let last = self.tail.last().map_or(covered, |frame| frame.stamp.sequence);
        let was_synced = self.journal.state.map_or(durability == Durability::Fsync, |it| it.syncs);
        let has_checkpoint = self.checkpoint.is_some();
        let journal = &self.journal;
        let missing =
            UnreachedFrames { journal, last, begun, newer, was_synced, has_checkpoint }.gaps();
        let gaps = &missing.gaps;
        if gaps.is_empty() {
            self.report_missing_files();
        }
        if missing.is_empty() {
            return Ok(());
        }
        if has_checkpoint {
            self.gaps = missing;
            if accepts_loss {
                // The lost turns may have given the directory of a known log to a new topic.
                self.read_dirs_except(&ChunkSet::new());
            } else {
                self.find_dirs_without_live_log();
            }
        } else if let Some(gap) = gaps.iter().find(|gap| gap.kind == GapKind::Damage) {
            let damage = gap.report("and there is no checkpoint", Impact::CannotStart);
            self.reports.push(damage.clone());
            return Err(StepInterrupt::Corrupt(format!("{damage}")));
        } else {
            let suffix = "and the later turns were discarded";
            self.reports.push(gaps[0].report(suffix, Impact::Discarded));
        }
        Ok(())
    }

    /// Records a generation and a turn number that are higher than any in the journal files.
    fn note_highest_numbers(&mut self) {
        let (begun, covered) = self.checkpointed();
        let state = self.journal.state.map(|state| (state.generation, state.previous));
        let numbers: Vec<_> = self.written_turns().chain(state).collect();
        for (generation, turn) in numbers.into_iter().chain([(begun, covered)]) {
            self.generation = self.generation.max(generation);
            self.next_turn = self.next_turn.max(turn.saturating_add(1));
        }
    }

    /// Returns the generations and turn numbers of the last frames and trailers in the files.
    fn written_turns(&self) -> impl Iterator<Item = (u64, u64)> {
        let contents = &self.journal.contents;
        let later = contents.iter().flat_map(|file| &file.later.runs).flat_map(|run| &run.frames);
        let stamps = contents.iter().filter_map(|file| file.last).chain(later.map(|it| it.stamp));
        let trailers = contents.iter().flat_map(|file| &file.later.trailers);
        stamps
            .map(|stamp| (stamp.generation, stamp.sequence))
            .chain(trailers.map(|trailer| (trailer.generation, trailer.last)))
    }

    /// Drops the remains of a failed write from the frames of an earlier generation. The next
    /// generation's first frame shows where they begin, but it may be damaged.
    fn drop_failed_write(&self, frames: &mut Vec<JournalFrame>) {
        let Some(state) = self.journal.state else { return };
        let Some(last) = frames.last().map(|frame| frame.stamp) else { return };
        // On a full disk, a recovery continues an earlier generation, with higher turn numbers.
        let is_replaced = last.generation < state.generation
            && self
                .written_turns()
                .any(|(generation, turn)| generation == state.generation && turn > last.sequence);
        // The turns after that point are reported as lost together with the file.
        let is_successor_lost = last.generation < state.generation
            && self.journal.contents[state.active].truncated_to.is_some()
            && last.sequence < state.previous.saturating_add(RESUMED_TURNS_SKIPPED);
        if is_replaced || is_successor_lost {
            frames.retain(|frame| frame.stamp.sequence <= state.previous);
        }
    }

    /// Moves the turns that follow the checkpoint without a gap to the tail. Returns the frames at
    /// the start of a file that do not follow them.
    fn take_consecutive_frames(&mut self) -> Vec<JournalFrame> {
        let (begun, covered) = self.checkpointed();
        let [mut older, mut newer] =
            self.journal.contents.each_mut().map(|file| core::mem::take(&mut file.frames));
        // A torn turn that the previous recovery dropped can become valid again, if a later write
        // put the same bytes over its missing part and the rest of that write was lost.
        for frames in [&mut older, &mut newer] {
            frames.retain(|frame| frame.stamp.generation >= begun);
        }
        let generation = |frames: &[JournalFrame]| frames.first().map_or(0, |f| f.stamp.generation);
        if generation(&older) > generation(&newer) {
            core::mem::swap(&mut older, &mut newer);
        }
        if let Some(first) = newer.first().map(|frame| frame.stamp) {
            // Drop the remains of a failed write after the last valid frame.
            older.retain(|frame| frame.stamp.sequence <= first.previous);
        }
        self.drop_failed_write(&mut newer);
        let mut last = covered;
        let fresh = self.checkpoint.is_none();
        let mut frames = older.into_iter().chain(newer);
        while let Some(frame) = frames.next() {
            let JournalFrame { stamp, .. } = frame;
            if stamp.sequence <= last {
                continue;
            }
            let follows = match self.tail.last() {
                None => fresh || stamp.previous <= last,
                Some(_) => stamp.previous == last,
            };
            if !follows && fresh {
                // Journal space is reused only after a checkpoint covers it. The turns in between
                // were overwritten, so the lost checkpoint covered all turns before this one.
                mark!(RecoveryOlderTurnsCovered);
                self.tail.clear();
            } else if !follows {
                mark!(RecoveryHoleEndsJournal);
                let same_file = frames.take_while(|it| it.stamp.generation == stamp.generation);
                return [frame].into_iter().chain(same_file).collect();
            }
            last = stamp.sequence;
            self.tail.push(frame);
        }
        Vec::new()
    }

    /// Reports a journal file that is missing although nothing shows that it was needed.
    fn report_missing_files(&mut self) {
        // An imported or restored directory has no journal yet.
        if files::JOURNAL.iter().any(|name| self.has_file(name)) && self.checkpointed().0 > 0 {
            let (problem, impact) = match self.journal.state {
                Some(_) => ("is missing, but the checkpoint covers its turns", Impact::Recovered),
                None => {
                    ("is missing; any turns in it after the checkpoint are lost", Impact::Discarded)
                }
            };
            let missing = files::JOURNAL.into_iter().find(|name| !self.has_file(name));
            self.reports.extend(missing.map(|name| Damage::new(name, problem, impact)));
        }
    }

    /// Starts the search for the missing turns, once the unknown directories have been read.
    pub(super) fn begin_gaps(&mut self, config: &StoreConfig, accepts_loss: bool) {
        let gaps = core::mem::take(&mut self.gaps);
        let dirs = core::mem::take(&mut self.unknown_ids);
        let checkpoint = self.checkpoint.as_ref().expect("gaps are only kept with a checkpoint");
        let mut handler = GapHandler::new(gaps, &self.tail, checkpoint, &dirs);
        if !accepts_loss {
            let bytes_max = REFERENCED_CHUNKS_MAX * u64::from(config.scan_chunk_bytes);
            handler.limit_referenced_bytes(&self.tail, bytes_max);
        }
        self.step = RecoveryStep::Gaps(Box::new(handler));
    }

    pub(super) fn handle_gaps(
        &mut self,
        config: &StoreConfig,
        accepts_loss: bool,
        starts_snapshot: SnapshotTest,
    ) -> Result<(), StepInterrupt> {
        let RecoveryStep::Gaps(handler) = &mut self.step else {
            impossible("recovery is at another step");
            return Ok(());
        };
        if !handler.read(&mut self.results, config.scan_chunk_bytes, starts_snapshot)? {
            return Ok(());
        }
        let journal_bytes = self.journal.state.map_or(config.journal_bytes, |it| it.journal_bytes);
        let mut decision =
            handler.decide(&self.tail, journal_bytes, config.direct_write_bytes_min, accepts_loss);
        self.reports.append(&mut decision.reports);
        let fatal = self.reports.iter().find(|damage| damage.impact == Impact::CannotStart);
        if let Some(damage) = fatal
            && !accepts_loss
        {
            return Err(StepInterrupt::Corrupt(format!("{damage}")));
        }
        self.step = RecoveryStep::SaveGaps(Box::new(decision));
        Ok(())
    }

    pub(super) fn save_gaps(&mut self) -> Result<(), StepInterrupt> {
        let RecoveryStep::SaveGaps(decision) = &mut self.step else {
            impossible("recovery is at another step");
            return Ok(());
        };
        let checkpoint = self.checkpoint.as_ref().expect("gaps are only kept with a checkpoint");
        let unsaved = self.results.run(|steps| {
            // Once the rebuilt journal exists, a later recovery would not see the gaps again.
            let unsaved = write_quarantine(steps, self.generation, &decision.quarantine)?;
            if let Some(frames) = &decision.rebuilt {
                let path = files::REBUILT_JOURNAL.into();
                let bytes = encode_rebuilt(frames, checkpoint);
                for op in files::replace_ops(path, bytes, true, IoQueue::Data) {
                    steps.perform(op)?;
                }
                steps.perform(FileOp::SyncFolder { folder: FilePath::from("") })?;
            }
            Ok(unsaved)
        })?;
        self.reports.extend(unsaved);
        if let Some(frames) = decision.rebuilt.take() {
            self.tail = frames;
            self.rebuilt_journal = RebuiltJournal::InUse;
        }
        self.step = RecoveryStep::OtherCheckpoint;
        Ok(())
    }

    /// Returns the state from which the journal continues.
    pub(super) fn recovered_journal(&self) -> RecoveredJournal {
        let (begun, covered) = self.checkpointed();
        let files = self.journal.contents.each_ref().map(|file| {
            let last = file.last.unwrap_or_default();
            let needed = last.generation >= begun && last.sequence > covered;
            let generation = last.generation;
            let previous = file.previous;
            let end = file.end;
            JournalFile { generation, previous, end, last: last.sequence, needed }
        });
        let newest = usize::from(files[1].generation > files[0].generation);
        let has_frames = files[newest].generation > 0 && files[newest].generation >= begun;
        let of_state = self.journal.state.map(|state| state.active);
        let active = if has_frames { Some(newest) } else { of_state };
        let resumable = match self.tail.is_empty() {
            true => Some([JournalFile::default(); 2]),
            false => Some(files).filter(|files| files[newest].last == self.last),
        };
        let may_resume = self.checkpoint.is_some() && self.rebuilt_journal != RebuiltJournal::InUse;
        let resumable = if may_resume { resumable } else { None };
        let Self { generation, last, next_turn, .. } = *self;
        let file_bytes = self.journal.state.map_or(0, |state| state.journal_bytes);
        RecoveredJournal { generation, last, next_turn, active, resumable, file_bytes }
    }
}
