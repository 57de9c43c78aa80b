//! The second step of a Fetch on a follower: reading the located batches from the bucket.
//!
//! If an object is missing or corrupt, the partition fails with NOT_LEADER_OR_FOLLOWER. The consumer
//! then returns to the leader, which knows whether the object was replaced or is damaged.

use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};
use kacrab_protocol::generated::fetch_response::{
    AbortedTransaction, EpochEndOffset, PartitionData,
};
use verdict_collections::ChunkSet;

use super::empty_batches::{self, FilteredBatches};
use super::follower_state::{FetchPart, ObjectRead, ReadLimit, SegmentScan};
use super::partition_state::{DelayedFetch, FetchPartitionStatus, empty_partition_data};
use crate::api::state::ApiBroker;
use crate::batch::{BatchHeader, ContinuityCheck};
use crate::cluster::follower_protocol::{
    BatchRange, LocatedRecords, RecordLocations, SegmentLocation,
};
use crate::error::ErrorCode;
use crate::io::{FileOp, FilePath, Output, RequestId, Ticket};
use crate::mark;
use crate::store::{ReadBatches, ReadRequest, RemoteIndex};
use crate::types::{IsolationLevel, Offset};

/// The maximum number of objects that one Fetch reads.
const OBJECTS_MAX: usize = 32;
/// The maximum size of one read from a segment, unless a single batch is larger.
const SCAN_BYTES_MAX: u64 = 4 << 20;
/// The maximum size of an index that is read.
const INDEX_BYTES_MAX: u64 = 1 << 20;

/// Fills in a partition's response except for the records, and plans their read. Returns an upper
/// bound on their size, apart from an oversized first batch.
pub(super) fn plan(
    part: &mut FetchPartitionStatus,
    isolation: IsolationLevel,
    limit: ReadLimit,
) -> usize {
    (part.batches, part.respond_now) = (ReadBatches::default(), false);
    let Some(followed) = &mut part.followed else { return 0 };
    followed.plan = None;
    let located = match &followed.result {
        Some(Ok(located)) => located,
        Some(Err(code)) => {
            let code = *code;
            fail(part, code);
            return 0;
        }
        None => return 0,
    };
    part.data = PartitionData {
        high_watermark: located.offsets.high_watermark,
        last_stable_offset: located.offsets.last_stable_offset,
        log_start_offset: located.offsets.log_start,
        aborted_transactions: (isolation == IsolationLevel::ReadCommitted).then(Vec::new),
        ..empty_partition_data(part.index)
    };
    if let Some((epoch, end_offset)) = located.diverging {
        part.data.diverging_epoch = EpochEndOffset { epoch, end_offset, ..Default::default() };
        part.respond_now = true;
    }
    let mut locations = located.locations.clone();
    let bytes = match &mut locations {
        RecordLocations::Ranges(ranges) => truncate(ranges, limit),
        RecordLocations::Segment(segment) => {
            segment.bytes.min(limit.max_bytes.into()).max(limit.at_least_one.into()) as usize
        }
    };
    followed.plan = (bytes > 0).then_some((locations, limit));
    bytes
}

/// Drops the batches that exceed the limit, and returns the size of the rest.
fn truncate(ranges: &mut Vec<BatchRange>, limit: ReadLimit) -> usize {
    let mut total = 0;
    let mut is_full = false;
    ranges.retain_mut(|range| {
        range.batches.retain(|(_, size)| {
            let is_exempt = total == 0 && limit.at_least_one;
            is_full |= total + *size as usize > limit.max_bytes as usize && !is_exempt;
            total += if is_full { 0 } else { *size as usize };
            !is_full
        });
        !range.batches.is_empty()
    });
    total
}

fn fail(part: &mut FetchPartitionStatus, code: ErrorCode) {
    part.data = PartitionData { error_code: code.code(), ..empty_partition_data(part.index) };
    (part.batches, part.respond_now) = (ReadBatches::default(), true);
}

