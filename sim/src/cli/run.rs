//! The subcommands that execute single runs: `run`, `replay` and `canary`.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use verdict_core::marks::Mark;
use verdict_sim::scenario::{Scenario, ScenarioError, read_file};
use verdict_sim::search::page;
use verdict_sim::search::save::commit;
use verdict_sim::trace::{Trace, TraceDetail};
use verdict_sim::world::run::{RunFailure, RunResult, run_seed};
use verdict_sim::world::{BrokerProfile, Seed};
use verdict_sim::{exit_codes, say, stdout};

use super::args::TraceLevel;
use super::results::{Problem, ResultFiles, Results, TestCase, WriteError, shell_word};
use super::{is_verbose, timed};

pub(super) fn make_trace(wanted: Option<TraceLevel>, page: Option<&Path>) -> Trace {
    let trace = match wanted {
        None => Trace::quiet(),
        Some(TraceLevel::Events) => Trace::printed(TraceDetail::Events),
        Some(TraceLevel::Disk) => Trace::printed(TraceDetail::Disk),
    };
    if page.is_some() { trace.with_timeline() } else { trace }
}

/// Writes the HTML timeline of a run if `path` is set. Returns `false` if the write fails.
fn write_page(
    path: Option<&Path>,
    title: &str,
    command: String,
    broker: Option<String>,
    run: &mut RunResult,
) -> bool {
    let Some(path) = path else { return true };
    let mut facts = vec![("to reproduce:", command), ("commit", commit())];
    facts.extend(broker.map(|broker| ("broker", broker)));
    match page::write(path, title, &facts, run) {
        Ok(()) => {
            say!("wrote the timeline to {}; open it in a browser", path.display());
            true
        }
        Err(error) => {
            eprintln!("failed to write {}: {error}", path.display());
            false
        }
    }
}

pub(super) fn run_canary(save: Option<&Path>) -> ExitCode {
    // The lying disk also breaks invariants of the core, in seeds that the search skips.
    std::panic::set_hook(Box::new(|_| {}));
    let (recorded, run) = match verdict_sim::search::canary::check() {
        Ok(found) => found,
        Err(reason) => {
            say!("CANARY: {reason}");
            return ExitCode::from(1);
        }
    };
    let Some(failure) = &run.failure else { return ExitCode::from(1) };
    say!("canary detected as expected: {failure}");
    let text = save.map(|path| {
        let text = recorded.to_file(None, &run, failure, &commit());
        text.map_err(std::io::Error::other).and_then(|text| std::fs::write(path, text))
    });
    if let Some(Err(error)) = text {
        say!("failed to save the run: {error}");
        return ExitCode::from(1);
    }
    ExitCode::SUCCESS
}

pub(super) fn run_one(seed: Seed, trace: Option<TraceLevel>, page: Option<&Path>) -> ExitCode {
    say!("{seed}");
    let run = run_seed(seed, make_trace(trace, page));
    say!(
        "hash {:016x}, {} inputs, {} operations, {} broker starts, {:.3} simulated s",
        run.hash,
        run.inputs,
        run.operations,
        run.lives,
        run.simulated.as_secs_f64()
    );
    let hit = Mark::ALL.iter().zip(&run.marks).filter(|&(_, &count)| count > 0 && is_verbose());
    for (mark, count) in hit {
        say!("  {count:>8} {}", mark.name());
    }
    let command = format!("verdict-sim run {seed}");
    report_run(run, page, &format!("Seed {}", seed.number), command)
}

/// Writes the HTML timeline if requested, prints the failure if there is one, and returns the exit
/// code.
pub(super) fn report_run(
    mut run: RunResult,
    page: Option<&Path>,
    title: &str,
    command: String,
) -> ExitCode {
    let written = write_page(page, title, command, None, &mut run);
    match run.failure {
        Some(failure) => {
            stdout::found(failure.exit_code());
            say!("{failure}");
            ExitCode::from(failure.exit_code())
        }
        None if !written => ExitCode::FAILURE,
        None => ExitCode::SUCCESS,
    }
}

/// The behaviour that the command line gives the brokers of each file.
#[derive(Clone, Copy)]
pub(super) enum Brokers {
    OfFile,
    LowLatency,
    Profile(BrokerProfile),
}

impl Brokers {
    pub(super) const fn of_flags(broker: Option<BrokerProfile>, as_server: bool) -> Self {
        match broker {
            Some(profile) => Self::Profile(profile),
            None if as_server => Self::LowLatency,
            None => Self::OfFile,
        }
    }

