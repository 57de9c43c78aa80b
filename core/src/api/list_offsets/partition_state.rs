//! The state of an in-flight ListOffsets request: the result or scan position of each partition.

use alloc::vec::Vec;

use crate::error::ErrorCode;
use crate::group_lag::LogStart;
use crate::types::{Offset, PartitionId, TopicName};

/// A ListOffsets request that waits for file reads.
#[derive(Clone, Debug)]
pub(crate) struct DelayedListOffsets {
    pub(super) topics: Vec<(TopicName, usize)>,
    pub(super) parts: Vec<(i32, ListOffsetsPartitionStatus)>,
}

#[derive(Clone, Debug)]
pub(super) enum ListOffsetsPartitionStatus {
    Scanning(TimestampScan),
    /// The earliest offset, for a request that also asks for the last deleted record.
    Start {
        start: LogStart,
        leader_epoch: i32,
    },
    Done(Result<TimestampAndOffset, ErrorCode>),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct TimestampAndOffset {
    pub(super) timestamp: i64,
    pub(super) offset: Offset,
    pub(super) leader_epoch: i32,
}

/// A scan over the records, starting at the offset given by the time index.
#[derive(Clone, Copy, Debug)]
pub(super) struct TimestampScan {
    /// Whether an index let the scan begin after the log start offset.
    pub(super) has_skipped: bool,
    pub(super) id: PartitionId,
    pub(super) next: Offset,
    /// The log start offset. Deleted records below it are skipped, although their batch may still
    /// exist.
    pub(super) start: Offset,
    /// Records at or above this offset are not returned.
    pub(super) bound: Offset,
    /// The high watermark, at which the scan stops.
    pub(super) end: Offset,
    pub(super) target: ScanTarget,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum ScanTarget {
    /// The first record with at least this timestamp.
    AtLeast(i64),
    /// The first record with the largest timestamp. Holds the best match so far.
    Largest(Option<(i64, Offset)>),
}
