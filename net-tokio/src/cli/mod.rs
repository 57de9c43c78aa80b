//! Command-line parsing. Each subcommand has its own module.

mod admin;
mod backup;
mod bench;
mod check;
mod exit_codes;
mod export;
mod hangup;
mod health;
mod import;
mod man_pages;
#[cfg(test)]
mod manual_tests;
mod progress_bar;
mod rehearse;
mod repair;
mod restore;
mod retire;
mod serve;
mod systemd;
mod torture;

use std::ffi::OsString;
use std::fmt;
use std::io::Write;
use std::path::Path;
use std::process::ExitCode;

use self::admin::{acl, broker, compare, config, group, mirror, quota, topic, txn, user};
use clap::error::ErrorKind;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use tracing::Level;
use tracing_subscriber::filter::Targets;
use verdict_client::ClientSecurity;
use verdict_core::printable::escape;
use verdict_server::logging;
use verdict_server::logging::LogFormat;
use verdict_server::server::ServeError;
use verdict_server::storage::DataDirError;
pub(crate) use verdict_transport::entropy::entropy;

pub use self::exit_codes::{
    EXIT_ADDRESS, EXIT_CONFIG, EXIT_DAMAGE, EXIT_DATA_DIR, EXIT_FAILURE, EXIT_SECOND_SIGNAL,
    EXIT_VIOLATION,
};

/// Kafka-compatible, exactly-once broker. Runs `serve` if no subcommand is given.
#[derive(Debug, Parser)]
#[command(name = "verdict", version)]
#[command(after_help = exit_codes::help(&exit_codes::ALL))]
struct Cli {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    serve: serve::ServeFlags,
    /// Log level (error, warn, info, debug, trace), or a list of target=level pairs. Logs go to
    /// stderr [default: info, or warn for mirror and rehearse]
    #[arg(long, global = true, value_name = "LEVEL")]
    log: Option<Targets>,
    /// Log output format
    #[arg(long, global = true, value_name = "FORMAT", value_enum, default_value_t)]
    log_format: LogFormat,
}

