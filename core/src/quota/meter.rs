//! Quota usage and throttle times, following Kafka's `Rate` (sliding windows) and `TokenBucket`.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::sync::Arc;

use super::QuotaKey;

/// The key under which quota usage is tracked. Clients with the same key share a quota.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Payer {
    /// The user, or `None` if the quota is shared by all users.
    pub user: Option<Arc<str>>,
    /// The client id, or `None` if the quota is shared by all client ids.
    pub client_id: Option<Arc<str>>,
}

/// The sliding windows over which a rate is measured.
#[derive(Clone, Copy, Debug)]
pub struct Window {
    /// `quota.window.num`.
    pub count: u32,
    /// `quota.window.size.seconds`, in ms.
    pub each_ms: u64,
}

/// The quota usage of all clients.
#[derive(Clone, Debug, Default)]
pub struct Meters {
    rates: BTreeMap<(QuotaKey, Payer), Rate>,
    buckets: BTreeMap<Payer, Bucket>,
    /// The next times at which idle rates and idle token buckets are pruned, respectively.
    prune_ms: (u64, u64),
}

/// The start time and recorded sum of each window, oldest first.
#[derive(Clone, Debug, Default)]
struct Rate {
    windows: VecDeque<(u64, f64)>,
}

#[derive(Clone, Copy, Debug)]
struct Bucket {
    tokens: f64,
    filled_ms: u64,
    /// The time at which the bucket is full again and can be pruned.
    full_ms: u64,
}

impl Meters {
    /// Creates meters with no recorded usage.
    #[must_use]
    pub const fn new() -> Self {
        Self { rates: BTreeMap::new(), buckets: BTreeMap::new(), prune_ms: (0, 0) }
    }

    /// Returns whether no usage is recorded for this key in any current window.
    #[must_use]
    pub fn is_unused(&self, key: QuotaKey, payer: &Payer, window: Window, now_ms: u64) -> bool {
        let whole_ms = window.each_ms * u64::from(window.count);
        let counts = |(began_ms, sum): &(u64, f64)| *sum > 0.0 && began_ms + whole_ms > now_ms;
        let rate = self.rates.get(&(key, payer.clone()));
        rate.is_none_or(|rate| !rate.windows.iter().any(counts))
    }

    /// Records `amount` and returns the throttle time in ms that brings the rate back to the limit,
    /// or 0 if the limit is not exceeded.
    pub fn charge(
        &mut self,
        (key, payer): (QuotaKey, Payer),
        amount: f64,
        limit: f64,
        window: Window,
        now_ms: u64,
    ) -> u64 {
        let whole_ms = window.each_ms * u64::from(window.count);
        if is_due(&mut self.prune_ms.0, whole_ms, now_ms) {
            self.rates.retain(|_, rate| {
                rate.windows.back().is_some_and(|(began_ms, _)| began_ms + whole_ms > now_ms)
            });
        }
        let rate = self.rates.entry((key, payer)).or_default();
        while rate.windows.front().is_some_and(|(began_ms, _)| began_ms + whole_ms <= now_ms) {
            rate.windows.pop_front();
        }
        match rate.windows.back_mut() {
            Some((began_ms, sum)) if *began_ms + window.each_ms > now_ms => *sum += amount,
            _ => rate.windows.push_back((now_ms, amount)),
        }
        let began_ms = rate.windows.front().map_or(now_ms, |(began_ms, _)| *began_ms);
        // Measure over at least all windows but one, so that an initial burst does not count as a
        // high rate.
        let least_ms = window.each_ms * u64::from(window.count - 1);
        let over_ms = (now_ms - began_ms).max(least_ms).max(1) as f64;
        let sum: f64 = rate.windows.iter().map(|(_, sum)| sum).sum();
        let per_second = sum * 1_000.0 / over_ms;
        if per_second <= limit { 0 } else { rounded((per_second - limit) / limit * over_ms) }
    }

