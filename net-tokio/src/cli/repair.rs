//! The `verdict repair` subcommand.

use clap::Args;
use serde_json::{Value, json};
use verdict_core::damage::{AffectedTransaction, LostRecords, OffsetRange, RepairReport};
use verdict_migrate::backup::DataLocation;
use verdict_migrate::maintenance;

use super::backup::ReportFormat;
use super::check::{StorageOptions, command_option, damage_json, offsets_json, write_list};
use super::progress_bar::with_progress;
use super::{CliError, EXIT_DAMAGE};

#[derive(Debug, Args)]
pub(super) struct Options {
    #[command(flatten)]
    storage: StorageOptions,
    /// Carry out the repair and accept the listed losses. Without it, nothing is changed
    #[arg(long)]
    apply: bool,
    /// Erase replaced and deleted credentials from a bucket, instead of repairing it
    #[arg(long, requires = "bucket", conflicts_with_all = ["data", "dir"])]
    erase_credentials: bool,
    /// Report format
    #[arg(long, value_name = "FORMAT", value_enum, default_value_t)]
    output: ReportFormat,
}

pub(super) fn run(options: Options) -> Result<(), CliError> {
    let Options { storage, apply, erase_credentials, output } = options;
    let storage = storage.location();
    if erase_credentials {
        let DataLocation::Bucket(url) = &storage else {
            unreachable!("the flag requires --bucket")
        };
        let report = maintenance::erase_credentials(url, apply)?;
        output.print(&erasure_text(&report, apply), &to_json(&report, apply));
        return Ok(());
    }
    let report =
        with_progress("repair", |progress| maintenance::repair(&storage, apply, progress))?;
    output.print(&to_text(&report, apply, &command_option(&storage)), &to_json(&report, apply));
    if report.unrepairable.is_empty() {
        return Ok(());
    }
    Err(CliError::new(
        EXIT_DAMAGE,
        "some damage cannot be repaired; put the original files back, or run `verdict restore`",
    ))
}

fn erasure_text(report: &RepairReport, apply: bool) -> String {
    if report.actions.is_empty() {
        return "the bucket has no obsolete credentials\n".into();
    }
    let mut text = String::new();
    if apply {
        write_list(&mut text, "changes made", &report.actions);
        text + "erased; backups, `quarantine/` and old object versions may still have the credentials\n"
    } else {
        write_list(&mut text, "changes to make", &report.actions);
        text + "nothing was changed; to accept this, add --apply\n"
    }
}

fn to_text(report: &RepairReport, apply: bool, option: &str) -> String {
    let mut text = String::new();
    write_list(&mut text, "damage", &report.damage);
    write_list(&mut text, if apply { "changes made" } else { "changes to make" }, &report.actions);
    let lost = report.lost.iter().map(|LostRecords { partition, offsets, is_certain }| {
        let doubt = if *is_certain { "" } else { " (skipped; some may have been assigned)" };
        format!("{partition}, {}{doubt}", OffsetRange(offsets))
    });
    write_list(&mut text, "lost records", lost);
    let transactions = report.transactions.iter().map(|it| {
        let AffectedTransaction { partition, producer_id, offsets, is_visible } = it;
        let rest = if *is_visible {
            "and in other partitions stay visible if it commits or has committed"
        } else {
            "are aborted, but stay visible in other partitions if it has committed"
        };
        format!(
            "producer {producer_id} in {partition}, {}: its remaining records there {rest}",
            OffsetRange(offsets)
        )
    });
    write_list(
        &mut text,
        "transactions that may be incomplete, and thus partly visible",
        transactions,
    );
    write_list(&mut text, "not repairable", &report.unrepairable);
    if !report.lost.is_empty() {
        text += "A transaction that is entirely within the lost offsets keeps its records in other partitions. It is not listed if both the partition and `__transaction_state` have forgotten its producer.\n";
    }
    match (report.actions.is_empty(), apply) {
        (true, _) if report.unrepairable.is_empty() => text + "nothing to repair\n",
        (true, _) => text + "nothing was changed\n",
        (false, true) if !report.unrepairable.is_empty() => {
            text + "partly repaired: the damage under \"not repairable\" remains; removed bytes, if any, are kept under `quarantine/`\n"
        }
        (false, true) => {
            text + "repaired; removed bytes, if any, are kept under `quarantine/`; use `--full` for the next `verdict backup`\n"
        }
        (false, false) => {
            text + &format!(
                "nothing was changed; to accept this, run `verdict repair {option} --apply`\n"
            )
        }
    }
}

fn to_json(report: &RepairReport, apply: bool) -> Value {
    let lost = report.lost.iter().map(|lost| {
        json!({
            "topic": lost.partition.topic.as_str(),
            "partition": lost.partition.partition,
            "offsets": offsets_json(&lost.offsets),
            "certain": lost.is_certain,
        })
    });
    let transactions = report.transactions.iter().map(|transaction| {
        json!({
            "topic": transaction.partition.topic.as_str(),
            "partition": transaction.partition.partition,
            "producer_id": transaction.producer_id,
            "offsets": offsets_json(&transaction.offsets),
            "visible": transaction.is_visible,
        })
    });
    json!({
        "applied": apply && !report.actions.is_empty(),
        "damage": damage_json(&report.damage),
        "actions": report.actions,
        "lost": lost.collect::<Value>(),
        "transactions": transactions.collect::<Value>(),
        "unrepairable": damage_json(&report.unrepairable),
    })
}
