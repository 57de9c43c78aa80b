//! Collects what remains of a damaged log: its tail, its segments, segments that no readable
//! checkpoint references, and the copies of its batches in other objects.

use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::ops::Range;

use verdict_collections::{ChunkMap, ChunkSet, IndirectSort};

use super::access::{BucketAccess, MaintenanceError, SegmentContent};
use super::salvage::SalvagedLog;
use crate::batch::StoredBatch;
use crate::cluster::keys::{self, SegmentName};
use crate::cluster::logs::assembly::AssembledLog;
use crate::cluster::logs::remote_segment::{RemoteSegment, RemoteSegmentBuilder, SharedLocation};
use crate::cluster::{Incarnation, Leadership};
use crate::store::{EpochCheck, SegmentSpan};
use crate::types::{Offset, PartitionId};
use verdict_io::ObjectRange;

/// The bit that marks the object number of a segment written by a repair. The other bits are the
/// incarnation of the repair.
pub(super) const REPAIR_NUMBER: u64 = 1 << 61;

/// A readable part of a log.
#[derive(Clone, Debug)]
pub(super) enum Piece {
    /// An intact segment, which can stay in place.
    Segment(RemoteSegment),
    Batch(StoredBatch),
}

impl Piece {
    pub(super) const fn end(&self) -> Offset {
        match self {
            Self::Segment(segment) => segment.end,
            Self::Batch(batch) => batch.last_offset() + 1,
        }
    }

    pub(super) fn batches(
        &self,
        bucket: &mut BucketAccess<'_, '_>,
        id: PartitionId,
    ) -> Result<Vec<StoredBatch>, MaintenanceError> {
        match self {
            Self::Segment(segment) => bucket.read_intact_segment(id, segment),
            Self::Batch(batch) => Ok(Vec::from([batch.clone()])),
        }
    }
}

/// A segment that no readable checkpoint references.
#[derive(Clone, Copy, Debug)]
struct UnreferencedSegment {
    name: SegmentName,
    /// Its location and size, if it is in a shared object.
    shared: Option<(SharedLocation, u64)>,
}

/// The readable parts of a log. The offsets between them are lost.
#[derive(Debug, Default)]
pub(super) struct LogPieces {
    /// The pieces by their first offset. They do not overlap.
    pub(super) by_start: ChunkMap<Offset, Piece>,
    /// The unreferenced objects that were considered.
    pub(super) unreferenced: Vec<String>,
}

impl LogPieces {
    /// Collects the pieces of a log. Segments of the `interrupted` repairs are ignored, because
    /// their filler batches would hide a loss.
    pub(super) fn collect(
        bucket: &mut BucketAccess<'_, '_>,
        id: PartitionId,
        salvaged: &SalvagedLog,
        interrupted: &ChunkSet<Incarnation>,
    ) -> Result<Self, MaintenanceError> {
        let SalvagedLog { log, copies } = salvaged;
        let mut pieces = Self::default();
        let prefix = &log.image.prefix;
        for batch in &log.image.tail {
            if !copies.corrupt.contains(&batch.base_offset()) {
                pieces.add_batch(batch.base_offset(), batch.clone());
            }
        }
        let mut damaged_epoch = None;
        for segment in &prefix.segments {
            if bucket.intact.contains(&segment.path(id))
                && pieces.is_free(segment.base..segment.end)
            {
                pieces.by_start.insert(segment.base, Piece::Segment(*segment));
                continue;
            }
            damaged_epoch = damaged_epoch.max(Some(segment.epoch));
            for (offsets, batch) in bucket.read_segment(id, segment, Some(prefix))?.batches {
                pieces.add_batch(offsets.start, batch);
            }
        }
        let unreferenced = pieces.find_unreferenced(bucket, id, log, damaged_epoch, interrupted)?;
        let segments_end = if log.is_checkpoint_lost { Offset::MAX } else { prefix.end };
        // A later leader's version of an offset wins. A leader's segment wins over its other copies,
        // which lack the effect of compaction.
        let mut verified = copies.verified.iter().peekable();
        for segment in unreferenced {
            let epoch = segment.name.epoch;
            while let Some((_, batch)) = verified.next_if(|((Reverse(it), _), _)| *it > epoch) {
                pieces.add_copy(log, batch);
            }
            pieces.add_unreferenced(bucket, id, segment, segments_end)?;
        }
        for batch in verified.map(|(_, batch)| batch).chain(copies.unverified.values().flatten()) {
            pieces.add_copy(log, batch);
        }
        Ok(pieces)
    }

    /// Adds a batch from a journal object, a checkpoint or a layer, if its offsets are missing.
    fn add_copy(&mut self, log: &AssembledLog, batch: &StoredBatch) {
        let header = batch.header();
        let offset = header.base_offset;
        let prefix = &log.image.prefix;
        let may_exist = log.is_end_unknown || header.last_offset() < log.image.end();
        // Compaction removes an aborted batch, and later the evidence of its abort.
        let may_be_cleaned =
            offset < prefix.clean_end && header.is_transactional() && !header.is_control();
        if may_exist && !may_be_cleaned {
            self.add_batch(offset, batch.clone());
        }
    }

