//! The measurements of one run of a workload.

use std::time::{Duration, Instant};

use hdrhistogram::Histogram;

/// The largest latency that the histogram records, in microseconds.
const LATENCY_MAX_US: u64 = 60_000_000;
/// The precision of the histogram in significant digits.
const LATENCY_DIGITS: u8 = 3;

/// The counts and latencies of a run.
#[derive(Clone, Debug)]
pub(super) struct RunSample {
    /// The number of operations, such as requests or commits.
    pub(super) operations: u64,
    /// The number of records.
    pub(super) records: u64,
    /// The total size of the record batches.
    pub(super) bytes: u64,
    /// The duration of the run.
    pub(super) elapsed: Duration,
    /// Latencies in microseconds.
    pub(super) latency_us: Histogram<u64>,
}

impl Default for RunSample {
    fn default() -> Self {
        let latency_us = Histogram::new_with_max(LATENCY_MAX_US, LATENCY_DIGITS);
        Self {
            operations: 0,
            records: 0,
            bytes: 0,
            elapsed: Duration::ZERO,
            latency_us: latency_us.expect("the histogram parameters are valid"),
        }
    }
}

impl RunSample {
    /// Records the latency of an operation that started at `since`.
    pub(super) fn record_latency(&mut self, since: Instant) {
        let us = u64::try_from(since.elapsed().as_micros()).unwrap_or(LATENCY_MAX_US);
        self.latency_us.saturating_record(us.min(LATENCY_MAX_US));
    }

    /// Merges the sample of a concurrent thread. The duration is the longer of the two.
    pub(super) fn merge(mut self, other: &Self) -> Self {
        self.operations += other.operations;
        self.records += other.records;
        self.bytes += other.bytes;
        self.elapsed = self.elapsed.max(other.elapsed);
        self.latency_us.add(&other.latency_us).expect("all histograms have the same bounds");
        self
    }
}
