//! Errors for rejected record sets, and their position in the order of checks.
//!
//! Validation runs before the core knows the topic, so an error carries the information needed to
//! respond as Kafka does (`docs/protocol.md` §2.1): its scope, the size of the first batch (a batch
//! above `max.message.bytes` gets MESSAGE_TOO_LARGE even if its CRC is wrong) and its header (a
//! batch with a wrong CRC still goes through the transaction step).

use super::BatchHeader;

/// The scope of a batch error. The variants are in the order in which they are checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum BatchErrorScope {
    /// Every partition of the request gets the error code, before any other check.
    Request,
    /// This partition gets the code before the transaction step (`docs/protocol.md` §2.1, row 5).
    Shape,
    /// This partition gets the code after the transaction step and before the size is compared
    /// with `max.message.bytes` (row 11).
    BeforeSize,
    /// This partition gets the code after the transaction step, unless the batch is larger than
    /// `max.message.bytes` (rows 13 to 20).
    AfterSize,
}

/// The error for a rejected record set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[error("{reason}")]
pub struct BatchError {
    /// The cause of the error.
    #[source]
    pub reason: BatchErrorReason,
    /// Whether the first batch has the transactional flag, if that is readable. Row 1 of
    /// `docs/protocol.md` §2.1 checks this first.
    pub transactional: bool,
    /// The size of the first batch according to its length field, or 0 if that is unreadable.
    pub size: usize,
    /// The first batch's header, if it could be read completely.
    pub header: Option<BatchHeader>,
}

impl BatchError {
    /// The error for [`super::ValidatedRecords::Empty`], for callers that handle it like any other error.
    pub const EMPTY: Self = Self::of(BatchErrorReason::NoBatch);

    /// Creates an error without producer batch details, for a stored batch or a single record.
    pub(super) const fn of(reason: BatchErrorReason) -> Self {
        Self { reason, transactional: false, size: 0, header: None }
    }

    /// Creates an error for a batch whose header could be read.
    pub(super) const fn in_batch(reason: BatchErrorReason, header: &BatchHeader) -> Self {
        Self {
            reason,
            transactional: header.is_transactional(),
            size: header.size(),
            header: Some(*header),
        }
    }

    /// Returns the scope of this error.
    #[must_use]
    pub const fn scope(&self) -> BatchErrorScope {
        self.reason.scope()
    }
}

/// The cause of a batch error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum BatchErrorReason {
    /// The length field of the first batch is below 14, so no batch can be located.
    #[error("batch length {0} is below the minimum")]
    BadLength(i32),
    /// The length field is so large that the batch size overflows.
    #[error("corrupt record batch: its length field {0} overflows the batch size")]
    LengthOverflow(i32),
    /// The magic byte is not a known message format version.
    #[error("unknown magic byte {0}")]
    UnknownMagic(i8),
    /// A length field or magic byte after the first batch is invalid.
    #[error("data after the first record batch is corrupt")]
    DamagedSecond,
    /// The record set contains no complete batch.
    #[error("no complete record batch found")]
    NoBatch,
    /// Magic 0 or 1.
    #[error("unsupported magic byte {0}: only magic 2 is supported")]
    OldMagic(i8),
    /// zstd in a Produce request below v7.
    #[error("zstd requires Produce version 7 or later")]
    ZstdTooOld,
    /// More than one batch for one partition.
    #[error("a Produce request may contain only one batch per partition")]
    SeveralBatches,
    /// The base offset is not 0. Only the log assigns offsets.
    #[error("base offset must be 0, but is {0}")]
    BaseOffsetNotZero(i64),
    /// The batch is shorter than a header.
    #[error("batch of {0} bytes is shorter than the batch header")]
    TooShort(usize),
    /// The CRC-32C does not match the data.
    #[error("record batch CRC mismatch")]
    Crc,
    /// Codec 5, 6 or 7.
    #[error("unknown compression codec {0}")]
    UnknownCodec(i16),
    /// The record count is not positive or is inconsistent with the last offset delta.
    #[error("invalid record count {record_count} for last offset delta {last_offset_delta}")]
    RecordCount {
        /// The record count in the header.
        record_count: i32,
        /// The last offset delta in the header.
        last_offset_delta: i32,
    },
    /// A client sent a control batch, which only brokers may write.
    #[error("clients may not write control records")]
    ControlBatch,
    /// The batch has a producer id but no sequence.
    #[error("invalid base sequence {0} in a batch with a producer id")]
    NegativeSequence(i32),
    /// The records cannot be decompressed.
    #[error("failed to decompress the records")]
    Undecodable,
    /// The records decompress to more than [`super::ValidationLimits::max_decompressed_batch_bytes`].
    #[error("decompressed records exceed the size limit")]
    DecompressedTooLarge,
    /// The server has discarded the batch while receiving it.
    #[error("the request is too large for the broker's memory limit")]
    ExceedsMemory,
    /// A record is larger than `max.decompressed.message.bytes`.
    #[error("record {0} is larger than max.decompressed.message.bytes")]
    RecordTooLarge(u32),
    /// A record cannot be parsed, or its fields do not add up to its length.
    #[error("record {0} is malformed")]
    BadRecord(u32),
    /// A record's offset does not follow that of the previous record.
    #[error("record {0} has an invalid offset delta")]
    BadOffsetDelta(u32),
    /// There are extra bytes after the last record.
    #[error("{0} trailing bytes after the last record")]
    TrailingBytes(usize),
}

impl BatchErrorReason {
    const fn scope(&self) -> BatchErrorScope {
        match self {
            Self::BadLength(_) | Self::LengthOverflow(_) | Self::UnknownMagic(_) => {
                BatchErrorScope::Request
            }
            Self::DamagedSecond
            | Self::NoBatch
            | Self::OldMagic(_)
            | Self::ZstdTooOld
            | Self::SeveralBatches => BatchErrorScope::Shape,
            Self::BaseOffsetNotZero(_) => BatchErrorScope::BeforeSize,
            _ => BatchErrorScope::AfterSize,
        }
    }
}