    /// Returns the unreferenced segments that may be used, the newest first. `damaged_epoch` is the
    /// latest epoch of a damaged segment.
    fn find_unreferenced(
        &mut self,
        bucket: &mut BucketAccess<'_, '_>,
        id: PartitionId,
        log: &AssembledLog,
        damaged_epoch: Option<i32>,
        interrupted: &ChunkSet<Incarnation>,
    ) -> Result<Vec<UnreferencedSegment>, MaintenanceError> {
        let prefix = &log.image.prefix;
        // An unreferenced segment can end in batches that were never committed, and whose offsets
        // a later leader assigned again. It is used only where that is impossible, or where the
        // checkpoint that may have referenced it is lost.
        let min_epoch = match damaged_epoch {
            _ if log.is_checkpoint_lost => 0,
            Some(epoch) => epoch,
            None => return Ok(Vec::new()),
        };
        let referenced: ChunkSet<String> = log.image.object_keys(id).collect();
        let listed = bucket.list(&keys::log(id))?;
        let unreferenced = listed.iter().filter(|key| !referenced.contains(*key));
        let names = unreferenced.filter_map(|key| SegmentName::parse(key));
        let mut found: Vec<_> =
            names.map(|name| UnreferencedSegment { name, shared: None }).collect();
        for (object, entry) in bucket.shared_segments(id)? {
            let location = SharedLocation { object, position: entry.position };
            if prefix.segments.iter().all(|segment| segment.shared != Some(location)) {
                let shared = Some((location, entry.stored_bytes));
                found.push(UnreferencedSegment { name: entry.name, shared });
            }
        }
        self.unreferenced.extend_from_slice(&bucket.corrupt_directories);
        found.retain(|UnreferencedSegment { name, .. }| {
            name.epoch >= min_epoch
                && !interrupted.contains(&Incarnation(name.number ^ REPAIR_NUMBER))
        });
        found.order_by_key(|it| Reverse((it.name.epoch, it.name.number)));
        Ok(found)
    }

    fn add_unreferenced(
        &mut self,
        bucket: &mut BucketAccess<'_, '_>,
        id: PartitionId,
        UnreferencedSegment { name, shared }: UnreferencedSegment,
        end: Offset,
    ) -> Result<(), MaintenanceError> {
        let SegmentName { base, epoch, number } = name;
        let key = keys::segment(id, base, epoch, number);
        let bytes = if let Some((at, size)) = shared {
            bucket.read_shared(at, size)?
        } else {
            let Some(bytes) = bucket.get(&key)? else { return Ok(()) };
            self.unreferenced.push(key.clone());
            bytes
        };
        let size = bytes.len() as u64;
        let path = ObjectRange { key: &key, position: 0, bytes: size, index_bytes: 0 }.path();
        let span = SegmentSpan { path, size, offsets: base..end, holes_end: Offset::MAX };
        let batches = SegmentContent::parse(&key, &bytes, span, &mut EpochCheck::default()).batches;
        let mut builder = RemoteSegmentBuilder::new(Leadership::new(id, epoch), number, base, None);
        for (_, batch) in &batches {
            builder.add(batch);
        }
        // The segment is intact if all that is not a valid batch is its index.
        let intact = builder.finish().and_then(|(segment, _)| {
            let index_bytes = u32::try_from(size - segment.bytes).ok()?;
            let segment =
                RemoteSegment { index_bytes, shared: shared.map(|(at, _)| at), ..segment };
            segment.is_index_valid(&bytes).then_some(segment)
        });
        if intact.is_none()
            && let Some((at, _)) = shared
        {
            self.unreferenced.push(at.object.key());
        }
        match intact {
            Some(segment) if self.is_free(base..segment.end) => {
                self.by_start.insert(base, Piece::Segment(segment));
            }
            _ => {
                for (offsets, batch) in batches {
                    self.add_batch(offsets.start, batch);
                }
            }
        }
        Ok(())
    }

    fn is_free(&self, offsets: Range<Offset>) -> bool {
        let last = self.by_start.range(..offsets.end).next_back();
        last.is_none_or(|(_, piece)| piece.end() <= offsets.start)
    }

    /// Adds a batch that accounts for the offsets from `start` on, unless another piece has them.
    pub(super) fn add_batch(&mut self, start: Offset, batch: StoredBatch) {
        let end = batch.last_offset() + 1;
        if let Some(start) =
            [start, batch.base_offset()].into_iter().find(|at| self.is_free(*at..end))
        {
            self.by_start.insert(start, Piece::Batch(batch));
        }
    }

    /// Returns the offset after the last piece.
    pub(super) fn end(&self) -> Offset {
        self.by_start.values().next_back().map_or(0, Piece::end)
    }
}
