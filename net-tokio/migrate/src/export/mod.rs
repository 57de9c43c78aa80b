//! `verdict export`: a data directory of Apache Kafka's out of a stopped one of Verdict's, which stays as
//! it is.
//!
//! `meta.properties` comes last: without it Apache Kafka does not start, so one that was cut off is taken
//! for nothing else.

mod offline_data_dir;

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use verdict_core::store::export::{ExportError, ExportedLog};
use verdict_core::store::import::folder_name;
use verdict_core::types::Offset;
use verdict_server::storage::{DataDir, DataDirError};

pub(crate) use self::offline_data_dir::{Stopped, source_of};
use crate::import::{
    ImportFailure, Metadata, bring, stays_outside, sync_folder, sync_system, write_metadata_log,
    write_synced,
};

/// What is to be exported.
#[derive(Clone, Debug)]
pub struct Export {
    /// A data directory of Verdict's.
    pub data: PathBuf,
    /// The folder that comes to be: `log.dirs` of an Apache Kafka.
    pub target: PathBuf,
    /// That broker's `node.id`; without, the one that served last.
    pub node_id: Option<i32>,
}

/// Why an export stops.
#[derive(Debug, thiserror::Error)]
pub enum ExportFailure {
    /// The directory is in use, or not ours.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// Its files do not hold all of it.
    #[error("{}: {error}", path.display())]
    NotWhole {
        /// The directory.
        path: PathBuf,
        /// Why.
        error: ExportError,
    },
    /// A log that is not served is not exported as if it were whole.
    #[error("{0} is not served here: delete the topic, or mend it, first")]
    Damaged(String),
    /// The target has something in it.
    #[error("{} is not empty: export makes a new folder", .0.display())]
    NotEmpty(PathBuf),
    /// What a copy ran into.
    #[error(transparent)]
    Copy(#[from] ImportFailure),
}

/// What came of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exported {
    /// Partitions of topics.
    pub partitions: usize,
    /// The node that can open it.
    pub node_id: i32,
}

impl Export {
    /// Does it.
    ///
    /// # Errors
    /// [`ExportFailure`]; the data directory is always as it was.
    pub fn run(&self) -> Result<Exported, ExportFailure> {
        DataDir::examine(&self.data)?;
        if !self.data.is_dir() {
            let error = io::ErrorKind::NotFound.into();
            return Err(DataDirError::Unusable { path: self.data.clone(), error }.into());
        }
        stays_outside(&self.target, &self.data)?;
        let mut source = Stopped::open(&self.data)?;
        let io = || ImportFailure::io(&self.target);
        fs::create_dir_all(&self.target).map_err(io())?;
        if fs::read_dir(&self.target).map_err(io())?.next().is_some() {
            return Err(ExportFailure::NotEmpty(self.target.clone()));
        }
        source.metadata.node_id = self.node_id.unwrap_or(source.metadata.node_id);
        let Stopped { metadata, logs, leader_epoch, .. } = &source;
        for log in logs {
            self.copy(log)?;
        }
        write_metadata_log(&self.target, metadata, *leader_epoch)?;
        self.write_words(logs, metadata)?;
        Ok(Exported { partitions: logs.len(), node_id: metadata.node_id })
    }

    fn copy(&self, log: &ExportedLog) -> Result<(), ImportFailure> {
        let name = folder_name(&log.topic);
        let (from, to) = (self.data.join(&name), self.target.join(&name));
        fs::create_dir(&to).map_err(ImportFailure::io(&to))?;
        for file in &log.files {
            let source = source_of(&from, file);
            let target = to.join(&file.target);
            if file.size == 0 && !source.exists() {
                fs::write(&target, "").map_err(ImportFailure::io(&target))?;
            } else {
                bring(&source, &target, Some(file.size), file.is_closed)?;
            }
        }
        for name in ["leader-epoch-checkpoint", "partition.metadata"] {
            if from.join(name).exists() {
                bring(&from.join(name), &to.join(name), None, false)?;
            }
        }
        Ok(())
    }

    /// What Apache Kafka notes of its logs at a clean stop, and at last whose the folder is.
    fn write_words(&self, logs: &[ExportedLog], metadata: &Metadata) -> Result<(), ImportFailure> {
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
        let above = |offset: Offset| (offset > 0).then_some(offset);
        let write = |name: &str, text: &str| write_synced(&self.target.join(name), text.as_bytes());
        write("log-start-offset-checkpoint", &offsets(&|log| above(log.log_start)))?;
        write("recovery-point-offset-checkpoint", &offsets(&|log| Some(log.log_end)))?;
        write("replication-offset-checkpoint", &offsets(&|log| Some(log.log_end)))?;
        write("cleaner-offset-checkpoint", &offsets(&|log| above(log.clean_end)))?;
        write(".kafka_cleanshutdown", "{\"version\":0,\"brokerEpoch\":-1}")?;
        sync_system(&self.target)?;
        let mut words = String::from("version=1\n");
        writeln!(words, "cluster.id={}", metadata.cluster_id).expect("a string takes all");
        writeln!(words, "node.id={}", metadata.node_id).expect("a string takes all");
        write("meta.properties", &words)?;
        sync_folder(Path::new(&self.target))
    }
}
