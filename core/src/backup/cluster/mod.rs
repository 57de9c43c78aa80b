//! Copies a cluster's bucket while its brokers may be running.
//!
//! The copy consists of the metadata chain, the newest checkpoint of each journal and the objects
//! after it, all as of one instant, and the remote segments that a takeover would use. A restore
//! seals the journals there, as if all brokers had crashed at that instant.
//!
//! Objects are immutable, but may be deleted before they are copied.

mod cut;
mod metadata;
mod restored;

use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Reverse;

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet, IndirectSort};

use self::cut::JournalCut;
pub(crate) use self::metadata::identify_bucket;
use self::metadata::{MetadataCopy, get_all_checked};
pub(crate) use self::restored::{end_incarnations, skip_leader_epochs};
use crate::backup::error::{BackupError, CopyError, SourceProblem};
use crate::backup::io::{BucketIo, get, get_all, list_keys};
use crate::backup::manifest::{FileEntry, digest};
use crate::backup::writer::{Attempt, BackupWriter};
use crate::cluster::chain::envelope::{self, BucketObjectKind};
use crate::cluster::chain::evidence::UNCOMMITTED_MAX;
use crate::cluster::logs::checkpoint_layers::layers_of;
use crate::cluster::logs::image::BucketLogImage;
use crate::cluster::logs::remote_segment::RemoteSegment;
use crate::cluster::logs::shared_object;
use crate::cluster::logs::takeover::Takeover;
use crate::cluster::metadata::brokers_and_leaders::JournalSpan;
use crate::cluster::{BucketOp, BucketOutcome, Leadership, keys};
use crate::id_generator::IdGenerator;
use crate::in_memory::InMemoryBucket;
use crate::store::CORRUPT_INDEX;
use crate::store::repeated_read::{UNSTABLE, are_headers_proven, read_until_confirmed};

/// The maximum number of remote segments that are read together, and (next constant) their size in
/// units of the piece size.
const SEGMENTS_MAX: usize = 64;
const SEGMENT_PIECES_MAX: u64 = 8;
/// The version of a seal in the manifest, which differs from that of a journal object.
const SEAL_VERSION: u128 = 1;

/// Returns whether a broker can start the metadata chain from this object.
pub(crate) fn starts_metadata(key: &str) -> bool {
    key.starts_with(&keys::metadata(0))
        || key == keys::bundle(0)
        || key.starts_with(keys::SNAPSHOTS)
}

/// An object with remote segments to copy.
struct SegmentObject<'a> {
    key: String,
    /// The size of its referenced batches.
    bytes: u64,
    /// The segments whose records are not deleted. If there are none, the object may be gone.
    needed: Vec<NeededSegment<'a>>,
}

struct NeededSegment<'a> {
    segment: &'a RemoteSegment,
    log: &'a BucketLogImage,
}

/// The result of verifying one download of an object with segments, from the worst to the best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Integrity {
    CorruptBatch,
    CorruptIndex,
    /// Only a second download can confirm the parts that no checksum has confirmed.
    Unconfirmed,
    Proven,
}

impl<'a> SegmentObject<'a> {
    /// Returns the objects that the logs reference. Shared objects come first and the newest of them
    /// at the very start, because brokers replace those soonest.
    fn all(images: &'a [(Leadership, BucketLogImage)]) -> Vec<Self> {
        let mut objects = ChunkMap::new();
        for (leadership, image) in images {
            for segment in &image.prefix.segments {
                let key = segment.key(leadership.partition);
                let order = (Reverse(segment.shared.map(|it| it.object.number)), key.clone());
                let object =
                    objects.entry(order).or_insert(Self { key, bytes: 0, needed: Vec::new() });
                object.bytes += segment.bytes;
                if segment.end > image.log_start {
                    object.needed.push(NeededSegment { segment, log: image });
                }
            }
        }
        objects.into_values().collect()
    }

