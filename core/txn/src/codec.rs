//! Encoding and decoding of the primitive types in Kafka's persisted record schemas.
//!
//! The schemas themselves are defined in `group::records` and `meta::records`. Every read is
//! bounded by the remaining input, and corrupt input never causes a panic.

use alloc::vec::Vec;

use bytes::{BufMut, BytesMut};

/// An error decoding a persisted record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum RecordDecodeError {
    /// The input ends in the middle of a field.
    #[error("record is truncated")]
    Truncated,
    /// A length is negative or exceeds the remaining input.
    #[error("record contains an invalid length")]
    BadLength,
    /// A string is not UTF-8.
    #[error("record contains a string that is not valid UTF-8")]
    NotUtf8,
    /// A non-nullable field is null.
    #[error("record contains null in a non-nullable field")]
    UnexpectedNull,
    /// The record version is not supported by this release.
    #[error("unknown record version {0}")]
    UnknownVersion(i32),
}

/// A cursor over a record's bytes.
#[derive(Clone, Copy, Debug)]
#[doc(hidden)]
pub struct RecordReader<'a> {
    rest: &'a [u8],
}

impl<'a> RecordReader<'a> {
    #[doc(hidden)]
    pub const fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    /// Returns whether all input has been consumed.
    #[doc(hidden)]
    pub const fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// Returns the number of bytes that have not been consumed.
    #[doc(hidden)]
    pub const fn remaining(&self) -> usize {
        self.rest.len()
    }

    /// Reads the next `length` bytes.
    #[doc(hidden)]
    pub fn take(&mut self, length: usize) -> Result<&'a [u8], RecordDecodeError> {
        let (head, rest) =
            self.rest.split_at_checked(length).ok_or(RecordDecodeError::Truncated)?;
        self.rest = rest;
        Ok(head)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], RecordDecodeError> {
        let bytes = self.take(N)?;
        bytes.try_into().map_err(|_| RecordDecodeError::Truncated)
    }

    #[doc(hidden)]
    pub fn i8(&mut self) -> Result<i8, RecordDecodeError> {
        self.array().map(i8::from_be_bytes)
    }

    #[doc(hidden)]
    pub fn bool(&mut self) -> Result<bool, RecordDecodeError> {
        self.i8().map(|byte| byte != 0)
    }

    #[doc(hidden)]
    pub fn i16(&mut self) -> Result<i16, RecordDecodeError> {
        self.array().map(i16::from_be_bytes)
    }

    #[doc(hidden)]
    pub fn u16(&mut self) -> Result<u16, RecordDecodeError> {
        self.array().map(u16::from_be_bytes)
    }

    #[doc(hidden)]
    pub fn i32(&mut self) -> Result<i32, RecordDecodeError> {
        self.array().map(i32::from_be_bytes)
    }

    #[doc(hidden)]
    pub fn i64(&mut self) -> Result<i64, RecordDecodeError> {
        self.array().map(i64::from_be_bytes)
    }

    #[doc(hidden)]
    pub fn uuid(&mut self) -> Result<u128, RecordDecodeError> {
        self.array().map(u128::from_be_bytes)
    }

    /// Reads an unsigned varint of at most five bytes.
    #[doc(hidden)]
    pub fn uvarint(&mut self) -> Result<u32, RecordDecodeError> {
        let truncated = self.rest.len() < 5;
        match read_varint(&mut self.rest, 5) {
            Some(value) => u32::try_from(value).map_err(|_| RecordDecodeError::BadLength),
            None if truncated => Err(RecordDecodeError::Truncated),
            None => Err(RecordDecodeError::BadLength),
        }
    }

    /// Reads a zigzag-encoded varint of up to 64 bits.
    #[doc(hidden)]
    pub fn varlong(&mut self) -> Result<i64, RecordDecodeError> {
        read_varlong(&mut self.rest).ok_or(RecordDecodeError::BadLength)
    }

    fn utf8(&mut self, length: usize) -> Result<&'a str, RecordDecodeError> {
        core::str::from_utf8(self.take(length)?).map_err(|_| RecordDecodeError::NotUtf8)
    }

    /// Reads a string with a two-byte length prefix.
    #[doc(hidden)]
    pub fn string(&mut self) -> Result<&'a str, RecordDecodeError> {
        let length = usize::try_from(self.i16()?).map_err(|_| RecordDecodeError::BadLength)?;
        self.utf8(length)
    }

    /// Reads a string with a two-byte length prefix, where -1 means null.
    #[doc(hidden)]
    pub fn nullable_string(&mut self) -> Result<Option<&'a str>, RecordDecodeError> {
        match self.i16()? {
            -1 => Ok(None),
            length => self
                .utf8(usize::try_from(length).map_err(|_| RecordDecodeError::BadLength)?)
                .map(Some),
        }
    }

    #[doc(hidden)]
    pub fn compact_nullable_string(&mut self) -> Result<Option<&'a str>, RecordDecodeError> {
        match self.uvarint()? {
            0 => Ok(None),
            length => self.utf8(length as usize - 1).map(Some),
        }
    }

    #[doc(hidden)]
    pub fn compact_string(&mut self) -> Result<&'a str, RecordDecodeError> {
        self.compact_nullable_string()?.ok_or(RecordDecodeError::UnexpectedNull)
    }

    /// Reads a compact array one item at a time, without preallocating for the untrusted length.
    #[doc(hidden)]
    pub fn compact_array<T>(
        &mut self,
        mut item: impl FnMut(&mut Self) -> Result<T, RecordDecodeError>,
    ) -> Result<Vec<T>, RecordDecodeError> {
        let length = self.uvarint()?.checked_sub(1).ok_or(RecordDecodeError::UnexpectedNull)?;
        if length as usize > self.rest.len() {
            return Err(RecordDecodeError::BadLength);
        }
        (0..length).map(|_| item(self)).collect()
    }

    /// Reads the tagged fields, calling `field` with each tag and its bytes.
    #[doc(hidden)]
    pub fn tagged_fields(
        &mut self,
        mut field: impl FnMut(u32, RecordReader<'a>) -> Result<(), RecordDecodeError>,
    ) -> Result<(), RecordDecodeError> {
        for _ in 0..self.uvarint()? {
            let tag = self.uvarint()?;
            let size = self.uvarint()? as usize;
            field(tag, RecordReader::new(self.take(size)?))?;
        }
        Ok(())
    }
}

