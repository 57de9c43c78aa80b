//! Checks that reads return the appended batches, within the requested limits.

use bytes::Bytes;
use verdict_core::store::{ReadBatches, ReadOutcome, ReadRequest, StorageError};
use verdict_core::types::PartitionId;

use super::harness::StoreHarness;
use super::model::ModelLog;
use super::workload::UNIT;
use crate::checks::conformance::files::{ParsedBatch, ParsedSegment};
use crate::checks::conformance::harness::{check_eq, check_that};
use crate::checks::conformance::{CheckFailure, CheckResult};

impl StoreHarness<'_> {
    /// Starts a read and waits for its result.
    pub(super) fn read(
        &mut self,
        id: PartitionId,
        request: ReadRequest,
    ) -> CheckResult<Result<ReadBatches, StorageError>> {
        self.trace_line(|| format!("reads {request:?}"));
        match self.store.read(id, request) {
            ReadOutcome::Ready(found) => Ok(Ok(found)),
            ReadOutcome::Error(error) => Ok(Err(error)),
            ReadOutcome::Pending(read) => {
                self.run_until(|life| life.reads.contains_key(&read))?;
                self.incarnation
                    .reads
                    .remove(&read)
                    .ok_or_else(|| CheckFailure("read did not complete".to_owned()))
            }
        }
    }

    /// Returns the batches of a read result, including those in a zero-copy file region.
    pub(super) fn batches(
        &self,
        id: PartitionId,
        found: &ReadBatches,
    ) -> CheckResult<Vec<ParsedBatch>> {
        let mut bytes = Vec::new();
        if let Some(region) = found.unread.and_then(|place| self.store.file_run(id, place)) {
            check_that(
                "a zero-copy region must not be smaller than unread_bytes_min",
                region.length >= self.config.unread_bytes_min,
            )?;
            bytes.extend(
                self.disk.as_read(&region.path, region.position, region.length).unwrap_or(&[]),
            );
        }
        found.parts.iter().for_each(|part| bytes.extend_from_slice(part));
        check_eq("size of the read result", found.bytes(), bytes.len())?;
        let batches = ParsedBatch::parse_all(Bytes::from(bytes));
        let batches = batches.ok_or_else(|| {
            CheckFailure("read result does not consist of complete, valid batches".to_owned())
        })?;
        check_eq(
            "end offset of the read result",
            found.end,
            batches.last().map_or(0, ParsedBatch::end),
        )?;
        Ok(batches)
    }

    /// Checks that these are the log's batches from the offset on, except for those that compaction
    /// may have removed.
    pub(super) fn check_batches<'b>(
        &self,
        id: PartitionId,
        log: &ModelLog,
        offset: i64,
        actual: impl IntoIterator<Item = &'b ParsedBatch>,
    ) -> CheckResult {
        let cleaned = self.cleaned.get(&id).copied().unwrap_or_default();
        let mut expected = log.batches_from(offset);
        for actual in actual {
            let next =
                expected.find(|next| *next == actual || !log.supersedes(next, cleaned.at_most));
            check_eq(
                "header of the next batch",
                Some(&actual.header),
                next.map(|next| &next.header),
            )?;
            check_that(
                "compaction must remove superseded batches",
                !log.supersedes(actual, cleaned.at_least),
            )?;
        }
        Ok(())
    }

    fn random_request(&mut self, log: &ModelLog) -> ReadRequest {
        let offset = log.start + i64::from(self.pick((log.end() - log.start) as u32 + 1));
        ReadRequest {
            offset,
            bound: if self.pick(3) == 2 { offset + i64::from(self.pick(8)) } else { log.end() },
            max_bytes: UNIT * [50, 0, 1, 2, 3, 4][self.pick(6) as usize],
            at_least_one: self.pick(2) == 0,
            may_be_unread: self.pick(2) == 1,
        }
    }

    /// Checks a random read while other operations may be in flight.
    pub(super) fn check_random_read(&mut self) -> CheckResult {
        let Some((id, _)) = self.any_log() else { return Ok(()) };
        let Some(log) = self.model.persisted.get(&id).cloned() else { return Ok(()) };
        let request =
            ReadRequest { bound: log.end(), at_least_one: true, ..self.random_request(&log) };
        let actual = self.read(id, request)?;
        let now = self.model.persisted.get(&id);
        let Some(now) = now.filter(|now| now.start <= request.offset) else { return Ok(()) };
        let found =
            actual.map_err(|error| CheckFailure(format!("failed to read {request:?}: {error}")))?;
        let actual = self.batches(id, &found)?;
        check_eq(
            "whether the read result is empty",
            actual.is_empty(),
            request.offset == log.end(),
        )?;
        self.check_batches(id, now, request.offset, &actual)
    }

    /// Checks that a segment that has been validated once is then served zero-copy, in a
    /// configuration that keeps the positions of all batches.
    pub(super) fn check_zero_copy_reread(
        &mut self,
        id: PartitionId,
        log: &ModelLog,
        all: &[ParsedSegment],
    ) -> CheckResult {
        let min = self.config.unread_bytes_min;
        let Some(segment) = self.pick_one(all).filter(|segment| segment.base >= log.start) else {
            return Ok(());
        };
        if log.is_compacted() || min > 1 {
            return Ok(());
        }
        let request = ReadRequest::all(segment.base, log.end(), 100 * UNIT);
        check_that("reading a whole segment must succeed", self.read(id, request)?.is_ok())?;
        let end = segment.batches.last().map(ParsedBatch::end);
        segment.batches.iter().try_for_each(|batch| {
            let request = ReadRequest { offset: batch.base(), may_be_unread: true, ..request };
            let actual = match self.store.read(id, request) {
                ReadOutcome::Ready(found) => found.unread.map(|_| found.end),
                _ => None,
            };
            check_eq("end offset of the immediate zero-copy result", actual, end)
        })
    }

    /// Checks a random read of an idle log against the exact result derived from its files.
    pub(super) fn check_exact_read(
        &mut self,
        id: PartitionId,
        log: &ModelLog,
        all: &[ParsedSegment],
    ) -> CheckResult {
        let request = self.random_request(log);
        let is_requested = |batch: &&ParsedBatch| batch.end() > request.offset;
        let segment =
            all.iter().find(|segment| segment.batches.iter().any(|batch| is_requested(&batch)));
        let available = || {
            let batches = segment.into_iter().flat_map(|segment| &segment.batches);
            batches.filter(is_requested).take_while(|batch| batch.end() <= request.bound)
        };
        let first = available().next().map_or(0, ParsedBatch::size);
        let max = u64::from(request.max_bytes).max(if request.at_least_one { first } else { 0 });
        let mut bytes = 0;
        let fits = |batch: &&ParsedBatch| {
            bytes += batch.size();
            bytes <= max
        };
        let mut expected: Vec<i64> = available().take_while(fits).map(ParsedBatch::base).collect();
        let peeked = self.store.peek(id, request.offset, request.bound, request.max_bytes);
        if let Some(peeked) = peeked {
            let all: u64 = available().map(ParsedBatch::size).sum();
            check_eq("size returned by peek", peeked as u64, all.min(max.max(first)))?;
        }
        let reads = self.incarnation.io_audit.reads;
        let found = self
            .read(id, request)?
            .map_err(|error| CheckFailure(format!("read failed: {error}")))?;
        check_that(
            "a read with a size limit of 0 must not read a file",
            max > 0 || first == 0 || reads == self.incarnation.io_audit.reads,
        )?;
        let actual = self.batches(id, &found)?;
        // Only one in 16 index entries is kept in memory, and read-ahead is limited to the distance
        // between them.
        if segment.is_some_and(|segment| {
            segment.size() > 16 * u64::from(self.config.index_interval_bytes)
        }) {
            expected.truncate(actual.len().max(1));
        }
        if found.unread.is_some() {
            check_that(
                "a zero-copy region must only be returned if the request allows it",
                request.may_be_unread,
            )?;
            // The read may end early, at a position from which the next one can be zero-copy.
            expected.truncate(actual.len());
        } else if request.may_be_unread && !log.is_compacted() {
            let is_small = (found.bytes() as u64) < self.config.unread_bytes_min;
            check_that("a result of at least unread_bytes_min must be zero-copy", is_small)?;
        }
        check_eq(
            "request and base offsets of the returned batches",
            (request, actual.iter().map(ParsedBatch::base).collect()),
            (request, expected),
        )?;
        self.check_batches(id, log, request.offset, &actual)
    }
}