    fn verify(&self, object: &Bytes) -> Integrity {
        let of_segment = |NeededSegment { segment, log }: &NeededSegment<'_>| {
            let stored = shared_object::slice(object, segment.position(), segment.stored_bytes());
            let epochs = &log.prefix.log_state.leader_epochs;
            match segment.verify(&shared_object::slice(&stored, 0, segment.bytes), log.holes_end())
            {
                None => Integrity::CorruptBatch,
                Some(_) if !segment.is_index_valid(&stored) => Integrity::CorruptIndex,
                Some(headers) if are_headers_proven(&headers, segment.base, epochs) => {
                    Integrity::Proven
                }
                Some(_) => Integrity::Unconfirmed,
            }
        };
        let is_directory_valid =
            !self.key.starts_with(keys::SHARED) || shared_object::decode_directory(object).is_ok();
        let best = if is_directory_valid { Integrity::Proven } else { Integrity::Unconfirmed };
        self.needed.iter().map(of_segment).fold(best, Integrity::min)
    }
}

/// The state of a backup of a bucket, which lasts across attempts.
pub(crate) struct ClusterCopier<'a, 'io> {
    bucket: &'a mut BucketIo<'io>,
    ids: IdGenerator,
    metadata: MetadataCopy,
    /// The checkpoints, layers, journal objects and log states of the last attempt.
    objects: InMemoryBucket,
}

impl<'a, 'io> ClusterCopier<'a, 'io> {
    pub(crate) fn new(bucket: &'a mut BucketIo<'io>, entropy: u128) -> Self {
        let (metadata, objects) = Default::default();
        Self { bucket, ids: IdGenerator::new(entropy), metadata, objects }
    }

    /// Makes one attempt to copy the bucket.
    pub(crate) fn copy(&mut self, writer: &mut BackupWriter<'_, '_>) -> Result<Attempt, CopyError> {
        self.metadata.read_existing(self.bucket, writer)?;
        let cut = JournalCut::take(self.bucket, writer, &mut self.metadata, &mut self.ids)?;
        let wanted = cut.object_keys();
        self.objects.objects.retain(|key, _| wanted.contains(key));
        self.fetch(wanted)?;
        self.fetch_layers()?;
        let images = self.take_over(&cut)?;
        let mut attempt = Attempt { partitions: images.len(), ..Attempt::default() };
        attempt.warnings = [cut.warnings(), self.metadata.warnings.clone()].concat();
        let segments = SegmentObject::all(&images);
        let held: u64 = self.objects.objects.values().map(|bytes| bytes.len() as u64).sum();
        writer.expect_bytes(held + segments.iter().map(|segment| segment.bytes).sum::<u64>());
        self.copy_segments(writer, segments, &mut attempt)?;
        if attempt.problems.is_empty() {
            attempt.files.extend(self.metadata.files());
            attempt.files.extend(self.copy_seals(writer)?);
            for (key, bytes) in &self.objects.objects {
                attempt.files.push(add_object(writer, key, bytes.clone())?);
                writer.advance(bytes.len() as u64);
            }
            // A log state can share its object with segments.
            attempt.files.order_by(|one, other| one.path.cmp(&other.path));
            attempt.files.dedup_by(|one, other| one.path == other.path);
        }
        Ok(attempt)
    }

    /// Reads the objects that are not in memory yet.
    fn fetch(&mut self, keys: impl IntoIterator<Item = String>) -> Result<(), CopyError> {
        let keys = keys.into_iter().filter(|key| !self.objects.objects.contains_key(key));
        let keys: Vec<_> = keys.collect();
        let mut result = Ok(());
        for (key, object) in keys.iter().zip(get_all(self.bucket, keys.iter().cloned())?) {
            match object {
                Some(bytes) if key.starts_with("segments/") || envelope::unpack(&bytes).is_ok() => {
                    self.objects.objects.insert(key.clone(), bytes);
                }
                Some(_) => result = Err(SourceProblem::new(key, "is corrupt", 0).into()),
                None => result = Err(SourceProblem::new(key, "is missing", 0).into()),
            }
        }
        result
    }

