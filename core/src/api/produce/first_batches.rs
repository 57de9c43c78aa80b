//! Keeps a producer's second batch from becoming its first in a log.
//!
//! A log accepts any sequence from a producer that it does not know, because that producer may have
//! expired. If the first batch is rejected and the second is accepted, the first can never be
//! stored, and librdkafka reports it as delivered (KAFKA-14359). Two rules prevent that:
//!
//! * The broker remembers each rejected batch, and rejects later ones until its retry arrives.
//! * An earlier leader's rejections are unknown. In a log that had one, a producer that the log has
//!   never had must start at sequence 0. So must a producer in a log that has never held a record.
//!
//! A client may also skip a batch for good, and cannot recover from OUT_OF_ORDER_SEQUENCE_NUMBER
//! then. If the broker is not sure that an earlier batch will be retried, it therefore *defers* the
//! later one with a retriable error. Clients retry in order, so a batch that is still retried after
//! 3 s, with no earlier one in between, has no predecessor and is accepted. The response waits
//! for those 3 s, because Sarama would use up its retries in a tenth of that time.

use super::expected_batches::{Admission, ExpectedBatches, ProducedBatch};
use super::partition_state::ProducePartitionStatus;
use super::result::ProducePartitionResult;
use super::sequence_gaps;
use crate::api::context::{IMPLICIT_ADD_VERSION, RequestContext};
use crate::api::state::ApiBroker;
use crate::error::ErrorCode;
use crate::io::ConnId;
use crate::mark;
use crate::partition::ProducerHistory;
use crate::time::Timestamp;
use crate::types::PartitionId;
use crate::wire::ProduceRequest;

/// Rejects a batch that may have overtaken an earlier one, if its log cannot detect that.
pub(super) fn check(
    broker: &mut ApiBroker,
    context: &RequestContext,
    batch: ProducedBatch<'_>,
) -> Result<(), ProducePartitionResult> {
    let header = batch.header;
    // Each transaction of version 2 starts at sequence 0, which the log enforces.
    let is_enforced = header.is_transactional() && context.version >= IMPLICIT_ADD_VERSION;
    if header.base_sequence == 0 || !header.has_producer() || is_enforced {
        return Ok(());
    }
    let Some(log) = broker.partitions.get(&batch.id) else { return Ok(()) };
    let history = log.producer_history(header.producer_id);
    if history == ProducerHistory::Known {
        return Ok(());
    }
    let follows_earlier_leader = history == ProducerHistory::Absent
        && broker.partitions.had_earlier_leader(batch.id)
        && !broker.meta.is_successor(batch.id.topic_id);
    // The producer's earlier batches may be in the data of a broker that this one has replaced. An empty
    // log would reject it for good.
    let may_be_survivor = !log.accepts_first_batch(header)
        && !broker.reserved_producer_ids.contains(&header.producer_id);
    let is_suspect = follows_earlier_leader || may_be_survivor;
    let now = broker.now.at;
    match update(broker, context.conn, |it| it.admit(now, batch, is_suspect)) {
        Admission::Unrestricted => Ok(()),
        Admission::First => {
            let log = broker.partitions.get_mut(&batch.id).expect("the log was just used");
            log.allow_first_batch(broker.now.wall_ms, header);
            Ok(())
        }
        Admission::AwaitsRetry => {
            mark!(FirstBatchAwaited);
            Err(sequence_gaps::retry_in_order())
        }
        Admission::Deferred => {
            mark!(FirstBatchDeferred);
            let message = "The partition has no earlier batch of this producer, which may still be \
                           in flight. Retry the batches in order.";
            Err(ProducePartitionResult::message(ErrorCode::NotEnoughReplicas, message))
        }
    }
}

/// Changes the entries of a connection's user.
fn update<T>(
    broker: &mut ApiBroker,
    conn: ConnId,
    change: impl FnOnce(&mut ExpectedBatches) -> T,
) -> T {
    let user = broker.api.requester(conn).principal.clone();
    broker.api.expected_batches.update(broker.now.at, &user, change)
}

/// Returns the time until which the response to a rejected batch should wait, if it was deferred.
pub(super) fn deferred_until(
    broker: &ApiBroker,
    conn: ConnId,
    part: &ProducePartitionStatus,
) -> Option<Timestamp> {
    let batch = part.produced().filter(|_| broker.config.holds_txn_requests)?;
    broker.api.expected_batches.of(&broker.api.requester(conn).principal)?.deferred_until(batch)
}

/// Forgets the rejections of a producer up to a batch that is now in the log.
pub(super) fn on_appended(broker: &mut ApiBroker, conn: ConnId, batch: ProducedBatch<'_>) {
    let expected = &broker.api.expected_batches;
    if expected.is_empty() || expected.of(&broker.api.requester(conn).principal).is_none() {
        return;
    }
    let now = broker.now.at;
    let expiration_ms = broker.config.producer_id_expiration_ms.unsigned_abs();
    update(broker, conn, |expected| {
        expected.on_appended(batch);
        expected.expire_oldest(now, expiration_ms.into());
    });
}

/// Records the batches of a request that the handler does not see.
pub(crate) fn record_request(
    broker: &mut ApiBroker,
    conn: ConnId,
    request: &ProduceRequest,
    code: ErrorCode,
) {
    for topic in &request.topics {
        for (partition, records) in &topic.partitions {
            let Some(header) = records.header() else { continue };
            let id = PartitionId { topic_id: topic.topic_id, partition: *partition };
            record(broker, conn, ProducedBatch { header, name: &topic.name, id }, code);
        }
    }
}

pub(super) fn record(
    broker: &mut ApiBroker,
    conn: ConnId,
    batch: ProducedBatch<'_>,
    code: ErrorCode,
) {
    // No client retries this, and many new producers would displace the batches that are awaited.
    if code == ErrorCode::PolicyViolation {
        return;
    }
    if code == ErrorCode::OutOfOrderSequenceNumber {
        // For an unknown producer, the entry must still keep a later batch from becoming the first.
        let log = broker.partitions.get(&batch.id);
        let history = log.map(|log| log.producer_history(batch.header.producer_id));
        if history == Some(ProducerHistory::Known) {
            update(broker, conn, |it| it.on_out_of_order(batch));
        }
        return;
    }
    // The Java client splits such a batch, whereas aiokafka skips it. In a log with records, the next
    // batch is accepted at once, as in Kafka.
    let may_be_split = matches!(code, ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge)
        && batch.header.record_count > 1;
    let is_empty = broker.partitions.get(&batch.id).is_some_and(|log| log.log_end() == 0);
    let now = broker.now.at;
    update(broker, conn, |it| it.on_rejected(now, batch, code, may_be_split && is_empty));
}
