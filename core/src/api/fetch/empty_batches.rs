//! Keeps the empty batches of compacted logs out of Fetch responses.
//!
//! Compaction leaves five per producer, where Kafka leaves one. kafka-go panics on two in a row, and
//! KafkaJS does not advance past a response that has nothing else. A consumer needs one only to reach
//! the end of a log that ends with it.

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::batch::{self, BatchHeader};
use crate::mark;
use crate::store::{ReadBatches, ReadOutcome, ReadRequest, Store};
use crate::types::PartitionId;

/// The minimum size of a read that continues after empty batches.
const READ_BYTES_MIN: u32 = 64 << 10;
/// The maximum number of such reads for one partition. The response then has one empty batch, so
/// that the next Fetch continues after it.
const READS_MAX: u16 = 256;

/// A read of one partition that continues until it finds a record.
#[derive(Clone, Debug)]
pub(super) struct RecordSearch {
    request: ReadRequest,
    reads: u16,
    /// The last of the batches that were skipped.
    skipped: ReadBatches,
}

impl RecordSearch {
    /// Starts to read. If the outcome is pending, the search is stored in `pending`.
    pub(super) fn start(
        store: &mut Store,
        id: PartitionId,
        request: ReadRequest,
        pending: &mut Option<Box<Self>>,
    ) -> ReadOutcome {
        let mut search = Self { request, reads: 0, skipped: ReadBatches::default() };
        let first = store.read(id, request);
        let outcome = search.advance(store, id, first);
        if matches!(outcome, ReadOutcome::Pending(_)) {
            *pending = Some(Box::new(search));
        }
        outcome
    }

    /// Handles the outcome of a read. Returns the batches for the response, or the next pending read.
    pub(super) fn advance(
        &mut self,
        store: &mut Store,
        id: PartitionId,
        mut outcome: ReadOutcome,
    ) -> ReadOutcome {
        loop {
            let ReadOutcome::Ready(found) = &outcome else { return outcome };
            if found.bytes() == 0 {
                return ReadOutcome::Ready(core::mem::take(&mut self.skipped));
            }
            // Only segments that were never compacted are sent from their file.
            let is_compacted =
                found.unread.is_none() && store.is_compacted(id, self.request.offset);
            if !is_compacted && self.reads == 0 {
                return outcome;
            }
            match split(&batch::join(&found.parts), self.request) {
                FilteredBatches::Records(records) => return ReadOutcome::Ready(records),
                FilteredBatches::Empty(last) => self.skipped = last,
            }
            if self.skipped.end >= self.request.bound || self.reads == READS_MAX {
                return ReadOutcome::Ready(core::mem::take(&mut self.skipped));
            }
            mark!(FetchSkippedEmptyBatches);
            self.reads += 1;
            let max_bytes = self.request.max_bytes.max(READ_BYTES_MIN);
            outcome =
                store.read(id, ReadRequest::all(self.skipped.end, self.request.bound, max_bytes));
        }
    }
}

/// What remains of the batches of a read.
pub(super) enum FilteredBatches {
    /// The batches with records, as far as they fit into the size limit.
    Records(ReadBatches),
    /// All batches are empty, and this is the last one.
    Empty(ReadBatches),
}

/// Removes the empty batches from verified batches, and applies the size limit of `request`.
pub(super) fn split(bytes: &Bytes, request: ReadRequest) -> FilteredBatches {
    let mut kept: Vec<core::ops::Range<usize>> = Vec::new();
    let mut records = ReadBatches::default();
    let mut last_empty = ReadBatches::default();
    let mut has_records = false;
    let mut total = 0;
    let mut position = 0;
    while let Some(header) = BatchHeader::decode(&bytes[position..]) {
        let range = position..position + header.size();
        position = range.end;
        if header.record_count == 0 {
            last_empty.parts.clear();
            last_empty.parts.push(bytes.slice(range));
            last_empty.end = header.last_offset() + 1;
            continue;
        }
        has_records = true;
        let is_exempt = total == 0 && request.at_least_one;
        total += range.len();
        if total > request.max_bytes as usize && !is_exempt {
            break;
        }
        records.end = header.last_offset() + 1;
        match kept.last_mut() {
            Some(previous) if previous.end == range.start => previous.end = range.end,
            _ => kept.push(range),
        }
    }
    if !has_records {
        return FilteredBatches::Empty(last_empty);
    }
    records.parts = kept.into_iter().map(|range| bytes.slice(range)).collect();
    FilteredBatches::Records(records)
}
