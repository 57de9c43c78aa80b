//! The `verdict rehearse` subcommand.

use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use tokio::sync::watch;
use verdict_server::config::{RawProperties, ServerConfig};
use verdict_server::lifecycle::LifecycleState;
use verdict_testkit::exactly_once_check::{ExactlyOnceCheck, MatchKey};
use verdict_testkit::fault_injection::SETTINGS;
use verdict_testkit::rehearse::{Rehearsal, RehearsalPlan, RehearsalReport, RunOutcome, Schedule};

use super::serve::handle_signals;
use super::{CliError, EXIT_CONFIG, EXIT_FAILURE};

/// The exit codes for a command that failed, hung, or violated exactly-once processing. They match
/// the simulator's.
const EXIT_FAILED: u8 = 127;
const EXIT_HUNG: u8 = 128;
const EXIT_NOT_EXACTLY_ONCE: u8 = 129;

#[derive(Debug, Args)]
pub(super) struct Options {
    /// Input topic of the application. Can be repeated
    #[arg(long, value_name = "TOPIC", required = true)]
    from: Vec<String>,
    /// Output topic, to which the application writes one record per input record. Can be repeated
    #[arg(long, value_name = "TOPIC", required = true)]
    to: Vec<String>,
    /// How to match input and output records: key, header:NAME, json:FIELD, or count
    #[arg(long = "match", value_name = "BY", default_value = "key")]
    by: MatchKey,
    /// Time limit, such as 90s, 10m or 2h. A violation found near the end is still reproduced
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = time)]
    time: Duration,
    /// Maximum number of runs, excluding those that reproduce a violation
    #[arg(long, value_name = "N", default_value_t = u64::MAX, hide_default_value = true)]
    runs: u64,
    /// Number of runs to execute in parallel
    #[arg(long, value_name = "N", default_value_t = 1)]
    jobs: usize,
    /// Stop after this many violations
    #[arg(long, alias = "findings", value_name = "N", default_value_t = 10)]
    violations: usize,
    /// Time after which a run is considered hung [default: 60s plus five times the duration of a
    /// run without faults]
    #[arg(long, value_name = "TIME", value_parser = time)]
    hang: Option<Duration>,
    /// Restart the command up to N times if it fails, as a supervisor would
    #[arg(long, value_name = "N", default_value_t = 0)]
    restarts: u32,
    /// Random seed for the schedules that combine several faults
    #[arg(long, value_name = "N", default_value_t = 0)]
    seed: u64,
    /// Directory in which to save violations
    #[arg(long, value_name = "DIR", default_value = ".")]
    save: PathBuf,
    /// Replay a saved violation
    #[arg(long, value_name = "FILE")]
    replay: Option<PathBuf>,
    /// Set a broker property. Can be repeated
    #[arg(short = 'o', value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Command to run. KAFKA_BOOTSTRAP_SERVERS is set to the address of an empty broker
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<String>,
}

/// Parses a duration with a unit, such as `90s`.
fn time(text: &str) -> Result<Duration, String> {
    humantime::parse_duration(text).map_err(|error| {
        let message = match (error, text) {
            (humantime::DurationError::NumberOverflow, _) => "the duration is too large",
            (_, "s" | "m" | "h") => "expected a whole number before the unit",
            _ => "expected a duration with the unit s, m or h, such as 90s, 10m or 2h",
        };
        message.to_owned()
    })
}

