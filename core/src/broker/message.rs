//! Messages between the state machines.
//!
//! Each message is delivered in its own turn, so a crash can occur between any two. Between brokers
//! the same messages are sent as Kafka's inter-broker requests (AddPartitionsToTxn v4+,
//! WriteTxnMarkers).

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use crate::error::ErrorCode;
use crate::io::RequestId;
use crate::txn::AppendId;
use crate::txn::{MarkerToken, VerifyId};
use crate::types::{ProducerEpoch, ProducerId, TopicPartition, TxnMarker};
use crate::wire::{Request, Response};

/// The recipient of the result of a marker write.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum MarkerReply {
    /// The transaction coordinator on this broker.
    Coordinator(MarkerToken),
    /// No recipient: the coordinator has proceeded without waiting for the result.
    Discard,
    /// One part of a request. The request assigns the part numbers.
    Request { request: RequestId, part: usize },
}

/// A verification request to the transaction coordinator.
#[derive(Clone, Debug)]
pub(crate) struct VerifyRequest {
    pub(crate) verify: VerifyId,
    pub(crate) transactional_id: String,
    pub(crate) producer_id: ProducerId,
    pub(crate) producer_epoch: ProducerEpoch,
    pub(crate) partitions: Vec<TopicPartition>,
    /// Whether to add the partitions (transaction version 2) instead of only verifying them.
    pub(crate) add: bool,
}

/// A request to the leader of a partition, which may be this broker.
#[derive(Clone, Debug)]
pub(crate) struct PeerCall {
    pub(crate) id: RequestId,
    pub(crate) to: TopicPartition,
    pub(crate) version: i16,
    pub(crate) request: Request,
}

/// A message between state machines.
#[derive(Clone, Debug)]
pub(crate) enum Message {
    /// Leader to coordinator: verifies that partitions are in the transaction, or adds them
    /// (KIP-890).
    Verify(VerifyRequest),
    /// Coordinator to leader: the verification result. `whole` is an error that applies to all
    /// requested partitions.
    Verified { verify: VerifyId, whole: ErrorCode, results: Vec<(TopicPartition, ErrorCode)> },
    /// Coordinator to leader: the record that adds the partitions precedes the next turn.
    AddedEarly(VerifyId),
    /// The next step in the completion of a decision that precedes the next turn.
    CompleteEarly(AppendId),
    /// Coordinator or admin client to leader: ends the transaction in this partition.
    WriteMarker { to: TopicPartition, marker: TxnMarker, reply: MarkerReply },
    /// Leader to coordinator: the result of the marker write.
    MarkerWritten { reply: MarkerReply, result: Result<(), ErrorCode> },
    /// A request of the API layer, for a share group.
    Call(Box<PeerCall>),
    /// The response to a call, or the reason why there is none.
    CallDone { id: RequestId, result: Result<Box<Response>, ErrorCode> },
}
