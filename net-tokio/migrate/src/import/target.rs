//! The directory that comes to be.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use verdict_core::store::import::{
    CHECKPOINT_FILES, ImportedLog, checkpoint, folder_name, log_name, partition_of,
};
use verdict_core::types::TopicPartition;
use verdict_server::storage::{DataDir, UNFINISHED_IMPORT, is_verdicts};

use super::error::ImportFailure;
use super::metadata::Metadata;
use super::output_files::{
    sync_folder, sync_system, write_files, write_metadata_log, write_synced,
};
use super::report::Progress;
use super::source::KafkaDir;
use super::transfer::{Way, bring};

/// Begins the mark of a directory that a running cluster is copied to.
const MIRRORED: &str = "a copy of the cluster ";

/// A target that is not finished.
pub(crate) struct Target {
    root: PathBuf,
    /// Held, not read.
    _dir: DataDir,
}

impl Target {
    /// Whether the directory is a finished one.
    pub(super) fn is_served(root: &Path) -> bool {
        is_verdicts(root) && !root.join(UNFINISHED_IMPORT).exists()
    }

    /// Begins a new directory, or anew where an earlier import was cut off.
    pub(super) fn begin(root: &Path, sources: &[PathBuf]) -> Result<Self, ImportFailure> {
        for source in sources {
            stays_outside(root, source)?;
        }
        let place = made(root)?;
        // What an earlier import left there goes.
        for source in sources {
            if lies_in(source, &place)? {
                return Err(ImportFailure::Around(place));
            }
        }
        let sources: Vec<String> =
            sources.iter().map(|source| source.display().to_string()).collect();
        Self::take_place(place, &cut_off(&sources.join(", ")), false)
    }

    /// The same for what a bucket holds.
    pub(crate) fn of_bucket(root: &Path, bucket: &str) -> Result<Self, ImportFailure> {
        let folder = Path::new(bucket.strip_prefix("file://").unwrap_or(bucket));
        if folder.is_dir() {
            return Self::begin(root, &[folder.to_owned()]);
        }
        Self::take_place(made(root)?, &cut_off(bucket), false)
    }

    /// Begins a directory that a running cluster is copied to, or goes on with it.
    pub(crate) fn mirror(root: &Path, cluster_id: &str) -> Result<Self, ImportFailure> {
        let text =
            format!("{MIRRORED}{cluster_id} has not ended: `verdict mirror` goes on with it\n");
        Self::take_place(made(root)?, &text, true)
    }

    /// Marks a directory as unfinished. What an earlier import left in it goes, as its sources still
    /// have it. A copy of a cluster stays, which may have become the only one: the same cluster
    /// `goes_on` with it, and nobody else takes its place.
    fn take_place(place: PathBuf, text: &str, goes_on: bool) -> Result<Self, ImportFailure> {
        let mark = place.join(UNFINISHED_IMPORT);
        left_in(&place, &mark)?;
        let dir = DataDir::open(&place)?;
        // Again, now that nobody else writes to it: another import may just have ended.
        let (there, before) = left_in(&place, &mark)?;
        let is_same = goes_on && before.as_deref() == Some(text);
        if let Some(copy) = before.filter(|before| !is_same && before.starts_with(MIRRORED)) {
            return Err(ImportFailure::OtherCopy { place, copy: copy.trim().to_owned() });
        }
        if !is_same {
            for path in there.iter().filter(|path| **path != mark) {
                let removed =
                    if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
                removed.map_err(ImportFailure::io(path))?;
            }
            write_synced(&mark, text.as_bytes())?;
            sync_folder(&place)?;
        }
        Ok(Self { root: place, _dir: dir })
    }

    /// Where it is.
    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// Brings a log's files.
    pub(super) fn take(
        &self,
        source: &KafkaDir,
        log: &ImportedLog,
        progress: &mut Progress,
    ) -> Result<(), ImportFailure> {
        let name = folder_name(&log.topic);
        let (from, to) = (source.root.join(&name), self.root.join(&name));
        fs::create_dir(&to).map_err(ImportFailure::io(&to))?;
        let ends = log.segments.iter().skip(1).map(|next| next.base).chain([log.log_end]);
        for (segment, end) in log.segments.iter().zip(ends) {
            let file = log_name(segment.base);
            let is_closed = segment.is_closed && source.is_settled(&log.topic, end);
            let way = bring(&from.join(&file), &to.join(&file), Some(segment.size), is_closed)?;
            progress.add(segment.size, way);
        }
        for file in &log.copied {
            bring(&from.join(file), &to.join(file), None, false)?;
        }
        write_files(&self.root, log)?;
        progress.next_log();
        Ok(())
    }

