//! The `coverage` subcommand: fails if a set of runs left a coverage mark unhit.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use verdict_core::marks::Mark;
use verdict_sim::coverage::{ReachedBy, reached_by};
use verdict_sim::{say, stdout};

use super::results::{Results, Status};

#[derive(Debug, thiserror::Error)]
enum ReadError {
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error("not a file written by --json: {0}")]
    Format(#[from] serde_json::Error),
    #[error("`{0}` did not pass, so its marks are not counted")]
    NotPassed(String),
}

fn read(path: &Path) -> Result<Results, ReadError> {
    let results: Results =
        serde_json::from_reader(std::io::BufReader::new(std::fs::File::open(path)?))?;
    match results.status {
        Status::Passed => Ok(results),
        Status::Incomplete | Status::Failed => Err(ReadError::NotPassed(results.command)),
    }
}

pub(super) fn check_coverage(files: &[PathBuf]) -> ExitCode {
    let mut all = Vec::new();
    for path in files {
        match read(path) {
            Ok(results) => all.push(results),
            Err(error) => {
                eprintln!("{}: {error}", path.display());
                return ExitCode::FAILURE;
            }
        }
    }
    if let Some(other) = all.iter().find(|results| results.commit != all[0].commit) {
        eprintln!("the results are from different commits: {} and {}", all[0].commit, other.commit);
        return ExitCode::FAILURE;
    }
    let is_hit = |mark: &Mark| {
        all.iter().any(|results| results.marks.get(mark.name()).is_some_and(|&hits| hits > 0))
    };
    let unhit: Vec<Mark> = Mark::ALL.iter().copied().filter(|mark| !is_hit(mark)).collect();
    let is_exempt = |mark| matches!(reached_by(mark), ReachedBy::NoWorld(_));
    let missed = unhit.iter().filter(|&&mark| !is_exempt(mark)).count();
    stdout::found((missed > 0).into());
    for &mark in &unhit {
        match reached_by(mark) {
            ReachedBy::NoWorld(reason) => say!("not required: {}: {reason}", mark.name()),
            _ => say!("NEVER HIT: {}", mark.name()),
        }
    }
    let runs = all.iter().map(|results| results.runs).fold(0, u64::saturating_add);
    say!("{runs} runs hit {} of {} marks", Mark::ALL.len() - unhit.len(), Mark::ALL.len());
    if missed == 0 {
        return ExitCode::SUCCESS;
    }
    say!(
        "FAILED {missed} required marks were never hit. Write a scenario for each, or find a seed \
         with `verdict-sim explore --reaches MARK` and save it in seeds/."
    );
    ExitCode::FAILURE
}
