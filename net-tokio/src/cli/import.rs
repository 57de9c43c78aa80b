//! `verdict import`: its options.

use std::io::Write;
use std::path::PathBuf;

use clap::Args;
use verdict_migrate::bucket::{MoveFailure, move_out};
use verdict_migrate::import::{Import, ImportFailure};

use super::{EXIT_DATA_DIR, EXIT_FAILURE, Failure};

#[derive(Debug, Args)]
pub(super) struct Options {
    /// Folders of log.dirs, and that of metadata.log.dir; nothing in them is changed
    #[arg(value_name = "KAFKA_DIR", required_unless_present = "bucket")]
    sources: Vec<PathBuf>,
    /// In their place: the bucket of several brokers, all of which have stopped
    #[arg(long, value_name = "BUCKET", conflicts_with_all = ["sources", "check", "allow_missing"])]
    bucket: Option<String>,
    /// The data directory to be made
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// Compare both record for record; of a directory that is made already, only compare
    #[arg(long)]
    check: bool,
    /// Begin partitions empty that no folder has; else they are not served
    #[arg(long)]
    allow_missing: bool,
}

pub(super) fn run(args: Options) -> Result<(), Failure> {
    let Options { sources, bucket, data, check, allow_missing } = args;
    let report = match bucket {
        Some(bucket) => move_out(&bucket, &data)?,
        None => Import { sources, target: data, allows_missing: allow_missing, check }.run()?,
    };
    write!(std::io::stdout(), "{report}").unwrap_or(());
    if report.differs() {
        return Err(Failure::new(EXIT_FAILURE, "the two are not the same"));
    }
    Ok(())
}

impl From<ImportFailure> for Failure {
    fn from(error: ImportFailure) -> Self {
        Self::new(EXIT_DATA_DIR, error)
    }
}

impl From<MoveFailure> for Failure {
    fn from(error: MoveFailure) -> Self {
        Self::new(EXIT_DATA_DIR, error)
    }
}
