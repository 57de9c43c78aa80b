//! `verdict export`: its options.

use std::io::Write;
use std::path::PathBuf;

use clap::Args;
use verdict_migrate::export::{Export, ExportFailure};

use super::{EXIT_DATA_DIR, Failure};

#[derive(Debug, Args)]
pub(super) struct Options {
    /// The folder to be made, for log.dirs of an Apache Kafka
    #[arg(value_name = "KAFKA_DIR")]
    target: PathBuf,
    /// A data directory that `verdict serve` has stopped on; nothing in it is changed
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// node.id of that Apache Kafka [default: that of the broker that served last]
    #[arg(long, value_name = "ID")]
    node_id: Option<i32>,
}

pub(super) fn run(args: Options) -> Result<(), Failure> {
    let Options { target, data, node_id } = args;
    let exported = Export { data, target, node_id }.run()?;
    let (partitions, node_id) = (exported.partitions, exported.node_id);
    writeln!(std::io::stdout(), "{partitions} partitions, for node.id={node_id}").unwrap_or(());
    Ok(())
}

impl From<ExportFailure> for Failure {
    fn from(error: ExportFailure) -> Self {
        Self::new(EXIT_DATA_DIR, error)
    }
}
