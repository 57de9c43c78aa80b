//! The requests that a follower sends to a leader in order to serve a Fetch from the bucket
//! (docs/decisions/0026).
//!
//! A message is a tagged field of a ListOffsets request or response without topics. Every listener
//! accepts ListOffsets, and a broker that does not know the field responds without it. The messages
//! are not persisted.

use alloc::vec::Vec;

use bytes::{BufMut, Bytes, BytesMut};
use kacrab_protocol::generated::{ListOffsetsRequestData, ListOffsetsResponseData};

use super::NodeId;
use super::peer_protocol::PeerField;
use crate::codec::{
    RecordDecodeError, RecordReader, put_compact_length, put_compact_string, put_uvarint,
};
use crate::error::ErrorCode;
use crate::types::{IsolationLevel, Offset, PartitionId, ProducerId, TopicId};
use crate::wire::{Request, Response};
use verdict_io::FilePath;

/// The ListOffsets version of the messages.
pub(crate) const VERSION: i16 = 7;
/// The maximum number of queries in one request.
pub(crate) const QUERIES_MAX: usize = 512;
/// A limit on positions and sizes, so that sums of them cannot overflow.
const POSITION_MAX: u64 = 1 << 48;

/// A request of a follower. `subscription` identifies its watches on the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FollowerRequest {
    /// Requests the offsets and record locations of partitions, and watches each for one change.
    Locate { subscription: u64, queries: Vec<LocateQuery> },
    /// Waits until a watched partition changes.
    Poll { subscription: u64 },
}

/// The leader's response to a [`FollowerRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FollowerResponse {
    /// One result for each query, in order.
    Located(Vec<LocateResult>),
    /// The partitions that have changed. They are no longer watched.
    Changed(Vec<PartitionId>),
}

/// One partition of a consumer's Fetch request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LocateQuery {
    pub(crate) partition: PartitionId,
    pub(crate) offset: Offset,
    pub(crate) leader_epoch: i32,
    pub(crate) last_fetched_epoch: i32,
    pub(crate) max_bytes: u32,
    pub(crate) isolation: IsolationLevel,
}

/// The result of a query, or the error code for the consumer.
pub(crate) type LocateResult = Result<LocatedRecords, ErrorCode>;

/// The committed offsets of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PartitionOffsets {
    pub(crate) leader_epoch: i32,
    pub(crate) log_start: Offset,
    pub(crate) last_stable_offset: Offset,
    pub(crate) high_watermark: Offset,
}

/// The leader's Fetch response for one partition, with locations in place of the records. All
/// fields are from the same instant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LocatedRecords {
    pub(crate) offsets: PartitionOffsets,
    /// The diverging epoch and its end offset.
    pub(crate) diverging: Option<(i32, Offset)>,
    /// The producer id and first offset of each aborted transaction that overlaps the records.
    pub(crate) aborted: Vec<(ProducerId, Offset)>,
    pub(crate) locations: RecordLocations,
    /// The follower may return only the batches that start below this offset.
    pub(crate) end: Offset,
}

/// The locations of consecutive batches of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RecordLocations {
    /// Batches in journal objects or checkpoints. The list is empty at the end of the log.
    Ranges(Vec<BatchRange>),
    Segment(SegmentLocation),
}

/// Consecutive batches of a log in an object that also holds other data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BatchRange {
    pub(crate) object: FilePath,
    pub(crate) position: u64,
    /// The base offset of the first batch.
    pub(crate) base: Offset,
    /// For each batch, the number of other bytes that precede it, and its size.
    pub(crate) batches: Vec<(u32, u32)>,
}

/// The remote segment that contains the fetch offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SegmentLocation {
    pub(crate) path: FilePath,
    pub(crate) bytes: u64,
    pub(crate) base: Offset,
    pub(crate) end: Offset,
    /// The offset below which compaction may have left gaps.
    pub(crate) holes_end: Offset,
}

impl PartitionOffsets {
    /// Returns the offset below which a consumer may read.
    pub(crate) const fn bound(&self, isolation: IsolationLevel) -> Offset {
        match isolation {
            IsolationLevel::ReadCommitted => self.last_stable_offset,
            IsolationLevel::ReadUncommitted => self.high_watermark,
        }
    }
}

impl LocatedRecords {
    /// Creates a result without records.
    pub(crate) const fn empty(offsets: PartitionOffsets) -> Self {
        let locations = RecordLocations::Ranges(Vec::new());
        Self { offsets, diverging: None, aborted: Vec::new(), locations, end: 0 }
    }
}

impl BatchRange {
    /// Returns the size of the range, including the bytes between its batches.
    pub(crate) fn length(&self) -> u64 {
        self.batches.iter().map(|(gap, size)| u64::from(*gap) + u64::from(*size)).sum()
    }
}

impl FollowerRequest {
    pub(crate) fn to_request(&self, from: NodeId) -> Request {
        Request::ListOffsets(ListOffsetsRequestData {
            replica_id: from,
            _unknown_tagged_fields: alloc::vec![PeerField::Follower.with(self.encode())],
            ..Default::default()
        })
    }

