//! The delivery state of one partition's records to one group, as the partition's leader keeps it.

use alloc::vec::Vec;
use core::ops::Range;

use super::ranges::RangeMap;
use super::{DeliveryState, ShareConfig, ShareError, StateBatch, StateUpdate};
use crate::group::MemberId;
use crate::time::Timestamp;
use crate::types::Offset;

#[derive(Clone, Debug, PartialEq, Eq)]
enum Status {
    Settled(DeliveryState),
    Acquired {
        member: MemberId,
        deadline: Timestamp,
    },
    /// The share coordinator is storing this state.
    Writing(DeliveryState),
}

impl Status {
    /// Returns whether the start offset may pass the record.
    const fn is_final(&self) -> bool {
        matches!(self, Self::Settled(state) if state.is_final())
    }

    fn is_acquired_by(&self, expected: &MemberId) -> bool {
        matches!(self, Self::Acquired { member, .. } if member == expected)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Delivery {
    status: Status,
    count: i16,
}

/// Returns the delivery count of a record if it can be acquired. `None` has never been delivered.
fn available(delivery: Option<&Delivery>) -> Option<i16> {
    let Some(delivery) = delivery else { return Some(0) };
    (delivery.status == Status::Settled(DeliveryState::Available)).then_some(delivery.count)
}

/// What a member says about a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AcknowledgeType {
    /// The offset has no record.
    Gap,
    Accept,
    Release,
    Reject,
    Renew,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Acknowledgement {
    pub(crate) offsets: Range<Offset>,
    pub(crate) kind: AcknowledgeType,
}

/// A batch of the log.
#[derive(Clone, Debug)]
pub(crate) struct LogBatch {
    pub(crate) offsets: Range<Offset>,
    /// Whether the group's isolation level hides the batch.
    pub(crate) is_hidden: bool,
}

/// What one ShareFetch request may acquire.
#[derive(Clone, Debug)]
pub(crate) struct AcquireLimits {
    pub(crate) member: MemberId,
    pub(crate) deadline: Timestamp,
    pub(crate) records: i64,
    /// Whether `records` also limits the records of the last batch.
    pub(crate) is_strict: bool,
    /// The number of records after which the next batch starts a new [`Acquired`].
    pub(crate) batch_size: i64,
}

/// Records that a member has acquired. The count includes this delivery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Acquired {
    pub(crate) offsets: Range<Offset>,
    pub(crate) count: i16,
}

/// The records in flight. All records before `start` are acknowledged, archived or deleted.
#[derive(Clone, Debug)]
pub(crate) struct SharePartition {
    start: Offset,
    records: RangeMap<Delivery>,
    /// Whether there are changes that no update in flight has.
    is_dirty: bool,
}

const fn length(range: &Range<Offset>) -> i64 {
    range.end - range.start
}

/// Returns the state of a record that will not be delivered again although no member accepted it.
const fn failed(config: &ShareConfig) -> DeliveryState {
    if config.dead_letter_topic.is_some() {
        DeliveryState::Archiving
    } else {
        DeliveryState::Archived
    }
}

const fn released(count: i16, config: &ShareConfig) -> DeliveryState {
    if count >= config.delivery_limit { failed(config) } else { DeliveryState::Available }
}

/// Returns how many records of a batch are delivered together after `count` deliveries, if fewer than
/// all. One record that crashes its consumers then does not use up the deliveries of the others.
fn throttled(count: i16, batch: &LogBatch, limit: i16) -> Option<i64> {
    let half = ((limit + 1) / 2).max(2);
    if count < half {
        return None;
    }
    if count >= limit - 1 {
        return Some(1);
    }
    let halvings = count - half + 1;
    Some((length(&batch.offsets) >> halvings).max(1))
}

/// Adds records to the last range if they continue it and it has room, or else as a new range.
fn add_acquired(all: &mut Vec<Acquired>, new: Acquired, limits: &AcquireLimits) {
    if let Some(last) = all.last_mut()
        && last.offsets.end == new.offsets.start
        && last.count == new.count
        && (limits.is_strict || length(&last.offsets) < limits.batch_size)
    {
        last.offsets.end = new.offsets.end;
    } else {
        all.push(new);
    }
}

impl SharePartition {
    pub(crate) fn new(start: Offset, stored: impl IntoIterator<Item = StateBatch>) -> Self {
        let mut partition = Self { start, records: RangeMap::default(), is_dirty: false };
        for batch in stored {
            partition.set(&batch, Status::Settled(batch.state));
        }
        partition.advance();
        partition
    }

