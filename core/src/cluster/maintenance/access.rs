//! The bucket operations of a check or a repair, and their errors.

use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet};

use super::PerformOp;
use crate::batch::{StoredBatch, batches, join};
use crate::cluster::confirmed_read::perform_confirmed;
use crate::cluster::keys::SharedObjectId;
use crate::cluster::logs::image::FlushedPrefix;
use crate::cluster::logs::remote_segment::{RemoteSegment, SharedLocation};
use crate::cluster::logs::shared_object::{self, DirectoryEntry};
use crate::cluster::{BucketOp, BucketOutcome, NodeId, keys};
use crate::damage::{Damage, Impact, Progress};
use crate::store::{CORRUPT_INDEX, EpochCheck, SegmentPart, SegmentSpan, SegmentWalk};
use crate::types::{Offset, PartitionId};
use verdict_io::FilePath;

/// The reason why a bucket could not be checked or repaired.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MaintenanceError {
    /// A bucket operation failed.
    #[error("{0}")]
    Bucket(String),
    /// No cluster has been created in the bucket.
    #[error("no cluster metadata found in the bucket")]
    NoCluster,
    /// A metadata object has a valid checksum but cannot be applied.
    #[error("failed to apply {key}, which a later release may have written: {reason}")]
    Unsupported {
        /// The object key.
        key: String,
        /// The cause.
        reason: String,
    },
    /// Brokers are still in the cluster.
    #[error(
        "brokers {0:?} have not left the cluster: stop them with SIGTERM; if a broker was killed, \
         start it and stop it again"
    )]
    Running(Vec<NodeId>),
    /// Running brokers may hold an intact copy of damaged objects in memory.
    #[error(
        "brokers {running:?} have not left the cluster, and a repair may not be needed: {advice}"
    )]
    #[non_exhaustive]
    SavableByBroker {
        /// The brokers that are still in the cluster.
        running: Vec<NodeId>,
        /// The damaged objects, and the commands that make their brokers write them again.
        advice: String,
    },
    /// Every read of this object returned other bytes, and none were valid.
    #[error("reads of {0} keep returning different bytes; check the network and the object store")]
    UnstableReads(String),
    /// Another process wrote this object, or changed it, during the repair.
    #[error("{0} changed during the repair; stop all brokers and run the repair again")]
    Conflict(String),
    /// Every pass of a check found other objects missing.
    #[error("the bucket changes faster than it can be verified; run the check again")]
    KeepsChanging,
    /// This metadata object is damaged, which prevents the erasure of credentials.
    #[error("{0} is corrupt or missing; repair the bucket first")]
    NeedsRepair(String),
}

/// The content of a segment object.
#[derive(Debug, Default)]
pub(super) struct SegmentContent {
    /// The valid batches, each with the offsets that it accounts for. These include a gap before
    /// the batch that compaction has left.
    pub(super) batches: Vec<(Range<Offset>, StoredBatch)>,
    pub(super) damage: Vec<Damage>,
}

impl SegmentContent {
    /// Verifies the stored bytes of a segment, and corrects the leader epochs of its batches. `log` is
    /// `None` if the segment has been compared with its log before.
    pub(super) fn verify(
        id: PartitionId,
        segment: &RemoteSegment,
        log: Option<&FlushedPrefix>,
        bytes: &Bytes,
    ) -> Self {
        let key = segment.key(id);
        let offsets = segment.base..segment.end;
        let holes_end = log.map_or(segment.end, |log| log.holes_end);
        let span = SegmentSpan { path: segment.path(id), size: segment.bytes, offsets, holes_end };
        let leader_epochs = log.map_or(&[][..], |log| &log.log_state.leader_epochs);
        let mut epochs = EpochCheck::new(leader_epochs, segment.end);
        let mut content = Self::parse(&key, bytes, span.clone(), &mut epochs);
        if !epochs.changed().is_empty() {
            let mut corrected = bytes.to_vec();
            for changed in epochs.changed() {
                let at = usize::try_from(changed.position).expect("the position is in the bytes");
                corrected[at..at + 4].copy_from_slice(&changed.expected.to_be_bytes());
                let damage = Damage::new(&key, changed.problem(&span.path), Impact::Recovered);
                content.damage.push(damage.at_offsets(changed.offsets.clone()));
            }
            content.batches =
                Self::parse(&key, &corrected.into(), span, &mut EpochCheck::default()).batches;
        }
        if content.damage.is_empty() && !segment.is_index_valid(bytes) {
            content.damage.push(Damage::new(key, CORRUPT_INDEX, Impact::Recovered));
        }
        content
    }

