//! Reads the data directory of a stopped broker.

use std::io;
use std::path::{Path, PathBuf};

use verdict_core::store::export::{ExportedFile, ExportedLog};
use verdict_core::store::maintenance::read_metadata;
use verdict_core::types::METADATA_TOPIC;
use verdict_server::storage::{DataDir, DiskFiles, FileSystem, stopped_logs};

use super::ExportFailure;
use crate::import::{ImportFailure, MigratedMetadata};

/// The data directory of a stopped broker. It stays locked until this value is dropped.
pub(crate) struct OfflineDataDir {
    pub(crate) metadata: MigratedMetadata,
    /// The logs of all partitions, excluding the metadata log.
    pub(crate) logs: Vec<ExportedLog>,
    /// The highest leader epoch of any log.
    pub(crate) leader_epoch: i32,
    _files: DiskFiles,
}

impl OfflineDataDir {
    /// Locks a Verdict data directory and reads its checkpoint, journal and metadata.
    pub(crate) fn open(root: &Path) -> Result<Self, ExportFailure> {
        let files = DiskFiles::new(DataDir::open(root)?);
        let mut logs = read_logs(root)?;
        if let Some(damaged) = logs.iter().find(|log| log.is_damaged) {
            return Err(ExportFailure::Damaged(damaged.topic.to_string()));
        }
        let leader_epoch = logs.iter().map(|log| log.leader_epoch).max().unwrap_or(0);
        logs.retain(|log| log.topic.topic.as_str() != METADATA_TOPIC);
        let kafka = read_metadata(&mut |op| files.perform(op))
            .map_err(|error| ImportFailure::io(root)(io::Error::other(error)))?
            .ok_or_else(|| ExportFailure::Damaged(format!("{METADATA_TOPIC}-0")))?;
        let metadata = MigratedMetadata {
            node_id: kafka.node_id(),
            cluster_id: kafka.cluster_id().to_owned(),
            kafka,
        };
        Ok(Self { metadata, logs, leader_epoch, _files: files })
    }
}

fn read_logs(root: &Path) -> Result<Vec<ExportedLog>, ExportFailure> {
    stopped_logs(root)
        .map_err(|(path, error)| ImportFailure::io(&path)(error))?
        .map_err(|error| ExportFailure::NotWhole { path: root.to_owned(), error })
}

/// Returns the current path of a log file. Log compaction may already have renamed it to its final
/// name.
pub(crate) fn source_path(dir: &Path, file: &ExportedFile) -> PathBuf {
    let source = dir.join(&file.source);
    if source.exists() { source } else { dir.join(&file.target) }
}
