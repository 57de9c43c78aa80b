//! The data directory that an import or mirror creates.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use verdict_core::store::import::{
    CHECKPOINT_FILES, ImportedLog, checkpoint, data_dir_name, folder_name, log_name, partition_of,
};
use verdict_core::types::{METADATA_TOPIC, TopicPartition};
use verdict_server::storage::{
    DataDir, DiskFiles, UNFINISHED_IMPORT, is_verdict_dir, private_files,
};

use super::error::ImportFailure;
use super::metadata::MigratedMetadata;
use super::output_files::{
    create_partition_dir, sync_dir, sync_tree, write_files, write_metadata_log, write_synced,
};
use super::report::ProgressReporter;
use super::source::KafkaLogDir;
use super::transfer::{TransferMethod, transfer_file};

/// The prefix of the marker file of an unfinished mirror. The whole text is compared when a mirror
/// resumes, so every text that a release has written must stay accepted.
const MIRROR_MARKER_PREFIX: &str = "a copy of the cluster ";

/// An unfinished target directory.
pub(crate) struct TargetDir {
    root: PathBuf,
    /// Holds the lock until dropped.
    _dir: DataDir,
}

impl TargetDir {
    /// Returns whether `root` is a complete Verdict data directory.
    pub(super) fn is_complete(root: &Path) -> bool {
        is_verdict_dir(root) && !root.join(UNFINISHED_IMPORT).exists()
    }

    /// Creates a new target directory, or clears one that an interrupted import left behind.
    pub(super) fn begin(root: &Path, sources: &[PathBuf]) -> Result<Self, ImportFailure> {
        for source in sources {
            ensure_outside(root, source)?;
        }
        let place = create_dir(root)?;
        // The target is about to be cleared, so it must not contain a source.
        for source in sources {
            if is_inside(source, &place)? {
                return Err(ImportFailure::Around(place));
            }
        }
        let sources: Vec<String> =
            sources.iter().map(|source| source.display().to_string()).collect();
        Self::claim(place, &import_marker_text(&sources.join(", ")), &[])
    }

    /// Like [`Self::begin`], for an import from a bucket.
    pub(crate) fn begin_from_bucket(root: &Path, bucket: &str) -> Result<Self, ImportFailure> {
        let dir = Path::new(bucket.strip_prefix("file://").unwrap_or(bucket));
        if dir.is_dir() {
            return Self::begin(root, &[dir.to_owned()]);
        }
        Self::claim(create_dir(root)?, &import_marker_text(bucket), &[])
    }

    /// Creates the destination of a restore, or clears one that an interrupted restore left behind.
    pub(crate) fn begin_restore(root: &Path, source: &str) -> Result<Self, ImportFailure> {
        let text =
            format!("the restore from {source} did not finish: run `verdict restore` again\n");
        Self::claim(create_dir(root)?, &text, &[])
    }

    /// Creates the target directory of a mirror, or resumes an unfinished mirror of the same
    /// cluster.
    pub(crate) fn mirror(root: &Path, cluster_id: &str) -> Result<Self, ImportFailure> {
        let mirror = format!("{MIRROR_MARKER_PREFIX}{cluster_id}");
        let text = format!("{mirror} is unfinished: run `verdict mirror` again to resume it\n");
        let released_text = format!("{mirror} has not ended: `verdict mirror` goes on with it\n");
        Self::claim(create_dir(root)?, &text, &[&text, &released_text])
    }

    /// Locks a directory and marks it as unfinished.
    ///
    /// Files from an earlier import are removed, because its sources still have them. An unfinished
    /// mirror is never removed, because it may be the only remaining copy: only a mirror of the
    /// same cluster can resume it, which `resumes` identifies by the text of its marker.
    fn claim(place: PathBuf, text: &str, resumes: &[&str]) -> Result<Self, ImportFailure> {
        let marker = place.join(UNFINISHED_IMPORT);
        read_leftovers(&place, &marker)?;
        let dir = DataDir::open(&place)?;
        // Check again under the lock, because another import may have just finished.
        let (existing, previous) = read_leftovers(&place, &marker)?;
        let is_same = previous.as_deref().is_some_and(|previous| resumes.contains(&previous));
        if let Some(copy) =
            previous.filter(|previous| !is_same && previous.starts_with(MIRROR_MARKER_PREFIX))
        {
            return Err(ImportFailure::OtherCopy { place, copy: copy.trim().to_owned() });
        }
        if !is_same {
            for path in existing.iter().filter(|path| **path != marker) {
                remove(path)?;
            }
            write_synced(&marker, text.as_bytes())?;
            sync_dir(&place)?;
        }
        Ok(Self { root: place, _dir: dir })
    }

