//! The scrubber reads every segment in the background, so that corruption is found and reported
//! before a consumer needs the data. The broker limits its rate.

use core::ops::Bound;

use bytes::Bytes;

use super::log::walk::{SegmentPart, SegmentSpan, SegmentWalk};
use super::{FileOpPurpose, Store};
use crate::io::{FileError, FileOp, FileOutcome, FileResult};
use crate::mark;
use crate::types::{Offset, PartitionId};

/// The least that a read counts against the rate limit, because a small read still costs a seek.
const READ_COST_MIN: u64 = 64 << 10;

/// The progress of a pass over all logs.
#[derive(Clone, Debug, Default)]
pub(crate) struct ScrubState {
    /// The current log, and the offset below which it has been verified.
    cursor: Option<(PartitionId, Offset)>,
    walk: Option<SegmentWalk>,
    /// The bytes that may still be read. Negative after a read that exceeded the allowance.
    allowance: i64,
    is_reading: bool,
    is_complete: bool,
    pub(crate) verified_bytes: u64,
}

impl Store {
    /// Allows the scrubber to read `bytes` more. Returns `false` once if it has completed a pass;
    /// the next call starts another.
    pub(crate) fn scrub(&mut self, bytes: u64) -> bool {
        if core::mem::take(&mut self.scrub.is_complete) {
            mark!(ScrubCompleted);
            return false;
        }
        // An unused allowance expires, so that a slow disk is not followed by a burst.
        self.scrub.allowance = self.scrub.allowance.min(0).saturating_add_unsigned(bytes);
        self.continue_scrub();
        true
    }

    /// Returns the bytes that the scrubber has read since startup.
    pub(crate) const fn scrubbed_bytes(&self) -> u64 {
        self.scrub.verified_bytes
    }

    fn continue_scrub(&mut self) {
        while !self.scrub.is_reading && self.scrub.allowance > 0 && !self.stopping {
            let chunk_bytes = self.config.scan_chunk_bytes;
            if let Some(walk) = &mut self.scrub.walk
                && let Some((position, length)) = walk.next_read(chunk_bytes)
            {
                let op = FileOp::Read { path: walk.span.path.clone(), position, length };
                let cost = u64::from(length).max(READ_COST_MIN);
                self.scrub.allowance = self.scrub.allowance.saturating_sub_unsigned(cost);
                self.scrub.is_reading = true;
                self.emit(FileOpPurpose::Scrub, op);
            } else if let Some((id, span)) = self.next_segment_to_scrub() {
                self.scrub.cursor = Some((id, span.offsets.end));
                self.scrub.walk = Some(SegmentWalk::new(span));
            } else {
                let verified_bytes = self.scrub.verified_bytes;
                self.scrub =
                    ScrubState { is_complete: true, verified_bytes, ..ScrubState::default() };
            }
        }
    }

    fn next_segment_to_scrub(&self) -> Option<(PartitionId, SegmentSpan)> {
        let first = self.scrub.cursor.map_or(Bound::Unbounded, |(id, _)| Bound::Included(id));
        let mut logs = self.logs.by_id.range((first, Bound::Unbounded));
        logs.find_map(|(id, log)| {
            let done = self.scrub.cursor.filter(|(current, _)| current == id);
            let from = done.map_or(log.log_start, |(_, offset)| offset.max(log.log_start));
            let span = log.span_after(from, self.damage.is_cache).filter(|_| !log.offline)?;
            // Each pass stops at the segment's size when it got there, or it would never end.
            let is_new = done.is_none_or(|(_, offset)| span.offsets.start >= offset);
            is_new.then_some((*id, span))
        })
    }

    pub(crate) fn scrub_read_done(&mut self, result: FileResult) {
        self.scrub.is_reading = false;
        let (Some(walk), Some((id, _))) = (&mut self.scrub.walk, self.scrub.cursor) else { return };
        let mut is_suspect = result == Err(FileError::Io);
        let bytes = if let Ok(FileOutcome::Bytes(bytes)) = result { bytes } else { Bytes::new() };
        self.scrub.verified_bytes += bytes.len() as u64;
        walk.feed(bytes, |part| is_suspect |= matches!(part, SegmentPart::Damaged(_)));
        if let Some(SegmentWalk { span, .. }) = self.scrub.walk.take_if(|_| is_suspect) {
            // Retention or compaction may have removed the file, so look the segment up again.
            let log = self.logs.by_id.get(&id);
            let current =
                log.and_then(|log| log.span_at(span.offsets.start, span.path.is_object()));
            if let Some(span) = current {
                self.inspect(id, span, None);
            }
        }
        self.continue_scrub();
    }
}
