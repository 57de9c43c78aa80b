//! Limits the bytes in flight across all connections.
//!
//! A reservation grows with the bytes that have arrived, so a length prefix alone reserves no
//! memory. If several connections hold partial reservations and need more than is free, one of them
//! may exceed the limit. It then completes and releases the memory that the others wait for. A
//! reservation that is larger than the pool always waits to be that one. Usage never exceeds the pool
//! size plus the largest single reservation.

use crate::metrics::overload::SharedResource;
use std::sync::Arc;

use tokio::sync::{Semaphore, SemaphorePermit};

/// A limit on the bytes in flight.
pub(crate) struct MemoryPool {
    bytes: Semaphore,
    /// Allows one reservation at a time to exceed the limit.
    overdraft: Semaphore,
    /// Lets one empty reservation at a time wait for `bytes`. A request that has some memory would otherwise
    /// wait for the rest behind all new ones, which can only start when it has finished.
    admission: Semaphore,
    total: usize,
    resource: Arc<SharedResource>,
}

impl MemoryPool {
    /// Creates a pool of `total` bytes, with a minimum of one.
    pub(crate) fn new(total: usize, resource: Arc<SharedResource>) -> Self {
        let total = total.clamp(1, Semaphore::MAX_PERMITS);
        let bytes = Semaphore::new(total);
        let overdraft = Semaphore::new(1);
        Self { bytes, overdraft, admission: Semaphore::new(1), total, resource }
    }

    /// Returns whether a reservation is waiting for memory.
    pub(crate) fn has_waiters(&self) -> bool {
        self.resource.has_waiters()
    }

    /// Returns an empty reservation.
    pub(crate) fn empty_reservation(&self) -> MemoryReservation<'_> {
        MemoryReservation { pool: self, bytes: None, overdraft: None }
    }
}

/// The memory reserved for one request or response. Dropping it releases the memory.
pub(crate) struct MemoryReservation<'b> {
    pool: &'b MemoryPool,
    bytes: Option<SemaphorePermit<'b>>,
    overdraft: Option<SemaphorePermit<'b>>,
}

impl<'b> MemoryReservation<'b> {
    /// Returns whether the reservation has no memory.
    pub(crate) const fn is_empty(&self) -> bool {
        self.bytes.is_none() && self.overdraft.is_none()
    }

    /// Waits until the reservation covers `bytes`. Cancel safe.
    pub(crate) async fn grow_to(&mut self, bytes: usize) {
        let have = self.bytes.as_ref().map_or(0, SemaphorePermit::num_permits);
        let more = bytes.saturating_sub(have);
        if more == 0 || self.overdraft.is_some() {
            return;
        }
        let fits = bytes <= self.pool.total;
        let more = u32::try_from(more).unwrap_or(u32::MAX);
        if fits && let Ok(reserved) = self.pool.bytes.try_acquire_many(more) {
            return self.add(reserved);
        }
        if !fits && let Ok(beyond) = self.pool.overdraft.try_acquire() {
            return self.overdraw(beyond);
        }
        let _waiter = self.pool.resource.wait();
        let _admitted =
            if have == 0 && fits { Some(self.pool.admission.acquire().await) } else { None };
        tokio::select! {
            biased;
            drawn = self.pool.bytes.acquire_many(more), if fits => {
                self.add(drawn.expect("the semaphore is never closed"));
            }
            beyond = self.pool.overdraft.acquire() => {
                self.overdraw(beyond.expect("the semaphore is never closed"));
            }
        }
    }

    /// Releases what exceeds `bytes`. A reservation beyond the limit stays so if the pool has no room for them.
    pub(crate) fn shrink_to(&mut self, bytes: usize) {
        if bytes == 0 {
            self.bytes = None;
            self.overdraft = None;
        } else if let Some(reserved) = &mut self.bytes {
            drop(reserved.split(reserved.num_permits().saturating_sub(bytes)));
        } else if self.overdraft.is_some()
            && let Ok(bytes) = u32::try_from(bytes)
            && let Ok(reserved) = self.pool.bytes.try_acquire_many(bytes)
        {
            self.bytes = Some(reserved);
            self.overdraft = None;
        }
    }

    fn overdraw(&mut self, beyond: SemaphorePermit<'b>) {
        self.overdraft = Some(beyond);
        self.bytes = None;
    }

    fn add(&mut self, reserved: SemaphorePermit<'b>) {
        match &mut self.bytes {
            Some(bytes) => bytes.merge(reserved),
            none => *none = Some(reserved),
        }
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
        let pool = MemoryPool::new(10, SharedResource::new("", ""));
        let mut one = pool.empty_reservation();
        let mut two = pool.empty_reservation();
        let mut three = pool.empty_reservation();
        assert!(is_ready(one.grow_to(10)));
        assert!(!pool.has_waiters(), "no reservation is waiting");
        assert!(is_ready(two.grow_to(1)), "one reservation may exceed the limit");
        assert!(!pool.has_waiters());
        {
            let mut waiter = pin!(three.grow_to(1));
            assert!(!poll(waiter.as_mut()));
            assert!(pool.has_waiters());
        }
        assert!(!pool.has_waiters(), "the waiting reservation was cancelled");
        assert!(pool.resource.is_overloaded());
        drop(one);
        assert!(is_ready(three.grow_to(10)));
    }

    #[test]
    fn one_reservation_exceeds_the_limit_to_avoid_deadlock() {
        let pool = MemoryPool::new(10, SharedResource::new("", ""));
        let mut all =
            [pool.empty_reservation(), pool.empty_reservation(), pool.empty_reservation()];
        for reserved in &mut all[..2] {
            assert!(is_ready(reserved.grow_to(5)));
        }
        let [one, two, three] = &mut all;
        assert!(is_ready(one.grow_to(8)), "the first reservation exceeds the limit");
        assert!(is_ready(one.grow_to(1_000)), "the first reservation can keep growing");
        assert!(is_ready(two.grow_to(8)), "the first reservation has left the pool");
        assert!(!is_ready(three.grow_to(3)));
        *one = pool.empty_reservation();
        assert!(is_ready(three.grow_to(3)));
    }

    #[test]
    fn only_one_reservation_is_larger_than_the_pool() {
        let pool = MemoryPool::new(10, SharedResource::new("", ""));
        let mut one = pool.empty_reservation();
        let mut two = pool.empty_reservation();
        assert!(is_ready(one.grow_to(100)));
        assert!(!is_ready(two.grow_to(100)));
        one.shrink_to(10);
        assert!(is_ready(two.grow_to(100)));
    }

    #[test]
    fn reservation_grows_before_most_new_ones_start() {
        let pool = MemoryPool::new(100, SharedResource::new("", ""));
        let [mut beyond, mut done, mut started] = [(); 3].map(|()| pool.empty_reservation());
        assert!(is_ready(beyond.grow_to(200)));
        assert!(is_ready(done.grow_to(50)) && is_ready(started.grow_to(50)));
        let [mut first, mut second] = [(); 2].map(|()| pool.empty_reservation());
        let mut first = pin!(first.grow_to(40));
        let mut second = pin!(second.grow_to(40));
        let mut growth = pin!(started.grow_to(60));
        assert!(!poll(first.as_mut()) && !poll(second.as_mut()) && !poll(growth.as_mut()));
        drop(done);
        assert!(poll(growth));
    }
}
