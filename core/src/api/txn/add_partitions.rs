//! AddPartitionsToTxn. Clients send v0 to v3, with one transaction. Brokers send v4 and v5, with
//! several transactions that may be verify-only (`docs/protocol.md` §4.2).

use alloc::vec::Vec;

use kacrab_protocol::generated::add_partitions_to_txn_request::{
    AddPartitionsToTxnRequestData, AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use kacrab_protocol::generated::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResponseData, AddPartitionsToTxnResult,
    AddPartitionsToTxnTopicResult,
};

use crate::api::context::RequestContext;
use crate::api::delayed_request_state::DelayedAddPartitions;
use crate::api::delayed_request_state::DelayedRequest;
use crate::api::duplicates::keep_last;
use crate::api::held;
use crate::api::stale_requests;
use crate::api::state::ApiBroker;
use crate::api::txn::transactions::map_fenced_error;
use crate::broker::{BrokerTimer, names_another_topic};
use crate::error::ErrorCode;
use crate::io::RequestId;
use crate::mark;
use crate::txn::{TxnError, TxnProducer, TxnProtocol, TxnReply, TxnReplyTo};
use crate::types::{TopicName, TopicPartition};
use crate::wire::Response;

pub(in crate::api) fn handle(
    broker: &mut ApiBroker,
    context: RequestContext,
    request: AddPartitionsToTxnRequestData,
) {
    let transactions = if context.version < 4 {
        alloc::vec![AddPartitionsToTxnTransaction {
            transactional_id: request.v3_and_below_transactional_id,
            producer_id: request.v3_and_below_producer_id,
            producer_epoch: request.v3_and_below_producer_epoch,
            verify_only: false,
            topics: request.v3_and_below_topics,
            ..Default::default()
        }]
    } else {
        request.transactions
    };
    let waits = broker.mode.is_in_bucket() || held::may_hold(broker, &context);
    let waits_until = broker.now.at.after_ms(if waits { held::HOLD_MS } else { 0 });
    let add = DelayedAddPartitions { transactions, results: Vec::new(), deadline: waits_until };
    process_next(broker, context, add);
}

/// Retries a request after the transaction it waits for has changed state, or the wait has timed
/// out.
pub(in crate::api) fn retry(
    broker: &mut ApiBroker,
    context: RequestContext,
    add: DelayedAddPartitions,
) {
    release(broker, context.id, &add);
    if stale_requests::reject_after_wait(broker, &context) {
        return;
    }
    process_next(broker, context, add);
}

/// Ends the wait of a request for a transaction to change state.
pub(in crate::api) fn release(broker: &mut ApiBroker, id: RequestId, add: &DelayedAddPartitions) {
    broker.timers.cancel(add.deadline, BrokerTimer::VerifyAgain(id));
    if let Some(ending) = add.transactions.get(add.results.len()) {
        broker.api.purgatory.remove_concurrent(ending.transactional_id.as_str(), id);
    }
}

/// Processes the next transaction of the request, or responds if none is left.
fn process_next(broker: &mut ApiBroker, context: RequestContext, mut add: DelayedAddPartitions) {
    let version = context.version;
    while let Some(transaction) = add.transactions.get_mut(add.results.len()) {
        let mut partitions = partitions_of(&transaction.topics);
        // This coordinator would remove the partition from the transaction when it learns of the new
        // topic, and the records in that topic would never get a marker.
        if transaction.topics.iter().any(|topic| names_another_topic(&broker.meta, topic)) {
            add.results.push(
                partitions.into_iter().map(|to| (to, ErrorCode::CoordinatorNotAvailable)).collect(),
            );
            continue;
        }
        let mut errors = partition_errors(broker, version, &partitions);
        // Per-partition results are reported once per distinct partition. A result for the whole
        // transaction is repeated for every requested entry, including duplicates.
        if transaction.verify_only || errors.is_some() {
            let topics = &mut transaction.topics;
            keep_last(topics, |topic| &topic.name, |topic| &mut topic.partitions, |index| *index);
            partitions = partitions_of(topics);
            errors = partition_errors(broker, version, &partitions);
        }
        if let Some(results) = errors {
            add.results.push(results);
            continue;
        }
        let to = TxnReplyTo::Client(context.id);
        let name = transaction.transactional_id.as_str();
        let pid = transaction.producer_id;
        let epoch = transaction.producer_epoch;
        if transaction.verify_only {
            broker.txn.verify_partitions(to, name, pid, epoch, partitions);
        } else {
            let protocol = if version < 4 { TxnProtocol::Classic } else { TxnProtocol::V2 };
            broker.add_to_transaction(to, TxnProducer::new(name, pid, epoch, protocol), partitions);
        }
        return broker.api.purgatory.insert(context, DelayedRequest::AddPartitionsToTxn(add));
    }
    respond(broker, &context, add);
}

