//! Reads from a log's [remote files](crate::log::remote).

use bytes::Bytes;

use super::request::{ReadBatches, ReadRequest};
use super::{ExtractOutcome, PendingRead, READ_BYTES_MAX, extract_batches};
use crate::batch::ContinuityCheck;
use crate::config::StoreConfig;
use crate::damage::{Damage, Impact};
use crate::events::{ReadId, ReadOutcome, StorageError};
use crate::io::{FileOp, FilePath};
use crate::log::boundaries::SegmentBoundaries;
use crate::log::registry::LogRegistry;
use crate::log::remote_index::{CORRUPT_INDEX, RemoteIndex, RemoteIndexEntry};
use crate::mark;
use crate::outbox::StoreOutbox;
use crate::reading::LogReader;
use crate::types::PartitionId;
use crate::{FileOpPurpose, Store};

/// The part of a remote file that a read has requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum RemoteReadStep {
    /// Batches, with the blocks after them prefetched.
    Sequential,
    /// The index. Batches that are older than the timestamp may be skipped.
    Index { timestamp: i64, is_second_read: bool },
    /// The batches between this index entry and the next. Nothing is prefetched, because the reader
    /// may not continue.
    Interval(RemoteIndexEntry),
}

/// What a read from a remote file looks for.
#[derive(Clone, Copy, Debug)]
pub(super) struct RemoteQuery {
    pub(super) id: PartitionId,
    pub(super) request: ReadRequest,
    /// Batches that are older than this may be skipped.
    pub(super) timestamp: Option<i64>,
}

impl Store {
    /// Like [`Store::read`], but may skip batches that have no timestamp of at least `timestamp`.
    #[doc(hidden)]
    pub fn read_from_timestamp(
        &mut self,
        id: PartitionId,
        request: ReadRequest,
        timestamp: i64,
    ) -> ReadOutcome {
        let log = self.logs.by_id.get(&id).filter(|log| {
            let readable = log.log_start..request.bound.min(log.log_end);
            !log.offline && readable.contains(&request.offset) && log.is_remote(request.offset)
        });
        if log.is_none() {
            return self.read(id, request);
        }
        self.reads.last_id += 1;
        self.reads.read_remote(
            ReadId(self.reads.last_id),
            RemoteQuery { id, request, timestamp: Some(timestamp) },
            &self.config,
            &self.logs,
            &mut self.out,
        )
    }
}

impl LogReader {
    /// Begins a read from a remote file.
    pub(super) fn read_remote(
        &mut self,
        read_id: ReadId,
        RemoteQuery { id, request, timestamp }: RemoteQuery,
        config: &StoreConfig,
        logs: &LogRegistry,
        out: &mut StoreOutbox,
    ) -> ReadOutcome {
        let log = logs.by_id.get(&id);
        let remote = log.and_then(|log| log.remote.as_deref());
        let file = remote.and_then(|remote| remote.file_of(request.offset));
        let (Some(log), Some(remote), Some(file)) = (log, remote, file) else {
            // A log imported from Apache Kafka may end in an offset gap.
            let offset = remote.map_or(request.bound, |remote| remote.end);
            return self.read_as(read_id, id, ReadRequest { offset, ..request }, config, logs, out);
        };
        mark!(ReadFromElsewhere);
        let seeks = timestamp.is_some() || !remote.knows_position(file.base, request.offset);
        let index_read = if seeks { read_of_index(&file.path) } else { None };
        let mut read = PendingRead {
            id,
            request,
            segment: file.base,
            position: remote.position_for(file.base, request.offset),
            length: u64::from(request.max_bytes).clamp(1, READ_BYTES_MAX),
            end: file.bytes,
            replaced: log.cleaned.replaced,
            remote_path: Some(file.path.clone()),
            remote_step: RemoteReadStep::Sequential,
            is_repeated: false,
        };
        if let Some(index_read) = index_read {
            let timestamp = timestamp.unwrap_or(i64::MIN);
            read.remote_step = RemoteReadStep::Index { timestamp, is_second_read: false };
            out.emit(FileOpPurpose::Read(read_id), index_read);
            self.pending.insert(read_id, read);
        } else {
            self.emit_remote_read(read_id, read, logs, out);
        }
        ReadOutcome::Pending(read_id)
    }