    /// Finds the valid batches and the damaged ranges of an object.
    pub(super) fn parse(
        key: &str,
        bytes: &Bytes,
        span: SegmentSpan,
        epochs: &mut EpochCheck,
    ) -> Self {
        let mut content = Self::default();
        let mut next = span.offsets.start;
        let path = span.path.clone();
        let mut walk = SegmentWalk::new(span);
        while let Some((position, length)) = walk.next_read(u32::MAX) {
            let from = usize::try_from(position).unwrap_or(usize::MAX).min(bytes.len());
            let read = bytes.slice(from..bytes.len().min(from.saturating_add(length as usize)));
            walk.feed(read, |part| {
                epochs.visit(&part);
                match part {
                    SegmentPart::Batch(batch) => {
                        let parts: Vec<Bytes> = batch.bytes().cloned().collect();
                        if let Some(Ok(stored)) = batches(join(&parts)).next() {
                            content.batches.push((next..batch.end(), stored.into()));
                        }
                        next = batch.end();
                    }
                    SegmentPart::Damaged(range) => {
                        next = range.offsets.end;
                        let damage = Damage::new(key, range.problem(&path), Impact::Unreadable);
                        content.damage.push(damage.at_offsets(range.offsets));
                    }
                }
            });
        }
        content
    }
}

/// A bucket, and the progress of reading its segments.
pub(super) struct BucketAccess<'a, 'b> {
    perform: &'a mut PerformOp<'b>,
    on_progress: &'a mut dyn FnMut(Progress),
    progress: Progress,
    /// The paths of the segments that have been found intact.
    pub(super) intact: ChunkSet<FilePath>,
    /// The shared object that was read last. It also holds the segments of the next logs.
    last_shared: Option<(SharedObjectId, Bytes)>,
    /// The segments in all shared objects, once their directories have been read.
    directories: Option<ChunkMap<PartitionId, Vec<(SharedObjectId, DirectoryEntry)>>>,
    /// The keys of the shared objects whose segments cannot be found without a checkpoint.
    pub(super) corrupt_directories: Vec<String>,
}

impl<'a, 'b> BucketAccess<'a, 'b> {
    pub(super) fn new(
        perform: &'a mut PerformOp<'b>,
        on_progress: &'a mut dyn FnMut(Progress),
    ) -> Self {
        Self {
            perform,
            on_progress,
            progress: Progress::default(),
            intact: ChunkSet::new(),
            last_shared: None,
            directories: None,
            corrupt_directories: Vec::new(),
        }
    }

    fn perform_once(&mut self, op: BucketOp) -> Result<BucketOutcome, MaintenanceError> {
        (self.perform)(op).map_err(MaintenanceError::Bucket)
    }

    /// Performs an operation, and repeats a read until it is confirmed.
    pub(super) fn perform(&mut self, op: BucketOp) -> Result<BucketOutcome, MaintenanceError> {
        let perform = &mut |op| self.perform_once(op);
        perform_confirmed(perform, op, |key| MaintenanceError::UnstableReads(key.into()))
    }

    pub(super) fn get(&mut self, key: &str) -> Result<Option<Bytes>, MaintenanceError> {
        self.perform(BucketOp::Get { key: key.into() }).map(BucketOutcome::into_bytes)
    }

    pub(super) fn list(&mut self, prefix: &str) -> Result<Vec<String>, MaintenanceError> {
        self.perform(BucketOp::List { folder: prefix.into() }).map(BucketOutcome::into_keys)
    }

    /// Creates an object. Fails if the key holds other bytes.
    pub(super) fn create(&mut self, key: &str, bytes: &Bytes) -> Result<(), MaintenanceError> {
        let put = BucketOp::Create { key: key.into(), data: vec![bytes.clone()] };
        match super::super::create_object(self.perform, &put) {
            Ok(true) => Ok(()),
            Ok(false) => Err(MaintenanceError::Conflict(key.into())),
            Err(error) => Err(MaintenanceError::Bucket(error)),
        }
    }

