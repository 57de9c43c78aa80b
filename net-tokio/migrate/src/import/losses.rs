//! Finds the acknowledged records that may be in none of the source directories.

use std::collections::BTreeMap;
use std::fmt;

use verdict_core::printable::escape;
use verdict_core::store::import::LogFolder;

use super::error::ImportFailure;
use super::metadata::MigratedMetadata;
use super::partition_dir::DiskPartitionDir;
use super::report::format_ranges;
use super::{Importer, SourceReplica};

/// The partitions that an import cannot copy completely, described by topic.
#[derive(Debug, Default)]
pub(super) struct ImportLosses {
    out_of_sync: Vec<String>,
    tiered: Vec<String>,
}

impl ImportLosses {
    pub(super) fn find(
        found: &[SourceReplica<'_>],
        metadata: &MigratedMetadata,
    ) -> Result<Self, ImportFailure> {
        let mut out_of_sync: BTreeMap<(&str, &[i32]), Vec<i32>> = BTreeMap::new();
        let mut tiered: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
        for replica in found {
            let (topic, partition) = (replica.topic.topic.as_str(), replica.topic.partition);
            if !replica.needed_nodes.is_empty() {
                out_of_sync.entry((topic, &replica.needed_nodes)).or_default().push(partition);
            }
            let configs = &metadata.kafka.topics()[&replica.id.topic_id].configs;
            let is_tiered = configs
                .get("remote.storage.enable")
                .is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
            if is_tiered && starts_before_its_segments(replica)? {
                tiered.entry(topic).or_default().push(partition);
            }
        }
        let out_of_sync = out_of_sync.into_iter().map(|((topic, nodes), partitions)| {
            format!(
                "{topic}: partitions {} may have later records on nodes {nodes:?}",
                format_ranges(&partitions)
            )
        });
        let tiered = tiered.into_iter().map(|(topic, partitions)| {
            format!(
                "{topic}: partitions {} have records that exist only in tiered storage",
                format_ranges(&partitions)
            )
        });
        Ok(Self { out_of_sync: out_of_sync.collect(), tiered: tiered.collect() })
    }

    pub(super) fn descriptions(&self) -> impl Iterator<Item = &String> {
        self.out_of_sync.iter().chain(&self.tiered)
    }

    /// Fails with the losses that the operator has not accepted.
    pub(super) fn ensure_accepted(mut self, import: &Importer) -> Result<(), ImportFailure> {
        self.out_of_sync.retain(|_| !import.allows_out_of_sync);
        self.tiered.retain(|_| !import.allows_tiered_loss);
        let is_accepted = self.descriptions().next().is_none();
        if is_accepted { Ok(()) } else { Err(ImportFailure::Incomplete(self.to_string())) }
    }
}

/// Kafka checkpoints the start offset of every tiered log, which includes its remote segments.
fn starts_before_its_segments(replica: &SourceReplica<'_>) -> Result<bool, ImportFailure> {
    let dir = DiskPartitionDir::new(&replica.dir.root, &replica.topic);
    let names = dir.names().map_err(ImportFailure::io(dir.path()))?;
    let bases = names.iter().filter_map(|name| name.strip_suffix(".log")?.parse::<i64>().ok());
    Ok(bases.min().is_some_and(|first| replica.log_start() < first))
}

impl fmt::Display for ImportLosses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let out_of_sync = "No source directory has a replica of these that is known to be in sync. \
            Add the log directories of those nodes, or pass --allow-out-of-sync to accept the loss.";
        let tiered = "Copy these from the running cluster with `verdict mirror`, or pass \
            --allow-tiered-loss to import only the local segments.";
        for (topics, remedy) in [(&self.out_of_sync, out_of_sync), (&self.tiered, tiered)] {
            topics.iter().try_for_each(|topic| write!(f, "\n  {}", escape(topic)))?;
            if !topics.is_empty() {
                write!(f, "\n{remedy}")?;
            }
        }
        Ok(())
    }
}
