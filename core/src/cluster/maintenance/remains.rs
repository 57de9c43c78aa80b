//! Searches every journal object, checkpoint, layer and handover object that still exists for copies
//! of the damaged logs, whether or not a broker would read that object.
//!
//! An older object may hold an outdated version of a log. Its batches are still right, because a
//! leader assigns each offset once, and its log start offset is a lower bound. Its list of segments
//! and the end of its tail are not, so they count only in an [`ExactEntries`].

use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Reverse;

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet};

use super::access::{BucketAccess, MaintenanceError};
use super::inspection::Inspection;
use super::object_scan::{FoundBatch, Layout, ObjectScan, take_tail_length, undo_bit_flip};
use crate::batch::StoredBatch;
use crate::cluster::chain::envelope::{self, BucketObjectKind, CRC_BYTES, HEAD_BYTES};
use crate::cluster::chain::evidence;
use crate::cluster::confirmed_read::EMPTY_DIRECTORY_BYTES;
use crate::cluster::keys::{self, SharedObjectId};
use crate::cluster::logs::checkpoint_format::{self, PartKey};
use crate::cluster::logs::image::{BucketLogImage, BucketLogImages};
use crate::cluster::logs::{checkpoint_layers, handover_object, shared_object};
use crate::cluster::{BucketOp, Incarnation, Leadership};
use crate::codec::RecordReader;
use crate::txn::history::TxnHistory;
use crate::types::{Offset, PartitionId, TRANSACTION_STATE_TOPIC, TopicId};

/// The position of the kind in an envelope.
const KIND_POSITION: usize = 4;

/// The batches of one log that were found in any object.
#[derive(Debug, Default)]
pub(super) struct BatchCopies {
    /// The batches in objects with a valid checksum, by the leader epoch of the writer and by offset.
    pub(super) verified: ChunkMap<(Reverse<i32>, Offset), StoredBatch>,
    /// The batches in corrupt objects, and those that may be uncommitted, by offset; `None` if two of
    /// them claim the same one.
    pub(super) unverified: ChunkMap<Offset, Option<StoredBatch>>,
    /// The offsets of the batches that hold a flipped bit.
    pub(super) corrupt: ChunkSet<Offset>,
    /// The keys of the corrupt journal objects in which all batches of this log are valid.
    pub(super) complete_objects: ChunkSet<String>,
    pub(super) log_start: Offset,
}

/// The logs of a checkpoint that do not depend on its unreadable layer.
#[derive(Debug)]
pub(super) struct ExactEntries {
    pub(super) incarnation: Incarnation,
    pub(super) number: u64,
    pub(super) images: BucketLogImages,
}

/// The result of the search.
#[derive(Debug, Default)]
pub(super) struct Remains {
    pub(super) copies: ChunkMap<PartitionId, BatchCopies>,
    /// The objects with a single flipped bit, as they were written.
    pub(super) originals: ChunkMap<String, Bytes>,
    pub(super) exact: Vec<ExactEntries>,
    /// The decisions in all copies of the coordinators' batches, whether or not their logs are damaged.
    pub(super) decisions: TxnHistory,
    /// The keys of the corrupt objects.
    pub(super) corrupt: Vec<String>,
    /// The keys of the checkpoints, layers and handover objects of each incarnation.
    pub(super) entry_objects: ChunkMap<Incarnation, Vec<String>>,
}

/// An object that exists.
struct StoredObject {
    key: String,
    /// The original bytes if a single bit is flipped, or else the stored ones.
    bytes: Bytes,
    /// The position after the content of the envelope.
    content_end: usize,
    is_verified: bool,
    flipped_at: Option<usize>,
}

/// The parts of a checkpoint or a layer that hold no batches.
type Parts = Vec<(PartKey, Bytes)>;

/// A checkpoint of format 4.
struct LayeredCheckpoint {
    number: u64,
    /// Its layers, the oldest first.
    layers: Vec<SharedObjectId>,
    parts: Parts,
}