    fn set(&mut self, batch: &StateBatch, status: Status) {
        let offsets = batch.offsets.start.max(self.start)..batch.offsets.end;
        self.records.set(offsets, Delivery { status, count: batch.count });
    }

    pub(crate) const fn start(&self) -> Offset {
        self.start
    }

    fn end(&self) -> Offset {
        self.records.end().unwrap_or(self.start)
    }

    /// Returns the first offset from the start offset on whose status does not match.
    fn first_not(&self, matches: impl Fn(&Status) -> bool) -> Offset {
        let mut ranges = self.records.split(self.start..self.end());
        let found = ranges.find(|(_, delivery)| !delivery.is_some_and(|it| matches(&it.status)));
        found.map_or_else(|| self.end(), |(offsets, _)| offsets.start)
    }

    /// Drops the state of the records that the log no longer has, up to the first that still needs a
    /// dead letter.
    pub(crate) fn truncate(&mut self, log_start: Offset) {
        let state = DeliveryState::Archiving;
        let archiving = self.records.iter().find(|(_, it)| {
            it.status == Status::Settled(state) || it.status == Status::Writing(state)
        });
        let log_start = archiving.map_or(log_start, |(offsets, _)| offsets.start.min(log_start));
        if log_start > self.start {
            crate::mark!(ShareRecordsDeleted);
            self.start = log_start;
            self.is_dirty = true;
            self.records.remove_below(log_start);
            self.advance();
        }
    }

    /// Moves the start offset past the records that are final.
    fn advance(&mut self) {
        self.start = self.first_not(Status::is_final);
        self.records.remove_below(self.start);
    }

    /// Returns the number of offsets from the start offset to the last delivered record.
    pub(crate) fn in_flight(&self) -> i64 {
        self.end() - self.start
    }

    /// Returns the number of records in flight that need no further delivery.
    pub(crate) fn complete(&self) -> i64 {
        let is_complete = |status: &Status| matches!(status, Status::Settled(it) if *it != DeliveryState::Available);
        self.records
            .iter()
            .filter(|(_, it)| is_complete(&it.status))
            .map(|(it, _)| length(&it))
            .sum()
    }

    /// Returns how many new records may be acquired.
    fn free_locks(&self, config: &ShareConfig) -> i64 {
        config.locks_max - self.in_flight()
    }

    /// Returns the first offset that can be acquired, or `None` while too many records are in flight.
    pub(crate) fn next_offset(&self, config: &ShareConfig) -> Option<Offset> {
        let next = self.first_not(|status| *status != Status::Settled(DeliveryState::Available));
        (next < self.end() || self.free_locks(config) > 0).then_some(next)
    }

    /// Acquires available records of `batches`, which are all that the log has from offset `from` on.
    pub(crate) fn acquire(
        &mut self,
        from: Offset,
        batches: &[LogBatch],
        limits: &AcquireLimits,
        config: &ShareConfig,
    ) -> Vec<Acquired> {
        let mut acquired = Vec::<Acquired>::new();
        let mut left = limits.records;
        let mut previous_end = from;
        for batch in batches {
            // Compaction has removed any records between two batches.
            let skipped_end = if batch.is_hidden { batch.offsets.end } else { batch.offsets.start };
            self.skip(previous_end..skipped_end);
            previous_end = batch.offsets.end;
            for (offsets, count) in self.available_in(batch.offsets.clone()) {
                // Records that are already in flight need no further locks.
                let is_in_flight = offsets.start < self.end();
                let free = if is_in_flight { i64::MAX } else { self.free_locks(config) };
                if free <= 0 || (limits.is_strict && left <= 0) {
                    return acquired;
                }
                // A record near its delivery limit may be crashing consumers, so it is delivered alone.
                let throttled = throttled(count, batch, config.delivery_limit);
                if throttled.is_some() && !acquired.is_empty() {
                    return acquired;
                }
                // Unless the limit is strict, a batch is not split to stay within it.
                let mut size = length(&offsets);
                if limits.is_strict {
                    size = size.min(left).min(free);
                }
                if let Some(most) = throttled {
                    size = size.min(most);
                }
                let offsets = offsets.start..offsets.start + size;
                let count = count.saturating_add(1);
                let status =
                    Status::Acquired { member: limits.member.clone(), deadline: limits.deadline };
                self.records.set(offsets.clone(), Delivery { status, count });
                left -= size;
                add_acquired(&mut acquired, Acquired { offsets, count }, limits);
                if throttled.is_some() {
                    crate::mark!(ShareDeliveryThrottled);
                    return acquired;
                }
            }
            if left <= 0 || self.next_offset(config).is_none() {
                break;
            }
        }
        acquired
    }

