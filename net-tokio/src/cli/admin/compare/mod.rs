//! The `verdict compare` subcommand. It reads both clusters as a client would, and shares no state with a migration.

mod records;
pub(super) mod state;

use std::collections::BTreeSet;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use serde_json::json;
use tokio::time::{Instant, sleep_until};
use verdict_core::types::TopicPartition;

use self::records::{RecordComparison, Sides};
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

#[derive(Debug, Args)]
pub(super) struct Scope {
    /// Succeed although these kinds of state differ or cannot be read. They are still listed
    #[arg(long, value_name = "KIND", value_enum, value_delimiter = ',')]
    pub(super) accept: Vec<Kind>,
    /// Compare the records of only the last N offsets of each partition that is not compacted
    #[arg(long, value_name = "N")]
    pub(super) last: Option<u32>,
}

/// One way in which the target differs from the source, or may differ.
#[derive(Debug)]
pub(super) struct Difference {
    pub(super) kind: Kind,
    pub(super) text: String,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.kind, self.text)
    }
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

impl Scope {
    /// Returns the kinds of difference that the user has not accepted, if any, separated by commas.
    pub(super) fn unaccepted(&self, differences: &[Difference]) -> Option<String> {
        let kinds: BTreeSet<_> = differences
            .iter()
            .filter(|it| !self.accept.contains(&it.kind))
            .map(|it| it.kind.to_string())
            .collect();
        (!kinds.is_empty()).then(|| Vec::from_iter(kinds).join(","))
    }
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
    for Difference { kind, text } in &comparison.differences {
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
        Some(kinds) => Err(failure(format_args!("the clusters differ in {kinds}"))),
        None => Ok(()),
    }
}

pub(super) async fn compare(
    source: &mut Cluster,
    target: &mut Cluster,
    scope: &Scope,
) -> Result<Comparison, CliError> {
    let original = ClusterState::read(source).await?;
    let quiet_until = Instant::now() + QUIET_TIME;
    let copy = ClusterState::read(target).await?;
    let mut comparison = Comparison::default();
    let mut add = |kind, text| comparison.differences.push(Difference { kind, text });
    for (side, state) in [("source", &original), ("target", &copy)] {
        state
            .unreadable
            .iter()
            .for_each(|(kind, reason)| add(*kind, format!("on the {side}, {reason}")));
    }
    original.for_each_difference(&copy, |kind, object, one, other| {
        add(kind, format!("{object}: {one} on the source, {other} on the target"));
    });
    let mut records =
        RecordComparison::new(Sides { source: &mut *source, target }, original.logs.len());
    for (partition, log) in &original.logs {
        let Some(other) = copy.logs.get(partition) else { continue };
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
            add(Kind::LogEnd, format!("{partition}: end the source's open transaction; {cause}"));
        }
        if let Some(text) = difference {
            add(Kind::Records, format!("{partition}: {text}"));
        }
    }
    comparison.equal_records = records.equal;
    sleep_until(quiet_until).await;
    original.for_each_difference(
        &ClusterState::read(source).await?,
        |kind, object, before, after| {
            // Retention and expiry change these without a client.
            if !matches!(kind, Kind::LogStart | Kind::TransactionalIds) {
                add(
                    Kind::Writes,
                    format!(
                        "the source is still in use: {object} changed from {before} to {after}"
                    ),
                );
            }
        },
    );
    Ok(comparison)
}
