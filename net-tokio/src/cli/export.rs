//! The `verdict export` subcommand.

use std::io::Write;
use std::path::PathBuf;

use clap::Args;
use verdict_core::printable::escape;
use verdict_migrate::export::{ExportFailure, ExportSummary, Exporter};

use super::{CliError, EXIT_CONFIG, EXIT_DATA_DIR};

#[derive(Debug, Args)]
pub(super) struct Options {
    /// Directory to create, for use as Kafka's log.dirs
    #[arg(value_name = "KAFKA_DIR")]
    target: PathBuf,
    /// Data directory of a stopped Verdict broker. It is not modified
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// node.id of the Kafka broker [default: the id of the broker that last used the data
    /// directory]
    #[arg(long, value_name = "ID")]
    node_id: Option<i32>,
    /// Properties file with which Kafka will start. The retention and cleanup defaults that it does
    /// not set become dynamic configs
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Export although Kafka's properties remove data that the broker keeps
    #[arg(long)]
    allow_shorter_retention: bool,
}

pub(super) fn run(args: Options) -> Result<(), CliError> {
    let Options { target, data, node_id, config, allow_shorter_retention } = args;
    let ExportSummary { partitions, node_id, added } = Exporter {
        data,
        target,
        node_id,
        kafka_properties: config,
        allows_shorter_retention: allow_shorter_retention,
    }
    .run()?;
    // A closed stdout must not change the exit code.
    let _ = writeln!(
        std::io::stdout(),
        "exported {partitions} partitions; start Kafka with node.id={node_id}"
    );
    if !added.is_empty() {
        let _ = writeln!(
            std::io::stdout(),
            "note: these cluster-wide dynamic configs override Kafka's properties file: {}",
            escape(&added.to_string())
        );
    }
    Ok(())
}

impl From<ExportFailure> for CliError {
    fn from(error: ExportFailure) -> Self {
        match error {
            ExportFailure::Copy(error) => error.into(),
            ExportFailure::Retention(_) => Self::new(EXIT_CONFIG, error),
            _ => Self::new(EXIT_DATA_DIR, error),
        }
    }
}
