//! `verdict import`: creates a Verdict data directory from the log directories of a stopped Apache
//! Kafka cluster.
//!
//! Guarantees:
//! * Nothing in a source directory is written, created or removed, and Kafka cannot start on it
//!   during the import.
//! * The target has a marker file from before its first file is written until everything is
//!   durable. No broker starts on it while the marker exists, and the next import into it starts
//!   over.
//! * Everything that is not imported is reported. A partition whose data is missing stays offline
//!   instead of being served empty.

mod batches;
mod compare;
mod error;
mod metadata;
mod output_files;
mod partition_dir;
mod report;
mod source;
mod target;
#[cfg(test)]
mod tests;
pub(crate) mod transfer;

use std::path::PathBuf;

use verdict_core::store::import::{
    ImportedLog, KafkaLog, describe, empty as empty_log, missing as missing_log,
};
use verdict_core::types::{PartitionId, TopicPartition};

pub(crate) use self::batches::FileBatches;
pub use self::error::ImportFailure;
pub(crate) use self::metadata::Metadata;
pub(crate) use self::output_files::{
    sync_folder, sync_system, write_files, write_metadata_log, write_synced,
};
pub(crate) use self::partition_dir::DiskFolder;
pub(crate) use self::report::Progress;
pub use self::report::Report;
use self::source::KafkaDir;
pub(crate) use self::target::{Target, stays_outside};
pub(crate) use self::transfer::{Way, bring};

/// The parameters of an import.
#[derive(Clone, Debug)]
pub struct Import {
    /// The directories of `log.dirs`, and `metadata.log.dir` if it is separate.
    pub sources: Vec<PathBuf>,
    /// The data directory to create.
    pub target: PathBuf,
    /// Whether partitions that are in no source directory are created empty. Otherwise they stay
    /// offline.
    pub allows_missing: bool,
    /// Whether to compare all records of source and target afterwards. If the target is already
    /// complete, only the comparison runs.
    pub check: bool,
}

/// A partition and the source directory that contains its log.
struct Found<'a> {
    id: PartitionId,
    topic: TopicPartition,
    dir: &'a KafkaDir,
    /// The node id of the last leader, or -1 if there is none.
    leader: i32,
}

impl Import {
    /// Runs the import.
    ///
    /// # Errors
    /// Fails if a source cannot be read completely, or if the target is in use, not empty or not
    /// writable.
    pub fn run(&self) -> Result<Report, ImportFailure> {
        let dirs: Vec<KafkaDir> =
            self.sources.iter().map(|root| KafkaDir::open(root)).collect::<Result<_, _>>()?;
        let metadata = Metadata::read(&dirs)?;
        let (found, mut missing) = find_logs(&dirs, &metadata)?;
        for missing in &mut missing {
            missing.is_lost = !self.allows_missing && is_loss(&dirs, missing);
        }
        let mut report = Report::new(&metadata, &dirs, &missing);
        report.led_elsewhere(&found);
        if self.check && Target::is_served(&self.target) {
            compare::all(&found, &self.target, &mut report)?;
            return Ok(report);
        }
        let target = Target::begin(&self.target, &self.sources)?;
        let mut progress = Progress::new(found.len());
        let mut logs = Vec::with_capacity(found.len() + 1);
        for found in &found {
            let log = found.describe()?;
            target.take(found.dir, &log, &mut progress)?;
            report.add(&found.dir.root, &log)?;
            logs.push(log);
        }
        for Missing { id, topic, is_lost, .. } in missing {
            let log = if is_lost { missing_log(id, topic) } else { empty_log(id, topic) };
            target.take_missing(&log)?;
            logs.push(log);
        }
        let leader_epoch = logs.iter().map(|log| log.leader_epoch).max().unwrap_or(-1);
        logs.push(target.write_metadata(&metadata, leader_epoch)?);
        target.finish(&logs)?;
        if self.check {
            compare::all(&found, &self.target, &mut report)?;
        }
        Ok(report)
    }
}

impl Found<'_> {
    fn is_leaders(&self) -> bool {
        self.dir.node_id == Some(self.leader)
    }

    fn describe(&self) -> Result<ImportedLog, ImportFailure> {
        let dir = self.dir;
        let log = KafkaLog {
            id: self.id,
            topic: self.topic.clone(),
            log_start: dir.log_starts.get(&self.topic).copied().unwrap_or(0),
            clean_end: dir.clean_ends.get(&self.topic).copied(),
            recovery_point: (!dir.stopped_cleanly)
                .then(|| dir.recovery_points.get(&self.topic).copied().unwrap_or(0)),
        };
        let folder = DiskFolder::new(&dir.root, &self.topic);
        describe(&log, &folder)
            .map_err(|error| ImportFailure::Log { folder: folder.path().to_owned(), error })
    }
}

/// A partition that is in none of the source directories.
struct Missing {
    id: PartitionId,
    topic: TopicPartition,
    /// The node ids of its replicas.
    nodes: Vec<i32>,
    /// Whether it may have had records and therefore stays offline.
    is_lost: bool,
}

/// Returns whether a missing partition may have had records. Kafka creates all partitions of an
/// internal topic at once, and may never have written to some of them.
fn is_loss(dirs: &[KafkaDir], missing: &Missing) -> bool {
    let is_here = |dir: &KafkaDir| dir.node_id.is_some_and(|id| missing.nodes.contains(&id));
    !(missing.topic.topic.is_internal() && dirs.iter().any(is_here))
}

/// Finds the log of every partition in the metadata. Also returns the partitions that are in no
/// source directory.
fn find_logs<'a>(
    dirs: &'a [KafkaDir],
    metadata: &Metadata,
) -> Result<(Vec<Found<'a>>, Vec<Missing>), ImportFailure> {
    let (mut found, mut missing) = (Vec::new(), Vec::new());
    for (topic_id, about) in metadata.kafka.topics() {
        for (index, partition) in &about.partitions {
            let id = PartitionId { topic_id: *topic_id, partition: *index };
            let topic = TopicPartition::new(about.name.clone(), *index);
            let leader = partition.leader;
            let copies = dirs.iter().filter(|dir| dir.holds(&topic, *topic_id));
            let copies =
                copies.map(|dir| Found { id, topic: topic.clone(), dir, leader }).collect();
            match best(copies)? {
                Some(best) => found.push(best),
                None => {
                    let nodes = partition.replicas.clone();
                    missing.push(Missing { id, topic, nodes, is_lost: false });
                }
            }
        }
    }
    Ok((found, missing))
}

/// Chooses the replica to import. The last leader has all acknowledged records. If it is not
/// available, this picks the replica that would win an election: the highest leader epoch, then the
/// highest log end offset.
fn best(mut copies: Vec<Found<'_>>) -> Result<Option<Found<'_>>, ImportFailure> {
    if copies.iter().any(Found::is_leaders) {
        copies.retain(Found::is_leaders);
    }
    if copies.len() < 2 {
        return Ok(copies.pop());
    }
    let mut best = None;
    for copy in copies {
        let log = copy.describe()?;
        let reached = (log.leader_epoch, log.log_end);
        if best.as_ref().is_none_or(|(known, _)| reached > *known) {
            best = Some((reached, copy));
        }
    }
    Ok(best.map(|(_, copy)| copy))
}
