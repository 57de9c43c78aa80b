//! Maps error codes to client reactions, following the Java producer (`docs/protocol.md` §12).

use crate::env::Env;

/// The error code for success.
pub(crate) const NONE: i16 = 0;
/// OFFSET_OUT_OF_RANGE.
pub(super) const OFFSET_OUT_OF_RANGE: i16 = 1;
/// TOPIC_AUTHORIZATION_FAILED.
pub(super) const TOPIC_AUTHORIZATION_FAILED: i16 = 29;
/// OUT_OF_ORDER_SEQUENCE_NUMBER.
pub(super) const OUT_OF_ORDER_SEQUENCE_NUMBER: i16 = 45;
/// DUPLICATE_SEQUENCE_NUMBER.
pub(super) const DUPLICATE_SEQUENCE_NUMBER: i16 = 46;
/// NOT_CONTROLLER: another broker handles metadata changes.
pub(super) const NOT_CONTROLLER: i16 = 41;
/// TOPIC_ALREADY_EXISTS.
pub(super) const TOPIC_ALREADY_EXISTS: i16 = 36;
/// FETCH_SESSION_ID_NOT_FOUND.
pub(super) const FETCH_SESSION_ID_NOT_FOUND: i16 = 70;
/// INVALID_FETCH_SESSION_EPOCH.
pub(super) const INVALID_FETCH_SESSION_EPOCH: i16 = 71;
/// UNSTABLE_OFFSET_COMMIT.
pub(super) const UNSTABLE_OFFSET_COMMIT: i16 = 88;

/// STALE_MEMBER_EPOCH.
pub(super) const STALE_MEMBER_EPOCH: i16 = 113;

/// Returns whether a retriable error leaves the outcome of the request unknown.
///
/// These are REQUEST_TIMED_OUT, NETWORK_EXCEPTION, COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR,
/// NOT_ENOUGH_REPLICAS, NOT_ENOUGH_REPLICAS_AFTER_APPEND and KAFKA_STORAGE_ERROR (data written
/// before a failed sync may reappear after a restart). In a cluster NOT_LEADER_OR_FOLLOWER is
/// included, because the store may have applied a write whose result the old leader never received.
pub(super) const fn is_outcome_unknown(env: &Env, code: i16) -> bool {
    (env.is_cluster() && code == 6) || matches!(code, 7 | 13 | 15 | 16 | 19 | 20 | 56)
}

/// The type of request that returned the error code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProducerApi {
    Produce,
    InitProducerId,
    AddToTxn,
    EndTxn,
    TxnOffsetCommit,
    Other,
}

/// The client's reaction to an error code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ErrorReaction {
    Done,
    Retry,
    /// The transaction must be aborted, but the producer can continue.
    Abort,
    /// The producer must restart.
    Fatal,
}

/// Returns the reaction to an error code.
pub(super) fn react(api: ProducerApi, code: i16) -> ErrorReaction {
    match code {
        NONE => ErrorReaction::Done,
        // CORRUPT_MESSAGE, UNKNOWN_TOPIC_OR_PARTITION, LEADER_NOT_AVAILABLE,
        // NOT_LEADER_OR_FOLLOWER, REQUEST_TIMED_OUT, NETWORK_EXCEPTION,
        // COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR,
        // NOT_ENOUGH_REPLICAS, NOT_ENOUGH_REPLICAS_AFTER_APPEND, CONCURRENT_TRANSACTIONS,
        // KAFKA_STORAGE_ERROR, UNSTABLE_OFFSET_COMMIT, UNKNOWN_TOPIC_ID.
        2
        | 3
        | 5
        | 6
        | 7
        | 13
        | 14
        | 15
        | 16
        | 19
        | 20
        | 51
        | 56
        | UNSTABLE_OFFSET_COMMIT
        | 100 => ErrorReaction::Retry,
        // TRANSACTION_ABORTABLE.
        120 => ErrorReaction::Abort,
        // INVALID_PRODUCER_ID_MAPPING and PRODUCER_FENCED are fatal for every request type.
        49 | 90 => ErrorReaction::Fatal,
        _ if api == ProducerApi::Produce => ErrorReaction::Abort,
        // OPERATION_NOT_ATTEMPTED and UNKNOWN_PRODUCER_ID.
        55 | 59 if api == ProducerApi::AddToTxn => ErrorReaction::Abort,
        // ILLEGAL_GENERATION, UNKNOWN_MEMBER_ID, GROUP_ID_NOT_FOUND, STALE_MEMBER_EPOCH.
        22 | 25 | 69 | 113 if api == ProducerApi::TxnOffsetCommit => ErrorReaction::Abort,
        _ => ErrorReaction::Fatal,
    }
}
