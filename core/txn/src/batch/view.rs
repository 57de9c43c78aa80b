//! Zero-copy parsing of a single record within a batch.
//!
//! Layout (`docs/protocol.md` §9.1): varint length, int8 attributes, varlong timestamp delta,
//! varint offset delta, key and value with varint lengths (-1 is null), varint header count,
//! headers. The fields must add up to exactly the length (`DefaultRecord.readFrom`).

use core::ops::Range;

use crate::codec::{read_varint, unzigzag};

/// The size of the smallest record, including its length field.
const RECORD_BYTES_MIN: usize = 7;

/// A read cursor. Positions are relative to the start of the records.
///
/// Its methods run for every produced record, and are inlined to keep the cursor in registers.
#[derive(Clone, Copy, Debug)]
pub(super) struct RecordCursor<'a> {
    bytes: &'a [u8],
    at: usize,
    end: usize,
}

/// The parsed fields of a record, with byte ranges for its key, value and headers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RecordView {
    pub(super) body_length: usize,
    pub(super) timestamp_delta: i64,
    pub(super) offset_delta: i32,
    pub(super) key: Option<Range<usize>>,
    pub(super) value: Option<Range<usize>>,
    pub(super) header_count: usize,
    /// The byte range of the headers. Read them with [`RecordCursor::header`].
    pub(super) headers: Range<usize>,
}

impl<'a> RecordCursor<'a> {
    pub(super) const fn new(bytes: &'a [u8], at: usize) -> Self {
        Self { bytes, at, end: bytes.len() }
    }

    /// Creates a cursor over a range of `bytes`.
    pub(super) const fn within(bytes: &'a [u8], part: Range<usize>) -> Self {
        Self { bytes, at: part.start, end: part.end }
    }

    pub(super) const fn position(&self) -> usize {
        self.at
    }

    pub(super) const fn remaining(&self) -> usize {
        self.end.saturating_sub(self.at)
    }

    #[inline(always)]
    fn byte(&mut self) -> Option<u8> {
        if self.at >= self.end {
            return None;
        }
        let byte = *self.bytes.get(self.at)?;
        self.at += 1;
        Some(byte)
    }

    #[inline(always)]
    fn unsigned(&mut self, bytes_max: u32) -> Option<u64> {
        let mut rest = self.bytes.get(self.at..self.end)?;
        let value = read_varint(&mut rest, bytes_max)?;
        self.at = self.end - rest.len();
        Some(value)
    }

    /// Reads a 32-bit zigzag varint.
    #[inline(always)]
    pub(super) fn varint(&mut self) -> Option<i32> {
        let raw = self.unsigned(5)? as u32;
        Some(unzigzag(raw.into()) as i32)
    }

    /// Reads a 64-bit zigzag varint.
    #[inline(always)]
    pub(super) fn varlong(&mut self) -> Option<i64> {
        self.unsigned(10).map(unzigzag)
    }

    #[inline(always)]
    fn skip(&mut self, length: usize) -> Option<Range<usize>> {
        let end = self.at.checked_add(length)?;
        if end > self.end {
            return None;
        }
        let range = self.at..end;
        self.at = end;
        Some(range)
    }

    /// Reads length-prefixed bytes. The inner `None` means null.
    #[inline(always)]
    pub(super) fn nullable(&mut self) -> Option<Option<Range<usize>>> {
        match self.varint()? {
            length if length < 0 => Some(None),
            length => self.skip(length as usize).map(Some),
        }
    }

    /// Reads one header: a non-null key and a nullable value.
    pub(super) fn header(&mut self) -> Option<(Range<usize>, Option<Range<usize>>)> {
        let key = self.nullable()??;
        Some((key, self.nullable()?))
    }

    /// Reads the next record. Returns `None` if it is malformed.
    #[inline(always)]
    pub(super) fn record(&mut self) -> Option<RecordView> {
        let body_length = usize::try_from(self.varint()?).ok()?;
        let body = self.skip(body_length)?;
        let mut inner = Self::within(self.bytes, body);
        let _attributes = inner.byte()?;
        let timestamp_delta = inner.varlong()?;
        let offset_delta = inner.varint()?;
        let key = inner.nullable()?;
        let value = inner.nullable()?;
        let header_count = usize::try_from(inner.varint()?).ok()?;
        if header_count > inner.remaining() {
            return None;
        }
        let headers_start = inner.position();
        for _ in 0..header_count {
            inner.header()?;
        }
        if inner.remaining() != 0 {
            return None;
        }
        let headers = headers_start..inner.position();
        Some(RecordView {
            body_length,
            timestamp_delta,
            offset_delta,
            key,
            value,
            header_count,
            headers,
        })
    }
}

/// Returns whether `bytes` bytes are enough for `records` records.
pub(super) const fn can_hold(bytes: usize, records: usize) -> bool {
    records <= bytes / RECORD_BYTES_MIN
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn varints_use_zigzag_encoding() {
        for (bytes, value) in [
            (&[0][..], 0),
            (&[1], -1),
            (&[2], 1),
            (&[0xc8, 1], 100),
            (&[0xff, 0xff, 0xff, 0xff, 0x0f], i32::MIN),
        ] {
            assert_eq!(RecordCursor::new(bytes, 0).varint(), Some(value));
            assert_eq!(RecordCursor::new(bytes, 0).varlong(), Some(i64::from(value)));
        }
    }

    #[test]
    fn overlong_or_truncated_varint_is_rejected() {
        assert_eq!(RecordCursor::new(&[0x80, 0x80, 0x80, 0x80, 0x80, 0], 0).varint(), None);
        assert_eq!(RecordCursor::new(&[0x80], 0).varint(), None);
    }

    #[test]
    fn record_fields_must_match_record_length() {
        let good = [0x0e, 0, 0, 0, 1, 2, b'v', 0];
        assert!(RecordCursor::new(&good, 0).record().is_some());
        for length in [0x0c, 0x10, 1, 0, 3] {
            let mut bad = good;
            bad[0] = length;
            assert_eq!(RecordCursor::new(&bad, 0).record(), None, "length byte {length}");
        }
    }
}
