//! The scrubber reads every segment in the background, so that corruption is found and reported
//! before a consumer needs the data. The broker limits its rate.

use core::ops::Bound;

use bytes::Bytes;

use super::log::walk::{SegmentPart, SegmentSpan, SegmentWalk};
use super::{FileOpPurpose, Store};
use crate::StoreStatus;
use crate::config::StoreConfig;
use crate::io::{FileError, FileOp, FileOutcome, FileResult};
use crate::log::epoch_check::EpochCheck;
use crate::log::registry::LogRegistry;
use crate::mark;
use crate::outbox::StoreOutbox;
use crate::types::{Offset, PartitionId};

/// The least that a read counts against the rate limit, because a small read still costs a seek.
const READ_COST_MIN: u64 = 64 << 10;

/// The progress of a pass over all logs.
#[derive(Clone, Debug, Default)]
pub(crate) struct Scrubber {
    /// The current log, and the offset below which it has been verified.
    cursor: Option<(PartitionId, Offset)>,
    walk: Option<SegmentWalk>,
    epochs: EpochCheck,
    /// The bytes that may still be read. Negative after a read that exceeded the allowance.
    allowance: i64,
    is_reading: bool,
    is_complete: bool,
    pub(crate) verified_bytes: u64,
}

impl Store {
    /// Allows the scrubber to read `bytes` more. Returns `false` once if it has completed a pass;
    /// the next call starts another.
    #[doc(hidden)]
    pub fn scrub(&mut self, bytes: u64) -> bool {
        if core::mem::take(&mut self.scrub.is_complete) {
            mark!(ScrubCompleted);
            return false;
        }
        // An unused allowance expires, so that a slow disk is not followed by a burst.
        self.scrub.allowance = self.scrub.allowance.min(0).saturating_add_unsigned(bytes);
        self.scrub.advance(&self.config, &self.status, &self.logs, &mut self.out);
        true
    }

    /// Returns the bytes that the scrubber has read since startup.
    #[doc(hidden)]
    pub const fn scrubbed_bytes(&self) -> u64 {
        self.scrub.verified_bytes
    }
}

impl Scrubber {
    pub(super) fn advance(
        &mut self,
        config: &StoreConfig,
        status: &StoreStatus,
        logs: &LogRegistry,
        out: &mut StoreOutbox,
    ) {
        while !self.is_reading && self.allowance > 0 && !status.stopping {
            let chunk_bytes = config.scan_chunk_bytes;
            if let Some(walk) = &mut self.walk
                && let Some((position, length)) = walk.next_read(chunk_bytes)
            {
                let op = FileOp::Read { path: walk.span.path.clone(), position, length };
                let cost = u64::from(length).max(READ_COST_MIN);
                self.allowance = self.allowance.saturating_sub_unsigned(cost);
                self.is_reading = true;
                out.emit(FileOpPurpose::Scrub, op);
            } else if let Some((id, span)) = self.next_segment(logs) {
                self.cursor = Some((id, span.offsets.end));
                self.epochs = logs.by_id[&id].epoch_check(&span, logs.damage.is_cache);
                self.walk = Some(SegmentWalk::new(span));
            } else {
                let verified_bytes = self.verified_bytes;
                *self = Scrubber { is_complete: true, verified_bytes, ..Scrubber::default() };
            }
        }
    }

    fn next_segment(&self, logs: &LogRegistry) -> Option<(PartitionId, SegmentSpan)> {
        let first = self.cursor.map_or(Bound::Unbounded, |(id, _)| Bound::Included(id));
        let mut remaining = logs.by_id.range((first, Bound::Unbounded));
        remaining.find_map(|(id, log)| {
            if log.offline {
                return None;
            }
            let done = self.cursor.filter(|(current, _)| current == id);
            let from = done.map_or(log.log_start, |(_, offset)| offset.max(log.log_start));
            let span = log.span_after(from, logs.damage.is_cache)?;
            // Each pass stops at the segment's size when it got there, or it would never end.
            let is_new = done.is_none_or(|(_, offset)| span.offsets.start >= offset);
            is_new.then_some((*id, span))
        })
    }

    /// Verifies what was read. Returns the segment if it must be inspected.
    pub(crate) fn on_result(
        &mut self,
        result: FileResult,
        logs: &LogRegistry,
    ) -> Option<(PartitionId, SegmentSpan)> {
        self.is_reading = false;
        let (id, _) = self.cursor?;
        let walk = self.walk.as_mut()?;
        let mut is_suspect = result == Err(FileError::Io);
        let bytes = if let Ok(FileOutcome::Bytes(bytes)) = result { bytes } else { Bytes::new() };
        self.verified_bytes += bytes.len() as u64;
        walk.feed(bytes, |part| {
            self.epochs.visit(&part);
            is_suspect |= matches!(part, SegmentPart::Damaged(_));
        });
        is_suspect |= walk.is_done() && !self.epochs.changed().is_empty();
        if !is_suspect {
            return None;
        }
        let span = self.walk.take()?.span;
        // Retention or compaction may have removed the file, so look the segment up again.
        let log = logs.by_id.get(&id)?;
        Some((id, log.span_at(span.offsets.start, span.path.is_object())?))
    }
}