/// The search through the objects of one incarnation.
struct Search<'a, 'b, 'c> {
    bucket: &'a mut BucketAccess<'b, 'c>,
    inspection: &'a Inspection,
    topics: &'a ChunkSet<TopicId>,
    transaction_logs: &'a ChunkSet<PartitionId>,
    incarnation: Incarnation,
    remains: &'a mut Remains,
}

impl Remains {
    pub(super) fn search(
        bucket: &mut BucketAccess<'_, '_>,
        inspection: &Inspection,
    ) -> Result<Self, MaintenanceError> {
        let mut remains = Self::default();
        for (leadership, _) in inspection.logs.iter().filter(|(_, log)| !log.damage.is_empty()) {
            remains.copies.insert(leadership.partition, BatchCopies::default());
        }
        if remains.copies.is_empty() {
            return Ok(remains);
        }
        let topics = inspection.logs.keys().map(|it| it.partition.topic_id).collect();
        let logs = inspection.logs.keys().map(|it| it.partition);
        let transaction_logs = logs
            .filter(|id| inspection.name(*id).topic.as_str() == TRANSACTION_STATE_TOPIC)
            .collect();
        let mut owned: ChunkMap<Incarnation, ChunkSet<SharedObjectId>> = ChunkMap::new();
        for id in bucket.list(keys::SHARED)?.iter().filter_map(|key| SharedObjectId::parse(key)) {
            owned.entry(id.owner).or_default().insert(id);
        }
        let listed = bucket.list(keys::INCARNATIONS)?;
        for incarnation in listed.iter().filter_map(|key| keys::incarnation_of(key)) {
            owned.entry(incarnation).or_default();
        }
        for (incarnation, shared) in owned {
            // A collected incarnation has only seals, and objects that a delayed PUT has created.
            if let Some(end) = inspection.state.journal_end(incarnation)
                && !inspection.interrupted.contains(&incarnation)
            {
                let mut search = Search {
                    bucket,
                    inspection,
                    topics: &topics,
                    transaction_logs: &transaction_logs,
                    incarnation,
                    remains: &mut remains,
                };
                search.run(end, &shared)?;
            }
        }
        Ok(remains)
    }
}