    /// Takes a partition without a folder: it begins anew, or its files say that its records are elsewhere
    /// and it is not served.
    pub(super) fn take_missing(&self, log: &ImportedLog) -> Result<(), ImportFailure> {
        let folder = self.root.join(folder_name(&log.topic));
        fs::create_dir(&folder).map_err(ImportFailure::io(&folder))?;
        write_files(&self.root, log)
    }

    /// Writes the metadata log anew, for one node.
    pub(crate) fn write_metadata(
        &self,
        metadata: &Metadata,
        leader_epoch: i32,
    ) -> Result<ImportedLog, ImportFailure> {
        write_metadata_log(&self.root, metadata, leader_epoch)
    }

    /// Makes all of it durable, and then says that it is whole. Folders of other partitions go: their
    /// topics were deleted while they were copied.
    pub(crate) fn finish(self, logs: &[ImportedLog]) -> Result<(), ImportFailure> {
        let known: BTreeSet<&TopicPartition> = logs.iter().map(|log| &log.topic).collect();
        for path in entries(&self.root)? {
            let name = path.file_name().and_then(|name| name.to_str());
            if name.and_then(partition_of).is_some_and(|topic| !known.contains(&topic)) {
                fs::remove_dir_all(&path).map_err(ImportFailure::io(&path))?;
            }
        }
        let bytes = checkpoint(logs);
        for name in CHECKPOINT_FILES {
            write_synced(&self.root.join(name), &bytes)?;
        }
        sync_system(&self.root)?;
        let mark = self.root.join(UNFINISHED_IMPORT);
        fs::remove_file(&mark).map_err(ImportFailure::io(&mark))?;
        sync_folder(&self.root)
    }
}

/// What a directory says until its import is over.
fn cut_off(source: &str) -> String {
    format!("an import from {source} was cut off: `verdict import` begins it anew\n")
}

/// Refuses a directory, which may not be there yet, that lies in another one.
///
/// # Errors
/// [`ImportFailure::Inside`], or when the other one cannot be read.
pub(crate) fn stays_outside(root: &Path, other: &Path) -> Result<(), ImportFailure> {
    if lies_in(root, other)? {
        return Err(ImportFailure::Inside(root.to_owned()));
    }
    Ok(())
}

/// Whether a directory, which may not be there yet, is another one or lies in it.
fn lies_in(root: &Path, other: &Path) -> Result<bool, ImportFailure> {
    let other = other.canonicalize().map_err(ImportFailure::io(other))?;
    let root_there = std::path::absolute(root).map_err(ImportFailure::io(root))?;
    let known = root_there.ancestors().find_map(|ancestor| ancestor.canonicalize().ok());
    Ok(known.is_some_and(|known| known.starts_with(&other)))
}

/// What an earlier process left in a directory besides its mark's text.
///
/// # Errors
/// [`ImportFailure::NotEmpty`] when something is there and no mark.
fn left_in(place: &Path, mark: &Path) -> Result<(Vec<PathBuf>, Option<String>), ImportFailure> {
    let there = entries(place)?;
    let before = match fs::read_to_string(mark) {
        Ok(text) => Some(text),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => return Err(ImportFailure::io(mark)(error)),
    };
    if !there.is_empty() && before.is_none() {
        return Err(ImportFailure::NotEmpty(place.to_owned()));
    }
    Ok((there, before))
}

/// What is in a directory, but for the lock and what a new file system has.
fn entries(place: &Path) -> Result<Vec<PathBuf>, ImportFailure> {
    let mut there = Vec::new();
    for entry in fs::read_dir(place).map_err(ImportFailure::io(place))? {
        let entry = entry.map_err(ImportFailure::io(place))?;
        if ![".lock", "lost+found"].iter().any(|name| entry.file_name() == *name) {
            there.push(entry.path());
        }
    }
    Ok(there)
}

/// The directory, created when it is absent.
fn made(root: &Path) -> Result<PathBuf, ImportFailure> {
    fs::create_dir_all(root).map_err(ImportFailure::io(root))?;
    root.canonicalize().map_err(ImportFailure::io(root))
}

impl Way {
    /// As people are told.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Cloned => "cloned",
            Self::Linked => "linked",
            Self::Copied => "copied",
        }
    }
}
