//! What each segment of a log must contain, and the parts that are known not to.

use alloc::vec::Vec;

use super::Log;
use super::epoch_check::EpochCheck;
use super::walk::{DamagedRange, SegmentSpan};
use crate::io::{FilePath, RemoteFile};

use crate::types::{Offset, PartitionId};

/// Where other copies of a segment's batches may be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum OtherCopy {
    None,
    /// In the journal, as batches of this log.
    Journal(PartitionId),
    /// In the copy of a segment of the metadata log.
    Metadata,
}

/// A damaged range of a local or remote segment.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct KnownDamage {
    path: FilePath,
    /// The base offset of the segment.
    base: Offset,
    range: DamagedRange,
}

impl Log {
    /// Returns the written part of the local or remote segment with this base offset.
    pub(crate) fn span_at(&self, base: Offset, is_remote: bool) -> Option<SegmentSpan> {
        if is_remote {
            let remote = self.remote.as_ref()?;
            return remote
                .file_of(base)
                .filter(|it| it.base == base)
                .map(|it| self.remote_span(it));
        }
        let at = self.index_of(base)?;
        let segment = &self.segments[at];
        Some(SegmentSpan {
            path: segment.log_path(&self.dir.name),
            size: segment.written,
            offsets: base..self.end_of(at)?.offset.min(self.written_end()).max(base),
            holes_end: self.cleaned.holes_end,
        })
    }

    /// Returns the first local or remote segment that has written batches at or after `offset`.
    pub(crate) fn span_after(&self, offset: Offset, is_remote: bool) -> Option<SegmentSpan> {
        if is_remote {
            return self.remote.as_ref()?.file_of(offset).map(|file| self.remote_span(file));
        }
        let segments = &self.segments[self.segment_of(offset).unwrap_or(0)..];
        let mut spans = segments.iter().filter_map(|segment| self.span_at(segment.base, false));
        spans.find(|span| span.size > 0 && span.offsets.end > offset)
    }

    fn remote_span(&self, file: &RemoteFile) -> SegmentSpan {
        let holes_end = self.remote.as_ref().map_or(0, |remote| remote.holes_end);
        SegmentSpan {
            path: file.path.clone(),
            size: file.bytes,
            offsets: file.base..file.end,
            holes_end,
        }
    }

    /// Returns the check of the leader epochs in a segment. `is_cache` is set if the local segments are
    /// only a cache.
    pub(crate) fn epoch_check(&self, span: &SegmentSpan, is_cache: bool) -> EpochCheck {
        if let Some(remote) = self.remote.as_ref().filter(|_| span.path.is_object()) {
            return EpochCheck::new(&remote.leader_epochs, remote.end);
        }
        // A checkpoint updates the epochs together with the snapshot. In the metadata log, the record that
        // begins an epoch is written before that epoch is known.
        if is_cache || self.durable.snapshot.is_none() || self.id == PartitionId::METADATA {
            return EpochCheck::default();
        }
        EpochCheck::new(&self.durable.leader_epochs, self.durable.end)
    }

    /// Returns where other copies of a local segment's batches may be.
    pub(crate) fn other_copy(&self) -> OtherCopy {
        if self.id == PartitionId::METADATA {
            OtherCopy::Metadata
        } else {
            OtherCopy::Journal(self.id)
        }
    }

    /// Replaces the known damage of a segment.
    pub(crate) fn set_damaged(&mut self, span: &SegmentSpan, ranges: &[DamagedRange]) {
        self.damaged.retain(|known| known.path != span.path);
        self.damaged.extend(ranges.iter().map(|range| KnownDamage {
            path: span.path.clone(),
            base: span.offsets.start,
            range: range.clone(),
        }));
        if !ranges.is_empty() {
            self.cleaned.failed_runs = 0;
        }
    }

    /// Returns the segments that have known damage, and forgets that of the segments which no
    /// longer exist.
    pub(crate) fn damaged_spans(&mut self) -> Vec<SegmentSpan> {
        let mut spans = Vec::new();
        for known in core::mem::take(&mut self.damaged) {
            let span = self.span_at(known.base, known.path.is_object());
            if let Some(span) = span.filter(|span| span.path == known.path) {
                spans.push(span);
                self.damaged.push(known);
            }
        }
        spans.dedup();
        spans
    }

    /// Returns whether one of the local segments has known damage.
    pub(crate) fn has_damaged_segment(&self) -> bool {
        self.damaged.iter().any(|it| !it.path.is_object() && self.index_of(it.base).is_some())
    }

    /// Returns whether `offset` is in a damaged range of a local or remote segment.
    pub(crate) fn is_damaged_at(&self, offset: Offset) -> bool {
        self.damaged.iter().any(|known| known.range.offsets.contains(&offset))
    }

    /// Returns the position in a file from which `offset` can be read without crossing damage, given
    /// the position that the index suggests. Returns `None` if the offset itself is damaged.
    pub(crate) fn readable_from(
        &self,
        path: &FilePath,
        offset: Offset,
        position: u64,
    ) -> Option<u64> {
        self.damage_in(path).try_fold(position, |position, range| {
            if range.offsets.end <= offset {
                Some(position.max(range.bytes.end))
            } else {
                (offset < range.offsets.start).then_some(position)
            }
        })
    }

    /// Returns the position at which a read from `position` must stop, if there is damage ahead.
    pub(crate) fn readable_until(&self, path: &FilePath, position: u64) -> Option<u64> {
        let ahead = self.damage_in(path).filter(|range| range.bytes.end > position);
        ahead.map(|range| range.bytes.start).min()
    }

    pub(crate) fn damage_in(&self, path: &FilePath) -> impl Iterator<Item = &DamagedRange> {
        self.damaged.iter().filter(move |known| known.path == *path).map(|known| &known.range)
    }
}
