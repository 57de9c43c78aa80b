//! ListOffsets: the earliest and latest offsets and lookups by timestamp, bounded by the isolation
//! level (`docs/protocol.md` §8.4).

pub(super) mod partition_state;

use alloc::vec::Vec;

use bytes::Bytes;
use kacrab_protocol::generated::ListOffsetsRequestData;
use kacrab_protocol::generated::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsResponseData, ListOffsetsTopicResponse,
};
use verdict_collections::ChunkSet;

use self::partition_state::DelayedListOffsets;
use self::partition_state::ListOffsetsPartitionStatus;
use self::partition_state::ScanTarget;
use self::partition_state::TimestampAndOffset;
use self::partition_state::TimestampScan;
use super::context::RequestContext;
use super::delayed_request_state::DelayedRequest;
use super::duplicates::keep_last;
use super::purgatory::ReadTarget;
use super::state::ApiBroker;
use crate::batch::{self, CheckedBatch};
use crate::error::ErrorCode;
use crate::group_lag::LogStart;
use crate::io::RequestId;
use crate::mark;
use crate::store::{ReadBatches, ReadOutcome, ReadRequest, StorageError};
use crate::types::{IsolationLevel, Offset, TopicName, TopicPartition};
use crate::wire::Response;

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;
/// The replica id of consumers. Requests with any other id see offsets up to the log end offset.
const CONSUMER: i32 = -1;
/// The size of each read during a timestamp search, in bytes.
const SCAN_BYTES: u32 = 1 << 20;

/// The result when no record matches.
const NOT_FOUND: TimestampAndOffset =
    TimestampAndOffset { timestamp: -1, offset: -1, leader_epoch: -1 };

pub(super) fn handle(
    broker: &mut ApiBroker,
    context: RequestContext,
    mut request: ListOffsetsRequestData,
) {
    let mut list = DelayedListOffsets { topics: Vec::new(), parts: Vec::new() };
    let duplicates = duplicates(&request);
    keep_last(
        &mut request.topics,
        |topic| &topic.name,
        |topic| &mut topic.partitions,
        |part| part.partition_index,
    );
    let isolation = if request.isolation_level == 1 {
        IsolationLevel::ReadCommitted
    } else {
        IsolationLevel::ReadUncommitted
    };
    let wants_deleted_record = LogStart::is_requested(&request);
    for topic in &request.topics {
        let name = TopicName::from(topic.name.as_str());
        list.topics.push((name.clone(), topic.partitions.len()));
        for part in &topic.partitions {
            let to = TopicPartition { topic: name.clone(), partition: part.partition_index };
            let part_state = if duplicates.contains(&to) {
                ListOffsetsPartitionStatus::Done(Err(ErrorCode::InvalidRequest))
            } else {
                let query = OffsetQuery {
                    timestamp: part.timestamp,
                    leader_epoch: part.current_leader_epoch,
                    isolation,
                    replica: request.replica_id,
                    version: context.version,
                    wants_deleted_record,
                };
                look_up(broker, &to, &query)
            };
            list.parts.push((part.partition_index, part_state));
        }
    }
    for part in 0..list.parts.len() {
        continue_scan(broker, context.id, &mut list, part);
    }
    respond_or_wait(broker, context, list);
}

fn duplicates(request: &ListOffsetsRequestData) -> ChunkSet<TopicPartition> {
    let mut all = Vec::new();
    for topic in &request.topics {
        let name = TopicName::from(topic.name.as_str());
        let indexes = topic.partitions.iter().map(|part| part.partition_index);
        all.extend(indexes.map(|index| TopicPartition::new(name.clone(), index)));
    }
    all.sort();
    all.windows(2).filter(|pair| pair[0] == pair[1]).map(|pair| pair[0].clone()).collect()
}

struct OffsetQuery {
    timestamp: i64,
    leader_epoch: i32,
    isolation: IsolationLevel,
    replica: i32,
    version: i16,
    wants_deleted_record: bool,
}

/// Returns the first version that supports a special timestamp.
const fn min_version_for(timestamp: i64) -> i16 {
    match timestamp {
        MAX_TIMESTAMP => 7,
        EARLIEST_LOCAL => 8,
        LATEST_TIERED => 9,
        EARLIEST_PENDING_UPLOAD => 11,
        _ => 0,
    }
}