/// Defines the subcommands. Each entry has the module below `cli/` that provides its `Options` and
/// `run`, and its `--help` summary.
macro_rules! subcommands {
    ($($variant:ident($file:ident): $about:literal,)*) => {
        #[derive(Debug, Subcommand)]
        enum Command {
            $(#[command(about = $about)] $variant(Box<$file::Options>),)*
        }

        impl Command {
            fn run(self) -> Result<(), CliError> {
                match self {
                    $(Self::$variant(options) => $file::run(*options),)*
                }
            }
        }
    };
}

subcommands! {
    Serve(serve): "Run the broker until SIGINT or SIGTERM (the default)",
    Health(health): "Exit with 0 if a running broker is ready for clients, and with 1 otherwise",
    Topic(topic): "Manage topics, and produce and consume records",
    Group(group): "List, describe, reset and delete consumer groups",
    Txn(txn): "List, describe and abort transactions, and find hanging ones",
    Acl(acl): "Create, list and delete ACLs",
    User(user): "Create, list and delete SCRAM users",
    Quota(quota): "List, set and delete client quotas",
    Config(config): "List, set and delete dynamic broker configs",
    Broker(broker): "List, drain and resume the brokers of a cluster",
    Import(import): "Create a data directory from the log directories of a stopped Kafka cluster",
    Mirror(mirror): "Copy a running Kafka cluster into a data directory, preserving offsets and groups",
    Compare(compare): "Compare the topics, records, offsets and ACLs of two running clusters",
    Retire(retire): "Keep brokers from starting on a bucket whose data has moved",
    Export(export): "Convert a data directory into an Apache Kafka log directory",
    Check(check): "Verify a data directory or a bucket without changing it",
    Repair(repair): "Show, and with --apply carry out, the repair of a damaged data directory or bucket",
    Backup(backup): "Take a consistent, incremental backup of a running broker or cluster",
    Restore(restore): "Restore, verify or list backups",
    Rehearse(rehearse): "Run your service or test repeatedly, injecting a fault at a different point in each run",
    Torture(torture): "Kill a broker repeatedly under transactional load and check the client history",
    Bench(bench): "Benchmark a broker, or compare two brokers",
    Manuals(man_pages): "Generate man pages and shell completions for bash, zsh and fish",
}

/// A fatal error, with the exit code and the message to print.
#[derive(Debug)]
struct CliError {
    code: u8,
    message: String,
}

impl CliError {
    /// Creates an error of one line. It is escaped, because it may have a name from a client or a file.
    fn new(code: u8, message: impl fmt::Display) -> Self {
        Self::of_lines(code, [message])
    }

    /// Creates an error of several lines, each of which is escaped.
    fn of_lines(code: u8, lines: impl IntoIterator<Item: fmt::Display>) -> Self {
        let lines: Vec<_> = lines.into_iter().map(|line| escape(&line.to_string())).collect();
        Self { code, message: lines.join("\n") }
    }
}

impl From<DataDirError> for CliError {
    fn from(error: DataDirError) -> Self {
        Self::new(EXIT_DATA_DIR, error)
    }
}

impl From<ServeError> for CliError {
    fn from(error: ServeError) -> Self {
        let code = match error {
            ServeError::AddressInUse(_) | ServeError::Listen { .. } => EXIT_ADDRESS,
            ServeError::Unusable(_) | ServeError::Thread(_) => EXIT_FAILURE,
        };
        Self::new(code, error)
    }
}

/// Writes text to stdout.
fn print(text: &str) -> Result<(), CliError> {
    is_written(std::io::stdout().write_all(text.as_bytes())).map(drop)
}

/// Returns whether a write to stdout succeeded. It is no error if the reader, such as `head`, has exited.
fn is_written(result: std::io::Result<()>) -> Result<bool, CliError> {
    match result {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => Ok(false),
        Err(error) => {
            Err(CliError::new(EXIT_FAILURE, format_args!("cannot write to stdout: {error}")))
        }
    }
}

/// Loads the client TLS and SASL configuration from the `--command-config` file, if there is one.
fn client_security(command_config: Option<&Path>) -> Result<ClientSecurity, CliError> {
    let read = command_config.map(ClientSecurity::read).transpose();
    Ok(read.map_err(|reason| CliError::new(EXIT_CONFIG, reason))?.unwrap_or_default())
}

/// Replaces an error that quotes an unexpected argument, if that may be the rest of a secret with spaces.
fn without_secret(
    error: clap::Error,
    arguments: impl IntoIterator<Item = OsString>,
) -> clap::Error {
    let names_secret = |argument: OsString| {
        let text = argument.to_string_lossy().to_ascii_lowercase();
        // The error for an unknown option has only its name.
        !text.starts_with("--password=")
            && ["password=", "secret=", ".key=", "jaas.config=", "scram.users="]
                .iter()
                .any(|it| text.contains(it))
    };
    let quotes_argument =
        matches!(error.kind(), ErrorKind::UnknownArgument | ErrorKind::InvalidSubcommand);
    if quotes_argument && arguments.into_iter().any(names_secret) {
        let message = "found an unexpected argument, which may be part of a secret; \
            check the options, and quote a value that has spaces\n";
        return clap::Error::raw(error.kind(), message);
    }
    error
}

/// Parses the command line, runs the subcommand and returns the exit code.
pub fn main() -> ExitCode {
    main_with_version(env!("CARGO_PKG_VERSION").to_owned())
}

/// Like [`main`], with the text that `--version` prints.
pub fn main_with_version(version: String) -> ExitCode {
    let matches = Cli::command().version(version).try_get_matches();
    let matches = matches.unwrap_or_else(|error| without_secret(error, std::env::args_os()).exit());
    let cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    // The logs of the brokers that these commands run would hide their progress.
    let level = if matches!(cli.command, Some(Command::Rehearse(_) | Command::Mirror(_))) {
        Level::WARN
    } else {
        Level::INFO
    };
    let mut targets = Targets::new().with_default(level);
    if matches!(cli.command, Some(Command::Rehearse(_))) {
        // A cluster warns of each broker that a fault has stopped.
        let modules = ["verdict_core::cluster", "verdict_server::cluster"];
        targets = targets.with_targets(modules.map(|module| (module, Level::ERROR)));
    }
    logging::start(cli.log.unwrap_or(targets), cli.log_format);
    if let Err(error) = verdict_server::platform::raise_open_file_limit() {
        tracing::warn!(%error, "failed to raise the open file limit");
    }
    let result = match cli.command {
        Some(_) if cli.serve != serve::ServeFlags::default() => Err(CliError::new(
            EXIT_CONFIG,
            "options must follow the subcommand; only --log and --log-format can precede it",
        )),
        Some(command) => command.run(),
        None => serve::run(cli.serve.into()),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(CliError { code, message }) => {
            let mut stderr = std::io::stderr();
            // If stderr is closed, there is nowhere to report the error.
            let _ = writeln!(stderr, "verdict: {message}");
            ExitCode::from(code)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clap_definition_is_valid() {
        Cli::command().debug_assert();
    }

    #[test]
    fn option_that_would_be_ignored_is_rejected() {
        for line in [
            "serve --control h:1 --data d",
            "serve --control h:1 --bucket b",
            "serve --until-stdin-closes --durability os",
            "torture --bootstrap h:1 --faults kill-broker",
        ] {
            let parsed = Cli::try_parse_from(format!("verdict {line}").split(' '));
            let kind = parsed.err().map(|error| error.kind());
            assert_eq!(kind, Some(ErrorKind::ArgumentConflict), "{line}");
        }
    }

    #[test]
    fn error_does_not_repeat_the_rest_of_an_unquoted_secret() {
        for line in [
            "verdict serve -o sasl.jaas.config=Module required user_a=hidden;",
            "verdict -o ssl.key.password=my hidden",
            "verdict topic list -X sasl.password=my --hidden",
        ] {
            let error = Cli::try_parse_from(line.split(' ')).err().unwrap();
            let message = without_secret(error, line.split(' ').map(OsString::from)).to_string();
            assert!(message.contains("unexpected") && !message.contains("hidden"), "{message}");
        }
    }

    #[test]
    fn default_subcommand_is_serve() {
        let cli = Cli::parse_from(["verdict", "--listen", "h:1", "-o", "a=1", "-o", "b=2"]);
        assert!(cli.command.is_none());
        assert_eq!(cli.serve.listen.as_deref(), Some("h:1"));
        assert_eq!(cli.serve.set, ["a=1", "b=2"]);
        let cli = Cli::parse_from(["verdict", "serve", "--ephemeral", "--log", "debug"]);
        assert!(matches!(cli.command, Some(Command::Serve(args)) if args.flags.ephemeral));
    }
}
