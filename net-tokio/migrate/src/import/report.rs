//! The progress output and the final report of a migration.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{IsTerminal, Write};
use std::path::Path;

use verdict_core::batch;
use verdict_core::group::summary::GroupSummary;
use verdict_core::printable::escape;
use verdict_core::share_state_leader_epoch;
use verdict_core::store::import::{ImportedLog, folder_name, log_name};
use verdict_core::txn::summary::TxnSummary;
use verdict_core::types::{
    CONSUMER_OFFSETS_TOPIC, METADATA_TOPIC, SHARE_GROUP_STATE_TOPIC, TRANSACTION_STATE_TOPIC,
    TopicPartition,
};
use verdict_transport::clock::wall_ms;

use super::batches::FileBatches;
use super::error::ImportFailure;
use super::metadata::MigratedMetadata;
use super::source::KafkaLogDir;
use super::transfer::TransferMethod;
use super::{MissingPartition, SourceReplica};

/// The interval between progress lines.
const PROGRESS_INTERVAL_MS: i64 = 1_000;
const MIB: f64 = 1024.0 * 1024.0;

/// Tracks the progress of a migration and prints it to stderr.
pub(crate) struct ProgressReporter {
    logs: usize,
    done: usize,
    bytes: BTreeMap<&'static str, u64>,
    printed_ms: i64,
}

impl ProgressReporter {
    pub(crate) fn new(logs: usize) -> Self {
        Self { logs, done: 0, bytes: BTreeMap::new(), printed_ms: wall_ms() }
    }

    pub(crate) fn add(&mut self, bytes: u64, method: TransferMethod) {
        *self.bytes.entry(method.name()).or_default() += bytes;
        if wall_ms() - self.printed_ms >= PROGRESS_INTERVAL_MS {
            self.print();
        }
    }

    pub(crate) fn next_log(&mut self) {
        self.done += 1;
        if self.done == self.logs {
            self.print();
        }
    }

    fn print(&mut self) {
        self.printed_ms = wall_ms();
        let methods: Vec<String> = self
            .bytes
            .iter()
            .map(|(method, bytes)| format!("{:.1} MiB {method}", *bytes as f64 / MIB))
            .collect();
        let mut stderr = std::io::stderr();
        let line = format!("{} of {} partitions: {}", self.done, self.logs, methods.join(", "));
        // On a terminal, overwrite the same line. Otherwise print one line per update.
        let end = if stderr.is_terminal() && self.done < self.logs { "\r" } else { "\n" };
        // Progress output is best effort.
        let _ = write!(stderr, "{line}{end}");
    }
}

/// Formats ascending numbers as ranges, such as `0-4, 7`.
pub(super) fn format_ranges(numbers: &[i32]) -> String {
    let follows = |pair: &i32, next: &i32| pair.checked_add(1) == Some(*next);
    let parts = numbers.chunk_by(follows).map(|run| match run {
        [first, .., last] => format!("{first}-{last}"),
        one => one.iter().map(i32::to_string).collect(),
    });
    parts.collect::<Vec<_>>().join(", ")
}

/// The totals for one topic in the target.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct TopicTotals {
    partitions: u32,
    offsets: i64,
    bytes: u64,
    /// The number of matching records, if a comparison ran.
    matching: Option<u64>,
}

/// The final report of an import or mirror.
#[derive(Debug, Default)]
pub struct MigrationReport {
    topics: BTreeMap<String, TopicTotals>,
    groups: GroupSummary,
    transactions: TxnSummary,
    /// The highest leader epoch in the logs and in the state of share groups.
    leader_epoch: Option<i32>,
    /// Warnings and hints for the operator.
    notes: Vec<String>,
    /// Differences that a comparison found.
    differences: Vec<String>,
    /// The number of partitions that are in no source directory and stay offline.
    offline_partitions: usize,
}

