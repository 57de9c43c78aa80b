//! Finds the valid frames and trailers anywhere in a journal file, including after invalid bytes.

use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;

use super::end_marker::WriteTrailer;
use super::frame::{FrameScanResult, FrameScanner, HEADER_BYTES, JournalEntry, JournalFrame};
use crate::log::block::LogBatch;
use crate::types::PartitionId;

/// Unused parts of a journal file are zeros, which the search skips in blocks.
const ZERO_BLOCK: [u8; 512] = [0; _];
/// The smallest unit that a disk stores independently of the rest of a write.
const DISK_SECTOR_BYTES: u64 = 512;

/// Consecutive frames, each of which names the preceding one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct FrameRun {
    /// The position of the first frame.
    pub(crate) start: u64,
    /// The position after the last frame.
    pub(crate) end: u64,
    pub frames: Vec<JournalFrame>,
}

impl FrameRun {
    /// Returns the highest turn that these frames prove to have been synced.
    pub(crate) fn synced_turn(&self) -> Option<u64> {
        let mut synced = None;
        let mut position = self.start;
        for frame in &self.frames {
            if frame.stamp.follows_sync && !may_have_stale_magic(position) {
                synced = Some(frame.stamp.previous);
            }
            position += HEADER_BYTES + frame.entries.iter().map(JournalEntry::size).sum::<u64>();
        }
        synced
    }
}

/// Returns whether a valid frame at `position` can have the magic of an earlier frame.
///
/// The CRC does not cover the magic. If a sector ends after the magic and before the end of the
/// CRC, a power loss can leave that sector as it was in an earlier use of the file, and store the
/// rest of the frame.
fn may_have_stale_magic(position: u64) -> bool {
    let bytes_in_sector = DISK_SECTOR_BYTES - position % DISK_SECTOR_BYTES;
    (4..12).contains(&bytes_in_sector)
}

/// The result of a search.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct FoundFrames {
    pub runs: Vec<FrameRun>,
    pub trailers: Vec<WriteTrailer>,
    /// The stated extent of the first accepted frame that continues after the searched bytes.
    pub(crate) unfinished: Option<Range<u64>>,
}

/// Searches `bytes`, which begin at `position` in their file, for the accepted generations.
///
/// A record value can contain anything, including bytes that look like a frame. It cannot contain
/// the current generation, which advances by a random amount at each start.
pub fn search(bytes: &Bytes, position: u64, accepts: impl Fn(u64) -> bool) -> FoundFrames {
    let mut found = FoundFrames::default();
    let mut at = 0;
    while let Some(rest) = bytes.get(at..).filter(|rest| !rest.is_empty()) {
        if rest[0] == 0 && rest.starts_with(&ZERO_BLOCK) {
            at += ZERO_BLOCK.len();
            continue;
        }
        if rest[0] != b'V' {
            let window = &rest[..rest.len().min(ZERO_BLOCK.len())];
            at += window.iter().position(|byte| *byte == b'V').unwrap_or(window.len());
            continue;
        }
        found.trailers.extend(WriteTrailer::decode(rest).filter(|it| accepts(it.generation)));
        let mut scan = FrameScanner::default();
        let mut frames = Vec::new();
        if FrameScanner::peek(rest).is_some_and(|stamp| accepts(stamp.generation)) {
            let size = FrameScanner::stated_size(rest).expect("the header is complete");
            if size > rest.len() as u64 {
                let start = position + at as u64;
                found.unfinished.get_or_insert(start..start + size);
            }
            scan.push(bytes.slice(at..));
            while let FrameScanResult::JournalFrame(frame) = scan.next_frame() {
                frames.push(frame);
            }
        }
        if frames.is_empty() {
            at += 1;
            continue;
        }
        let start = position + at as u64;
        at = bytes.len() - scan.rest().len();
        found.runs.push(FrameRun { start, end: position + at as u64, frames });
    }
    found
}

/// Returns the batches of a log in a journal file whose turns were certainly persisted, because a
/// later write confirms it. Any other frame may be left from a turn that failed.
pub(crate) fn persisted_batches(file: &Bytes, id: PartitionId) -> Vec<LogBatch> {
    let mut batches = Vec::new();
    let FoundFrames { runs, trailers, .. } = search(file, 0, |_| true);
    for run in runs {
        let last = run.frames.last().map(|frame| (frame.stamp.generation, frame.stamp.sequence));
        let trailer = trailers.iter().find(|it| Some((it.generation, it.last)) == last);
        let synced = run.synced_turn().max(trailer.map(|it| it.synced)).unwrap_or(0);
        let frames = run.frames.into_iter().filter(|frame| frame.stamp.sequence <= synced);
        batches.extend(frames.flat_map(|frame| frame.entries).filter_map(|entry| match entry {
            JournalEntry::Append { id: of, block } if of == id => Some(block),
            _ => None,
        }));
    }
    batches
}
