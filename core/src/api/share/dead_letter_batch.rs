//! Builds a batch of dead letters that their topic can accept.

use alloc::format;
use alloc::string::ToString;
use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;

use crate::batch::{self, BatchBuilder, CheckedBatch, Record, RecordHeader};
use crate::share::StateBatch;
use crate::store::ReadBatches;
use crate::types::{Offset, TopicPartition};

/// The size of one read, and of a batch with more than one dead letter.
pub(super) const BATCH_BYTES: u32 = 64 << 10;
/// An upper bound on the size of the lengths and other fields of a record, and of a header.
const RECORD_OVERHEAD_BYTES: usize = 26;
const HEADER_OVERHEAD_BYTES: usize = 6;

/// What the next batch may have. A topic that rejects a batch is offered less.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LetterContents {
    Records,
    OneRecord,
    OneContext,
}

impl LetterContents {
    pub(super) const fn reduced(self) -> Option<Self> {
        match self {
            Self::Records => Some(Self::OneRecord),
            Self::OneRecord => Some(Self::OneContext),
            Self::OneContext => None,
        }
    }
}

/// The records that need dead letters, and the limits for those.
pub(super) struct LetterPlan<'a> {
    pub(super) group: &'a str,
    pub(super) source: &'a TopicPartition,
    pub(super) pending: &'a StateBatch,
    pub(super) is_exhausted: bool,
    pub(super) copies_records: bool,
    pub(super) contents: LetterContents,
    /// The largest batch that the topic accepts.
    pub(super) bytes_max: usize,
    /// Whether the topic is compacted.
    pub(super) needs_key: bool,
}

/// The dead letters for the first of the pending offsets.
pub(super) struct Letters {
    pub(super) offsets: Range<Offset>,
    /// `None` if the offsets have only transaction markers.
    pub(super) batch: Option<CheckedBatch>,
    /// The number of dead letters that should have a copy of their record, but do not.
    pub(super) uncopied: u64,
}

#[derive(Default)]
struct Letter {
    key: Option<Bytes>,
    value: Option<Bytes>,
    headers: Vec<RecordHeader>,
}

impl Letter {
    fn size(&self) -> usize {
        let length = |bytes: Option<&Bytes>| bytes.map_or(0, Bytes::len);
        let headers = self
            .headers
            .iter()
            .map(|it| HEADER_OVERHEAD_BYTES + it.key.len() + length(it.value.as_ref()));
        RECORD_OVERHEAD_BYTES
            + length(self.key.as_ref())
            + length(self.value.as_ref())
            + headers.sum::<usize>()
    }
}

/// Returns each record with its offset. A transaction marker is `None`.
fn records_of(found: &ReadBatches) -> impl Iterator<Item = (Offset, Option<Record>)> {
    batch::batches(batch::join(&found.parts)).map_while(Result::ok).flat_map(|batch| {
        let base = batch.header().base_offset;
        let is_data = !batch.header().is_control();
        let records = batch::records(&batch).map_while(Result::ok);
        records
            .map(move |record| (base + i64::from(record.offset_delta), is_data.then_some(record)))
    })
}

impl LetterPlan<'_> {
    /// Builds the batch for at least one offset. `found` was read from the first one.
    pub(super) fn build(&self, found: &ReadBatches, now_ms: i64) -> Letters {
        let first = self.pending.offsets.start;
        let end = match self.contents {
            LetterContents::Records => found.end.clamp(first + 1, self.pending.offsets.end),
            LetterContents::OneRecord | LetterContents::OneContext => first + 1,
        };
        let copies = self.copies_records && self.contents != LetterContents::OneContext;
        let mut records = records_of(found).filter(|(offset, _)| *offset >= first).peekable();
        let mut letters = Letters { offsets: first..end, batch: None, uncopied: 0 };
        let mut builder = BatchBuilder::new(now_ms);
        let mut is_empty = true;
        for offset in first..end {
            let record = match records.next_if(|(at, _)| *at == offset) {
                // A transaction marker needs no dead letter.
                Some((_, None)) => continue,
                Some((_, record)) if copies => record,
                _ => None,
            };
            let is_uncopied = self.copies_records && record.is_none();
            let letter = self.letter(offset, record);
            if !is_empty
                && builder.size() + letter.size() > self.bytes_max.min(BATCH_BYTES as usize)
            {
                letters.offsets.end = offset;
                break;
            }
            builder.push(letter.key.as_deref(), letter.value.as_deref(), &letter.headers);
            letters.uncopied += u64::from(is_uncopied);
            is_empty = false;
        }
        // Only the first dead letter can exceed the limit. It is then written without its record.
        if copies && builder.size() > self.bytes_max {
            return Self { contents: LetterContents::OneContext, ..*self }.build(found, now_ms);
        }
        if !is_empty {
            letters.batch = Some(builder.build());
        }
        letters
    }

    fn letter(&self, offset: Offset, record: Option<Record>) -> Letter {
        let mut letter = record.map_or_else(Letter::default, |it| Letter {
            key: it.key,
            value: it.value,
            headers: it.headers,
        });
        if self.needs_key && letter.key.is_none() {
            letter.key = Some(format!("{}-{offset}", self.source).into());
        }
        let message = if self.is_exhausted {
            "The delivery count limit was reached."
        } else {
            "A consumer rejected the record."
        };
        for (name, value) in [
            ("topic", self.source.topic.to_string()),
            ("partition", self.source.partition.to_string()),
            ("offset", offset.to_string()),
            ("group", self.group.to_string()),
            ("delivery.count", self.pending.count.to_string()),
            ("message", message.into()),
        ] {
            let header = RecordHeader {
                key: format!("__dlq.errors.{name}").into(),
                value: Some(value.into()),
            };
            // The record may be a dead letter that was sent back to its topic.
            letter.headers.retain(|old| old.key != header.key);
            letter.headers.push(header);
        }
        letter
    }
}
