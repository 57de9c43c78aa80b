//! Errors for rejected appends. `error_codes.rs` maps them to Kafka error codes.

use alloc::string::String;
use alloc::vec::Vec;

use crate::types::{ProducerEpoch, ProducerId};

/// The error for one record of a rejected batch (`record_errors`, Produce v8 and later).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct RecordError {
    /// The record's index in the batch.
    pub index: i32,
    /// The error message, identical to Kafka's.
    pub message: String,
}

/// The error for a batch or marker that was not appended. The partition is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum AppendError {
    /// The batch exceeds `max.message.bytes`.
    #[error("batch of {size} bytes exceeds max.message.bytes ({max})")]
    MessageTooLarge {
        /// The batch size in bytes.
        size: usize,
        /// The topic's limit.
        max: i32,
    },
    /// The batch does not fit into a segment.
    #[error("batch of {size} bytes exceeds segment.bytes ({segment_bytes})")]
    RecordListTooLarge {
        /// The batch size in bytes.
        size: usize,
        /// The topic's segment size.
        segment_bytes: u32,
    },
    /// Some records violate the topic's configuration. The text is the response's error message.
    #[error("One or more records have been rejected due to {}", reason(*timestamp))]
    InvalidRecords {
        /// Whether any record has an invalid timestamp, which determines the error code.
        timestamp: bool,
        /// The errors of the individual records.
        errors: Vec<RecordError>,
    },
    /// A control batch was appended as data, not as a coordinator's marker.
    #[error("only a coordinator may write control records")]
    ControlBatch,
    /// The producer epoch is below the partition's current one, so the producer is a zombie.
    #[error(
        "epoch {producer_epoch} of producer {producer_id} is below the current epoch {current}"
    )]
    InvalidProducerEpoch {
        /// The producer id.
        producer_id: ProducerId,
        /// The epoch of the batch or marker.
        producer_epoch: ProducerEpoch,
        /// The producer's current epoch in the partition.
        current: ProducerEpoch,
    },
    /// The sequence leaves a gap, overlaps, or repeats a batch that is no longer retained.
    #[error("out of order sequence {sequence} for producer {producer_id}, expected {expected}")]
    OutOfOrderSequence {
        /// The producer id.
        producer_id: ProducerId,
        /// The first sequence of the batch.
        sequence: i32,
        /// The expected sequence.
        expected: i32,
    },
    /// The batch would open a transaction on this partition without a valid verification.
    #[error("partition was not added to the transaction of producer {producer_id}")]
    NotVerified {
        /// The producer id.
        producer_id: ProducerId,
    },
    /// The batch is not transactional, but its producer has an open transaction.
    #[error("producer {producer_id} sent a non-transactional batch during an open transaction")]
    NotTransactional {
        /// The producer id.
        producer_id: ProducerId,
    },
    /// The marker is from a fenced coordinator.
    #[error("coordinator epoch {coordinator_epoch} is below the current epoch {current}")]
    CoordinatorFenced {
        /// The coordinator epoch of the marker.
        coordinator_epoch: i32,
        /// The latest coordinator epoch that the partition has seen for the producer.
        current: i32,
    },
    /// The marker has a negative producer id or epoch, so it cannot match any transaction.
    #[error("marker has an invalid producer id {producer_id} or epoch {producer_epoch}")]
    MarkerOfNobody {
        /// The producer id of the marker.
        producer_id: ProducerId,
        /// The producer epoch of the marker.
        producer_epoch: ProducerEpoch,
    },
    /// The records could not be recompressed with the codec of `compression.type`.
    #[error("failed to recompress the records for the topic's compression.type")]
    Recompression,
    /// The log end offset would overflow.
    #[error("log offsets are exhausted")]
    OffsetsExhausted,
}

const fn reason(timestamp: bool) -> &'static str {
    if timestamp { "invalid timestamp" } else { "record errors" }
}
