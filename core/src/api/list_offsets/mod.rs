//! ListOffsets: the earliest and latest offsets and lookups by timestamp, bounded by the isolation
//! level (`docs/protocol.md` §8.4).

pub(super) mod delayed;

use alloc::vec::Vec;

use bytes::Bytes;
use kacrab_protocol::generated::ListOffsetsRequestData;
use kacrab_protocol::generated::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsResponseData, ListOffsetsTopicResponse,
};

use self::delayed::{DelayedListOffsets, Found, Part, Scan, Want};
use super::clients::Broker;
use super::context::Context;
use super::delayed::Delayed;
use super::purgatory::Reader;
use super::repeated::keep_last;
use crate::batch::{self, CheckedBatch};
use crate::error::ErrorCode;
use crate::io::RequestId;
use crate::mark;
use crate::store::{Batches, ReadOutcome, StorageError, Wanted};
use crate::types::{Isolation, Offset, TopicName, TopicPartition};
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
const NOTHING: Found = Found { timestamp: -1, offset: -1, leader_epoch: -1 };

pub(super) fn handle(broker: &mut Broker, context: Context, mut request: ListOffsetsRequestData) {
    let mut list = DelayedListOffsets { topics: Vec::new(), parts: Vec::new() };
    let duplicates = duplicates(&request);
    keep_last(
        &mut request.topics,
        |topic| &topic.name,
        |topic| &mut topic.partitions,
        |part| part.partition_index,
    );
    let isolation = if request.isolation_level == 1 {
        Isolation::ReadCommitted
    } else {
        Isolation::ReadUncommitted
    };
    for topic in &request.topics {
        let name = TopicName::from(topic.name.as_str());
        list.topics.push((name.clone(), topic.partitions.len()));
        for part in &topic.partitions {
            let to = TopicPartition { topic: name.clone(), partition: part.partition_index };
            let part_state = if duplicates.contains(&to) {
                Part::Done(Err(ErrorCode::InvalidRequest))
            } else {
                let asked = Asked {
                    timestamp: part.timestamp,
                    leader_epoch: part.current_leader_epoch,
                    isolation,
                    replica: request.replica_id,
                    version: context.version,
                };
                look_up(broker, &to, &asked)
            };
            list.parts.push((part.partition_index, part_state));
        }
    }
    for part in 0..list.parts.len() {
        go_on(broker, context.id, &mut list, part);
    }
    answer_or_wait(broker, context, list);
}

fn duplicates(request: &ListOffsetsRequestData) -> Vec<TopicPartition> {
    let mut all: Vec<_> = request
        .topics
        .iter()
        .flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|part| TopicPartition::new(topic.name.as_str(), part.partition_index))
        })
        .collect();
    all.sort();
    all.windows(2).filter(|pair| pair[0] == pair[1]).map(|pair| pair[0].clone()).collect()
}

struct Asked {
    timestamp: i64,
    leader_epoch: i32,
    isolation: Isolation,
    replica: i32,
    version: i16,
}

/// Returns the first version that supports a special timestamp.
const fn known_since(timestamp: i64) -> i16 {
    match timestamp {
        MAX_TIMESTAMP => 7,
        EARLIEST_LOCAL => 8,
        LATEST_TIERED => 9,
        EARLIEST_PENDING_UPLOAD => 11,
        _ => 0,
    }
}

fn look_up(broker: &Broker, to: &TopicPartition, asked: &Asked) -> Part {
    if asked.timestamp < EARLIEST_PENDING_UPLOAD || asked.version < known_since(asked.timestamp) {
        return Part::Done(Err(ErrorCode::UnsupportedVersion));
    }
    let Some(id) = broker.meta.partition_id(to) else {
        return Part::Done(Err(ErrorCode::UnknownTopicOrPartition));
    };
    let Some(partition) = broker.partitions.get(&id) else {
        return Part::Done(Err(ErrorCode::NotLeaderOrFollower));
    };
    let leader_epoch = partition.leader_epoch();
    if asked.leader_epoch != -1 && asked.leader_epoch != leader_epoch {
        let fenced = asked.leader_epoch < leader_epoch;
        let code =
            if fenced { ErrorCode::FencedLeaderEpoch } else { ErrorCode::UnknownLeaderEpoch };
        return Part::Done(Err(code));
    }
    let high_watermark = partition.high_watermark();
    let bound = if asked.replica == CONSUMER {
        partition.fetch_bound(asked.isolation)
    } else {
        partition.log_end()
    };
    let found = |offset| Part::Done(Ok(Found { timestamp: -1, offset, leader_epoch }));
    let start = partition.log_start();
    let scan = |next: Offset, want| {
        let next = next.max(start);
        Part::Scanning(Scan { id, next, start, bound, end: high_watermark, want })
    };
    match asked.timestamp {
        LATEST => found(bound),
        EARLIEST | EARLIEST_LOCAL => found(start),
        LATEST_TIERED | EARLIEST_PENDING_UPLOAD => Part::Done(Ok(NOTHING)),
        MAX_TIMESTAMP => match broker.store.max_timestamp(id) {
            Some((_, last_of_batch)) => scan(last_of_batch, Want::Largest(None)),
            None => Part::Done(Ok(NOTHING)),
        },
        timestamp => match broker.store.offset_for_timestamp(id, timestamp) {
            Some(next) => scan(next, Want::AtLeast(timestamp)),
            None => Part::Done(Ok(NOTHING)),
        },
    }
}

