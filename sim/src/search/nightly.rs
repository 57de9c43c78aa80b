//! The nightly run: checks the canary, then explores seeds for hours.
//!
//! It fails if the canary is not detected, a seed fails, a mark is not hit within [`SEEDS_TO_HIT`]
//! seeds, or a second process computes a different hash. After Ctrl-C it reports the results so
//! far and fails as incomplete.

use std::path::PathBuf;
use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use super::canary;
use super::explore::{Exploration, ExplorationSummary, explore, explore_until};
use super::report::{SEEDS_TO_HIT, averages, marks_due, progress, speed};
use super::save::{
    Conversion, commit, save_page, save_seed, save_shrunk, scenario_name, shrunk_name,
};
use crate::scenario::Scenario;
pub use crate::stdout::worst;
use crate::world::run::RunFailure;
use crate::{exit_codes, say, stdout};

/// The configuration of a nightly run.
#[derive(Clone, Debug)]
pub struct NightlyConfig {
    /// The duration of the exploration.
    pub time: Duration,
    /// The number of threads.
    pub jobs: usize,
    /// The first seed.
    pub from: u64,
    /// The directory in which failing seeds are saved.
    pub save: PathBuf,
    /// The interval between progress lines.
    pub every: Duration,
    /// The time limit for shrinking each failure.
    pub shrink: Duration,
    /// The number of seeds that a second process reruns to check determinism.
    pub sample: u64,
}

/// The result of a nightly run.
#[derive(Clone, Debug)]
pub struct NightlyResult {
    /// The totals over all seeds.
    pub summary: ExplorationSummary,
    /// A description of each problem found.
    pub complaints: Vec<String>,
    /// The exit code of the most severe failure, or 0.
    pub exit_code: u8,
}

