//! Reads the two journal files. If nothing proves that a file ends where its valid frames end, the
//! rest of it is searched for later frames, and the file is read again: a bad read would look like a
//! torn write.

use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};

use super::resumable_step::{StepInterrupt, StepResults};
use crate::files;
use crate::files::checkpoint::CheckpointImage;
use crate::io::FilePath;
use crate::io::{FileOp, IoQueue};
use crate::journal::GENERATIONS_UNREAD_MAX;
use crate::journal::end_marker::{JournalState, WriteTrailer, trailer_position};
use crate::journal::frame::{
    FrameScanResult, FrameScanner, FrameStamp, HEADER_BYTES, JournalFrame,
};
use crate::journal::search::{FoundFrames, search};
use crate::mark;
use crate::repeated_read::{Agreement, RepeatedRead};

/// The number of chunks that are searched in a journal that was not synced. Gaps in it are normal
/// after a power loss, so the whole file is not worth reading at every start.
const UNSYNCED_SEARCH_CHUNKS: u64 = 4;

/// The contents of one journal file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct JournalFileContents {
    /// The consecutive valid frames at the start of the file.
    pub(super) frames: Vec<JournalFrame>,
    /// The last turn before them.
    pub(super) previous: u64,
    /// The header of the last of them, and (next field) the position after it.
    pub(super) last: Option<FrameStamp>,
    pub(super) end: u64,
    /// The bytes after those frames, as far as they were read.
    pub(super) rest: Bytes,
    /// The frames and trailers in `rest`.
    pub(super) later: FoundFrames,
    /// The length of the file, if it is shorter than when it was written and its end is unproven.
    pub(super) truncated_to: Option<u64>,
    /// Whether nothing shows that the file ends after its leading frames.
    pub(super) is_end_unproven: bool,
    /// The position up to which a later write or the checkpoint shows that the file was synced.
    synced_end: u64,
    /// The chunks that reach beyond it, by position. Only kept for a journal that is synced.
    unsynced_chunks: Vec<(u64, Bytes)>,
}

impl JournalFileContents {
    /// Returns the bytes between two positions after the leading frames.
    pub(super) fn bytes(&self, start: u64, end: u64) -> Option<Bytes> {
        let index = |position: u64| usize::try_from(position.checked_sub(self.end)?).ok();
        self.rest.get(index(start)?..index(end)?).map(|bytes| self.rest.slice_ref(bytes))
    }
}

/// The progress of reading the journal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct JournalFiles {
    /// The journal state, unless it is unreadable or older than the checkpoint.
    pub(super) state: Option<JournalState>,
    pub(super) contents: [JournalFileContents; 2],
    /// Whether the checkpoint covers every turn in each file, as it does after a clean shutdown.
    pub(super) covered: [bool; 2],
    scan: FrameScanner,
    /// The bytes after the leading frames, once those have ended.
    rest: Option<BytesMut>,
    read_bytes: u64,
    /// The end of the leading frames and the CRC of the rest, in earlier reads of the file.
    reads: RepeatedRead<(u64, u32)>,
}

impl JournalFiles {
    /// Reads the next chunk of a file. Returns whether the file is done.
    pub(super) fn read(
        &mut self,
        steps: &mut StepResults,
        file: usize,
        chunk: u32,
        checkpoint: Option<&CheckpointImage>,
    ) -> Result<bool, StepInterrupt> {
        let path = FilePath::from(files::JOURNAL[file]);
        let position = self.read_bytes;
        let is_covered = position == 0 && self.is_covered(file, checkpoint);
        let length = if is_covered { HEADER_BYTES as u32 } else { chunk };
        let is_valid = |part: &Bytes| {
            !is_covered || FrameScanner::peek(part).is_some() || part.iter().all(|it| *it == 0)
        };
        let part = steps.run(|steps| steps.read_valid(&path, position, length, is_valid))?;
        // Check the header even of a covered file, in case the last write of the state was lost.
        let generation = FrameScanner::peek(&part).map(|stamp| stamp.generation);
        if is_covered && generation <= self.state.map(|state| state.generation) {
            self.covered[file] = true;
            return Ok(true);
        }
        if position == 0 {
            self.state.take_if(|state| Some(state.generation) < generation && is_covered);
        }
        let is_at_end = part.len() < length as usize;
        self.read_bytes += part.len() as u64;
        if let Some(rest) = &mut self.rest {
            rest.extend_from_slice(&part);
        } else if self.scan_frames(file, part, checkpoint) && !is_at_end {
            return Ok(false);
        } else {
            self.rest = Some(BytesMut::from(&self.scan.rest()[..]));
        }
        let rest = self.rest.take().unwrap_or_default();
        let is_proven = self.is_end_proven(file, &rest, checkpoint);
        let is_unsynced = self.state.is_some_and(|state| !state.syncs);
        let is_enough =
            is_unsynced && rest.len() as u64 >= UNSYNCED_SEARCH_CHUNKS * u64::from(chunk);
        if !(is_proven || is_at_end || is_enough) {
            self.rest = Some(rest);
            return Ok(false);
        }
        // Without a checkpoint, the proof is too weak to rule out a bad read. A new directory has
        // neither a checkpoint nor journal files.
        let is_suspect = if checkpoint.is_some() { !is_proven } else { self.read_bytes > 0 };
        let needs_reread = is_suspect
            && self.reads.add((self.contents[file].end, crc32c::crc32c(&rest)))
                == Agreement::ReadAgain;
        if needs_reread {
            self.contents[file] = JournalFileContents::default();
        } else {
            self.reads = RepeatedRead::default();
            if !is_proven {
                self.search_rest(file, rest.freeze(), is_at_end, checkpoint);
            }
        }
        (self.scan, self.read_bytes) = (FrameScanner::default(), 0);
        Ok(!needs_reread)
    }

