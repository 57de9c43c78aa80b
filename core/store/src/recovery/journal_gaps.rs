//! Finds the turns that are missing from the journal, and decides for each gap whether a crash can
//! explain it.
//!
//! A turn was certainly persisted if a later write says so: the first frame of a write, a trailer
//! and the journal state all name the last turn that had been synced. Only turns after the highest
//! of these can be missing because of a crash, unless the segments have their batches
//! ([`super::journal_damage`]).

use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::IndirectSort;

use super::journal_files::JournalFiles;
use crate::journal::end_marker::WriteTrailer;
use crate::journal::frame::{FrameScanner, FrameStamp, HEADER_BYTES, JournalFrame};
use crate::journal::search::FrameRun;

/// Consecutive missing turns, and the valid frames that follow them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct JournalGap {
    /// The journal file and the position at which the gap begins.
    pub(super) file: usize,
    pub(super) position: u64,
    pub(super) generation: u64,
    /// The last turn before the gap, and (next field) the last turn in it.
    pub(super) after: u64,
    pub(super) through: u64,
    /// The bytes in place of the turns, if their extent is known.
    pub(super) bytes: Option<Bytes>,
    pub(super) kind: GapKind,
    pub(super) extent: GapExtent,
    /// Whether the segments may have batches of later turns that the journal has no trace of.
    pub(super) may_precede_lost_turns: bool,
    pub(super) frames: Vec<JournalFrame>,
}

/// What a gap means for recovery.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum GapKind {
    /// The gap has no turn that recovery needs.
    Covered,
    /// A crash can explain the gap.
    #[default]
    Unsynced,
    /// A crash cannot explain the gap.
    Damage,
}

/// The frames that a gap stands for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum GapExtent {
    /// One frame for each turn number in the gap.
    #[default]
    FramePerTurn,
    /// One invalid frame.
    SingleFrame,
    /// One invalid frame, of which `bytes` has only the beginning.
    TruncatedFrame,
}

/// What is or may be missing from the journal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct MissingTurns {
    pub(super) gaps: Vec<JournalGap>,
    /// The gap after the last valid frame, in case the segments prove that it had synced turns.
    pub(super) open_end: Option<JournalGap>,
}

impl MissingTurns {
    pub(super) const fn is_empty(&self) -> bool {
        self.gaps.is_empty() && self.open_end.is_none()
    }
}

/// The position after the last frame that has been accounted for.
#[derive(Clone, Copy, Debug)]
struct JournalCursor {
    file: usize,
    position: u64,
    generation: u64,
    turn: u64,
}

/// The frames that recovery could not reach from the checkpoint.
#[derive(Debug)]
pub(super) struct UnreachedFrames<'a> {
    pub(super) journal: &'a JournalFiles,
    /// The last turn that recovery reached, and (next field) the checkpoint's generation.
    pub(super) last: u64,
    pub(super) begun: u64,
    /// The frames at the start of the newer file, if they do not follow that turn.
    pub(super) newer: Vec<JournalFrame>,
    /// Whether the journal was synced after every write.
    pub(super) was_synced: bool,
    pub(super) has_checkpoint: bool,
}

