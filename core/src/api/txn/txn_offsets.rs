//! TxnOffsetCommit: offsets that become visible when their transaction commits (`docs/protocol.md`
//! §4.5).
//!
//! The handler validates the topics and has the transaction coordinator verify the group's
//! partition of the offsets topic (KAFKA-15449), or add it from v5 on. The group coordinator then
//! validates and appends the offsets, and the response is sent once they are persisted.
//! While the transaction has another record in flight, the request is [held].

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use verdict_collections::ChunkMap;

use crate::api::context::RequestContext;
use crate::api::delayed_request_state::CommitTopic;
use crate::api::delayed_request_state::DelayedRequest;
use crate::api::delayed_request_state::DelayedTxnOffsets;
use crate::api::groups::offsets::{check_partition, is_omitted, optional_str, resolve};
use crate::api::held;
use crate::api::state::ApiBroker;
use crate::broker::{Message, VerifyRequest};
use crate::error::ErrorCode;
use crate::group::{CommitPartition, GroupError, OffsetCommit, TxnOffsets};
use crate::partition::{VerificationGuard, VerificationRequirement};
use crate::types::{CONSUMER_OFFSETS_TOPIC, NO_SEQUENCE, TopicPartition};
use crate::wire::Request;
use crate::wire::{
    Response, TxnOffsetCommitRequest, TxnOffsetCommitResponse, TxnOffsetCommitTopicResult,
};

/// The first version that implicitly adds the group's offsets partition to the transaction.
const IMPLICIT_ADD_VERSION: i16 = 5;
/// The first version whose clients support `TRANSACTION_ABORTABLE`.
const ABORTABLE_ERROR_VERSION: i16 = 4;
/// Below this version `COORDINATOR_LOAD_IN_PROGRESS` is returned as `COORDINATOR_NOT_AVAILABLE`.
const LOAD_IN_PROGRESS_VERSION: i16 = 2;

pub(in crate::api) fn handle(
    broker: &mut ApiBroker,
    context: RequestContext,
    request: TxnOffsetCommitRequest,
) {
    let mut delayed = prepare(broker, &context, &request);
    if delayed.commit.partitions.is_empty() {
        return broker.respond(context.id, build_response(&context, delayed.topics));
    }
    let partitions = &delayed.commit.partitions;
    if let Err(error) = broker.admit_offsets(&context, &delayed.commit.group, partitions) {
        return fail(broker, &context, delayed, error.into());
    }
    let adds = context.version >= IMPLICIT_ADD_VERSION;
    match begin_verification(broker, &delayed, adds) {
        Err(code) => fail(broker, &context, delayed, code),
        Ok(None) => commit(broker, context, delayed.into()),
        Ok(Some((guard, to))) => {
            delayed.txn.guard = Some(guard.0);
            let verify = broker.messages.next_verify_id();
            broker.messages.send(Message::Verify(VerifyRequest {
                verify,
                transactional_id: request.transactional_id.as_str().into(),
                producer_id: delayed.txn.producer_id,
                producer_epoch: delayed.txn.producer_epoch,
                partitions: alloc::vec![to],
                add: adds,
            }));
            delayed.request = Some(request);
            let purgatory = &mut broker.api.purgatory;
            purgatory.verifications.insert(verify, context.id);
            purgatory.insert(context, DelayedRequest::TxnOffsetCommit(delayed.into()));
        }
    }
}

/// Returns the group's offsets partition and the guard that ties the append to the verification
/// result, or `None` if no verification is needed.
fn begin_verification(
    broker: &mut ApiBroker,
    delayed: &DelayedTxnOffsets,
    adds: bool,
) -> Result<Option<(VerificationGuard, TopicPartition)>, ErrorCode> {
    let partition = broker.group.txn_coordinator_for(&delayed.commit.group);
    let partition = partition.map_err(|error| ErrorCode::from(&error))?;
    let to = TopicPartition::new(CONSUMER_OFFSETS_TOPIC, partition);
    if !adds && !broker.config.transaction_partition_verification_enable {
        return Ok(None);
    }
    let id = broker.meta.partition_id(&to);
    let partition = id.and_then(|id| broker.partitions.get_mut(&id));
    let partition = partition.ok_or(ErrorCode::NotCoordinator)?;
    let TxnOffsets { producer_id, producer_epoch, .. } = delayed.txn;
    let now_ms = broker.now.wall_ms;
    match partition.begin_verification(now_ms, producer_id, producer_epoch, NO_SEQUENCE, adds) {
        Ok(VerificationRequirement::NotNeeded) => Ok(None),
        Ok(VerificationRequirement::Needed(guard)) => Ok(Some((guard, to))),
        Err(error) => Err(client_code((&error).into())),
    }
}

