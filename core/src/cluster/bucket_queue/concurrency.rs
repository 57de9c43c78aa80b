//! Adapts the number of concurrent downloads and uploads to the link.
//!
//! A limit starts at a minimum and grows by one transfer per round trip. It shrinks when transfers
//! or journal writes are slower than they were at the minimum, because additional transfers then
//! only take bandwidth from the others.

/// The share of a limit that one transfer of at least a block takes.
const SLOT: u64 = 256;
const LIMIT_MAX: u64 = 64 * SLOT;
/// A transfer that takes less than this time for a MiB never counts as slow.
const SLOW_MS_PER_MIB_MIN: u64 = 250;

/// A moving average that a single outlier changes little.
#[derive(Clone, Copy, Debug, Default)]
struct Baseline {
    us: Option<u64>,
}

impl Baseline {
    fn record(&mut self, ms: u64) {
        let sample = ms.saturating_mul(1_000);
        self.us = Some(self.us.map_or(sample, |us| (7 * us + sample.min(2 * us + 1_000)) / 8));
    }

    fn ms(self) -> Option<u64> {
        self.us.map(|us| us / 1_000)
    }
}

/// The concurrency limit of the downloads or of the uploads.
#[derive(Clone, Debug)]
pub(super) struct TransferLimit {
    block_bytes: u64,
    minimum: u64,
    limit: u64,
    used: u64,
    ms_per_mib: Baseline,
}

impl TransferLimit {
    pub(super) fn new(transfers_min: u64, block_bytes: u64) -> Self {
        let minimum = transfers_min * SLOT;
        Self { block_bytes, minimum, limit: minimum, used: 0, ms_per_mib: Baseline::default() }
    }

    /// A large transfer takes one slot, because connections share a link equally. A small one
    /// mostly waits for the store, and takes a fraction.
    fn cost(&self, bytes: u64) -> u64 {
        (bytes.saturating_mul(SLOT) / self.block_bytes).clamp(SLOT / 16, SLOT)
    }

    pub(super) const fn transfers(&self) -> u64 {
        self.limit / SLOT
    }

    pub(super) const fn is_at_minimum(&self) -> bool {
        self.used <= self.minimum
    }

    /// Takes the slot for a transfer. Returns `false` if the transfer has to wait.
    pub(super) fn try_acquire(&mut self, bytes: u64) -> bool {
        let used = self.used + self.cost(bytes);
        if used <= self.limit {
            self.used = used;
        }
        used <= self.limit
    }

    pub(super) fn release(&mut self, bytes: u64) {
        self.used -= self.cost(bytes);
    }

    /// Records the duration of a transfer that still holds its slot. Returns whether it was slow.
    pub(super) fn record(&mut self, bytes: u64, ms: u64) -> bool {
        let ms_per_mib = ms.saturating_mul(1 << 20) / bytes.max(1 << 20);
        if self.is_at_minimum() {
            self.ms_per_mib.record(ms_per_mib);
        }
        ms_per_mib > SLOW_MS_PER_MIB_MIN.max(2 * self.ms_per_mib.ms().unwrap_or(0))
    }

    pub(super) fn grow(&mut self, bytes: u64) {
        self.limit = (self.limit + self.cost(bytes) * SLOT / self.limit).min(LIMIT_MAX);
    }

    pub(super) fn shrink(&mut self, bytes: u64) {
        self.limit = self.limit.saturating_sub(self.cost(bytes) / 4).max(self.minimum);
    }
}

/// Detects whether downloads and uploads delay the journal writes.
#[derive(Clone, Debug, Default)]
pub(super) struct JournalDelay {
    latency: Baseline,
    /// One bit for each of the last four writes, set if the write was slow.
    recent: u8,
}

impl JournalDelay {
    /// Records a journal write. `is_link_idle` means that no more than the minimum number of
    /// transfers is in flight.
    pub(super) fn record(&mut self, ms: u64, is_link_idle: bool) {
        if is_link_idle {
            self.latency.record(ms);
            self.recent = 0;
        } else if let Some(usual_ms) = self.latency.ms() {
            self.recent = (self.recent << 1 | u8::from(ms > usual_ms + usual_ms / 4 + 2)) & 0xf;
        }
    }

    /// One slow write is not enough, because the latency of a store has a long tail.
    pub(super) const fn is_delayed(&self) -> bool {
        self.recent.count_ones() >= 2
    }
}
