//! `verdict import`: a data directory of Verdict's out of those of a stopped Apache Kafka.
//!
//! Rules:
//! * Nothing in a source is ever written, created or removed, and no Apache Kafka starts on it
//!   meanwhile.
//! * The target says that it is unfinished from before its first file until all of it is on disk.
//!   Nobody serves it until then, and the next import into it begins again.
//! * Whatever does not come along is named. What would be served empty in its place is an error.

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

/// What is to be imported.
#[derive(Clone, Debug)]
pub struct Import {
    /// The folders of `log.dirs`, and of `metadata.log.dir` where that is another.
    pub sources: Vec<PathBuf>,
    /// The directory that comes to be.
    pub target: PathBuf,
    /// Partitions whose folders are not there begin empty; else they are not served.
    pub allows_missing: bool,
    /// Read all records of both afterwards. Of a target that is there already nothing else is done.
    pub check: bool,
}

/// A partition and the folder that has its log.
struct Found<'a> {
    id: PartitionId,
    topic: TopicPartition,
    dir: &'a KafkaDir,
    /// The node that led it last, -1 for none.
    leader: i32,
}

impl Import {
    /// Does it.
    ///
    /// # Errors
    /// When a source cannot be read whole, or the target is in use, not empty or cannot be written.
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

/// A partition without a folder.
struct Missing {
    id: PartitionId,
    topic: TopicPartition,
    /// The nodes that had it.
    nodes: Vec<i32>,
    /// It may have had records, and is not served.
    is_lost: bool,
}

/// Whether a partition without a folder may have had records. Apache Kafka makes those of its internal
/// topics all at once, and may never have written to one.
fn is_loss(dirs: &[KafkaDir], missing: &Missing) -> bool {
    let is_here = |dir: &KafkaDir| dir.node_id.is_some_and(|id| missing.nodes.contains(&id));
    !(missing.topic.topic.is_internal() && dirs.iter().any(is_here))
}

/// Finds the folder of each partition that the metadata has. Returns also those that no source has.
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

/// Of several copies that of the last leader has all that was acknowledged. Without it that one has which
/// would win an election: in the newest epoch it goes furthest.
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
