//! Batches that stay in their file: an answer says where they lie, and nobody reads them.
//!
//! Rules:
//! * They are whole batches that this life wrote or checked ([`crate::store::log::boundaries`]), and all in the file.
//! * Of segments that a cleaning went over nothing stays unread: it put other files in their places, with
//!   holes between the batches.
//! * An answer may wait for others. When it leaves, [`Store::file_run`] says whether the file still
//!   is the one that was meant.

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
    /// What a reader wants, if the first of it can stay in its file.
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

    /// Whether a segment is a file that no cleaning went over.
    fn is_gapless(&self, at: usize) -> bool {
        self.segments[at].base >= self.cleaned.holes_end
    }

    /// The last place that fits of those that are known without a start: a segment's end, and the
    /// ends of batches in memory.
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

    /// An answer that leaves in the file what lies between two places, if that is worth it.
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

    /// What becomes of batches that were read and checked. They stay in the file, too, if they may;
    /// then up to a start that is known, so that the next answer can begin there unread.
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
    /// The file in which batches lie that a read left there. `None` when it is gone, or not theirs
    /// any more: they are to be read again.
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
