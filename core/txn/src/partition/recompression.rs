//! Recompression of a batch with the codec of its topic (`compression.type`).

use alloc::vec::Vec;

use super::config::LogConfig;
use super::error::AppendError;
use crate::batch::{CheckedBatch, Compression, recompressed};

/// The part of a topic's configuration that determines the result of a recompression.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub struct RecompressionTarget {
    codec: Compression,
    level: Option<i32>,
    max_message_bytes: i32,
    segment_bytes: u32,
}

impl RecompressionTarget {
    /// Returns the target for a batch, or `None` if the log stores the batch as it is.
    #[doc(hidden)]
    pub fn of(config: &LogConfig, batch: &CheckedBatch) -> Option<Self> {
        let codec = config.compression.filter(|it| batch.header().compression() != Some(*it))?;
        let LogConfig { compression_level: level, max_message_bytes, segment_bytes, .. } = *config;
        Some(Self { codec, level, max_message_bytes, segment_bytes })
    }

    /// Checks the size of a batch against the topic's limits.
    #[doc(hidden)]
    pub fn check_size(self, size: usize) -> Result<(), AppendError> {
        let Self { max_message_bytes: max, segment_bytes, .. } = self;
        if size > usize::try_from(max).unwrap_or(0) {
            Err(AppendError::MessageTooLarge { size, max })
        } else if size > segment_bytes as usize {
            Err(AppendError::RecordListTooLarge { size, segment_bytes })
        } else {
            Ok(())
        }
    }

    /// Recompresses a batch and checks its size again, as Kafka does.
    pub(super) fn apply(self, batch: &CheckedBatch) -> Result<CheckedBatch, AppendError> {
        let batch =
            recompressed(batch, self.codec, self.level).ok_or(AppendError::Recompression)?;
        self.check_size(batch.size()).map(|()| batch)
    }
}

/// The result of recompressing one batch ahead of its append.
#[derive(Clone, Debug)]
#[doc(hidden)]
pub struct RecompressedBatch {
    pub(super) target: RecompressionTarget,
    pub(super) result: Result<CheckedBatch, AppendError>,
}

/// The batches of one Produce request that need recompression.
#[derive(Clone, Debug)]
pub struct RecompressionJob {
    /// Each batch with the index of its partition in the request.
    #[doc(hidden)]
    pub batches: Vec<(usize, RecompressionTarget, CheckedBatch)>,
}

/// The result of a [`RecompressionJob`].
#[derive(Clone, Debug)]
pub struct RecompressionResult {
    #[doc(hidden)]
    pub batches: Vec<(usize, RecompressedBatch)>,
}

impl RecompressionJob {
    /// Runs the job. It never blocks, but a high compression level can take seconds.
    #[must_use]
    pub fn run(self) -> RecompressionResult {
        let batches = self.batches.into_iter().map(|(part, target, batch)| {
            (part, RecompressedBatch { target, result: target.apply(&batch) })
        });
        RecompressionResult { batches: batches.collect() }
    }
}
