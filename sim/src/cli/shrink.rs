//! The `shrink` subcommand: minimizes a failing run and converts it to a scenario.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use verdict_sim::scenario::recorded_run::RecordedRun;
use verdict_sim::scenario::{Scenario, ScenarioError, read_file};
use verdict_sim::search::save::{
    Conversion, commit, save_page, save_seed, save_shrunk, save_shrunk_to_marks, scenario_name,
    shrunk_name,
};
use verdict_sim::trace::Trace;
use verdict_sim::world::Seed;
use verdict_sim::{exit_codes, say};

use super::args::ShrinkArgs;
use super::results::shell_word;
use super::{given, timed};

#[derive(Debug, thiserror::Error)]
enum ShrinkError {
    #[error(transparent)]
    Invalid(#[from] ScenarioError),
    #[error("the run does not fail, so there is nothing to shrink")]
    Passes,
    #[error("the scenario does not fail, and is not a recorded run or a saved seed")]
    PassingScenario,
    #[error("failed to write {}: {source}", path.display())]
    Write { path: PathBuf, source: std::io::Error },
    #[error("no scenario was written: {0}")]
    NoScenario(std::io::Error),
}

pub(super) fn shrink(args: &ShrinkArgs) -> ExitCode {
    std::panic::set_hook(Box::new(|_| {}));
    let file = match (&args.file, args.seed) {
        (Some(file), _) => file.clone(),
        (None, number) => {
            let number = number.expect("clap requires a file or a seed");
            let seed = Seed { number, given: given(args.size, args.os, args.bucket) };
            match save_seed(Path::new("found"), seed, &commit()) {
                Ok(file) => file,
                Err(error) => {
                    say!("seed {number}: {error}");
                    return ExitCode::FAILURE;
                }
            }
        }
    };
    let Err(error) = shrink_file(&file, args) else { return ExitCode::SUCCESS };
    say!("{}: {error}", file.display());
    ExitCode::from(match error {
        ShrinkError::Passes | ShrinkError::NoScenario(_) => 1,
        _ => exit_codes::BROKEN,
    })
}

fn shrink_file(file: &Path, args: &ShrinkArgs) -> Result<(), ShrinkError> {
    let text = read_file(file)?;
    let scenario = Scenario::parse(&text)?;
    let shrunk_file = args.to.clone().unwrap_or_else(|| shrunk_name(file));
    let default_target = scenario_name(args.to.as_deref().unwrap_or(file));
    let conversion = Conversion {
        target: args.scenario.as_deref().unwrap_or(&default_target),
        title: args.title.as_deref(),
        limit: Duration::from_secs(args.time_limit_s),
    };
    let of_seed = || scenario.seed().filter(|_| scenario.is_explored());
    match scenario.recorded.clone().or_else(|| of_seed().map(|seed| RecordedRun::of_seed(seed).0)) {
        Some(recorded) => shrink_recorded(&scenario, &recorded, &shrunk_file, conversion)?,
        None => {
            let failure =
                scenario.run(Trace::quiet()).failure.ok_or(ShrinkError::PassingScenario)?;
            say!("{failure}");
            conversion.of_scenario(&text, &failure).map_err(ShrinkError::NoScenario)?;
        }
    }
    say!("this scenario has the same result; keep it as the regression test:");
    say!("  verdict-sim replay {} --trace", shell_word(conversion.target));
    // The timeline does not belong in the directory of the regression tests.
    let write = |source| ShrinkError::Write { path: default_target.clone(), source };
    if conversion.target != default_target {
        std::fs::copy(conversion.target, &default_target).map_err(write)?;
    }
    say!("timeline: {}", save_page(&default_target, &commit()).map_err(write)?.display());
    Ok(())
}

fn shrink_recorded(
    scenario: &Scenario,
    recorded: &RecordedRun,
    target: &Path,
    conversion: Conversion<'_>,
) -> Result<(), ShrinkError> {
    let run = recorded.run(Trace::quiet());
    if run.failure.is_none() && scenario.has_drifted(&run) {
        say!("the recorded run is stale and passes; searching its world for a failure");
        let found = conversion.of_stale_run(recorded).map_err(ShrinkError::NoScenario)?;
        if let Some(failure) = found {
            say!("{failure}");
            return Ok(());
        }
        say!("no run of that world failed within the time limit");
    }
    let (result, took) = timed(|| {
        let seed = scenario.seed().map(|seed| seed.number);
        match save_shrunk(target, recorded, seed, &commit(), conversion.limit)? {
            Some((shrunk, failure)) => Ok(Some((shrunk, failure.to_string()))),
            None if scenario.marks.is_empty() => Ok(None),
            None => {
                let shrunk = save_shrunk_to_marks(target, scenario, recorded, conversion.limit)?;
                Ok(shrunk.map(|run| (run, "the shrunk run hits all required marks".to_owned())))
            }
        }
    });
    let result = result.map_err(|source| ShrinkError::Write { path: target.to_owned(), source })?;
    let (shrunk, shows) = result.ok_or(ShrinkError::Passes)?;
    say!(
        "{} steps, shrunk to {} in {} runs and {:.1} s{}",
        recorded.steps(),
        shrunk.run.steps(),
        shrunk.tries,
        took.as_secs_f64(),
        if shrunk.finished { "" } else { " (time limit reached)" }
    );
    say!("{shows}");
    say!("  verdict-sim replay {} --trace", shell_word(target));
    conversion.of_runs(scenario, &[&shrunk.run, recorded]).map_err(ShrinkError::NoScenario)
}
