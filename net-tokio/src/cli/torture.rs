//! `verdict torture`: its options and its last line.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};

use clap::{Args, value_parser};
use verdict_client::history_recorder::Recorder;
use verdict_torture::cluster::{Death, Members};
use verdict_torture::local_cluster::{MEMBERS, unless_interrupted};
use verdict_torture::{self, Deaths, There, Torture, TortureError, cluster};

use super::{EXIT_CONFIG, EXIT_FAILURE, EXIT_VIOLATION, Failure};

#[derive(Debug, Args)]
pub(super) struct Options {
    /// How often the broker is killed
    #[arg(long, value_name = "N", default_value_t = 10)]
    rounds: u32,
    /// How many transactional producers run beside each other
    #[arg(long, value_name = "N", default_value_t = 4)]
    producers: u16,
    /// Longest life of the broker between two kills, in ms
    #[arg(long, alias = "life-ms", value_name = "MS", default_value_t = 600)]
    uptime_ms: u64,
    /// One setting for the broker by its Kafka name; repeatable
    #[arg(short = 'o', value_name = "KEY=VALUE", conflicts_with = "bootstrap")]
    set: Vec<String>,
    /// A broker that is there already, of whatever make, instead of one of its own. It must be yours: it
    /// gets a new topic, and load. Of a cluster name several, with commas between them
    #[arg(long, value_name = "HOST:PORT", group = "external")]
    bootstrap: Option<String>,
    /// A cluster of its own with so many members over one bucket, instead of one broker
    #[arg(long, alias = "members", value_name = "N", conflicts_with = "bootstrap")]
    #[arg(value_parser = value_parser!(u16).range(MEMBERS))]
    brokers: Option<u16>,
    /// Their bucket. It gets a new folder trial-..., which stays [default: a temporary folder]
    #[arg(long, value_name = "BUCKET", requires = "brokers", group = "external")]
    bucket: Option<String>,
    /// How they die, in turn, with commas between [default: in all ways that the bucket allows]
    #[arg(
        long,
        alias = "deaths",
        value_name = "KINDS",
        requires = "brokers",
        value_delimiter = ','
    )]
    faults: Vec<Death>,
    /// The command that kills what --bootstrap or --bucket names; without one it lives
    #[arg(long, value_name = "COMMAND", requires = "external", requires = "start")]
    kill: Option<String>,
    /// The command that starts it again, on the same data
    #[arg(long, value_name = "COMMAND", requires = "kill")]
    start: Option<String>,
    /// Writes what the clients saw into a file of JSON lines
    #[arg(long, value_name = "FILE")]
    history: Option<PathBuf>,
}

pub(super) fn run(args: Options) -> Result<(), Failure> {
    if args.brokers.is_some() && args.producers == 0 {
        return Err(Failure::new(EXIT_CONFIG, "--brokers needs a producer at least"));
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::new(EXIT_FAILURE, error))?;
    let program = std::env::current_exe().map_err(|error| Failure::new(EXIT_FAILURE, error))?;
    let torture = Torture {
        program,
        rounds: args.rounds,
        producers: args.producers,
        life_ms: args.uptime_ms,
        settings: args.set,
    };
    let deaths = args.kill.zip(args.start).map(|(kill, start)| Deaths { kill, start });
    let kills = if args.bootstrap.is_some() && deaths.is_none() { 0 } else { args.rounds };
    let unwritable = |error: std::io::Error| {
        let path = args.history.as_deref().unwrap_or(Path::new(""));
        Failure::new(EXIT_FAILURE, format_args!("{}: {error}", path.display()))
    };
    // Before the run: a violation must not be lost for want of a file.
    let history = args.history.as_ref().map(File::create).transpose().map_err(unwritable)?;
    let recorder = Recorder::default();
    let done = if let Some(count) = args.brokers {
        let members =
            Members { count, bucket: args.bucket, bucket_deaths: deaths, deaths: args.faults };
        let done =
            runtime.block_on(unless_interrupted(cluster::run(&torture, &members, &recorder)));
        done.unwrap_or_else(|error| Err(error.into())).map(|report| report.to_string())
    } else {
        let there = args.bootstrap.map(|address| There { address, deaths });
        let done =
            runtime.block_on(verdict_torture::run_recorded(&torture, there.as_ref(), &recorder));
        done.map(|summary| format!("{kills} kills survived: {summary}"))
    };
    let written = history.map_or(Ok(()), |file| recorder.write(BufWriter::new(file)));
    match done {
        Ok(report) => {
            let mut stdout = std::io::stdout();
            writeln!(stdout, "{report}").unwrap_or(());
            written.map_err(unwritable)
        }
        Err(error) => {
            let code = if error.is_violation() { EXIT_VIOLATION } else { EXIT_FAILURE };
            match error {
                // It names the member or the client, and is seldom about starting a process.
                TortureError::Process(error) if args.brokers.is_some() => {
                    Err(Failure::new(code, error))
                }
                error => Err(Failure::new(code, error)),
            }
        }
    }
}
