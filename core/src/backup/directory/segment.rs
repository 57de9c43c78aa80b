//! Copies a segment in chunks of whole, verified batches, resuming after its last copy.

use alloc::format;
use alloc::vec::Vec;

use bytes::Bytes;

use super::plan::SegmentPlan;
use crate::backup::error::CopyError;
use crate::backup::io::{FileIo, read_file};
use crate::backup::manifest::{Chunk, FileEntry, StablePrefix, digest, total_bytes};
use crate::backup::writer::{BackupWriter, KnownFile};
use crate::batch::BatchHeader;
use crate::types::Offset;
use verdict_store::log::block::{BatchDecodeError, LogBatch};
use verdict_store::repeated_read::{
    UNSTABLE, are_headers_proven, batch_headers, read_until_confirmed,
};

/// The number of bytes at the end of an earlier copy that are compared with the segment. They
/// differ if the directory was restored from an older backup in between.
const TAIL_BYTES: usize = 64 << 10;

struct SegmentCopy<'a, 'io> {
    files: &'a mut FileIo<'io>,
    plan: &'a SegmentPlan,
    leader_epochs: &'a [(i32, Offset)],
    chunks: Vec<Chunk>,
    position: u64,
    next_offset: Offset,
    was_read: bool,
}

/// Copies a segment. Also returns whether the file was read.
pub(super) fn copy_segment(
    files: &mut FileIo<'_>,
    writer: &mut BackupWriter<'_, '_>,
    plan: &SegmentPlan,
    leader_epochs: &[(i32, Offset)],
) -> Result<(FileEntry, bool), CopyError> {
    let mut copy = SegmentCopy {
        files,
        plan,
        leader_epochs,
        chunks: Vec::new(),
        position: 0,
        next_offset: plan.base,
        was_read: false,
    };
    let mut tail = 0;
    if let Some(known) = writer.known(plan.path.as_str(), plan.version).cloned()
        && copy.can_resume(writer, &known)?
    {
        let FileEntry { mut chunks, stable, .. } = known.entry;
        chunks.truncate(stable.chunks as usize);
        (copy.position, copy.next_offset, tail) =
            (total_bytes(&chunks), stable.next_offset, stable.tail);
        copy.chunks = chunks;
        writer.advance(copy.position);
    }
    while copy.position < plan.stable_bytes {
        let bytes = copy.copy_chunk(writer, plan.stable_bytes)?;
        if copy.position == plan.stable_bytes {
            tail = digest(&bytes[bytes.len().saturating_sub(TAIL_BYTES)..]);
        }
    }
    if !copy.may_continue_at(plan.stable_end) {
        return Err(plan.problem(format!("does not end at offset {}", plan.stable_end)).into());
    }
    let chunks = u32::try_from(copy.chunks.len()).expect("a segment has fewer than 2^32 chunks");
    let stable = StablePrefix { chunks, next_offset: copy.next_offset, tail };
    copy.next_offset = plan.stable_end;
    // The batches after the checkpoint may have a later epoch.
    copy.leader_epochs = &[];
    while copy.position < plan.bytes {
        copy.copy_chunk(writer, plan.bytes)?;
    }
    let path = plan.path.as_str().into();
    Ok((FileEntry { path, version: plan.version, stable, chunks: copy.chunks }, copy.was_read))
}

impl SegmentCopy<'_, '_> {
    /// Returns whether the segment begins with the stable part of an earlier copy. Stores those of
    /// its chunks again that cannot be reused.
    fn can_resume(
        &mut self,
        writer: &mut BackupWriter<'_, '_>,
        known: &KnownFile,
    ) -> Result<bool, CopyError> {
        let FileEntry { chunks, stable, .. } = &known.entry;
        let chunks = &chunks[..stable.chunks as usize];
        let end = total_bytes(chunks);
        let Some(last) = chunks.last().filter(|_| end <= self.plan.stable_bytes) else {
            return Ok(false);
        };
        let length = u64::from(last.length).min(TAIL_BYTES as u64);
        if !known.is_own && digest(&self.read(end - length, length)?) != stable.tail {
            return Ok(false);
        }
        let mut position = 0;
        for chunk in chunks {
            // The last chunk can be as short as one batch, which says little about the others.
            let is_in_tail = !known.is_own && chunk != last && end - position <= TAIL_BYTES as u64;
            if (is_in_tail || !writer.has(*chunk))
                && writer.add(self.read(position, chunk.length.into())?)? != *chunk
            {
                return Ok(false);
            }
            position += u64::from(chunk.length);
        }
        Ok(true)
    }

    fn read(&mut self, position: u64, length: u64) -> Result<Bytes, CopyError> {
        self.was_read = true;
        for path in self.plan.cleaned_path.iter().chain([&self.plan.path]) {
            match read_file(self.files, path, position, length)? {
                Some(bytes) if bytes.len() as u64 == length => return Ok(bytes),
                Some(_) => return Err(self.plan.problem("is truncated").into()),
                None => {}
            }
        }
        Err(self.plan.problem("is missing").into())
    }

    /// Returns whether the next batch may begin at `offset`. No CRC covers a batch's base offset.
    const fn may_continue_at(&self, offset: Offset) -> bool {
        offset == self.next_offset
            || (offset > self.next_offset && self.next_offset < self.plan.holes_end)
    }

    /// Copies at least one batch that ends at or before position `end`. Returns the copied bytes.
    fn copy_chunk(
        &mut self,
        writer: &mut BackupWriter<'_, '_>,
        end: u64,
    ) -> Result<Bytes, CopyError> {
        let start = self.position;
        let mut length = writer.piece_bytes.min(end - start);
        loop {
            let first = self.next_offset;
            let epochs = self.leader_epochs;
            let is_proven =
                |bytes: &Bytes| are_headers_proven(&batch_headers(bytes), first, epochs);
            let plan = self.plan;
            let unstable = || plan.problem(UNSTABLE).into();
            let bytes = read_until_confirmed(|| self.read(start, length), is_proven, unstable)?;
            let needed = self.verify_batches(bytes.clone())?;
            if self.position > start {
                let bytes = bytes.slice(..(self.position - start) as usize);
                self.chunks.push(writer.add(bytes.clone())?);
                writer.advance(bytes.len() as u64);
                return Ok(bytes);
            }
            if needed > end - start {
                return Err(self.corrupt());
            }
            length = needed;
        }
    }

    /// Advances past the whole batches in `bytes`. Returns the bytes needed to read the next one.
    fn verify_batches(&mut self, mut bytes: Bytes) -> Result<u64, CopyError> {
        loop {
            let batch = match LogBatch::split_from(&mut bytes) {
                Ok(batch) => batch,
                Err(BatchDecodeError::Incomplete(size)) => {
                    return Ok(size.unwrap_or(BatchHeader::LENGTH) as u64);
                }
                Err(BatchDecodeError::Corrupt) => return Err(self.corrupt()),
            };
            let end = self.position + batch.size();
            let mut references = self.plan.references.range(self.position..end);
            let is_referenced =
                references.all(|(at, crc)| (*at, *crc) == (self.position, batch.header.crc));
            if !is_referenced || !self.may_continue_at(batch.header.base_offset) {
                return Err(self.corrupt());
            }
            (self.position, self.next_offset) = (end, batch.end());
        }
    }

    fn corrupt(&self) -> CopyError {
        self.plan.problem(format!("is corrupt at byte {}", self.position)).into()
    }
}
