//! `verdict export`: creates an Apache Kafka log directory from the data directory of a stopped
//! Verdict broker. The source is not modified.
//!
//! `meta.properties` is written last. Kafka does not start without it, so an interrupted export
//! cannot be mistaken for a complete one.

mod offline_data_dir;

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use verdict_core::metadata::import::{MissingKafkaProperties, RetentionDefaults};
use verdict_core::store::export::{ExportError, ExportedFile, ExportedLog};
use verdict_core::store::import::{data_dir_name, folder_name};
use verdict_core::types::Offset;
use verdict_server::storage::DirNames;
use verdict_server::storage::{DataDir, DataDirError, private_files};

pub(crate) use self::offline_data_dir::{OfflineDataDir, source_path};
use crate::import::{
    ImportFailure, MigratedMetadata, create_partition_dir, ensure_outside, read_retention,
    sync_dir, sync_tree, transfer_file, write_metadata_log, write_synced,
};

/// The parameters of an export.
#[derive(Clone, Debug)]
pub struct Exporter {
    /// The Verdict data directory to export.
    pub data: PathBuf,
    /// The directory to create, for use as Kafka's `log.dirs`.
    pub target: PathBuf,
    /// The `node.id` of the Kafka broker. Defaults to the id of the broker that last used the data
    /// directory.
    pub node_id: Option<i32>,
    /// The properties file with which Kafka will start, if it is known.
    pub kafka_properties: Option<PathBuf>,
    /// Whether Kafka may remove data that the broker keeps.
    pub allows_shorter_retention: bool,
}

/// An error that aborts an export.
#[derive(Debug, thiserror::Error)]
pub enum ExportFailure {
    /// The data directory is in use or is not a Verdict data directory.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The segment files do not contain all of the data.
    #[error("cannot export {}: {error}", path.display())]
    NotWhole {
        /// The data directory.
        path: PathBuf,
        /// The cause.
        error: ExportError,
    },
    /// A partition is offline, so its log cannot be exported completely.
    #[error(
        "cannot export {0} because its log is corrupt or missing: delete the topic or restore \
         the log first"
    )]
    Damaged(String),
    /// The target directory is not empty.
    #[error("{} is not empty: export requires a new or empty directory", .0.display())]
    NotEmpty(PathBuf),
    /// Kafka's properties file keeps less than the broker does.
    #[error(
        "nothing was exported, because {0}: set that retention in Kafka's properties file and pass \
         the file with --config, or pass --allow-shorter-retention to accept the loss"
    )]
    Retention(#[from] MissingKafkaProperties),
    /// Copying or writing a file failed.
    #[error(transparent)]
    Copy(#[from] ImportFailure),
}

/// The result of a successful export.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExportSummary {
    /// The number of exported partitions, excluding the metadata log.
    pub partitions: usize,
    /// The `node.id` that the Kafka broker must use.
    pub node_id: i32,
    /// The retention and cleanup defaults that have become dynamic configs.
    pub added: RetentionDefaults,
}

impl Exporter {
    /// Runs the export.
    ///
    /// # Errors
    /// Returns an [`ExportFailure`]. The data directory is never modified.
    pub fn run(&self) -> Result<ExportSummary, ExportFailure> {
        let properties = self.kafka_properties.as_deref().map(read_retention).transpose()?;
        DataDir::examine(&self.data)?;
        if !self.data.is_dir() {
            let error = io::ErrorKind::NotFound.into();
            return Err(DataDirError::Unusable { path: self.data.clone(), error }.into());
        }
        ensure_outside(&self.target, &self.data)?;
        let mut source = OfflineDataDir::open(&self.data)?;
        let added = source
            .metadata
            .kafka
            .export_retention(properties.as_ref(), self.allows_shorter_retention)?;
        let io = || ImportFailure::io(&self.target);
        let names = DirNames::read(&self.data).map_err(ImportFailure::io(&self.data))?;
        private_files::create_root(&self.target).map_err(io())?;
        if fs::read_dir(&self.target).map_err(io())?.next().is_some() {
            return Err(ExportFailure::NotEmpty(self.target.clone()));
        }
        source.metadata.node_id = self.node_id.unwrap_or(source.metadata.node_id);
        source.metadata.kafka.forget_deleted_topics();
        let OfflineDataDir { metadata, logs, leader_epoch, .. } = &source;
        for log in logs {
            self.copy_log(log, &names)?;
        }
        write_metadata_log(&self.target, metadata, *leader_epoch)?;
        self.write_checkpoint_files(logs, metadata)?;
        Ok(ExportSummary { partitions: logs.len(), node_id: metadata.node_id, added })
    }

