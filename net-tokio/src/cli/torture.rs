//! The `verdict torture` subcommand.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};

use clap::{Args, value_parser};
use verdict_client::history_recorder::HistoryRecorder;
use verdict_torture::cluster::{ClusterOptions, Nemesis};
use verdict_torture::local_cluster::{BROKER_COUNT_RANGE, unless_interrupted};
use verdict_torture::{
    self, ExternalBroker, KillCommands, Torture, TortureError, cluster, third_party,
};

use super::{CliError, EXIT_CONFIG, EXIT_FAILURE, EXIT_VIOLATION};

#[derive(Debug, Args)]
pub(super) struct Options {
    /// Number of times to kill the broker
    #[arg(long, value_name = "N", default_value_t = 10)]
    rounds: u32,
    /// Number of concurrent transactional producers
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = clap::value_parser!(u16).range(..=65_533))]
    producers: u16,
    /// Maximum uptime of the broker between kills, in ms
    #[arg(long, value_name = "MS", default_value_t = 600)]
    uptime_ms: u64,
    /// Set a broker property. Can be repeated
    #[arg(short = 'o', value_name = "KEY=VALUE", conflicts_with = "bootstrap")]
    set: Vec<String>,
    /// Test an existing Kafka-compatible broker instead of starting one. Use only a broker that you
    /// own: the test creates a topic and generates load. For a cluster, separate the addresses with
    /// commas
    #[arg(long, value_name = "HOST:PORT", group = "external")]
    bootstrap: Option<String>,
    /// Start a local cluster of N brokers that share a bucket, instead of a standalone broker
    #[arg(long, value_name = "N", conflicts_with = "bootstrap")]
    #[arg(value_parser = value_parser!(u16).range(BROKER_COUNT_RANGE))]
    brokers: Option<u16>,
    /// Bucket for --brokers. Data is written under a new trial-* prefix and is not deleted
    /// [default: a temporary directory]
    #[arg(long, value_name = "BUCKET", requires = "brokers", group = "external")]
    bucket: Option<String>,
    /// Comma-separated faults to inject in rotation [default: all that are possible with the
    /// bucket]
    #[arg(
        long,
        value_name = "KINDS",
        requires = "brokers",
        conflicts_with = "bootstrap",
        value_delimiter = ','
    )]
    faults: Vec<Nemesis>,
    /// Command that kills the broker at --bootstrap or the object store at --bucket. Without it,
    /// that service is not killed
    #[arg(long, value_name = "COMMAND", requires = "external", requires = "start")]
    kill: Option<String>,
    /// Command that restarts the killed service with the same data
    #[arg(long, value_name = "COMMAND", requires = "kill")]
    start: Option<String>,
    /// Write the client history to this file as JSON Lines
    #[arg(long, value_name = "FILE")]
    history: Option<PathBuf>,
    /// Instead of killing the broker, inject a network fault at each request of a third-party producer.
    /// The command starts a driver for that client
    #[arg(long, value_name = "COMMAND")]
    #[arg(conflicts_with_all = ["rounds", "uptime_ms", "brokers", "kill", "history"])]
    client: Option<String>,
}

pub(super) fn run(args: Options) -> Result<(), CliError> {
    if args.brokers.is_some() && args.producers == 0 {
        return Err(CliError::new(EXIT_CONFIG, "--brokers requires --producers to be at least 1"));
    }
    let runtime =
        tokio::runtime::Runtime::new().map_err(|error| CliError::new(EXIT_FAILURE, error))?;
    let program = std::env::current_exe().map_err(|error| CliError::new(EXIT_FAILURE, error))?;
    let torture = Torture {
        program,
        rounds: args.rounds,
        producers: args.producers,
        life_ms: args.uptime_ms,
        settings: args.set,
    };
    if let Some(driver) = &args.client {
        let test = third_party::run(&torture, args.bootstrap.as_deref(), driver);
        return conclude_client_test(runtime.block_on(test));
    }
    let kill_commands = args.kill.zip(args.start).map(|(kill, start)| KillCommands { kill, start });
    let kills = if args.bootstrap.is_some() && kill_commands.is_none() { 0 } else { args.rounds };
    let write_error = |error: std::io::Error| {
        let path = args.history.as_deref().unwrap_or(Path::new(""));
        CliError::new(
            EXIT_FAILURE,
            format_args!("failed to write history file {}: {error}", path.display()),
        )
    };
    // Create the file before the run, so that a bad path cannot lose the history of a violation.
    let history = args.history.as_ref().map(File::create).transpose().map_err(write_error)?;
    let recorder = HistoryRecorder::default();
    let result = if let Some(count) = args.brokers {
        let cluster_options = ClusterOptions {
            count,
            bucket: args.bucket,
            bucket_commands: kill_commands,
            faults: args.faults,
        };
        let result = runtime.block_on(unless_interrupted(cluster::run(
            &torture,
            &cluster_options,
            &recorder,
        )));
        result.unwrap_or_else(|error| Err(error.into())).map(|report| report.to_string())
    } else {
        let external =
            args.bootstrap.map(|address| ExternalBroker { address, deaths: kill_commands });
        let result =
            runtime.block_on(verdict_torture::run_recorded(&torture, external.as_ref(), &recorder));
        result.map(|summary| format!("survived {kills} kills: {summary}"))
    };
    let written = history.map_or(Ok(()), |file| recorder.write(BufWriter::new(file)));
    match result {
        Ok(report) => {
            report_evidence(&recorder)?;
            if kills == 0 {
                let note = "no fault was injected, so this run says nothing about recovery";
                let _ = writeln!(std::io::stderr(), "{note}");
            }
            let mut stdout = std::io::stdout();
            // A closed stdout must not change the exit code.
            let _ = writeln!(stdout, "{report}");
            written.map_err(write_error)
        }
        Err(error) => {
            let code = if error.is_violation() { EXIT_VIOLATION } else { EXIT_FAILURE };
            match error {
                // In a cluster this error already names the broker or client, and is rarely about
                // starting a process, so omit the wrapper's message.
                TortureError::Process(error) if args.brokers.is_some() => {
                    Err(CliError::of_lines(code, error.to_string().lines()))
                }
                error => Err(CliError::of_lines(code, error.to_string().lines())),
            }
        }
    }
}

fn conclude_client_test(
    result: Result<third_party::ClientReport, TortureError>,
) -> Result<(), CliError> {
    let report = result.map_err(|error| CliError::new(EXIT_FAILURE, error))?;
    // A closed stdout must not change the exit code.
    let _ = writeln!(std::io::stdout(), "{report}");
    if !report.violations.is_empty() {
        return Err(CliError::new(EXIT_VIOLATION, "a network fault broke a transaction"));
    }
    if !report.stuck.is_empty() {
        return Err(CliError::new(EXIT_FAILURE, "the client did not recover from a network fault"));
    }
    Ok(())
}

/// Prints what the oracles checked, and fails if that is too little.
fn report_evidence(recorder: &HistoryRecorder) -> Result<(), CliError> {
    let assessment = recorder.assess();
    // Scripts read the report from stdout.
    let _ = writeln!(std::io::stderr(), "{}", assessment.account);
    match assessment.incomplete {
        Some(reason) => {
            Err(CliError::new(EXIT_FAILURE, format!("the test is incomplete: {reason}")))
        }
        None => Ok(()),
    }
}
