//! What a request that waits waits with, by Kafka's names of the requests.
//!
//! Each is handed to the code that serves it, and put back if it has to wait on. Who asked is kept
//! beside it, in the [`Context`](super::context::Context).

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::add_partitions_to_txn_request::AddPartitionsToTxnTransaction;

use super::fetch::delayed::DelayedFetch;
use super::list_offsets::delayed::DelayedListOffsets;
use super::produce::delayed::DelayedProduce;
use crate::error::ErrorCode;
use crate::group::{GroupError, GroupId, OffsetCommit, TxnOffsets};
use crate::meta::{MetaError, TopicPlan};
use crate::time::Timestamp;
use crate::types::{Offset, ProducerId, TopicId, TopicName, TopicPartition};
use crate::wire::Response;

/// A request that waits.
#[derive(Clone, Debug)]
pub(crate) enum Delayed {
    Produce(DelayedProduce),
    Fetch(DelayedFetch),
    ListOffsets(DelayedListOffsets),
    DeleteRecords(DelayedDeleteRecords),
    InitProducerId,
    AddOffsetsToTxn,
    EndTxn,
    AddPartitionsToTxn(DelayedAddPartitions),
    WriteTxnMarkers(DelayedMarkers),
    OffsetCommit(Vec<CommitTopic>),
    TxnOffsetCommit(Box<DelayedTxnOffsets>),
    JoinGroup,
    SyncGroup,
    LeaveGroup,
    ConsumerGroupHeartbeat,
    /// The groups in the order they came, once each.
    DeleteGroups(Vec<(GroupId, Option<Result<(), GroupError>>)>),
    OffsetDelete(Vec<(KafkaString, Vec<(i32, ErrorCode)>)>),
    CreateTopics(Vec<(KafkaString, Result<TopicPlan, MetaError>)>),
    DeleteTopics(Vec<DeletedTopic>),
    /// Any request that changes settings, partition counts or features.
    Change(Box<DelayedChange>),
}

/// A DeleteRecords whose new log starts are being written.
#[derive(Clone, Debug)]
pub(crate) struct DelayedDeleteRecords {
    /// The topics of the answer, with their number of partitions.
    pub(super) topics: Vec<(TopicName, usize)>,
    pub(super) parts: Vec<DeletedPart>,
}

impl DelayedDeleteRecords {
    /// One partition's new start is on disk, or is not. Whether that was the last one.
    pub(super) fn persisted(&mut self, part: usize, result: Result<(), ErrorCode>) -> bool {
        if let Some(part) = self.parts.get_mut(part) {
            part.code = Some(result.err().unwrap_or(ErrorCode::None));
        }
        !self.is_open()
    }

    pub(super) fn is_open(&self) -> bool {
        self.parts.iter().any(|part| part.code.is_none())
    }
}

/// One partition of a DeleteRecords.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DeletedPart {
    pub(super) index: i32,
    /// The log's new start.
    pub(super) offset: Offset,
    /// How it went, once that is known.
    pub(super) code: Option<ErrorCode>,
}

/// An AddPartitionsToTxn: one transaction after the other is decided.
#[derive(Clone, Debug)]
pub(crate) struct DelayedAddPartitions {
    pub(super) transactions: Vec<AddPartitionsToTxnTransaction>,
    /// Those of the first transactions.
    pub(super) results: Vec<Vec<(TopicPartition, ErrorCode)>>,
    /// Until when it waits for transactions that are ending.
    pub(super) waits_until: Timestamp,
}

/// A WriteTxnMarkers whose markers are being written.
#[derive(Clone, Debug, Default)]
pub(crate) struct DelayedMarkers {
    /// Its markers, one for each partition.
    pub(super) parts: Vec<(ProducerId, TopicPartition)>,
    /// How many of them have no result.
    pub(super) open: usize,
    /// By producer id, as Kafka groups them: two markers of one producer share a list.
    pub(super) results: BTreeMap<ProducerId, Vec<(TopicPartition, ErrorCode)>>,
}

impl DelayedMarkers {
    /// One partition of one marker is done. Whether that was the last one.
    pub(super) fn written(&mut self, part: usize, result: Result<(), ErrorCode>) -> bool {
        if let Some((producer_id, to)) = self.parts.get(part) {
            let code = result.err().unwrap_or(ErrorCode::None);
            self.results.entry(*producer_id).or_default().push((to.clone(), code));
            self.open -= 1;
        }
        self.open == 0
    }
}

/// A topic of an OffsetCommit, with its partitions' codes as far as known.
#[derive(Clone, Debug)]
pub(crate) struct CommitTopic {
    pub(super) name: TopicName,
    pub(super) topic_id: TopicId,
    pub(super) partitions: Vec<(i32, ErrorCode)>,
}

/// A TxnOffsetCommit that is being verified or written.
#[derive(Clone, Debug)]
pub(crate) struct DelayedTxnOffsets {
    pub(super) topics: Vec<CommitTopic>,
    pub(super) commit: OffsetCommit,
    pub(super) txn: TxnOffsets,
}

/// A topic of a DeleteTopics.
#[derive(Clone, Debug)]
pub(crate) struct DeletedTopic {
    pub(super) name: Option<KafkaString>,
    pub(super) id: TopicId,
    pub(super) code: ErrorCode,
    /// In words, where the code does not say all.
    pub(super) why: Option<&'static str>,
}

/// The answers to a change of the metadata: one for each end it may have.
#[derive(Clone, Debug)]
pub(crate) struct DelayedChange {
    /// It is persisted.
    pub(super) persisted: Response,
    /// It could not be written.
    pub(super) failed: Response,
}
