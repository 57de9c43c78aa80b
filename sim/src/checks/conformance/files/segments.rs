//! Parses the segments in a log directory, and computes the indexes that Apache Kafka would write
//! for them.

use bytes::Bytes;
use verdict_core::batch::BatchHeader;

use crate::checks::conformance::harness::{check_eq, check_that};
use crate::checks::conformance::{CheckFailure, CheckResult};
use crate::env::disk::LogDirCopy;

/// A batch in a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ParsedBatch {
    pub(crate) header: BatchHeader,
    pub(crate) bytes: Bytes,
}

impl ParsedBatch {
    /// Parses bytes as a sequence of batches. Returns `None` unless all are complete and have valid
    /// CRCs.
    pub(crate) fn parse_all(mut bytes: Bytes) -> Option<Vec<Self>> {
        let mut all = Vec::new();
        while !bytes.is_empty() {
            let header = BatchHeader::decode(&bytes).filter(|header| header.batch_length > 0)?;
            let covered = bytes.get(21..header.size())?;
            if crc32c::crc32c(covered) != header.crc {
                return None;
            }
            all.push(Self { header, bytes: bytes.split_to(header.size()) });
        }
        Some(all)
    }

    pub(crate) const fn base(&self) -> i64 {
        self.header.base_offset
    }

    /// Returns the offset after the last record.
    pub(crate) fn end(&self) -> i64 {
        self.header.last_offset() + 1
    }

    pub(crate) const fn size(&self) -> u64 {
        self.bytes.len() as u64
    }
}

/// A segment with its parsed batches.
#[derive(Clone, Debug)]
pub(crate) struct ParsedSegment {
    pub(crate) base: i64,
    pub(crate) batches: Vec<ParsedBatch>,
}

/// Returns the name of a file with the given offset and extension.
pub(crate) fn file_name(offset: i64, kind: &str) -> String {
    format!("{offset:020}.{kind}")
}

/// Splits such a file name into its offset and extension.
pub(crate) fn parse_file_name(name: &str) -> Option<(i64, &str)> {
    let (offset, kind) = name.split_once('.')?;
    Some((offset.parse().ok()?, kind))
}

impl ParsedSegment {
    /// Parses all segments of a directory, in order. They must consist of complete batches with
    /// increasing offsets.
    pub(crate) fn parse_all(dir: &LogDirCopy) -> CheckResult<Vec<Self>> {
        let mut all = Vec::new();
        let mut end = 0;
        for (name, bytes) in &dir.0 {
            let Some((base, "log")) = parse_file_name(name) else { continue };
            let batches = ParsedBatch::parse_all(bytes.clone());
            let batches = batches.ok_or_else(|| {
                CheckFailure(format!("{name} does not consist of complete, valid batches"))
            })?;
            let spans = batches.iter().map(|batch| (batch.base(), batch.end()));
            for (from, to) in [(base, base)].into_iter().chain(spans) {
                if from < core::mem::replace(&mut end, to) {
                    return Err(CheckFailure(format!(
                        "offsets are not increasing at offset {from} in {name}"
                    )));
                }
            }
            all.push(Self { base, batches });
        }
        Ok(all)
    }

    pub(crate) fn size(&self) -> u64 {
        self.batches.iter().map(ParsedBatch::size).sum()
    }

    pub(crate) fn bytes(&self) -> Bytes {
        self.batches.iter().map(|batch| &batch.bytes[..]).collect::<Vec<_>>().concat().into()
    }

    /// Returns the largest timestamp and the last offset of the first batch that has it.
    pub(crate) fn max_timestamp(&self) -> Option<(i64, i64)> {
        let newest = self.batches.iter().rev().max_by_key(|batch| batch.header.max_timestamp)?;
        Some((newest.header.max_timestamp, newest.end() - 1)).filter(|(ms, _)| *ms >= 0)
    }

    /// Returns the expected `.index` and `.timeindex` (see Kafka's `LogSegment.append` and
    /// `onBecomeInactiveSegment`).
    pub(crate) fn indexes(&self, interval: u32, is_closed: bool) -> [Vec<u8>; 2] {
        let relative = |offset: i64| ((offset - self.base) as i32).to_be_bytes();
        let (mut offsets, mut times) = (Vec::new(), Vec::new());
        let (mut position, mut indexed, mut newest, mut noted_ms) = (0, 0, (-1, -1), -1);
        for (at, batch) in self.batches.iter().enumerate() {
            if batch.header.max_timestamp > newest.0 {
                newest = (batch.header.max_timestamp, batch.end() - 1);
            }
            let is_due = position - indexed > interval;
            if is_due {
                offsets.extend(relative(batch.end() - 1));
                offsets.extend(position.to_be_bytes());
                indexed = position;
            }
            if (is_due || (is_closed && at + 1 == self.batches.len())) && newest.0 > noted_ms {
                times.extend(newest.0.to_be_bytes());
                times.extend(relative(newest.1));
                noted_ms = newest.0;
            }
            position += batch.size() as u32;
        }
        [offsets, times]
    }

    /// Checks the index files against the expected ones. A segment that was closed and then
    /// appended to may have an additional valid entry in its time index.
    pub(crate) fn check_indexes(
        &self,
        dir: &LogDirCopy,
        interval: u32,
        is_last: bool,
    ) -> CheckResult {
        let [offsets, times] = self.indexes(interval, !is_last);
        let file = file_name(self.base, "index");
        check_eq(&file, dir.bytes(&file), &offsets)?;
        let is_valid = |entry: &[u8]| {
            self.batches.iter().any(|batch| {
                let relative = (batch.end() - 1 - self.base) as i32;
                entry
                    == [&batch.header.max_timestamp.to_be_bytes()[..], &relative.to_be_bytes()]
                        .concat()
            })
        };
        let file = file_name(self.base, "timeindex");
        let actual = dir.bytes(&file).chunks(12);
        check_that(
            "timestamps in the time index must be increasing",
            actual.clone().is_sorted_by(|a, b| a.get(..8) < b.get(..8)),
        )?;
        let actual =
            actual.filter(|entry| times.chunks(12).any(|due| due == *entry) || !is_valid(entry));
        check_eq(&file, &actual.collect::<Vec<_>>().concat(), &times)
    }
}
