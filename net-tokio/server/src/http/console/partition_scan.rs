//! Reads one partition from a position towards older or newer records, without leaving a gap.

use std::collections::VecDeque;
use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use verdict_client::consumer::IsolationLevel;
use verdict_client::records::LogEntry;
use verdict_core::types::{Offset, TopicPartition};

use super::cursor::Direction;
use super::leader_requests::{self, BrowseError};
use super::query::ROWS_PER_PAGE;
use super::record_filter::RecordFilter;
use super::scanner::{FETCH_BYTES_MAX, FETCH_BYTES_MIN, Fetched, Scanner};
use super::start::Start;
use crate::http::local_client::LocalClient;

/// The number of bytes of a key, a value or a header that a list shows.
const FIELD_BYTES_MAX: usize = 2_048;
/// The number of headers of a record that a list shows.
const HEADERS_MAX: usize = 20;
/// A log can only be read forwards, so a scan towards older records goes back by a step and reads up to its
/// position. A step is meant to take half of these fetches, and is given up after all of them.
const FETCHES_PER_STEP_MAX: usize = 6;

/// An entry whose fields are cut to the size that a list shows.
pub(super) struct ShownEntry {
    pub(super) entry: LogEntry,
    /// The full size of the key, the value and the headers, if any of them was cut.
    pub(super) full_bytes: Option<usize>,
}

pub(super) struct PartitionScan {
    pub(super) partition: TopicPartition,
    pub(super) log: Range<Offset>,
    pub(super) last_stable_offset: Offset,
    direction: Direction,
    /// The position at which this page began, and (next field) up to which it has read.
    pub(super) begin: Offset,
    read_to: Offset,
    /// The matches between the two that the page has not taken yet, in its direction.
    pub(super) found: VecDeque<ShownEntry>,
}

impl PartitionScan {
    /// Begins at `position`, or at `start` if no earlier page has read the partition.
    pub(super) async fn open(
        client: &LocalClient,
        partition: TopicPartition,
        direction: Direction,
        position: Option<Offset>,
        start: Start,
    ) -> Result<Self, BrowseError> {
        let last_stable_offset = leader_requests::last_stable_offset(client, &partition).await?;
        let log = leader_requests::offsets(client, &partition).await?;
        let begin = match position.map_or(start, Start::Offset) {
            Start::Newest => log.end,
            Start::Offset(offset) => offset.clamp(log.start, log.end),
            Start::TimeMs(time) => {
                match leader_requests::offset_at(client, &partition, time).await? {
                    ..0 => log.end,
                    offset => offset.clamp(log.start, log.end),
                }
            }
        };
        let found = VecDeque::new();
        Ok(Self { partition, log, last_stable_offset, direction, begin, read_to: begin, found })
    }

    /// Returns the position at which the next page continues.
    pub(super) fn position(&self) -> Offset {
        match (self.found.front(), self.direction) {
            (None, _) => self.read_to,
            (Some(next), Direction::Older) => next.entry.offset + 1,
            (Some(next), Direction::Newer) => next.entry.offset,
        }
    }

    /// Returns the number of offsets that are left for later pages.
    pub(super) fn remaining(&self) -> u64 {
        self.position().abs_diff(self.limit())
    }

    const fn limit(&self) -> Offset {
        match self.direction {
            Direction::Older => self.log.start,
            Direction::Newer => self.log.end,
        }
    }

    /// Returns whether the log continues in the other direction from where this page began.
    pub(super) const fn has_records_behind(&self) -> bool {
        match self.direction {
            Direction::Older => self.begin < self.log.end,
            Direction::Newer => self.begin > self.log.start,
        }
    }

    /// Returns whether the scan has read nothing, although there is something to read.
    pub(super) const fn is_unread(&self) -> bool {
        self.read_to == self.begin && self.read_to != self.limit()
    }

    /// Reads until it has a page of matches, or has used `share` bytes.
    pub(super) async fn read(
        &mut self,
        scanner: &mut Scanner<'_>,
        filter: &RecordFilter<'_>,
        share: usize,
    ) -> Result<(), BrowseError> {
        let bytes_kept = scanner.bytes_left().saturating_sub(share);
        let fetch_bytes_max =
            if filter.is_search() { FETCH_BYTES_MAX } else { FETCH_BYTES_MAX / 8 };
        let fetch_bytes = (share / FETCHES_PER_STEP_MAX).clamp(FETCH_BYTES_MIN, fetch_bytes_max);
        let mut step = 1;
        while self.read_to != self.limit()
            && self.found.len() < ROWS_PER_PAGE
            && !scanner.is_exhausted()
            && (scanner.bytes_left() > bytes_kept || self.is_unread())
        {
            match self.direction {
                Direction::Older => {
                    step = self.read_older(scanner, filter, fetch_bytes, step).await?;
                }
                Direction::Newer => self.read_newer(scanner, filter, fetch_bytes).await?,
            }
        }
        Ok(())
    }

