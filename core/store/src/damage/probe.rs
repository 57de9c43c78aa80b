//! Checks whether the known damage of a segment is still there. It reads one batch for each damaged
//! range, whereas an inspection reads the whole segment.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::io::{FileOp, FileOutcome, FileResult};
use crate::log::walk::{DamagedRange, SegmentPart, SegmentSpan, SegmentWalk};

/// A probe in progress.
#[derive(Clone, Debug)]
pub(crate) struct DamageProbe {
    /// A walk from the start of each range that has not been read yet.
    walks: Vec<SegmentWalk>,
}

impl DamageProbe {
    /// Returns `None` if only an inspection can find one of the ranges, because it has no bytes.
    pub(crate) fn new<'a>(
        span: &SegmentSpan,
        ranges: impl Iterator<Item = &'a DamagedRange>,
    ) -> Option<Self> {
        let walks = ranges.map(|range| {
            let rest =
                SegmentSpan { offsets: range.offsets.start..span.offsets.end, ..span.clone() };
            (!range.bytes.is_empty()).then(|| SegmentWalk::from_position(rest, range.bytes.start))
        });
        Some(Self { walks: walks.collect::<Option<_>>()? })
    }

    /// Returns the next read, or `None` if all ranges are still damaged.
    pub(crate) fn next_op(&mut self) -> Option<FileOp> {
        let walk = self.walks.last_mut()?;
        let (position, length) = walk.next_read(0)?;
        Some(match walk.span.path.object_range() {
            // Nothing outside the part is downloaded.
            Some(range) => FileOp::Read {
                path: range.part(position, length.into()).path(),
                position: 0,
                length,
            },
            None => FileOp::Read { path: walk.span.path.clone(), position, length },
        })
    }

    /// Handles the result of the read. Returns whether a range now begins with a valid batch.
    pub(crate) fn on_result(&mut self, result: FileResult) -> bool {
        let walk = self.walks.last_mut().expect("the read belongs to a walk");
        let bytes = if let Ok(FileOutcome::Bytes(bytes)) = result { bytes } else { Bytes::new() };
        let mut is_valid = None;
        walk.feed(bytes, |part| {
            is_valid.get_or_insert(matches!(part, SegmentPart::Batch(_)));
        });
        if is_valid.is_some() || walk.is_searching() {
            self.walks.pop();
        }
        is_valid == Some(true)
    }
}