/// Reads an unsigned varint from the front of `bytes`. Returns `None` if the input ends first or the
/// varint is longer than `bytes_max`, which is at most 10.
#[inline]
#[doc(hidden)]
pub fn read_varint(bytes: &mut &[u8], bytes_max: u32) -> Option<u64> {
    let mut value = 0_u64;
    for index in 0..bytes_max {
        let byte = *bytes.split_off_first()?;
        value |= u64::from(byte & 0x7f) << (7 * index);
        if byte & 0x80 == 0 {
            return Some(value);
        }
    }
    None
}

/// Reads a zigzag-encoded signed varint of at most ten bytes.
#[inline]
#[doc(hidden)]
pub fn read_varlong(bytes: &mut &[u8]) -> Option<i64> {
    read_varint(bytes, 10).map(unzigzag)
}

/// Reverses the zigzag encoding of a signed value.
pub(crate) const fn unzigzag(raw: u64) -> i64 {
    (raw >> 1).cast_signed() ^ -((raw & 1).cast_signed())
}

/// Writes an unsigned varint.
#[doc(hidden)]
pub fn put_uvarint(out: &mut BytesMut, mut value: u32) {
    while value >= 0x80 {
        out.put_u8((value & 0x7f) as u8 | 0x80);
        value >>= 7;
    }
    out.put_u8(value as u8);
}

/// Writes a length in the compact encoding: the length plus one.
#[doc(hidden)]
pub fn put_compact_length(out: &mut BytesMut, length: usize) {
    let length = u32::try_from(length).ok().and_then(|length| length.checked_add(1));
    put_uvarint(out, length.expect("record fields are smaller than 4 GiB"));
}

/// Writes a compact string.
#[doc(hidden)]
pub fn put_compact_string(out: &mut BytesMut, text: &str) {
    put_compact_length(out, text.len());
    out.put_slice(text.as_bytes());
}