    /// Returns the message of a ListOffsets request, if it has a valid one.
    pub(super) fn from_request(request: &ListOffsetsRequestData) -> Option<Self> {
        Self::decode(PeerField::Follower.find(&request._unknown_tagged_fields)?).ok()
    }

    fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        let (Self::Locate { subscription, .. } | Self::Poll { subscription }) = self;
        out.put_u64(*subscription);
        out.put_i8(matches!(self, Self::Poll { .. }).into());
        if let Self::Locate { queries, .. } = self {
            put_array(&mut out, queries, |out, query| {
                put_partition(out, &query.partition);
                out.put_i64(query.offset);
                out.put_i32(query.leader_epoch);
                out.put_i32(query.last_fetched_epoch);
                put_uvarint(out, query.max_bytes);
                out.put_u8((query.isolation == IsolationLevel::ReadCommitted).into());
            });
        }
        out.freeze()
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordDecodeError> {
        let mut reader = RecordReader::new(bytes);
        let subscription = reader.i64()?.cast_unsigned();
        match reader.i8()? {
            0 => {}
            1 => return Ok(Self::Poll { subscription }),
            kind => return Err(RecordDecodeError::UnknownVersion(kind.into())),
        }
        let mut allowed = 0..QUERIES_MAX;
        let queries = reader.compact_array(|reader| {
            allowed.next().ok_or(RecordDecodeError::BadLength)?;
            Ok(LocateQuery {
                partition: partition(reader)?,
                offset: reader.i64()?,
                leader_epoch: reader.i32()?,
                last_fetched_epoch: reader.i32()?,
                max_bytes: reader.uvarint()?,
                isolation: if reader.bool()? {
                    IsolationLevel::ReadCommitted
                } else {
                    IsolationLevel::ReadUncommitted
                },
            })
        })?;
        Ok(Self::Locate { subscription, queries })
    }
}

impl FollowerResponse {
    pub(crate) fn to_response(&self) -> Response {
        Response::ListOffsets(ListOffsetsResponseData {
            _unknown_tagged_fields: alloc::vec![PeerField::Follower.with(self.encode())],
            ..Default::default()
        })
    }

    /// Builds the response with which a leader rejects a request.
    pub(crate) fn rejection() -> Response {
        Response::ListOffsets(ListOffsetsResponseData::default())
    }

    /// Returns the message of a response, unless the leader has rejected the request.
    pub(crate) fn from_response(response: &Response) -> Option<Self> {
        let Response::ListOffsets(data) = response else { return None };
        Self::decode(PeerField::Follower.find(&data._unknown_tagged_fields)?).ok()
    }

    fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_i8(matches!(self, Self::Changed(_)).into());
        match self {
            Self::Located(results) => put_array(&mut out, results, put_result),
            Self::Changed(partitions) => put_array(&mut out, partitions, put_partition),
        }
        out.freeze()
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordDecodeError> {
        let mut reader = RecordReader::new(bytes);
        match reader.i8()? {
            0 => reader.compact_array(result).map(Self::Located),
            1 => reader.compact_array(partition).map(Self::Changed),
            kind => Err(RecordDecodeError::UnknownVersion(kind.into())),
        }
    }
}

fn put_array<T>(out: &mut BytesMut, items: &[T], put: impl Fn(&mut BytesMut, &T)) {
    put_compact_length(out, items.len());
    for item in items {
        put(out, item);
    }
}

fn put_partition(out: &mut BytesMut, id: &PartitionId) {
    out.put_u128(id.topic_id.0);
    out.put_i32(id.partition);
}

fn partition(reader: &mut RecordReader<'_>) -> Result<PartitionId, RecordDecodeError> {
    Ok(PartitionId { topic_id: TopicId(reader.uuid()?), partition: reader.i32()? })
}

fn put_result(out: &mut BytesMut, result: &LocateResult) {
    out.put_i16(result.as_ref().err().map_or(0, ErrorCode::code));
    let Ok(LocatedRecords { offsets, diverging, aborted, locations, end }) = result else { return };
    out.put_i32(offsets.leader_epoch);
    out.put_i64(offsets.log_start);
    out.put_i64(offsets.last_stable_offset);
    out.put_i64(offsets.high_watermark);
    out.put_u8(diverging.is_some().into());
    if let Some((epoch, end_offset)) = diverging {
        out.put_i32(*epoch);
        out.put_i64(*end_offset);
    }
    put_array(out, aborted, |out, (producer_id, first_offset)| {
        out.put_i64(*producer_id);
        out.put_i64(*first_offset);
    });
    out.put_u8(matches!(locations, RecordLocations::Segment(_)).into());
    match locations {
        RecordLocations::Ranges(ranges) => put_array(out, ranges, |out, range| {
            put_compact_string(out, range.object.as_str());
            out.put_u64(range.position);
            out.put_i64(range.base);
            put_array(out, &range.batches, |out, (gap, size)| {
                put_uvarint(out, *gap);
                put_uvarint(out, *size);
            });
        }),
        RecordLocations::Segment(segment) => {
            put_compact_string(out, segment.path.as_str());
            out.put_u64(segment.bytes);
            out.put_i64(segment.base);
            out.put_i64(segment.end);
            out.put_i64(segment.holes_end);
        }
    }
    out.put_i64(*end);
}

