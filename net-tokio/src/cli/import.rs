//! The `verdict import` subcommand.

use std::io::Write;
use std::path::PathBuf;

use clap::Args;
use verdict_migrate::bucket::{MigrationError, download};
use verdict_migrate::import::{FIRST_START_NOTICE, ImportFailure, Importer};

use super::{CliError, EXIT_CONFIG, EXIT_DATA_DIR, EXIT_FAILURE};

const RETIRE_NOTE: &str = "note: brokers can still write to the bucket; if the data has moved for good, run `verdict retire`\n";

#[derive(Debug, Args)]
pub(super) struct Options {
    /// Kafka's log.dirs directories and its metadata.log.dir. They are not modified
    #[arg(value_name = "KAFKA_DIR", required_unless_present = "bucket")]
    sources: Vec<PathBuf>,
    /// Import from the bucket of a Verdict cluster instead. All of its brokers must be stopped
    #[arg(long, value_name = "BUCKET", conflicts_with_all = ["sources", "check", "allow_missing"])]
    bucket: Option<String>,
    /// Data directory to create
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// Properties file of a Kafka broker, whose retention and cleanup defaults the data inherits.
    /// Required with KAFKA_DIR. An empty file means Kafka's defaults
    #[arg(long, value_name = "FILE", conflicts_with = "bucket")]
    config: Option<PathBuf>,
    /// Compare source and target record by record. If the import is already complete, only compare
    #[arg(long)]
    check: bool,
    /// Create partitions that are in no source directory as empty, instead of leaving them offline
    #[arg(long)]
    allow_missing: bool,
    /// Succeed although partitions that are in no source directory stay offline
    #[arg(long, conflicts_with_all = ["bucket", "allow_missing"])]
    allow_offline: bool,
    /// Import replicas that are not known to be in sync, and lose the records that they lack
    #[arg(long, conflicts_with = "bucket")]
    allow_out_of_sync: bool,
    /// Import only the local segments, and lose the records that exist only in tiered storage
    #[arg(long, conflicts_with = "bucket")]
    allow_tiered_loss: bool,
}

pub(super) fn run(args: Options) -> Result<(), CliError> {
    let report = match &args.bucket {
        Some(bucket) => download(bucket, &args.data)?,
        None => Importer {
            sources: args.sources,
            target: args.data,
            kafka_properties: args.config,
            allows_out_of_sync: args.allow_out_of_sync,
            allows_tiered_loss: args.allow_tiered_loss,
            allows_missing: args.allow_missing,
            check: args.check,
        }
        .run()?,
    };
    let retire = if args.bucket.is_some() { RETIRE_NOTE } else { "" };
    // A closed stdout must not change the exit code.
    let _ = writeln!(std::io::stdout(), "{report}{retire}note: {FIRST_START_NOTICE}");
    if report.differs() {
        return Err(CliError::new(
            EXIT_FAILURE,
            "check failed: the data directory does not match the source",
        ));
    }
    let offline = report.offline_partitions();
    if offline > 0 && !args.allow_offline {
        return Err(CliError::new(
            EXIT_FAILURE,
            format_args!(
                "the import is incomplete: {offline} of the partitions are in no source directory \
                 and stay offline; remove the data directory and import again with all log \
                 directories, with --allow-missing to create them empty, or with --allow-offline"
            ),
        ));
    }
    Ok(())
}

impl From<ImportFailure> for CliError {
    fn from(error: ImportFailure) -> Self {
        let code = match error {
            ImportFailure::NoProperties | ImportFailure::Properties { .. } => EXIT_CONFIG,
            ImportFailure::Incomplete(_) => {
                return Self::of_lines(EXIT_FAILURE, error.to_string().lines());
            }
            _ => EXIT_DATA_DIR,
        };
        Self::new(code, error)
    }
}

impl From<MigrationError> for CliError {
    fn from(error: MigrationError) -> Self {
        Self::new(EXIT_DATA_DIR, error)
    }
}