    /// Returns the parts of a range that can be acquired, with their delivery counts.
    fn available_in(&self, range: Range<Offset>) -> Vec<(Range<Offset>, i16)> {
        let parts = self.records.split(range.start.max(self.start)..range.end);
        parts.filter_map(|(offsets, delivery)| Some((offsets, available(delivery)?))).collect()
    }

    /// Archives the available records of a range without delivering them.
    fn skip(&mut self, range: Range<Offset>) {
        let state = DeliveryState::Archived;
        for (offsets, count) in self.available_in(range) {
            self.set(&StateBatch { offsets, state, count }, Status::Settled(state));
            self.advance();
            self.is_dirty = true;
        }
    }

    /// Applies all acknowledgements of a member, or none. The caller must store the returned batches.
    pub(crate) fn acknowledge(
        &mut self,
        member: &MemberId,
        acknowledgements: &[Acknowledgement],
        deadline: Timestamp,
        config: &ShareConfig,
    ) -> Result<Vec<StateBatch>, ShareError> {
        let mut changes = Vec::new();
        let mut renewals = Vec::new();
        let mut previous_end = self.start;
        for Acknowledgement { offsets, kind } in acknowledgements {
            // Kafka reports an invalid record state instead if no record is in flight.
            if offsets.end > self.end() && self.in_flight() > 0 {
                return Err(ShareError::Invalid("the offsets have not been fetched"));
            }
            for (offsets, delivery) in
                self.records.split(offsets.start.max(self.start)..offsets.end)
            {
                // No change is applied yet, so a record that is acknowledged twice still looks acquired.
                if offsets.start < previous_end {
                    return Err(ShareError::NotAcquired);
                }
                let count = match delivery {
                    Some(delivery) if delivery.status.is_acquired_by(member) => delivery.count,
                    _ => return Err(ShareError::NotAcquired),
                };
                previous_end = offsets.end;
                let state = match kind {
                    AcknowledgeType::Gap => DeliveryState::Archived,
                    AcknowledgeType::Accept => DeliveryState::Acknowledged,
                    AcknowledgeType::Release => released(count, config),
                    AcknowledgeType::Reject => failed(config),
                    AcknowledgeType::Renew => {
                        renewals.push((offsets, count));
                        continue;
                    }
                };
                changes.push(StateBatch { offsets, state, count });
            }
        }
        for (offsets, count) in renewals {
            crate::mark!(ShareLockRenewed);
            self.records.set(
                offsets,
                Delivery { status: Status::Acquired { member: member.clone(), deadline }, count },
            );
        }
        Ok(self.begin_write(changes))
    }

    /// Releases the records whose holder and deadline match. The caller must store the returned batches.
    pub(crate) fn release(
        &mut self,
        matches: impl Fn(&MemberId, Timestamp) -> bool,
        config: &ShareConfig,
    ) -> Vec<StateBatch> {
        let changes =
            self.records.iter().filter_map(|(offsets, Delivery { status, count })| match status {
                Status::Acquired { member, deadline } if matches(member, *deadline) => {
                    Some(StateBatch { offsets, state: released(*count, config), count: *count })
                }
                _ => None,
            });
        self.begin_write(changes.collect())
    }

    fn begin_write(&mut self, changes: Vec<StateBatch>) -> Vec<StateBatch> {
        for batch in &changes {
            self.set(batch, Status::Writing(batch.state));
        }
        changes
    }

    pub(crate) const fn is_dirty(&self) -> bool {
        self.is_dirty
    }

