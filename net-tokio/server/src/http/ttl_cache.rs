//! Answers that are shared. Whoever asks gets one that is not older than a second, and the node is
//! asked once a second at most, however many ask and whether they wait for the answer or not.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::Instant;

/// How long an answer is good.
const KEPT_FOR: Duration = Duration::from_secs(1);

/// The way to an answer.
#[derive(Clone)]
pub(super) struct Kept<T> {
    wanted: Arc<Notify>,
    /// The last answer, and when it came.
    known: watch::Receiver<Option<(Instant, T)>>,
}

impl<T: Clone + Send + Sync + 'static> Kept<T> {
    /// Gets answers this way, from when one is wanted first.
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
                // One that panics is not answered; the next who asks tries again.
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

    /// An answer, now or when there is one.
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
    fn a_look_that_panics_is_not_the_last() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
        runtime.expect("a runtime").block_on(async {
            let mut asked = 0;
            let kept = Kept::new(move || {
                asked += 1;
                let number = asked;
                async move {
                    assert!(number > 1, "the first goes wrong");
                    number
                }
            });
            let first = tokio::time::timeout(Duration::from_millis(100), kept.get());
            assert!(first.await.is_err());
            assert_eq!(kept.get().await, Some(2));
        });
    }

    #[test]
    fn many_who_ask_cost_one_answer_a_second() {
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
                // Those who do not wait for their answer count as well.
                let impatient = tokio::time::timeout(Duration::from_millis(1), kept.get());
                impatient.await.unwrap_or_default();
                let (one, other) = tokio::join!(kept.get(), kept.get());
                assert!(one.is_some() && other.is_some());
            }
            let (times, most) = (asked.load(Relaxed), began.elapsed().as_secs() + 1);
            assert!(times >= 2 && u64::from(times) <= most, "{times}, and {most} at most");
        });
    }
}
