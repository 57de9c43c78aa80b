//! The command line: its verbs, each in a file of its own, and exit codes.

mod bench;
mod export;
mod import;
mod man_pages;
mod mirror;
mod rehearse;
mod serve;
mod systemd;
mod torture;

use std::fmt;
use std::io::Write;
use std::path::Path;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use tracing_subscriber::filter::Targets;
use verdict_client::Entry;
use verdict_server::logging;
use verdict_server::logging::Format;
use verdict_server::server::ServeError;
use verdict_server::storage::DataDirError;
pub(crate) use verdict_transport::entropy::entropy;

/// Exit code of a failure that has none of its own.
pub const EXIT_FAILURE: u8 = 1;
/// Exit code of a wrong command line, settings file or setting.
pub const EXIT_CONFIG: u8 = 2;
/// Exit code when the address is taken or cannot be listened on.
pub const EXIT_ADDRESS: u8 = 3;
/// Exit code when another broker has the data directory, or it cannot be used.
pub const EXIT_DATA_DIR: u8 = 4;
/// Exit code of `torture` when the broker broke its word.
pub const EXIT_VIOLATION: u8 = 5;
/// Exit code after a second signal.
pub const EXIT_SECOND_SIGNAL: u8 = 130;

/// Kafka-compatible, exactly-once broker. Without a verb it serves.
#[derive(Debug, Parser)]
#[command(name = "verdict", version)]
#[command(after_help = "Exit codes: 0 stopped cleanly, 1 failed, 2 bad command line or settings, \
    3 address in use, 4 data directory in use, 5 torture found a violation, 127 to 129 rehearse found \
    something, 130 stopped at once by a second signal.")]
struct Cli {
    #[command(subcommand)]
    verb: Option<Verb>,
    #[command(flatten)]
    serve: serve::Flags,
    /// How much to log, to stderr: error, warn, info, debug, trace, or target=level,...
    #[arg(long, global = true, value_name = "LEVEL", default_value = "info")]
    log: Targets,
    /// How a line of the log is written
    #[arg(long, global = true, value_name = "FORMAT", value_enum, default_value_t)]
    log_format: Format,
}

/// The verbs: for each its words for `--help`, and the file below `cli/` that has its `Options`
/// and runs it.
macro_rules! verbs {
    ($($verb:ident($file:ident): $about:literal,)*) => {
        #[derive(Debug, Subcommand)]
        enum Verb {
            $(#[command(about = $about)] $verb($file::Options),)*
        }

        impl Verb {
            fn run(self) -> Result<(), Failure> {
                match self {
                    $(Self::$verb(options) => $file::run(options),)*
                }
            }
        }
    };
}

verbs! {
    Serve(serve): "Serve until SIGINT or SIGTERM (the default)",
    Import(import): "Make a data directory out of those of a stopped Apache Kafka",
    Mirror(mirror): "Copy a running cluster, offsets and groups too, until its clients have stopped",
    Export(export): "Make a folder that Apache Kafka opens out of a data directory",
    Rehearse(rehearse): "Run a test of yours once for every point where something can go wrong",
    Torture(torture): "Kill a broker again and again under transactional load, and judge what clients saw",
    Bench(bench): "Measure a broker, alone or beside another one",
    Manuals(man_pages): "Write man pages, and completions for bash, zsh and fish",
}

/// What ends the command.
#[derive(Debug)]
struct Failure {
    code: u8,
    message: String,
}

impl Failure {
    fn new(code: u8, message: impl fmt::Display) -> Self {
        Self { code, message: message.to_string() }
    }
}

impl From<DataDirError> for Failure {
    fn from(error: DataDirError) -> Self {
        Self::new(EXIT_DATA_DIR, error)
    }
}

impl From<ServeError> for Failure {
    fn from(error: ServeError) -> Self {
        let code = match error {
            ServeError::AddressInUse(_) | ServeError::Listen { .. } => EXIT_ADDRESS,
            ServeError::Unusable(_) | ServeError::Thread(_) => EXIT_FAILURE,
        };
        Self::new(code, error)
    }
}

/// How a command gets into other brokers.
fn entry(command_config: Option<&Path>) -> Result<Entry, Failure> {
    let read = command_config.map(Entry::read).transpose();
    Ok(read.map_err(|reason| Failure::new(EXIT_CONFIG, reason))?.unwrap_or_default())
}

/// Runs the command line of this process.
#[must_use]
pub fn main() -> ExitCode {
    let cli = Cli::parse();
    logging::start(cli.log, cli.log_format);
    let done = match cli.verb {
        Some(_) if cli.serve != serve::Flags::default() => Err(Failure::new(
            EXIT_CONFIG,
            "options go after the verb; only --log and --log-format may go before it",
        )),
        Some(verb) => verb.run(),
        None => serve::run(cli.serve.into()),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(Failure { code, message }) => {
            let mut stderr = std::io::stderr();
            // Without a stderr there is nobody to tell.
            writeln!(stderr, "verdict: {message}").unwrap_or(());
            ExitCode::from(code)
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn no_verb_means_serve() {
        let cli = Cli::parse_from(["verdict", "--listen", "h:1", "-o", "a=1", "-o", "b=2"]);
        assert!(cli.verb.is_none());
        assert_eq!(cli.serve.listen.as_deref(), Some("h:1"));
        assert_eq!(cli.serve.set, ["a=1", "b=2"]);
        let cli = Cli::parse_from(["verdict", "serve", "--ephemeral", "--log", "debug"]);
        assert!(matches!(cli.verb, Some(Verb::Serve(args)) if args.flags.ephemeral));
    }
}
