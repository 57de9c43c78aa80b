//! The topic configuration that applies to a partition's log (Kafka's `LogConfig`).

use crate::batch::Compression;
pub use crate::batch::TimestampType;

/// The topic configuration used by appends, reads, retention and compaction.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct LogConfig {
    /// `max.message.bytes`: the maximum size of a batch.
    pub max_message_bytes: i32,
    /// `message.timestamp.type`.
    pub timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`: how far in the past a record's timestamp may be.
    pub timestamp_before_max_ms: i64,
    /// `message.timestamp.after.max.ms`: how far in the future a record's timestamp may be.
    pub timestamp_after_max_ms: i64,
    /// `min.insync.replicas`. It is stored and reported, but has no effect.
    pub min_insync_replicas: i32,
    /// `transaction.partition.verification.enable`.
    pub verification_enabled: bool,
    /// `producer.id.expiration.ms`.
    pub producer_id_expiration_ms: i64,
    /// `segment.bytes`: no append may be larger.
    pub segment_bytes: u32,
    /// Whether `cleanup.policy` contains `compact`, so that every record needs a key.
    pub compacted: bool,
    /// `compression.type`; `None` keeps the producer's codec.
    pub compression: Option<Compression>,
    /// The level for that codec; `None` selects its default.
    pub compression_level: Option<i32>,
    /// Whether `cleanup.policy` contains `delete`, so that retention applies.
    pub deleted: bool,
    /// `retention.ms`; negative for no limit.
    pub retention_ms: i64,
    /// `retention.bytes`; negative for no limit.
    pub retention_bytes: i64,
    /// `segment.ms`, capped at `max.compaction.lag.ms` for compacted topics.
    pub segment_ms: i64,
    /// `delete.retention.ms`: how long tombstones and markers are retained after they become
    /// removable.
    pub delete_retention_ms: i64,
    /// `min.compaction.lag.ms`: the minimum time a record remains uncompacted.
    pub min_compaction_lag_ms: i64,
    /// `max.compaction.lag.ms`: the maximum time a record remains ineligible for compaction.
    pub max_compaction_lag_ms: i64,
    /// `min.cleanable.dirty.ratio` in millionths.
    pub min_cleanable_dirty_ppm: u32,
}

impl Default for LogConfig {
    /// Returns Apache Kafka's defaults.
    fn default() -> Self {
        Self {
            max_message_bytes: 1_048_588,
            timestamp_type: TimestampType::CreateTime,
            timestamp_before_max_ms: i64::MAX,
            timestamp_after_max_ms: 3_600_000,
            min_insync_replicas: 1,
            verification_enabled: true,
            producer_id_expiration_ms: 86_400_000,
            segment_bytes: 1 << 30,
            compacted: false,
            compression: None,
            compression_level: None,
            deleted: true,
            retention_ms: 604_800_000,
            retention_bytes: -1,
            segment_ms: 604_800_000,
            delete_retention_ms: 86_400_000,
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: i64::MAX,
            min_cleanable_dirty_ppm: 500_000,
        }
    }
}
