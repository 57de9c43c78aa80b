//! Who goes first: small requests pass large ones in front of the node.
//!
//! Turns are persisted in the order in which the node takes requests, so whoever comes behind ten large
//! batches waits for all of them. Large Produce requests therefore wait here, which to the node is a
//! slower network. Each write of the journal takes a [portion] of them along.
//!
//! Rules:
//! * What one connection sends stays in order. Nothing waits here beyond the connection's end, whose
//!   budget is what bounds the memory.
//! * While small requests come, a portion is chosen when the write before it ends, and left out if one
//!   of them waits then, as far as [courtesy] goes.
//! * Large requests wait for the storage or for a timer, and never for another request's answer.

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

/// Portions of a write while no small request is expected.
const PORTIONS_ALONE: u64 = 8;
/// Time between large requests while the storage is behind. They do not stop: small ones may be what
/// keeps it behind.
const SLOWED_MS: u64 = 20;

/// A moment of the node.
#[derive(Clone, Copy)]
pub(crate) struct Moment {
    pub(crate) now: Timestamp,
    pub(crate) load: Load,
    /// Whether it has a small request that is not answered.
    pub(crate) small_waits: bool,
}

/// What waits in front of a node, and when it may go.
pub(crate) struct Traffic<T> {
    line: Line<T>,
    portion: Portion,
    courtesy: Courtesy,
    lights: Arc<Lights>,
    is_small_first: bool,
    /// Whether answers wait for the disk.
    is_synced: bool,
    processors: u64,
    /// Bytes that were let in for the next write.
    taken_bytes: u64,
    /// And since a write last ended.
    unpaid_bytes: u64,
    taken_at: Timestamp,
    /// The write under way has ended, and the next one takes a portion along.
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

    /// Something comes from a connection. Returns it if it need not wait for [`Self::next`].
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

    /// What may go to the node now.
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

    /// Until when no large request goes, unless things change.
    fn pause(&self, now: Timestamp, load: Load) -> Option<Timestamp> {
        // Alone, and promised the page cache only, a writer may have all of that.
        let minds_disk = self.is_synced || self.courtesy.expects_small(now);
        let slowed_until = self.taken_at.after_ms(SLOWED_MS);
        let is_slowed = load.is_crowded || (minds_disk && self.lights.is_behind());
        // No input tells when the disk has caught up.
        self.courtesy.pause(now).or((is_slowed && now < slowed_until).then(|| now.after_ms(1)))
    }

    /// Whether a large request goes along with the next write.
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

    /// All that waits of one connection, or of every one, whatever the load.
    pub(crate) fn release(&mut self, conn: Option<ConnId>) -> Vec<T> {
        self.line.take(conn)
    }

    /// When [`Self::next`] is to be asked, if no input comes before.
    pub(crate) const fn next_timeout(&self) -> Option<Timestamp> {
        self.look_at
    }

    /// The node writes so many bytes for its turns.
    pub(crate) fn writes(&mut self, now: Timestamp, bytes: u64) {
        self.portion.writes(now, bytes);
    }

    /// A write of the journal has ended, and the node is about to learn of it.
    pub(crate) fn written(&mut self, now: Timestamp, small_waits: bool) {
        // Many small requests make a large write too, for which the large ones owe nothing.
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

    /// The next write has all that goes along.
    pub(crate) const fn departed(&mut self) {
        (self.is_boarding, self.taken_bytes) = (false, 0);
    }

    /// Tells the disk what is wanted of it.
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