impl Search<'_, '_, '_> {
    fn run(&mut self, end: u64, shared: &ChunkSet<SharedObjectId>) -> Result<(), MaintenanceError> {
        let incarnation = self.incarnation;
        let mut listed = Vec::new();
        // A LIST of the whole incarnation may omit the objects that a checkpoint covers.
        let whole = BucketOp::List { folder: keys::incarnation(incarnation) };
        for folder in whole.journal_list_prefixes().into_iter().flatten() {
            listed.extend(self.bucket.list(&folder)?);
        }
        let checkpoints = keys::checkpoint_numbers(incarnation, &listed);
        let covered = checkpoints.last().copied().unwrap_or(0);
        let mut committed = end.max(covered);
        for number in keys::journal_numbers(incarnation, &listed) {
            // A seal below a checkpoint has arrived late, at a deleted position.
            if self.read_journal_object(number, number < committed)? && number >= covered {
                committed = committed.min(number);
            }
        }
        let mut newest = None;
        let mut referenced = ChunkSet::new();
        for number in checkpoints {
            newest = self.read_checkpoint(number)?;
            referenced.extend(newest.iter().flat_map(|it| it.layers.iter().copied()));
        }
        let mut layers = Vec::new();
        for &id in shared {
            if let Some(number) = handover_object::end_of(id) {
                self.read_handover_object(id, number <= committed)?;
            } else if referenced.contains(&id) || self.is_layer(id)? {
                layers.push(id);
            }
        }
        let mut parts = ChunkMap::new();
        for id in &layers {
            // A layer is written before the journal that it covers is committed, and its checkpoint after.
            let is_committed = referenced.contains(id) || layers.last() != Some(id);
            parts.extend(self.read_layer(*id, is_committed)?.map(|it| (*id, it)));
        }
        if let Some(checkpoint) = newest {
            self.add_entries_after_lost_layer(&checkpoint, &parts);
        }
        Ok(())
    }

    /// Reads an object whose envelope is followed by `trailer_bytes`.
    fn read(
        &mut self,
        key: &str,
        trailer_bytes: usize,
    ) -> Result<Option<StoredObject>, MaintenanceError> {
        let Some(bytes) = self.bucket.get(key)? else { return Ok(None) };
        let stored = bytes.slice(..bytes.len().saturating_sub(trailer_bytes));
        let content_end = stored.len().saturating_sub(CRC_BYTES);
        let is_verified = envelope::unpack(&stored).is_ok();
        let mut object =
            StoredObject { key: key.into(), bytes, content_end, is_verified, flipped_at: None };
        if is_verified {
            return Ok(Some(object));
        }
        self.remains.corrupt.push(key.into());
        if let Some((mut original, position)) = undo_bit_flip(&stored) {
            original.extend_from_slice(&object.bytes[stored.len()..]);
            object.bytes = original.into();
            object.is_verified = true;
            object.flipped_at = Some(position);
            self.remains.originals.insert(key.into(), object.bytes.clone());
        }
        Ok(Some(object))
    }

    /// Returns whether the object is a seal.
    fn read_journal_object(
        &mut self,
        number: u64,
        is_committed: bool,
    ) -> Result<bool, MaintenanceError> {
        let key = keys::journal(self.incarnation, number);
        let Some(object) = self.read(&key, 0)? else { return Ok(false) };
        if object.is_verified {
            match evidence::unpack_journal(&object.bytes, number) {
                Ok((header, _)) if header.kind == BucketObjectKind::Seal => return Ok(true),
                Ok((header, _)) if header.writer == self.incarnation => {}
                _ => return Ok(false),
            }
        }
        if !is_committed {
            return Ok(false);
        }
        if self.add(&object, HEAD_BYTES, Layout::Changes, true).is_none()
            && let Some(affected) =
                ObjectScan::affected_logs(&object.bytes, HEAD_BYTES..object.content_end)
        {
            for (_, copies) in
                self.remains.copies.iter_mut().filter(|(id, _)| !affected.contains(*id))
            {
                copies.complete_objects.insert(key.clone());
            }
        }
        Ok(false)
    }

    /// Returns the checkpoint if it is valid and has layers.
    fn read_checkpoint(
        &mut self,
        number: u64,
    ) -> Result<Option<LayeredCheckpoint>, MaintenanceError> {
        let key = keys::checkpoint(self.incarnation, number);
        let Some(object) = self.read(&key, 0)? else { return Ok(None) };
        self.remains.entry_objects.entry(self.incarnation).or_default().push(key);
        if envelope::unpack(&object.bytes).is_ok_and(|(it, _)| it.writer != self.incarnation) {
            return Ok(None);
        }
        let kinds = [
            BucketObjectKind::Checkpoint,
            BucketObjectKind::CheckpointV3,
            BucketObjectKind::LayeredCheckpoint,
        ];
        // If the kind is overwritten, only the right layout yields batches.
        let stated = kinds.iter().find(|it| object.bytes.get(KIND_POSITION) == Some(&(**it as u8)));
        let mut checkpoint = None;
        for &kind in stated.map_or(&kinds[..], core::slice::from_ref) {
            if kind != BucketObjectKind::LayeredCheckpoint {
                self.add(&object, HEAD_BYTES, Layout::Entries(kind), true);
                continue;
            }
            let mut reader = RecordReader::new(object.bytes.get(HEAD_BYTES..).unwrap_or_default());
            let (layers, start) =
                match checkpoint_layers::take_layers(self.incarnation, &mut reader) {
                    Ok(layers) => (layers, object.bytes.len() - reader.remaining()),
                    Err(_) => (Vec::new(), HEAD_BYTES),
                };
            let parts = self.add(&object, start, Layout::Parts, true);
            checkpoint = parts.map(|parts| LayeredCheckpoint { number, layers, parts });
        }
        Ok(checkpoint)
    }

    /// Returns whether a shared object begins like a layer.
    fn is_layer(&mut self, id: SharedObjectId) -> Result<bool, MaintenanceError> {
        let head = BucketOp::Read { key: id.key(), position: 0, length: HEAD_BYTES as u32 };
        let head = self.bucket.perform(head)?.into_bytes().unwrap_or_default();
        let kind = head.get(KIND_POSITION);
        Ok(head.starts_with(b"VDB") && kind == Some(&(BucketObjectKind::CheckpointLayer as u8)))
    }

    /// Reads a layer or a handover object, unless it is a valid object of another key.
    fn read_single(
        &mut self,
        id: SharedObjectId,
        kind: BucketObjectKind,
    ) -> Result<Option<StoredObject>, MaintenanceError> {
        let Some(mut object) = self.read(&id.key(), EMPTY_DIRECTORY_BYTES)? else {
            return Ok(None);
        };
        self.remains.entry_objects.entry(self.incarnation).or_default().push(id.key());
        if !object.is_verified {
            return Ok(Some(object));
        }
        // The size of the directory has no checksum, and a broker needs it to find the envelope.
        let size = ((HEAD_BYTES + CRC_BYTES) as u32).to_be_bytes();
        if !object.bytes.ends_with(&size) {
            object.bytes =
                [&object.bytes[..object.bytes.len() - size.len()], &size].concat().into();
            self.remains.originals.insert(id.key(), object.bytes.clone());
        }
        if shared_object::unpack_single(id, kind, &object.bytes).is_ok() {
            return Ok(Some(object));
        }
        // A misdirected write can leave the last copy of another layer, which may not be committed.
        let envelope = object.bytes.slice(..object.content_end + CRC_BYTES);
        let header = envelope::unpack(&envelope).map(|(header, _)| header);
        if header.is_ok_and(|it| it.kind == BucketObjectKind::CheckpointLayer) {
            self.add(&object, HEAD_BYTES, Layout::Parts, false);
        }
        Ok(None)
    }

    /// Returns the parts of the layer if it is valid.
    fn read_layer(
        &mut self,
        id: SharedObjectId,
        is_committed: bool,
    ) -> Result<Option<Parts>, MaintenanceError> {
        let object = self.read_single(id, BucketObjectKind::CheckpointLayer)?;
        Ok(object.and_then(|it| self.add(&it, HEAD_BYTES, Layout::Parts, is_committed)))
    }

    fn read_handover_object(
        &mut self,
        id: SharedObjectId,
        is_committed: bool,
    ) -> Result<(), MaintenanceError> {
        if let Some(object) = self.read_single(id, BucketObjectKind::Handover)? {
            let layout = Layout::Entries(BucketObjectKind::CheckpointV3);
            self.add(&object, HEAD_BYTES, layout, is_committed);
        }
        Ok(())
    }

    /// Adds the batches and log start offsets of an object whose elements begin at `start`. Returns its
    /// other parts if it is valid.
    fn add(
        &mut self,
        object: &StoredObject,
        start: usize,
        layout: Layout,
        is_committed: bool,
    ) -> Option<Parts> {
        let content = start..object.content_end;
        let mut scan = None;
        if object.is_verified {
            scan = ObjectScan::of_intact(&object.bytes, content.clone(), layout);
        }
        let Some(scan) = scan else {
            // Heavy damage can have the checksum of a flipped bit by chance.
            self.remains.originals.remove(&object.key);
            for found in ObjectScan::batches_of_corrupt(&object.bytes, content, layout, self.topics)
            {
                self.add_unverified(found, is_committed);
            }
            return None;
        };
        for found in scan.batches {
            let offset = found.batch.base_offset();
            // The records of a producer are never corrected. Heavier damage to a batch of 1 MB has the
            // checksum of a flipped bit in 1 of 500 cases, and the batch's CRC would then agree too.
            let has_flip = object.flipped_at.is_some_and(|at| found.checksummed.contains(&at));
            // A leader takes over only the committed batches of earlier ones.
            let is_inherited = found.batch.header().partition_leader_epoch < found.leadership.epoch;
            let id = found.leadership.partition;
            if !has_flip && (is_committed || is_inherited) && self.transaction_logs.contains(&id) {
                self.remains.decisions.add_old_copy(&found.batch);
            }
            let Some(copies) = self.remains.copies.get_mut(&id) else { continue };
            if has_flip && !found.batch.header().is_control() {
                copies.corrupt.insert(offset);
            } else if is_committed || is_inherited {
                let key = (Reverse(found.leadership.epoch), offset);
                copies.verified.entry(key).or_insert_with(|| unshared(found.batch));
            } else {
                self.add_unverified(found, false);
            }
        }
        if !is_committed {
            return None;
        }
        let copies = &mut self.remains.copies;
        for (log, offset) in scan.log_starts {
            if let Some(copies) = copies.get_mut(&log.partition) {
                copies.log_start = copies.log_start.max(offset);
            }
        }
        let mut parts = Parts::new();
        for (key, bytes) in scan.parts {
            if copies.contains_key(&key.leadership.partition) {
                parts.push((key, Bytes::copy_from_slice(&bytes)));
            }
        }
        Some(parts)
    }

    fn add_unverified(&mut self, found: FoundBatch, is_committed: bool) {
        let FoundBatch { leadership, batch, .. } = found;
        let Some(copies) = self.remains.copies.get_mut(&leadership.partition) else { return };
        let log = self.inspection.log(leadership.partition).expect("the log is damaged");
        let offset = batch.base_offset();
        let tail = &log.image.tail;
        let next = tail.get(tail.partition_point(|it| it.base_offset() <= offset));
        // A later batch of the same leader proves the commit, and a lost checkpoint may have.
        let is_needed = is_committed
            || log.is_checkpoint_lost
            || next.is_some_and(|it| it.header().partition_leader_epoch == leadership.epoch);
        if is_needed && self.inspection.has_span(self.incarnation, leadership) {
            let batch = unshared(batch);
            let known = copies.unverified.entry(offset).or_insert_with(|| Some(batch.clone()));
            if known.as_ref() != Some(&batch) {
                *known = None;
            }
        }
    }

    /// Adds the logs whose entries cannot depend on an unreadable layer: all their parts other than the
    /// batches are in newer objects, and all their batches were found.
    fn add_entries_after_lost_layer(
        &mut self,
        checkpoint: &LayeredCheckpoint,
        layers: &ChunkMap<SharedObjectId, Parts>,
    ) {
        if checkpoint.layers.iter().all(|id| layers.contains_key(id)) {
            return;
        }
        let newer = checkpoint.layers.iter().rev().map_while(|id| layers.get(id));
        let mut parts = ChunkMap::new();
        for (key, bytes) in checkpoint.parts.iter().chain(newer.flatten()) {
            parts.entry(*key).or_insert(bytes);
        }
        let mut entries: ChunkMap<Leadership, Vec<u8>> = ChunkMap::new();
        for (key, bytes) in parts {
            entries.entry(key.leadership).or_default().extend_from_slice(bytes);
        }
        let images = entries.iter().filter_map(|(log, it)| Some((*log, self.complete(*log, it)?)));
        let images = images.collect();
        let number = checkpoint.number;
        self.remains.exact.push(ExactEntries { incarnation: self.incarnation, number, images });
    }

    /// Returns the image of a log if `head` is its whole entry up to the batches.
    fn complete(&self, log: Leadership, head: &[u8]) -> Option<BucketLogImage> {
        let mut reader = RecordReader::new(head);
        let (leadership, mut image) =
            checkpoint_format::take_entry_head(&mut reader, BucketObjectKind::CheckpointV3).ok()?;
        let tail_length = take_tail_length(&mut reader).ok()?;
        let ends_with_prefix =
            image.prefix.segments.last().is_none_or(|it| it.end == image.prefix.end);
        if leadership != log || !reader.is_empty() || !ends_with_prefix {
            return None;
        }
        let verified = &self.remains.copies.get(&log.partition)?.verified;
        for _ in 0..tail_length {
            let batch = verified.get(&(Reverse(log.epoch), image.end()))?;
            image.tail.push(batch.clone());
        }
        Some(image)
    }
}

/// Gives a batch its own buffer, so that its object can be freed.
fn unshared(mut batch: StoredBatch) -> StoredBatch {
    batch.unshare();
    batch
}