    async fn fetch(
        &self,
        scanner: &mut Scanner<'_>,
        offset: Offset,
        max_bytes: usize,
    ) -> Result<(Fetched, Range<Offset>), BrowseError> {
        // Only a read_committed fetch lists the aborted transactions.
        let isolation = if offset < self.last_stable_offset {
            IsolationLevel::Committed
        } else {
            IsolationLevel::Uncommitted
        };
        let fetched = scanner.fetch(&self.partition, offset, isolation, max_bytes).await?;
        let offsets = fetched.offsets().filter(|it| it.end > offset);
        let no_batch = || BrowseError::Failed(format!("the fetch at offset {offset} was empty"));
        Ok((fetched, offsets.ok_or_else(no_batch)?))
    }

    async fn read_newer(
        &mut self,
        scanner: &mut Scanner<'_>,
        filter: &RecordFilter<'_>,
        fetch_bytes: usize,
    ) -> Result<(), BrowseError> {
        let (fetched, _) = self.fetch(scanner, self.read_to, fetch_bytes).await?;
        let mut found = Vec::new();
        (self.read_to, _) = scanner.decode(&fetched, self.read_to..self.log.end, |entry| {
            if self.found.len() + found.len() == ROWS_PER_PAGE {
                return ControlFlow::Break(());
            }
            found.extend(filter.matches(&entry.record).then(|| shorten(entry)));
            ControlFlow::Continue(())
        })?;
        self.found.extend(found);
        Ok(())
    }

    /// Tries to read `step` older offsets. Returns the length of the next step.
    async fn read_older(
        &mut self,
        scanner: &mut Scanner<'_>,
        filter: &RecordFilter<'_>,
        fetch_bytes: usize,
        step: Offset,
    ) -> Result<Offset, BrowseError> {
        let mut from = self.read_to.saturating_sub(step).max(self.log.start);
        let (mut next, mut fetched_to) = (from, from);
        let (mut fetched_bytes, mut decoded_bytes) = (0, 0);
        let mut newest = VecDeque::new();
        let mut newest_dropped = None;
        for number in 0..FETCHES_PER_STEP_MAX {
            let (fetched, offsets) = self.fetch(scanner, next, fetch_bytes).await?;
            if number == 0 && step > 1 {
                // The next step would otherwise fetch the first batch again. A step of one offset
                // must succeed however large its batch is.
                from = offsets.start.clamp(self.log.start, from);
                next = from;
            }
            let decoded;
            (next, decoded) = scanner.decode(&fetched, next..self.read_to, |entry| {
                newest.extend(filter.matches(&entry.record).then(|| shorten(entry)));
                if newest.len() > ROWS_PER_PAGE {
                    newest_dropped = newest.pop_front().map(|it| it.entry.offset);
                }
                ControlFlow::Continue(())
            })?;
            fetched_to = offsets.end;
            fetched_bytes += fetched.bytes();
            decoded_bytes += decoded;
            if next == self.read_to {
                break;
            }
        }
        let step_bytes = (fetch_bytes * FETCHES_PER_STEP_MAX / 2) as Offset;
        let scaled = |offsets: Offset, bytes: usize| {
            step_bytes.saturating_mul(offsets) / bytes.max(1) as Offset
        };
        let estimate =
            scaled(fetched_to - from, fetched_bytes).min(scaled(next - from, decoded_bytes));
        if next < self.read_to {
            return Ok(estimate.min(step / 2).max(1));
        }
        self.read_to = newest_dropped.map_or(from, |dropped| dropped + 1);
        self.found.extend(newest.into_iter().rev());
        // A marker or a small record says little about the size of the others.
        Ok(estimate.clamp(1, step.saturating_mul(ROWS_PER_PAGE as Offset)))
    }
}

/// Copies the part of an entry that is shown, so that its batch does not stay in memory.
fn shorten(mut entry: LogEntry) -> ShownEntry {
    let record = &mut entry.record;
    let mut full_bytes = 0;
    let mut is_cut = record.headers.len() > HEADERS_MAX;
    let headers =
        record.headers.iter_mut().flat_map(|header| [Some(&mut header.key), header.value.as_mut()]);
    for field in [record.key.as_mut(), record.value.as_mut()].into_iter().chain(headers).flatten() {
        full_bytes += field.len();
        is_cut |= field.len() > FIELD_BYTES_MAX;
        *field = Bytes::copy_from_slice(&field[..field.len().min(FIELD_BYTES_MAX)]);
    }
    record.headers.truncate(HEADERS_MAX);
    ShownEntry { entry, full_bytes: is_cut.then_some(full_bytes) }
}
