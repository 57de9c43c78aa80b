//! Checks that reads return the appended batches, within the requested limits.

use bytes::Bytes;
use verdict_core::store::{Batches, ReadOutcome, StorageError, Wanted};
use verdict_core::types::PartitionId;

use super::bench::Bench;
use super::book::Log;
use super::work::UNIT;
use crate::world::exams::desk::{holds, same};
use crate::world::exams::files::{Batch, Segment};
use crate::world::exams::{Graded, Wrong};

impl Bench<'_> {
    /// Starts a read and waits for its result.
    pub(super) fn read(
        &mut self,
        id: PartitionId,
        wanted: Wanted,
    ) -> Graded<Result<Batches, StorageError>> {
        self.say(|| format!("reads {wanted:?}"));
        match self.store.read(id, wanted) {
            ReadOutcome::Ready(found) => Ok(Ok(found)),
            ReadOutcome::Error(error) => Ok(Err(error)),
            ReadOutcome::Pending(read) => {
                self.until(|life| life.reads.contains_key(&read))?;
                self.life
                    .reads
                    .remove(&read)
                    .ok_or_else(|| Wrong("read did not complete".to_owned()))
            }
        }
    }

    /// Returns the batches of a read result, including those in a zero-copy file region.
    pub(super) fn batches(&self, id: PartitionId, found: &Batches) -> Graded<Vec<Batch>> {
        let mut bytes = Vec::new();
        if let Some(run) = found.unread.and_then(|place| self.store.file_run(id, place)) {
            holds(
                "a zero-copy region must not be smaller than unread_bytes_min",
                run.length >= self.config.unread_bytes_min,
            )?;
            bytes.extend(self.disk.as_read(&run.path, run.position, run.length).unwrap_or(&[]));
        }
        found.parts.iter().for_each(|part| bytes.extend_from_slice(part));
        same("size of the read result", found.bytes(), bytes.len())?;
        let batches = Batch::all(Bytes::from(bytes));
        let batches = batches.ok_or_else(|| {
            Wrong("read result does not consist of complete, valid batches".to_owned())
        })?;
        same("end offset of the read result", found.end, batches.last().map_or(0, Batch::end))?;
        Ok(batches)
    }

    /// Checks that these are the log's batches from the offset on, except for those that compaction
    /// may have removed.
    pub(super) fn follow<'b>(
        &self,
        (id, log): (PartitionId, &Log),
        offset: i64,
        told: impl IntoIterator<Item = &'b Batch>,
    ) -> Graded {
        let cleaned = self.cleaned.get(&id).copied().unwrap_or_default();
        let mut right = log.from(offset);
        for told in told {
            let next = right.find(|next| *next == told || !log.supersedes(next, cleaned.maybe));
            same("header of the next batch", Some(&told.header), next.map(|next| &next.header))?;
            holds(
                "compaction must remove superseded batches",
                !log.supersedes(told, cleaned.surely),
            )?;
        }
        Ok(())
    }

    fn any_wanted(&mut self, log: &Log) -> Wanted {
        let offset = log.start + i64::from(self.pick((log.end() - log.start) as u32 + 1));
        Wanted {
            offset,
            bound: if self.pick(3) == 2 { offset + i64::from(self.pick(8)) } else { log.end() },
            max_bytes: UNIT * [50, 0, 1, 2, 3, 4][self.pick(6) as usize],
            at_least_one: self.pick(2) == 0,
            may_be_unread: self.pick(2) == 1,
        }
    }

    /// Checks a random read while other operations may be in flight.
    pub(super) fn read_any(&mut self) -> Graded {
        let Some((id, _)) = self.any_log() else { return Ok(()) };
        let Some(log) = self.book.persisted.get(&id).cloned() else { return Ok(()) };
        let wanted = Wanted { bound: log.end(), at_least_one: true, ..self.any_wanted(&log) };
        let told = self.read(id, wanted)?;
        let now = self.book.persisted.get(&id);
        let Some(now) = now.filter(|now| now.start <= wanted.offset) else { return Ok(()) };
        let found = told.map_err(|error| Wrong(format!("failed to read {wanted:?}: {error}")))?;
        let told = self.batches(id, &found)?;
        same("whether the read result is empty", told.is_empty(), wanted.offset == log.end())?;
        self.follow((id, now), wanted.offset, &told)
    }

    /// Checks that a segment that has been validated once is then served zero-copy, in a
    /// configuration that keeps the positions of all batches.
    pub(super) fn read_twice(&mut self, id: PartitionId, log: &Log, all: &[Segment]) -> Graded {
        let least = self.config.unread_bytes_min;
        let Some(segment) = self.one_of(all).filter(|it| it.base >= log.start) else {
            return Ok(());
        };
        if log.is_compacted() || least > 1 {
            return Ok(());
        }
        let wanted = Wanted::all(segment.base, log.end(), 100 * UNIT);
        holds("reading a whole segment must succeed", self.read(id, wanted)?.is_ok())?;
        let end = segment.batches.last().map(Batch::end);
        segment.batches.iter().try_for_each(|batch| {
            let wanted = Wanted { offset: batch.base(), may_be_unread: true, ..wanted };
            let told = match self.store.read(id, wanted) {
                ReadOutcome::Ready(found) => found.unread.map(|_| found.end),
                _ => None,
            };
            same("end offset of the immediate zero-copy result", told, end)
        })
    }

    /// Checks a random read of an idle log against the exact result derived from its files.
    pub(super) fn read_exactly(&mut self, id: PartitionId, log: &Log, all: &[Segment]) -> Graded {
        let wanted = self.any_wanted(log);
        let is_wanted = |batch: &&Batch| batch.end() > wanted.offset;
        let segment = all.iter().find(|segment| segment.batches.iter().any(|it| is_wanted(&it)));
        let there = || {
            let batches = segment.into_iter().flat_map(|segment| &segment.batches);
            batches.filter(is_wanted).take_while(|batch| batch.end() <= wanted.bound)
        };
        let first = there().next().map_or(0, Batch::size);
        let most = u64::from(wanted.max_bytes).max(if wanted.at_least_one { first } else { 0 });
        let mut bytes = 0;
        let fits = |batch: &&Batch| {
            bytes += batch.size();
            bytes <= most
        };
        let mut right: Vec<i64> = there().take_while(fits).map(Batch::base).collect();
        let peeked = self.store.peek(id, wanted.offset, wanted.bound, wanted.max_bytes);
        if let Some(peeked) = peeked {
            let all: u64 = there().map(Batch::size).sum();
            same("size returned by peek", peeked as u64, all.min(most.max(first)))?;
        }
        let reads = self.life.thrift.reads;
        let found =
            self.read(id, wanted)?.map_err(|error| Wrong(format!("read failed: {error}")))?;
        holds(
            "a read with a size limit of 0 must not read a file",
            most > 0 || first == 0 || reads == self.life.thrift.reads,
        )?;
        let told = self.batches(id, &found)?;
        // Only one in 16 index entries is kept in memory, and read-ahead is limited to the distance
        // between them.
        if segment.is_some_and(|it| it.size() > 16 * u64::from(self.config.index_interval_bytes)) {
            right.truncate(told.len().max(1));
        }
        if found.unread.is_some() {
            holds(
                "a zero-copy region must only be returned if the request allows it",
                wanted.may_be_unread,
            )?;
            // The read may end early, at a position from which the next one can be zero-copy.
            right.truncate(told.len());
        } else if wanted.may_be_unread && !log.is_compacted() {
            let is_little = (found.bytes() as u64) < self.config.unread_bytes_min;
            holds("a result of at least unread_bytes_min must be zero-copy", is_little)?;
        }
        same(
            "request and base offsets of the returned batches",
            (wanted, told.iter().map(Batch::base).collect()),
            (wanted, right),
        )?;
        self.follow((id, log), wanted.offset, &told)
    }
}