impl NightlyConfig {
    /// Runs until the time limit is reached or `stop` is set, and prints progress.
    #[must_use]
    #[allow(
        clippy::disallowed_methods,
        reason = "the time limit bounds the exploration and does not affect a run"
    )]
    pub fn run(&self, stop: &AtomicBool) -> NightlyResult {
        let began = Instant::now();
        let mut complaints = Vec::new();
        match canary::check() {
            Err(reason) => complaints.push(format!("CANARY: {reason}")),
            Ok(_) => say!("canary: detected as expected"),
        }
        let commit = commit();
        let last_report = Mutex::new(Instant::now());
        let plan = Exploration {
            from: self.from,
            seeds: u64::MAX,
            jobs: self.jobs,
            check_every: 100,
            most_failures: 50,
            ..Exploration::default()
        };
        let failing = |seed: u64, failure: &RunFailure| {
            // Save before printing, because printing exits the process if stdout is closed.
            let saved = save_seed(&self.save, seed.into(), &commit);
            stdout::found(failure.exit_code());
            say!("seed {seed}: {failure}");
            say!("  verdict-sim run --seed {seed} --trace");
            match saved {
                Ok(path) => say!("  saved: {}", path.display()),
                Err(error) => say!("  failed to save the seed: {error}"),
            }
        };
        let summary = explore_until(plan, stop, failing, |summary, _, _| {
            if began.elapsed() >= self.time {
                stop.store(true, Ordering::Relaxed);
            }
            let mut last_report =
                last_report.lock().expect("the progress lock should not be poisoned");
            if last_report.elapsed() >= self.every {
                *last_report = Instant::now();
                say!("{}", progress(summary, began.elapsed(), self.jobs));
            }
        });
        let took = began.elapsed();
        complaints.extend(incompleteness(summary.seeds, took, self.time));
        let saved = self.shrink_all(&summary, &commit);
        let codes = summary.failures.iter().map(|(_, failure)| failure.exit_code());
        let mut codes: Vec<u8> = codes.collect();
        complaints.splice(..0, saved);
        complaints.extend(summary.failures.iter().map(|(seed, failure)| {
            let text = failure.to_string();
            let first = text.lines().next().unwrap_or_default();
            format!("seed {seed}: {first}")
        }));
        let due = marks_due(&summary);
        if summary.seeds >= SEEDS_TO_HIT && !due.is_empty() {
            complaints.push(format!("marks not hit in {} seeds: {}", summary.seeds, due.join(" ")));
        }
        let second = self.check_second_process();
        if let Err(differs) = &second {
            complaints.push(differs.clone());
            codes.push(exit_codes::NONDETERMINISM);
        }
        if codes.is_empty() && !complaints.is_empty() {
            codes.push(1);
        }
        say!("{}", self.format_summary(&summary, &complaints, second.is_ok(), took));
        NightlyResult { summary, complaints, exit_code: worst(codes.into_iter()) }
    }

    /// Converts the first failure of each oracle to a scenario. Later ones usually have the same
    /// cause. Returns a line about each, for the top of the report.
    fn shrink_all(&self, summary: &ExplorationSummary, commit: &str) -> Vec<String> {
        let mut seen = Vec::new();
        let mut lines = Vec::new();
        for (seed, failure) in &summary.failures {
            if seen.contains(&failure.found_by()) {
                continue;
            }
            seen.push(failure.found_by());
            let result = self.shrink_seed(*seed, commit).unwrap_or_else(|error| error.to_string());
            lines.push(format!("{} in seed {seed}: {result}", failure.source()));
        }
        lines
    }

    /// Writes the shrunk run, the scenario and a timeline of a saved seed, and names the last two.
    fn shrink_seed(&self, seed: u64, commit: &str) -> std::io::Result<String> {
        let path = self.save.join(format!("seed-{seed}.toml"));
        let original = Scenario::load(&path).map_err(std::io::Error::other)?;
        let recorded =
            original.recorded.as_ref().ok_or(std::io::Error::other("not a recorded run"))?;
        let shrunk_path = shrunk_name(&path);
        let shrunk = save_shrunk(&shrunk_path, recorded, Some(seed), commit, self.shrink)?;
        let (shrunk, _) = shrunk.ok_or(std::io::Error::other("the failure did not reproduce"))?;
        let shrunk_page = save_page(&shrunk_path, commit)?;
        let target = scenario_name(&path);
        let conversion = Conversion { target: &target, title: None, limit: self.shrink };
        Ok(match conversion.of_runs(&original, &[&shrunk.run, recorded]) {
            Ok(()) => {
                format!(
                    "scenario {}, timeline {}",
                    target.display(),
                    save_page(&target, commit)?.display()
                )
            }
            Err(reason) => format!(
                "recorded run {}, timeline {}; no scenario was written: {reason}",
                shrunk_path.display(),
                shrunk_page.display()
            ),
        })
    }

    /// Compares the hash of a sample of seeds with the hash from a second process. Fails if the
    /// process cannot be started or the hashes differ.
    fn check_second_process(&self) -> Result<(), String> {
        let from = self.from;
        let seeds = self.sample;
        let jobs = self.jobs;
        let plan = Exploration { from, seeds, jobs, ..Exploration::default() };
        let here = format!("{:016x}", explore(plan, |_, _| {}).hash);
        let output = std::env::current_exe().and_then(|program| {
            Command::new(program)
                .args(["hash", "--seeds", &self.sample.to_string()])
                .args(["--from", &self.from.to_string()])
                .output()
        });
        let output =
            output.map_err(|error| format!("failed to start a second process: {error}"))?;
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        let there = text.split_whitespace().next().unwrap_or("nothing");
        if there == here {
            return Ok(());
        }
        Err(format!("nondeterminism: hash {here} in this process, {there} in a second process"))
    }

    fn format_summary(
        &self,
        summary: &ExplorationSummary,
        complaints: &[String],
        agrees: bool,
        took: Duration,
    ) -> String {
        let sample = format!("; {} seeds have the same hash in a second process", self.sample);
        let mut lines = vec!["== nightly summary".to_owned()];
        lines.extend(complaints.iter().take(12).map(|complaint| format!("FAILED {complaint}")));
        if complaints.len() > 12 {
            lines.push(format!("and {} more", complaints.len() - 12));
        }
        lines.extend([
            speed(summary, took, self.jobs),
            averages(summary),
            format!("seeds {} to {}", self.from, self.from.saturating_add(summary.seeds)),
            format!("hash {:016x}{}", summary.hash, if agrees { &*sample } else { "" }),
            format!("{} coverage marks never hit", marks_due(summary).len()),
            format!("{} failing seeds, saved in {}", summary.failures.len(), self.save.display()),
        ]);
        lines.push(if complaints.is_empty() { "no failures" } else { "FAILED" }.to_owned());
        lines.join("\n")
    }
}

/// Returns a complaint if the exploration did not run for its whole `time`.
fn incompleteness(seeds: u64, took: Duration, time: Duration) -> Option<String> {
    if seeds == 0 {
        return Some("incomplete: no seed ran".to_owned());
    }
    (took < time)
        .then(|| format!("incomplete: stopped after {} of {} s", took.as_secs(), time.as_secs()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn run_is_complete_only_if_seeds_ran_for_the_whole_time() {
        let (short, time) = (Duration::from_secs(59), Duration::from_secs(60));
        assert_eq!(incompleteness(1, time, time), None);
        assert!(incompleteness(0, time, time).is_some());
        assert!(incompleteness(1, short, time).is_some());
    }

    #[test]
    fn worst_exit_code_prefers_broken_invariant_then_safety() {
        assert_eq!(worst([128, 129, 127].into_iter()), 127);
        assert_eq!(worst([128, 130, 129].into_iter()), 129);
        assert_eq!(worst([128, 1].into_iter()), 128);
        assert_eq!(worst([1].into_iter()), 1);
        assert_eq!(worst(core::iter::empty()), 0);
    }
}
