//! Decides when a request that has no response is sent a second time, and limits how often.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use verdict_collections::ChunkMap;

/// The number of latencies that are kept for each size.
const SAMPLES_MAX: usize = 32;
/// Requests up to this size count as equally large.
const SMALL_BYTES: u64 = 256 * 1024;
/// Below this delay, a hedge would mostly react to the scheduling of the broker's own threads.
const DELAY_MS_MIN: u64 = 50;
/// The number of operations that earn one hedge.
const OPS_PER_HEDGE: u32 = 10;
const CREDIT_MAX: u32 = 10 * OPS_PER_HEDGE;
/// The credit that only an overdue request may use, so that a period of many slow requests does
/// not leave a hung one without a hedge.
const CREDIT_RESERVED: u32 = 4 * OPS_PER_HEDGE;

/// The recent latencies and the hedge budget of one class of operations.
#[derive(Clone, Debug)]
pub(super) struct HedgePolicy {
    /// The times until a response began, by the binary logarithm of the request size.
    latencies_ms: ChunkMap<u32, VecDeque<u64>>,
    credit: u32,
}

impl Default for HedgePolicy {
    fn default() -> Self {
        Self { latencies_ms: ChunkMap::new(), credit: CREDIT_MAX }
    }
}

impl HedgePolicy {
    fn size_class(request_bytes: u64) -> u32 {
        request_bytes.div_ceil(SMALL_BYTES).next_power_of_two().ilog2()
    }

    pub(super) fn record(&mut self, request_bytes: u64, latency_ms: u64) {
        let samples = self.latencies_ms.entry(Self::size_class(request_bytes)).or_default();
        if samples.len() == SAMPLES_MAX {
            samples.pop_front();
        }
        samples.push_back(latency_ms);
    }

    /// Returns twice the 75th percentile of the latency for this size. A size without samples is
    /// extrapolated from the next smaller one.
    pub(super) fn delay_ms(&self, request_bytes: u64) -> Option<u64> {
        let wanted = Self::size_class(request_bytes);
        let (found, samples) = self.latencies_ms.range(..=wanted).next_back()?;
        let mut samples: Vec<u64> = samples.iter().copied().collect();
        let rank = (samples.len() - 1) * 3 / 4;
        let latency_ms = *samples.select_nth_unstable(rank).1;
        Some(latency_ms.max(1).saturating_mul(2 << (wanted - found)).max(DELAY_MS_MIN))
    }

    /// Adds the credit for one operation.
    pub(super) fn earn(&mut self) {
        self.credit = (self.credit + 1).min(CREDIT_MAX);
    }

    /// Takes the credit for one hedge. Returns `false` if the budget is exhausted.
    pub(super) fn try_spend(&mut self, is_overdue: bool) -> bool {
        let reserved = if is_overdue { 0 } else { CREDIT_RESERVED };
        let is_available = self.credit >= reserved + OPS_PER_HEDGE;
        if is_available {
            self.credit -= OPS_PER_HEDGE;
        }
        is_available
    }
}