    /// Returns the update that stores `changes`.
    pub(crate) fn update(&mut self, leader_epoch: i32, changes: &[StateBatch]) -> StateUpdate {
        let start = self.start_after(changes);
        let mut batches = Vec::new();
        if self.is_dirty {
            // It is not known which of the settled records have changed, so all are stored.
            for (offsets, delivery) in self.records.iter() {
                if let Status::Settled(state) = delivery.status {
                    batches.push(StateBatch { offsets, state, count: delivery.count });
                }
            }
            self.is_dirty = false;
        }
        batches.extend_from_slice(changes);
        batches.retain(|batch| batch.offsets.end > start);
        // Only the coordinator knows the order in which concurrent updates arrive.
        StateUpdate { leader_epoch, start, complete: StateUpdate::UNCOUNTED, batches }
    }

    /// Returns the start offset once `changes` are stored.
    fn start_after(&self, changes: &[StateBatch]) -> Offset {
        // Another write in flight may still fail, so only the records of this one count as final.
        let mut start = self.start;
        let mut own = changes.iter().filter(|batch| batch.state.is_final()).peekable();
        for (offsets, delivery) in self.records.split(self.start..self.end()) {
            if delivery.is_some_and(|it| it.status.is_final()) {
                start = offsets.end;
            }
            while let Some(batch) = own.next_if(|batch| batch.offsets.start <= start) {
                start = start.max(batch.offsets.end);
            }
            if start < offsets.end {
                break;
            }
        }
        start
    }

    /// Completes the write of `changes`. If it failed, the member receives the error, and its records count as
    /// released. The next update stores that.
    pub(crate) fn written(
        &mut self,
        changes: &[StateBatch],
        is_stored: bool,
        config: &ShareConfig,
    ) {
        for batch in changes {
            let state = if is_stored { batch.state } else { released(batch.count, config) };
            self.set(batch, Status::Settled(state));
        }
        self.is_dirty |= !is_stored;
        self.advance();
    }

    /// Returns the first records that must be written to the dead-letter queue.
    pub(crate) fn next_dead_letters(&self) -> Option<StateBatch> {
        let state = DeliveryState::Archiving;
        let (offsets, delivery) =
            self.records.iter().find(|(_, it)| it.status == Status::Settled(state))?;
        Some(StateBatch { offsets, state, count: delivery.count })
    }

    /// Returns the records from offset `first` on that must be written to the dead-letter queue.
    pub(crate) fn dead_letters_at(&self, first: Offset) -> Option<StateBatch> {
        let state = DeliveryState::Archiving;
        let (offsets, delivery) = self.records.split(first..self.end()).next()?;
        let delivery = delivery?;
        if delivery.status != Status::Settled(state) {
            return None;
        }
        Some(StateBatch { offsets, state, count: delivery.count })
    }

    /// Archives all records that wait for the dead-letter queue, and returns their number.
    pub(crate) fn abandon_dead_letters(&mut self) -> u64 {
        let mut records = 0;
        while let Some(batch) = self.next_dead_letters() {
            records += length(&batch.offsets).unsigned_abs();
            self.dead_letters_written(batch);
        }
        records
    }

    /// Archives records that are in the dead-letter queue. The next update stores that.
    pub(crate) fn dead_letters_written(&mut self, batch: StateBatch) {
        let batch = StateBatch { state: DeliveryState::Archived, ..batch };
        self.set(&batch, Status::Settled(batch.state));
        self.advance();
        self.is_dirty = true;
    }

    /// Returns the time at which the next lock expires.
    pub(crate) fn next_deadline(&self) -> Option<Timestamp> {
        let deadlines = self.records.iter().filter_map(|(_, it)| match it.status {
            Status::Acquired { deadline, .. } => Some(deadline),
            _ => None,
        });
        deadlines.min()
    }

    pub(crate) fn check_invariants(&self, writes_in_flight: usize) {
        let mut end = self.start;
        for (offsets, Delivery { status, count }) in self.records.iter() {
            assert!(
                end <= offsets.start && !offsets.is_empty(),
                "{offsets:?} does not follow {end}"
            );
            end = offsets.end;
            match status {
                Status::Settled(state) => assert!(
                    offsets.start > self.start || !state.is_final(),
                    "the start offset has not advanced"
                ),
                Status::Acquired { .. } => assert!(*count > 0, "a delivery was not counted"),
                Status::Writing(_) => {
                    assert!(writes_in_flight > 0, "{offsets:?} is not being written");
                }
            }
        }
    }
}