impl MigrationReport {
    pub(super) fn new(
        metadata: &MigratedMetadata,
        dirs: &[KafkaLogDir],
        missing: &[MissingPartition],
    ) -> Self {
        let mut notes = Vec::new();
        let tokens = metadata.kafka.delegation_token_count();
        if tokens > 0 {
            notes.push(format!(
                "delegation tokens: {tokens}; they stay valid only if delegation.token.secret.key is unchanged"
            ));
        }
        let mut missing_by_topic: BTreeMap<(bool, &str, &[i32]), Vec<i32>> = BTreeMap::new();
        for missing in missing {
            let key = (missing.is_lost, missing.topic.topic.as_str(), &*missing.nodes);
            missing_by_topic.entry(key).or_default().push(missing.topic.partition);
        }
        for ((is_lost, topic, nodes), partitions) in missing_by_topic {
            let outcome = if is_lost { "left offline" } else { "created empty" };
            notes.push(format!(
                "{topic}: partitions {} (on nodes {nodes:?}) are in no source directory and \
                     are {outcome}",
                format_ranges(&partitions)
            ));
        }
        let topics = metadata.kafka.topics();
        let by_name: BTreeMap<_, _> = topics.iter().map(|(id, it)| (&it.name, (id, it))).collect();
        for dir in dirs {
            for (topic, id) in &dir.partitions {
                let is_known = by_name.get(&topic.topic).is_some_and(|(known, it)| {
                    it.partitions.contains_key(&topic.partition)
                        && id.is_none_or(|id| id == **known)
                });
                if !is_known && topic.topic.as_str() != METADATA_TOPIC {
                    let partition_dir = dir.root.join(folder_name(topic));
                    notes.push(format!(
                        "skipped {}: it does not belong to any topic in the metadata",
                        partition_dir.display()
                    ));
                }
            }
            // Kafka never writes a clean shutdown file to a directory that contains only the
            // metadata log.
            let has_topics = dir.partitions.keys().any(|it| it.topic.as_str() != METADATA_TOPIC);
            if !dir.stopped_cleanly && has_topics {
                notes.push(format!(
                    "{} was not shut down cleanly: each log is imported up to its first \
                         torn batch",
                    dir.root.display()
                ));
            }
        }
        let offline_partitions = missing.iter().filter(|missing| missing.is_lost).count();
        Self { notes, offline_partitions, ..Self::default() }
    }

    /// Adds a note with the retention and cleanup defaults that the data inherits.
    pub(crate) fn note_retention(&mut self, metadata: &MigratedMetadata) {
        let values = metadata.kafka.retention_defaults();
        self.notes.push(if values.is_empty() {
            "no retention or cleanup property of the source is known, so the default of 7 days applies \
             where no property or config replaces it"
                .to_owned()
        } else {
            format!("a broker that does not set these properties inherits them: {values}")
        });
    }

