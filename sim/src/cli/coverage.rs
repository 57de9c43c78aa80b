//! The `coverage` subcommand: fails if a set of runs left a coverage mark unhit.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use verdict_core::marks::Mark;
use verdict_sim::history::Exemption;
use verdict_sim::oracles::{Account, Subject, oracle_label};
use verdict_sim::search::coverage::{ReachedBy, reached_by};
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

/// The least share of the explored worlds, in percent, that must give each oracle something to
/// check, starting with O1. O22 applies only to scenarios.
const CHECKED_PERCENT_MIN: [u64; 29] = [
    95, 95, 95, 95, 55, 95, 75, 95, 95, 15, 50, 30, 95, 95, 12, 90, 40, 95, 3, 30, 7, 0, 40, 6, 15,
    10, 7, 10, 90,
];
/// The least share of the records and requests, in percent, that the oracles must judge. Retention,
/// deletion and compaction remove many records, and with them the evidence for some fetches.
const JUDGED_PERCENT_MIN: [(Subject, u64); 8] = [
    (Subject::Records, 70),
    (Subject::CompactedKeys, 95),
    (Subject::Fetches, 90),
    (Subject::Transactions, 95),
    (Subject::OffsetReads, 95),
    (Subject::CoordinatorResponses, 95),
    (Subject::RestrictedRequests, 90),
    (Subject::ShareRecords, 95),
];
/// The largest share of the explored worlds, in percent, whose final logs may go unchecked.
const DESTROYED_PERCENT_MAX: u64 = 1;

/// Describes each share of the explored worlds that is out of its bounds.
fn shortfalls(all: &[Results]) -> Vec<String> {
    let mut problems = Vec::new();
    let mut require = |what: &str, percent: u64, least: u64| {
        if percent < least {
            problems.push(format!("{percent}% of the worlds {what}, expected at least {least}%"));
        }
    };
    let mut total = Account::default();
    for Results { account, .. } in all.iter().filter(|results| results.command != "replay") {
        require("commit under faults", account.percent(account.commits.runs), 85);
        // With a bucket, a decision usually shares a PUT with its completion, so the range of those
        // worlds has fewer recoveries than the others. In a thousand worlds, chance alone moves this share
        // and the next by two or three points.
        require("recover from PrepareCommit", account.percent(account.recoveries.runs), 22);
        require("fence a zombie member", account.percent(account.fenced_members.runs), 12);
        total.add(account);
    }
    require("fence a zombie member", total.percent(total.fenced_members.runs), 15);
    require("recover from PrepareCommit", total.percent(total.recoveries.runs), 30);
    for (index, least) in CHECKED_PERCENT_MIN.into_iter().enumerate() {
        let runs = total.checked.get(index).copied().unwrap_or(0);
        require(
            &format!("are checked by {}", oracle_label(index as u8 + 1)),
            total.percent(runs),
            least,
        );
    }
    let destroyed = total.exemptions.get(&Exemption::DataDestroyed).copied().unwrap_or(0);
    require(
        "keep their data",
        total.percent(total.runs.saturating_sub(destroyed)),
        100 - DESTROYED_PERCENT_MAX,
    );
    for (subject, least) in JUDGED_PERCENT_MIN {
        let percent = total.judged.get(&subject).map_or(0, |tally| tally.percent());
        if percent < least {
            let subject = subject.description();
            problems.push(format!(
                "{percent}% of the {subject} are judged, expected at least {least}%"
            ));
        }
    }
    problems
}

pub(super) fn list_marks() -> ExitCode {
    let marks = Mark::ALL.iter().map(|mark| (mark.name(), mark.meaning()));
    for (name, meaning) in marks.collect::<std::collections::BTreeMap<_, _>>() {
        say!("{name}: {meaning}");
    }
    ExitCode::SUCCESS
}

pub(super) fn check_coverage(files: &[PathBuf], checks_minimums: bool) -> ExitCode {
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
    let shortfalls = if checks_minimums { shortfalls(&all) } else { Vec::new() };
    let code = u8::from(missed > 0 || !shortfalls.is_empty());
    stdout::found(code);
    shortfalls.iter().for_each(|shortfall| say!("FAILED {shortfall}"));
    for &mark in &unhit {
        match reached_by(mark) {
            ReachedBy::NoWorld(reason) => say!("not required: {}: {reason}", mark.name()),
            _ => say!("NEVER HIT: {}", mark.name()),
        }
    }
    let runs = all.iter().map(|results| results.runs).fold(0, u64::saturating_add);
    say!("{runs} runs hit {} of {} marks", Mark::ALL.len() - unhit.len(), Mark::ALL.len());
    if missed == 0 {
        return ExitCode::from(code);
    }
    say!(
        "FAILED {missed} required marks were never hit. Write a scenario for each, or find a seed \
         with `verdict-sim explore --reaches MARK` and shrink it to one."
    );
    ExitCode::FAILURE
}
