//! `verdict-recordings`: records responses from a running broker, compares a running broker with
//! the recordings, and replays the recordings against an in-process node.

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use clap::{Args, Parser, Subcommand};
use verdict_core::config::BrokerConfig;
use verdict_core::in_memory;
use verdict_recordings::format::RecordingLine;
use verdict_recordings::peer::{NodePeer, Peer, RestartKind, Restarter, SocketPeer};
use verdict_recordings::{Recording, run, settings};

/// The directory that contains the recordings.
const RECORDINGS_DIR: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../scenarios/recordings");

#[derive(Parser)]
#[command(about = "Records responses from Apache Kafka and compares brokers against them")]
struct Cli {
    #[command(subcommand)]
    command: CliCommand,
}

#[derive(Subcommand)]
enum CliCommand {
    /// Record the responses of a running Apache Kafka broker into the files and print what changed.
    Record(BrokerArgs),
    /// Print the responses of a running Apache Kafka broker that differ from the recordings.
    Check(BrokerArgs),
    /// Print the responses of an in-process Verdict node that differ from the recordings.
    Replay {
        /// Write the differences into the files as intentional deviations from Kafka.
        #[arg(long)]
        better: bool,
        /// Give each step of a transaction its own sync and hold no requests, unlike the server.
        #[arg(long, conflicts_with = "better")]
        kafka_order: bool,
        /// Recording files (default: all).
        files: Vec<PathBuf>,
    },
    /// Print the broker configuration that the recordings require.
    Settings {
        /// Recording files (default: all).
        files: Vec<PathBuf>,
    },
}

#[derive(Args)]
struct BrokerArgs {
    /// Address of the broker, as HOST:PORT.
    #[arg(long)]
    bootstrap: String,
    /// Shell command that stops the broker cleanly and starts it again.
    #[arg(long)]
    restart_cmd: Option<String>,
    /// Shell command that kills the broker and starts it again.
    #[arg(long)]
    crash_cmd: Option<String>,
    /// Recording files (default: all).
    files: Vec<PathBuf>,
}

type BoxError = Box<dyn std::error::Error>;

fn main() -> ExitCode {
    let outcome = match Cli::parse().command {
        CliCommand::Record(broker) => with_broker(&broker, true),
        CliCommand::Check(broker) => with_broker(&broker, false),
        CliCommand::Replay { better, kafka_order, files } => {
            let config = in_memory::small();
            replay(files, better, &if kafka_order { config } else { config.with_server_defaults() })
        }
        CliCommand::Settings { files } => print_settings(files),
    };
    match outcome {
        Ok(0) => ExitCode::SUCCESS,
        Ok(differences) => {
            println!("{differences} differences");
            ExitCode::FAILURE
        }
        Err(error) => {
            eprintln!("{error}");
            ExitCode::from(2)
        }
    }
}

fn files_or_all(files: Vec<PathBuf>) -> Result<Vec<PathBuf>, BoxError> {
    if !files.is_empty() {
        return Ok(files);
    }
    let entries = std::fs::read_dir(RECORDINGS_DIR)?.collect::<Result<Vec<_>, _>>()?;
    let paths = entries.into_iter().map(|entry| entry.path());
    let mut paths: Vec<PathBuf> =
        paths.filter(|p| p.extension().is_some_and(|e| e == "txt")).collect();
    paths.sort();
    Ok(paths)
}

fn read(path: &Path) -> Result<Recording, BoxError> {
    let text = std::fs::read_to_string(path).map_err(|e| format!("{}: {e}", path.display()))?;
    let name = path.file_stem().unwrap_or_default().to_string_lossy();
    Ok(Recording::parse(&name, &text)?)
}

/// Returns a callback that runs the shell command to restart the broker. `$SNAPSHOTS` is set to
/// the change that the command must make to the producer snapshots.
fn restarter(broker: &BrokerArgs) -> Restarter<'_> {
    Box::new(|how, snapshots| {
        let command = match how {
            RestartKind::Clean => &broker.restart_cmd,
            RestartKind::Crash => &broker.crash_cmd,
        };
        let command = command.as_ref().ok_or("--restart-cmd or --crash-cmd is not set")?;
        let status =
            Command::new("sh").args(["-c", command]).env("SNAPSHOTS", snapshots.word()).status();
        let status = status.map_err(|e| e.to_string())?;
        if status.success() { Ok(()) } else { Err(format!("{command}: {status}")) }
    })
}

fn with_broker(broker: &BrokerArgs, write: bool) -> Result<usize, BoxError> {
    let mut differences = 0;
    for path in files_or_all(broker.files.clone())? {
        let recording = read(&path)?;
        if recording.restarts() && (broker.restart_cmd.is_none() || broker.crash_cmd.is_none()) {
            println!("{}: skipped because it needs --restart-cmd and --crash-cmd", path.display());
            continue;
        }
        let mut peer = SocketPeer::new(broker.bootstrap.clone(), Some(restarter(broker)));
        let missing = settings::missing(&recording, &mut peer)?;
        if !missing.is_empty() {
            return Err(
                format!("{}: start the broker with {}", path.display(), missing.join(";")).into()
            );
        }
        let suffix = format!(".{:x}", peer.wall_ms());
        let mut recorded = recording.clone();
        let step_result = run(&recording, &mut peer, &suffix)?;
        for step_result in step_result {
            let Some(RecordingLine::Ask(ask)) = recorded.lines.get_mut(step_result.line - 1) else {
                continue;
            };
            if ask.kafka != step_result.answer {
                differences += 1;
                show(step_result.line, &recording, &ask.kafka, &step_result.answer);
                ask.kafka = step_result.answer;
            }
            if ask.ours.as_ref() == Some(&ask.kafka) {
                ask.ours = None;
            }
        }
        if write {
            std::fs::write(&path, recorded.to_string())?;
        }
    }
    Ok(differences)
}

fn show(line: usize, recording: &Recording, expected: &str, got: &str) {
    let request = recording.lines.get(line - 1).map(RecordingLine::question).unwrap_or_default();
    println!("{}.txt:{line}: {request}\n  - {expected}\n  + {got}", recording.name);
}

fn replay(files: Vec<PathBuf>, better: bool, config: &BrokerConfig) -> Result<usize, BoxError> {
    let mut differences = 0;
    for path in files_or_all(files)? {
        let recording = read(&path)?;
        if !recording.lines.iter().any(|line| matches!(line, RecordingLine::Ask(_))) {
            return Err(format!("{}: the recording has no request", path.display()).into());
        }
        let mut written = recording.clone();
        let mut peer = NodePeer::start_from(config.clone(), recording.settings())?;
        for step_result in run(&recording, &mut peer, "")? {
            let Some(RecordingLine::Ask(ask)) = written.lines.get_mut(step_result.line - 1) else {
                continue;
            };
            if ask.expected() != step_result.answer {
                differences += 1;
                show(step_result.line, &recording, ask.expected(), &step_result.answer);
                ask.ours = (ask.kafka != step_result.answer).then_some(step_result.answer);
            }
        }
        if better {
            std::fs::write(&path, written.to_string())?;
        }
    }
    Ok(differences)
}

fn print_settings(files: Vec<PathBuf>) -> Result<usize, BoxError> {
    let mut all = std::collections::BTreeSet::new();
    for path in files_or_all(files)? {
        all.extend(read(&path)?.settings().map(|(name, value)| format!("{name}={value}")));
    }
    println!("{}", all.into_iter().collect::<Vec<_>>().join(";"));
    Ok(0)
}
