//! Quota usage and throttle times, following Kafka's `WindowedRate` (sliding windows) and `TokenBucket`.

use alloc::collections::VecDeque;
use alloc::sync::Arc;

use verdict_collections::ChunkMap;

use super::QuotaKey;

/// The key under which quota usage is tracked. Clients with the same key share a quota.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QuotaEntityKey {
    /// The user, or `None` if the quota is shared by all users.
    pub user: Option<Arc<str>>,
    /// The client id, or `None` if the quota is shared by all client ids.
    pub client_id: Option<Arc<str>>,
}

/// The sliding windows over which a rate is measured.
#[derive(Clone, Copy, Debug)]
pub struct QuotaWindow {
    /// `quota.window.num`.
    pub count: u32,
    /// `quota.window.size.seconds`, in ms.
    pub each_ms: u64,
}

/// The quota usage of all clients.
#[derive(Clone, Debug, Default)]
pub struct QuotaMeters {
    rates: ChunkMap<(QuotaKey, QuotaEntityKey), WindowedRate>,
    buckets: ChunkMap<QuotaEntityKey, TokenBucket>,
    /// The next times at which idle rates and idle token buckets are pruned, respectively.
    prune_ms: (u64, u64),
}

/// The start time and recorded sum of each window, oldest first.
#[derive(Clone, Debug, Default)]
struct WindowedRate {
    windows: VecDeque<(u64, f64)>,
}

#[derive(Clone, Copy, Debug)]
struct TokenBucket {
    tokens: f64,
    filled_ms: u64,
    /// The time at which the bucket is full again and can be pruned.
    full_ms: u64,
}

impl QuotaMeters {
    /// Creates meters with no recorded usage.
    #[must_use]
    pub const fn new() -> Self {
        Self { rates: ChunkMap::new(), buckets: ChunkMap::new(), prune_ms: (0, 0) }
    }

    /// Returns whether no usage is recorded for this key in any current window.
    #[must_use]
    pub fn is_unused(
        &self,
        key: QuotaKey,
        entity_key: &QuotaEntityKey,
        window: QuotaWindow,
        now_ms: u64,
    ) -> bool {
        let span_ms = window.each_ms * u64::from(window.count);
        let counts = |(start_ms, sum): &(u64, f64)| *sum > 0.0 && start_ms + span_ms > now_ms;
        let rate = self.rates.get(&(key, entity_key.clone()));
        rate.is_none_or(|rate| !rate.windows.iter().any(counts))
    }

    /// Records `amount` and returns the throttle time in ms that brings the rate back to the limit,
    /// or 0 if the limit is not exceeded.
    pub fn charge(
        &mut self,
        (key, entity_key): (QuotaKey, QuotaEntityKey),
        amount: f64,
        limit: f64,
        window: QuotaWindow,
        now_ms: u64,
    ) -> u64 {
        let span_ms = window.each_ms * u64::from(window.count);
        if is_prune_due(&mut self.prune_ms.0, span_ms, now_ms) {
            self.rates.retain(|_, rate| {
                rate.windows.back().is_some_and(|(start_ms, _)| start_ms + span_ms > now_ms)
            });
        }
        let rate = self.rates.entry((key, entity_key)).or_default();
        while rate.windows.front().is_some_and(|(start_ms, _)| start_ms + span_ms <= now_ms) {
            rate.windows.pop_front();
        }
        match rate.windows.back_mut() {
            Some((start_ms, sum)) if *start_ms + window.each_ms > now_ms => *sum += amount,
            _ => rate.windows.push_back((now_ms, amount)),
        }
        let start_ms = rate.windows.front().map_or(now_ms, |(start_ms, _)| *start_ms);
        // Measure over at least all windows but one, so that an initial burst does not count as a
        // high rate.
        let min_elapsed_ms = window.each_ms * u64::from(window.count - 1);
        let elapsed_ms = (now_ms - start_ms).max(min_elapsed_ms).max(1) as f64;
        let sum: f64 = rate.windows.iter().map(|(_, sum)| sum).sum();
        let per_second = sum * 1_000.0 / elapsed_ms;
        if per_second <= limit { 0 } else { rounded((per_second - limit) / limit * elapsed_ms) }
    }

    /// Reverts the latest charge, for an amount that was not used after all.
    pub fn refund(&mut self, key: QuotaKey, entity_key: &QuotaEntityKey, amount: f64) {
        let rate = self.rates.get_mut(&(key, entity_key.clone()));
        if let Some((_, sum)) = rate.and_then(|rate| rate.windows.back_mut()) {
            *sum -= amount;
        }
    }