    /// Adds a note for in-sync replicas whose last leader is not among the source directories.
    pub(super) fn note_missing_leaders(&mut self, found: &[SourceReplica<'_>]) {
        let mut led: BTreeMap<(&str, i32), Vec<i32>> = BTreeMap::new();
        let in_sync = found.iter().filter(|it| it.needed_nodes.is_empty());
        for it in in_sync.filter(|it| it.leader >= 0 && !it.is_leader()) {
            let key = (it.topic.topic.as_str(), it.leader);
            led.entry(key).or_default().push(it.topic.partition);
        }
        for ((topic, leader), partitions) in led {
            self.notes.push(format!(
                "{topic}: node {leader} was the last leader of partitions {}, but its log \
                     directory was not specified; the latest records with acks=1 may be missing",
                format_ranges(&partitions)
            ));
        }
    }

    /// Adds a log to the totals. For `__consumer_offsets` and `__transaction_state`, also
    /// summarizes the groups and transactions.
    pub(crate) fn add(&mut self, root: &Path, log: &ImportedLog) -> Result<(), ImportFailure> {
        let count = self.topics.entry(log.topic.topic.as_str().to_owned()).or_default();
        count.partitions += 1;
        count.offsets += log.log_end - log.log_start;
        count.bytes += log.segments.iter().map(|segment| segment.size).sum::<u64>();
        let name = log.topic.topic.as_str();
        self.leader_epoch = self.leader_epoch.max(Some(log.leader_epoch));
        if ![CONSUMER_OFFSETS_TOPIC, SHARE_GROUP_STATE_TOPIC, TRANSACTION_STATE_TOPIC]
            .contains(&name)
        {
            return Ok(());
        }
        let partition_dir = root.join(folder_name(&log.topic));
        for segment in &log.segments {
            for batch in FileBatches::open(&partition_dir.join(log_name(segment.base)))? {
                let batch = match batch {
                    Err(ImportFailure::Damaged { position, .. }) if position >= segment.size => {
                        break;
                    }
                    batch => batch?,
                };
                if batch.header().is_control() {
                    continue;
                }
                for record in batch::records(&batch).flatten() {
                    let Some(key) = &record.key else { continue };
                    if name == CONSUMER_OFFSETS_TOPIC {
                        self.groups.replay(key, record.value.as_ref());
                    } else if name == SHARE_GROUP_STATE_TOPIC {
                        let epoch = share_state_leader_epoch(key, record.value.as_deref());
                        self.leader_epoch = self.leader_epoch.max(epoch);
                    } else {
                        self.transactions.replay(key, record.value.as_ref());
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns the highest leader epoch in the added logs, including the epochs that the state of a
    /// share group has seen although their leaders wrote no record.
    pub(crate) fn leader_epoch(&self) -> i32 {
        self.leader_epoch.unwrap_or(-1)
    }

    pub(crate) fn add_note(&mut self, note: &str) {
        self.notes.push(note.to_owned());
    }

    /// Records the number of matching records of a partition and its first difference, if any.
    pub(super) fn add_comparison(
        &mut self,
        topic: &TopicPartition,
        same: u64,
        difference: Option<String>,
    ) {
        let count = self.topics.entry(topic.topic.as_str().to_owned()).or_default();
        *count.matching.get_or_insert(0) += same;
        self.differences.extend(difference.map(|difference| format!("{topic}: {difference}")));
    }

    /// Returns the number of partitions that are in no source directory and stay offline.
    #[must_use]
    pub const fn offline_partitions(&self) -> usize {
        self.offline_partitions
    }

    /// Whether a comparison found a difference.
    #[must_use]
    pub const fn differs(&self) -> bool {
        !self.differences.is_empty()
    }
}

impl fmt::Display for MigrationReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let width = self.topics.keys().map(String::len).max().unwrap_or(0).max(5);
        if self.topics.values().any(|count| count.partitions > 0) {
            writeln!(f, "{:width$}  partitions  offsets  MiB", "topic")?;
            for (name, count) in &self.topics {
                let mib = count.bytes as f64 / MIB;
                let partitions = count.partitions;
                let offsets = count.offsets;
                let name = escape(name);
                writeln!(f, "{name:width$}  {partitions:>10}  {offsets:>7}  {mib:.1}")?;
            }
        }
        write!(f, "{}{}", self.groups, self.transactions)?;
        for (name, same) in self.topics.iter().filter_map(|(name, it)| Some((name, it.matching?))) {
            writeln!(f, "{}: {same} records match the source", escape(name))?;
        }
        for difference in &self.differences {
            writeln!(f, "mismatch: {}", escape(difference))?;
        }
        for note in &self.notes {
            writeln!(f, "note: {}", escape(note))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_from_the_source_cannot_add_a_line() {
        let mut report = MigrationReport::default();
        report.add_note("skipped a\nb");
        report.add_comparison(&TopicPartition::new("c\nd", 0), 1, Some("e\nf".to_owned()));
        assert_eq!(report.to_string().lines().count(), 3, "{report}");
    }

    #[test]
    fn partitions_are_formatted_as_ranges() {
        assert_eq!(format_ranges(&[0, 1, 2, 4, 6, 7]), "0-2, 4, 6-7");
        assert_eq!(format_ranges(&[]), "");
    }
}