    /// Continues a read at the position that the index gives, or without the index if a second read
    /// finds it corrupt too.
    fn on_index_read(
        &mut self,
        id: ReadId,
        mut read: PendingRead,
        timestamp: i64,
        bytes: &[u8],
        logs: &mut LogRegistry,
        out: &mut StoreOutbox,
    ) {
        let log = logs.by_id.get(&read.id);
        let Some((log, span)) = log.and_then(|log| Some((log, log.span_at(read.segment, true)?)))
        else {
            return out.end_read(id, Err(StorageError::UnknownLog));
        };
        if let Some(index) = RemoteIndex::decode(bytes, &span.offsets, span.size) {
            mark!(RemoteIndexUsed);
            logs.damage.log.resolve(&log.topic, |damage| {
                damage.offsets.is_none() && damage.file == span.path.display_name()
            });
            let (from, to) = index.seek(read.segment, read.request.offset, timestamp);
            read.request.offset = read.request.offset.max(from.offset);
            (read.position, read.length) = (from.position, to.unwrap_or(span.size) - from.position);
            read.remote_step = RemoteReadStep::Interval(from);
        } else if let RemoteReadStep::Index { is_second_read: false, .. } = read.remote_step
            && let Some(index_read) = read_of_index(&span.path)
        {
            logs.damage.suspect_download(&index_read.path().into());
            read.remote_step = RemoteReadStep::Index { timestamp, is_second_read: true };
            out.emit(FileOpPurpose::Read(id), index_read);
            self.pending.insert(id, read);
            return;
        } else {
            let damage = Damage::new(span.path.display_name(), CORRUPT_INDEX, Impact::Recovered);
            logs.damage.log.report(damage.in_partition(&log.topic));
            read.remote_step = RemoteReadStep::Sequential;
        }
        self.emit_remote_read(id, read, logs, out);
    }

    fn emit_remote_read(
        &mut self,
        read_id: ReadId,
        mut read: PendingRead,
        logs: &LogRegistry,
        out: &mut StoreOutbox,
    ) {
        let path = read.remote_path.clone().expect("a remote read has a path");
        if logs.by_id.get(&read.id).is_some_and(|log| !read.avoid_damage(log, &path)) {
            return out.end_read(read_id, Err(StorageError::Corrupt));
        }
        let length = u32::try_from(read.length).unwrap_or(u32::MAX);
        let op = match (read.remote_step, path.object_range()) {
            (RemoteReadStep::Interval(_), Some(range)) => {
                let bytes = read.length.min(range.bytes.saturating_sub(read.position));
                FileOp::Read { path: range.part(read.position, bytes).path(), position: 0, length }
            }
            _ => FileOp::Read { path: path.clone(), position: read.position, length },
        };
        out.emit(FileOpPurpose::Read(read_id), op);
        self.pending.insert(read_id, read);
    }

    /// Verifies the bytes that were read, then completes the read or continues it.
    pub(super) fn on_remote_bytes_read(
        &mut self,
        read_id: ReadId,
        mut read: PendingRead,
        bytes: Bytes,
        config: &StoreConfig,
        logs: &mut LogRegistry,
        out: &mut StoreOutbox,
    ) {
        let (first, is_exact) = match read.remote_step {
            RemoteReadStep::Index { timestamp, .. } => {
                return self.on_index_read(read_id, read, timestamp, &bytes, logs, out);
            }
            RemoteReadStep::Interval(from) if from.position == read.position => (from.offset, true),
            _ => (read.segment, read.position == 0),
        };
        let remote = logs.by_id.get_mut(&read.id).and_then(|log| log.remote.as_deref_mut());
        let end =
            remote.as_ref().and_then(|remote| remote.file_of(read.segment)).map(|file| file.end);
        let (Some(remote), Some(end)) = (remote, end) else {
            return out.end_read(read_id, Err(StorageError::UnknownLog));
        };
        let available = read.end.saturating_sub(read.position);
        let bytes =
            bytes.slice(..usize::try_from(available).unwrap_or(usize::MAX).min(bytes.len()));
        let is_complete = bytes.len() as u64 == read.length.min(available);
        let order = ContinuityCheck::new(first, is_exact, remote.holes_end, end);
        let found = match extract_batches(
            bytes,
            &read,
            order,
            &mut SegmentBoundaries::default().walk(u64::MAX),
        ) {
            ExtractOutcome::Found { bytes, .. } if bytes.is_empty() => Ok(ReadBatches::default()),
            ExtractOutcome::Found { bytes, end, .. } => {
                remote.remember(read.segment, end.offset, end.position);
                Ok(ReadBatches { parts: alloc::vec![bytes], end: end.offset, unread: None })
            }
            ExtractOutcome::NeedMore { skipped, size }
                if is_complete && skipped + size <= available =>
            {
                read.position += skipped;
                read.length = (2 * read.length).min(READ_BYTES_MAX).max(size);
                return self.emit_remote_read(read_id, read, logs, out);
            }
            ExtractOutcome::NeedMore { .. } | ExtractOutcome::Corrupt => {
                return self.on_corrupt_read(read_id, &read, config, logs, out);
            }
        };
        logs.on_successful_read(&read);
        out.end_read(read_id, found);
    }
}

/// Returns the read of the index of a remote file, if it has one.
fn read_of_index(file: &FilePath) -> Option<FileOp> {
    let index = file.object_range()?.index()?;
    let length = u32::try_from(index.bytes).unwrap_or(u32::MAX);
    Some(FileOp::Read { path: index.path(), position: 0, length })
}
