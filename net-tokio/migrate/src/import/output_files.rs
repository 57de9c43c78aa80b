//! Writes the files that import and export generate instead of copying: a log's auxiliary files and
//! a single-node metadata log.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;

use verdict_core::metadata::import::metadata_segment;
use verdict_core::store::import::{ImportedLog, KafkaLog, describe, folder_name, log_name};
use verdict_core::types::{METADATA_TOPIC, PartitionId, TopicPartition};
use verdict_server::platform::platform;
use verdict_server::storage::private_files;
use verdict_transport::clock::wall_ms;

use super::error::ImportFailure;
use super::metadata::MigratedMetadata;
use super::partition_dir::DiskPartitionDir;

/// Writes the generated files of a log to its partition directory, which must exist.
pub(crate) fn write_files(root: &Path, log: &ImportedLog) -> Result<(), ImportFailure> {
    let dir = root.join(folder_name(&log.topic));
    for (name, bytes) in &log.written {
        let path = dir.join(name);
        private_files::write(&path, bytes).map_err(ImportFailure::io(&path))?;
    }
    Ok(())
}

/// Writes a new metadata log for a single node. `leader_epoch` is the highest leader epoch of any
/// partition.
pub(crate) fn write_metadata_log(
    root: &Path,
    metadata: &MigratedMetadata,
    leader_epoch: i32,
) -> Result<ImportedLog, ImportFailure> {
    let topic = TopicPartition::new(METADATA_TOPIC, 0);
    let dir = DiskPartitionDir::new(root, &topic);
    private_files::create_dir(dir.path()).map_err(ImportFailure::io(dir.path()))?;
    let path = dir.path().join(log_name(0));
    let records = metadata.kafka.records(metadata.node_id, &metadata.cluster_id, leader_epoch);
    private_files::write(&path, &metadata_segment(&records, leader_epoch, wall_ms()))
        .map_err(ImportFailure::io(&path))?;
    let log = KafkaLog {
        id: PartitionId::METADATA,
        topic,
        log_start: 0,
        clean_end: None,
        // Recover from offset 0 so that the indexes are built.
        recovery_point: Some(0),
    };
    let log = describe(&log, &dir)
        .map_err(|error| ImportFailure::Log { folder: dir.path().to_owned(), error })?;
    write_files(root, &log)?;
    Ok(log)
}

/// Syncs a directory and everything in it.
pub(crate) fn sync_tree(root: &Path) -> Result<(), ImportFailure> {
    platform().sync_tree(root).map_err(ImportFailure::io(root))
}

/// Fails if a partition's directory would be that of another partition, because the file system
/// ignores case.
pub(crate) fn ensure_own_dir(dir: &Path) -> Result<(), ImportFailure> {
    if !dir.exists() {
        return Ok(());
    }
    let mut entries = fs::read_dir(dir.with_file_name(".")).map_err(ImportFailure::io(dir))?;
    if entries.any(|entry| entry.is_ok_and(|entry| Some(&*entry.file_name()) == dir.file_name())) {
        return Ok(());
    }
    let reason = "another topic's name differs only in case, which this file system ignores; use \
                  a target on a case-sensitive volume";
    Err(ImportFailure::io(dir)(std::io::Error::other(reason)))
}

/// Creates the directory of a partition, which must not exist.
pub(crate) fn create_partition_dir(dir: &Path) -> Result<(), ImportFailure> {
    ensure_own_dir(dir)?;
    private_files::create_dir(dir).map_err(ImportFailure::io(dir))
}

/// Writes and syncs a file. Does not sync its directory entry.
pub(crate) fn write_synced(path: &Path, bytes: &[u8]) -> Result<(), ImportFailure> {
    let write = || {
        let mut file = private_files::create(path)?;
        file.write_all(bytes)?;
        file.sync_all()
    };
    write().map_err(ImportFailure::io(path))
}

/// Syncs a directory, which makes its entries durable.
pub(crate) fn sync_dir(path: &Path) -> Result<(), ImportFailure> {
    File::open(path).and_then(|dir| dir.sync_all()).map_err(ImportFailure::io(path))
}
