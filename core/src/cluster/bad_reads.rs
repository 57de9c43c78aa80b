//! Decides whether a read that failed its checksum shows damage. It does only if an earlier read of the
//! object returned the same bytes. Reads that keep differing are retried like a failed request.

use bytes::Bytes;

pub(crate) use crate::store::repeated_read::Agreement;
use crate::store::repeated_read::RepeatedRead;

/// The length and the checksum of what a read returned, or `None` for a missing object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReadDigest(Option<(usize, u32)>);

impl ReadDigest {
    pub(crate) fn of(bytes: Option<&Bytes>) -> Self {
        Self(bytes.map(|bytes| (bytes.len(), crc32c::crc32c(bytes))))
    }

    pub(crate) const fn is_missing(self) -> bool {
        self.0.is_none()
    }
}

/// The earlier bad reads of one object.
pub(crate) type BadReads = RepeatedRead<ReadDigest>;
