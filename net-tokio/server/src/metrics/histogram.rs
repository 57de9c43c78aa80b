//! A lock-free latency histogram.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// The number of buckets per power of two. Quantiles are bucket upper bounds, so they are at most
/// 25% too high.
const SUB_BUCKETS: usize = 4;
/// The buckets cover one microsecond to more than an hour.
const BUCKETS: usize = 32 * SUB_BUCKETS;

/// The reported quantiles and their labels. Kafka's histograms report them too.
pub(crate) const QUANTILES: [(f64, &str); 5] =
    [(0.5, "0.50"), (0.75, "0.75"), (0.95, "0.95"), (0.99, "0.99"), (0.999, "0.999")];

/// A histogram of durations.
pub(crate) struct Histogram {
    total_us: AtomicU64,
    /// The number of samples in each bucket.
    buckets: [AtomicU64; BUCKETS],
}

/// The count, sum and quantiles of a histogram.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct HistogramSummary {
    pub(crate) count: u64,
    pub(crate) total_ms: f64,
    /// The upper bound of each of the [`QUANTILES`], in ms.
    pub(crate) quantiles_ms: [f64; QUANTILES.len()],
}

impl Default for Histogram {
    fn default() -> Self {
        Self { total_us: AtomicU64::new(0), buckets: [const { AtomicU64::new(0) }; BUCKETS] }
    }
}

impl Histogram {
    /// Records a duration.
    pub(crate) fn add(&self, duration: Duration) {
        let us = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        self.total_us.fetch_add(us, Relaxed);
        self.buckets[bucket(us)].fetch_add(1, Relaxed);
    }

    /// Returns a summary of all samples.
    pub(crate) fn summary(&self) -> HistogramSummary {
        let counts: Vec<u64> = self.buckets.iter().map(|count| count.load(Relaxed)).collect();
        let count: u64 = counts.iter().sum();
        let quantiles_ms = QUANTILES.map(|(quantile, _)| {
            let rank = (count as f64 * quantile).ceil() as u64;
            let mut cumulative = 0;
            let reaches_rank = |in_bucket: &u64| {
                cumulative += in_bucket;
                cumulative >= rank
            };
            let at = counts.iter().position(reaches_rank).filter(|_| count > 0);
            at.map_or(0.0, |at| upper_bound_us(at) / 1_000.0)
        });
        let total_ms = self.total_us.load(Relaxed) as f64 / 1_000.0;
        HistogramSummary { count, total_ms, quantiles_ms }
    }
}

/// Returns the bucket for a duration, from its highest set bit and the next two bits.
fn bucket(us: u64) -> usize {
    let us = us.max(1);
    let doublings = us.ilog2() as usize;
    let part =
        if doublings >= 2 { (us >> (doublings - 2)) & 3 } else { (us << (2 - doublings)) & 3 };
    (doublings * SUB_BUCKETS + part as usize).min(BUCKETS - 1)
}

/// Returns the upper bound of a bucket, in microseconds.
fn upper_bound_us(bucket: usize) -> f64 {
    let doublings = bucket / SUB_BUCKETS;
    let part = bucket % SUB_BUCKETS;
    2_f64.powi(i32::try_from(doublings).unwrap_or(i32::MAX))
        * (1.0 + (part + 1) as f64 / SUB_BUCKETS as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantile_error_is_at_most_one_bucket() {
        let times = Histogram::default();
        assert_eq!(
            times.summary(),
            HistogramSummary { count: 0, total_ms: 0.0, quantiles_ms: [0.0; 5] }
        );
        for us in 1..=10_000 {
            times.add(Duration::from_micros(us));
        }
        let summary = times.summary();
        assert_eq!((summary.count, summary.total_ms), (10_000, 50_005.0));
        for ((quantile, _), ms) in QUANTILES.into_iter().zip(summary.quantiles_ms) {
            let exact = quantile * 10.0;
            assert!((exact..exact * 1.26).contains(&ms), "{quantile}: {ms} ms");
        }
    }
}
