//! Limits the bytes in flight across all connections.
//!
//! A reservation grows with the bytes that have arrived, so a length prefix alone reserves no
//! memory. If several connections hold partial reservations and need more than is free, one of them
//! may exceed the limit. It then completes and releases the memory that the others wait for. Usage
//! never exceeds the pool size plus the largest single reservation.

use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::{Semaphore, SemaphorePermit};

/// A limit on the bytes in flight.
pub(crate) struct Budget {
    bytes: Semaphore,
    /// Allows one reservation at a time to exceed the limit.
    beyond: Semaphore,
    total: usize,
    /// The number of reservations that are waiting for memory.
    waiting: AtomicUsize,
}

impl Budget {
    /// Creates a pool of `total` bytes, with a minimum of one.
    pub(crate) fn new(total: usize) -> Self {
        let total = total.clamp(1, Semaphore::MAX_PERMITS);
        let (bytes, beyond) = (Semaphore::new(total), Semaphore::new(1));
        Self { bytes, beyond, total, waiting: AtomicUsize::new(0) }
    }

    /// Returns whether a reservation is waiting for memory.
    pub(crate) fn is_wanted(&self) -> bool {
        self.waiting.load(Ordering::Relaxed) > 0
    }

    /// Returns an empty reservation.
    pub(crate) fn nothing(&self) -> Drawn<'_> {
        Drawn { of: self, bytes: None, beyond: None }
    }
}

/// The memory reserved for one request or response. Dropping it releases the memory.
pub(crate) struct Drawn<'b> {
    of: &'b Budget,
    bytes: Option<SemaphorePermit<'b>>,
    beyond: Option<SemaphorePermit<'b>>,
}

impl<'b> Drawn<'b> {
    /// Waits until the reservation covers `bytes`, capped at the size of the pool.
    pub(crate) async fn cover(&mut self, bytes: usize) {
        let have = self.bytes.as_ref().map_or(0, SemaphorePermit::num_permits);
        let more = bytes.min(self.of.total).saturating_sub(have);
        if more == 0 || self.beyond.is_some() {
            return;
        }
        let more = u32::try_from(more).unwrap_or(u32::MAX);
        if let Ok(drawn) = self.of.bytes.try_acquire_many(more) {
            return self.add(drawn);
        }
        let _waits = Waits::new(&self.of.waiting);
        tokio::select! {
            biased;
            drawn = self.of.bytes.acquire_many(more) => {
                self.add(drawn.expect("the semaphore is never closed"));
            }
            beyond = self.of.beyond.acquire() => {
                self.beyond = Some(beyond.expect("the semaphore is never closed"));
            }
        }
    }

    fn add(&mut self, drawn: SemaphorePermit<'b>) {
        match &mut self.bytes {
            Some(bytes) => bytes.merge(drawn),
            none => *none = Some(drawn),
        }
    }
}

/// A guard that counts a reservation as waiting.
struct Waits<'b>(&'b AtomicUsize);

impl<'b> Waits<'b> {
    fn new(waiting: &'b AtomicUsize) -> Self {
        waiting.fetch_add(1, Ordering::Relaxed);
        Self(waiting)
    }
}

impl Drop for Waits<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use std::future::Future;
    use std::pin::{Pin, pin};
    use std::task::{Context, Poll, Waker};

    use super::*;

    fn poll(future: Pin<&mut impl Future<Output = ()>>) -> bool {
        future.poll(&mut Context::from_waker(Waker::noop())) == Poll::Ready(())
    }

    fn is_ready(future: impl Future<Output = ()>) -> bool {
        poll(pin!(future))
    }

    #[test]
    fn dropped_reservation_returns_its_memory() {
        let budget = Budget::new(10);
        let (mut one, mut two, mut three) = (budget.nothing(), budget.nothing(), budget.nothing());
        assert!(is_ready(one.cover(10)));
        assert!(!budget.is_wanted(), "no reservation is waiting");
        assert!(is_ready(two.cover(1)), "one reservation may exceed the limit");
        assert!(!budget.is_wanted());
        {
            let mut waits = pin!(three.cover(1));
            assert!(!poll(waits.as_mut()));
            assert!(budget.is_wanted());
        }
        assert!(!budget.is_wanted(), "the waiting reservation was cancelled");
        drop(one);
        assert!(is_ready(three.cover(10)));
    }

    #[test]
    fn one_reservation_exceeds_the_limit_to_avoid_deadlock() {
        let budget = Budget::new(10);
        let mut all = [budget.nothing(), budget.nothing(), budget.nothing()];
        for drawn in &mut all[..2] {
            assert!(is_ready(drawn.cover(5)));
        }
        let [one, two, three] = &mut all;
        assert!(is_ready(one.cover(8)), "the first reservation exceeds the limit");
        assert!(is_ready(one.cover(1_000)), "the first reservation can keep growing");
        assert!(!is_ready(two.cover(8)));
        assert!(!is_ready(three.cover(1)));
        *one = budget.nothing();
        assert!(is_ready(two.cover(8)));
    }
}
