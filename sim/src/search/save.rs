//! Saves failing seeds as recorded runs, and shrunk runs as recorded runs and as scenarios.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use super::branching::BranchedRun;
use super::emit::{Goal, find_failure, scenario_text, simplified_text};
use super::shrink::{ShrinkResult, shrink, shrink_to_marks};
use crate::scenario::Scenario;
use crate::scenario::recorded_run::RecordedRun;
use crate::trace::Trace;
use crate::world::Seed;
use crate::world::run::{RunFailure, RunResult};

/// The length to which the first line of a failure is cut for a title.
const TITLE_BYTES_MAX: usize = 160;

static BUILD_COMMIT: OnceLock<&str> = OnceLock::new();

/// Sets the commit that the program was built from. Only the first call has an effect.
pub fn set_commit(commit: &'static str) {
    BUILD_COMMIT.get_or_init(|| commit);
}

/// Returns the commit from [`set_commit`], or else the one that is checked out in the current
/// directory, or `unknown`.
#[must_use]
pub fn commit() -> String {
    if let Some(commit) = BUILD_COMMIT.get() {
        return (*commit).to_owned();
    }
    let output =
        std::process::Command::new("git").args(["describe", "--always", "--dirty"]).output();
    output
        .ok()
        .filter(|output| output.status.success())
        .and_then(|output| String::from_utf8(output.stdout).ok())
        .map_or_else(|| "unknown".to_owned(), |text| text.trim().to_owned())
}

/// Records a failing seed and saves it as `seed-N.toml`.
///
/// # Errors
///
/// Fails if the failure does not reproduce or the file cannot be written.
pub fn save_seed(dir: &Path, seed: Seed, commit: &str) -> std::io::Result<PathBuf> {
    let (recorded, run) = RecordedRun::of_seed(seed);
    save_failure(
        &dir.join(format!("seed-{}.toml", seed.number)),
        Some(seed.number),
        &recorded,
        &run,
        commit,
    )
}

/// Records a failing branch and saves it as `branch-of-N.toml`.
///
/// # Errors
///
/// Fails if the failure does not reproduce or the file cannot be written.
pub fn save_branch(dir: &Path, branch: &BranchedRun, commit: &str) -> std::io::Result<PathBuf> {
    let (recorded, run) = branch.record();
    save_failure(
        &dir.join(format!("branch-of-{}.toml", branch.seed().number)),
        None,
        &recorded,
        &run,
        commit,
    )
}

fn save_failure(
    path: &Path,
    seed: Option<u64>,
    recorded: &RecordedRun,
    run: &RunResult,
    commit: &str,
) -> std::io::Result<PathBuf> {
    let failure = run
        .failure
        .as_ref()
        .ok_or_else(|| std::io::Error::other("the failure did not reproduce"))?;
    let text = recorded.to_file(seed, run, failure, commit).map_err(std::io::Error::other)?;
    path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
    std::fs::write(path, text)?;
    Ok(path.to_owned())
}

/// Shrinks a recorded run and saves the result. Returns `None` if the run does not fail.
///
/// # Errors
///
/// Fails if the file cannot be written.
pub fn save_shrunk(
    target: &Path,
    recorded: &RecordedRun,
    seed: Option<u64>,
    commit: &str,
    limit: Duration,
) -> std::io::Result<Option<(ShrinkResult, RunFailure)>> {
    let Some(shrunk) = shrink(recorded, limit) else { return Ok(None) };
    let run = shrunk.run.run(Trace::quiet());
    let Some(failure) = run.failure.clone() else { return Ok(None) };
    let text = shrunk.run.to_file(seed, &run, &failure, commit).map_err(std::io::Error::other)?;
    std::fs::write(target, text)?;
    Ok(Some((shrunk, failure)))
}

/// Shrinks a passing run while it still hits the marks that its file requires, and saves the
/// result. Returns `None` if the run fails or misses a mark.
///
/// # Errors
///
/// Fails if the file cannot be written.
pub fn save_shrunk_to_marks(
    target: &Path,
    original: &Scenario,
    recorded: &RecordedRun,
    limit: Duration,
) -> std::io::Result<Option<ShrinkResult>> {
    let Some(shrunk) = shrink_to_marks(recorded, &original.marks, limit) else { return Ok(None) };
    let run = shrunk.run.run(Trace::quiet());
    let text = shrunk.run.to_kept_file(original, &run).map_err(std::io::Error::other)?;
    std::fs::write(target, text)?;
    Ok(Some(shrunk))
}

/// Returns `x.scenario.toml` for `x.toml`, `x.shrunk.toml` and `x.scenario.toml`.
#[doc(hidden)]
#[must_use]
pub fn scenario_name(file: &Path) -> PathBuf {
    let mut path = file.with_extension("");
    if path.extension().is_some_and(|suffix| suffix == "shrunk" || suffix == "scenario") {
        path.set_extension("");
    }
    path.add_extension("scenario.toml");
    path
}

