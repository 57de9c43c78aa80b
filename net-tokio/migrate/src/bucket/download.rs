//! Downloads a bucket into the data directory of a standalone broker. All brokers must have left
//! the cluster.

use std::path::Path;

use verdict_core::cluster::BucketOp;
use verdict_core::cluster::moving::{DepartingLog, Departure};
use verdict_core::store::import::ImportedLog;

use super::{MoveFailure, Patient};
use crate::import::{Metadata, Progress, Report, Target, Way};
use crate::mirror::Copy;

/// Creates a data directory at `root` from the contents of `bucket`.
pub fn move_out(bucket: &str, root: &Path) -> Result<Report, MoveFailure> {
    let patient = Patient::open(bucket)?;
    let Departure { metadata: kafka, logs, leader_epoch, next_key } =
        Departure::read(&mut |op| patient.perform(&op))?;
    let target = Target::of_bucket(root, bucket)?;
    let (mut report, mut progress) = (Report::default(), Progress::new(logs.len()));
    let mut copies = Vec::new();
    for log in logs {
        let copy = copy(&patient, target.root(), log, &mut progress)?;
        report.add(target.root(), &copy)?;
        copies.push(copy);
        progress.next_log();
    }
    if patient.read(&BucketOp::look_for(next_key))?.is_some() {
        return Err(patient.refusal(
            "a broker joined the cluster during the import; stop all brokers and run the \
                 import again",
        ));
    }
    let metadata = Metadata { cluster_id: kafka.cluster_id().to_owned(), kafka, node_id: 1 };
    copies.push(target.write_metadata(&metadata, leader_epoch)?);
    target.finish(&copies)?;
    Ok(report)
}

fn copy(
    patient: &Patient,
    root: &Path,
    log: DepartingLog,
    progress: &mut Progress,
) -> Result<ImportedLog, MoveFailure> {
    let mut copy = Copy::open(root, log.id, &log.topic, log.log_start)?;
    for (read, end) in &log.pieces {
        let bytes = patient.read(read)?.unwrap_or_default();
        progress.add(bytes.len() as u64, Way::Copied);
        copy.take(bytes)?;
        if copy.next_offset() != *end {
            let (topic, key) = (&log.topic, read.key());
            return Err(patient.refusal(format_args!(
                "records of {topic} are missing: object {key} does not exist or is corrupt"
            )));
        }
    }
    let tail: Vec<_> = log.tail.iter().flat_map(verdict_core::batch::StoredBatch::parts).collect();
    copy.take(tail.concat().into())?;
    copy.remember(log.producers);
    Ok(copy.finish(log.log_start)?)
}
