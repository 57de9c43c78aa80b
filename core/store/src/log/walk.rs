//! Verifies every batch of a segment, and finds the next valid batch after an invalid one.

use core::ops::Range;

use bytes::{Buf, Bytes};

use super::block::{BatchDecodeError, LogBatch};
use crate::batch::BatchHeader;
use crate::io::FilePath;
use crate::types::Offset;

/// What a segment file or object must contain.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SegmentSpan {
    pub path: FilePath,
    pub size: u64,
    pub offsets: Range<Offset>,
    /// The offset below which compaction may have left gaps.
    pub holes_end: Offset,
}

/// A part of a segment that has no valid batch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct DamagedRange {
    pub(crate) bytes: Range<u64>,
    /// The offsets between the valid batches on either side.
    pub offsets: Range<Offset>,
    /// The length of the file, if it ends within the range.
    pub(crate) file_length: Option<u64>,
}

impl DamagedRange {
    /// Describes the range for [`Damage::problem`](crate::damage::Damage::problem).
    pub fn problem(&self, path: &FilePath) -> alloc::string::String {
        // A segment in a shared object does not begin at the start of the object.
        let origin = path.object_range().map_or(0, |range| range.position);
        let start = origin + self.bytes.start;
        let end = origin + self.bytes.end;
        match self.file_length.map(|length| origin + length) {
            Some(0) => "is missing or empty".into(),
            Some(length) if length == origin => {
                alloc::format!("is missing or ends before byte {origin}")
            }
            Some(length) => alloc::format!("is truncated: it has {length} of {end} bytes"),
            None => alloc::format!("is corrupt between bytes {start} and {end}"),
        }
    }
}

/// The next part of a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SegmentPart {
    Batch(LogBatch),
    Damaged(DamagedRange),
}

/// A pass over a segment, one read at a time.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SegmentWalk {
    pub(crate) span: SegmentSpan,
    position: u64,
    /// The offset after the last valid batch.
    next: Offset,
    /// The position after the last valid batch, while the walk is searching for another.
    invalid_since: Option<u64>,
    /// Whether a damaged range has ended.
    has_damage: bool,
    /// The minimum length of the next read, and (next field) the length of the last one.
    needed: u64,
    requested: u64,
    is_done: bool,
}

impl SegmentWalk {
    pub const fn new(span: SegmentSpan) -> Self {
        Self::from_position(span, 0)
    }

    /// Creates a walk that begins at `position`, where the span's first offset is stored.
    pub(crate) const fn from_position(span: SegmentSpan, position: u64) -> Self {
        let next = span.offsets.start;
        let is_done = position >= span.size;
        let invalid_since = None;
        let has_damage = false;
        Self { span, position, next, invalid_since, has_damage, needed: 0, requested: 0, is_done }
    }

    /// Returns the position and length of the next read, or `None` at the end of the segment.
    pub fn next_read(&mut self, chunk_bytes: u32) -> Option<(u64, u32)> {
        let least = self.needed.max(2 * BatchHeader::LENGTH as u64);
        let length = least.max(chunk_bytes.into()).min(self.span.size.checked_sub(self.position)?);
        let length = u32::try_from(length).unwrap_or(u32::MAX);
        self.requested = length.into();
        (!self.is_done).then_some((self.position, length))
    }

    pub(crate) const fn is_done(&self) -> bool {
        self.is_done
    }

    /// Returns whether the walk has passed invalid bytes, and not found the next valid batch yet.
    pub(crate) const fn is_searching(&self) -> bool {
        self.invalid_since.is_some()
    }

    /// Processes the bytes of the last read. A missing file reads as no bytes.
    pub fn feed(&mut self, mut bytes: Bytes, mut visit: impl FnMut(SegmentPart)) {
        let read_end = self.position + bytes.len() as u64;
        let is_short = (bytes.len() as u64) < self.requested;
        let limit = if is_short { read_end } else { self.span.size };
        self.needed = 0;
        while self.position + BatchHeader::LENGTH as u64 <= limit {
            let Some(header) = BatchHeader::decode(&bytes) else { return };
            let size = header.size() as u64;
            let mut skip = distance_to_next_magic(&bytes);
            if self.is_plausible(&header) && self.position + size <= limit {
                let mut rest = bytes.clone();
                let with_next = (size + BatchHeader::LENGTH as u64).min(limit - self.position);
                match LogBatch::split_from(&mut rest) {
                    Ok(_) if self.invalid_since.is_some() && (bytes.len() as u64) < with_next => {
                        return self.needed = with_next;
                    }
                    Ok(batch) if self.has_damaged_offset(&batch, &rest) => skip = header.size(),
                    Ok(batch) => {
                        self.end_damage(self.position, header.base_offset, None, &mut visit);
                        (self.position, self.next, bytes) =
                            (self.position + size, batch.end(), rest);
                        visit(SegmentPart::Batch(batch));
                        continue;
                    }
                    Err(BatchDecodeError::Corrupt) if bytes.len() as u64 >= with_next => {
                        skip = skip_for(&header, &bytes, self.span.offsets.end);
                    }
                    Err(_) => return self.needed = with_next,
                }
            }
            self.invalid_since.get_or_insert(self.position);
            self.position += skip as u64;
            bytes.advance(skip);
        }
        let lacks_offsets = self.next < self.span.offsets.end && self.next >= self.span.holes_end;
        if self.position < self.span.size || lacks_offsets {
            self.invalid_since.get_or_insert(self.position);
        }
        let file_length = is_short.then_some(read_end);
        self.end_damage(self.span.size, self.span.offsets.end, file_length, &mut visit);
        self.is_done = true;
    }

