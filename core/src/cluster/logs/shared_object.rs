//! Shared objects, which hold the small segments or the states of many logs, so that the number of
//! PUTs does not depend on the number of logs.
//!
//! ```text
//! the segments or log states, one after the other
//! directory, in an envelope: [topic id u128, partition i32, base i64, epoch i32, number u64,
//!                             position u64, size with the index u64]
//! size of the directory u32
//! ```
//!
//! Brokers find a segment through the checkpoint. The directory lets a repair find the segments if
//! the checkpoint is lost.

use alloc::vec::Vec;
use core::ops::Range;

use bytes::{BufMut, Bytes, BytesMut};

use super::remote_segment::{RemoteSegment, SharedLocation};
use crate::cluster::chain::envelope::{self, BucketObjectKind, ObjectError, ObjectHeader};
use crate::cluster::keys::{SegmentName, SharedObjectId};
use crate::cluster::{BucketOp, Incarnation};
use crate::codec::RecordReader;
use crate::types::{PartitionId, TopicId};

/// A shared object whose content is complete.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NewSharedObject {
    pub(crate) id: SharedObjectId,
    /// The size without the directory.
    pub(crate) bytes: u64,
}

/// A builder of consecutive shared objects.
#[derive(Debug)]
pub(crate) struct SharedObjectBuilder {
    owner: Incarnation,
    bytes_max: u64,
    open: Option<NewSharedObject>,
    parts: Vec<Bytes>,
    directory: BytesMut,
    closed: Vec<(NewSharedObject, BucketOp)>,
}

impl SharedObjectBuilder {
    pub(crate) fn new(owner: Incarnation, bytes_max: u64) -> Self {
        let (parts, directory, closed) = Default::default();
        Self { owner, bytes_max, open: None, parts, directory, closed }
    }

    /// Adds a range and returns its location. `last_number` is the owner's last object number.
    pub(crate) fn add(&mut self, last_number: &mut u64, data: Vec<Bytes>) -> SharedLocation {
        if self.open.is_some_and(|open| open.bytes >= self.bytes_max) {
            self.close();
        }
        let open = self.open.get_or_insert_with(|| {
            *last_number += 1;
            NewSharedObject {
                id: SharedObjectId { owner: self.owner, number: *last_number },
                bytes: 0,
            }
        });
        let location = SharedLocation { object: open.id, position: open.bytes };
        open.bytes += data.iter().map(|part| part.len() as u64).sum::<u64>();
        self.parts.extend(data);
        location
    }

    /// Adds a segment and sets its location.
    pub(crate) fn add_segment(
        &mut self,
        last_number: &mut u64,
        id: PartitionId,
        segment: &mut RemoteSegment,
        data: Vec<Bytes>,
    ) {
        segment.shared = Some(self.add(last_number, data));
        let directory = &mut self.directory;
        directory.put_u128(id.topic_id.0);
        directory.put_i32(id.partition);
        directory.put_i64(segment.base);
        directory.put_i32(segment.epoch);
        directory.put_u64(segment.number);
        directory.put_u64(segment.position());
        directory.put_u64(segment.stored_bytes());
    }

    fn close(&mut self) {
        let Some(object) = self.open.take() else { return };
        let kind = BucketObjectKind::SharedObjectDirectory;
        let writer = self.owner;
        let content = Vec::from([self.directory.split().freeze()]);
        let directory = envelope::pack(ObjectHeader { kind, writer, nonce: 0 }, content);
        let size = u32::try_from(directory.iter().map(Bytes::len).sum::<usize>())
            .expect("a directory is smaller than the segments");
        let mut data = core::mem::take(&mut self.parts);
        data.extend(directory.into_iter().filter(|part| !part.is_empty()));
        data.push(Bytes::copy_from_slice(&size.to_be_bytes()));
        self.closed.push((object, BucketOp::Create { key: object.id.key(), data }));
    }

    /// Returns the objects and their PUTs.
    pub(crate) fn finish(mut self) -> (Vec<NewSharedObject>, Vec<BucketOp>) {
        self.close();
        self.closed.into_iter().unzip()
    }
}

/// Returns the PUT of a shared object that holds one envelope and no segments.
pub(super) fn put_single(
    id: SharedObjectId,
    kind: BucketObjectKind,
    content: Vec<Bytes>,
) -> BucketOp {
    let mut builder = SharedObjectBuilder::new(id.owner, u64::MAX);
    builder.add(
        &mut (id.number - 1),
        envelope::pack(ObjectHeader { kind, writer: id.owner, nonce: id.number.into() }, content),
    );
    let (_, mut puts) = builder.finish();
    puts.pop().expect("the builder has an object")
}

/// Returns the content of an object of [`put_single`].
pub(crate) fn unpack_single(
    id: SharedObjectId,
    kind: BucketObjectKind,
    object: &Bytes,
) -> Result<Bytes, ObjectError> {
    let (header, content) = envelope::unpack(&object.slice(..directory_range(object)?.start))?;
    if header != (ObjectHeader { kind, writer: id.owner, nonce: id.number.into() }) {
        return Err(ObjectError::Misplaced);
    }
    Ok(content)
}

fn directory_range(object: &[u8]) -> Result<Range<usize>, ObjectError> {
    let (rest, size) = object.split_last_chunk().ok_or(ObjectError::Unknown)?;
    let start = rest.len().checked_sub(u32::from_be_bytes(*size) as usize);
    Ok(start.ok_or(ObjectError::Corrupt)?..rest.len())
}

/// A segment according to the directory of a shared object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DirectoryEntry {
    pub(crate) partition: PartitionId,
    pub(crate) name: SegmentName,
    pub(crate) position: u64,
    pub(crate) stored_bytes: u64,
}

/// Decodes the directory of a whole shared object.
pub(crate) fn decode_directory(object: &Bytes) -> Result<Vec<DirectoryEntry>, ObjectError> {
    let (header, content) = envelope::unpack(&object.slice(directory_range(object)?))?;
    if header.kind != BucketObjectKind::SharedObjectDirectory {
        return Err(ObjectError::Misplaced);
    }
    let mut reader = RecordReader::new(&content);
    let mut entries = Vec::new();
    while !reader.is_empty() {
        let partition = PartitionId { topic_id: TopicId(reader.uuid()?), partition: reader.i32()? };
        let base = reader.i64()?;
        let epoch = reader.i32()?;
        let number = reader.i64()?.cast_unsigned();
        let position = reader.i64()?.cast_unsigned();
        let stored_bytes = reader.i64()?.cast_unsigned();
        let name = SegmentName { base, epoch, number };
        entries.push(DirectoryEntry { partition, name, position, stored_bytes });
    }
    Ok(entries)
}

/// Returns the part of `bytes` that begins at `position` and has at most `length` bytes.
pub(crate) fn slice(bytes: &Bytes, position: u64, length: u64) -> Bytes {
    let clamp = |at: u64| usize::try_from(at).unwrap_or(usize::MAX).min(bytes.len());
    bytes.slice(clamp(position)..clamp(position.saturating_add(length)))
}
