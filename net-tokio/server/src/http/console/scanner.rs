//! Reads logs within a limit on the bytes and the time of one page.

use std::ops::{ControlFlow, Range};
use std::time::Duration;

use tokio::time::Instant;
use verdict_client::consumer::{FetchedPartition, IsolationLevel};
use verdict_client::records::LogEntry;
use verdict_core::batch::{self, BatchHeader, CheckedBatch};
use verdict_core::types::{Offset, TopicPartition};

use super::leader_requests::{self, BrowseError};
use crate::http::local_client::LocalClient;

/// The size of a fetch, and (next constant) the least that one is charged, which limits their number.
pub(super) const FETCH_BYTES_MAX: usize = 1 << 20;
pub(super) const FETCH_BYTES_MIN: usize = 8 << 10;
/// The number of bytes that a page may decode.
pub(super) const PAGE_BYTES_MAX: usize = 64 << 20;
/// The number of bytes that are decoded at a time, however well a fetch is compressed.
const DECODED_BYTES_MAX: usize = 4 << 20;
/// The size of a record without a key, a value and headers.
const RECORD_BYTES: usize = 7;
const TIME_MAX: Duration = Duration::from_secs(2);

pub(super) struct Scanner<'a> {
    pub(super) client: &'a LocalClient,
    bytes_left: usize,
    deadline: Instant,
}

/// The part of a log that one fetch has returned.
pub(super) struct Fetched {
    partition: FetchedPartition,
    isolation: IsolationLevel,
}

impl Fetched {
    pub(super) fn bytes(&self) -> usize {
        self.partition.batches.len()
    }

    /// Returns the offsets of the batches, or `None` if there is no batch.
    pub(super) fn offsets(&self) -> Option<Range<Offset>> {
        let mut rest = &self.partition.batches[..];
        let headers = std::iter::from_fn(|| {
            let header = BatchHeader::decode(rest)?;
            rest = rest.get(header.size()..)?;
            Some(header.base_offset..header.last_offset() + 1)
        });
        headers.reduce(|first, last| first.start..last.end)
    }
}

impl<'a> Scanner<'a> {
    pub(super) fn new(client: &'a LocalClient, bytes_max: usize) -> Self {
        Self { client, bytes_left: bytes_max, deadline: Instant::now() + TIME_MAX }
    }

    pub(super) const fn bytes_left(&self) -> usize {
        self.bytes_left
    }

    pub(super) fn is_exhausted(&self) -> bool {
        self.bytes_left == 0 || Instant::now() >= self.deadline
    }

    /// Returns at least one batch, if the log has one that this isolation level can read.
    pub(super) async fn fetch(
        &mut self,
        partition: &TopicPartition,
        offset: Offset,
        isolation: IsolationLevel,
        max_bytes: usize,
    ) -> Result<Fetched, BrowseError> {
        let partition =
            leader_requests::fetch(self.client, partition, offset, isolation, max_bytes).await?;
        let fetched = Fetched { partition, isolation };
        self.bytes_left = self.bytes_left.saturating_sub(fetched.bytes().max(FETCH_BYTES_MIN));
        Ok(fetched)
    }

    /// Calls `each` with the fetched entries in a range until it breaks. Returns the first offset not
    /// read, and the size of the entries that were read.
    pub(super) fn decode(
        &mut self,
        fetched: &Fetched,
        range: Range<Offset>,
        mut each: impl FnMut(LogEntry) -> ControlFlow<()>,
    ) -> Result<(Offset, usize), BrowseError> {
        let mut decoded = 0;
        let next = fetched.partition.read_entries(range.start, fetched.isolation, |entry| {
            if entry.offset >= range.end || decoded >= DECODED_BYTES_MAX {
                return ControlFlow::Break(());
            }
            let record = &entry.record;
            let headers =
                record.headers.iter().flat_map(|it| std::iter::once(&it.key).chain(&it.value));
            let fields = record.key.iter().chain(&record.value).chain(headers);
            decoded += RECORD_BYTES + fields.map(bytes::Bytes::len).sum::<usize>();
            each(entry)
        });
        // A compressed batch costs what it decompresses to.
        self.bytes_left = self.bytes_left.saturating_sub(decoded.saturating_sub(fetched.bytes()));
        let next = next.map_err(|error| BrowseError::Failed(error.to_string()))?;
        Ok((next.min(range.end), decoded))
    }

    /// Calls `each` with the entries in a range until it breaks. Returns the first offset not read.
    pub(super) async fn entries(
        &mut self,
        partition: &TopicPartition,
        range: Range<Offset>,
        mut each: impl FnMut(LogEntry) -> ControlFlow<()>,
    ) -> Result<Offset, BrowseError> {
        let mut next = range.start;
        let mut flow = ControlFlow::Continue(());
        // Most callers need only a few entries.
        let mut max_bytes = FETCH_BYTES_MIN;
        // Only a read_committed fetch lists the aborted transactions, and only the other kind returns
        // the unstable records.
        for isolation in [IsolationLevel::Committed, IsolationLevel::Uncommitted] {
            while next < range.end && flow.is_continue() && !self.is_exhausted() {
                let from = next;
                let fetched = self.fetch(partition, from, isolation, max_bytes).await?;
                max_bytes = FETCH_BYTES_MAX.min(max_bytes * 4);
                (next, _) = self.decode(&fetched, from..range.end, |entry| {
                    flow = each(entry);
                    flow
                })?;
                if next == from {
                    break;
                }
            }
        }
        Ok(next)
    }

    /// Calls `each` with the batches that begin before the end of a range and do not end before its
    /// start, until it breaks. Returns whether it has seen all of them.
    pub(super) async fn batches(
        &mut self,
        partition: &TopicPartition,
        range: Range<Offset>,
        mut each: impl FnMut(&CheckedBatch) -> ControlFlow<()>,
    ) -> Result<bool, BrowseError> {
        let mut next = range.start;
        while next < range.end && !self.is_exhausted() {
            let from = next;
            let fetched =
                self.fetch(partition, from, IsolationLevel::Uncommitted, FETCH_BYTES_MAX).await?;
            for batch in batch::batches(fetched.partition.batches).map_while(Result::ok) {
                if batch.header().base_offset < range.end && each(&batch).is_break() {
                    return Ok(false);
                }
                next = batch.header().last_offset() + 1;
            }
            if next == from {
                break;
            }
        }
        Ok(next >= range.end)
    }
}
