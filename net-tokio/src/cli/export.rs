//! The `verdict export` subcommand.

use std::io::Write;
use std::path::PathBuf;

use clap::Args;
use verdict_migrate::export::{ExportFailure, Exporter};

use super::{CliError, EXIT_DATA_DIR};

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
}

pub(super) fn run(args: Options) -> Result<(), CliError> {
    let Options { target, data, node_id } = args;
    let exported = Exporter { data, target, node_id }.run()?;
    let partitions = exported.partitions;
    let node_id = exported.node_id;
    // A closed stdout must not change the exit code.
    let _ = writeln!(
        std::io::stdout(),
        "exported {partitions} partitions; start Kafka with node.id={node_id}"
    );
    Ok(())
}

impl From<ExportFailure> for CliError {
    fn from(error: ExportFailure) -> Self {
        Self::new(EXIT_DATA_DIR, error)
    }
}
