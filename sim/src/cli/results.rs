//! The results of `explore`, `nightly` and `replay` in the form that CI systems read.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use verdict_core::marks::Mark;
use verdict_sim::oracles::Account;
use verdict_sim::search::save::commit;
use verdict_sim::stdout::worst;
use verdict_sim::world::run::RunFailure;

use super::junit;

/// The files to which a command writes its results.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct ResultFiles {
    /// Write the results to this file as JUnit XML.
    #[arg(long, value_name = "FILE")]
    junit: Option<PathBuf>,
    /// Write the results to this file as JSON.
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
}

/// The outcome of a test case or of a whole command, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Status {
    Passed,
    /// Nothing failed, but the command did not run everything that was requested.
    Incomplete,
    Failed,
}

/// The reason why a test case did not pass.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct Problem {
    /// An oracle such as `O4`, or a word such as `panic`, `stale` or `interrupted`.
    pub(super) kind: String,
    pub(super) message: String,
    pub(super) exit_code: u8,
}

impl Problem {
    pub(super) fn new(kind: &str, message: impl Into<String>, exit_code: u8) -> Self {
        Self { kind: kind.to_owned(), message: message.into(), exit_code }
    }
}

impl From<&RunFailure> for Problem {
    fn from(failure: &RunFailure) -> Self {
        Self::new(&failure.found_by(), failure.to_string(), failure.exit_code())
    }
}

/// One replayed file, one failing seed, or the range of an exploration.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct TestCase {
    pub(super) name: String,
    pub(super) status: Status,
    pub(super) seconds: f64,
    pub(super) problem: Option<Problem>,
    /// The command that repeats the run.
    pub(super) reproduce: Option<String>,
    /// The behaviour of the brokers of a scenario.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) broker: Option<String>,
}

impl TestCase {
    /// Creates a case that failed if there is a problem, and passed otherwise.
    pub(super) fn new(name: String, took: Duration, problem: Option<Problem>) -> Self {
        let status = if problem.is_some() { Status::Failed } else { Status::Passed };
        Self { name, status, seconds: took.as_secs_f64(), problem, reproduce: None, broker: None }
    }

    pub(super) fn incomplete(name: String, took: Duration, kind: &str, message: &str) -> Self {
        let problem = Problem::new(kind, message, 1);
        Self { status: Status::Incomplete, ..Self::new(name, took, Some(problem)) }
    }

    pub(super) fn with_command(self, command: String) -> Self {
        Self { reproduce: Some(command), ..self }
    }
}

/// The results of one command. This is the format of `--json`.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct Results {
    pub(super) command: String,
    pub(super) commit: String,
    /// The worst status of the cases.
    pub(super) status: Status,
    /// The number of seeds or files that ran.
    pub(super) runs: u64,
    pub(super) cases: Vec<TestCase>,
    /// The number of hits of each coverage mark.
    pub(super) marks: BTreeMap<String, u64>,
    #[serde(default)]
    pub(super) account: Account,
}

impl Results {
    pub(super) fn new(command: &str) -> Self {
        Self {
            command: command.to_owned(),
            commit: commit(),
            status: Status::Passed,
            runs: 0,
            cases: Vec::new(),
            marks: BTreeMap::new(),
            account: Account::default(),
        }
    }

    pub(super) fn add_case(&mut self, case: TestCase) {
        self.status = self.status.max(case.status);
        self.cases.push(case);
    }

    /// Adds runs and their mark counts, which are in the order of [`Mark::ALL`].
    pub(super) fn add_runs(&mut self, runs: u64, marks: &[u64]) {
        self.runs += runs;
        for (mark, count) in Mark::ALL.iter().zip(marks) {
            *self.marks.entry(mark.name().to_owned()).or_default() += count;
        }
    }

    fn exit_code(&self) -> u8 {
        worst(self.cases.iter().filter_map(|case| Some(case.problem.as_ref()?.exit_code)))
    }
}

/// A result file cannot be written.
#[derive(Debug, thiserror::Error)]
#[error("failed to write {}: {source}", path.display())]
pub(super) struct WriteError {
    path: PathBuf,
    source: std::io::Error,
}

impl ResultFiles {
    pub(super) const fn is_empty(&self) -> bool {
        self.junit.is_none() && self.json.is_none()
    }
    /// Writes results that say that the command has not finished. They remain if the process is
    /// killed, in place of those of an earlier run. This also rejects a bad path before any work is
    /// done.
    pub(super) fn start(&self, command: &str) -> Result<(), WriteError> {
        let mut results = Results::new(command);
        let message = "the command is still running or exited before it finished";
        let name = command.to_owned();
        results.add_case(TestCase::incomplete(name, Duration::ZERO, "unfinished", message));
        self.write(&results)
    }

    /// Writes the final results and returns the exit code of the command.
    pub(super) fn finish(&self, results: &Results) -> u8 {
        let written = self.write(results).inspect_err(|error| eprintln!("{error}"));
        let code = worst([results.exit_code(), written.is_err().into()].into_iter());
        verdict_sim::stdout::found(code);
        code
    }

    fn write(&self, results: &Results) -> Result<(), WriteError> {
        if let Some(path) = &self.junit {
            write_file(path, junit::render(results))?;
        }
        if let Some(path) = &self.json {
            write_file(path, serde_json::to_vec_pretty(results).map_err(Into::into))?;
        }
        Ok(())
    }
}

fn write_file(path: &Path, content: std::io::Result<Vec<u8>>) -> Result<(), WriteError> {
    let write = || {
        path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
        std::fs::write(path, content?)
    };
    write().map_err(|source| WriteError { path: path.to_owned(), source })
}

/// Formats a path as one word of a shell command.
pub(super) fn shell_word(path: &Path) -> String {
    let text = path.to_string_lossy();
    shlex::try_quote(&text).map_or_else(|_| text.to_string(), Into::into)
}