/// Starts the planned reads of a Fetch and counts them in `pending_reads`.
pub(super) fn start(broker: &mut ApiBroker, request: RequestId, fetch: &mut DelayedFetch) {
    let mut objects = ChunkSet::new();
    let mut may_read = |path: FilePath| {
        objects.contains(&path) || objects.len() < OBJECTS_MAX && objects.insert(path)
    };
    let mut reads = Vec::new();
    fetch.memory_bytes = 0;
    for (topic, entry) in fetch.topics.iter_mut().enumerate() {
        for (partition, part) in entry.partitions.iter_mut().enumerate() {
            let target = FetchPart { request, topic, partition };
            fetch.memory_bytes += part.batches.bytes();
            let plan = part.followed.as_mut().and_then(|it| it.plan.take());
            if part.id.is_err() {
                continue;
            }
            match plan {
                Some((RecordLocations::Ranges(ranges), _)) => {
                    for range in ranges.into_iter().take_while(|it| may_read(it.object.clone())) {
                        fetch.memory_bytes +=
                            range.batches.iter().map(|it| it.1 as usize).sum::<usize>();
                        reads.push(ObjectRead::Range(target, part.batches.parts.len(), range));
                        part.batches.parts.push(Bytes::new());
                    }
                }
                Some((RecordLocations::Segment(segment), limit))
                    if may_read(segment.path.clone()) =>
                {
                    let (next, position) =
                        broker.api.followers.positions.before(&segment, part.offset);
                    let length = u64::from(limit.max_bytes).clamp(1, SCAN_BYTES_MAX);
                    fetch.memory_bytes += length as usize;
                    let index = segment.path.object_range().and_then(|range| range.index());
                    let index =
                        if next < part.offset { index.map(|index| index.path()) } else { None };
                    let scan = SegmentScan { segment, limit, position, next, length };
                    reads.push(match index {
                        Some(path) => ObjectRead::Index(target, scan, path),
                        None => ObjectRead::Segment(target, scan),
                    });
                }
                _ => {}
            }
        }
    }
    fetch.pending_reads += reads.len();
    for read in reads {
        emit(broker, read);
    }
}

fn emit(broker: &mut ApiBroker, read: ObjectRead) {
    let (path, position, length) = match &read {
        ObjectRead::Range(_, _, range) => (range.object.clone(), range.position, range.length()),
        ObjectRead::Segment(_, scan) => (scan.segment.path.clone(), scan.position, scan.length),
        ObjectRead::Index(_, _, path) => (path.clone(), 0, INDEX_BYTES_MAX),
    };
    let id = broker.api.followers.next_id();
    broker.api.followers.reads.insert(id, read);
    let op = FileOp::Read { path, position, length: u32::try_from(length).unwrap_or(u32::MAX) };
    broker.output(Output::File { ticket: Ticket(id.0), op });
}

/// Adds the batches of a completed read to its partition. `bytes` is `None` if the object does not
/// exist. Returns `false` if the read continues.
pub(super) fn complete(
    broker: &mut ApiBroker,
    part: &mut FetchPartitionStatus,
    read: ObjectRead,
    bytes: Option<Bytes>,
) -> bool {
    let Some(end) = located(part).map(|it| it.end) else { return true };
    if part.data.error_code != 0 {
        return true;
    }
    let found = match read {
        ObjectRead::Range(_, index, range) => {
            mark!(FollowerReadsRange);
            let extracted = bytes.and_then(|bytes| extract(&bytes, &range, end));
            if extracted.is_none() {
                broker.store.suspect_download(&range.object);
            }
            extracted.map(|(bytes, end)| {
                part.batches.parts[index] = bytes;
                part.batches.end = part.batches.end.max(end);
            })
        }
        ObjectRead::Index(target, mut scan, path) => {
            // The leader reports a corrupt index. Without one, the scan only takes longer.
            let SegmentLocation { base, end, bytes: size, .. } = scan.segment;
            if let Some(index) = bytes.and_then(|it| RemoteIndex::decode(&it, &(base..end), size)) {
                let (from, _) = index.seek(base, part.offset, i64::MIN);
                (scan.position, scan.next) =
                    (scan.position, scan.next).max((from.position, from.offset));
            } else {
                broker.store.suspect_download(&path);
            }
            emit(broker, ObjectRead::Segment(target, scan));
            return false;
        }
        ObjectRead::Segment(target, mut scan) => {
            mark!(FollowerReadsSegment);
            match bytes.and_then(|bytes| advance(&mut scan, &bytes, part.offset, end)) {
                Some(ScanStep::Continue) => {
                    emit(broker, ObjectRead::Segment(target, scan));
                    return false;
                }
                Some(ScanStep::Found(bytes)) => {
                    broker.api.followers.positions.remember(&scan);
                    without_empty_batches(part, &bytes).map(|found| part.batches = found)
                }
                None => {
                    broker.store.suspect_download(&scan.segment.path);
                    None
                }
            }
        }
    };
    if found.is_none() {
        tracing::debug!(partition = ?part.id, offset = part.offset, "a follower could not read an object");
        fail(part, ErrorCode::NotLeaderOrFollower);
    }
    true
}