    fn copy_log(&self, log: &ExportedLog, names: &DirNames) -> Result<(), ImportFailure> {
        let from = names.full_path(&data_dir_name(&log.topic));
        let to = self.target.join(folder_name(&log.topic));
        create_partition_dir(&to)?;
        for file in &log.files {
            let source = source_path(&from, file);
            let target = to.join(&file.target);
            if file.size == 0 && !source.exists() {
                private_files::write(&target, &[]).map_err(ImportFailure::io(&target))?;
            } else {
                ensure_complete(&source, file)?;
                transfer_file(&source, &target, Some(file.size), file.is_closed)?;
            }
        }
        log.empty_files.iter().try_for_each(|name| write_synced(&to.join(name), &[]))?;
        if let Some((name, entry)) = &log.last_time_entry {
            let path = to.join(name);
            let index = fs::read(&path).map_err(ImportFailure::io(&path))?;
            if !index.ends_with(entry) {
                write_synced(&path, &[&index[..], entry].concat())?;
            }
        }
        for name in ["leader-epoch-checkpoint", "partition.metadata"] {
            if from.join(name).exists() {
                transfer_file(&from.join(name), &to.join(name), None, false)?;
            }
        }
        Ok(())
    }

    /// Writes the checkpoint files that Kafka leaves after a clean shutdown, and then
    /// `meta.properties`.
    fn write_checkpoint_files(
        &self,
        logs: &[ExportedLog],
        metadata: &MigratedMetadata,
    ) -> Result<(), ImportFailure> {
        let offsets = |offset: &dyn Fn(&ExportedLog) -> Option<Offset>| {
            let lines: Vec<String> = logs
                .iter()
                .filter_map(|log| {
                    let offset = offset(log)?;
                    Some(format!("{} {} {offset}\n", log.topic.topic.as_str(), log.topic.partition))
                })
                .collect();
            format!("0\n{}\n{}", lines.len(), lines.concat())
        };
        let if_positive = |offset: Offset| (offset > 0).then_some(offset);
        let write = |name: &str, text: &str| write_synced(&self.target.join(name), text.as_bytes());
        write("log-start-offset-checkpoint", &offsets(&|log| if_positive(log.log_start)))?;
        write("recovery-point-offset-checkpoint", &offsets(&|log| Some(log.log_end)))?;
        write("replication-offset-checkpoint", &offsets(&|log| Some(log.log_end)))?;
        write("cleaner-offset-checkpoint", &offsets(&|log| if_positive(log.clean_end)))?;
        write(".kafka_cleanshutdown", "{\"version\":0,\"brokerEpoch\":-1}")?;
        sync_tree(&self.target)?;
        let mut properties = String::from("version=1\n");
        writeln!(properties, "cluster.id={}", metadata.cluster_id)
            .expect("writing to a String cannot fail");
        writeln!(properties, "node.id={}", metadata.node_id)
            .expect("writing to a String cannot fail");
        write("meta.properties", &properties)?;
        sync_dir(Path::new(&self.target))
    }
}

/// Fails if the file lacks data of the checkpoint. Only a broker can rebuild an index or a snapshot.
fn ensure_complete(source: &Path, file: &ExportedFile) -> Result<(), ImportFailure> {
    let length = match fs::metadata(source) {
        Ok(metadata) => metadata.len(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
        Err(error) => return Err(ImportFailure::io(source)(error)),
    };
    if length >= file.size {
        return Ok(());
    }
    let error = io::Error::other(format!(
        "the file has {length} of {} bytes: start and stop `verdict serve` on the data directory \
         once, with its usual properties, which rebuilds indexes and snapshots",
        file.size
    ));
    Err(ImportFailure::io(source)(error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_snapshot_is_reported_with_its_remedy() {
        let name = "00000000000000000006.snapshot".to_owned();
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join(&name);
        let file = ExportedFile { source: name.clone(), target: name, size: 193, is_closed: false };
        let error = ensure_complete(&source, &file).unwrap_err().to_string();
        assert!(error.contains("0 of 193 bytes: start and stop `verdict serve`"), "{error}");
    }
}