fn look_up(
    broker: &ApiBroker,
    to: &TopicPartition,
    query: &OffsetQuery,
) -> ListOffsetsPartitionStatus {
    if query.timestamp < EARLIEST_PENDING_UPLOAD || query.version < min_version_for(query.timestamp)
    {
        return ListOffsetsPartitionStatus::Done(Err(ErrorCode::UnsupportedVersion));
    }
    let Some(id) = broker.meta.partition_id(to) else {
        return ListOffsetsPartitionStatus::Done(Err(ErrorCode::UnknownTopicOrPartition));
    };
    let Some(partition) = broker.partitions.get(&id) else {
        return ListOffsetsPartitionStatus::Done(Err(ErrorCode::NotLeaderOrFollower));
    };
    let leader_epoch = partition.leader_epoch();
    if query.leader_epoch != -1 && query.leader_epoch != leader_epoch {
        let fenced = query.leader_epoch < leader_epoch;
        let code =
            if fenced { ErrorCode::FencedLeaderEpoch } else { ErrorCode::UnknownLeaderEpoch };
        return ListOffsetsPartitionStatus::Done(Err(code));
    }
    let high_watermark = partition.high_watermark();
    let bound = if query.replica == CONSUMER {
        partition.fetch_bound(query.isolation)
    } else {
        partition.log_end()
    };
    let found = |offset| {
        ListOffsetsPartitionStatus::Done(Ok(TimestampAndOffset {
            timestamp: -1,
            offset,
            leader_epoch,
        }))
    };
    let start = partition.log_start();
    let scan = |next: Offset, target| {
        let next = next.max(start);
        ListOffsetsPartitionStatus::Scanning(TimestampScan {
            id,
            next,
            start,
            bound,
            end: high_watermark,
            has_skipped: next > start,
            target,
        })
    };
    match query.timestamp {
        LATEST => found(bound),
        EARLIEST if query.wants_deleted_record => ListOffsetsPartitionStatus::Start {
            start: LogStart { offset: start, last_deleted_record: partition.last_deleted_record() },
            leader_epoch,
        },
        EARLIEST | EARLIEST_LOCAL => found(start),
        LATEST_TIERED | EARLIEST_PENDING_UPLOAD => ListOffsetsPartitionStatus::Done(Ok(NOT_FOUND)),
        MAX_TIMESTAMP => match broker.store.max_timestamp(id) {
            Some((_, last_of_batch)) => scan(last_of_batch, ScanTarget::Largest(None)),
            None => ListOffsetsPartitionStatus::Done(Ok(NOT_FOUND)),
        },
        timestamp => match broker.store.offset_for_timestamp(id, timestamp) {
            Some(next) => scan(next, ScanTarget::AtLeast(timestamp)),
            None => ListOffsetsPartitionStatus::Done(Ok(NOT_FOUND)),
        },
    }
}

/// Continues a partition's scan until it finds the record, reaches the end, or has to wait for a
/// file read.
fn continue_scan(
    broker: &mut ApiBroker,
    request: RequestId,
    list: &mut DelayedListOffsets,
    part: usize,
) {
    while let (_, ListOffsetsPartitionStatus::Scanning(scan)) = &mut list.parts[part] {
        let (timestamp, is_found) = match scan.target {
            ScanTarget::AtLeast(timestamp) => (timestamp, false),
            ScanTarget::Largest(None) => (i64::MIN, false),
            ScanTarget::Largest(Some((best, _))) => {
                let later = best.saturating_add(1);
                (later, broker.store.offset_for_timestamp(scan.id, later).is_none())
            }
        };
        let outcome = if is_found || scan.next >= scan.end {
            Some(Ok(end_of_scan(broker, scan)))
        } else {
            let read = ReadRequest::all(scan.next, scan.end, SCAN_BYTES);
            match broker.store.read_from_timestamp(scan.id, read, timestamp) {
                ReadOutcome::Ready(found) => search_batches(broker, scan, &found.parts),
                ReadOutcome::Pending(read) => {
                    mark!(ListOffsetsReadsFile);
                    let reader = ReadTarget::ListOffsets { request, part };
                    broker.api.purgatory.reads.insert(read, reader);
                    return;
                }
                ReadOutcome::Error(_) => Some(Err(ErrorCode::KafkaStorageError)),
            }
        };
        if let Some(result) = outcome {
            list.parts[part].1 = ListOffsetsPartitionStatus::Done(result);
        }
    }
}

pub(super) fn on_read_done(
    broker: &mut ApiBroker,
    context: RequestContext,
    mut list: DelayedListOffsets,
    part: usize,
    result: Result<ReadBatches, StorageError>,
) {
    if let (_, ListOffsetsPartitionStatus::Scanning(scan)) = &mut list.parts[part] {
        let outcome = match result {
            // "Not found" would make a consumer skip to the end of the log.
            _ if !broker.partitions.contains_key(&scan.id) => {
                Some(Err(ErrorCode::NotLeaderOrFollower))
            }
            Ok(found) => search_batches(broker, scan, &found.parts),
            Err(_) => Some(Err(ErrorCode::KafkaStorageError)),
        };
        if let Some(result) = outcome {
            list.parts[part].1 = ListOffsetsPartitionStatus::Done(result);
        }
    }
    continue_scan(broker, context.id, &mut list, part);
    respond_or_wait(broker, context, list);
}