    /// Reads the layers of all checkpoints. No log needs those of a broker without partitions yet, but the
    /// restore ends one broker after another, and so assigns partitions to it.
    fn fetch_layers(&mut self) -> Result<(), CopyError> {
        let checkpoints =
            self.objects.objects.iter().filter(|(key, _)| !BucketOp::is_journal_key(key));
        let layers: Vec<_> = checkpoints.flat_map(|(_, object)| layers_of(object)).collect();
        self.fetch(layers.iter().map(|id| id.key()))?;
        for id in layers {
            if shared_object::unpack_single(
                id,
                BucketObjectKind::CheckpointLayer,
                &self.objects.objects[&id.key()],
            )
            .is_err()
            {
                self.objects.objects.remove(&id.key());
                return Err(SourceProblem::new(id.key(), "is corrupt", 0).into());
            }
        }
        Ok(())
    }

    /// Rebuilds every log as a broker would after the restore, which also reads the log states.
    fn take_over(
        &mut self,
        cut: &JournalCut,
    ) -> Result<Vec<(Leadership, BucketLogImage)>, CopyError> {
        let state = &self.metadata.state;
        let mut wanted = ChunkMap::new();
        for (id, placement) in state.partitions() {
            let leader = placement.leader.and_then(|node| state.members().get(&node));
            let own = leader.map(|leader| JournalSpan {
                incarnation: leader.incarnation,
                epoch: placement.epoch,
                end: cut.end(leader.incarnation),
            });
            let spans = placement.previous_spans.iter().copied().chain(own).collect();
            wanted.insert(Leadership::new(*id, placement.epoch), spans);
        }
        loop {
            let mut log_states = ChunkSet::new();
            let outcome = Takeover::new(wanted.clone()).run(|op| {
                let outcome = self.objects.peek(&op);
                if matches!(op, BucketOp::Read { .. }) && outcome == BucketOutcome::Absent {
                    log_states.insert(String::from(op.key()));
                }
                Ok::<_, BackupError>(outcome)
            })?;
            if !log_states.is_empty() {
                self.fetch(log_states)?;
                continue;
            }
            if let Some(damage) = outcome.logs.values().flat_map(|log| &log.damage).next() {
                // The next attempt must download the object again.
                self.objects.objects.remove(&damage.file);
                return Err(SourceProblem::new(&damage.file, &damage.problem, 0).into());
            }
            return Ok(outcome
                .logs
                .into_iter()
                .map(|(leadership, log)| (leadership, log.image))
                .collect());
        }
    }

    /// Copies the seals of the ended incarnations, which garbage collection also keeps. They fence a
    /// process that has outlived its incarnation.
    fn copy_seals(
        &mut self,
        writer: &mut BackupWriter<'_, '_>,
    ) -> Result<Vec<FileEntry>, BackupError> {
        let state = &self.metadata.state;
        let mut entries = Vec::new();
        let mut candidates = Vec::new();
        for key in list_keys(self.bucket, keys::INCARNATIONS)? {
            let Some(incarnation) = keys::incarnation_of(&key) else { continue };
            let may_be_seal = match state.journal_end(incarnation) {
                Some(end) => {
                    let first =
                        keys::journal(incarnation, end.saturating_sub(UNCOMMITTED_MAX as u64));
                    (first..=keys::journal(incarnation, end)).contains(&key)
                }
                None => state.is_collected(incarnation) && BucketOp::is_journal_key(&key),
            };
            if !may_be_seal || self.objects.objects.contains_key(&key) {
                continue;
            }
            match writer.reusable(&key, SEAL_VERSION) {
                Some(entry) => entries.push(entry),
                None => candidates.push(key),
            }
        }
        let has_own_piece = candidates.len() >= metadata::OWN_PIECE_OBJECTS_MIN;
        if has_own_piece {
            writer.end_piece()?;
        }
        for group in candidates.chunks(SEGMENTS_MAX) {
            let objects = get_all_checked(self.bucket, group.iter().cloned())?;
            for (key, object) in group.iter().zip(objects) {
                if let Some(seal) = object.filter(envelope::is_seal) {
                    entries.push(FileEntry {
                        version: SEAL_VERSION,
                        ..add_object(writer, key, seal)?
                    });
                }
            }
        }
        if has_own_piece {
            writer.end_piece()?;
        }
        Ok(entries)
    }