    fn is_plausible(&self, header: &BatchHeader) -> bool {
        let may_skip = self.invalid_since.is_some() || self.next < self.span.holes_end;
        header.magic == 2
            && header.size() >= BatchHeader::LENGTH
            && (header.base_offset == self.next || (may_skip && header.base_offset > self.next))
            && header.last_offset() < self.span.offsets.end
    }

    /// Returns whether the damage before a batch may extend into its base offset, which the CRC does
    /// not cover. `rest` has the bytes after the batch.
    fn has_damaged_offset(&self, batch: &LogBatch, rest: &[u8]) -> bool {
        if self.invalid_since.is_none() {
            return false;
        }
        // The damaged bytes held at least one offset, unless earlier batches were misdirected.
        let skips_no_offset = batch.header.base_offset == self.next && !self.has_damage;
        let is_last = self.position + batch.size() == self.span.size;
        let following = match BatchHeader::decode(rest) {
            _ if is_last => Some(self.span.offsets.end).filter(|end| *end < Offset::MAX),
            header => header.filter(|it| it.magic == 2).map(|it| it.base_offset),
        };
        let is_compacted = batch.end() <= self.span.holes_end;
        skips_no_offset || (!is_compacted && following.is_some_and(|next| next > batch.end()))
    }

    fn end_damage(
        &mut self,
        position: u64,
        offset: Offset,
        file_length: Option<u64>,
        visit: &mut impl FnMut(SegmentPart),
    ) {
        if let Some(start) = self.invalid_since.take() {
            self.has_damage = true;
            let bytes = start..position;
            let offsets = self.next..offset;
            visit(SegmentPart::Damaged(DamagedRange { bytes, offsets, file_length }));
        }
    }
}

/// Returns how far to advance until a header may begin. A damaged range can have many zeros.
fn distance_to_next_magic(bytes: &[u8]) -> usize {
    const MAGIC_POSITION: usize = 16;
    let later = &bytes[MAGIC_POSITION + 1..];
    1 + later.iter().position(|byte| *byte == 2).unwrap_or(later.len())
}

/// Returns how far to advance past a batch with a wrong CRC. If its length is consistent with what
/// follows, its records are not searched, because they may contain bytes that look like a batch.
fn skip_for(header: &BatchHeader, bytes: &[u8], end_offset: Offset) -> usize {
    const CRC_START: usize = 21;
    let is_followed_at = |position: usize| {
        BatchHeader::decode(&bytes[position..]).is_some_and(|next| {
            next.magic == 2
                && next.base_offset > header.base_offset
                && next.base_offset < end_offset
        })
    };
    // The CRC does not cover the length. If it matches a shorter batch, the length is what is damaged, and
    // would skip intact batches.
    let mut crc = 0;
    let mut covered = CRC_START;
    for length in (BatchHeader::LENGTH..header.size()).filter(|it| is_followed_at(*it)) {
        crc = crc32c::crc32c_append(crc, &bytes[covered..length]);
        covered = length;
        if crc == header.crc {
            return length;
        }
    }
    if bytes.len() == header.size() || is_followed_at(header.size()) { header.size() } else { 1 }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::testing::batch_at;

    #[test]
    fn damaged_length_hides_no_other_batch() {
        let batches = (0..9).map(|offset| batch_at(offset, 1, &[2; 40], 1_000));
        let intact: Vec<u8> =
            batches.flat_map(|it| it.bytes().flatten().copied().collect::<Vec<_>>()).collect();
        let size = intact.len() / 9;
        for length in 0..intact.len() as u32 {
            let mut bytes = intact.clone();
            bytes[size + 8..size + 12].copy_from_slice(&length.to_be_bytes());
            let path = FilePath::from("segment");
            let span = SegmentSpan { path, size: bytes.len() as u64, offsets: 0..9, holes_end: 0 };
            let mut walk = SegmentWalk::new(span);
            let mut found = 0;
            while let Some((position, length)) = walk.next_read(256) {
                let read = &bytes[position as usize..][..length as usize];
                walk.feed(Bytes::copy_from_slice(read), |part| {
                    found += usize::from(matches!(part, SegmentPart::Batch(_)));
                });
            }
            assert!(found >= 8, "a length of {length} leaves {found} batches");
        }
    }
}