/// Searches the batches of one read. Returns `None` if the scan must continue after them.
fn search_batches(
    broker: &ApiBroker,
    scan: &mut TimestampScan,
    bytes: &[Bytes],
) -> Option<Result<TimestampAndOffset, ErrorCode>> {
    let before = scan.next;
    for batch in batch::batches(batch::join(bytes)) {
        let Ok(batch) = batch else { return Some(Err(ErrorCode::CorruptMessage)) };
        scan.next = batch.header().last_offset() + 1;
        match search_batch(&batch, scan) {
            // A batch that compaction has emptied keeps its timestamp in the index, so the largest
            // remaining one may be anywhere.
            Ok(None) if scan.has_skipped && matches!(scan.target, ScanTarget::Largest(None)) => {
                scan.has_skipped = false;
                scan.next = scan.start;
                return None;
            }
            Ok(None) => {}
            Ok(Some((timestamp, offset))) => {
                return Some(Ok(found_if_visible(broker, scan, timestamp, offset)));
            }
            Err(code) => return Some(Err(code)),
        }
    }
    (scan.next == before).then(|| Ok(end_of_scan(broker, scan)))
}

fn search_batch(
    batch: &CheckedBatch,
    scan: &mut TimestampScan,
) -> Result<Option<(i64, Offset)>, ErrorCode> {
    let header = *batch.header();
    let may_match = match scan.target {
        ScanTarget::AtLeast(timestamp) => header.max_timestamp >= timestamp,
        ScanTarget::Largest(best) => best.is_none_or(|(best, _)| header.max_timestamp > best),
    };
    if !may_match {
        return Ok(None);
    }
    for record in batch::records(batch) {
        let record = record.map_err(|_| ErrorCode::CorruptMessage)?;
        let offset = header.base_offset + i64::from(record.offset_delta);
        if offset < scan.start {
            continue;
        }
        match &mut scan.target {
            ScanTarget::AtLeast(timestamp) if record.timestamp >= *timestamp => {
                return Ok(Some((record.timestamp, offset)));
            }
            ScanTarget::AtLeast(_) => {}
            ScanTarget::Largest(best) => {
                if best.is_none_or(|(best, _)| record.timestamp > best) {
                    *best = Some((record.timestamp, offset));
                }
            }
        }
    }
    Ok(None)
}

fn end_of_scan(broker: &ApiBroker, scan: &TimestampScan) -> TimestampAndOffset {
    match scan.target {
        ScanTarget::Largest(Some((timestamp, offset))) => {
            found_if_visible(broker, scan, timestamp, offset)
        }
        _ => NOT_FOUND,
    }
}

/// Returns the record's timestamp and offset, or "not found" if the isolation level hides it. The
/// scan does not continue past a hidden record.
fn found_if_visible(
    broker: &ApiBroker,
    scan: &TimestampScan,
    timestamp: i64,
    offset: Offset,
) -> TimestampAndOffset {
    let Some(partition) = broker.partitions.get(&scan.id) else { return NOT_FOUND };
    if offset >= scan.bound {
        return NOT_FOUND;
    }
    let leader_epoch = partition.epoch_of(offset);
    TimestampAndOffset { timestamp, offset, leader_epoch }
}

/// Responds if every partition is done, and otherwise parks the request.
fn respond_or_wait(broker: &mut ApiBroker, context: RequestContext, list: DelayedListOffsets) {
    if list.parts.iter().any(|(_, part)| matches!(part, ListOffsetsPartitionStatus::Scanning(_))) {
        return broker.api.purgatory.insert(context, DelayedRequest::ListOffsets(list));
    }
    let mut parts = list.parts.into_iter();
    let topics = list
        .topics
        .into_iter()
        .map(|(name, count)| ListOffsetsTopicResponse {
            name: name.to_kafka(),
            partitions: parts
                .by_ref()
                .take(count)
                .map(|(index, part)| partition_response(index, &part, context.version))
                .collect(),
            ..Default::default()
        })
        .collect();
    let data = ListOffsetsResponseData { topics, ..Default::default() };
    broker.respond(context.id, Response::ListOffsets(data));
}

fn partition_response(
    index: i32,
    part: &ListOffsetsPartitionStatus,
    version: i16,
) -> ListOffsetsPartitionResponse {
    let mut fields = Vec::new();
    let (found, code) = match part {
        &ListOffsetsPartitionStatus::Start { start, leader_epoch } => {
            fields = start.response_fields();
            (
                TimestampAndOffset { timestamp: -1, offset: start.offset, leader_epoch },
                ErrorCode::None,
            )
        }
        ListOffsetsPartitionStatus::Done(Ok(found)) => (*found, ErrorCode::None),
        ListOffsetsPartitionStatus::Done(Err(code)) => (NOT_FOUND, *code),
        ListOffsetsPartitionStatus::Scanning(_) => (NOT_FOUND, ErrorCode::UnknownServerError),
    };
    ListOffsetsPartitionResponse {
        partition_index: index,
        error_code: code.code(),
        timestamp: found.timestamp,
        offset: found.offset,
        leader_epoch: if version >= 4 { found.leader_epoch } else { -1 },
        _unknown_tagged_fields: fields,
    }
}
