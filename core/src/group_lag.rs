//! What can be said about a group's position in a partition. The console, the metrics and
//! `verdict group describe` all use these rules.

use alloc::vec;
use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;
use kacrab_protocol::RawTaggedField;
use kacrab_protocol::generated::list_offsets_response::ListOffsetsPartitionResponse;
use kacrab_protocol::generated::offset_fetch_response::OffsetFetchResponsePartitions;
use kacrab_protocol::generated::{ListOffsetsRequestData, OffsetFetchRequestData};

use crate::cluster::peer_protocol::PeerField;
use crate::types::Offset;

/// Returns the number of offsets of the log that a group has yet to read. Without a committed offset, or with
/// one beyond the end, that is unknown, because the position of its consumers depends on their configuration.
/// The end must have been read after the committed offset.
#[must_use]
pub fn lag(committed: Option<Offset>, log: Range<Offset>) -> Option<u64> {
    match committed {
        _ if log.is_empty() => Some(0),
        Some(offset) if offset <= log.end => Some(log.end.abs_diff(offset.max(log.start))),
        _ => None,
    }
}

/// The start of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogStart {
    /// The log start offset.
    pub offset: Offset,
    /// The last offset below it that had a record for `read_committed` consumers, if the leader knows it.
    pub last_deleted_record: Option<Offset>,
}

/// Offsets that were deleted before a group committed them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnreadDeletion {
    /// The number of offsets, including those of markers and aborted records.
    pub offsets: u64,
    /// Whether the leader knows that one of them had a record.
    pub is_certain: bool,
}

impl UnreadDeletion {
    /// A group that has read all records of a transactional topic is still one marker behind.
    #[must_use]
    pub const fn raises_alert(self) -> bool {
        self.is_certain || self.offsets > 1
    }
}

impl LogStart {
    /// The first version of ListOffsets that has tagged fields.
    pub const LIST_OFFSETS_VERSION: i16 = 6;

    /// Returns what a group with this committed offset has lost, or may have lost.
    #[must_use]
    pub fn unread_deletion(self, committed: Offset) -> Option<UnreadDeletion> {
        let last = self.last_deleted_record.unwrap_or(Offset::MAX);
        ((0..self.offset).contains(&committed) && committed <= last).then(|| UnreadDeletion {
            offsets: self.offset.abs_diff(committed),
            is_certain: self.last_deleted_record.is_some(),
        })
    }

    /// Lets a request for the earliest offsets also ask for the last deleted records. Kafka ignores that.
    pub fn extend_request(request: &mut ListOffsetsRequestData) {
        let field = PeerField::DeletedRecord.empty();
        request._unknown_tagged_fields.push(field);
    }

    /// Reads the response to such a request.
    #[must_use]
    pub fn from_response(response: &ListOffsetsPartitionResponse) -> Self {
        let bytes = PeerField::DeletedRecord.find_array(&response._unknown_tagged_fields);
        Self { offset: response.offset, last_deleted_record: bytes.map(Offset::from_be_bytes) }
    }

    pub(crate) fn is_requested(request: &ListOffsetsRequestData) -> bool {
        PeerField::DeletedRecord.is_in(&request._unknown_tagged_fields)
    }

    pub(crate) fn response_fields(self) -> Vec<RawTaggedField> {
        let Some(last) = self.last_deleted_record.filter(|_| self.offset > 0) else {
            return Vec::new();
        };
        let data = Bytes::copy_from_slice(&last.to_be_bytes());
        vec![PeerField::DeletedRecord.with(data)]
    }
}

/// Lets a request for committed offsets also ask since when they are unchanged. Kafka ignores that.
pub fn request_unchanged_since(request: &mut OffsetFetchRequestData) {
    request._unknown_tagged_fields.push(PeerField::UnchangedSince.empty());
}

/// Reads the response to such a request.
#[must_use]
pub fn unchanged_since_ms(response: &OffsetFetchResponsePartitions) -> Option<i64> {
    PeerField::UnchangedSince.find_array(&response._unknown_tagged_fields).map(i64::from_be_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_without_a_commit_is_known_only_in_an_empty_log() {
        assert_eq!([lag(None, 3..9), lag(None, 9..9)], [None, Some(0)]);
    }

    #[test]
    fn lag_counts_only_offsets_of_the_log() {
        let lags = [0, 5, 9, 10].map(|offset| lag(Some(offset), 3..9));
        assert_eq!(lags, [Some(6), Some(4), Some(0), None]);
    }

    #[test]
    fn alert_needs_two_offsets_if_the_leader_cannot_tell() {
        let start = LogStart { offset: 9, last_deleted_record: None };
        let alerts =
            [7, 8, 9].map(|it| start.unread_deletion(it).map(UnreadDeletion::raises_alert));
        assert_eq!(alerts, [Some(true), Some(false), None]);
    }
}
