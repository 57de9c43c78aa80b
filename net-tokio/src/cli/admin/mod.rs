//! The subcommands that manage a running cluster. They use only the Kafka protocol, so they work with
//! any broker.

pub(super) mod acl;
pub(super) mod broker;
mod cluster;
pub(super) mod compare;
pub(super) mod config;
mod config_resource;
mod consume;
pub(super) mod group;
mod input;
pub(super) mod mirror;
mod offsets;
mod output;
mod produce;
pub(super) mod quota;
mod settings;
mod template;
pub(super) mod topic;
pub(super) mod txn;
pub(super) mod user;

use std::fmt::Display;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use kacrab_protocol::KafkaString;
use verdict_core::printable::escape;

use self::cluster::Cluster;
use self::output::{Format, Report};
use super::{CliError, EXIT_CONFIG, EXIT_FAILURE};

// The options of all these subcommands. This is not a doc comment, because clap would use it as
// the command's help.
#[derive(Debug, Args)]
#[command(next_help_heading = "Connection and output")]
struct CommonOptions {
    /// Brokers to connect to, separated by commas [default: VERDICT_BOOTSTRAP, the
    /// property bootstrap.servers, or 127.0.0.1:9092]
    #[arg(
        long,
        short,
        global = true,
        aliases = ["bootstrap-server", "brokers"],
        value_name = "HOST:PORT",
        value_delimiter = ',',
    )]
    bootstrap: Vec<String>,
    /// Set a client property, overriding the file. Can be repeated
    #[arg(short = 'X', global = true, value_name = "KEY=VALUE")]
    properties: Vec<String>,
    /// Client properties for TLS and SASL, as for Kafka's tools or kcat [default:
    /// VERDICT_COMMAND_CONFIG, or ~/.config/verdict/client.properties]
    #[arg(long, short = 'F', global = true, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Output format
    #[arg(long, global = true, value_name = "FORMAT", value_enum, default_value_t)]
    output: Format,
    /// How long to retry a request while a leader or a coordinator is unavailable [default: 30s]. If it is
    /// given, the command also waits for a broker that is starting
    #[arg(long, global = true, value_name = "TIME", value_parser = humantime::parse_duration)]
    timeout: Option<Duration>,
}

impl CommonOptions {
    /// Connects, runs a command and prints its report.
    fn run(
        &self,
        command: impl AsyncFnOnce(&mut Cluster) -> Result<Report, CliError>,
    ) -> Result<(), CliError> {
        let settings = settings::ConnectionSettings::of(self)?;
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(failure)?;
        let report = runtime.block_on(async {
            let timeout = self.timeout.map(|it| it.min(Duration::from_secs(24 * 60 * 60)));
            command(&mut Cluster::connect(settings, timeout).await?).await
        })?;
        super::print(&report.render(self.output))?;
        let Some((first, others)) = report.errors.split_first() else { return Ok(()) };
        let others = others.iter().map(|error| format!("verdict: {error}"));
        Err(CliError::of_lines(EXIT_FAILURE, std::iter::once(first.clone()).chain(others)))
    }
}

fn failure(message: impl Display) -> CliError {
    CliError::new(EXIT_FAILURE, message)
}

fn warn(message: impl Display) {
    use std::io::Write as _;
    // If stderr is closed, there is nowhere to write the warning.
    let _ = writeln!(std::io::stderr(), "verdict: {}", escape(&message.to_string()));
}

fn usage_error(message: impl Display) -> CliError {
    CliError::new(EXIT_CONFIG, message)
}

fn text(text: &str) -> KafkaString {
    KafkaString::from(text.to_owned())
}

/// Parses a `KEY=VALUE` option.
fn key_value(option: &str) -> Result<(String, String), &'static str> {
    let (key, value) = option.split_once('=').ok_or("expected KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}

/// Returns the names, or the lines of stdin if the only name is `-`.
fn names_or_stdin(names: &[String]) -> Result<Vec<String>, CliError> {
    if names != ["-"] {
        return Ok(names.to_vec());
    }
    let lines: Vec<String> = std::io::stdin()
        .lines()
        .collect::<Result<_, _>>()
        .map_err(|error| failure(format_args!("cannot read stdin: {error}")))?;
    let lines =
        lines.into_iter().map(|line| line.trim_start_matches(input::BYTE_ORDER_MARK).to_owned());
    Ok(lines.filter(|line| !line.is_empty()).collect())
}