    fn flag(self) -> String {
        match self {
            Self::OfFile => String::new(),
            Self::LowLatency => " --as-server".to_owned(),
            Self::Profile(profile) => {
                let value = clap::ValueEnum::to_possible_value(&profile);
                format!(" --broker {}", value.expect("no profile is hidden").get_name())
            }
        }
    }

    fn load(self, path: &Path) -> Result<Scenario, ScenarioError> {
        match self {
            Self::OfFile => Scenario::load(path),
            Self::LowLatency => Scenario::load(path).map(|own| own.as_server().unwrap_or(own)),
            Self::Profile(profile) => Scenario::parse_with(&read_file(path)?, profile),
        }
    }
}

/// Returns the scenarios of a directory. If there are none, returns the path itself, which then fails to load.
pub(super) fn scenario_files(path: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(path).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let mut files: Vec<_> =
        entries.unwrap_or_default().iter().map(std::fs::DirEntry::path).collect();
    files.retain(|file| file.extension().is_some_and(|it| it == "toml"));
    files.sort();
    if files.is_empty() { vec![path.to_owned()] } else { files }
}

/// Writes the outcome of a file into it. Returns `false` if that fails.
pub(super) fn write_checks(path: &Path) -> bool {
    let write = || -> Result<(), Box<dyn std::error::Error>> {
        let text = read_file(path)?;
        Ok(std::fs::write(path, Scenario::parse(&text)?.with_written_checks(&text)?)?)
    };
    let result = write();
    match &result {
        Ok(()) => say!("wrote the checks to {}", path.display()),
        Err(error) => eprintln!("{}: {error}", path.display()),
    }
    result.is_ok()
}

pub(super) fn replay(
    files: &[PathBuf],
    brokers: Brokers,
    trace: Option<TraceLevel>,
    page: Option<&Path>,
    result_files: &ResultFiles,
) -> Result<u8, WriteError> {
    result_files.start("replay")?;
    let mut results = Results::new("replay");
    for path in files {
        let command = format!("verdict-sim replay{} {}", brokers.flag(), shell_word(path));
        let mut broker = None;
        let (problem, took) = timed(|| match brokers.load(path) {
            Ok(scenario) => {
                say!("{}: {}", path.display(), scenario.title);
                say!("  broker: {}", broker.insert(scenario.broker()));
                scenario.start_note().inspect(|note| say!("  {note}"));
                let tells_story = files.len() == 1 && scenario.has_story();
                let trace = make_trace(trace, page);
                let mut run = scenario.run(if tells_story { trace.with_timeline() } else { trace });
                if let Some(story) =
                    run.story.as_ref().filter(|story| tells_story && !story.is_empty())
                {
                    say!("\n{story}\n");
                }
                results.add_runs(1, &run.marks);
                results.account.add(&run.account);
                let problem = problem_of(&scenario, &run);
                if let (Some(problem), None, Some(timeline)) =
                    (&problem, &run.failure, &mut run.timeline)
                {
                    timeline.add_violation("scenario", &problem.message);
                }
                let written =
                    write_page(page, &scenario.title, command.clone(), broker.clone(), &mut run);
                if problem.is_some() || is_verbose() {
                    for difference in scenario.differences(&results.commit, &run) {
                        say!("  note: {difference}");
                    }
                }
                let unwritten = || Problem::new("page", "the timeline was not written", 1);
                let problem = problem.or_else(|| (!written).then(unwritten))?;
                stdout::found(problem.exit_code);
                say!("  FAILED {}", problem.message.replace('\n', "\n  "));
                say!("  {command} --trace");
                Some(problem)
            }
            Err(error) => {
                stdout::found(exit_codes::BROKEN);
                say!("{}: {error}", path.display());
                Some(Problem::new("invalid", error.to_string(), exit_codes::BROKEN))
            }
        });
        let case = TestCase { broker, ..TestCase::new(path.display().to_string(), took, problem) };
        results.add_case(case.with_command(format!("{command} --trace")));
    }
    let code = result_files.finish(&results);
    if results.runs > 0 && is_verbose() {
        say!("{}", results.account);
    }
    let passed = results.cases.iter().filter(|case| case.problem.is_none()).count();
    say!("{passed} passed, {} failed", files.len() - passed);
    Ok(code)
}

/// Returns the reason why a run does not meet the expectations of its file.
fn problem_of(scenario: &Scenario, run: &RunResult) -> Option<Problem> {
    let message = scenario.complaint(run)?;
    let exit_code = run.failure.as_ref().map_or(exit_codes::SAFETY, RunFailure::exit_code);
    let kind = match &run.failure {
        _ if message.starts_with("stale") => "stale".to_owned(),
        Some(failure) => failure.found_by(),
        None => "expectation".to_owned(),
    };
    Some(Problem { kind, message, exit_code })
}
