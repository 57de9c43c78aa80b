//! Reads the identity of a data directory from its metadata log.

use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::IndirectSort;

use super::capture::{Capture, CheckpointReader};
use crate::backup::error::{BackupError, CopyError};
use crate::backup::io::{FileIo, list_dir, read_file};
use crate::backup::source_id::SourceId;
use crate::batch;
use crate::types::{METADATA_TOPIC, PartitionId, TopicPartition};
use verdict_store::files::{self, LogFileKind};
use verdict_store::journal::frame::JournalEntry;

/// The ids are in the first batch of a log, but may be anywhere in a snapshot.
const FIRST_READ_BYTES: u64 = 1 << 20;

/// Identifies a directory that a broker may be using.
pub(crate) fn identify_directory(
    files: &mut FileIo<'_>,
    is_source_busy: bool,
) -> Result<SourceId, CopyError> {
    let mut id = SourceId::default();
    read_segments(files, &mut id)?;
    if id.is_complete() {
        return Ok(id);
    }
    let capture = Capture::read(files, &mut CheckpointReader::default(), is_source_busy)?;
    // A checkpoint may have moved the records out of the journal since the first read.
    read_segments(files, &mut id)?;
    for entry in capture.entries() {
        if let JournalEntry::Append { id: PartitionId::METADATA, block } = entry {
            let parts: Vec<Bytes> = block.bytes().cloned().collect();
            read_batches(batch::join(&parts), &mut id);
        }
    }
    Ok(id)
}

fn read_segments(files: &mut FileIo<'_>, id: &mut SourceId) -> Result<(), BackupError> {
    let dir = files::dir_name(&TopicPartition::new(METADATA_TOPIC, 0));
    let mut names = list_dir(files, &dir)?;
    names.order_by(Ord::cmp);
    for name in names {
        let Some((LogFileKind::Log, base)) = LogFileKind::parse(&name) else { continue };
        let path = LogFileKind::Log.path(&dir, base);
        let mut length = FIRST_READ_BYTES;
        while !id.is_complete() {
            let bytes = read_file(files, &path, 0, length)?.unwrap_or_default();
            let is_whole_file = (bytes.len() as u64) < length;
            read_batches(bytes, id);
            if is_whole_file {
                break;
            }
            length *= 4;
        }
    }
    Ok(())
}

fn read_batches(bytes: Bytes, id: &mut SourceId) {
    for batch in batch::batches(bytes).map_while(Result::ok) {
        for record in batch::records(&batch).map_while(Result::ok) {
            id.read_record(&record.value.unwrap_or_default());
        }
    }
}
