//! The request scheduler, which lets small requests overtake large Produce requests.
//!
//! Turns are persisted in the order in which the node receives requests, so a request behind ten
//! large batches waits for all of them. Large Produce requests are therefore queued here, which the
//! node cannot distinguish from a slower network. Each journal write includes large requests up to
//! the write budget (see `write_budget`).
//!
//! Rules:
//! * The requests of one connection stay in order. A connection's queue is flushed when it closes,
//!   so the connections' memory pool bounds the memory used here.
//! * While small requests are arriving, large requests are admitted only when the previous write
//!   completes. If a small request is pending at that time, they skip the next write, as long as
//!   they have credits (see `yield_credits`).
//! * Large requests wait for storage or for a timer, never for the response to another request.

mod fair_queue;
mod size_class;
#[cfg(test)]
mod tests;
mod write_budget;
mod yield_credits;

use std::num::NonZeroUsize;
use std::sync::Arc;

use verdict_core::config::{BrokerConfig, Durability};
use verdict_core::io::ConnId;
use verdict_core::store::StorePressure;
use verdict_core::time::Timestamp;

use self::fair_queue::FairQueue;
pub(crate) use self::size_class::{SizeClass, SizeClassifier};
use self::write_budget::WriteBudget;
use self::yield_credits::YieldCredits;
use crate::storage::{IoHints, LARGE_CHUNK_BYTES, WriteBackPolicy};

/// The interval between large requests while storage is lagging. They are not stopped completely,
/// because small requests may be the cause of the lag.
const THROTTLE_INTERVAL_MS: u64 = 20;

/// A snapshot of the node's load.
#[derive(Clone, Copy)]
pub(crate) struct LoadSnapshot {
    pub(crate) now: Timestamp,
    pub(crate) load: StorePressure,
    /// Whether a small request is pending.
    pub(crate) small_pending: bool,
}

/// Queues large requests in front of the node and decides when to admit them.
pub(crate) struct RequestScheduler<T> {
    queue: FairQueue<T>,
    write_budget: WriteBudget,
    credits: YieldCredits,
    io_hints: Arc<IoHints>,
    is_small_first: bool,
    /// Whether responses wait for an fsync.
    is_synced: bool,
    processors: u64,
    /// The bytes of large requests admitted for the next write.
    admitted_bytes: u64,
    /// The bytes of large requests admitted since the last write completed.
    admitted_since_write_bytes: u64,
    admitted_at: Timestamp,
    /// True from the completion of a write until the next write starts, if the next may include
    /// large requests.
    is_admitting: bool,
    recheck_at: Option<Timestamp>,
}

impl<T> RequestScheduler<T> {
    pub(crate) fn new(
        config: &BrokerConfig,
        io_hints: Arc<IoHints>,
        processors: NonZeroUsize,
    ) -> Self {
        Self {
            queue: FairQueue::new(),
            write_budget: WriteBudget::new(),
            credits: YieldCredits::new(),
            io_hints,
            is_small_first: config.verdict_small_first,
            is_synced: config.verdict_durability == Durability::Fsync,
            processors: processors.get() as u64,
            admitted_bytes: 0,
            admitted_since_write_bytes: 0,
            admitted_at: Timestamp(0),
            is_admitting: false,
            recheck_at: None,
        }
    }

    /// Accepts an item from a connection. Returns the item if it can go to the node immediately,
    /// and otherwise queues it for [`Self::next`].
    pub(crate) fn submit(
        &mut self,
        now: Timestamp,
        conn: ConnId,
        size_class: SizeClass,
        item: T,
    ) -> Option<T> {
        match size_class {
            SizeClass::Large(bytes) => self.queue.push(conn, bytes, item),
            _ if self.queue.contains(conn) => self.queue.push(conn, 0, item),
            _ => {
                if size_class.is_small() && self.is_small_first {
                    self.credits.on_small_request(now, size_class);
                }
                return Some(item);
            }
        }
        None
    }

