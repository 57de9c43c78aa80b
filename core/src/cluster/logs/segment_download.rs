//! Decides whether the download of a remote segment may be copied into a new segment.
//!
//! The copy replaces the source, so a bad download must never reach it. A segment is unreadable only
//! if further downloads fail too.

use alloc::vec::Vec;

use bytes::Bytes;

use super::image::BucketLogImage;
use super::remote_segment::RemoteSegment;
use crate::batch::BatchHeader;
use crate::cluster::bad_reads::ReadDigest;
use crate::cluster::chain::envelope::MISSING;
use crate::store::repeated_read::{Agreement, RepeatedRead, are_headers_proven};
use crate::types::Offset;

/// The batches of a segment, which have been verified.
#[derive(Clone, Debug)]
pub(crate) struct VerifiedSegment {
    pub(super) bytes: Bytes,
    pub(super) headers: Vec<BatchHeader>,
}

/// The reason why a segment cannot be copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SegmentProblem {
    Missing,
    Corrupt,
}

/// A segment that could not be copied. It stays in its object.
#[derive(Clone, Copy, Debug)]
pub(crate) struct UnreadableSegment {
    pub(crate) segment: RemoteSegment,
    pub(crate) problem: SegmentProblem,
}

impl SegmentProblem {
    pub(crate) const fn text(self) -> &'static str {
        match self {
            Self::Missing => MISSING,
            Self::Corrupt => "is corrupt",
        }
    }
}

/// The consequence of one download.
#[derive(Clone, Debug)]
pub(super) enum DownloadStep {
    Verified(VerifiedSegment),
    ReadAgain,
    Unreadable(UnreadableSegment),
}

/// What a log's image says about the header fields that no CRC covers.
#[derive(Clone, Debug)]
pub(super) struct ExpectedHeaders {
    holes_end: Offset,
    leader_epochs: Vec<(i32, Offset)>,
}

impl ExpectedHeaders {
    pub(super) fn of(image: &BucketLogImage) -> Self {
        let leader_epochs = image.prefix.log_state.leader_epochs.clone();
        Self { holes_end: image.holes_end(), leader_epochs }
    }
}

/// The earlier downloads of one segment.
#[derive(Clone, Debug, Default)]
pub(super) struct SegmentDownload {
    earlier: RepeatedRead<Result<Vec<BatchHeader>, ReadDigest>>,
}

impl SegmentDownload {
    /// Handles the bytes of a download, or `None` if the object was not found.
    pub(super) fn on_read(
        &mut self,
        segment: &RemoteSegment,
        expected: &ExpectedHeaders,
        bytes: Option<Bytes>,
    ) -> DownloadStep {
        let ExpectedHeaders { holes_end, leader_epochs } = expected;
        let headers = match &bytes {
            Some(bytes) => segment.verify(bytes, *holes_end).ok_or(SegmentProblem::Corrupt),
            None => Err(SegmentProblem::Missing),
        };
        let is_proven =
            headers.as_ref().is_ok_and(|it| are_headers_proven(it, segment.base, leader_epochs));
        let compared = || headers.clone().map_err(|_| ReadDigest::of(bytes.as_ref()));
        let agreement = if is_proven { Agreement::Confirmed } else { self.earlier.add(compared()) };
        let problem = match (agreement, headers) {
            (Agreement::ReadAgain, _) => return DownloadStep::ReadAgain,
            (Agreement::Confirmed, Ok(headers)) => {
                let bytes = bytes.expect("the headers were read from the bytes");
                return DownloadStep::Verified(VerifiedSegment { bytes, headers });
            }
            (Agreement::Confirmed, Err(problem)) => problem,
            (Agreement::Unstable, _) => SegmentProblem::Corrupt,
        };
        DownloadStep::Unreadable(UnreadableSegment { segment: *segment, problem })
    }
}
