//! The state of delayed requests, named after the Kafka APIs.
//!
//! The state is passed to the request's handler and put back if the request must keep waiting. The
//! request's [`RequestContext`](super::context::RequestContext) is stored next to it.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::add_partitions_to_txn_request::AddPartitionsToTxnTransaction;
use kacrab_protocol::generated::{
    AddOffsetsToTxnRequestData, EndTxnRequestData, InitProducerIdRequestData,
    describe_producers_response,
};
use verdict_collections::ChunkMap;

use super::fetch::partition_state::DelayedFetch;
use super::list_offsets::partition_state::DelayedListOffsets;
use super::produce::partition_state::DelayedProduce;
use super::share::{DelayedShareOffsets, DelayedShareRequest, DelayedShareState};
use crate::error::ErrorCode;
use crate::group::{GroupId, OffsetCommit, TxnOffsets};
use crate::metadata::{MetadataError, TopicPlan};
use crate::time::Timestamp;
use crate::types::{Offset, ProducerId, TopicId, TopicName, TopicPartition};
use crate::wire::Request;
use crate::wire::Response;
use crate::wire::TxnOffsetCommitRequest;

/// The state of a request in the purgatory.
#[derive(Clone, Debug)]
pub(crate) enum DelayedRequest {
    Produce(DelayedProduce),
    Fetch(DelayedFetch),
    ListOffsets(DelayedListOffsets),
    DeleteRecords(DelayedDeleteRecords),
    DescribeProducers(DelayedDescribeProducers),
    InitProducerId(InitProducerIdRequestData),
    AddOffsetsToTxn(AddOffsetsToTxnRequestData),
    EndTxn(EndTxnRequestData),
    /// Any request that waits until the transaction with this key changes.
    Held {
        key: String,
        deadline: Timestamp,
        request: Box<Request>,
    },
    /// Any request that waits for the end of its connection.
    Superseded {
        deadline: Timestamp,
        request: Box<Request>,
    },
    AddPartitionsToTxn(DelayedAddPartitions),
    WriteTxnMarkers(DelayedMarkers),
    OffsetCommit(Vec<CommitTopic>),
    TxnOffsetCommit(Box<DelayedTxnOffsets>),
    JoinGroup,
    SyncGroup,
    LeaveGroup,
    ConsumerGroupHeartbeat,
    StreamsGroupHeartbeat,
    ShareGroupHeartbeat(GroupId),
    /// ShareFetch or ShareAcknowledge.
    Share(Box<DelayedShareRequest>),
    ShareState(Box<DelayedShareState>),
    ShareOffsets(Box<DelayedShareOffsets>),
    DeleteGroups(DelayedDeleteGroups),
    OffsetDelete(Vec<(KafkaString, Vec<(i32, ErrorCode)>)>),
    CreateTopics(Vec<(KafkaString, Result<TopicPlan, MetadataError>)>),
    DeleteTopics(Vec<DeletedTopic>),
    /// Any request that changes configs, partition counts or features.
    Change(Box<DelayedChange>),
}

/// A DescribeProducers request for which a replica asks the leaders.
#[derive(Clone, Debug)]
pub(crate) struct DelayedDescribeProducers {
    /// The response so far. A partition has NOT_LEADER_OR_FOLLOWER until it is described.
    pub(super) topics: Vec<describe_producers_response::TopicResponse>,
    /// The number of requests to leaders that are in flight.
    pub(super) calls: usize,
    pub(super) may_retry: bool,
    pub(super) deadline: Timestamp,
    /// The time of the next retry, or else the deadline.
    pub(super) timer: Timestamp,
}

/// A DeleteGroups request in progress.
#[derive(Clone, Debug)]
pub(crate) struct DelayedDeleteGroups {
    /// The distinct groups, in request order.
    pub(super) groups: Vec<GroupId>,
    /// The result of each group whose deletion has started.
    pub(super) codes: Vec<ErrorCode>,
    /// The positions of the groups whose result is not known yet.
    pub(super) in_flight: ChunkMap<GroupId, usize>,
}

/// A DeleteRecords request whose new log start offsets are being persisted.
#[derive(Clone, Debug)]
pub(crate) struct DelayedDeleteRecords {
    /// The topics of the response, each with its number of partitions.
    pub(super) topics: Vec<(TopicName, usize)>,
    pub(super) parts: Vec<DeleteRecordsPartitionStatus>,
}

