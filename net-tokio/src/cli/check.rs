//! The `verdict check` subcommand, and what `verdict repair` shares with it.

use std::fmt::Write;
use std::ops::Range;
use std::path::PathBuf;

use clap::Args;
use indicatif::HumanBytes;
use serde_json::{Value, json};
use verdict_core::damage::{CheckReport, Damage, Impact};
use verdict_core::printable::escape;
use verdict_core::types::Offset;
use verdict_migrate::backup::DataLocation;
use verdict_migrate::maintenance::{self, MaintenanceFailure};

use super::backup::{ReportFormat, location};
use super::progress_bar::with_progress;
use super::{CliError, EXIT_DAMAGE, EXIT_DATA_DIR};

/// The storage to check or repair.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub(super) struct StorageOptions {
    /// Data directory of a stopped broker. Equivalent to --data
    #[arg(value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Data directory of a stopped broker
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Bucket of a cluster. A check allows running brokers; a repair does not
    #[arg(long, value_name = "BUCKET")]
    bucket: Option<String>,
}

impl StorageOptions {
    pub(super) fn location(self) -> DataLocation {
        location(self.dir.or(self.data), self.bucket)
            .expect("clap requires a directory or a bucket")
    }
}

/// Returns the option that names the storage on a command line.
pub(super) fn command_option(storage: &DataLocation) -> String {
    match storage {
        DataLocation::Directory(dir) => format!("--data {}", escape(&dir.to_string_lossy())),
        DataLocation::Bucket(url) => {
            format!("--bucket {}", verdict_server::cluster::BucketAddress::name_of(url))
        }
    }
}

#[derive(Debug, Args)]
pub(super) struct Options {
    #[command(flatten)]
    storage: StorageOptions,
    /// Report format
    #[arg(long, value_name = "FORMAT", value_enum, default_value_t)]
    output: ReportFormat,
}

pub(super) fn run(Options { storage, output }: Options) -> Result<(), CliError> {
    let storage = storage.location();
    let CheckReport { damage, partitions, verified_bytes, bucket_format, rescue_advice, .. } =
        with_progress("check", |progress| maintenance::check(&storage, progress))?;
    // A crash can leave an incomplete last write, so that alone is not damage.
    let count = damage.iter().filter(|it| it.impact != Impact::Discarded).count();
    let mut text = String::new();
    write_list(&mut text, "found, with what a broker would do (nothing was changed)", &damage);
    text.extend(bucket_format.map(|format| format!("bucket format: {format}\n")));
    let size = HumanBytes(verified_bytes);
    let outcome = if count == 0 { "no damage" } else { "damaged" };
    writeln!(text, "verified {partitions} partitions, {size}: {outcome}")
        .expect("writing to a string cannot fail");
    let json = json!({
        "ok": count == 0,
        "partitions": partitions,
        "verified_bytes": verified_bytes,
        "bucket_format": bucket_format,
        "damage": damage_json(&damage),
    });
    output.print(&text, &json);
    if count == 0 {
        return Ok(());
    }
    let option = command_option(&storage);
    let advice = if let Some(advice) = rescue_advice {
        advice
    } else if damage.iter().any(|it| it.impact.needs_operator()) {
        format!("put the original files back, or run `verdict repair {option}` to see its plan")
    } else {
        format!("no data is lost, and `verdict repair {option} --apply` rebuilds it")
    };
    Err(CliError::new(EXIT_DAMAGE, format_args!("found damage; {advice}")))
}

/// Appends a heading and its items, unless there are none.
pub(super) fn write_list(
    text: &mut String,
    heading: &str,
    items: impl IntoIterator<Item: ToString>,
) {
    let lines: Vec<String> = items.into_iter().map(|item| escape(&item.to_string())).collect();
    if !lines.is_empty() {
        writeln!(text, "{heading}:\n  {}", lines.join("\n  "))
            .expect("writing to a string cannot fail");
    }
}

/// Returns the first and the last offset. The last is null if it is unknown.
pub(super) fn offsets_json(offsets: &Range<Offset>) -> Value {
    json!({ "first": offsets.start, "last": (offsets.end < Offset::MAX).then(|| offsets.end - 1) })
}

pub(super) fn damage_json(all: &[Damage]) -> Value {
    let one = |damage: &Damage| {
        json!({
            "file": damage.file,
            "problem": damage.problem,
            "topic": damage.partition.as_ref().map(|it| it.topic.as_str()),
            "partition": damage.partition.as_ref().map(|it| it.partition),
            "offsets": damage.offsets.as_ref().map(offsets_json),
            "impact": damage.impact.name(),
        })
    };
    all.iter().map(one).collect()
}

impl From<MaintenanceFailure> for CliError {
    fn from(error: MaintenanceFailure) -> Self {
        Self::new(EXIT_DATA_DIR, error)
    }
}
