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
//! * Nothing is written if a replica may be out of sync or has records in tiered storage, unless the
//!   operator accepts that loss.

mod batches;
mod compare;
mod error;
mod first_start;
mod kafka_properties;
mod losses;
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
use verdict_core::types::{Offset, PartitionId, TopicPartition};

pub(crate) use self::batches::FileBatches;
pub use self::error::ImportFailure;
pub(crate) use self::first_start::mark_pause_uploaded;
#[doc(hidden)]
pub use self::first_start::{FIRST_START_NOTICE, is_pause_uploaded, retention_pause_ms};
pub(crate) use self::kafka_properties::read_retention;
use self::losses::ImportLosses;
pub(crate) use self::metadata::MigratedMetadata;
pub(crate) use self::output_files::{
    create_partition_dir, ensure_own_dir, sync_dir, sync_tree, write_files, write_metadata_log,
    write_synced,
};
pub(crate) use self::partition_dir::DiskPartitionDir;
pub use self::report::MigrationReport;
pub(crate) use self::report::ProgressReporter;
use self::source::KafkaLogDir;
pub(crate) use self::target::{TargetDir, ensure_outside, is_inside};
pub(crate) use self::transfer::{TransferMethod, transfer_file};

/// The parameters of an import.
#[derive(Clone, Debug, Default)]
pub struct Importer {
    /// The directories of `log.dirs`, and `metadata.log.dir` if it is separate.
    pub sources: Vec<PathBuf>,
    /// The data directory to create.
    pub target: PathBuf,
    /// The properties file of a Kafka broker, whose retention and cleanup defaults the data
    /// inherits. Only the comparison of a complete import can do without it.
    pub kafka_properties: Option<PathBuf>,
    /// Whether to import a replica that may lack acknowledged records.
    pub allows_out_of_sync: bool,
    /// Whether to import a log whose older records exist only in tiered storage.
    pub allows_tiered_loss: bool,
    /// Whether partitions that are in no source directory are created empty. Otherwise they stay
    /// offline.
    pub allows_missing: bool,
    /// Whether to compare all records of source and target afterwards. If the target is already
    /// complete, only the comparison runs.
    pub check: bool,
}

/// A partition and the source directory that contains its log.
struct SourceReplica<'a> {
    id: PartitionId,
    topic: TopicPartition,
    dir: &'a KafkaLogDir,
    /// The node id of the last leader, or -1 if there is none.
    leader: i32,
    /// The nodes whose replicas may have later records, and are in no source directory.
    needed_nodes: Vec<i32>,
}

impl Importer {
    /// Runs the import.
    ///
    /// # Errors
    /// Fails if a source cannot be read completely or may lack records, if Kafka's properties are
    /// missing, or if the target is in use, not empty or not writable.
    pub fn run(&self) -> Result<MigrationReport, ImportFailure> {
        let dirs: Vec<KafkaLogDir> =
            self.sources.iter().map(|root| KafkaLogDir::open(root)).collect::<Result<_, _>>()?;
        let mut metadata = MigratedMetadata::read(&dirs)?;
        let (found, mut missing) = find_logs(&dirs, &metadata)?;
        for missing in &mut missing {
            missing.is_lost = !self.allows_missing && may_have_had_records(&dirs, missing);
        }
        let mut report = MigrationReport::new(&metadata, &dirs, &missing);
        report.note_missing_leaders(&found);
        let losses = ImportLosses::find(&found, &metadata)?;
        losses.descriptions().for_each(|loss| report.add_note(loss));
        let is_comparison = self.check && TargetDir::is_complete(&self.target);
        if !is_comparison {
            let path = self.kafka_properties.as_ref().ok_or(ImportFailure::NoProperties)?;
            metadata.kafka.import_retention(&read_retention(path)?);
            report.note_retention(&metadata);
        }
        losses.ensure_accepted(self)?;
        if is_comparison {
            compare::compare_all(&found, &self.target, &mut report)?;
            return Ok(report);
        }
        let target = TargetDir::begin(&self.target, &self.sources)?;
        let mut progress = ProgressReporter::new(found.len());
        let mut logs = Vec::with_capacity(found.len() + 1);
        for found in &found {
            let log = found.describe()?;
            target.import_log(found.dir, &log, &mut progress)?;
            report.add(&found.dir.root, &log)?;
            logs.push(log);
        }
        for MissingPartition { id, topic, is_lost, .. } in missing {
            let log = if is_lost { missing_log(id, topic) } else { empty_log(id, topic) };
            target.import_missing_log(&log)?;
            logs.push(log);
        }
        let leader_epoch =
            logs.iter().map(|log| log.leader_epoch).fold(report.leader_epoch(), i32::max);
        logs.push(target.write_metadata(&metadata, leader_epoch)?);
        target.finish(&logs)?;
        if self.check {
            compare::compare_all(&found, &self.target, &mut report)?;
        }
        Ok(report)
    }
}

