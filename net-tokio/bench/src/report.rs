//! Computes medians over rounds and formats them as a Markdown table.

use std::fmt::Write;

use verdict_server::metrics::process::ProcessUsage;

use super::sample::RunSample;

/// The result of one round of a workload on one broker.
#[derive(Clone, Debug)]
pub(super) struct RoundResult {
    pub(super) sample: RunSample,
    pub(super) broker_usage: Option<ProcessUsage>,
    pub(super) client_usage: Option<ProcessUsage>,
}

/// The results of a workload on one broker.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct WorkloadResults {
    /// Operations per second.
    pub(super) rate: f64,
    /// Throughput of record batches in MB (10^6 bytes) per second.
    pub(super) mb_per_second: f64,
    /// Latency percentiles in milliseconds.
    pub(super) p50_ms: f64,
    pub(super) p99_ms: f64,
    pub(super) p999_ms: f64,
    /// The broker's CPU time per operation, in microseconds.
    pub(super) cpu_us: Option<f64>,
    /// The benchmark client's CPU time per operation, in microseconds.
    pub(super) client_cpu_us: Option<f64>,
    /// The broker's resident memory at the end, in MiB.
    pub(super) resident_mib: Option<f64>,
}

impl WorkloadResults {
    /// Computes the median of each metric over the rounds.
    pub(super) fn median(rounds: &[RoundResult]) -> Self {
        let each = |metric: &dyn Fn(&RoundResult) -> Option<f64>| {
            median(rounds.iter().filter_map(metric).collect())
        };
        let of = |metric: &dyn Fn(&RoundResult) -> f64| {
            each(&|round| Some(metric(round))).unwrap_or_default()
        };
        let quantile_ms =
            |q: f64| of(&|round| round.sample.latency_us.value_at_quantile(q) as f64 / 1e3);
        Self {
            rate: of(&|round| per_second(&round.sample, round.sample.operations)),
            mb_per_second: of(&|round| per_second(&round.sample, round.sample.bytes) / 1e6),
            p50_ms: quantile_ms(0.5),
            p99_ms: quantile_ms(0.99),
            p999_ms: quantile_ms(0.999),
            cpu_us: each(&|round| cpu_us(&round.sample, round.broker_usage)),
            client_cpu_us: each(&|round| cpu_us(&round.sample, round.client_usage)),
            resident_mib: each(&|round| Some(round.broker_usage?.resident_kib as f64 / 1024.0)),
        }
    }
}

fn per_second(sample: &RunSample, count: u64) -> f64 {
    count as f64 / sample.elapsed.as_secs_f64().max(1e-9)
}

fn cpu_us(sample: &RunSample, usage: Option<ProcessUsage>) -> Option<f64> {
    Some(usage?.cpu.as_secs_f64() * 1e6 / sample.operations.max(1) as f64)
}

pub(super) fn median(mut values: Vec<f64>) -> Option<f64> {
    values.sort_unstable_by(f64::total_cmp);
    let middle = values.len() / 2;
    let upper = *values.get(middle)?;
    Some(if values.len() % 2 == 1 { upper } else { (values[middle - 1] + upper) / 2.0 })
}

/// Returns the table header.
pub(super) fn header() -> String {
    "| workload | broker | per second | MB/s | p50 ms | p99 ms | p99.9 ms | broker µs/op | \
     bench µs/op | MiB |\n|---|---|---:|---:|---:|---:|---:|---:|---:|---:|"
        .to_owned()
}

/// Formats one row of the table.
pub(super) fn row(workload: &str, broker: &str, results: &WorkloadResults) -> String {
    let mut row = format!("| {workload} | {broker} |");
    let cpu = |us: Option<f64>| (us, if us < Some(1.0) { 3 } else { 1 });
    for (value, digits) in [
        (Some(results.rate), 0),
        (Some(results.mb_per_second), 1),
        (Some(results.p50_ms), 3),
        (Some(results.p99_ms), 3),
        (Some(results.p999_ms), 3),
        cpu(results.cpu_us),
        cpu(results.client_cpu_us),
        (results.resident_mib, 0),
    ] {
        cell(&mut row, value, digits);
    }
    row
}

/// Formats the ratios of the first broker's results to the second's. Higher is better for
/// throughput, and lower is better for everything else.
pub(super) fn ratio_row(
    workload: &str,
    first: &WorkloadResults,
    second: &WorkloadResults,
) -> String {
    let ratio = |of: &dyn Fn(&WorkloadResults) -> Option<f64>| {
        let first = of(first)?;
        let second = of(second)?;
        (second > 0.0).then_some(first / second)
    };
    let mut row = format!("| {workload} | A / B |");
    let some = |of: fn(&WorkloadResults) -> f64| ratio(&|results| Some(of(results)));
    for value in [
        some(|results| results.rate),
        some(|results| results.mb_per_second),
        some(|results| results.p50_ms),
        some(|results| results.p99_ms),
        some(|results| results.p999_ms),
        ratio(&|results| results.cpu_us),
        ratio(&|results| results.client_cpu_us),
        ratio(&|results| results.resident_mib),
    ] {
        cell(&mut row, value, 2);
    }
    row
}

fn cell(row: &mut String, value: Option<f64>, digits: usize) {
    match value {
        Some(value) => {
            // Writing to a `String` cannot fail.
            let _ = write!(row, " {value:.digits$} |");
        }
        None => row.push_str(" |"),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn median_of_even_count_averages_the_middle_values() {
        for (values, expected) in [
            (vec![], None),
            (vec![3.0], Some(3.0)),
            (vec![9.0, 1.0, 2.0], Some(2.0)),
            (vec![4.0, 1.0, 2.0, 9.0], Some(3.0)),
        ] {
            assert_eq!(median(values), expected);
        }
    }

    #[test]
    fn cells_are_empty_without_process_usage() {
        let elapsed = Duration::from_secs(2);
        let mut sample =
            RunSample { operations: 10, bytes: 4_000_000, elapsed, ..RunSample::default() };
        sample.latency_us.saturating_record(1_500);
        let results = WorkloadResults::median(&[RoundResult {
            sample,
            broker_usage: None,
            client_usage: None,
        }]);
        let row = row("w", "A", &results);
        assert_eq!(row, "| w | A | 5 | 2.0 | 1.500 | 1.500 | 1.500 | | | |");
    }
}
