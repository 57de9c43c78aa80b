//! Downloads a bucket into the data directory of a standalone broker. All brokers must have left
//! the cluster.

use std::path::Path;

use verdict_core::cluster::BucketOp;
use verdict_core::cluster::migration::{BucketDownload, DownloadableLog};
use verdict_core::partition::snapshot::with_latest_producers_kept;
use verdict_core::store::import::ImportedLog;
use verdict_core::store::repeated_read::UNSTABLE;
use verdict_transport::clock::wall_ms;

use super::{BucketRole, MigrationError, RetryingBucket};
use crate::import::{
    MigratedMetadata, MigrationReport, ProgressReporter, TargetDir, TransferMethod,
};
use crate::mirror::PartitionCopy;

/// Creates a data directory at `root` from the contents of `bucket`.
pub fn download(bucket: &str, root: &Path) -> Result<MigrationReport, MigrationError> {
    let client = RetryingBucket::open(bucket, BucketRole::Cluster)?;
    let BucketDownload { metadata: kafka, logs, leader_epoch, next_key } =
        BucketDownload::read(&mut |op| client.perform(&op))?;
    let target = TargetDir::begin_from_bucket(root, bucket)?;
    let mut report = MigrationReport::default();
    let mut progress = ProgressReporter::new(logs.len());
    let mut copies = Vec::new();
    for log in logs {
        let copy = download_log(&client, target.root(), log, &mut progress)?;
        report.add(target.root(), &copy)?;
        copies.push(copy);
        progress.next_log();
    }
    if client.read(&BucketOp::look_for(next_key))?.is_some() {
        return Err(client.error(
            "a broker joined the cluster during the import; stop all brokers and run the \
                 import again",
        ));
    }
    let metadata =
        MigratedMetadata { cluster_id: kafka.cluster_id().to_owned(), kafka, node_id: 1 };
    report.note_retention(&metadata);
    copies.push(target.write_metadata(&metadata, leader_epoch)?);
    target.finish(&copies)?;
    Ok(report)
}

fn download_log(
    client: &RetryingBucket,
    root: &Path,
    log: DownloadableLog,
    progress: &mut ProgressReporter,
) -> Result<ImportedLog, MigrationError> {
    let mut copy = PartitionCopy::open(root, log.id, &log.topic, log.log_start)?;
    for (read, end) in &log.pieces {
        let bytes = DownloadableLog::read_segment(
            *end,
            || client.read(read).map(Option::unwrap_or_default),
            || client.error(format_args!("{} {UNSTABLE}", read.key())),
        )?;
        progress.add(bytes.len() as u64, TransferMethod::Copied);
        copy.append(bytes)?;
        if copy.next_offset() != *end {
            let topic = &log.topic;
            let key = read.key();
            return Err(client.error(format_args!(
                "records of {topic} are missing: object {key} does not exist or is corrupt"
            )));
        }
    }
    let tail: Vec<_> = log.tail.iter().flat_map(verdict_core::batch::StoredBatch::parts).collect();
    copy.append(tail.concat().into())?;
    copy.set_producer_snapshot(with_latest_producers_kept(log.producers, wall_ms()));
    Ok(copy.finish(log.log_start)?)
}