    /// Announces that this many more bytes of segments will be read.
    pub(super) fn expect_bytes(&mut self, bytes: u64) {
        self.progress.total_bytes = self.progress.total_bytes.max(self.progress.done_bytes + bytes);
        (self.on_progress)(self.progress);
    }

    /// Reads a shared object, so that [`BucketAccess::read_segment`] needs no GET for its segments.
    /// `None` frees the previous one.
    pub(super) fn preload(
        &mut self,
        object: Option<SharedObjectId>,
    ) -> Result<(), MaintenanceError> {
        if self.last_shared.as_ref().map(|(id, _)| *id) != object {
            self.last_shared = match object {
                Some(id) => {
                    let outcome = self.perform_once(BucketOp::Get { key: id.key() })?;
                    Some((id, outcome.into_bytes().unwrap_or_default()))
                }
                None => None,
            };
        }
        Ok(())
    }

    /// Reads a range of a shared object. A missing object reads as no bytes.
    pub(super) fn read_shared(
        &mut self,
        location: SharedLocation,
        bytes: u64,
    ) -> Result<Bytes, MaintenanceError> {
        Ok(self.perform(range_read(location, bytes))?.into_bytes().unwrap_or_default())
    }

    /// Returns the segments of a log in all shared objects that have an intact directory.
    pub(super) fn shared_segments(
        &mut self,
        id: PartitionId,
    ) -> Result<Vec<(SharedObjectId, DirectoryEntry)>, MaintenanceError> {
        if self.directories.is_none() {
            let mut all: ChunkMap<_, Vec<_>> = ChunkMap::new();
            for object in self.list(keys::SHARED)?.iter().filter_map(|it| SharedObjectId::parse(it))
            {
                let bytes = self.get(&object.key())?.unwrap_or_default();
                let Some(entries) = shared_object::decode_directory(&bytes).ok() else {
                    self.corrupt_directories.push(object.key());
                    continue;
                };
                for entry in entries {
                    all.entry(entry.partition).or_default().push((object, entry));
                }
            }
            self.directories = Some(all);
        }
        Ok(self.directories.as_ref().and_then(|all| all.get(&id)).cloned().unwrap_or_default())
    }

    /// Reads a segment and [verifies](SegmentContent::verify) it.
    pub(super) fn read_segment(
        &mut self,
        id: PartitionId,
        segment: &RemoteSegment,
        log: Option<&FlushedPrefix>,
    ) -> Result<SegmentContent, MaintenanceError> {
        let read = match segment.shared {
            Some(location) => range_read(location, segment.stored_bytes()),
            None => BucketOp::Get { key: segment.key(id) },
        };
        let bytes = match (segment.shared, &self.last_shared) {
            (Some(location), Some((object, all))) if location.object == *object => {
                shared_object::slice(all, location.position, segment.stored_bytes())
            }
            _ => self.perform_once(read.clone())?.into_bytes().unwrap_or_default(),
        };
        let mut content = SegmentContent::verify(id, segment, log, &bytes);
        if !content.damage.is_empty() {
            let bytes = self.perform(read)?.into_bytes().unwrap_or_default();
            content = SegmentContent::verify(id, segment, log, &bytes);
        }
        if content.damage.is_empty() {
            self.intact.insert(segment.path(id));
        }
        self.progress.done_bytes += segment.bytes;
        self.expect_bytes(0);
        Ok(content)
    }

    /// Returns the batches of a segment that has been found intact.
    pub(super) fn read_intact_segment(
        &mut self,
        id: PartitionId,
        segment: &RemoteSegment,
    ) -> Result<Vec<StoredBatch>, MaintenanceError> {
        let content = self.read_segment(id, segment, None)?;
        if !content.damage.is_empty() {
            return Err(MaintenanceError::Conflict(segment.key(id)));
        }
        Ok(content.batches.into_iter().map(|(_, batch)| batch).collect())
    }
}

fn range_read(location: SharedLocation, bytes: u64) -> BucketOp {
    let length = u32::try_from(bytes).unwrap_or(u32::MAX);
    BucketOp::Read { key: location.object.key(), position: location.position, length }
}