impl SourceReplica<'_> {
    fn is_leader(&self) -> bool {
        self.dir.node_id == Some(self.leader)
    }

    fn is_on(&self, nodes: &[i32]) -> bool {
        self.dir.node_id.is_some_and(|id| nodes.contains(&id))
    }

    fn log_start(&self) -> Offset {
        self.dir.log_starts.get(&self.topic).copied().unwrap_or(0)
    }

    fn describe(&self) -> Result<ImportedLog, ImportFailure> {
        let dir = self.dir;
        let log = KafkaLog {
            id: self.id,
            topic: self.topic.clone(),
            log_start: self.log_start(),
            clean_end: dir.clean_ends.get(&self.topic).copied(),
            recovery_point: (!dir.stopped_cleanly)
                .then(|| dir.recovery_points.get(&self.topic).copied().unwrap_or(0)),
        };
        let partition_dir = DiskPartitionDir::new(&dir.root, &self.topic);
        describe(&log, &partition_dir)
            .map_err(|error| ImportFailure::Log { folder: partition_dir.path().to_owned(), error })
    }
}

/// A partition that is in none of the source directories.
struct MissingPartition {
    id: PartitionId,
    topic: TopicPartition,
    /// The node ids of its in-sync replicas.
    nodes: Vec<i32>,
    /// Whether it may have had records and therefore stays offline.
    is_lost: bool,
}

/// Returns whether a missing partition may have had records. Kafka creates all partitions of an
/// internal topic at once, and may never have written to some of them.
fn may_have_had_records(dirs: &[KafkaLogDir], missing: &MissingPartition) -> bool {
    let is_replica = |dir: &KafkaLogDir| dir.node_id.is_some_and(|id| missing.nodes.contains(&id));
    !(missing.topic.topic.is_internal() && dirs.iter().any(is_replica))
}

/// Finds the log of every partition in the metadata. Also returns the partitions that are in no
/// source directory.
fn find_logs<'a>(
    dirs: &'a [KafkaLogDir],
    metadata: &MigratedMetadata,
) -> Result<(Vec<SourceReplica<'a>>, Vec<MissingPartition>), ImportFailure> {
    let (mut found, mut missing) = (Vec::new(), Vec::new());
    for (topic_id, topic_metadata) in metadata.kafka.topics() {
        for (index, partition) in &topic_metadata.partitions {
            let id = PartitionId { topic_id: *topic_id, partition: *index };
            let topic = TopicPartition::new(topic_metadata.name.clone(), *index);
            let leader = partition.leader;
            let replicas = dirs.iter().filter(|dir| dir.contains(&topic, *topic_id));
            let replica = |dir| SourceReplica {
                id,
                topic: topic.clone(),
                dir,
                leader,
                needed_nodes: Vec::new(),
            };
            let replicas: Vec<_> = replicas.map(replica).collect();
            let in_sync = metadata.kafka.in_sync_replicas(id);
            let needed_nodes = needed_nodes(&replicas, &partition.replicas, in_sync);
            match choose_replica(replicas, in_sync)? {
                Some(best) => found.push(SourceReplica { needed_nodes, ..best }),
                None => {
                    let nodes =
                        if in_sync.is_empty() { &partition.replicas } else { in_sync }.to_vec();
                    missing.push(MissingPartition { id, topic, nodes, is_lost: false });
                }
            }
        }
    }
    Ok((found, missing))
}

/// Returns the nodes that may have acknowledged records which none of the `given` replicas has.
///
/// A node that shuts down leaves the ISR if another can continue. The metadata of a node that has
/// crashed still lists it as in sync, although any other member of the ISR may have taken over.
fn needed_nodes(given: &[SourceReplica<'_>], replicas: &[i32], in_sync: &[i32]) -> Vec<i32> {
    let is_complete = |it: &SourceReplica<'_>| match it.dir.node_id {
        Some(_) => it.is_on(in_sync) && it.dir.stopped_cleanly,
        None => replicas.len() == 1,
    };
    if given.iter().any(is_complete) {
        return Vec::new();
    }
    let candidates = if in_sync.is_empty() { replicas } else { in_sync };
    candidates.iter().copied().filter(|id| !given.iter().any(|it| it.is_on(&[*id]))).collect()
}

/// Chooses the replica to import. The last leader has all acknowledged records. If it is not
/// available, this picks the replica that would win an election: one that is in sync, then the
/// highest leader epoch, then the highest log end offset.
fn choose_replica<'a>(
    mut replicas: Vec<SourceReplica<'a>>,
    in_sync: &[i32],
) -> Result<Option<SourceReplica<'a>>, ImportFailure> {
    if replicas.iter().any(SourceReplica::is_leader) {
        replicas.retain(SourceReplica::is_leader);
    } else if replicas.iter().any(|it| it.is_on(in_sync)) {
        replicas.retain(|it| it.is_on(in_sync));
    }
    if replicas.len() < 2 {
        return Ok(replicas.pop());
    }
    let mut best = None;
    for replica in replicas {
        let log = replica.describe()?;
        let position = (log.leader_epoch, log.log_end);
        if best.as_ref().is_none_or(|(best_position, _)| position > *best_position) {
            best = Some((position, replica));
        }
    }
    Ok(best.map(|(_, replica)| replica))
}