/// Returns per-partition errors if any partition cannot be added. One invalid partition fails the
/// others with `OPERATION_NOT_ATTEMPTED` (KAFKA-5322).
fn partition_errors(
    broker: &ApiBroker,
    version: i16,
    partitions: &[TopicPartition],
) -> Option<Vec<(TopicPartition, ErrorCode)>> {
    let code = |to: &TopicPartition| {
        if version < 4 && to.topic.is_internal() {
            ErrorCode::TopicAuthorizationFailed
        } else if broker.meta.partition_id(to).is_none() {
            ErrorCode::UnknownTopicOrPartition
        } else {
            ErrorCode::None
        }
    };
    let codes: Vec<_> = partitions.iter().map(code).collect();
    if codes.iter().all(|code| *code == ErrorCode::None) {
        return None;
    }
    mark!(AddPartitionsNotAttempted);
    let or_not_attempted =
        |code| if code == ErrorCode::None { ErrorCode::OperationNotAttempted } else { code };
    Some(partitions.iter().cloned().zip(codes.into_iter().map(or_not_attempted)).collect())
}

fn partitions_of(topics: &[AddPartitionsToTxnTopic]) -> Vec<TopicPartition> {
    topics
        .iter()
        .flat_map(|topic| {
            let name = TopicName::from(topic.name.as_str());
            topic.partitions.iter().map(move |&index| TopicPartition::new(name.clone(), index))
        })
        .collect()
}

/// Handles the coordinator's reply for the current transaction.
pub(in crate::api) fn on_txn_reply(
    broker: &mut ApiBroker,
    context: RequestContext,
    mut add: DelayedAddPartitions,
    reply: TxnReply,
) {
    let code_of = |result: Result<(), TxnError>| result.err().map_or(ErrorCode::None, Into::into);
    let transaction = add.transactions.get(add.results.len());
    if let Some(ending) = transaction
        && broker.now.at < add.deadline
        && reply == TxnReply::AddPartitions(Err(TxnError::ConcurrentTransactions))
    {
        mark!(AddWaited);
        broker.timers.set(add.deadline, BrokerTimer::VerifyAgain(context.id));
        let purgatory = &mut broker.api.purgatory;
        purgatory.insert_concurrent(ending.transactional_id.as_str().into(), context.id);
        return purgatory.insert(context, DelayedRequest::AddPartitionsToTxn(add));
    }
    let results = match reply {
        TxnReply::Verify(results) => {
            results.into_iter().map(|(to, result)| (to, code_of(result))).collect()
        }
        TxnReply::AddPartitions(result) => {
            let code = map_fenced_error(2, &context, code_of(result));
            let partitions = transaction.map(|one| partitions_of(&one.topics)).unwrap_or_default();
            partitions.into_iter().map(|to| (to, code)).collect()
        }
        TxnReply::InitProducerId(_) | TxnReply::EndTxn(_) => Vec::new(),
    };
    add.results.push(results);
    process_next(broker, context, add);
}

fn respond(broker: &mut ApiBroker, context: &RequestContext, add: DelayedAddPartitions) {
    let mut results = add
        .transactions
        .into_iter()
        .zip(add.results)
        .map(|(transaction, results)| AddPartitionsToTxnResult {
            topic_results: topic_results(&transaction.topics, results),
            transactional_id: transaction.transactional_id,
            ..Default::default()
        })
        .collect::<Vec<_>>();
    let mut data = AddPartitionsToTxnResponseData::default();
    if context.version < 4 {
        data.results_by_topic_v3_and_below =
            results.pop().map(|result| result.topic_results).unwrap_or_default();
    } else {
        data.results_by_transaction = results;
    }
    broker.respond(context.id, Response::AddPartitionsToTxn(data));
}

/// Groups the results by topic, in request order. Topics without partitions are included.
fn topic_results(
    topics: &[AddPartitionsToTxnTopic],
    results: Vec<(TopicPartition, ErrorCode)>,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let mut results = results.into_iter();
    topics
        .iter()
        .map(|topic| AddPartitionsToTxnTopicResult {
            name: topic.name.clone(),
            results_by_partition: results
                .by_ref()
                .take(topic.partitions.len())
                .map(|(to, code)| AddPartitionsToTxnPartitionResult {
                    partition_index: to.partition,
                    partition_error_code: code.code(),
                    ..Default::default()
                })
                .collect(),
            ..Default::default()
        })
        .collect()
}
