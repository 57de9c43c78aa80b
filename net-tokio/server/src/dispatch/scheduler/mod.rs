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
use verdict_core::store::Load;
use verdict_core::time::Timestamp;

use self::fair_queue::Line;
pub(crate) use self::size_class::{Scales, Weight};
use self::write_budget::Portion;
use self::yield_credits::Courtesy;
use crate::storage::{Lights, WIDE_PIECE_BYTES, Wish};

/// The multiple of the write budget that one write may include while no small request is expected.
const PORTIONS_ALONE: u64 = 8;
/// The interval between large requests while storage is lagging. They are not stopped completely,
/// because small requests may be the cause of the lag.
const SLOWED_MS: u64 = 20;

/// A snapshot of the node's load.
#[derive(Clone, Copy)]
pub(crate) struct Moment {
    pub(crate) now: Timestamp,
    pub(crate) load: Load,
    /// Whether a small request is pending.
    pub(crate) small_waits: bool,
}

/// Queues large requests in front of the node and decides when to admit them.
pub(crate) struct Traffic<T> {
    line: Line<T>,
    portion: Portion,
    courtesy: Courtesy,
    lights: Arc<Lights>,
    is_small_first: bool,
    /// Whether responses wait for an fsync.
    is_synced: bool,
    processors: u64,
    /// The bytes of large requests admitted for the next write.
    taken_bytes: u64,
    /// The bytes of large requests admitted since the last write completed.
    unpaid_bytes: u64,
    taken_at: Timestamp,
    /// True from the completion of a write until the next write starts, if the next may include
    /// large requests.
    is_boarding: bool,
    look_at: Option<Timestamp>,
}

impl<T> Traffic<T> {
    pub(crate) fn new(
        config: &BrokerConfig,
        lights: Arc<Lights>,
        processors: NonZeroUsize,
    ) -> Self {
        Self {
            line: Line::new(),
            portion: Portion::new(),
            courtesy: Courtesy::new(),
            lights,
            is_small_first: config.verdict_small_first,
            is_synced: config.verdict_durability == Durability::Fsync,
            processors: processors.get() as u64,
            taken_bytes: 0,
            unpaid_bytes: 0,
            taken_at: Timestamp(0),
            is_boarding: false,
            look_at: None,
        }
    }

    /// Accepts an item from a connection. Returns the item if it can go to the node immediately,
    /// and otherwise queues it for [`Self::next`].
    pub(crate) fn arrive(
        &mut self,
        now: Timestamp,
        conn: ConnId,
        weight: Weight,
        thing: T,
    ) -> Option<T> {
        match weight {
            Weight::Large(bytes) => self.line.push(conn, bytes, thing),
            _ if self.line.has(conn) => self.line.push(conn, 0, thing),
            _ => {
                if weight.is_small() && self.is_small_first {
                    self.courtesy.small_came(now, weight);
                }
                return Some(thing);
            }
        }
        None
    }

    /// Returns the next queued item that may go to the node now.
    pub(crate) fn next(&mut self, Moment { now, load, small_waits }: Moment) -> Option<T> {
        let next_bytes = self.line.next_bytes();
        if !small_waits {
            self.courtesy.all_answered(now, next_bytes.is_some());
        }
        self.look_at = None;
        let bytes = next_bytes?;
        if bytes > 0 {
            self.look_at = self.pause(now, load);
            if self.look_at.is_some() || load.is_full || !self.fits(now, load, bytes) {
                return None;
            }
            self.taken_bytes += if load.is_writing { bytes } else { 0 };
            self.unpaid_bytes += bytes;
            self.taken_at = now;
        }
        self.line.pop()
    }

    /// Returns the time until which large requests are paused, unless the load changes.
    fn pause(&self, now: Timestamp, load: Load) -> Option<Timestamp> {
        // Without fsync and without small requests, a producer may fill the page cache regardless
        // of the disk.
        let minds_disk = self.is_synced || self.courtesy.expects_small(now);
        let slowed_until = self.taken_at.after_ms(SLOWED_MS);
        let is_slowed = load.is_crowded || (minds_disk && self.lights.is_behind());
        // No input signals that the disk has caught up, so poll every millisecond.
        self.courtesy.pause(now).or((is_slowed && now < slowed_until).then(|| now.after_ms(1)))
    }

    /// Returns whether a large request of this size fits into the next write.
    fn fits(&self, now: Timestamp, load: Load, bytes: u64) -> bool {
        let portion_bytes = match self.courtesy.expects_small(now) {
            _ if !load.is_writing => return true,
            true if !self.is_boarding => return false,
            true => self.portion.bytes(),
            false => write_budget::BYTES_MAX.min(PORTIONS_ALONE * self.portion.bytes()),
        };
        (self.taken_bytes == 0 || self.taken_bytes + bytes <= portion_bytes)
            && load.waiting_room_bytes.is_none_or(|room| bytes <= room)
    }

    /// Dequeues all items of `conn`, or of all connections, regardless of the load.
    pub(crate) fn release(&mut self, conn: Option<ConnId>) -> Vec<T> {
        self.line.take(conn)
    }

    /// Returns when to call [`Self::next`] again if no input arrives before then.
    pub(crate) const fn next_timeout(&self) -> Option<Timestamp> {
        self.look_at
    }

    /// Records that the node has started a journal write of this size.
    pub(crate) fn writes(&mut self, now: Timestamp, bytes: u64) {
        self.portion.writes(now, bytes);
    }

    /// Records that a journal write has completed. Called before the node receives the result.
    pub(crate) fn written(&mut self, now: Timestamp, small_waits: bool) {
        // Many small requests can also add up to a large write, which must not count against large
        // requests.
        if let Some(began) = self.portion.written(now).filter(|_| self.unpaid_bytes > 0) {
            let bytes = std::mem::take(&mut self.unpaid_bytes);
            self.courtesy.earn(1);
            if !self.is_synced {
                self.courtesy.rest(began, now, bytes, self.processors);
            }
        }
        let is_in_the_way = small_waits && self.line.next_bytes().is_some();
        self.is_boarding = !(is_in_the_way && self.courtesy.pass(now));
    }

    /// Ends the admission of large requests for the next write.
    pub(crate) const fn departed(&mut self) {
        (self.is_boarding, self.taken_bytes) = (false, 0);
    }

    /// Publishes the current write-back policy to the storage layer.
    pub(crate) fn show(&self, Moment { now, load, small_waits }: Moment) {
        let is_gentle = self.courtesy.expects_small(now);
        let is_felt = is_gentle && self.is_synced;
        self.lights.set_wish(Wish {
            small_waits: is_felt && (small_waits || self.courtesy.lingers(now)),
            is_gentle,
            is_steady: self.is_synced,
            is_pressed: load.is_pressed,
            piece_bytes: self.portion.bytes().max(if is_felt { 0 } else { WIDE_PIECE_BYTES }),
        });
    }
}
