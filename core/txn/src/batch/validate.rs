//! Splits bytes into batches and validates a producer's batch (`docs/protocol.md` §2.1, rows 1, 5
//! and 11 to 20; Kafka's `ByteBufferLogInputStream`, `ProduceRequest.validateRecords` and
//! `LogValidator`).

use bytes::Bytes;

use super::records::validate_records;
use super::{BatchError, BatchErrorReason, BatchHeader, CheckedBatch, Compression};

/// The result of validating one partition's record set in a Produce request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ValidatedRecords {
    /// One valid batch.
    Batch(CheckedBatch),
    /// No batch: the record set is null or too short. The response is INVALID_RECORD.
    Empty,
    /// An invalid record set. The error code also depends on the topic.
    Fault(BatchError),
}

impl ValidatedRecords {
    /// Returns the size of the batch in bytes if it is valid, otherwise 0.
    #[must_use]
    pub const fn good_bytes(&self) -> usize {
        match self {
            Self::Batch(batch) => batch.bytes().len(),
            Self::Empty | Self::Fault(_) => 0,
        }
    }

    /// Returns whether the first batch, valid or not, has the transactional flag
    /// (`docs/protocol.md` §2.1, row 1).
    #[must_use]
    pub const fn is_transactional(&self) -> bool {
        match self {
            Self::Batch(batch) => batch.header.is_transactional(),
            Self::Empty => false,
            Self::Fault(error) => error.transactional,
        }
    }

    /// Returns the first batch's header, if it could be read.
    #[must_use]
    pub const fn header(&self) -> Option<&BatchHeader> {
        match self {
            Self::Batch(batch) => Some(&batch.header),
            Self::Empty => None,
            Self::Fault(error) => error.header.as_ref(),
        }
    }
}

/// Limits on the decompressed size of records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ValidationLimits {
    /// The maximum size of one record (`max.decompressed.message.bytes`).
    pub max_decompressed_record_bytes: usize,
    /// The maximum total size of a batch's records: the larger of the record limit and
    /// [`Self::BATCH_BYTES`]. Kafka has no such limit.
    pub max_decompressed_batch_bytes: usize,
}

impl ValidationLimits {
    /// The decompressed size in bytes that is always allowed for a batch.
    pub const BATCH_BYTES: usize = 128 << 20;
    /// The limit for stored batches. They were already accepted, so the current limit does not
    /// apply.
    pub(super) const STORED_BATCH_BYTES: usize = i32::MAX as usize;

    /// Returns the limits for the given `max.decompressed.message.bytes`.
    #[must_use]
    pub const fn of_record(bytes: usize) -> Self {
        let batch_limit = if bytes > Self::BATCH_BYTES { bytes } else { Self::BATCH_BYTES };
        Self { max_decompressed_record_bytes: bytes, max_decompressed_batch_bytes: batch_limit }
    }
}

impl Default for ValidationLimits {
    fn default() -> Self {
        Self::of_record(Self::BATCH_BYTES)
    }
}

/// The minimum valid value of the length field: the record overhead of magic 0.
const BATCH_LENGTH_MIN: i32 = 14;
/// The number of bytes up to and including the magic byte.
const HEADER_SIZE_UP_TO_MAGIC: usize = 17;
const MAGIC_OFFSET: usize = 16;
const ATTRIBUTES_OFFSET: usize = 21;
const MAGIC: i8 = 2;
/// The first Produce version that allows zstd.
const ZSTD_PRODUCE_VERSION_MIN: i16 = 7;

/// Returns the size of the batch at the start of `bytes`, or `None` if it is incomplete.
fn next_size(bytes: &[u8]) -> Result<Option<usize>, BatchErrorReason> {
    let Some(length) = bytes.get(8..BatchHeader::LOG_OVERHEAD).and_then(|b| b.try_into().ok())
    else {
        return Ok(None);
    };
    let length = i32::from_be_bytes(length);
    if length < BATCH_LENGTH_MIN {
        return Err(BatchErrorReason::BadLength(length));
    }
    if bytes.len() < HEADER_SIZE_UP_TO_MAGIC {
        return Ok(None);
    }
    match bytes[MAGIC_OFFSET].cast_signed() {
        0..=MAGIC => {}
        magic => return Err(BatchErrorReason::UnknownMagic(magic)),
    }
    let overflow = BatchErrorReason::LengthOverflow(length);
    let size = length.checked_add(BatchHeader::LOG_OVERHEAD as i32).ok_or(overflow)?;
    let size = usize::try_from(size).map_err(|_| overflow)?;
    Ok((size <= bytes.len()).then_some(size))
}

/// Validates one partition's record set in a Produce request, with all checks that do not depend on
/// the topic.
#[must_use]
pub fn validate(
    records: Option<Bytes>,
    produce_version: i16,
    limits: &ValidationLimits,
) -> ValidatedRecords {
    let Some(bytes) = records else {
        return ValidatedRecords::Empty;
    };
    let size = match next_size(&bytes) {
        Ok(Some(size)) => size,
        Ok(None) => return ValidatedRecords::Empty,
        Err(reason) => return ValidatedRecords::Fault(BatchError::of(reason)),
    };
    let first = bytes.slice(..size);
    let header = BatchHeader::decode(&first);
    match validate_batch(&first, bytes.get(size..).unwrap_or_default(), produce_version, limits) {
        Ok(batch) => ValidatedRecords::Batch(batch),
        Err(reason) => ValidatedRecords::Fault(BatchError {
            reason,
            transactional: has_transactional_flag(&first),
            size,
            header: header.filter(|header| header.magic == MAGIC),
        }),
    }
}