    /// Returns the path of the directory.
    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// Transfers the files of a log into the target.
    pub(super) fn import_log(
        &self,
        source: &KafkaLogDir,
        log: &ImportedLog,
        progress: &mut ProgressReporter,
    ) -> Result<(), ImportFailure> {
        let name = folder_name(&log.topic);
        let from = source.root.join(&name);
        let to = self.root.join(&name);
        create_partition_dir(&to)?;
        let ends = log.segments.iter().skip(1).map(|next| next.base).chain([log.log_end]);
        for (segment, end) in log.segments.iter().zip(ends) {
            let file = log_name(segment.base);
            let is_closed = segment.is_closed && source.is_immutable(&log.topic, end);
            let method =
                transfer_file(&from.join(&file), &to.join(&file), Some(segment.size), is_closed)?;
            progress.add(segment.size, method);
        }
        for file in &log.copied {
            transfer_file(&from.join(file), &to.join(file), None, false)?;
        }
        write_files(&self.root, log)?;
        progress.next_log();
        Ok(())
    }

    /// Creates the directory of a partition that is in no source. Its log is either empty or marked
    /// as missing, which keeps the partition offline.
    pub(super) fn import_missing_log(&self, log: &ImportedLog) -> Result<(), ImportFailure> {
        let dir = self.root.join(folder_name(&log.topic));
        create_partition_dir(&dir)?;
        write_files(&self.root, log)
    }

    /// Writes a new single-node metadata log.
    pub(crate) fn write_metadata(
        &self,
        metadata: &MigratedMetadata,
        leader_epoch: i32,
    ) -> Result<ImportedLog, ImportFailure> {
        write_metadata_log(&self.root, metadata, leader_epoch)
    }

    pub(crate) fn finish(self, logs: &[ImportedLog]) -> Result<(), ImportFailure> {
        self.complete_files(logs)?;
        self.commit()
    }

    /// Undoes [`Self::complete_files`] and a run of a broker, so that a mirror can continue. That broker may have written to
    /// the internal topics, so only the other partitions stay.
    pub(crate) fn reopen<'a>(
        &self,
        partitions: impl Iterator<Item = &'a TopicPartition>,
    ) -> Result<(), ImportFailure> {
        let metadata = self.root.join(folder_name(&TopicPartition::new(METADATA_TOPIC, 0)));
        if !metadata.exists() {
            return Ok(());
        }
        let mut kept = BTreeSet::from([self.root.join(UNFINISHED_IMPORT), metadata.clone()]);
        for topic in partitions.filter(|it| !it.topic.is_internal()) {
            let from = self.root.join(data_dir_name(topic));
            let to = self.root.join(folder_name(topic));
            if from.exists() && !to.exists() {
                fs::rename(&from, &to).map_err(ImportFailure::io(&from))?;
            }
            kept.insert(to);
        }
        entries(&self.root)?
            .iter()
            .filter(|path| !kept.contains(*path))
            .try_for_each(|path| remove(path))?;
        // This goes last, so that an interrupted call is repeated.
        sync_dir(&self.root)?;
        remove(&metadata)
    }

    pub(crate) fn remove_partition(&self, topic: &TopicPartition) -> Result<(), ImportFailure> {
        remove(&self.root.join(data_dir_name(topic)))
    }

    /// Writes the checkpoint and syncs the directory. Directories of partitions that are not
    /// in `logs` are removed, because their topics were deleted during the copy.
    pub(crate) fn complete_files(&self, logs: &[ImportedLog]) -> Result<(), ImportFailure> {
        let known: BTreeSet<&TopicPartition> = logs.iter().map(|log| &log.topic).collect();
        for path in entries(&self.root)? {
            let name = path.file_name().and_then(|name| name.to_str());
            if name.and_then(partition_of).is_some_and(|topic| !known.contains(&topic)) {
                fs::remove_dir_all(&path).map_err(ImportFailure::io(&path))?;
            }
        }
        for topic in known {
            let from = self.root.join(folder_name(topic));
            let to = self.root.join(data_dir_name(topic));
            if from != to {
                // An interrupted mirror may have got this far before.
                if to.exists() {
                    fs::remove_dir_all(&to).map_err(ImportFailure::io(&to))?;
                }
                fs::rename(&from, &to).map_err(ImportFailure::io(&from))?;
            }
        }
        let bytes = checkpoint(logs);
        for name in CHECKPOINT_FILES {
            write_synced(&self.root.join(name), &bytes)?;
        }
        sync_tree(&self.root)
    }

    /// Removes the marker file. All other files must be durable.
    pub(crate) fn commit(self) -> Result<(), ImportFailure> {
        remove_marker(&self.root)
    }

    /// Lets `change` access the files as a broker does, and commits if it succeeds.
    pub(crate) fn commit_after<E: From<ImportFailure>>(
        self,
        change: impl FnOnce(&DiskFiles) -> Result<(), E>,
    ) -> Result<(), E> {
        let Self { root, _dir: dir } = self;
        // It has read the names of the partition directories before they existed.
        drop(dir);
        let files = DiskFiles::new(DataDir::open(&root).map_err(ImportFailure::from)?);
        change(&files)?;
        Ok(remove_marker(&root)?)
    }
}

