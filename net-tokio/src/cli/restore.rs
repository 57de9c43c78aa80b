//! The `verdict restore` subcommand.

use std::io::Write;
use std::path::PathBuf;
use verdict_migrate::import::FIRST_START_NOTICE;

use clap::{ArgGroup, Args};
use serde_json::json;
use verdict_migrate::backup::{BackupError, BackupStore};

use super::backup::{ReportFormat, location, summary, to_json};
use super::progress_bar::with_progress;
use super::{CliError, EXIT_FAILURE};

const BUCKET_NOTICE: &str = "if this bucket replaces another, run `verdict retire` on that one";

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("action").required(true)))]
pub(super) struct Options {
    /// Directory or bucket URL that holds the backups. It is not modified
    #[arg(value_name = "SOURCE")]
    source: String,
    /// Data directory to create, from the backup of a standalone broker. It must be new or empty
    #[arg(long, value_name = "DIR", group = "action")]
    data: Option<PathBuf>,
    /// Bucket to fill, from the backup of a cluster. It must be empty
    #[arg(long, value_name = "BUCKET", group = "action")]
    bucket: Option<String>,
    /// Only list the backups
    #[arg(long, group = "action", conflicts_with = "backup")]
    list: bool,
    /// Only read the backup and verify its checksums
    #[arg(long, group = "action")]
    verify: bool,
    /// Number of the backup [default: the newest]
    #[arg(long, value_name = "NUMBER")]
    backup: Option<u64>,
    /// Report format
    #[arg(long, value_name = "FORMAT", value_enum, default_value_t)]
    output: ReportFormat,
}

pub(super) fn run(args: Options) -> Result<(), CliError> {
    let Options { source, data, bucket, list, backup: number, output, .. } = args;
    let store = BackupStore::new(source);
    if list {
        return print_list(&store, output);
    }
    let mut notices = Vec::new();
    if data.is_some() || bucket.is_some() {
        notices.push(FIRST_START_NOTICE);
    }
    notices.extend(bucket.as_ref().map(|_| BUCKET_NOTICE));
    let (verb, backup) = match location(data, bucket) {
        Some(destination) => (
            "restored",
            with_progress("restore", |progress| store.restore(number, &destination, progress))?,
        ),
        None => ("verified", with_progress("verify", |progress| store.verify(number, progress))?),
    };
    output.print(&format!("{verb} {}\n", summary(&backup)), &to_json(&backup));
    for notice in notices {
        // If stderr is closed, there is nowhere to write the notice.
        let _ = writeln!(std::io::stderr(), "note: {notice}");
    }
    Ok(())
}

fn print_list(store: &BackupStore, output: ReportFormat) -> Result<(), CliError> {
    let backups = store.list()?;
    let readable = || backups.iter().flatten();
    let text: String = readable().map(|backup| summary(backup) + "\n").collect();
    output.print(&text, &json!({ "backups": readable().map(to_json).collect::<Vec<_>>() }));
    let errors = backups.iter().filter_map(|backup| backup.as_ref().err());
    let errors: Vec<String> = errors.map(BackupError::to_string).collect();
    match (backups.is_empty(), errors.is_empty()) {
        (true, _) => Err(CliError::new(EXIT_FAILURE, BackupError::NoBackup)),
        (false, false) => Err(CliError::new(EXIT_FAILURE, errors.join("; "))),
        (false, true) => Ok(()),
    }
}