    /// Returns the next queued item that may go to the node now.
    pub(crate) fn next(
        &mut self,
        LoadSnapshot { now, load, small_pending }: LoadSnapshot,
    ) -> Option<T> {
        let next_bytes = self.queue.next_bytes();
        if !small_pending {
            self.credits.on_no_small_pending(now, next_bytes.is_some());
        }
        self.recheck_at = None;
        let bytes = next_bytes?;
        if bytes > 0 {
            self.recheck_at = self.paused_until(now, load);
            if self.recheck_at.is_some() || load.is_full || !self.fits(now, load, bytes) {
                return None;
            }
            self.admitted_bytes += if load.is_writing { bytes } else { 0 };
            self.admitted_since_write_bytes += bytes;
            self.admitted_at = now;
        }
        self.queue.pop()
    }

    /// Returns the time until which large requests are paused, unless the load changes.
    fn paused_until(&self, now: Timestamp, load: StorePressure) -> Option<Timestamp> {
        // Without fsync and without small requests, a producer may fill the page cache regardless
        // of the disk.
        let respects_disk_lag = self.is_synced || self.credits.expects_small(now);
        let throttled_until = self.admitted_at.after_ms(THROTTLE_INTERVAL_MS);
        let is_throttled = load.is_crowded || (respects_disk_lag && self.io_hints.is_behind());
        // No input signals that the disk has caught up, so poll every millisecond.
        self.credits
            .paused_until(now)
            .or((is_throttled && now < throttled_until).then(|| now.after_ms(1)))
    }

    /// Returns whether a large request of this size fits into the next write.
    fn fits(&self, now: Timestamp, load: StorePressure, bytes: u64) -> bool {
        let budget_bytes = match self.credits.expects_small(now) {
            _ if !load.is_writing => return true,
            true if !self.is_admitting => return false,
            true => self.write_budget.bytes(),
            false => write_budget::BYTES_MAX,
        };
        (self.admitted_bytes == 0 || self.admitted_bytes + bytes <= budget_bytes)
            && load.waiting_room_bytes.is_none_or(|capacity| bytes <= capacity)
    }

    /// Dequeues all items of `conn`, or of all connections, regardless of the load.
    pub(crate) fn release(&mut self, conn: Option<ConnId>) -> Vec<T> {
        self.queue.take(conn)
    }

    /// Returns when to call [`Self::next`] again if no input arrives before then.
    pub(crate) const fn next_timeout(&self) -> Option<Timestamp> {
        self.recheck_at
    }

    /// Records that the node has started a journal write of this size.
    pub(crate) fn on_write_started(&mut self, now: Timestamp, bytes: u64) {
        self.write_budget.on_write_started(now, bytes);
    }

    /// Records that a journal write has completed. Called before the node receives the result.
    pub(crate) fn on_write_completed(&mut self, now: Timestamp, small_pending: bool) {
        // Many small requests can also add up to a large write, which must not count against large
        // requests.
        if let Some(start) = self
            .write_budget
            .on_write_completed(now)
            .filter(|_| self.admitted_since_write_bytes > 0)
        {
            let bytes = std::mem::take(&mut self.admitted_since_write_bytes);
            self.credits.earn(1);
            if !self.is_synced {
                self.credits.throttle(start, now, bytes, self.processors);
            }
        }
        let would_delay_small = small_pending && self.queue.next_bytes().is_some();
        self.is_admitting = !(would_delay_small && self.credits.try_skip_write(now));
    }

    /// Ends the admission of large requests for the next write.
    pub(crate) const fn close_admission(&mut self) {
        (self.is_admitting, self.admitted_bytes) = (false, 0);
    }

    /// Publishes the current write-back policy to the storage layer.
    pub(crate) fn publish_hints(&self, LoadSnapshot { now, load, small_pending }: LoadSnapshot) {
        let expects_small = self.credits.expects_small(now);
        let affects_latency = expects_small && self.is_synced;
        self.io_hints.set_policy(WriteBackPolicy {
            small_pending: affects_latency && (small_pending || self.credits.lingers(now)),
            expects_small,
            is_continuous: self.is_synced,
            is_sync_urgent: load.is_pressed,
            chunk_bytes: self.write_budget.bytes().max(if affects_latency {
                0
            } else {
                LARGE_CHUNK_BYTES
            }),
        });
    }
}
