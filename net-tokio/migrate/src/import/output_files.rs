//! What both ways write anew: the small files of a log, and the metadata log of one node.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;

use verdict_core::batch::BatchBuilder;
use verdict_core::store::import::{ImportedLog, KafkaLog, describe, folder_name, log_name};
use verdict_core::types::{METADATA_TOPIC, PartitionId, TopicPartition};
use verdict_transport::clock::wall_ms;

use super::error::ImportFailure;
use super::metadata::Metadata;
use super::partition_dir::DiskFolder;

/// Bytes of metadata records in one batch; Apache Kafka's controller takes eight times as many.
const BATCH_BYTES: usize = 1 << 20;

/// Writes a log's small files to its folder, which is there.
pub(crate) fn write_files(root: &Path, log: &ImportedLog) -> Result<(), ImportFailure> {
    let folder = root.join(folder_name(&log.topic));
    for (name, bytes) in &log.written {
        let path = folder.join(name);
        fs::write(&path, bytes).map_err(ImportFailure::io(&path))?;
    }
    Ok(())
}

/// Writes the metadata log anew, for one node, whose partitions were led at this epoch at most.
pub(crate) fn write_metadata_log(
    root: &Path,
    metadata: &Metadata,
    leader_epoch: i32,
) -> Result<ImportedLog, ImportFailure> {
    let topic = TopicPartition::new(METADATA_TOPIC, 0);
    let folder = DiskFolder::new(root, &topic);
    fs::create_dir(folder.path()).map_err(ImportFailure::io(folder.path()))?;
    let path = folder.path().join(log_name(0));
    let now_ms = wall_ms();
    let mut file = File::create(&path).map_err(ImportFailure::io(&path))?;
    let records = metadata.kafka.records(metadata.node_id, &metadata.cluster_id, leader_epoch);
    let (mut batch, mut offset) = (BatchBuilder::new(now_ms), 0);
    let mut put = |batch: BatchBuilder| -> Result<(), ImportFailure> {
        let stored = batch.build().store_at(offset, leader_epoch.max(0), None);
        offset = stored.last_offset() + 1;
        file.write_all(&stored.to_bytes()).map_err(ImportFailure::io(&path))
    };
    for record in &records {
        if batch.size() + record.len() > BATCH_BYTES {
            put(std::mem::replace(&mut batch, BatchBuilder::new(now_ms)))?;
        }
        batch.push(None, Some(record), &[]);
    }
    put(batch)?;
    let log = KafkaLog {
        id: PartitionId::METADATA,
        topic,
        log_start: 0,
        clean_end: None,
        // Its indexes are to be made.
        recovery_point: Some(0),
    };
    let log = describe(&log, &folder)
        .map_err(|error| ImportFailure::Log { folder: folder.path().to_owned(), error })?;
    write_files(root, &log)?;
    Ok(log)
}

/// Makes the whole file system durable: that takes no longer than each file of its own.
pub(crate) fn sync_system(root: &Path) -> Result<(), ImportFailure> {
    let folder = File::open(root).map_err(ImportFailure::io(root))?;
    rustix::fs::syncfs(&folder).map_err(|error| ImportFailure::io(root)(error.into()))
}

/// Writes a file and makes it durable, without its name.
pub(crate) fn write_synced(path: &Path, bytes: &[u8]) -> Result<(), ImportFailure> {
    let write = || {
        let mut file = File::create(path)?;
        file.write_all(bytes)?;
        file.sync_all()
    };
    write().map_err(ImportFailure::io(path))
}

/// Makes a folder's names durable.
pub(crate) fn sync_folder(path: &Path) -> Result<(), ImportFailure> {
    File::open(path).and_then(|folder| folder.sync_all()).map_err(ImportFailure::io(path))
}
