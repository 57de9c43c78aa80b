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

#[derive(Clone, Debug, PartialEq, Eq)]
struct Delivery {
    status: Status,
    count: i16,
}

/// Returns the delivery count of a record if it can be acquired. `None` has never been delivered.
fn available(delivery: Option<&Delivery>) -> Option<i16> {
    delivery.map_or(Some(0), |it| {
        (it.status == Status::Settled(DeliveryState::Available)).then_some(it.count)
    })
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
    match count {
        _ if count < half => None,
        _ if count >= limit - 1 => Some(1),
        _ => Some((length(&batch.offsets) >> (count - half + 1)).max(1)),
    }
}

impl SharePartition {
    pub(crate) fn new(start: Offset, stored: impl IntoIterator<Item = StateBatch>) -> Self {
        let mut partition = Self { start, records: RangeMap::default(), is_dirty: false };
        stored.into_iter().for_each(|batch| partition.set(&batch, Status::Settled(batch.state)));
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
            (self.start, self.is_dirty) = (log_start, true);
            self.records.remove_below(log_start);
            self.advance();
        }
    }

    /// Moves the start offset past the records that are final.
    fn advance(&mut self) {
        self.start =
            self.first_not(|status| matches!(status, Status::Settled(state) if state.is_final()));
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
        let mut at = from;
        for batch in batches {
            // Compaction has removed the records before the batch.
            self.skip(at..if batch.is_hidden { batch.offsets.end } else { batch.offsets.start });
            at = batch.offsets.end;
            let ranges = self.records.split(batch.offsets.start.max(self.start)..at);
            let ranges: Vec<_> =
                ranges.filter_map(|(offsets, it)| Some((offsets, available(it)?))).collect();
            for (offsets, count) in ranges {
                let free =
                    if offsets.start < self.end() { i64::MAX } else { self.free_locks(config) };
                let throttled = throttled(count, batch, config.delivery_limit);
                if free <= 0
                    || (limits.is_strict && left <= 0)
                    || (throttled.is_some() && !acquired.is_empty())
                {
                    return acquired;
                }
                let most = if limits.is_strict { left.min(free) } else { i64::MAX };
                let size = length(&offsets).min(most).min(throttled.unwrap_or(i64::MAX));
                let offsets = offsets.start..offsets.start + size;
                let count = count.saturating_add(1);
                let status =
                    Status::Acquired { member: limits.member.clone(), deadline: limits.deadline };
                self.records.set(offsets.clone(), Delivery { status, count });
                left -= size;
                match acquired
                    .last_mut()
                    .filter(|last| last.offsets.end == offsets.start && last.count == count)
                {
                    Some(last) if limits.is_strict || length(&last.offsets) < limits.batch_size => {
                        last.offsets.end = offsets.end;
                    }
                    _ => acquired.push(Acquired { offsets, count }),
                }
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

    /// Archives the available records of a range without delivering them.
    fn skip(&mut self, range: Range<Offset>) {
        let ranges = self.records.split(range.start.max(self.start)..range.end);
        let state = DeliveryState::Archived;
        let batches: Vec<_> = ranges
            .filter_map(|(offsets, it)| Some(StateBatch { offsets, state, count: available(it)? }))
            .collect();
        for batch in batches {
            self.set(&batch, Status::Settled(state));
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
                let is_own = |it: &&Delivery| matches!(&it.status, Status::Acquired { member: holder, .. } if holder == member);
                let count = delivery
                    .filter(is_own)
                    .filter(|_| offsets.start >= previous_end)
                    .ok_or(ShareError::NotAcquired)?
                    .count;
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
        changes.iter().for_each(|batch| self.set(batch, Status::Writing(batch.state)));
        changes
    }

    pub(crate) const fn is_dirty(&self) -> bool {
        self.is_dirty
    }

    /// Returns the update that stores `changes`.
    pub(crate) fn update(&mut self, leader_epoch: i32, changes: &[StateBatch]) -> StateUpdate {
        // Another write in flight may still fail, so only the records of this one count as final.
        let mut start = self.start;
        let mut own = changes.iter().filter(|batch| batch.state.is_final()).peekable();
        for (offsets, delivery) in self.records.split(self.start..self.end()) {
            if delivery
                .is_some_and(|it| matches!(it.status, Status::Settled(state) if state.is_final()))
            {
                start = offsets.end;
            }
            while let Some(batch) = own.next_if(|batch| batch.offsets.start <= start) {
                start = start.max(batch.offsets.end);
            }
            if start < offsets.end {
                break;
            }
        }
        let is_dirty = core::mem::take(&mut self.is_dirty);
        let settled = self.records.iter().take_while(|_| is_dirty).filter_map(|(offsets, it)| {
            match it.status {
                Status::Settled(state) => Some(StateBatch { offsets, state, count: it.count }),
                _ => None,
            }
        });
        let batches =
            settled.chain(changes.iter().cloned()).filter(|batch| batch.offsets.end > start);
        // Only the coordinator knows the order in which concurrent updates arrive.
        StateUpdate {
            leader_epoch,
            start,
            complete: StateUpdate::UNCOUNTED,
            batches: batches.collect(),
        }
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
        let (state, (offsets, delivery)) =
            (DeliveryState::Archiving, self.records.split(first..self.end()).next()?);
        delivery.filter(|it| it.status == Status::Settled(state)).map(|it| StateBatch {
            offsets,
            state,
            count: it.count,
        })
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
