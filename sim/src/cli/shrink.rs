//! The `shrink` subcommand: minimizes a saved run and converts it to a scenario.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use verdict_sim::save::{commit, save_scenario, save_shrunk, save_shrunk_to_marks, shrunk_name};
use verdict_sim::scenario::Scenario;
use verdict_sim::scenario::recorded_run::RecordedRun;
use verdict_sim::{exit_codes, say};

use super::results::shell_word;
use super::timed;

/// Returns the file's recorded run, or records the explored seed that the file names.
fn recorded_run(scenario: &Scenario) -> Option<RecordedRun> {
    let of_seed = || scenario.seed().filter(|_| scenario.is_explored());
    scenario.recorded.clone().or_else(|| of_seed().map(|seed| RecordedRun::of_seed(seed).0))
}

pub(super) fn shrink_file(file: &Path, limit: Duration, to: Option<PathBuf>) -> ExitCode {
    std::panic::set_hook(Box::new(|_| {}));
    let scenario = match Scenario::load(file) {
        Ok(scenario) => scenario,
        Err(error) => {
            say!("{}: {error}", file.display());
            return ExitCode::from(exit_codes::BROKEN);
        }
    };
    let Some(recorded) = recorded_run(&scenario) else {
        say!("{}: not a recorded run or a saved seed", file.display());
        return ExitCode::from(exit_codes::BROKEN);
    };
    let target = to.unwrap_or_else(|| shrunk_name(file));
    let (result, took) = timed(|| -> std::io::Result<_> {
        let seed = scenario.seed().map(|seed| seed.number);
        match save_shrunk(&target, &recorded, seed, &commit(), limit)? {
            Some((shrunk, failure)) => Ok(Some((shrunk, failure.to_string()))),
            None if scenario.marks.is_empty() => Ok(None),
            None => {
                let shrunk = save_shrunk_to_marks(&target, &scenario, &recorded, limit)?;
                Ok(shrunk
                    .map(|shrunk| (shrunk, "the shrunk run hits all required marks".to_owned())))
            }
        }
    });
    match result {
        Ok(Some((shrunk, shows))) => {
            say!(
                "{} steps, shrunk to {} in {} runs and {:.1} s{}",
                recorded.steps(),
                shrunk.run.steps(),
                shrunk.tries,
                took.as_secs_f64(),
                if shrunk.finished { "" } else { " (time limit reached)" }
            );
            say!("{shows}");
            say!("  verdict-sim replay {} --trace", shell_word(&target));
            match save_scenario(&target, limit) {
                Ok(path) => {
                    say!("this scenario has the same result; keep it as the regression test:");
                    say!("  verdict-sim replay {} --trace", shell_word(&path));
                }
                Err(reason) => {
                    say!("no scenario was written: {reason}");
                    say!("keep the recorded run, and list the marks that it must hit in `marks`");
                }
            }
            ExitCode::SUCCESS
        }
        Ok(None) => {
            say!("{}: the run does not fail, so there is nothing to shrink", file.display());
            ExitCode::from(1)
        }
        Err(error) => {
            say!("failed to write {}: {error}", target.display());
            ExitCode::from(exit_codes::BROKEN)
        }
    }
}