impl DelayedDeleteRecords {
    /// Records the result of persisting one partition's log start offset. Returns whether all
    /// partitions are now complete.
    pub(super) fn persisted(&mut self, part: usize, result: Result<(), ErrorCode>) -> bool {
        if let Some(part) = self.parts.get_mut(part) {
            part.code = Some(result.err().unwrap_or(ErrorCode::None));
        }
        !self.is_pending()
    }

    pub(super) fn is_pending(&self) -> bool {
        self.parts.iter().any(|part| part.code.is_none())
    }
}

/// One partition of a DeleteRecords request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DeleteRecordsPartitionStatus {
    pub(super) index: i32,
    /// The new log start offset.
    pub(super) offset: Offset,
    /// The result, or `None` while it is pending.
    pub(super) code: Option<ErrorCode>,
}

/// An AddPartitionsToTxn request. Its transactions are processed one at a time.
#[derive(Clone, Debug)]
pub(crate) struct DelayedAddPartitions {
    pub(super) transactions: Vec<AddPartitionsToTxnTransaction>,
    /// The results of the transactions processed so far.
    pub(super) results: Vec<Vec<(TopicPartition, ErrorCode)>>,
    /// The deadline for waiting on transactions that are still completing.
    pub(super) deadline: Timestamp,
}

/// A WriteTxnMarkers request whose markers are being written.
#[derive(Clone, Debug, Default)]
pub(crate) struct DelayedMarkers {
    /// The markers, one per partition.
    pub(super) parts: Vec<(ProducerId, TopicPartition)>,
    /// The number of markers without a result.
    pub(super) pending: usize,
    /// The results grouped by producer id, as in Kafka: two markers of one producer share a list.
    pub(super) results: ChunkMap<ProducerId, Vec<(TopicPartition, ErrorCode)>>,
}

impl DelayedMarkers {
    /// Records the result of one marker on one partition. Returns whether all markers are now
    /// complete.
    pub(super) fn written(&mut self, part: usize, result: Result<(), ErrorCode>) -> bool {
        if let Some((producer_id, to)) = self.parts.get(part) {
            let code = result.err().unwrap_or(ErrorCode::None);
            self.results.entry(*producer_id).or_default().push((to.clone(), code));
            self.pending -= 1;
        }
        self.pending == 0
    }
}

/// One topic of an OffsetCommit request, with the partition error codes known so far.
#[derive(Clone, Debug)]
pub(crate) struct CommitTopic {
    pub(super) name: TopicName,
    pub(super) topic_id: TopicId,
    pub(super) partitions: Vec<(i32, ErrorCode)>,
}

/// A TxnOffsetCommit request that is being verified or written.
#[derive(Clone, Debug)]
pub(crate) struct DelayedTxnOffsets {
    pub(super) topics: Vec<CommitTopic>,
    pub(super) commit: OffsetCommit,
    pub(super) txn: TxnOffsets,
    /// The request, while its verification is in flight.
    pub(super) request: Option<TxnOffsetCommitRequest>,
}

/// One topic of a DeleteTopics request.
#[derive(Clone, Debug)]
pub(crate) struct DeletedTopic {
    pub(super) name: Option<KafkaString>,
    pub(super) id: TopicId,
    pub(super) code: ErrorCode,
    /// The error message, if the code alone does not explain the error.
    pub(super) message: Option<&'static str>,
}

/// The prepared responses to a metadata change, one for each outcome.
#[derive(Clone, Debug)]
pub(crate) struct DelayedChange {
    /// The response if the change is persisted.
    pub(super) persisted: Response,
    /// The response if the write fails.
    pub(super) failed: Response,
}

impl DelayedRequest {
    /// Returns the memory that is reserved for the records of this request.
    pub(super) const fn memory_bytes(&self) -> usize {
        match self {
            Self::Fetch(fetch) => fetch.memory_bytes,
            Self::Share(request) => request.bytes,
            _ => 0,
        }
    }

    /// Returns the memory of the stored state in the incomplete response.
    pub(super) const fn description_bytes(&self) -> usize {
        match self {
            Self::ShareOffsets(request) => request.state_bytes,
            _ => 0,
        }
    }
}

/// The result of a handler that uses one coordinator.
#[derive(Debug)]
pub(super) enum Handled {
    Responded(Response),
    /// The request waits for the coordinator's reply.
    Waiting(DelayedRequest),
}