/// The parameters with which a failure is saved as a scenario.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct Conversion<'a> {
    /// The file to write.
    pub target: &'a Path,
    /// The default describes the failure, unless a person has given the original a title.
    pub title: Option<&'a str>,
    /// The time limit of the search. The last measurement follows it.
    pub limit: Duration,
}

impl Conversion<'_> {
    #[allow(clippy::disallowed_methods, reason = "the time limit bounds a search, not a run")]
    fn timer(&self) -> impl Fn() -> bool {
        let began = std::time::Instant::now();
        move || began.elapsed() >= self.limit
    }

    fn title(&self, original: &Scenario, failure: Option<&RunFailure>) -> String {
        let is_generated = original.found().is_some() && original.marks.is_empty();
        match (self.title, failure) {
            (Some(title), _) => title.to_owned(),
            (None, Some(failure)) if is_generated => title_of(failure),
            _ => original.title.clone(),
        }
    }

    fn write(&self, text: Result<String, impl ToString>) -> std::io::Result<()> {
        let text = text.map_err(|error| std::io::Error::other(error.to_string()))?;
        self.target.parent().map_or(Ok(()), std::fs::create_dir_all)?;
        std::fs::write(self.target, text)
    }

    /// Converts versions of the run in `original`, the smallest first.
    ///
    /// # Errors
    ///
    /// Fails if no scenario has the result of the first, or if the file cannot be written.
    pub fn of_runs(&self, original: &Scenario, runs: &[&RecordedRun]) -> std::io::Result<()> {
        let failure = runs.first().and_then(|run| run.run(Trace::quiet()).failure);
        if failure.is_none() && original.marks.is_empty() {
            return Err(std::io::Error::other("the run does not fail, and requires no mark"));
        }
        let goal = failure.as_ref().map_or(Goal::Marks(&original.marks), Goal::Failure);
        let title = self.title(original, failure.as_ref());
        self.write(scenario_text(runs, goal, &title, &self.timer()))
    }

    /// Searches the world of a stale recorded run for a failure, and converts it. Returns `None` if
    /// there is none within the time limit.
    ///
    /// # Errors
    ///
    /// Fails if no scenario has that failure, or if the file cannot be written.
    pub fn of_stale_run(&self, recorded: &RecordedRun) -> std::io::Result<Option<RunFailure>> {
        let Some(failure) = find_failure(recorded, &self.timer()) else { return Ok(None) };
        // The failure can be another bug than the one that the original title describes.
        let title = self.title.map_or_else(|| title_of(&failure), str::to_owned);
        self.write(scenario_text(&[recorded], Goal::Failure(&failure), &title, &self.timer()))?;
        Ok(Some(failure))
    }

    /// Minimizes the scenario in `text`, which has this failure.
    ///
    /// # Errors
    ///
    /// Fails if the failure needs the file's own seeds, or if the file cannot be written.
    pub fn of_scenario(&self, text: &str, failure: &RunFailure) -> std::io::Result<()> {
        let title = self.title(&Scenario::parse(text).map_err(std::io::Error::other)?, None);
        let file = text.parse().map_err(std::io::Error::other)?;
        self.write(simplified_text(file, Goal::Failure(failure), &title, &self.timer()))
    }
}

/// Returns the beginning of the failure's first line.
fn title_of(failure: &RunFailure) -> String {
    let text = failure.to_string();
    let line = text.lines().next().unwrap_or_default();
    let end = line.floor_char_boundary(TITLE_BYTES_MAX);
    format!("{}{}", &line[..end], if end < line.len() { "…" } else { "" })
}

/// Replays a saved run and writes its timeline next to it, as `x.html` for `x.toml`.
///
/// # Errors
///
/// Fails if the scenario cannot be read or the page cannot be written.
pub fn save_page(file: &Path, commit: &str) -> std::io::Result<PathBuf> {
    let scenario = Scenario::load(file).map_err(std::io::Error::other)?;
    let mut run = scenario.run(Trace::quiet().with_timeline());
    let name = file.file_name().unwrap_or_default().display();
    let mut facts =
        vec![("to reproduce:", format!("verdict-sim replay {name}")), ("commit", commit.into())];
    facts.push(("broker", scenario.broker()));
    if run.failure.is_some()
        && let Some(mistake) =
            super::schedules::remedy::likely_mistake(&std::fs::read_to_string(file)?)
    {
        facts.insert(0, ("likely mistake:", mistake));
    }
    let path = file.with_extension("html");
    super::page::write(&path, &scenario.title, &facts, &mut run)?;
    Ok(path)
}

/// Returns the default path of a shrunk run: `x.shrunk.toml` for `x.toml`.
#[must_use]
pub fn shrunk_name(path: &Path) -> PathBuf {
    path.with_extension("shrunk.toml")
}
