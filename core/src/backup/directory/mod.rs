//! Copies a data directory while a broker may be using it.
//!
//! The copy consists of one checkpoint, the journal's turns after it, and the files that those two
//! name, at the lengths that they name. Recovery turns that into the state after the last turn.
//!
//! The broker only appends to these files, except that it deletes them (retention, topic deletion,
//! old snapshots) and that log cleaning replaces them. A deleted file is noticed when it is read.
//! A replaced file is noticed afterwards: it is renamed only after a checkpoint records that.

mod capture;
mod identify;
mod journal_tail;
mod plan;
mod segment;
#[cfg(test)]
mod tests;

use alloc::format;
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::ChunkSet;

use self::capture::{Capture, CheckpointReader};
pub(crate) use self::identify::identify_directory;
use self::plan::{LogPlan, SmallFile, plan_logs};
use self::segment::copy_segment;
use crate::backup::error::{BackupError, CopyError, SourceProblem};
use crate::backup::io::{FileIo, list_root, read_file, read_whole_file};
use crate::backup::manifest::{FileEntry, total_bytes};
use crate::backup::writer::{Attempt, BackupWriter};
use crate::types::PartitionId;
use verdict_store::files;

/// The chunk size of indexes and snapshots. Only the last chunk of an index changes as it grows.
const SMALL_CHUNK_BYTES: usize = 64 << 10;
/// The chunk size of the checkpoint.
const LARGE_CHUNK_BYTES: usize = 1 << 20;

/// Fails unless a broker has used the directory.
pub(crate) fn ensure_data_directory(files: &mut FileIo<'_>) -> Result<(), BackupError> {
    let is_own = |name: &str| files::CHECKPOINTS.contains(&name) || files::JOURNAL.contains(&name);
    if list_root(files)?.iter().any(|name| is_own(name)) {
        return Ok(());
    }
    Err(BackupError::EmptySource)
}

/// Makes one attempt to copy the directory. A broker that has changed it during an earlier attempt counts as busy.
pub(crate) fn copy_directory(
    files: &mut FileIo<'_>,
    writer: &mut BackupWriter<'_, '_>,
    is_source_busy: bool,
) -> Result<Attempt, CopyError> {
    let names = list_root(files)?;
    let mut checkpoints = CheckpointReader::default();
    let capture = Capture::read(files, &mut checkpoints, is_source_busy)?;
    let logs = plan_logs(&capture)?;
    let journal_bytes =
        capture.tails.iter().map(|it| it.range().end - it.range().start).sum::<u64>();
    writer.expect_bytes(journal_bytes + logs.iter().map(LogPlan::bytes).sum::<u64>());
    let partitions = logs.iter().filter(|log| log.id != PartitionId::METADATA).count();
    let mut attempt = Attempt { partitions, ..Attempt::default() };
    // Snapshots come first, because the broker deletes them two checkpoints later.
    for snapshot in logs.iter().filter_map(|log| log.snapshot.as_ref()) {
        let copied = attempt.tolerate(copy_small_file(files, writer, snapshot))?;
        attempt.files.extend(copied);
    }
    // The broker could reuse a journal file while the logs are copied.
    if !is_source_busy {
        attempt.files.extend(capture.copy_journals(files, writer)?);
    }
    for log in &logs {
        let copied = attempt.tolerate(copy_log(files, writer, &mut checkpoints, log))?;
        attempt.files.extend(copied.into_iter().flatten());
    }
    if !attempt.problems.is_empty() {
        return Ok(attempt);
    }
    if is_source_busy {
        attempt.files.extend(capture.copy_journals(files, writer)?);
    }
    for name in files::CHECKPOINTS {
        attempt.files.push(writer.add_file(name, &capture.checkpoint.bytes, LARGE_CHUNK_BYTES)?);
    }
    let known = capture.directories();
    let current: ChunkSet<_> = list_root(files)?.into_iter().collect();
    let unknown = names.iter().filter(|name| {
        files::parse_dir_name(name).is_some() && !known.contains(*name) && current.contains(*name)
    });
    attempt
        .warnings
        .extend(unknown.map(|name| format!("{name} is not a log of this broker and was skipped")));
    Ok(attempt)
}

fn copy_log(
    files: &mut FileIo<'_>,
    writer: &mut BackupWriter<'_, '_>,
    checkpoints: &mut CheckpointReader,
    log: &LogPlan,
) -> Result<Vec<FileEntry>, CopyError> {
    let mut entries = Vec::new();
    for segment in &log.segments {
        let (entry, was_read) = copy_segment(files, writer, segment, &log.leader_epochs)?;
        if was_read {
            check_directory_owner(files, log)?;
            if !segment.is_unchanged_in(&checkpoints.newest(files)?.image, log.id) {
                return Err(segment.problem("was replaced by log cleaning").into());
            }
        }
        writer.remember(&entry);
        entries.push(entry);
        for index in &segment.indexes {
            entries.push(copy_small_file(files, writer, index)?);
        }
    }
    for (name, text) in &log.text_files {
        let path = files::path_in_dir(&log.dir, name);
        let bytes = Bytes::from(text.clone());
        entries.push(writer.add_file(path.as_str(), &bytes, SMALL_CHUNK_BYTES)?);
    }
    Ok(entries)
}

/// Checks that the directory has not been reused by a new topic with the same name.
fn check_directory_owner(files: &mut FileIo<'_>, log: &LogPlan) -> Result<(), CopyError> {
    // The metadata log is never deleted. The batches of a new log are checked against the journal.
    if log.id == PartitionId::METADATA || log.is_new {
        return Ok(());
    }
    let path = files::path_in_dir(&log.dir, files::PARTITION_METADATA);
    let owner =
        read_whole_file(files, &path)?.and_then(|text| files::parse_partition_metadata(&text));
    if owner == Some(log.id.topic_id) {
        return Ok(());
    }
    Err(SourceProblem::new(path.as_str(), "is missing or names another topic", log.id.topic_id.0)
        .into())
}

/// Copies an index or a snapshot, which the checkpoint has a checksum of.
fn copy_small_file(
    files: &mut FileIo<'_>,
    writer: &mut BackupWriter<'_, '_>,
    file: &SmallFile,
) -> Result<FileEntry, CopyError> {
    let path = file.path.as_str();
    let version = file.version;
    if let Some(entry) = writer.reusable(path, version) {
        writer.advance(total_bytes(&entry.chunks));
        return Ok(entry);
    }
    for candidate in file.cleaned_path.iter().chain([&file.path]) {
        let bytes = read_file(files, candidate, 0, file.image.length.into())?;
        if let Some(bytes) = bytes.filter(|bytes| file.accepts(bytes)) {
            let entry = FileEntry { version, ..writer.add_file(path, &bytes, SMALL_CHUNK_BYTES)? };
            writer.remember(&entry);
            writer.advance(bytes.len() as u64);
            return Ok(entry);
        }
    }
    Err(SourceProblem::new(path, "is missing or corrupt", version).into())
}