/// Writes a compact string that may be null.
#[doc(hidden)]
pub fn put_compact_nullable_string(out: &mut BytesMut, text: Option<&str>) {
    match text {
        Some(text) => put_compact_string(out, text),
        None => put_uvarint(out, 0),
    }
}

/// Longest string that [`put_string`] can write, in bytes.
#[doc(hidden)]
pub const STRING_BYTES_MAX: usize = i16::MAX as usize;

/// Writes a string with a two-byte length prefix. The caller must have checked its length against
/// [`STRING_BYTES_MAX`].
#[doc(hidden)]
pub fn put_string(out: &mut BytesMut, text: &str) {
    let length = i16::try_from(text.len()).expect("length was checked against STRING_BYTES_MAX");
    out.put_i16(length);
    out.put_slice(text.as_bytes());
}

/// Parses a decimal between 0 and 1 into millionths without using floats, truncating further
/// digits. As in Java, it may have a sign, an exponent (`5e-1`) and a type suffix.
#[doc(hidden)]
pub fn parts_per_million(text: &str) -> Option<u32> {
    let text = text.strip_prefix('+').unwrap_or(text);
    let text = text.strip_suffix(['d', 'D', 'f', 'F']).unwrap_or(text);
    let (decimal, exponent) = match text.split_once(['e', 'E']) {
        Some((decimal, exponent)) => (decimal, exponent.parse::<i32>().ok()?),
        None => (text, 0),
    };
    let (whole, fraction) = decimal.split_once('.').unwrap_or((decimal, ""));
    let digits: Vec<u8> = whole.bytes().chain(fraction.bytes()).collect();
    if digits.is_empty() || !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    // The number is 0.DIGITS times ten to the power of `point`.
    let Some(first) = digits.iter().position(|digit| *digit != b'0') else { return Some(0) };
    let digits = &digits[first..];
    let whole = i32::try_from(whole.len()).ok()?;
    let point = whole.saturating_add(exponent).saturating_sub(i32::try_from(first).ok()?);
    if point == 1 && digits[0] == b'1' && digits[1..].iter().all(|digit| *digit == b'0') {
        return Some(1_000_000);
    }
    let digit = |place: i32| {
        let place = usize::try_from(place.saturating_add(point)).ok();
        place.and_then(|place| digits.get(place)).map_or(0, |digit| u32::from(digit - b'0'))
    };
    (point <= 0).then(|| (0..6).fold(0, |millionths, place| millionths * 10 + digit(place)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ratio_is_parsed_in_every_java_format() {
        for (text, ppm) in [
            ("0.5", Some(500_000)),
            ("5e-1", Some(500_000)),
            ("0.005E+2", Some(500_000)),
            ("+.5d", Some(500_000)),
            ("0.12345678", Some(123_456)),
            ("1", Some(1_000_000)),
            ("10e-1", Some(1_000_000)),
            ("1.00f", Some(1_000_000)),
            ("0", Some(0)),
            ("0e99", Some(0)),
            ("1e-999", Some(0)),
            ("1.01", None),
            ("1e1", None),
            ("2", None),
            ("-0.5", None),
            ("", None),
            (".", None),
            ("e1", None),
            ("1e", None),
            ("half", None),
        ] {
            assert_eq!(parts_per_million(text), ppm, "{text}");
        }
    }

    #[test]
    fn varints_round_trip_and_overlong_varints_are_rejected() {
        for value in [0, 1, 127, 128, 300, u32::MAX] {
            let mut out = BytesMut::new();
            put_uvarint(&mut out, value);
            assert_eq!(RecordReader::new(&out).uvarint(), Ok(value));
        }
        assert_eq!(RecordReader::new(&[0xff; 6]).uvarint(), Err(RecordDecodeError::BadLength));
        assert_eq!(RecordReader::new(&[0xff; 2]).uvarint(), Err(RecordDecodeError::Truncated));
    }

    #[test]
    fn oversized_array_length_is_rejected_without_allocating() {
        let claim = [0xff, 0xff, 0xff, 0xff, 0x0f, 0];
        assert_eq!(
            RecordReader::new(&claim).compact_array(RecordReader::i8),
            Err(RecordDecodeError::BadLength)
        );
    }
}