/// Reads the transactional flag, even if the batch is shorter than a header. Magic 0 and 1 have no
/// such flag.
fn has_transactional_flag(first: &[u8]) -> bool {
    first.get(MAGIC_OFFSET) == Some(&MAGIC.cast_unsigned())
        && super::BatchAttributes(attributes(first)).has(super::BatchAttributes::TRANSACTIONAL)
}

fn attributes(first: &[u8]) -> i16 {
    let bytes = first.get(ATTRIBUTES_OFFSET..ATTRIBUTES_OFFSET + 2).and_then(|b| b.try_into().ok());
    bytes.map_or(0, i16::from_be_bytes)
}

fn validate_batch(
    first: &Bytes,
    rest: &[u8],
    produce_version: i16,
    limits: &ValidationLimits,
) -> Result<CheckedBatch, BatchErrorReason> {
    let magic = first.get(MAGIC_OFFSET).map_or(-1, |byte| byte.cast_signed());
    if magic != MAGIC {
        return Err(BatchErrorReason::OldMagic(magic));
    }
    let zstd = Compression::of(attributes(first) & 0x07) == Some(Compression::Zstd);
    if zstd && produce_version < ZSTD_PRODUCE_VERSION_MIN {
        return Err(BatchErrorReason::ZstdTooOld);
    }
    match next_size(rest) {
        Ok(None) => {}
        Ok(Some(_)) => return Err(BatchErrorReason::SeveralBatches),
        Err(reason @ BatchErrorReason::LengthOverflow(_)) => return Err(reason),
        Err(_) => return Err(BatchErrorReason::DamagedSecond),
    }
    let base_offset = first.first_chunk::<8>().map_or(0, |bytes| i64::from_be_bytes(*bytes));
    if base_offset != 0 {
        return Err(BatchErrorReason::BaseOffsetNotZero(base_offset));
    }
    let mut batch = check(first.clone())?;
    validate_header(&batch.header)?;
    batch.facts = Some(validate_records(&batch.header, &batch.payload(), limits)?);
    Ok(batch)
}

/// Checks the codec and then rows 16 to 18, in the same order as Kafka.
fn validate_header(header: &BatchHeader) -> Result<(), BatchErrorReason> {
    let is_supported = match header.compression() {
        Some(Compression::Gzip | Compression::Zstd) => cfg!(feature = "protocol"),
        other => other.is_some(),
    };
    if !is_supported {
        return Err(BatchErrorReason::UnknownCodec(header.attributes.codec()));
    }
    let record_count = header.record_count;
    let last_offset_delta = header.last_offset_delta;
    if record_count <= 0 || last_offset_delta.checked_add(1) != Some(record_count) {
        return Err(BatchErrorReason::RecordCount { record_count, last_offset_delta });
    }
    if header.is_control() {
        return Err(BatchErrorReason::ControlBatch);
    }
    if header.has_producer() && header.base_sequence < 0 {
        return Err(BatchErrorReason::NegativeSequence(header.base_sequence));
    }
    Ok(())
}

/// Verifies length and CRC of exactly one batch.
fn check(bytes: Bytes) -> Result<CheckedBatch, BatchErrorReason> {
    let header = BatchHeader::decode(&bytes).ok_or(BatchErrorReason::TooShort(bytes.len()))?;
    let covered = bytes.get(BatchHeader::CRC_START..).unwrap_or_default();
    if crc32c::crc32c(covered) != header.crc {
        return Err(BatchErrorReason::Crc);
    }
    Ok(CheckedBatch { header, bytes, facts: None })
}

/// An iterator over the batches of a segment or of fetched bytes that verifies each CRC. It ends
/// before an incomplete batch or after the first corrupt one.
#[derive(Clone, Debug)]
pub struct BatchIter {
    rest: Bytes,
}

impl BatchIter {
    /// Returns the unread bytes, such as an incomplete batch. Empty after a corrupt batch.
    #[must_use]
    pub const fn rest(&self) -> &Bytes {
        &self.rest
    }
}

/// Iterates over the batches of a segment or of fetched bytes.
#[must_use]
pub const fn batches(bytes: Bytes) -> BatchIter {
    BatchIter { rest: bytes }
}

impl Iterator for BatchIter {
    type Item = Result<CheckedBatch, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        let size = next_size(&self.rest).transpose()?;
        let found = size.and_then(|size| {
            let bytes = self.rest.slice(..size);
            match bytes.get(MAGIC_OFFSET).map(|byte| byte.cast_signed()) {
                Some(MAGIC) => check(bytes),
                magic => Err(BatchErrorReason::OldMagic(magic.unwrap_or(-1))),
            }
        });
        match found {
            Ok(batch) => {
                self.rest = self.rest.slice(batch.size()..);
                Some(Ok(batch))
            }
            Err(reason) => {
                self.rest.clear();
                Some(Err(BatchError::of(reason)))
            }
        }
    }
}
