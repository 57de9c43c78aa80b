//! Transaction coordinator APIs: InitProducerId, AddOffsetsToTxn and EndTxn.

use kacrab_protocol::generated::{
    AddOffsetsToTxnRequestData, AddOffsetsToTxnResponseData, EndTxnRequestData, EndTxnResponseData,
    InitProducerIdRequestData, InitProducerIdResponseData,
};

use super::clients::Broker;
use super::context::Context;
use super::delayed::Delayed;
use crate::error::ErrorCode;
use crate::txn::{InitProducerId, Initialized, TxnReply, TxnReplyTo};
use crate::types::{
    CONSUMER_OFFSETS_TOPIC, Decision, NO_PRODUCER_EPOCH, NO_PRODUCER_ID, TopicPartition,
};
use crate::wire::Response;

pub(super) fn init_producer_id(
    broker: &mut Broker,
    context: Context,
    request: InitProducerIdRequestData,
) {
    let halves =
        (request.producer_id == NO_PRODUCER_ID, request.producer_epoch == NO_PRODUCER_EPOCH);
    if halves.0 != halves.1 {
        let error = init_response(Err(ErrorCode::InvalidRequest));
        return broker.respond(context.id, error);
    }
    broker.txn.init_producer_id(
        broker.now,
        context.id,
        InitProducerId {
            transactional_id: request.transactional_id.map(|id| id.as_str().into()),
            timeout_ms: request.transaction_timeout_ms,
            producer_id: request.producer_id,
            producer_epoch: request.producer_epoch,
            enable_2pc: request.enable2_pc,
            keep_prepared: request.keep_prepared_txn,
        },
    );
    broker.clients.purgatory.insert(context, Delayed::InitProducerId);
}

pub(super) fn add_offsets(
    broker: &mut Broker,
    context: Context,
    request: AddOffsetsToTxnRequestData,
) {
    let partition = broker.group.partition_of(request.group_id.as_str());
    let to = TopicPartition::new(CONSUMER_OFFSETS_TOPIC, partition);
    broker.txn.add_partitions(
        broker.now,
        TxnReplyTo::Client(context.id),
        request.transactional_id.as_str(),
        request.producer_id,
        request.producer_epoch,
        alloc::vec![to],
        0,
    );
    broker.clients.purgatory.insert(context, Delayed::AddOffsetsToTxn);
}

pub(super) fn end_txn(broker: &mut Broker, context: Context, request: EndTxnRequestData) {
    let decision = if request.committed { Decision::Commit } else { Decision::Abort };
    broker.txn.end_txn(
        broker.now,
        context.id,
        request.transactional_id.as_str(),
        request.producer_id,
        request.producer_epoch,
        decision,
        context.version >= 5,
    );
    broker.clients.purgatory.insert(context, Delayed::EndTxn);
}

/// Responds to InitProducerId with the coordinator's reply.
pub(super) fn initialized(broker: &mut Broker, context: &Context, reply: TxnReply) {
    let result = match reply {
        TxnReply::InitProducerId(result) => {
            result.map_err(|error| before(4, context, error.into()))
        }
        _ => Err(ErrorCode::UnknownServerError),
    };
    broker.respond(context.id, init_response(result));
}

/// Responds to AddOffsetsToTxn with the coordinator's reply.
pub(super) fn offsets_added(broker: &mut Broker, context: &Context, reply: TxnReply) {
    let code = match reply {
        TxnReply::AddPartitions(Ok(())) => ErrorCode::None,
        TxnReply::AddPartitions(Err(error)) => before(2, context, error.into()),
        _ => ErrorCode::UnknownServerError,
    };
    let data = AddOffsetsToTxnResponseData { error_code: code.code(), ..Default::default() };
    broker.respond(context.id, Response::AddOffsetsToTxn(data));
}

/// Responds to EndTxn with the coordinator's reply.
pub(super) fn ended(broker: &mut Broker, context: &Context, reply: TxnReply) {
    let nobody = (NO_PRODUCER_ID, NO_PRODUCER_EPOCH);
    let (code, (producer_id, producer_epoch)) = match reply {
        TxnReply::EndTxn(Ok(producer)) if context.version >= 5 => (ErrorCode::None, producer),
        TxnReply::EndTxn(Ok(_)) => (ErrorCode::None, nobody),
        TxnReply::EndTxn(Err(error)) => (before(2, context, error.into()), nobody),
        _ => (ErrorCode::UnknownServerError, nobody),
    };
    let data = EndTxnResponseData {
        error_code: code.code(),
        producer_id,
        producer_epoch,
        ..Default::default()
    };
    broker.respond(context.id, Response::EndTxn(data));
}

fn init_response(result: Result<Initialized, ErrorCode>) -> Response {
    let nobody = (NO_PRODUCER_ID, NO_PRODUCER_EPOCH);
    let (producer_id, producer_epoch) =
        result.map_or(nobody, |given| (given.producer_id, given.producer_epoch));
    let (ongoing_txn_producer_id, ongoing_txn_producer_epoch) =
        result.map_or(nobody, |given| given.ongoing.unwrap_or(nobody));
    Response::InitProducerId(InitProducerIdResponseData {
        error_code: result.err().unwrap_or(ErrorCode::None).code(),
        producer_id,
        producer_epoch,
        ongoing_txn_producer_id,
        ongoing_txn_producer_epoch,
        ..Default::default()
    })
}

/// Logs a fenced producer and maps `PRODUCER_FENCED` to `INVALID_PRODUCER_EPOCH` for request
/// versions below `since`, which predate it (KIP-588). Other codes are returned unchanged.
pub(super) fn before(since: i16, context: &Context, code: ErrorCode) -> ErrorCode {
    if code != ErrorCode::ProducerFenced {
        return code;
    }
    tracing::info!(client = %context.client_id, "producer was fenced by a newer producer with the same transactional id");
    if context.version < since { ErrorCode::InvalidProducerEpoch } else { code }
}
