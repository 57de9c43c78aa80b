//! The `verdict backup` subcommand.

use std::io::Write;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

use clap::{ArgGroup, Args, ValueEnum};
use indicatif::HumanBytes;
use serde_json::{Value, json};
use verdict_core::printable::escape;
use verdict_migrate::backup::{BackupError, BackupFailure, BackupInfo, BackupStore, DataLocation};

use super::progress_bar::with_progress;
use super::{CliError, EXIT_CONFIG, EXIT_DATA_DIR, EXIT_FAILURE};

/// The format of a report on stdout.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(super) enum ReportFormat {
    #[default]
    Text,
    Json,
}

impl ReportFormat {
    pub(super) fn print(self, text: &str, json: &Value) {
        // A closed stdout must not change the exit code.
        let _ = match self {
            Self::Text => write!(std::io::stdout(), "{text}"),
            Self::Json => writeln!(std::io::stdout(), "{json}"),
        };
    }
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("source").required(true)))]
pub(super) struct Options {
    /// Directory or bucket URL that holds the backups. A directory is created if necessary
    #[arg(value_name = "TARGET")]
    target: String,
    /// Data directory of a standalone broker, which may be running. It is not modified
    #[arg(long, value_name = "DIR", group = "source")]
    data: Option<PathBuf>,
    /// Bucket of a cluster, which may be running. Busy brokers are asked to delay writes briefly
    #[arg(long, value_name = "BUCKET", group = "source")]
    bucket: Option<String>,
    /// Read and store everything again, instead of only what the newest backup lacks
    #[arg(long)]
    full: bool,
    /// After a successful backup, delete all but the newest N backups of this broker or cluster
    #[arg(long, value_name = "N")]
    keep: Option<NonZeroUsize>,
    /// Add the backup even if the target has only backups of another broker or cluster, which are kept
    #[arg(long)]
    allow_other_cluster: bool,
    /// Report format
    #[arg(long, value_name = "FORMAT", value_enum, default_value_t)]
    output: ReportFormat,
}

pub(super) fn run(args: Options) -> Result<(), CliError> {
    let Options { target, data, bucket, full, keep, allow_other_cluster, output } = args;
    let source = location(data, bucket).expect("clap requires --data or --bucket");
    let store = BackupStore::new(target).allow_other_cluster(allow_other_cluster);
    let report = with_progress("backup", |progress| store.create(&source, full, progress))?;
    let mut text =
        format!("{}, {} uploaded\n", summary(&report.backup), HumanBytes(report.uploaded_bytes));
    text.extend(report.warnings.iter().map(|it| format!("warning: {}\n", escape(it))));
    let mut json = to_json(&report.backup);
    json["uploaded_bytes"] = report.uploaded_bytes.into();
    json["attempts"] = report.attempts.into();
    json["warnings"] = report.warnings.into();
    let pruned = keep.map(|keep| store.prune(keep)).transpose();
    if let Ok(Some(pruned)) = &pruned {
        text.extend(pruned.backups.iter().map(|number| format!("deleted backup {number}\n")));
        json["deleted_backups"] = pruned.backups.clone().into();
        for number in &pruned.other_clusters {
            text += &format!("kept backup {number}, which is of another cluster\n");
        }
        json["backups_of_other_clusters"] = pruned.other_clusters.clone().into();
    }
    output.print(&text, &json);
    let reason = match pruned {
        Ok(_) => return Ok(()),
        // The error's own advice is for a restore.
        Err(BackupFailure::Copy(BackupError::DamagedBackup { key, problem })) => {
            let later = "that backup is deleted once enough newer ones exist";
            format!("{key} {problem}, so nothing was deleted; {later}")
        }
        Err(error) => error.to_string(),
    };
    let message = format!("the backup is complete, but --keep failed: {reason}");
    Err(CliError::new(EXIT_FAILURE, message))
}

pub(super) fn location(data: Option<PathBuf>, bucket: Option<String>) -> Option<DataLocation> {
    data.map(DataLocation::Directory).or(bucket.map(DataLocation::Bucket))
}

fn start_time(backup: &BackupInfo) -> String {
    // RFC 3339 has no year after 9999.
    const MS_MAX: i64 = 253_402_300_799_000;
    let since_epoch = Duration::from_millis(backup.started_ms.clamp(0, MS_MAX).unsigned_abs());
    humantime::format_rfc3339_seconds(UNIX_EPOCH + since_epoch).to_string()
}

pub(super) fn summary(backup: &BackupInfo) -> String {
    let BackupInfo { number, kind, partitions, bytes, .. } = *backup;
    format!(
        "backup {number} of a {kind} at {}: {partitions} partitions, {}",
        start_time(backup),
        HumanBytes(bytes)
    )
}

pub(super) fn to_json(backup: &BackupInfo) -> Value {
    json!({
        "backup": backup.number,
        "source": backup.kind.to_string(),
        "time": start_time(backup),
        "partitions": backup.partitions,
        "bytes": backup.bytes,
    })
}

impl From<BackupFailure> for CliError {
    fn from(error: BackupFailure) -> Self {
        let code = match error {
            BackupFailure::Overlap(..)
            | BackupFailure::Copy(BackupError::WrongKind(_) | BackupError::OtherCluster { .. }) => {
                EXIT_CONFIG
            }
            BackupFailure::Files(_)
            | BackupFailure::DataDir(_)
            | BackupFailure::NoDirectory(_)
            | BackupFailure::Copy(BackupError::EmptySource | BackupError::NotEmpty(_)) => {
                EXIT_DATA_DIR
            }
            _ => EXIT_FAILURE,
        };
        Self::new(code, error)
    }
}
