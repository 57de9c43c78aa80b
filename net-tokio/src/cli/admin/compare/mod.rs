//! The `verdict compare` subcommand. It reads both clusters as a client would, and shares no state with a migration.

mod records;
pub(super) mod scope;
pub(super) mod state;
mod visibility;

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use serde_json::json;
use tokio::time::{Instant, sleep_until};
use verdict_core::types::TopicPartition;

use self::records::{RecordComparison, Sides};
use self::scope::{Difference, Owner, Scope};
use self::state::{ClusterState, Kind};
use super::cluster::Cluster;
use super::failure;
use super::output::{Format, Report, Table, row};
use super::settings::ConnectionSettings;
use crate::cli::{CliError, client_security, print};

/// The shortest time for which the source must not change.
const QUIET_TIME: Duration = Duration::from_secs(2);

#[derive(Debug, Args)]
pub(in crate::cli) struct Options {
    /// Address of a broker in the original cluster
    source: String,
    /// Address of a broker in the copy
    target: String,
    /// Client properties with the TLS and SASL settings of the source
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,
    /// Client properties with the TLS and SASL settings of the target
    #[arg(long, value_name = "FILE")]
    target_config: Option<PathBuf>,
    #[command(flatten)]
    scope: Scope,
    /// Output format
    #[arg(long, value_name = "FORMAT", value_enum, default_value_t)]
    output: Format,
}

#[derive(Default)]
pub(super) struct Comparison {
    pub(super) differences: Vec<Difference>,
    /// The partitions that copying further records would not make equal.
    pub(super) diverged: Vec<TopicPartition>,
    /// Whether the source has an open transaction whose start the copy cannot have.
    pub(super) has_truncated_transaction: bool,
    pub(super) equal_records: u64,
}

pub(in crate::cli) fn run(options: Options) -> Result<(), CliError> {
    let Options { source, target, source_config, target_config, scope, output } = options;
    let connect = async |address, file: Option<PathBuf>| {
        let settings = ConnectionSettings {
            bootstrap: vec![address],
            security: client_security(file.as_deref())?,
        };
        Cluster::connect(settings, None).await
    };
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(failure)?;
    let comparison = runtime.block_on(async {
        let source = &mut connect(source, source_config).await?;
        let target = &mut connect(target, target_config).await?;
        if source.addresses().any(|address| target.addresses().any(|other| other == address)) {
            return Err(failure("the source and the target advertise the same broker address, so it would be compared with itself"));
        }
        compare(source, target, &scope).await
    })?;
    let mut table = Table::new(&["kind", "difference"]);
    for Difference { kind, text, .. } in &comparison.differences {
        row!(table, kind.to_string(), text);
    }
    let fields = vec![
        ("equal", json!(table.is_empty())),
        ("equal_records", json!(comparison.equal_records)),
    ];
    print(
        &Report { fields, tables: vec![("differences", table)], errors: Vec::new() }.render(output),
    )?;
    match scope.unaccepted(&comparison.differences) {
        Some(left) if left.only_excludes => Err(failure(format_args!(
            "the clusters differ in {}; if your provider owns that state, add {}",
            left.kinds, left.options
        ))),
        Some(left) => Err(failure(format_args!("the clusters differ in {}", left.kinds))),
        None => Ok(()),
    }
}

pub(super) async fn compare(
    source: &mut Cluster,
    target: &mut Cluster,
    scope: &Scope,
) -> Result<Comparison, CliError> {
    let original = ClusterState::read(source, &scope.excluded).await?;
    let quiet_until = Instant::now() + QUIET_TIME;
    let copy = ClusterState::read(target, &scope.excluded).await?;
    let mut comparison = Comparison::default();
    let mut add = |kind, owner: &Owner, text| {
        comparison.differences.push(Difference { kind, owner: owner.clone(), text });
    };
    for (side, state) in [("source", &original), ("target", &copy)] {
        for Difference { kind, owner, text } in &state.unreadable {
            add(*kind, owner, format!("on the {side}, {text}"));
        }
    }
    original.for_each_difference(&copy, |object, one, other| {
        let text = format!("{}: {one} on the source, {other} on the target", object.name);
        add(object.kind, &object.owner, text);
    });
    let mut records =
        RecordComparison::new(Sides { source: &mut *source, target }, original.logs.len());
    for (partition, log) in &original.logs {
        let Some(other) = copy.logs.get(partition) else { continue };
        let owner = &Owner::topic(&partition.topic);
        let is_compacted = original.compacted.contains(partition.topic.as_str());
        let end = log.stable.min(other.stable);
        let first = scope.last.filter(|_| !is_compacted).map_or(0, |count| end - i64::from(count));
        let difference = records
            .compare(partition, first.max(log.start).max(other.start)..end, is_compacted)
            .await?;
        // A copy learns of a transaction from its records, so copying again does not help.
        let is_open_at_start = log.start > 0 && log.stable == log.start && log.stable < log.end;
        let is_truncated = is_open_at_start && other.stable > log.stable;
        if difference.is_some()
            || other.end > log.end
            || (other.end == log.end && other.stable != log.stable && !is_truncated)
        {
            comparison.diverged.push(partition.clone());
        }
        if is_truncated {
            comparison.has_truncated_transaction = true;
            let cause = "if its first records were deleted, a copy cannot have it";
            add(
                Kind::LogEnd,
                owner,
                format!("{partition}: end the source's open transaction; {cause}"),
            );
        }
        if let Some(text) = difference {
            add(Kind::Records, owner, format!("{partition}: {text}"));
        }
    }
    comparison.equal_records = records.equal;
    sleep_until(quiet_until).await;
    original.for_each_difference(
        &ClusterState::read(source, &scope.excluded).await?,
        |object, before, after| {
            // Retention and expiry change these without a client.
            if !matches!(object.kind, Kind::LogStart | Kind::TransactionalIds) {
                add(
                    Kind::Writes,
                    &object.owner,
                    format!(
                        "the source is still in use: {} changed from {before} to {after}",
                        object.name
                    ),
                );
            }
        },
    );
    Ok(comparison)
}
