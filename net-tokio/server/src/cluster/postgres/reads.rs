//! Reads an object in parts.
//!
//! PostgreSQL fails a whole statement if one of its pages is corrupt. The reader then finds the
//! bytes that it can still read, and returns zeros for the others. They fail the object's own
//! checksums, so the core handles them like corrupt bytes from any other store.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use verdict_core::cluster::{BucketOutcome, ObjectVersion};

use super::connection::{Query, Reply};
use super::failure::{CORRUPTION_REMEDY, Failure};
use super::large_writes::Purpose;
use super::pool::Pool;
use crate::cluster::request::{Progress, ProgressFn};

/// The bytes that one statement returns. Each statement counts as progress of a long request.
const READ_BYTES: u64 = 1 << 20;
/// The size of a TOAST chunk with the default page size. A chunk is readable whole or not at all.
const CHUNK_BYTES: u64 = 1996;

pub(super) struct ObjectReader<'a> {
    pub(super) pool: &'a Arc<Pool>,
    pub(super) purpose: Purpose,
    pub(super) key: String,
}

struct Part {
    version: ObjectVersion,
    data: Bytes,
}

impl ObjectReader<'_> {
    /// Passes the bytes of a range to `progress`.
    pub(super) async fn read(
        &self,
        mut range: Range<u64>,
        progress: ProgressFn<'_>,
    ) -> Result<BucketOutcome, Failure> {
        let mut first_version = None;
        let mut step = READ_BYTES;
        let mut has_warned = false;
        loop {
            let length = step.min(range.end - range.start);
            let rest_of_chunk = CHUNK_BYTES - range.start % CHUNK_BYTES;
            let part = match self.part(&self.key, range.start, length).await {
                Err(failure) if failure.is_corruption() && length > rest_of_chunk => {
                    step = rest_of_chunk.max(length / 2);
                    continue;
                }
                Err(failure) if failure.is_corruption() => {
                    let zeros = self.zeros(range.start, length).await?;
                    if !std::mem::replace(&mut has_warned, true) {
                        tracing::warn!(
                            key = self.key,
                            position = range.start,
                            error = %failure,
                            "PostgreSQL cannot read a part of an object; {CORRUPTION_REMEDY}"
                        );
                    }
                    zeros
                }
                result => result?,
            };
            let Some(Part { version, data }) = part else { return Ok(BucketOutcome::Absent) };
            if *first_version.get_or_insert(version) != version {
                return Err(Failure::Replaced);
            }
            progress(Progress::Data(version, data));
            range.start += length;
            if range.start >= range.end.min(version.size) {
                return Ok(BucketOutcome::Bytes(Bytes::new()));
            }
            step = READ_BYTES.min(step.max(CHUNK_BYTES) * 2);
        }
    }

    async fn part(&self, key: &str, position: u64, length: u64) -> Result<Option<Part>, Failure> {
        let query = Query::Read { key: key.to_owned(), position, length };
        let Reply::Part { size, row_version, data } = self.pool.run(self.purpose, query).await?
        else {
            return Ok(None);
        };
        Ok(Some(Part { version: ObjectVersion::new(size, row_version.as_bytes()), data }))
    }

    /// Returns the replacement for a range that cannot be read.
    async fn zeros(&self, position: u64, length: u64) -> Result<Option<Part>, Failure> {
        // A read of no bytes visits the row, but none of its chunks.
        let version = match self.part(&self.key, 0, 0).await {
            Ok(Some(part)) => part.version,
            Ok(None) => return Ok(None),
            Err(failure) if failure.is_corruption() => {
                // If the next possible key fails too, then an index or another table is corrupt,
                // which says nothing about this object.
                self.part(&format!("{}\x01", self.key), 0, 0).await?;
                // The size is lost with the row.
                ObjectVersion::new(position.saturating_add(1), b"unreadable")
            }
            Err(failure) => return Err(failure),
        };
        let length = length.min(version.size.saturating_sub(position));
        let length = usize::try_from(length).expect("the range lies within one chunk");
        Ok(Some(Part { version, data: vec![0; length].into() }))
    }
}