/// Returns the batches for the response, or `None` if they are all empty and the leader has to read
/// on.
fn without_empty_batches(part: &FetchPartitionStatus, bytes: &Bytes) -> Option<ReadBatches> {
    let end = part.data.high_watermark;
    match empty_batches::split(bytes, ReadRequest::all(part.offset, end, u32::MAX)) {
        FilteredBatches::Records(records) => Some(records),
        FilteredBatches::Empty(last) => (bytes.is_empty() || last.end >= end).then_some(last),
    }
}

fn located(part: &FetchPartitionStatus) -> Option<&LocatedRecords> {
    part.followed.as_ref()?.result.as_ref()?.as_ref().ok()
}

/// Lists the aborted transactions that overlap the batches that were read for a partition.
pub(super) fn add_aborted(part: &mut FetchPartitionStatus) {
    let Some(located) = located(part) else { return };
    if part.batches.bytes() == 0 {
        return;
    }
    let overlapping = located.aborted.iter().filter(|(_, first)| *first < part.batches.end);
    let aborted = overlapping.map(|&(producer_id, first_offset)| AbortedTransaction {
        producer_id,
        first_offset,
        ..Default::default()
    });
    let aborted = aborted.collect();
    if let Some(list) = &mut part.data.aborted_transactions {
        *list = aborted;
    }
}

/// Returns the header of a batch that fills `bytes` and is intact.
fn verified(bytes: &[u8], order: &mut ContinuityCheck) -> Option<BatchHeader> {
    let header =
        BatchHeader::decode(bytes).filter(|it| it.size() == bytes.len() && it.magic == 2)?;
    let is_in_range = (0..Offset::MAX / 2).contains(&header.base_offset);
    let has_crc = crc32c::crc32c(&bytes[BatchHeader::CRC_START..]) == header.crc;
    (is_in_range && has_crc && order.accepts(&header)).then_some(header)
}

/// Copies the batches out of a range, so that the response does not keep its blocks in memory.
/// Returns them with the offset after the last one.
fn extract(mut bytes: &[u8], range: &BatchRange, end: Offset) -> Option<(Bytes, Offset)> {
    let mut order = ContinuityCheck::new(range.base, true, 0, end);
    let total: usize = range.batches.iter().map(|(_, size)| *size as usize).sum();
    let mut batches = BytesMut::with_capacity(total.min(bytes.len()));
    let mut next = range.base;
    for (gap, size) in &range.batches {
        let batch;
        (batch, bytes) = bytes.get(*gap as usize..)?.split_at_checked(*size as usize)?;
        next = verified(batch, &mut order)?.last_offset() + 1;
        batches.extend_from_slice(batch);
    }
    Some((batches.freeze(), next))
}

enum ScanStep {
    /// The batches to return, which end at the scan's position.
    Found(Bytes),
    Continue,
}

/// Advances a scan over the bytes that were read at its position, and collects the batches from
/// `offset` on that start below `end`. Returns `None` if the segment is corrupt.
fn advance(scan: &mut SegmentScan, bytes: &[u8], offset: Offset, end: Offset) -> Option<ScanStep> {
    let available = scan.segment.bytes.saturating_sub(scan.position);
    if (bytes.len() as u64) < scan.length.min(available) {
        return None;
    }
    let mut order = ContinuityCheck::new(scan.next, true, scan.segment.holes_end, scan.segment.end);
    let mut from = 0;
    let mut to = 0;
    loop {
        let size = BatchHeader::decode(&bytes[to..]).map_or(BatchHeader::LENGTH, |it| it.size());
        let Some(batch) = bytes[to..].get(..size) else {
            if from < to {
                break;
            }
            scan.length = (2 * scan.length).min(SCAN_BYTES_MAX).max(size as u64);
            return (to as u64 + size as u64 <= available).then_some(ScanStep::Continue);
        };
        let header = verified(batch, &mut order)?;
        if header.last_offset() < offset {
            from = to + size;
        } else {
            let is_exempt = from == to && scan.limit.at_least_one;
            if header.base_offset >= end
                || (to + size - from > scan.limit.max_bytes as usize && !is_exempt)
            {
                break;
            }
        }
        to += size;
        (scan.position, scan.next) = (scan.position + size as u64, header.last_offset() + 1);
    }
    Some(ScanStep::Found(Bytes::copy_from_slice(&bytes[from..to])))
}
