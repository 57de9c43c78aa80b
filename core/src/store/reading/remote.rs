//! Reads from a log's [remote files](crate::store::log::remote).

use bytes::Bytes;

use super::request::{ReadBatches, ReadRequest};
use super::{ExtractOutcome, PendingRead, READ_BYTES_MAX, extract_batches};
use crate::batch::ContinuityCheck;
use crate::io::FileOp;
use crate::mark;
use crate::store::events::{ReadId, ReadOutcome, StorageError};
use crate::store::log::boundaries::SegmentBoundaries;
use crate::store::{FileOpPurpose, Store};
use crate::types::PartitionId;

impl Store {
    /// Begins a read from a remote file.
    pub(super) fn read_remote(
        &mut self,
        read_id: ReadId,
        id: PartitionId,
        request: ReadRequest,
    ) -> ReadOutcome {
        let log = self.logs.by_id.get(&id);
        let remote = log.and_then(|log| log.remote.as_deref());
        let file = remote.and_then(|remote| remote.file_of(request.offset));
        let (Some(log), Some(remote), Some(file)) = (log, remote, file) else {
            // A log imported from Apache Kafka may end in an offset gap.
            let offset = remote.map_or(request.bound, |remote| remote.end);
            return self.read_as(read_id, id, ReadRequest { offset, ..request });
        };
        mark!(ReadFromElsewhere);
        let read = PendingRead {
            id,
            request,
            segment: file.base,
            position: remote.position_for(file.base, request.offset),
            length: u64::from(request.max_bytes).clamp(1, READ_BYTES_MAX),
            end: file.bytes,
            replaced: log.cleaned.replaced,
            remote_path: Some(file.path.clone()),
            is_repeated: false,
        };
        self.emit_remote_read(read_id, read);
        ReadOutcome::Pending(read_id)
    }

    fn emit_remote_read(&mut self, read_id: ReadId, mut read: PendingRead) {
        let path = read.remote_path.clone().expect("a remote read has a path");
        if self.logs.by_id.get(&read.id).is_some_and(|log| !read.avoid_damage(log, &path)) {
            return self.end_read(read_id, Err(StorageError::Corrupt));
        }
        let length = u32::try_from(read.length).unwrap_or(u32::MAX);
        self.emit(
            FileOpPurpose::Read(read_id),
            FileOp::Read { path, position: read.position, length },
        );
        self.reads.pending.insert(read_id, read);
    }

    /// Verifies the bytes that were read, then completes the read or continues it.
    pub(super) fn on_remote_bytes_read(
        &mut self,
        read_id: ReadId,
        mut read: PendingRead,
        bytes: Bytes,
    ) {
        let remote = self.logs.by_id.get_mut(&read.id).and_then(|log| log.remote.as_deref_mut());
        let end =
            remote.as_ref().and_then(|remote| remote.file_of(read.segment)).map(|file| file.end);
        let (Some(remote), Some(end)) = (remote, end) else {
            return self.end_read(read_id, Err(StorageError::UnknownLog));
        };
        let available = read.end.saturating_sub(read.position);
        let bytes =
            bytes.slice(..usize::try_from(available).unwrap_or(usize::MAX).min(bytes.len()));
        let is_complete = bytes.len() as u64 == read.length.min(available);
        let order = ContinuityCheck::new(read.segment, read.position == 0, remote.holes_end, end);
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
                return self.emit_remote_read(read_id, read);
            }
            ExtractOutcome::NeedMore { .. } | ExtractOutcome::Corrupt => {
                return self.on_corrupt_read(read_id, &read);
            }
        };
        self.on_successful_read(&read);
        self.end_read(read_id, found);
    }
}