fn remove_marker(root: &Path) -> Result<(), ImportFailure> {
    super::first_start::request_pause(root)?;
    let marker = root.join(UNFINISHED_IMPORT);
    fs::remove_file(&marker).map_err(ImportFailure::io(&marker))?;
    sync_dir(root)
}

fn remove(path: &Path) -> Result<(), ImportFailure> {
    let removed = if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
    removed.map_err(ImportFailure::io(path))
}

/// Returns the contents of the marker file of an unfinished import.
fn import_marker_text(source: &str) -> String {
    format!("the import from {source} did not finish: run `verdict import` again\n")
}

/// Checks that `root`, which may not exist yet, is not inside `other`.
///
/// # Errors
/// Returns [`ImportFailure::Inside`], or an I/O error if `other` cannot be resolved.
pub(crate) fn ensure_outside(root: &Path, other: &Path) -> Result<(), ImportFailure> {
    if is_inside(root, other)? {
        return Err(ImportFailure::Inside(root.to_owned()));
    }
    Ok(())
}

/// Returns whether `root`, which may not exist yet, is `other` or is inside it.
pub(crate) fn is_inside(root: &Path, other: &Path) -> Result<bool, ImportFailure> {
    let other = other.canonicalize().map_err(ImportFailure::io(other))?;
    let absolute_root = std::path::absolute(root).map_err(ImportFailure::io(root))?;
    let known = absolute_root.ancestors().find_map(|ancestor| ancestor.canonicalize().ok());
    Ok(known.is_some_and(|known| known.starts_with(&other)))
}

/// Returns the entries that an earlier run left in a directory, and the contents of its marker
/// file.
///
/// # Errors
/// Returns [`ImportFailure::NotEmpty`] if the directory has entries but no marker file.
fn read_leftovers(
    place: &Path,
    marker: &Path,
) -> Result<(Vec<PathBuf>, Option<String>), ImportFailure> {
    let existing = entries(place)?;
    let previous = match fs::read_to_string(marker) {
        Ok(text) => Some(text),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => return Err(ImportFailure::io(marker)(error)),
    };
    if !existing.is_empty() && previous.is_none() {
        return Err(ImportFailure::NotEmpty(place.to_owned()));
    }
    Ok((existing, previous))
}

/// Lists a directory, excluding `.lock` and `lost+found`.
fn entries(place: &Path) -> Result<Vec<PathBuf>, ImportFailure> {
    let mut existing = Vec::new();
    for entry in fs::read_dir(place).map_err(ImportFailure::io(place))? {
        let entry = entry.map_err(ImportFailure::io(place))?;
        if ![".lock", "lost+found"].iter().any(|name| entry.file_name() == *name) {
            existing.push(entry.path());
        }
    }
    Ok(existing)
}

/// Creates a directory if necessary and returns its canonical path.
fn create_dir(root: &Path) -> Result<PathBuf, ImportFailure> {
    private_files::create_root(root).map_err(ImportFailure::io(root))?;
    root.canonicalize().map_err(ImportFailure::io(root))
}

impl TransferMethod {
    /// Returns the name used in progress output.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Cloned => "cloned",
            Self::Linked => "linked",
            Self::Copied => "copied",
        }
    }
}
