//! Whose a data directory is: Verdict's, Apache Kafka's, or of an import that has not ended.

use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use verdict_core::store::export::{JOURNAL_FILES, logs};
use verdict_core::store::import::{CHECKPOINT_FILES, folder_name};
use verdict_core::types::PartitionId;

/// What says that Verdict has served a directory: its journal and its checkpoints.
const OURS: [&str; 4] = ["journal-0", "journal-1", "verdict-checkpoint", "verdict-checkpoint.copy"];
/// Apache Kafka's own words about a directory.
const META_PROPERTIES: &str = "meta.properties";
/// In a directory that an import has not finished.
pub const UNFINISHED_IMPORT: &str = "verdict-import-unfinished";

/// Why a directory is not opened.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Unreadable {
    #[error(
        "it is a directory of Apache Kafka. `verdict import {} --data NEW` makes one of Verdict's out \
         of it; nothing in it was changed", .0.display()
    )]
    Kafkas(PathBuf),
    #[error(
        "Apache Kafka has served it since Verdict stopped, and what it wrote would be lost. `verdict \
         import {} --data NEW` brings all of it; nothing in it was changed", .0.display()
    )]
    KafkaSince(PathBuf),
    #[error("{0}")]
    Unfinished(String),
}

/// Whether a directory is Verdict's, and nobody else has served it since.
#[must_use]
pub fn is_verdicts(root: &Path) -> bool {
    has_ours(root) && !is_kafkas_since(root)
}

fn has_ours(root: &Path) -> bool {
    OURS.iter().any(|name| root.join(name).exists())
}

/// Whether Apache Kafka has served a directory that Verdict had stopped on: it writes to the metadata log
/// as soon as it starts. After any other stop the log may be longer than the checkpoint says.
fn is_kafkas_since(root: &Path) -> bool {
    if !root.join(META_PROPERTIES).exists() {
        return false;
    }
    let read = |name: &str| Bytes::from(std::fs::read(root.join(name)).unwrap_or_default());
    let Ok(logs) = logs(&CHECKPOINT_FILES.map(read), JOURNAL_FILES.map(read).to_vec()) else {
        return false;
    };
    let Some(metadata) = logs.iter().find(|log| log.id == PartitionId::METADATA) else {
        return false;
    };
    let known = |name: &str| metadata.files.iter().find(|file| file.source == name);
    let folder = root.join(folder_name(&metadata.topic));
    let Ok(entries) = folder.read_dir() else { return false };
    entries.flatten().any(|entry| {
        let name = entry.file_name();
        let Some(name) = name.to_str().filter(|name| name.ends_with(".log")) else { return false };
        let length = entry.metadata().map_or(0, |file| file.len());
        length > known(name).map_or(0, |file| file.size)
    })
}

/// Says whose a directory is that we can't open. Changes nothing.
///
/// # Errors
///
/// [`Unreadable`], or what the system said, as an error of its own.
pub(super) fn check(root: &Path) -> io::Result<()> {
    match std::fs::read_to_string(root.join(UNFINISHED_IMPORT)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        text => return Err(io::Error::other(Unreadable::Unfinished(text?.trim().to_owned()))),
    }
    if has_ours(root) {
        return match is_kafkas_since(root) {
            true => Err(io::Error::other(Unreadable::KafkaSince(root.to_owned()))),
            false => Ok(()),
        };
    }
    let entries = match root.read_dir() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        other => other?,
    };
    let mut is_kafkas = root.join(META_PROPERTIES).exists();
    for entry in entries {
        is_kafkas |= holds_segments(&entry?.path())?;
    }
    if is_kafkas {
        return Err(io::Error::other(Unreadable::Kafkas(root.to_owned())));
    }
    Ok(())
}

/// Whether this is the folder of a partition with a segment in it.
fn holds_segments(path: &Path) -> io::Result<bool> {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    let is_partition = name.rsplit_once('-').is_some_and(|(topic, partition)| {
        !topic.is_empty() && !partition.is_empty() && partition.bytes().all(|b| b.is_ascii_digit())
    });
    if !is_partition || !path.is_dir() {
        return Ok(false);
    }
    for entry in path.read_dir()? {
        if entry?.path().extension().is_some_and(|kind| kind == "log") {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// A directory with these files in it; what is wrong with it.
    fn judge(files: &[&str]) -> Option<String> {
        let dir = tempfile::tempdir().unwrap();
        for file in files {
            let path = dir.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "x").unwrap();
        }
        check(dir.path()).err().map(|error| error.to_string())
    }

    #[test]
    fn a_directory_of_kafkas_is_to_be_imported_and_one_of_ours_opens() {
        let begins = "__cluster_metadata-0/00000000000000000000.log";
        for (files, reason) in [
            (&[][..], None),
            (&["notes.txt", "backup-1/photo.jpg"], None),
            (&["meta.properties", begins, "a-0/00000000000000000000.log"], Some("verdict import")),
            (&["meta.properties"], Some("verdict import")),
            (&["a-0/00000000000000000000.log"], Some("verdict import")),
            (&["a-0/00000000000000000000.log", "journal-0"], None),
            (&["meta.properties", begins, "verdict-checkpoint.copy"], None),
            // The file says it.
            (&["verdict-checkpoint", UNFINISHED_IMPORT], Some("x")),
        ] {
            let found = judge(files);
            let fits = match (&found, reason) {
                (Some(found), Some(reason)) => found.contains(reason),
                (found, reason) => found.is_none() && reason.is_none(),
            };
            assert!(fits, "{files:?}: {found:?}");
        }
    }

    #[test]
    fn a_directory_that_does_not_exist_yet_is_nobodys() {
        let dir = tempfile::tempdir().unwrap();
        assert!(check(&dir.path().join("new")).is_ok());
    }
}
