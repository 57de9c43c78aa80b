//! The `verdict rehearse` subcommand.

mod options;
mod plan;
mod variables;

use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use tokio::sync::watch;
use verdict_core::printable::escape;
use verdict_server::lifecycle::LifecycleState;
use verdict_testkit::rehearse::{Rehearsal, RehearsalReport, RunOutcome};

pub(super) use self::options::Options;
use self::options::{ResolvedOptions, parse_time};
use super::exit_codes::{EXIT_FAILED, EXIT_HUNG, EXIT_WRONG_OUTPUT};
use super::serve::handle_signals;
use super::{CliError, EXIT_FAILURE};

const VIOLATIONS_DEFAULT: usize = 10;

pub(super) fn run(options: Options) -> Result<(), CliError> {
    let ResolvedOptions { options, directory, replayed } = options.resolve()?;
    if replayed.is_some() && std::env::current_dir().is_ok_and(|current| current != directory) {
        let directory = escape(&directory.to_string_lossy());
        // Progress output is best effort.
        let _ = writeln!(std::io::stderr(), "running the program in {directory}");
    }
    let (stop, stopped) = watch::channel(LifecycleState::Run);
    let rehearsal = Rehearsal {
        plan: Arc::new(plan::build(&options, directory)?),
        stop: stopped,
        runs: options.runs,
        time: parse_time("time", options.time.as_deref())?,
        jobs: options.jobs.unwrap_or(1).max(1),
        save: options.save.clone().unwrap_or_else(|| ".".into()),
        seed: options.seed.unwrap_or(0),
        violations_max: options.violations.unwrap_or(VIOLATIONS_DEFAULT).max(1),
        on_progress: |line| {
            // Progress output is best effort.
            let _ = writeln!(std::io::stderr(), "{line}");
        },
    };
    let reports = options.junit.iter().chain(&options.json).filter_map(|file| file.parent());
    for directory in reports.chain([&*rehearsal.save]) {
        std::fs::create_dir_all(directory).map_err(|error| write_error(directory, &error))?;
    }
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let report = runtime.map_err(|error| CliError::new(EXIT_FAILURE, error))?.block_on(async {
        tokio::spawn(stop_on_hangup(stop.clone()));
        match handle_signals(stop) {
            Ok(signals) => drop(tokio::spawn(signals)),
            Err(error) => tracing::warn!(
                %error,
                "failed to install signal handlers; a signal will end the process immediately"
            ),
        }
        rehearsal.rehearse(replayed.as_ref()).await
    });
    // A closed stdout must not change the exit code.
    let _ = std::io::stdout().write_all(report.text().as_bytes());
    if let Some(file) = &options.junit {
        report
            .junit()
            .and_then(|xml| std::fs::write(file, xml))
            .map_err(|error| write_error(file, &error))?;
    }
    if let Some(file) = &options.json {
        std::fs::write(file, format!("{:#}\n", report.json()))
            .map_err(|error| write_error(file, &error))?;
    }
    exit_status(&report)
}

/// Stops the rehearsal when its terminal is closed. The programs have their own process groups, so
/// they would otherwise keep running.
async fn stop_on_hangup(stop: watch::Sender<LifecycleState>) {
    super::hangup::listen().await;
    stop.send_replace(LifecycleState::Stop);
}

fn write_error(path: &Path, error: &std::io::Error) -> CliError {
    CliError::new(EXIT_FAILURE, format_args!("failed to write {}: {error}", path.display()))
}

fn exit_status(report: &RehearsalReport) -> Result<(), CliError> {
    let codes = report.outcomes().map(|outcome| match outcome {
        RunOutcome::Passed => 0,
        RunOutcome::Failed(_) => EXIT_FAILED,
        RunOutcome::Hung(_) => EXIT_HUNG,
        RunOutcome::Violated(_) | RunOutcome::CheckFailed(..) => EXIT_WRONG_OUTPUT,
    });
    match (codes.max(), &report.error) {
        (Some(code @ 1..), _) => Err(CliError::new(
            code,
            format_args!("violations found: {}", report.outcomes().count()),
        )),
        (_, Some(error)) => Err(CliError::of_lines(EXIT_FAILURE, error.to_string().lines())),
        (_, None) => Ok(()),
    }
}