fn prepare(
    broker: &ApiBroker,
    context: &RequestContext,
    request: &TxnOffsetCommitRequest,
) -> DelayedTxnOffsets {
    let by_id = context.version >= 6;
    let mut topics = Vec::new();
    let mut partitions = Vec::new();
    for topic in &request.topics {
        let known = resolve(broker, by_id, topic.name.as_str(), topic.topic_id);
        if is_omitted(known.as_ref(), &topic.partitions) {
            continue;
        }
        let mut codes = Vec::new();
        for part in &topic.partitions {
            let code = check_partition(broker, by_id, known.as_ref(), part.partition);
            if let (ErrorCode::None, Some((name, topic_id))) = (code, &known) {
                partitions.push(CommitPartition {
                    tp: TopicPartition { topic: name.clone(), partition: part.partition },
                    topic_id: *topic_id,
                    offset: part.committed_offset,
                    leader_epoch: part.committed_leader_epoch,
                    metadata: optional_str(part.committed_metadata.as_ref()),
                });
            }
            codes.push((part.partition, code));
        }
        let name = known.map_or_else(|| topic.name.clone(), |(name, _)| name);
        topics.push(CommitTopic { name, topic_id: topic.topic_id, partitions: codes });
    }
    let commit = OffsetCommit {
        group: Arc::from(request.group_id.as_str()),
        generation: request.generation_id,
        member: Arc::from(request.member_id.as_str()),
        instance: optional_str(request.group_instance_id.as_ref()),
        retention_ms: None,
        version: context.version,
        partitions,
    };
    let txn = TxnOffsets {
        producer_id: request.producer_id,
        producer_epoch: request.producer_epoch,
        guard: None,
    };
    DelayedTxnOffsets { topics, commit, txn, request: None }
}

/// Handles the transaction coordinator's verification result.
pub(in crate::api) fn on_verified(
    broker: &mut ApiBroker,
    context: RequestContext,
    delayed: Box<DelayedTxnOffsets>,
    top_level: ErrorCode,
    results: &[(TopicPartition, ErrorCode)],
) {
    let first = results.first().map_or(ErrorCode::None, |(_, code)| *code);
    let code = match if top_level == ErrorCode::None { first } else { top_level } {
        ErrorCode::None => return commit(broker, context, delayed),
        ErrorCode::ConcurrentTransactions if may_hold(broker, &context, &delayed) => {
            let request = delayed.request.expect("a verification keeps its request");
            let id = request.transactional_id.as_str().into();
            return held::hold(broker, context, id, Request::TxnOffsetCommit(request));
        }
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        ErrorCode::TransactionAbortable if context.version < ABORTABLE_ERROR_VERSION => {
            ErrorCode::InvalidTxnState
        }
        other => other,
    };
    fail(broker, &context, *delayed, client_code(code));
}

/// A coordinator on another broker has held the verification itself, and sends no event here.
fn may_hold(broker: &ApiBroker, context: &RequestContext, delayed: &DelayedTxnOffsets) -> bool {
    let id = delayed.request.as_ref().map_or("", |request| request.transactional_id.as_str());
    broker.txn.is_in_transition(id) && held::may_hold(broker, context)
}

fn commit(broker: &mut ApiBroker, context: RequestContext, delayed: Box<DelayedTxnOffsets>) {
    broker.group.commit_txn(broker.now, context.id, &delayed.commit, delayed.txn);
    broker.api.purgatory.insert(context, DelayedRequest::TxnOffsetCommit(delayed));
}

/// Builds the response from the group coordinator's results.
pub(in crate::api) fn commit_response(
    context: &RequestContext,
    mut delayed: DelayedTxnOffsets,
    results: &[(TopicPartition, Result<(), GroupError>)],
) -> Response {
    let errors: ChunkMap<_, _> = results
        .iter()
        .filter_map(|(to, result)| Some(((&to.topic, to.partition), result.as_ref().err()?)))
        .collect();
    for topic in &mut delayed.topics {
        for (partition, code) in &mut topic.partitions {
            let result = errors.get(&(&topic.name, *partition)).copied();
            if let (ErrorCode::None, Some(error)) = (*code, result) {
                *code = error.into();
            }
        }
    }
    build_response(context, delayed.topics)
}

fn fail(
    broker: &mut ApiBroker,
    context: &RequestContext,
    mut delayed: DelayedTxnOffsets,
    error: ErrorCode,
) {
    for (_, code) in delayed.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        if *code == ErrorCode::None {
            *code = error;
        }
    }
    broker.respond(context.id, build_response(context, delayed.topics));
}

fn build_response(context: &RequestContext, mut topics: Vec<CommitTopic>) -> Response {
    if context.version < LOAD_IN_PROGRESS_VERSION {
        for (_, code) in topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
            if *code == ErrorCode::CoordinatorLoadInProgress {
                *code = ErrorCode::CoordinatorNotAvailable;
            }
        }
    }
    let topics = topics
        .into_iter()
        .map(|topic| TxnOffsetCommitTopicResult {
            name: topic.name,
            topic_id: topic.topic_id,
            partitions: topic.partitions,
        })
        .collect();
    Response::TxnOffsetCommit(TxnOffsetCommitResponse { throttle_time_ms: 0, topics })
}

/// Maps a verification or append error to the code that the client receives.
fn client_code(code: ErrorCode) -> ErrorCode {
    (&GroupError::Log(code)).into()
}
