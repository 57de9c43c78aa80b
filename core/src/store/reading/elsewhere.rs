//! Reads from a log's [remote files](crate::store::log::elsewhere).

use bytes::Bytes;

use super::batches::{Batches, Wanted};
use super::{Cut, PendingRead, READ_BYTES_MAX, cut};
use crate::batch::Order;
use crate::io::FileOp;
use crate::mark;
use crate::store::events::{ReadId, ReadOutcome, StorageError};
use crate::store::log::boundaries::Boundaries;
use crate::store::{Purpose, Store};
use crate::types::PartitionId;

impl Store {
    /// Begins a read from a remote file.
    pub(super) fn read_elsewhere(
        &mut self,
        read_id: ReadId,
        id: PartitionId,
        wanted: Wanted,
    ) -> ReadOutcome {
        let log = self.logs.by_id.get(&id);
        let away = log.and_then(|log| log.away.as_deref());
        let file = away.and_then(|away| away.file_of(wanted.offset));
        let (Some(log), Some(away), Some(file)) = (log, away, file) else {
            // A log imported from Apache Kafka may end in an offset gap.
            let offset = away.map_or(wanted.bound, |away| away.end);
            return self.read_as(read_id, id, Wanted { offset, ..wanted });
        };
        mark!(ReadFromElsewhere);
        let read = PendingRead {
            id,
            wanted,
            segment: file.base,
            position: away.position_for(file.base, wanted.offset),
            length: u64::from(wanted.max_bytes).clamp(1, READ_BYTES_MAX),
            end: file.bytes,
            replaced: log.cleaned.replaced,
            elsewhere: Some(file.path.clone()),
        };
        self.emit_elsewhere(read_id, read);
        ReadOutcome::Pending(read_id)
    }

    fn emit_elsewhere(&mut self, read_id: ReadId, read: PendingRead) {
        let path = read.elsewhere.clone().expect("a remote read has a path");
        let length = u32::try_from(read.length).unwrap_or(u32::MAX);
        self.emit(Purpose::Read(read_id), FileOp::Read { path, position: read.position, length });
        self.reads.pending.insert(read_id, read);
    }

    /// Verifies the bytes that were read, then completes the read or continues it.
    pub(super) fn take_in_elsewhere(
        &mut self,
        read_id: ReadId,
        mut read: PendingRead,
        bytes: Bytes,
    ) {
        let away = self.logs.by_id.get_mut(&read.id).and_then(|log| log.away.as_deref_mut());
        let end = away.as_ref().and_then(|away| away.file_of(read.segment)).map(|file| file.end);
        let (Some(away), Some(end)) = (away, end) else {
            return self.end_read(read_id, Err(StorageError::UnknownLog));
        };
        let available = read.end.saturating_sub(read.position);
        let is_whole = bytes.len() as u64 == read.length.min(available);
        let order = Order::new(read.segment, read.position == 0, away.holes_end, end);
        let found = match cut(bytes, &read, order, &mut Boundaries::default().walk(u64::MAX)) {
            Cut::Found { bytes, .. } if bytes.is_empty() => Ok(Batches::default()),
            Cut::Found { bytes, end, .. } => {
                away.remember(read.segment, end.offset, end.position);
                Ok(Batches { parts: alloc::vec![bytes], end: end.offset, unread: None })
            }
            Cut::Further { skipped, size } if is_whole && skipped + size <= available => {
                read.position += skipped;
                read.length = (2 * read.length).min(READ_BYTES_MAX).max(size);
                return self.emit_elsewhere(read_id, read);
            }
            Cut::Further { .. } | Cut::Damaged => {
                mark!(ReadCorrupt);
                Err(StorageError::Corrupt)
            }
        };
        self.end_read(read_id, found);
    }
}