    /// Returns an operation that writes the frames of the last write again. If its sync failed, the
    /// kernel has marked its pages clean, so they are readable but no later sync stores them.
    pub(super) fn rewrite_of_last_write(&self) -> Option<FileOp> {
        let generation = |file: usize| self.contents[file].last.map(|stamp| stamp.generation);
        let file = usize::from(generation(1) > generation(0));
        let contents = &self.contents[file];
        let mut data = Vec::new();
        for (at, chunk) in &contents.unsynced_chunks {
            let start = contents.synced_end.max(*at);
            let end = contents.end.min(at + chunk.len() as u64);
            if start < end {
                data.push(chunk.slice((start - at) as usize..(end - at) as usize));
            }
        }
        if data.is_empty() {
            return None;
        }
        let path = files::JOURNAL[file].into();
        Some(FileOp::Write {
            path,
            position: contents.synced_end,
            data,
            sync: false,
            lane: IoQueue::Data,
        })
    }

    /// Returns whether the state shows that the checkpoint covers every turn in the file.
    fn is_covered(&self, file: usize, checkpoint: Option<&CheckpointImage>) -> bool {
        self.state.zip(checkpoint).is_some_and(|(state, checkpoint)| {
            state.previous <= checkpoint.sequence && (state.is_clean || file != state.active)
        })
    }

    /// Decodes the frames in the next bytes. Returns whether more frames may follow.
    fn scan_frames(
        &mut self,
        file: usize,
        part: Bytes,
        checkpoint: Option<&CheckpointImage>,
    ) -> bool {
        let covered = checkpoint.map_or(0, |image| image.sequence);
        let contents = &mut self.contents[file];
        if self.state.is_some_and(|state| state.syncs) {
            contents
                .unsynced_chunks
                .retain(|(at, chunk)| at + chunk.len() as u64 > contents.synced_end);
            contents.unsynced_chunks.push((self.read_bytes - part.len() as u64, part.clone()));
        }
        self.scan.push(part);
        loop {
            match self.scan.next_frame() {
                FrameScanResult::JournalFrame(mut frame) => {
                    if frame.stamp.sequence <= covered {
                        // The entries of covered turns would keep the read buffers in memory.
                        frame.entries = Vec::new();
                    }
                    if contents.last.is_none() {
                        contents.previous = frame.stamp.previous;
                    }
                    contents.last = Some(frame.stamp);
                    let start = contents.end;
                    contents.end = self.read_bytes - self.scan.rest().len() as u64;
                    if frame.stamp.sequence <= covered {
                        contents.synced_end = contents.end;
                    } else if frame.stamp.follows_sync {
                        contents.synced_end = start;
                    }
                    contents.frames.push(frame);
                }
                FrameScanResult::More => return true,
                FrameScanResult::End => return false,
            }
        }
    }

    /// Returns whether the file certainly has no later frame.
    fn is_end_proven(
        &self,
        file: usize,
        rest: &[u8],
        checkpoint: Option<&CheckpointImage>,
    ) -> bool {
        let JournalFileContents { last: Some(last), end, .. } = self.contents[file] else {
            return false;
        };
        let Some(state) = self.state else { return false };
        if file != state.active {
            // Without a checkpoint, this file's turns are only used if they reach the other file's.
            return last.sequence >= state.previous || checkpoint.is_none();
        }
        let padding = trailer_position(end, state.journal_bytes) - end;
        let trailer = rest.get(padding as usize..).and_then(WriteTrailer::decode);
        last.generation >= state.generation
            && trailer.is_some_and(|it| {
                (it.generation, it.last, it.end) == (last.generation, last.sequence, end)
            })
    }

    fn search_rest(
        &mut self,
        file: usize,
        rest: Bytes,
        is_at_end: bool,
        checkpoint: Option<&CheckpointImage>,
    ) {
        let contents = &mut self.contents[file];
        let of_state = self.state.map(|state| state.generation);
        let own = contents.last.map(|stamp| stamp.generation);
        let accepts = |generation: u64| match checkpoint.map(|image| image.generation) {
            Some(begun) => {
                let newest =
                    begun.saturating_add(GENERATIONS_UNREAD_MAX).max(of_state.unwrap_or(0));
                (begun..=newest).contains(&generation)
            }
            None => Some(generation) == of_state.max(own),
        };
        contents.later = search(&rest, contents.end, accepts);
        if rest.iter().take(HEADER_BYTES as usize).any(|byte| *byte != 0) {
            mark!(JournalTornTail);
        }
        let is_needed = |state: &JournalState| state.active == file && !state.is_clean;
        if let Some(state) = self.state.filter(is_needed) {
            let ends_in_zeros = rest.len() as u64 >= HEADER_BYTES && rest.iter().all(|it| *it == 0);
            let is_short = is_at_end && self.read_bytes < state.journal_bytes;
            contents.truncated_to = (is_short && !ends_in_zeros).then_some(self.read_bytes);
        }
        contents.rest = rest;
        contents.is_end_unproven = true;
    }
}
