//! A semaphore whose limit can change while permits are held.

use std::sync::Arc;

use tokio::sync::watch;

/// A resizable set of connection slots.
#[derive(Debug)]
pub(crate) struct Limit(watch::Sender<Taken>);

#[derive(Clone, Copy, Debug)]
struct Taken {
    taken: usize,
    max: usize,
}

impl Taken {
    const fn has_room(&self) -> bool {
        self.taken < self.max
    }
}

/// One slot. Dropping it frees the slot.
#[derive(Debug)]
pub(crate) struct Permit(Arc<Limit>);

impl Limit {
    pub(super) fn new(max: usize) -> Arc<Self> {
        Arc::new(Self(watch::Sender::new(Taken { taken: 0, max })))
    }

    /// Changes the limit. Existing permits stay valid.
    pub(super) fn set(&self, max: usize) {
        self.0.send_modify(|places| places.max = max);
    }

    pub(super) fn is_full(&self) -> bool {
        !self.0.borrow().has_room()
    }

    /// Waits for a free slot. Cancel safe.
    pub(super) async fn take(self: &Arc<Self>) -> Permit {
        let mut places = self.0.subscribe();
        loop {
            // This cannot fail, because `self` owns the sender.
            let _ = places.wait_for(Taken::has_room).await;
            let mut is_taken = false;
            self.0.send_if_modified(|places| {
                is_taken = places.has_room();
                places.taken += usize::from(is_taken);
                is_taken
            });
            if is_taken {
                return Permit(Arc::clone(self));
            }
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.0.send_modify(|places| places.taken -= 1);
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;

    const SOON: Duration = Duration::from_millis(20);

    #[tokio::test]
    async fn lower_limit_blocks_new_permits_and_higher_limit_wakes_waiters() {
        let limit = Limit::new(2);
        let (first, second) = (limit.take().await, limit.take().await);
        limit.set(1);
        drop(first);
        assert!(timeout(SOON, limit.take()).await.is_err(), "the only slot is in use");
        let waiting = tokio::spawn({
            let limit = Arc::clone(&limit);
            async move { drop(limit.take().await) }
        });
        limit.set(2);
        timeout(SOON * 50, waiting)
            .await
            .expect("a slot is free now")
            .expect("the task does not panic");
        drop(second);
        assert!(!limit.is_full());
    }
}
