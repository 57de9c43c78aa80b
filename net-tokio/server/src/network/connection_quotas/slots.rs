//! A semaphore whose limit can change while permits are held.

use std::sync::Arc;

use tokio::sync::watch;

/// A resizable set of connection slots.
#[derive(Debug)]
pub(crate) struct SlotLimit(watch::Sender<SlotUsage>);

#[derive(Clone, Copy, Debug)]
struct SlotUsage {
    used: usize,
    max: usize,
}

impl SlotUsage {
    const fn has_capacity(&self) -> bool {
        self.used < self.max
    }
}

/// One slot. Dropping it frees the slot.
#[derive(Debug)]
pub(crate) struct SlotPermit(Arc<SlotLimit>);

impl SlotLimit {
    pub(super) fn new(max: usize) -> Arc<Self> {
        Arc::new(Self(watch::Sender::new(SlotUsage { used: 0, max })))
    }

    /// Changes the limit. Existing permits stay valid.
    pub(super) fn set(&self, max: usize) {
        self.0.send_modify(|slots| slots.max = max);
    }

    pub(super) fn is_full(&self) -> bool {
        !self.0.borrow().has_capacity()
    }

    /// Waits for a free slot. Cancel safe.
    pub(super) async fn acquire(self: &Arc<Self>) -> SlotPermit {
        let mut slots = self.0.subscribe();
        loop {
            // This cannot fail, because `self` owns the sender.
            let _ = slots.wait_for(SlotUsage::has_capacity).await;
            let mut acquired = false;
            self.0.send_if_modified(|slots| {
                acquired = slots.has_capacity();
                slots.used += usize::from(acquired);
                acquired
            });
            if acquired {
                return SlotPermit(Arc::clone(self));
            }
        }
    }
}

impl Drop for SlotPermit {
    fn drop(&mut self) {
        self.0.0.send_modify(|slots| slots.used -= 1);
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;

    const SHORT_TIMEOUT: Duration = Duration::from_millis(20);

    #[tokio::test]
    async fn lower_limit_blocks_new_permits_and_higher_limit_wakes_waiters() {
        let limit = SlotLimit::new(2);
        let first = limit.acquire().await;
        let second = limit.acquire().await;
        limit.set(1);
        drop(first);
        assert!(timeout(SHORT_TIMEOUT, limit.acquire()).await.is_err(), "the only slot is in use");
        let waiting = tokio::spawn({
            let limit = Arc::clone(&limit);
            async move { drop(limit.acquire().await) }
        });
        limit.set(2);
        timeout(SHORT_TIMEOUT * 50, waiting)
            .await
            .expect("a slot is free now")
            .expect("the task does not panic");
        drop(second);
        assert!(!limit.is_full());
    }
}