pub(super) fn run(options: Options) -> Result<(), CliError> {
    let failed = |error: std::io::Error| CliError::new(EXIT_FAILURE, error);
    std::fs::create_dir_all(&options.save).map_err(failed)?;
    let replayed = options.replay.as_ref().map(|file| {
        let config_error = |error| {
            CliError::new(
                EXIT_CONFIG,
                format_args!("failed to read replay file {}: {error}", file.display()),
            )
        };
        Schedule::read(file).map_err(config_error)
    });
    let replayed = replayed.transpose()?;
    let plan = RehearsalPlan {
        command: options.command,
        check: ExactlyOnceCheck { from: options.from, to: options.to, by: options.by },
        settings: load_config(&options.set)?,
        hang_timeout: options.hang,
        restarts: options.restarts,
    };
    let (stop, stopped) = watch::channel(LifecycleState::Run);
    let rehearsal = Rehearsal {
        plan: Arc::new(plan),
        stop: stopped,
        runs: options.runs,
        time: options.time,
        jobs: options.jobs.max(1),
        save: options.save,
        seed: options.seed,
        violations_max: options.violations.max(1),
        on_progress: |line| {
            // Progress output is best effort.
            let _ = writeln!(std::io::stderr(), "{line}");
        },
    };
    let runtime =
        tokio::runtime::Builder::new_multi_thread().enable_all().build().map_err(failed)?;
    let report = runtime.block_on(async {
        match handle_signals(stop) {
            Ok(signals) => drop(tokio::spawn(signals)),
            Err(error) => tracing::warn!(
                %error,
                "failed to install signal handlers; a signal will end the process immediately"
            ),
        }
        match &replayed {
            Some(schedule) => rehearsal.replay(schedule).await,
            None => rehearsal.rehearse().await,
        }
    });
    print_report(&report.map_err(|error| CliError::new(EXIT_FAILURE, error))?)
}

fn load_config(set: &[String]) -> Result<ServerConfig, CliError> {
    let mut raw = RawProperties::default();
    SETTINGS.iter().for_each(|(name, value)| raw.add_option(&format!("{name}={value}")));
    set.iter().for_each(|setting| raw.add_option(setting));
    let mut settings = ServerConfig::default();
    let config_error =
        |config_error: Vec<String>| CliError::new(EXIT_CONFIG, config_error.join("\n"));
    for warning in raw.apply(&mut settings, true).map_err(config_error)? {
        tracing::warn!("{warning}");
    }
    "127.0.0.1:0".clone_into(&mut settings.listen);
    Ok(settings)
}

fn print_report(report: &RehearsalReport) -> Result<(), CliError> {
    let mut stdout = std::io::stdout().lock();
    let RehearsalReport { runs, unstruck, findings, is_stopped, error } = report;
    let unstruck = match unstruck {
        0 => String::new(),
        count => format!("; in {count} of them, not all faults fired"),
    };
    let stopped = if *is_stopped { ", stopped" } else { "" };
    let mut text = format!("{runs} runs{stopped}{unstruck}\n");
    for violation in findings {
        text += &format!("\n{}\n", violation.description);
        if violation.file.components().next().is_some() {
            text += &format!(
                "  to reproduce: verdict rehearse --replay {} …\n",
                violation.file.display()
            );
        }
    }
    if let Some(error) = error {
        text += &format!("\nstopped early: {error}\n");
    }
    // A closed stdout must not change the exit code.
    let _ = stdout.write_all(text.as_bytes());
    let code = findings.iter().map(|violation| match violation.outcome {
        RunOutcome::Passed => 0,
        RunOutcome::Failed(_) => EXIT_FAILED,
        RunOutcome::Hung(_) => EXIT_HUNG,
        RunOutcome::Violated(_) => EXIT_NOT_EXACTLY_ONCE,
    });
    match code.max() {
        None | Some(0) => match error {
            Some(error) => Err(CliError::new(EXIT_FAILURE, error)),
            None => Ok(()),
        },
        Some(code) => {
            Err(CliError::new(code, format_args!("violations found: {}", findings.len())))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duration_requires_a_unit() {
        assert_eq!(time("90s"), Ok(Duration::from_secs(90)));
        assert_eq!(time("10m"), Ok(Duration::from_secs(600)));
        assert_eq!(time("1h 30m"), Ok(Duration::from_secs(5_400)));
        for bad in ["", "10", "m", "1x", "99999999999999999999h", "18446744073709551615h"] {
            assert!(time(bad).is_err(), "{bad}");
        }
    }
}
