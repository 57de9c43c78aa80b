//! Finds the objects that hold the records of a partition that this broker leads.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use verdict_collections::ChunkMap;

use super::placement::Placement;
use crate::cluster::batch_locations::{BatchLocation, BatchLocations};
use crate::cluster::follower_protocol::{BatchRange, RecordLocations, SegmentLocation};
use crate::cluster::{Leadership, PartitionLeader};
use crate::config::BrokerConfig;
use crate::store::Store;
use crate::types::{Offset, PartitionId};

/// Limits on the locations for one Fetch of one partition. Each range may need a GET.
const RANGES_MAX: usize = 16;
const BATCHES_MAX: usize = 4_096;
/// A range is not extended to a batch that starts further than this from its beginning.
const RANGE_BYTES: u64 = 4 << 20;

/// The locations in the bucket of the batches that are not yet in remote segments.
#[derive(Clone, Debug, Default)]
pub(crate) struct LocationIndex {
    /// For each partition that this broker leads, the locations of the batches after its remote
    /// segments, in offset order. Empty if the broker has no rack.
    tails: ChunkMap<PartitionId, VecDeque<BatchLocation>>,
}

impl LocationIndex {
    pub(super) fn forget(&mut self, id: PartitionId) {
        self.tails.remove(&id);
    }

    /// Returns the batch locations of a partition, if this broker leads it at the given epoch.
    fn tail_mut(
        &mut self,
        leadership: Leadership,
        config: &BrokerConfig,
        placement: &Placement,
    ) -> Option<&mut VecDeque<BatchLocation>> {
        let own = PartitionLeader { node: config.node_id, epoch: leadership.epoch };
        if !placement.has_racks() || placement.leader(leadership.partition) != Some(own) {
            return None;
        }
        Some(self.tails.entry(leadership.partition).or_default())
    }

    pub(super) fn insert(
        &mut self,
        locations: BatchLocations,
        config: &BrokerConfig,
        placement: &Placement,
    ) {
        for (leadership, location) in locations {
            let Some(tail) = self.tail_mut(leadership, config, placement) else { continue };
            match tail.binary_search_by_key(&location.batch.base, |it| it.batch.base) {
                Ok(at) => tail[at] = location,
                Err(at) => tail.insert(at, location),
            }
        }
    }

    /// Forgets the locations of the batches that are now in remote segments.
    pub(super) fn forget_below(
        &mut self,
        leadership: Leadership,
        end: Offset,
        config: &BrokerConfig,
        placement: &Placement,
    ) {
        if let Some(tail) = self.tail_mut(leadership, config, placement) {
            tail.drain(..tail.partition_point(|it| it.batch.end <= end));
            tail.shrink_to_fit();
        }
    }

    /// Returns the locations of the batches from `offset` on, and the offset up to which they reach,
    /// which is at most `bound`. The first batch is included even if it exceeds `max_bytes`.
    ///
    /// Returns `None` if the location is unknown. That is the case for the newest batches of the
    /// previous leader, until this broker's first checkpoint contains them.
    pub(crate) fn locate_records(
        &self,
        id: PartitionId,
        offset: Offset,
        bound: Offset,
        max_bytes: u32,
        store: &Store,
    ) -> Option<(RecordLocations, Offset)> {
        if let Some((file, holes_end)) = store.remote_file(id, offset) {
            let path = file.path.clone();
            let bytes = file.bytes;
            let base = file.base;
            let end = file.end;
            let segment = SegmentLocation { path, bytes, base, end, holes_end };
            return Some((RecordLocations::Segment(segment), end.min(bound)));
        }
        // A log imported from Apache Kafka may have an offset gap after its last segment.
        let mut next = offset.max(store.remote_end(id));
        if next >= bound {
            return Some((RecordLocations::Ranges(Vec::new()), bound));
        }
        let tail = self.tails.get(&id)?;
        let first = tail.partition_point(|it| it.batch.end <= next);
        let mut ranges = Vec::<BatchRange>::new();
        let mut bytes = 0_u64;
        let mut previous_end = 0;
        for BatchLocation { object, batch } in tail.range(first..).take(BATCHES_MAX) {
            bytes += u64::from(batch.length);
            let is_full = bytes > max_bytes.into() && !ranges.is_empty();
            if batch.base > next || batch.end > bound || is_full {
                break;
            }
            let open = ranges.last_mut().filter(|range| {
                range.object == *object
                    && (previous_end..range.position + RANGE_BYTES).contains(&batch.position)
            });
            if let Some(range) = open {
                let gap = u32::try_from(batch.position - previous_end).ok()?;
                range.batches.push((gap, batch.length));
            } else if ranges.len() < RANGES_MAX {
                let object = object.clone();
                let batches = alloc::vec![(0, batch.length)];
                ranges.push(BatchRange {
                    object,
                    position: batch.position,
                    base: batch.base,
                    batches,
                });
            } else {
                break;
            }
            next = batch.end;
            previous_end = batch.position + u64::from(batch.length);
        }
        (!ranges.is_empty()).then_some((RecordLocations::Ranges(ranges), next))
    }
}
