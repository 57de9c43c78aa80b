//! Reads the data directory of a stopped broker.

use std::path::{Path, PathBuf};
use std::{fs, io};

use bytes::Bytes;
use verdict_core::store::export::{
    ExportedFile, ExportedLog, JOURNAL_FILES, JOURNAL_STATE_FILE, logs_with_state,
};
use verdict_core::store::import::CHECKPOINT_FILES;
use verdict_core::store::maintenance::read_metadata;
use verdict_core::types::METADATA_TOPIC;
use verdict_server::storage::{DataDir, DiskFiles, FileSystem};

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
    let read = |name: &str| match fs::read(root.join(name)) {
        Ok(bytes) => Ok(Bytes::from(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Bytes::new()),
        Err(error) => Err(ImportFailure::io(&root.join(name))(error)),
    };
    let checkpoints: Vec<Bytes> =
        CHECKPOINT_FILES.map(read).into_iter().collect::<Result<_, _>>()?;
    let journals = JOURNAL_FILES.map(read).into_iter().collect::<Result<_, _>>()?;
    logs_with_state(&checkpoints, journals, &read(JOURNAL_STATE_FILE)?)
        .map_err(|error| ExportFailure::NotWhole { path: root.to_owned(), error })
}

/// Returns the current path of a log file. Log compaction may already have renamed it to its final
/// name.
pub(crate) fn source_path(dir: &Path, file: &ExportedFile) -> PathBuf {
    let source = dir.join(&file.source);
    if source.exists() { source } else { dir.join(&file.target) }
}