    fn copy_segments(
        &mut self,
        writer: &mut BackupWriter<'_, '_>,
        segments: Vec<SegmentObject<'_>>,
        attempt: &mut Attempt,
    ) -> Result<(), BackupError> {
        let mut group = Vec::new();
        let mut bytes = 0;
        for segment in segments {
            if let Some(entry) = writer.reusable(&segment.key, 0) {
                attempt.files.push(entry);
                writer.advance(segment.bytes);
                continue;
            }
            // A shared object is read up to its last needed segment at least.
            let ends =
                segment.needed.iter().map(|it| it.segment.position() + it.segment.stored_bytes());
            bytes += ends.max().unwrap_or(segment.bytes);
            group.push(segment);
            if group.len() >= SEGMENTS_MAX || bytes >= SEGMENT_PIECES_MAX * writer.piece_bytes {
                self.copy_group(writer, &core::mem::take(&mut group), attempt)?;
                bytes = 0;
            }
        }
        self.copy_group(writer, &group, attempt)
    }

    fn copy_group(
        &mut self,
        writer: &mut BackupWriter<'_, '_>,
        group: &[SegmentObject<'_>],
        attempt: &mut Attempt,
    ) -> Result<(), BackupError> {
        let objects = get_all(self.bucket, group.iter().map(|segment| segment.key.clone()))?;
        for (segment, object) in group.iter().zip(objects) {
            let mut first = Some(object);
            let read = || {
                let object = match first.take() {
                    Some(object) => object,
                    None => get(self.bucket, &segment.key)?,
                };
                Ok::<_, BackupError>(object.map(|bytes| (segment.verify(&bytes), bytes)))
            };
            // The next attempt looks for a missing object again.
            let is_final = |object: &Option<(Integrity, Bytes)>| {
                object.as_ref().is_none_or(|(integrity, _)| *integrity == Integrity::Proven)
            };
            let unstable = || BackupError::Bucket(alloc::format!("{} {UNSTABLE}", segment.key));
            match read_until_confirmed(read, is_final, unstable)? {
                Some((integrity, bytes)) if integrity > Integrity::CorruptBatch => {
                    if integrity == Integrity::CorruptIndex {
                        attempt.warnings.push(alloc::format!("{} {CORRUPT_INDEX}", segment.key));
                    }
                    attempt.files.push(add_object(writer, &segment.key, bytes)?);
                }
                _ if segment.needed.is_empty() => {}
                Some((_, bytes)) => {
                    attempt.problems.push(SourceProblem::new(
                        &segment.key,
                        "is corrupt",
                        digest(&bytes),
                    ));
                }
                None => attempt.problems.push(SourceProblem::new(&segment.key, "is missing", 0)),
            }
            writer.advance(segment.bytes);
        }
        Ok(())
    }
}

fn add_object(
    writer: &mut BackupWriter<'_, '_>,
    key: &str,
    bytes: Bytes,
) -> Result<FileEntry, BackupError> {
    let entry = FileEntry {
        path: key.into(),
        chunks: Vec::from([writer.add(bytes)?]),
        ..FileEntry::default()
    };
    writer.remember(&entry);
    Ok(entry)
}
