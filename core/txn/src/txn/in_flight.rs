//! The coordinator's in-flight work: appends, outstanding markers and retry timers.

use alloc::vec::Vec;

use super::{AppendId, MarkerToken, TransactionalId, TxnReply, TxnReplyTo};
use crate::time::Timestamp;
use crate::types::RequestId;
use crate::types::TopicPartition;

/// An append whose result is not known yet.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct InFlightTxnAppend {
    pub(crate) partition: i32,
    /// The shard's generation when the append started. A later load or resignation makes the result
    /// stale.
    pub(crate) generation: u64,
    pub(crate) what: TxnAppendPurpose,
}

/// The purpose of an append, which determines how its result is handled.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum TxnAppendPurpose {
    Transition {
        id: TransactionalId,
        then: Continuation,
    },
    /// A completion record that follows its decision in an ordered log, without waiting for it.
    Completion {
        decision: AppendId,
    },
    Tombstones(Vec<TransactionalId>),
    /// A rewrite of the current metadata without the partitions of a deleted topic.
    Rewrite(TransactionalId),
    /// A rewrite of the current metadata, to confirm that a response based on it is not stale.
    Confirm {
        to: TxnReplyTo,
        reply: TxnReply,
    },
}

/// The action to take when the append of a transition succeeds or fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Continuation {
    RespondInit(RequestId),
    RespondAdd(TxnReplyTo),
    /// The leader already has its response, because the log is ordered.
    Responded,
    SendMarkers(EndInitiator),
    /// The transition completes the transaction. The number of failed attempts determines the
    /// backoff.
    Done {
        attempts: u32,
    },
}

/// The initiator of a commit or abort.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum EndInitiator {
    /// A producer's EndTxn.
    Client(RequestId),
    /// An InitProducerId that found an open transaction. The client must retry.
    Fence(RequestId),
    /// The timeout sweep. No response is sent.
    Sweep,
}

/// An outstanding marker.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct MarkerTask {
    pub(crate) partition: i32,
    pub(crate) id: TransactionalId,
    pub(crate) to: TopicPartition,
    pub(crate) attempts: u32,
    /// The time at which the first attempt failed.
    pub(crate) failing_since: Option<Timestamp>,
}

/// A scheduled retry.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum RetryTimer {
    /// Resend a marker.
    Marker(MarkerToken),
    /// Retry writing CompleteCommit or CompleteAbort.
    Complete { partition: i32, id: TransactionalId, failed: AppendId, attempts: u32 },
    /// Retry rewriting the current metadata.
    Rewrite { partition: i32, id: TransactionalId },
}
