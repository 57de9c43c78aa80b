//! Internal topics: the limits of their logs, and the topic properties that the two coordinators
//! need.

use bytes::Bytes;

use super::component_configs::{TOMBSTONE_BATCH_BYTES, log_config};
use super::{AppendRejection, Broker};
use crate::batch::BatchHeader;
use crate::partition::{AppendError, LogConfig};
use crate::types::{CONSUMER_OFFSETS_TOPIC, SHARE_GROUP_STATE_TOPIC, TRANSACTION_STATE_TOPIC};

/// The maximum size of one metadata change (Kafka's `KafkaRaftClient.MAX_BATCH_SIZE_BYTES`).
const METADATA_BATCH_BYTES_MAX: i32 = 8 << 20;

/// Kafka's `QuorumController.MAX_RECORDS_PER_USER_OP`.
const METADATA_RECORDS_MAX: usize = 10_000;
/// An upper bound on the size of a record excluding its value.
const RECORD_OVERHEAD_BYTES: usize = 32;

/// Returns the configuration of the metadata log, to which topic limits do not apply.
pub(super) fn metadata_log_config() -> LogConfig {
    LogConfig { max_message_bytes: METADATA_BATCH_BYTES_MAX, ..LogConfig::default() }
}

impl<A> Broker<A> {
    /// Returns whether `records` exceed the limits for one metadata change. A change is atomic, so
    /// it must also fit in one turn.
    pub(crate) fn is_change_too_large(&self, records: &[Bytes]) -> bool {
        let bytes: usize = records.iter().map(|record| record.len() + RECORD_OVERHEAD_BYTES).sum();
        let bytes_max = u64::from(METADATA_BATCH_BYTES_MAX.unsigned_abs());
        let bytes_max = bytes_max.min(self.store.max_turn_bytes());
        records.len() > METADATA_RECORDS_MAX || (bytes + BatchHeader::LENGTH) as u64 > bytes_max
    }

    /// Passes the partition count and batch size limit of each internal topic to its coordinator.
    /// An existing topic may differ from what the current configuration would create.
    pub(super) fn internal_topics_changed(&mut self) {
        if let Some(topic) = self.meta.topic(SHARE_GROUP_STATE_TOPIC) {
            self.share.partitions = topic.partitions;
        }
        for name in [TRANSACTION_STATE_TOPIC, CONSUMER_OFFSETS_TOPIC] {
            let Some(topic) = self.meta.topic(name) else { continue };
            let partitions = topic.partitions;
            let config = log_config(&self.meta.settings(topic), &self.config);
            let batch_bytes = config.max_message_bytes.min(TOMBSTONE_BATCH_BYTES);
            let batch_bytes = usize::try_from(batch_bytes).unwrap_or(0);
            let batch_bytes = batch_bytes.min(config.segment_bytes as usize);
            if name == TRANSACTION_STATE_TOPIC {
                self.txn.own_topic_changed(partitions, batch_bytes);
            } else {
                self.group.own_topic_changed(partitions, batch_bytes);
                self.group.batch_bytes_max = config.max_message_bytes.unsigned_abs() as usize;
            }
        }
    }
}

/// Logs that an internal append exceeded a limit of its log. A waiting request also gets the error,
/// but often there is none. Errors that concern a producer's state are not logged.
pub(super) fn log_rejected_append(topic: &str, rejection: &AppendRejection) {
    if let AppendRejection::Partition(
        error @ (AppendError::MessageTooLarge { .. }
        | AppendError::RecordListTooLarge { .. }
        | AppendError::OffsetsExhausted),
    ) = rejection
    {
        tracing::warn!(topic, %error, "append to an internal topic was rejected");
    }
}
