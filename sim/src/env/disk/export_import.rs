//! Migrates the logs of a stopped node to another disk through Apache Kafka's format: exports them
//! as `verdict export` does, then imports or fetches them.

use bytes::Bytes;
use verdict_collections::ChunkMap;
use verdict_core::batch;
use verdict_core::io::FilePath;
use verdict_core::store::export::{ExportedLog, logs_in_memory};
use verdict_core::store::import::{
    CHECKPOINT_FILES, CopiedLog, ImportedLog, KafkaLog, LogFolder, checkpoint, describe,
    folder_name, log_name,
};
use verdict_core::txn::summary::TxnSummary;
use verdict_core::types::TRANSACTION_STATE_TOPIC;

use super::{LogDirCopy, SimDisk};

/// The way in which the logs are transferred.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MigrationMethod {
    /// Imported from an Apache Kafka broker that was shut down cleanly.
    Clean,
    /// Imported from a broker that crashed: its indexes are not trusted, and its last batch is
    /// torn.
    Torn,
    /// Fetched from a running broker.
    Fetched,
}

/// Replays the records of a transaction log into the summary.
fn replay_txn_log(summary: &mut TxnSummary, dir: &LogDirCopy) {
    let checked = batch::batches(dir.batches()).flatten();
    for record in checked.flat_map(|batch| batch::records(&batch)).flatten() {
        if let Some(key) = &record.key {
            summary.replay(key, record.value.as_ref());
        }
    }
}

impl SimDisk {
    /// Returns the logs of a stopped node, as `verdict export` finds them.
    pub(crate) fn logs(&self) -> Result<Vec<ExportedLog>, String> {
        logs_in_memory(|name| Bytes::copy_from_slice(self.bytes(name)))
            .map_err(|error| format!("failed to export the logs: {error}"))
    }

    /// Returns `false` if a file that the export would copy is missing or too short.
    pub(crate) fn has_exported_files(&self) -> bool {
        let is_complete = |log: &ExportedLog| self.exported(&folder_name(&log.topic), log).is_ok();
        self.logs().unwrap_or_default().iter().all(is_complete)
    }

    /// Returns a new disk with the same logs, and the summary of transactional ids from the import.
    pub(crate) fn migrate(&self, method: MigrationMethod) -> Result<(Self, TxnSummary), String> {
        let mut migrated = Self::default();
        let mut all = Vec::new();
        let mut summary = TxnSummary::default();
        for log in self.logs()? {
            let name = folder_name(&log.topic);
            let mut dir = self.exported(&name, &log)?;
            if log.topic.topic.as_str() == TRANSACTION_STATE_TOPIC {
                replay_txn_log(&mut summary, &dir);
            }
            let imported = import_log(&log, &mut dir, method)
                .map_err(|error| format!("failed to import {name}: {error}"))?;
            migrated.put(&name, &dir, &imported)?;
            all.push(imported);
        }
        let bytes = checkpoint(&all);
        for name in CHECKPOINT_FILES {
            migrated.put_file(name, bytes.clone())?;
        }
        migrated.write_back();
        Ok((migrated, summary))
    }

    /// Returns the files of a log under the names that Apache Kafka uses.
    fn exported(&self, dir: &str, log: &ExportedLog) -> Result<LogDirCopy, String> {
        let read = |name: &str, size: u64| {
            let found = self.as_read(&FilePath::from(format!("{dir}/{name}")), 0, size);
            found.map(Bytes::copy_from_slice)
        };
        let mut files = ChunkMap::new();
        for file in &log.files {
            let bytes = read(&file.source, file.size).or_else(|| read(&file.target, file.size));
            let bytes = bytes.unwrap_or_default();
            if bytes.len() as u64 != file.size {
                return Err(format!(
                    "{dir}/{} is shorter than the expected {} bytes",
                    file.target, file.size
                ));
            }
            files.insert(file.target.clone(), bytes);
        }
        for name in ["leader-epoch-checkpoint", "partition.metadata"] {
            files.extend(read(name, u64::MAX).map(|bytes| (name.to_owned(), bytes)));
        }
        Ok(LogDirCopy(files))
    }

    /// Writes the files of an imported log to the directory `name`.
    pub(crate) fn put(
        &mut self,
        name: &str,
        dir: &LogDirCopy,
        log: &ImportedLog,
    ) -> Result<(), String> {
        self.change(super::dir_entries::DirEntryChange::CreateDir { folder: name.into() });
        for segment in &log.segments {
            let file = log_name(segment.base);
            let bytes = dir.read(&file, 0, segment.size as u32)?;
            self.put_file(&format!("{name}/{file}"), bytes)?;
        }
        for file in &log.copied {
            self.put_file(&format!("{name}/{file}"), dir.file(file)?.clone())?;
        }
        for (file, bytes) in &log.written {
            self.put_file(&format!("{name}/{file}"), bytes.clone())?;
        }
        Ok(())
    }

    fn put_file(&mut self, path: &str, bytes: Bytes) -> Result<(), String> {
        let path = FilePath::from(path);
        self.create(&path).map_err(|error| format!("{path}: {error}"))?;
        self.write(&path, 0, &[bytes], usize::MAX);
        Ok(())
    }
}

fn import_log(
    log: &ExportedLog,
    dir: &mut LogDirCopy,
    method: MigrationMethod,
) -> Result<ImportedLog, String> {
    let ExportedLog { id, topic, log_start, clean_end, .. } = log.clone();
    let clean_end = (clean_end > 0).then_some(clean_end);
    let mut kafka = KafkaLog { id, topic, log_start, clean_end, recovery_point: None };
    match method {
        MigrationMethod::Clean => {}
        MigrationMethod::Torn => {
            // Simulate a crash in which the second half of the log had not been flushed yet.
            kafka.recovery_point = Some(log_start.midpoint(log.log_end));
            if let Some((name, whole)) = dir.0.iter().rfind(|(name, _)| name.ends_with(".log")) {
                let torn = whole.slice(..whole.len().min(40));
                let name = name.clone();
                let torn = [whole.clone(), torn].concat();
                dir.0.insert(name, torn.into());
            }
        }
        MigrationMethod::Fetched => {
            let batches = dir.batches();
            *dir = LogDirCopy::default();
            let mut copied = CopiedLog::new(&kafka, log_start);
            // A Fetch response starts with a complete batch but may end inside one.
            let mut position = 0;
            while position < batches.len() {
                let mut end = position;
                while end < batches.len() && end - position < 2_000 {
                    let length = batches
                        .get(end + 8..end + 12)
                        .ok_or("batch is truncated before its length field")?;
                    let length = length.iter().fold(0, |all, byte| all << 8 | usize::from(*byte));
                    end += 12 + length;
                }
                let fetched = batches.slice(position..(end + 30).min(batches.len()));
                copied.append(fetched).into_iter().for_each(|change| dir.change(change));
                position = end;
            }
            let (changes, mut imported) = copied.finish(log_start);
            changes.into_iter().for_each(|change| dir.change(change));
            // Besides the segments, the directory contains the indexes that were written with them.
            let is_index = |name: &&String| name.ends_with("index");
            imported.copied = dir.0.keys().filter(is_index).cloned().collect();
            return Ok(imported);
        }
    }
    describe(&kafka, dir).map_err(|error| error.to_string())
}