/// Continues a partition's scan until it finds the record, reaches the end, or has to wait for a
/// file read.
fn go_on(broker: &mut Broker, request: RequestId, list: &mut DelayedListOffsets, part: usize) {
    while let (_, Part::Scanning(scan)) = &mut list.parts[part] {
        let outcome = if scan.next >= scan.end {
            Some(Ok(end_of_scan(broker, scan)))
        } else {
            match broker.store.read(scan.id, Wanted::all(scan.next, scan.end, SCAN_BYTES)) {
                ReadOutcome::Ready(found) => look_through(broker, scan, &found.parts),
                ReadOutcome::Pending(read) => {
                    mark!(ListOffsetsReadsFile);
                    let reader = Reader::ListOffsets { request, part };
                    broker.clients.purgatory.reads.insert(read, reader);
                    return;
                }
                ReadOutcome::Error(_) => Some(Err(ErrorCode::KafkaStorageError)),
            }
        };
        if let Some(result) = outcome {
            list.parts[part].1 = Part::Done(result);
        }
    }
}

pub(super) fn read_done(
    broker: &mut Broker,
    context: Context,
    mut list: DelayedListOffsets,
    part: usize,
    result: Result<Batches, StorageError>,
) {
    if let (_, Part::Scanning(scan)) = &mut list.parts[part] {
        let outcome = match result {
            Ok(found) => look_through(broker, scan, &found.parts),
            Err(_) => Some(Err(ErrorCode::KafkaStorageError)),
        };
        if let Some(result) = outcome {
            list.parts[part].1 = Part::Done(result);
        }
    }
    go_on(broker, context.id, &mut list, part);
    answer_or_wait(broker, context, list);
}

/// Searches the batches of one read. Returns `None` if the scan must continue after them.
fn look_through(
    broker: &Broker,
    scan: &mut Scan,
    bytes: &[Bytes],
) -> Option<Result<Found, ErrorCode>> {
    let before = scan.next;
    for batch in batch::batches(batch::join(bytes)) {
        let Ok(batch) = batch else { return Some(Err(ErrorCode::CorruptMessage)) };
        scan.next = batch.header().last_offset() + 1;
        match look_into(&batch, scan) {
            Ok(None) => {}
            Ok(Some((timestamp, offset))) => {
                return Some(Ok(visible(broker, scan, timestamp, offset)));
            }
            Err(code) => return Some(Err(code)),
        }
    }
    (scan.next == before).then(|| Ok(end_of_scan(broker, scan)))
}

fn look_into(batch: &CheckedBatch, scan: &mut Scan) -> Result<Option<(i64, Offset)>, ErrorCode> {
    let header = *batch.header();
    let wanted = match scan.want {
        Want::AtLeast(timestamp) => header.max_timestamp >= timestamp,
        Want::Largest(best) => best.is_none_or(|(best, _)| header.max_timestamp > best),
    };
    if !wanted {
        return Ok(None);
    }
    for record in batch::records(batch) {
        let record = record.map_err(|_| ErrorCode::CorruptMessage)?;
        let offset = header.base_offset + i64::from(record.offset_delta);
        if offset < scan.start {
            continue;
        }
        match &mut scan.want {
            Want::AtLeast(timestamp) if record.timestamp >= *timestamp => {
                return Ok(Some((record.timestamp, offset)));
            }
            Want::AtLeast(_) => {}
            Want::Largest(best) => {
                if best.is_none_or(|(best, _)| record.timestamp > best) {
                    *best = Some((record.timestamp, offset));
                }
            }
        }
    }
    Ok(None)
}

fn end_of_scan(broker: &Broker, scan: &Scan) -> Found {
    match scan.want {
        Want::Largest(Some((timestamp, offset))) => visible(broker, scan, timestamp, offset),
        _ => NOTHING,
    }
}

/// Returns the record's timestamp and offset, or "not found" if the isolation level hides it. The
/// scan does not continue past a hidden record.
fn visible(broker: &Broker, scan: &Scan, timestamp: i64, offset: Offset) -> Found {
    let Some(partition) = broker.partitions.get(&scan.id) else { return NOTHING };
    if offset >= scan.bound {
        return NOTHING;
    }
    let leader_epoch = partition.epoch_of(offset);
    Found { timestamp, offset, leader_epoch }
}

/// Responds if every partition is done, and otherwise parks the request.
fn answer_or_wait(broker: &mut Broker, context: Context, list: DelayedListOffsets) {
    if list.parts.iter().any(|(_, part)| matches!(part, Part::Scanning(_))) {
        return broker.clients.purgatory.insert(context, Delayed::ListOffsets(list));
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

fn partition_response(index: i32, part: &Part, version: i16) -> ListOffsetsPartitionResponse {
    let (found, code) = match part {
        Part::Done(Ok(found)) => (*found, ErrorCode::None),
        Part::Done(Err(code)) => (NOTHING, *code),
        Part::Scanning(_) => (NOTHING, ErrorCode::UnknownServerError),
    };
    ListOffsetsPartitionResponse {
        partition_index: index,
        error_code: code.code(),
        timestamp: found.timestamp,
        offset: found.offset,
        leader_epoch: if version >= 4 { found.leader_epoch } else { -1 },
        ..Default::default()
    }
}