impl UnreachedFrames<'_> {
    /// Returns the gaps in order.
    pub(super) fn gaps(mut self) -> MissingTurns {
        let trailers = self.journal.contents.iter().flat_map(|file| &file.later.trailers);
        let trailer = trailers.max_by_key(|it| (it.generation, it.last)).copied();
        let runs = self.runs(trailer);
        let synced = self.synced(&runs, trailer);
        let mut gaps = Vec::new();
        let mut cursor = self.start();
        for (file, mut run) in runs {
            let (Some(first), Some(last)) = (run.frames.first(), run.frames.last()) else {
                continue;
            };
            let first = first.stamp;
            let last = last.stamp;
            if last.sequence <= self.last.max(cursor.turn) {
                continue;
            }
            let next = JournalCursor {
                file,
                position: run.start,
                generation: first.generation,
                turn: first.previous,
            };
            run.frames.retain(|frame| frame.stamp.sequence > self.last);
            gaps.push(JournalGap { frames: run.frames, ..self.gap(cursor, next, synced) });
            cursor = JournalCursor { position: run.end, turn: last.sequence, ..next };
        }
        if let Some(trailer) = trailer.filter(|it| it.last > self.last.max(cursor.turn)) {
            let file = usize::from(self.journal.contents[1].later.trailers.contains(&trailer));
            for (position, turn) in [(trailer.start, trailer.synced), (trailer.end, trailer.last)] {
                let next = JournalCursor { file, position, generation: trailer.generation, turn };
                if turn > self.last.max(cursor.turn) {
                    gaps.push(self.gap(cursor, next, synced));
                    cursor = next;
                }
            }
        }
        let after = self.last.max(cursor.turn);
        let truncated = (0..2).find(|file| self.journal.contents[*file].truncated_to.is_some());
        let lost_end = |file| JournalGap {
            file,
            position: if file == cursor.file { cursor.position } else { 0 },
            after,
            through: synced.max(after + 1),
            kind: GapKind::Damage,
            ..JournalGap::default()
        };
        let mut open_end = None;
        if synced > after || truncated.is_some() {
            gaps.push(lost_end(truncated.unwrap_or(cursor.file)));
        } else {
            gaps.extend(self.torn_frame(cursor, after));
            if let Some(state) = self.journal.state
                && state.precedes_segments
                && self.has_checkpoint
                && self.journal.contents[state.active].is_end_unproven
            {
                open_end = Some(lost_end(state.active));
            }
        }
        gaps.iter_mut().for_each(|gap| gap.may_precede_lost_turns = !self.was_synced);
        MissingTurns { gaps, open_end }
    }

    /// Returns the gap for an invalid frame that would follow turn `after`, if there is one.
    fn torn_frame(&self, cursor: JournalCursor, after: u64) -> Option<JournalGap> {
        let mut files = self.journal.contents.iter().enumerate();
        files.find_map(|(file, contents)| {
            let position = if file == cursor.file { cursor.position } else { 0 };
            let read_end = contents.end + contents.rest.len() as u64;
            let rest = contents.bytes(position, read_end)?;
            let FrameStamp { generation, sequence, previous, .. } = FrameScanner::peek(&rest)?;
            let stated_end = position + FrameScanner::stated_size(&rest)?;
            let bytes = contents.bytes(position, read_end.min(stated_end));
            let is_next = generation >= self.begun.max(cursor.generation)
                && previous == after
                && sequence > after;
            // A torn header can state a length of zero.
            let is_truncated = read_end < stated_end || stated_end == position + HEADER_BYTES;
            is_next.then(|| JournalGap {
                file,
                position,
                generation,
                after,
                through: sequence,
                bytes,
                extent: if is_truncated {
                    GapExtent::TruncatedFrame
                } else {
                    GapExtent::SingleFrame
                },
                ..JournalGap::default()
            })
        })
    }

    /// Returns the end of the leading frames that contain the last reached turn, or else the start
    /// of the journal after the checkpoint.
    fn start(&self) -> JournalCursor {
        let ends = self.journal.contents.iter().enumerate().filter_map(|(file, contents)| {
            let last = contents.last.filter(|it| it.generation >= self.begun)?;
            let is_reached =
                self.newer.first().is_none_or(|it| it.stamp.generation != last.generation);
            let turn = last.sequence.min(self.last);
            is_reached.then_some(JournalCursor {
                file,
                position: contents.end,
                generation: last.generation,
                turn,
            })
        });
        ends.max_by_key(|cursor| cursor.generation).unwrap_or_else(|| {
            let state = self.journal.state;
            let file = state
                .map_or(0, |it| if it.previous > self.last { 1 - it.active } else { it.active });
            JournalCursor { file, position: 0, generation: 0, turn: self.last }
        })
    }

    /// Returns the runs that are part of the journal, in order. The others are left from failed
    /// writes.
    fn runs(&mut self, trailer: Option<WriteTrailer>) -> Vec<(usize, FrameRun)> {
        let mut runs = Vec::new();
        let previous = self.journal.state.map(|state| state.previous);
        for (file, contents) in self.journal.contents.iter().enumerate() {
            let generation = contents.last.map(|stamp| stamp.generation);
            if self.newer.first().is_some_and(|first| Some(first.stamp.generation) == generation) {
                runs.push((
                    file,
                    FrameRun { start: 0, end: contents.end, frames: self.newer.clone() },
                ));
            }
            let is_in_journal = |run: &&FrameRun| {
                !self.was_synced
                    || trailer.is_some_and(|trailer| trailer.end == run.end)
                    || run
                        .frames
                        .iter()
                        .any(|it| it.stamp.follows_sync || Some(it.stamp.sequence) == previous)
            };
            runs.extend(
                contents.later.runs.iter().filter(is_in_journal).map(|run| (file, run.clone())),
            );
        }
        // A misdirected write can put a copy of later frames into the gap before them.
        let all = runs.clone();
        runs.retain(|(file, run)| !all.iter().any(|it| it.0 == *file && is_copy_of(run, &it.1)));
        runs.order_by_key(|(_, run)| run.frames.first().map(|frame| frame.stamp.sequence));
        // A failed write can be left at the end of the older file.
        let mut bound = u64::MAX;
        for (_, run) in runs.iter_mut().rev() {
            run.frames.retain(|frame| frame.stamp.sequence <= bound);
            bound = run.frames.first().map_or(bound, |frame| frame.stamp.previous);
        }
        runs
    }

    /// Returns the highest turn that is known to have been synced.
    fn synced(&self, runs: &[(usize, FrameRun)], trailer: Option<WriteTrailer>) -> u64 {
        let by_frames = runs.iter().filter_map(|(_, run)| run.synced_turn());
        let by_switch = self.newer.first().filter(|_| self.was_synced).map(|it| it.stamp.previous);
        let state =
            self.journal.state.filter(|it| self.has_checkpoint && (it.syncs || it.is_clean));
        let by_state = state.map(|state| state.previous);
        by_frames
            .chain(by_switch)
            .chain(by_state)
            .chain(trailer.map(|it| it.synced))
            .max()
            .unwrap_or(0)
    }

    fn gap(&self, from: JournalCursor, to: JournalCursor, synced: u64) -> JournalGap {
        let contents = &self.journal.contents;
        let reached = self.last.max(from.turn);
        let kind = if to.turn <= reached {
            GapKind::Covered
        } else if synced > reached {
            GapKind::Damage
        } else {
            GapKind::Unsynced
        };
        let mut gap = JournalGap {
            file: to.file,
            position: from.position,
            generation: to.generation,
            after: from.turn.min(to.turn),
            through: to.turn,
            kind,
            ..JournalGap::default()
        };
        let old_end =
            contents[from.file].later.trailers.iter().find(|it| it.generation == from.generation);
        let next = self.journal.state.filter(|state| state.generation == to.generation);
        // A trailer beyond the start of the next generation belongs to a failed write.
        let old_end = old_end.filter(|it| next.is_none_or(|state| it.last <= state.previous));
        if from.generation == to.generation {
            gap.bytes = contents[to.file].bytes(from.position, to.position);
        } else if to.position == 0 && gap.kind == GapKind::Covered {
            gap.bytes = Some(Bytes::new());
        } else if let Some(trailer) = old_end.filter(|it| it.last > from.turn) {
            // The gap is at the end of the older file.
            gap.file = from.file;
            gap.bytes =
                contents[from.file].bytes(from.position, trailer.end).filter(|_| to.position == 0);
        } else if to.position == 0 {
            gap.file = 1 - to.file;
        } else {
            (gap.position, gap.bytes) = (0, contents[to.file].bytes(0, to.position));
        }
        gap
    }
}

/// Returns whether a later run has every frame of `run`.
fn is_copy_of(run: &FrameRun, later: &FrameRun) -> bool {
    let has = |frame: Option<&JournalFrame>| {
        frame.is_some_and(|frame| later.frames.iter().any(|it| it.stamp == frame.stamp))
    };
    later.start > run.start && has(run.frames.first()) && has(run.frames.last())
}