    /// Reverts the latest charge, for an amount that was not used after all.
    pub fn refund(&mut self, key: QuotaKey, payer: &Payer, amount: f64) {
        let rate = self.rates.get_mut(&(key, payer.clone()));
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
        payer: Payer,
        tokens: f64,
        (limit, is_strict): (f64, bool),
        window: Window,
        now_ms: u64,
    ) -> Result<(), u64> {
        let burst = limit * (window.each_ms * u64::from(window.count)) as f64 / 1_000.0;
        if is_due(&mut self.prune_ms.1, window.each_ms * u64::from(window.count), now_ms) {
            self.buckets.retain(|_, bucket| bucket.full_ms > now_ms);
        }
        let bucket = self.buckets.entry(payer).or_insert(Bucket {
            tokens: burst,
            filled_ms: now_ms,
            full_ms: now_ms,
        });
        let filled = (now_ms - bucket.filled_ms) as f64 / 1_000.0 * limit;
        bucket.tokens = (bucket.tokens + filled).min(burst);
        bucket.filled_ms = now_ms;
        let owed = -bucket.tokens;
        if owed <= 0.0 || !is_strict {
            bucket.tokens -= tokens;
        }
        bucket.full_ms = now_ms + rounded((burst - bucket.tokens) / limit * 1_000.0);
        if owed > 0.0 { Err(rounded(owed / limit * 1_000.0).max(1)) } else { Ok(()) }
    }
}

/// Returns whether idle entries should be pruned now. Pruning scans every entry, so it runs once
/// per full set of windows.
fn is_due(next_ms: &mut u64, whole_ms: u64, now_ms: u64) -> bool {
    let is_due = now_ms >= *next_ms;
    if is_due {
        *next_ms = now_ms + whole_ms;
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

    const WINDOW: Window = Window { count: 11, each_ms: 1_000 };

    fn bob() -> Payer {
        Payer { user: Some(Arc::from("bob")), client_id: None }
    }

    #[test]
    fn client_over_quota_is_throttled_until_rate_drops() {
        let mut meters = Meters::new();
        let mut charge = |amount, now_ms| {
            meters.charge((QuotaKey::ProducerByteRate, bob()), amount, 100.0, WINDOW, now_ms)
        };
        assert_eq!(charge(1_000.0, 0), 0, "ten seconds of quota");
        assert_eq!(charge(500.0, 0), 5_000, "50/s over a limit of 100/s for ten seconds");
        assert_eq!(charge(0.0, 11_000), 0, "usage older than the windows has expired");
    }

    #[test]
    fn refunded_usage_does_not_count_against_quota() {
        let mut meters = Meters::new();
        let key = QuotaKey::ConsumerByteRate;
        assert!(meters.charge((key, bob()), 5_000.0, 100.0, WINDOW, 0) > 0);
        meters.refund(key, &bob(), 5_000.0);
        assert_eq!(meters.charge((key, bob()), 1.0, 100.0, WINDOW, 0), 0);
    }

    #[test]
    fn short_mutation_window_does_not_prune_byte_rates() {
        let mut meters = Meters::new();
        let key = QuotaKey::ProducerByteRate;
        assert_eq!(meters.charge((key, bob()), 1_000.0, 100.0, WINDOW, 0), 0);
        let short = Window { count: 1, each_ms: 1_000 };
        assert_eq!(meters.take(bob(), 1.0, (1.0, true), short, 5_000), Ok(()));
        assert_eq!(meters.charge((key, bob()), 500.0, 100.0, WINDOW, 5_000), 5_000);
    }

    #[test]
    fn token_bucket_allows_one_overdraft_and_refills_over_time() {
        let mut meters = Meters::new();
        let mut take = |tokens, now_ms| meters.take(bob(), tokens, (0.5, true), WINDOW, now_ms);
        assert_eq!(take(5.0, 0), Ok(()), "of 5.5");
        assert_eq!(take(5.0, 0), Ok(()), "0.5 tokens were left");
        assert_eq!(take(1.0, 0), Err(9_000), "the balance is -4.5");
        assert_eq!(take(1.0, 8_000), Err(1_000));
        assert_eq!(take(1.0, 9_000), Ok(()));
    }
}
