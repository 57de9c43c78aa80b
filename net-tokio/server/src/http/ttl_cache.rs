//! A cache for one value with a TTL of one second. The value is loaded at most once per second,
//! regardless of the number of callers and of whether they wait for the result.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::Instant;

/// The time for which a value is valid.
const KEPT_FOR: Duration = Duration::from_secs(1);

/// A handle to a cached value that is loaded on demand.
#[derive(Clone)]
pub(super) struct Kept<T> {
    wanted: Arc<Notify>,
    /// The latest value and the time at which it was loaded.
    known: watch::Receiver<Option<(Instant, T)>>,
}

impl<T: Clone + Send + Sync + 'static> Kept<T> {
    /// Creates a cache that calls `load` on demand.
    pub(super) fn new<A>(mut ask: impl FnMut() -> A + Send + 'static) -> Self
    where
        A: Future<Output = T> + Send + 'static,
    {
        let wanted = Arc::new(Notify::new());
        let (sender, known) = watch::channel(None);
        let is_wanted = Arc::clone(&wanted);
        tokio::spawn(async move {
            loop {
                is_wanted.notified().await;
                // If the load panics, no value is published and the next `get` tries again.
                if let Ok(answer) = tokio::spawn(ask()).await
                    && sender.send(Some((Instant::now(), answer))).is_err()
                {
                    return;
                }
                tokio::time::sleep(KEPT_FOR).await;
            }
        });
        Self { wanted, known }
    }

    /// Returns the cached value, or waits for a new one if it has expired.
    pub(super) async fn get(&self) -> Option<T> {
        let mut known = self.known.clone();
        let now = Instant::now();
        let is_good = |known: &Option<(Instant, T)>| {
            known.as_ref().is_some_and(|(at, _)| *at + KEPT_FOR > now)
        };
        if !is_good(&known.borrow()) {
            self.wanted.notify_one();
        }
        let found = known.wait_for(is_good).await.ok()?;
        found.as_ref().map(|(_, answer)| answer.clone())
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
            let mut asked = 0;
            let kept = Kept::new(move || {
                asked += 1;
                let number = asked;
                async move {
                    assert!(number > 1, "the first load panics on purpose");
                    number
                }
            });
            let first = tokio::time::timeout(Duration::from_millis(100), kept.get());
            assert!(first.await.is_err());
            assert_eq!(kept.get().await, Some(2));
        });
    }

    #[test]
    fn concurrent_callers_cause_one_load_per_second() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
        runtime.expect("a runtime").block_on(async {
            let asked = Arc::new(AtomicU32::new(0));
            let counter = Arc::clone(&asked);
            let kept = Kept::new(move || {
                let number = counter.fetch_add(1, Relaxed) + 1;
                async move {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                    number
                }
            });
            let began = Instant::now();
            while began.elapsed() < KEPT_FOR * 2 {
                // Cancelled calls must not cause additional loads.
                let impatient = tokio::time::timeout(Duration::from_millis(1), kept.get());
                impatient.await.unwrap_or_default();
                let (one, other) = tokio::join!(kept.get(), kept.get());
                assert!(one.is_some() && other.is_some());
            }
            let (times, most) = (asked.load(Relaxed), began.elapsed().as_secs() + 1);
            assert!(
                times >= 2 && u64::from(times) <= most,
                "{times} loads, expected at most {most}"
            );
        });
    }
}
