//! Formats the report of an exploration: throughput, coverage marks and failures.

use std::time::Duration;

use verdict_core::marks::Mark;

use super::explore::ExplorationSummary;

/// The number of seeds within which the nightly run must hit every mark that standard worlds can
/// reach.
pub(crate) const SEEDS_TO_HIT: u64 = 50_000;

/// Returns the names of the marks that should have been hit but were not.
#[must_use]
pub(crate) fn marks_due(summary: &ExplorationSummary) -> Vec<&'static str> {
    summary.marks_missed().map(Mark::name).collect()
}

/// Formats the throughput as one line: seeds, core inputs (in total and per thread) and simulated
/// seconds, each per second.
#[must_use]
pub fn speed(summary: &ExplorationSummary, took: Duration, jobs: usize) -> String {
    let seconds = took.as_secs_f64().max(1e-9);
    let inputs = summary.inputs as f64 / seconds;
    format!(
        "{} seeds in {seconds:.1} s: {:.0} seeds/s, {inputs:.0} core inputs/s ({:.0} per \
             thread), {:.0} simulated s/s",
        summary.seeds,
        summary.seeds as f64 / seconds,
        inputs / jobs.max(1) as f64,
        summary.simulated.as_secs_f64() / seconds
    )
}

/// Formats the averages per seed as one line.
#[must_use]
pub fn averages(summary: &ExplorationSummary) -> String {
    let per = |sum: u64| sum as f64 / summary.seeds.max(1) as f64;
    format!(
        "per seed: {:.0} client operations, {:.0} core inputs, {:.1} broker starts",
        per(summary.operations),
        per(summary.inputs),
        per(summary.lives)
    )
}

/// Formats a progress line.
#[must_use]
pub fn progress(summary: &ExplorationSummary, took: Duration, jobs: usize) -> String {
    let resident = resident_mb().map_or_else(String::new, |mb| format!(", {mb} MB"));
    format!(
        "{}, {} failures, {} marks not yet hit{resident}",
        speed(summary, took, jobs),
        summary.failures.len(),
        marks_due(summary).len()
    )
}

/// Returns the resident memory of this process in MB, if `/proc` is available.
#[must_use]
pub fn resident_mb() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find(|line| line.starts_with("VmRSS:"))?;
    Some(line.split_whitespace().nth(1)?.parse::<u64>().ok()? / 1_024)
}
