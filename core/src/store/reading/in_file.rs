//! Zero-copy reads: the result names a file region, and the store does not read the bytes.
//!
//! Rules:
//! * The region consists of whole batches that are in the file and were written or verified since
//!   startup ([`crate::store::log::boundaries`]).
//! * Cleaned segments are never read zero-copy, because cleaning replaces their files and leaves
//!   offset gaps.
//! * A response may be delayed. When it is sent, [`Store::file_run`] checks that the file is still
//!   the same.

use super::Store;
use super::batches::{Batches, Place, Wanted};
use super::read_on_in_memory;
use crate::io::FileRun;
use crate::mark;
use crate::store::config::StoreConfig;
use crate::store::log::Log;
use crate::store::log::boundaries::Gap;
use crate::types::PartitionId;

impl Log {
    /// Returns the result of a read if its leading batches can be served zero-copy.
    pub(crate) fn unread(&self, wanted: Wanted, bytes_min: u64) -> Option<Batches> {
        if !wanted.may_be_unread {
            return None;
        }
        let cached = self.cached_from(wanted.offset).and_then(|from| self.recent.batches.get(from));
        let base = cached.map_or(wanted.offset, |batch| batch.segment);
        let at = self.segment_of(base).filter(|at| self.is_gapless(*at))?;
        let starts = &self.segments[at].boundaries;
        let (first, size) = match cached {
            Some(batch) => (batch.start(), batch.block.size()),
            None => (starts.from(wanted.offset).next()?.0, 0),
        };
        let max_bytes = if wanted.at_least_one { size } else { 0 }.max(wanted.max_bytes.into());
        let limit = self.segments[at].written.min(first.position.saturating_add(max_bytes));
        if limit.saturating_sub(first.position) < bytes_min {
            return None;
        }
        let fits = |end: Gap| end.offset <= wanted.bound && end.position <= limit;
        let (mut last, goes_on) = match cached {
            Some(_) => (first, true),
            None => starts.from(wanted.offset).take_while(|(start, _)| fits(*start)).last()?,
        };
        if goes_on {
            last =
                self.last_end(at, fits).filter(|end| end.position > last.position).unwrap_or(last);
        }
        self.stay(at, first, last, bytes_min).map(|found| self.read_on(at, last, wanted, found))
    }

    /// Returns whether the segment has never been cleaned.
    fn is_gapless(&self, at: usize) -> bool {
        self.segments[at].base >= self.cleaned.holes_end
    }

    /// Returns the last boundary that fits among those known without a recorded boundary: the end
    /// of the segment and the ends of cached batches.
    fn last_end(&self, at: usize, fits: impl Fn(Gap) -> bool) -> Option<Gap> {
        let end = self.end_of(at).filter(|end| fits(*end));
        end.or_else(|| {
            let base = self.segments[at].base;
            let behind = self.recent.batches.partition_point(|batch| {
                batch.segment < base || (batch.segment == base && fits(batch.end()))
            });
            let last = self.recent.batches.get(behind.checked_sub(1)?)?;
            (last.segment == base).then(|| last.end())
        })
    }

    /// Returns a zero-copy result for the range between two boundaries, if it has at least
    /// `bytes_min` bytes.
    fn stay(&self, at: usize, first: Gap, last: Gap, bytes_min: u64) -> Option<Batches> {
        let length = last.position.saturating_sub(first.position);
        if length < bytes_min.max(1) {
            return None;
        }
        mark!(ReadLeftInFile);
        let segment = self.segments[at].base;
        let place = Place { log: self.number, segment, position: first.position, length };
        Some(Batches { unread: Some(place), end: last.offset, ..Batches::default() })
    }

    /// Builds the result for batches that were read and verified. They are also returned as a file
    /// region if that is allowed. The region then ends at a recorded boundary, so that the next
    /// read can be zero-copy from its start.
    pub(crate) fn checked(
        &self,
        at: usize,
        (first, last): (u64, Gap),
        bytes: bytes::Bytes,
        wanted: Wanted,
        config: &StoreConfig,
    ) -> Batches {
        let bytes_min = config.unread_bytes_min;
        let first = Gap { offset: wanted.offset, position: first };
        let is_cut = last.offset < wanted.bound
            && last.position < self.segments[at].size
            && self.cached_from(last.offset).is_none();
        let start = self.segments[at].boundaries.before(last.position);
        let worth = first.position.saturating_add(bytes_min);
        let until = start.filter(|start| is_cut && start.position >= worth).unwrap_or(last);
        let may = wanted.may_be_unread && self.is_gapless(at);
        match may.then(|| self.stay(at, first, until, bytes_min)).flatten() {
            Some(found) => self.read_on(at, until, wanted, found),
            None => {
                let found = Batches { parts: alloc::vec![bytes], end: last.offset, unread: None };
                self.read_on(at, last, wanted, found)
            }
        }
    }

    fn read_on(&self, at: usize, end: Gap, wanted: Wanted, mut found: Batches) -> Batches {
        read_on_in_memory(self, self.segments[at].base, end, wanted, &mut found);
        found
    }
}

impl Store {
    /// Resolves the range of a zero-copy read to a file region. Returns `None` if the file was
    /// deleted or replaced, in which case the read must be repeated.
    #[must_use]
    pub fn file_run(&self, id: PartitionId, place: Place) -> Option<FileRun> {
        let Place { log: number, segment, position, length } = place;
        let log = self.logs.by_id.get(&id).filter(|log| log.number == number && !log.offline)?;
        let at = log.index_of(segment)?;
        let segment = log.segments.get(at)?;
        log.is_gapless(at).then(|| {
            let path = segment.log_path(&log.folder.name);
            FileRun { path, position, length }
        })
    }
}
