//! Detects whether a data directory belongs to Verdict, to Apache Kafka, or to an unfinished
//! import.

use std::io;
use std::path::{Path, PathBuf};

use verdict_core::store::import::folder_name;
use verdict_core::types::PartitionId;

/// The files that show that Verdict has used a directory: the journal and the checkpoints.
const VERDICT_FILES: [&str; 4] =
    ["journal-0", "journal-1", "verdict-checkpoint", "verdict-checkpoint.copy"];
/// The file that Apache Kafka creates in each of its log directories.
const META_PROPERTIES: &str = "meta.properties";
/// The marker file of an unfinished import.
pub const UNFINISHED_IMPORT: &str = "verdict-import-unfinished";

/// The reason why a directory must not be opened.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum ForeignDirError {
    #[error(
        "it is an Apache Kafka log directory and was not modified; run `verdict import {} \
             --config server.properties --data NEW` to convert it", .0.display()
    )]
    KafkaDir(PathBuf),
    #[error(
        "Apache Kafka has written to it since Verdict stopped, and that data would be lost; \
             run `verdict import {} --config server.properties --data NEW` to convert all of it \
             (the directory was not modified)", .0.display()
    )]
    ModifiedByKafka(PathBuf),
    #[error("{0}")]
    Unfinished(String),
}

/// Returns whether a directory belongs to Verdict and Apache Kafka has not used it since.
#[must_use]
pub fn is_verdict_dir(root: &Path) -> bool {
    has_verdict_files(root) && !is_modified_by_kafka(root)
}

fn has_verdict_files(root: &Path) -> bool {
    // In Kafka's directory, `journal-0` can be a partition.
    VERDICT_FILES.iter().any(|name| root.join(name).is_file())
}

/// Returns whether Apache Kafka has used the directory since Verdict shut down cleanly. Kafka
/// appends to the metadata log as soon as it starts, so the log is then longer than the checkpoint
/// records. After an unclean shutdown the log may be longer anyway, so the result is false.
fn is_modified_by_kafka(root: &Path) -> bool {
    if !root.join(META_PROPERTIES).exists() {
        return false;
    }
    let Ok(Ok(logs)) = super::stopped_logs(root) else { return false };
    let Some(metadata) = logs.iter().find(|log| log.id == PartitionId::METADATA) else {
        return false;
    };
    let known = |name: &str| metadata.files.iter().find(|file| file.source == name);
    let metadata_dir = root.join(folder_name(&metadata.topic));
    let Ok(entries) = metadata_dir.read_dir() else { return false };
    entries.flatten().any(|entry| {
        let name = entry.file_name();
        let Some(name) = name.to_str().filter(|name| name.ends_with(".log")) else { return false };
        let length = entry.metadata().map_or(0, |file| file.len());
        length > known(name).map_or(0, |file| file.size)
    })
}

/// Checks that Verdict may open a directory, without modifying it.
///
/// # Errors
///
/// An I/O error, or an [`ForeignDirError`] wrapped in one.
pub(super) fn check(root: &Path) -> io::Result<()> {
    match std::fs::read_to_string(root.join(UNFINISHED_IMPORT)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        text => return Err(io::Error::other(ForeignDirError::Unfinished(text?.trim().to_owned()))),
    }
    if has_verdict_files(root) {
        return match is_modified_by_kafka(root) {
            true => Err(io::Error::other(ForeignDirError::ModifiedByKafka(root.to_owned()))),
            false => Ok(()),
        };
    }
    let entries = match root.read_dir() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        other => other?,
    };
    let mut is_kafka_dir = root.join(META_PROPERTIES).exists();
    for entry in entries {
        is_kafka_dir |= holds_segments(&entry?.path())?;
    }
    if is_kafka_dir {
        return Err(io::Error::other(ForeignDirError::KafkaDir(root.to_owned())));
    }
    Ok(())
}

/// Returns whether the path is a partition directory that contains a segment.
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

    /// Checks a directory that contains these files, and returns the error message, if any.
    fn check_files(files: &[&str]) -> Option<String> {
        let dir = tempfile::tempdir().unwrap();
        for file in files {
            let path = dir.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "x").unwrap();
        }
        check(dir.path()).err().map(|error| error.to_string())
    }

    #[test]
    fn kafka_directory_is_rejected_and_verdict_directory_is_accepted() {
        let first_segment = "__cluster_metadata-0/00000000000000000000.log";
        for (files, reason) in [
            (&[][..], None),
            (&["notes.txt", "backup-1/photo.jpg"], None),
            (
                &["meta.properties", first_segment, "a-0/00000000000000000000.log"],
                Some("verdict import"),
            ),
            (&["meta.properties"], Some("verdict import")),
            (&["a-0/00000000000000000000.log"], Some("verdict import")),
            (&["a-0/00000000000000000000.log", "journal-0"], None),
            (&["meta.properties", first_segment, "verdict-checkpoint.copy"], None),
            // The error message is the content of the marker file.
            (&["verdict-checkpoint", UNFINISHED_IMPORT], Some("x")),
        ] {
            let found = check_files(files);
            let fits = match (&found, reason) {
                (Some(found), Some(reason)) => found.contains(reason),
                (found, reason) => found.is_none() && reason.is_none(),
            };
            assert!(fits, "{files:?}: {found:?}");
        }
    }

    #[test]
    fn missing_directory_is_accepted() {
        let dir = tempfile::tempdir().unwrap();
        assert!(check(&dir.path().join("new")).is_ok());
    }
}
