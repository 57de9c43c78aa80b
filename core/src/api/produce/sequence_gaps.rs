//! Rejects a batch with a retriable error if it is out of order only because an earlier one must be retried.
//!
//! On OUT_OF_ORDER_SEQUENCE_NUMBER, librdkafka bumps its epoch and sends the unacknowledged batches of all its
//! partitions again, with new sequences. A previous leader may have stored some of them, and they would then be
//! duplicated. A transactional producer would have to abort.
//!
//! A broker knows its own rejections. Those of a former leader are unknown, and librdkafka can send a new batch to
//! the new leader before it retries one of them. After a change of leader, a gap is therefore Kafka's error only
//! when the same batch is sent again, or after a permanent rejection. A transactional batch gets that error at once:
//! the abort duplicates nothing, whereas a later error can block librdkafka's commit until its records time out.
//!
//! A producer may also have given up on a batch that this broker rejected. The later one then
//! [takes its place](super::expected_batches::ExpectedBatches::on_rejected) after 3 s, and its next retry gets
//! Kafka's error.

use super::expected_batches::ProducedBatch;
use super::result::ProducePartitionResult;
use crate::api::state::ApiBroker;
use crate::error::ErrorCode;
use crate::io::ConnId;
use crate::partition::is_sequence_after;

/// Returns whether a retry may still fill the gap between the sequence that the log expects and this batch.
pub(super) fn may_be_filled(
    broker: &ApiBroker,
    conn: ConnId,
    batch: ProducedBatch<'_>,
    next_sequence: i32,
) -> bool {
    let expected = broker.api.expected_batches.of(&broker.api.requester(conn).principal);
    if expected.is_some_and(|it| it.has_retry_before(batch)) {
        return true;
    }
    broker.mode.is_clustered()
        && !batch.header.is_transactional()
        && broker.partitions.had_earlier_leader(batch.id)
        && is_sequence_after(batch.header.base_sequence, next_sequence)
        && !expected.is_some_and(|it| it.has_lasting_gap_before(batch))
}

pub(super) fn retry_in_order() -> ProducePartitionResult {
    let message = "An earlier batch of this producer is missing and must be retried first.";
    ProducePartitionResult::message(ErrorCode::NotEnoughReplicas, message)
}
