//! A cache for one value with a TTL of one second. The value is loaded at most once per second,
//! regardless of the number of callers and of whether they wait for the result.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::Instant;

/// The time for which a value is valid.
pub(super) const TTL: Duration = Duration::from_secs(1);

/// A handle to a cached value that is loaded on demand.
#[derive(Clone)]
pub(super) struct TtlCache<T> {
    refresh: Arc<Notify>,
    /// The latest value and the time at which it was loaded.
    latest: watch::Receiver<Option<(Instant, T)>>,
}

impl<T: Clone + Send + Sync + 'static> TtlCache<T> {
    /// Creates a cache that calls `load` on demand.
    pub(super) fn new<A>(mut load: impl FnMut() -> A + Send + 'static) -> Self
    where
        A: Future<Output = T> + Send + 'static,
    {
        let refresh = Arc::new(Notify::new());
        let (sender, latest) = watch::channel(None);
        let refresh_signal = Arc::clone(&refresh);
        tokio::spawn(async move {
            loop {
                refresh_signal.notified().await;
                // If the load panics, no value is published and the next `get` tries again.
                if let Ok(value) = tokio::spawn(load()).await
                    && sender.send(Some((Instant::now(), value))).is_err()
                {
                    return;
                }
                tokio::time::sleep(TTL).await;
            }
        });
        Self { refresh, latest }
    }

    /// Returns the cached value, or waits for a new one if it has expired.
    pub(super) async fn get(&self) -> Option<T> {
        let mut latest = self.latest.clone();
        let now = Instant::now();
        let is_fresh =
            |latest: &Option<(Instant, T)>| latest.as_ref().is_some_and(|(at, _)| *at + TTL > now);
        if !is_fresh(&latest.borrow()) {
            self.refresh.notify_one();
        }
        let found = latest.wait_for(is_fresh).await.ok()?;
        found.as_ref().map(|(_, value)| value.clone())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU32;
    use std::sync::atomic::Ordering::Relaxed;

    use super::*;

    #[test]
    fn load_is_retried_after_a_panic() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
        runtime.expect("a runtime").block_on(async {
            let mut loads = 0;
            let cache = TtlCache::new(move || {
                loads += 1;
                let number = loads;
                async move {
                    assert!(number > 1, "the first load panics on purpose");
                    number
                }
            });
            let first = tokio::time::timeout(Duration::from_millis(100), cache.get());
            assert!(first.await.is_err());
            assert_eq!(cache.get().await, Some(2));
        });
    }

    #[test]
    fn concurrent_callers_cause_one_load_per_second() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
        runtime.expect("a runtime").block_on(async {
            let loads = Arc::new(AtomicU32::new(0));
            let counter = Arc::clone(&loads);
            let cache = TtlCache::new(move || {
                let number = counter.fetch_add(1, Relaxed) + 1;
                async move {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                    number
                }
            });
            let began = Instant::now();
            while began.elapsed() < TTL * 2 {
                // Cancelled calls must not cause additional loads.
                let cancelled = tokio::time::timeout(Duration::from_millis(1), cache.get());
                cancelled.await.unwrap_or_default();
                let (one, other) = tokio::join!(cache.get(), cache.get());
                assert!(one.is_some() && other.is_some());
            }
            let (times, most) = (loads.load(Relaxed), began.elapsed().as_secs() + 1);
            assert!(
                times >= 2 && u64::from(times) <= most,
                "{times} loads, expected at most {most}"
            );
        });
    }
}