fn result(reader: &mut RecordReader<'_>) -> Result<LocateResult, RecordDecodeError> {
    let code = reader.i16()?;
    if code != 0 {
        return Ok(Err(code.into()));
    }
    let offsets = PartitionOffsets {
        leader_epoch: reader.i32()?,
        log_start: reader.i64()?,
        last_stable_offset: reader.i64()?,
        high_watermark: reader.i64()?,
    };
    let diverging = if reader.bool()? { Some((reader.i32()?, reader.i64()?)) } else { None };
    let aborted = reader.compact_array(|reader| Ok((reader.i64()?, reader.i64()?)))?;
    let locations = if reader.bool()? {
        RecordLocations::Segment(SegmentLocation {
            path: object_path(reader)?,
            bytes: position(reader)?,
            base: reader.i64()?,
            end: reader.i64()?,
            holes_end: reader.i64()?,
        })
    } else {
        RecordLocations::Ranges(reader.compact_array(|reader| {
            Ok(BatchRange {
                object: object_path(reader)?,
                position: position(reader)?,
                base: reader.i64()?,
                batches: reader.compact_array(|it| Ok((it.uvarint()?, it.uvarint()?)))?,
            })
        })?)
    };
    Ok(Ok(LocatedRecords { offsets, diverging, aborted, locations, end: reader.i64()? }))
}

/// Reads a path. It must name an object, because any other path would be read from the follower's
/// data directory.
fn object_path(reader: &mut RecordReader<'_>) -> Result<FilePath, RecordDecodeError> {
    let path = FilePath::from(reader.compact_string()?);
    if path.object_range().is_some() { Ok(path) } else { Err(RecordDecodeError::BadLength) }
}

fn position(reader: &mut RecordReader<'_>) -> Result<u64, RecordDecodeError> {
    let position = reader.i64()?.cast_unsigned();
    if position < POSITION_MAX { Ok(position) } else { Err(RecordDecodeError::BadLength) }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;

    const PARTITION: PartitionId = PartitionId { topic_id: TopicId(7), partition: 2 };

    fn located(path: FilePath) -> FollowerResponse {
        let offsets = PartitionOffsets {
            leader_epoch: 1,
            log_start: 2,
            last_stable_offset: 3,
            high_watermark: 4,
        };
        let range = BatchRange {
            object: path.clone(),
            position: 5,
            base: 6,
            batches: vec![(0, 70), (9, 300)],
        };
        let segment = SegmentLocation { path, bytes: 7, base: 8, end: 9, holes_end: 10 };
        let at = |locations| {
            Ok(LocatedRecords {
                locations,
                aborted: vec![(11, 12)],
                end: 13,
                offsets,
                diverging: None,
            })
        };
        FollowerResponse::Located(vec![
            at(RecordLocations::Ranges(vec![range])),
            Err(ErrorCode::FencedLeaderEpoch),
            at(RecordLocations::Segment(segment)),
            Ok(LocatedRecords { diverging: Some((14, 15)), ..LocatedRecords::empty(offsets) }),
        ])
    }

    fn locate(count: usize) -> FollowerRequest {
        let query = LocateQuery {
            partition: PARTITION,
            offset: 1,
            leader_epoch: 2,
            last_fetched_epoch: 3,
            max_bytes: 4,
            isolation: IsolationLevel::ReadCommitted,
        };
        FollowerRequest::Locate { subscription: 5, queries: vec![query; count] }
    }

    #[test]
    fn messages_round_trip() {
        for request in [locate(QUERIES_MAX), FollowerRequest::Poll { subscription: u64::MAX }] {
            assert_eq!(FollowerRequest::decode(&request.encode()), Ok(request));
        }
        for response in [located("bucket://a#9".into()), FollowerResponse::Changed(vec![PARTITION])]
        {
            assert_eq!(FollowerResponse::from_response(&response.to_response()), Some(response));
        }
    }

    #[test]
    fn truncated_response_is_rejected() {
        let bytes = located("bucket://a#9".into()).encode();
        for end in 0..bytes.len() {
            assert!(FollowerResponse::decode(&bytes[..end]).is_err(), "{end}");
        }
    }

    #[test]
    fn location_outside_the_bucket_is_rejected() {
        assert!(FollowerResponse::decode(&located("t-0/0.log".into()).encode()).is_err());
    }

    #[test]
    fn request_with_too_many_queries_is_rejected() {
        assert!(FollowerRequest::decode(&locate(QUERIES_MAX + 1).encode()).is_err());
    }
}
