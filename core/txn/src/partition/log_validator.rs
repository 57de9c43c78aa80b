//! Validates individual records against the topic configuration (`docs/protocol.md` §2.1, row 19;
//! `LogValidator`).
//!
//! The batch's record summary is enough to detect a violation. The records are parsed again only to
//! report which ones are invalid.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::config::{LogConfig, TimestampType};
use super::error::{AppendError, RecordError};
use crate::batch::{CheckedBatch, records};
use crate::mark;
use crate::types::TopicPartition;

const NO_TIMESTAMP: i64 = -1;

/// Validates the keys and timestamps of a client's batch.
pub(super) fn validate_keys_and_timestamps(
    config: &LogConfig,
    topic: &TopicPartition,
    now_ms: i64,
    batch: &CheckedBatch,
) -> Result<(), AppendError> {
    let summary = batch.facts();
    let claims_append_time = batch.header().timestamp_type() == TimestampType::LogAppendTime;
    let keys_valid = !config.compacted || !summary.has_null_key;
    let timestamps_valid = !claims_append_time
        && (config.timestamp_type == TimestampType::LogAppendTime
            || is_in_range(config, now_ms, summary.min_timestamp)
                && is_in_range(config, now_ms, summary.max_timestamp));
    if keys_valid && timestamps_valid {
        return Ok(());
    }
    validate_each_record(config, topic, now_ms, batch)
}

/// Finds the invalid records of a batch whose summary did not show it to be valid.
#[cold]
fn validate_each_record(
    config: &LogConfig,
    topic: &TopicPartition,
    now_ms: i64,
    batch: &CheckedBatch,
) -> Result<(), AppendError> {
    let claims_append_time = batch.header().timestamp_type() == TimestampType::LogAppendTime;
    let mut errors = Vec::new();
    let mut timestamp = false;
    for (index, record) in records(batch).flatten().enumerate() {
        let message = if config.compacted && record.key.is_none() {
            format!("Compacted topic cannot accept message without key in topic partition {topic}.")
        } else if is_timestamp_invalid(config, now_ms, record.timestamp, claims_append_time) {
            timestamp = true;
            timestamp_error_message(config, now_ms, record.timestamp, index)
        } else {
            continue;
        };
        errors.push(RecordError { index: i32::try_from(index).unwrap_or(i32::MAX), message });
    }
    if errors.is_empty() {
        return Ok(());
    }
    mark!(RecordsRefused);
    Err(AppendError::InvalidRecords { timestamp, errors })
}

fn is_timestamp_invalid(
    config: &LogConfig,
    now_ms: i64,
    timestamp: i64,
    claims_append_time: bool,
) -> bool {
    if config.timestamp_type == TimestampType::CreateTime && timestamp != NO_TIMESTAMP {
        !is_in_range(config, now_ms, timestamp)
    } else {
        claims_append_time
    }
}

fn timestamp_error_message(
    config: &LogConfig,
    now_ms: i64,
    timestamp: i64,
    offset: usize,
) -> String {
    if config.timestamp_type == TimestampType::LogAppendTime || timestamp == NO_TIMESTAMP {
        return format!(
            "Invalid timestamp type in message with offset {offset}. Producer should not set \
             timestamp type to LogAppendTime."
        );
    }
    let earliest = now_ms.saturating_sub(config.timestamp_before_max_ms);
    let latest = now_ms.saturating_add(config.timestamp_after_max_ms);
    format!(
        "Timestamp {timestamp} of message with offset {offset} is out of range. The timestamp \
         should be within [{earliest}, {latest}]"
    )
}

/// Returns whether `timestamp` is in the allowed range. A missing timestamp always is.
fn is_in_range(config: &LogConfig, now_ms: i64, timestamp: i64) -> bool {
    timestamp == NO_TIMESTAMP
        || now_ms.saturating_sub(timestamp) <= config.timestamp_before_max_ms
            && timestamp.saturating_sub(now_ms) <= config.timestamp_after_max_ms
}