    /// Takes tokens from a bucket whose capacity is the limit over all windows. The balance may go
    /// negative.
    ///
    /// # Errors
    /// If the balance was already negative, returns the time in ms until it reaches zero. A strict
    /// quota takes no tokens in that case.
    pub fn take(
        &mut self,
        entity_key: QuotaEntityKey,
        tokens: f64,
        (limit, is_strict): (f64, bool),
        window: QuotaWindow,
        now_ms: u64,
    ) -> Result<(), u64> {
        let burst = limit * (window.each_ms * u64::from(window.count)) as f64 / 1_000.0;
        if is_prune_due(&mut self.prune_ms.1, window.each_ms * u64::from(window.count), now_ms) {
            self.buckets.retain(|_, bucket| bucket.full_ms > now_ms);
        }
        let bucket = self.buckets.entry(entity_key).or_insert(TokenBucket {
            tokens: burst,
            filled_ms: now_ms,
            full_ms: now_ms,
        });
        let filled = (now_ms - bucket.filled_ms) as f64 / 1_000.0 * limit;
        bucket.tokens = (bucket.tokens + filled).min(burst);
        bucket.filled_ms = now_ms;
        let deficit = -bucket.tokens;
        if deficit <= 0.0 || !is_strict {
            bucket.tokens -= tokens;
        }
        bucket.full_ms = now_ms + rounded((burst - bucket.tokens) / limit * 1_000.0);
        if deficit > 0.0 { Err(rounded(deficit / limit * 1_000.0).max(1)) } else { Ok(()) }
    }
}

/// Returns whether idle entries should be pruned now. Pruning scans every entry, so it runs once
/// per full set of windows.
fn is_prune_due(next_ms: &mut u64, span_ms: u64, now_ms: u64) -> bool {
    let is_due = now_ms >= *next_ms;
    if is_due {
        *next_ms = now_ms + span_ms;
    }
    is_due
}

/// Rounds to whole ms and caps the result at one day.
fn rounded(ms: f64) -> u64 {
    (ms + 0.5).min(86_400_000.0) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: QuotaWindow = QuotaWindow { count: 11, each_ms: 1_000 };

    fn bob() -> QuotaEntityKey {
        QuotaEntityKey { user: Some(Arc::from("bob")), client_id: None }
    }

    #[test]
    fn client_over_quota_is_throttled_until_rate_drops() {
        let mut meters = QuotaMeters::new();
        let mut charge = |amount, now_ms| {
            meters.charge((QuotaKey::ProducerByteRate, bob()), amount, 100.0, WINDOW, now_ms)
        };
        assert_eq!(charge(1_000.0, 0), 0, "ten seconds of quota");
        assert_eq!(charge(500.0, 0), 5_000, "50/s over a limit of 100/s for ten seconds");
        assert_eq!(charge(0.0, 11_000), 0, "usage older than the windows has expired");
    }

    #[test]
    fn refunded_usage_does_not_count_against_quota() {
        let mut meters = QuotaMeters::new();
        let key = QuotaKey::ConsumerByteRate;
        assert!(meters.charge((key, bob()), 5_000.0, 100.0, WINDOW, 0) > 0);
        meters.refund(key, &bob(), 5_000.0);
        assert_eq!(meters.charge((key, bob()), 1.0, 100.0, WINDOW, 0), 0);
    }

    #[test]
    fn short_mutation_window_does_not_prune_byte_rates() {
        let mut meters = QuotaMeters::new();
        let key = QuotaKey::ProducerByteRate;
        assert_eq!(meters.charge((key, bob()), 1_000.0, 100.0, WINDOW, 0), 0);
        let short = QuotaWindow { count: 1, each_ms: 1_000 };
        assert_eq!(meters.take(bob(), 1.0, (1.0, true), short, 5_000), Ok(()));
        assert_eq!(meters.charge((key, bob()), 500.0, 100.0, WINDOW, 5_000), 5_000);
    }

    #[test]
    fn token_bucket_allows_one_overdraft_and_refills_over_time() {
        let mut meters = QuotaMeters::new();
        let mut take = |tokens, now_ms| meters.take(bob(), tokens, (0.5, true), WINDOW, now_ms);
        assert_eq!(take(5.0, 0), Ok(()), "of 5.5");
        assert_eq!(take(5.0, 0), Ok(()), "0.5 tokens were left");
        assert_eq!(take(1.0, 0), Err(9_000), "the balance is -4.5");
        assert_eq!(take(1.0, 8_000), Err(1_000));
        assert_eq!(take(1.0, 9_000), Ok(()));
    }
}
