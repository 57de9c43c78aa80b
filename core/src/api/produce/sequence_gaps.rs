//! Rejects a batch with a retriable error if it is out of order only because an earlier one must be retried.
//!
//! On OUT_OF_ORDER_SEQUENCE_NUMBER, librdkafka bumps its epoch and sends the unacknowledged batches of all its
//! partitions again, with new sequences. A previous leader may have stored some of them, and they would then be
//! duplicated. A transactional producer would have to abort.
//!
//! A producer may also have given up on the earlier batch. The later one then
//! [takes its place](super::expected_batches::ExpectedBatches::on_rejected) after 3 s, and its next retry gets
//! Kafka's error.

use super::expected_batches::ProducedBatch;
use super::result::ProducePartitionResult;
use crate::api::state::ApiBroker;
use crate::error::ErrorCode;
use crate::io::ConnId;

/// Returns whether this broker has rejected an earlier batch with a retriable error, and has stored none since.
pub(super) fn is_awaiting_retry(
    broker: &ApiBroker,
    conn: ConnId,
    batch: ProducedBatch<'_>,
) -> bool {
    let expected = broker.api.expected_batches.of(&broker.api.requester(conn).principal);
    expected.is_some_and(|it| it.has_retry_before(batch))
}

pub(super) fn retry_in_order() -> ProducePartitionResult {
    let message = "An earlier batch of this producer was rejected and must be retried first.";
    ProducePartitionResult::message(ErrorCode::NotEnoughReplicas, message)
}
